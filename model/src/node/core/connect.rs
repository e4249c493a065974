//! When the core looks after networks and volumes by itself.

use super::{Context, Effect, NodeCore, Phase, Then, WorkEvent};
use crate::env::Mono;
use crate::node::cleanup;
use crate::node::intent::{IntentKind, Rewiring};
use crate::node::work::{Connect, owe_clean_up};
use std::time::Duration;

/// The pause after an attempt to clean up. A service that hangs has the node locked for 30 s in each.
const CLEAN_UP_PAUSE: Duration = Duration::from_secs(120);

impl NodeCore {
    /// Adds to what is proposed that a clean-up is owed, if it ends work early.
    pub(super) fn owe_clean_up(&self, context: Context<'_>, out: &mut [Effect]) {
        for effect in out {
            if let Effect::Propose { changes, .. } = effect {
                owe_clean_up(&self.record, context.knobs.provided, changes);
            }
        }
    }

    /// When the next attempt to clean up is due.
    pub(super) fn clean_up_due(&self) -> Option<Mono> {
        self.clean_up_at.filter(|_| cleanup::is_due(&self.record))
    }

    /// Begins the clean-up, if one is due.
    pub(super) fn clean_up(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        if !cleanup::is_due(&self.record) {
            self.clean_up_at = Some(context.now);
            return false;
        }
        if context.now < *self.clean_up_at.get_or_insert(context.now + CLEAN_UP_PAUSE) {
            return false;
        }
        self.clean_up_at = None;
        self.lock_wanted = context.now;
        let kind = IntentKind::Connect(Rewiring::CleanUp);
        let changes = self.open_intent(context, kind, &Connect(Rewiring::CleanUp), None);
        let then = Then::Start {
            asker: None,
            is_awaited: true,
        };
        self.propose(None, changes, then, out);
        true
    }

    /// Something was seen of the machine, which may be that its switch is set: work that waits for that looks now.
    pub(super) fn look_at_networks(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        match std::mem::take(&mut self.phase) {
            Phase::Working(work) if work.connects() => {
                self.go_on(context, work, WorkEvent::Nudged, out)
            }
            other => self.phase = other,
        }
    }
}
