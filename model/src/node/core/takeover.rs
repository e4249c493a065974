//! Takeover: what a new holder does with an intent that a former one left open.
//!
//! The intent is claimed, which raises the epoch; the BMC session of its last announced write is ended; and only then
//! is the work resumed, finished by reading the machine, or parked as failed with the evidence.

use super::{Context, Effect, NodeCore, Note, Then};
use crate::command::NodeChange;
use crate::node::cleanup;
use crate::node::intent::IntentKind;

impl NodeCore {
    /// The node has an open intent that this core does not work for: a former owner, or a former life of this one,
    /// left it. Claim it first, so that the former holder is fenced in the log.
    pub(super) fn take_over(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let Some(intent) = &self.record.intent else {
            return;
        };
        out.push(Effect::Note(Note::TookOver {
            purpose: intent.kind.purpose(),
        }));
        let (node, provided) = (&self.record, context.knobs.provided);
        let mut left = node.unfinished;
        left.late_requests |= match intent.kind {
            IntentKind::Provision { .. } => cleanup::is_needed(node, provided),
            IntentKind::Connect(_) => provided.connects(node),
            IntentKind::Power { .. } | IntentKind::Command(_) => false,
        };
        let mut changes = vec![NodeChange::ClaimIntent(intent.id)];
        changes.extend(left.change(node, context.level));
        self.propose(Some(node.revision), changes, Then::Resume, out);
    }
}

#[cfg(test)]
mod tests {
    use crate::node::provision::{ProvisionState, Takeover, Verb};

    /// The page for operators says what the table does, state by state.
    #[test]
    fn the_page_says_what_the_table_does() {
        let page = include_str!("../../../../docs/explanation/takeover.md");
        for state in ProvisionState::ALL {
            let answer = match state.at_takeover() {
                Takeover::Keep => "nothing was going on".to_owned(),
                Takeover::KeepWaiting => "keeps waiting".to_owned(),
                Takeover::Resume => "resumed".to_owned(),
                Takeover::Fail => {
                    let failed = state.after(Verb::Fail).expect("working states can fail");
                    format!("`{failed}`")
                }
            };
            let row = page
                .lines()
                .find(|line| line.starts_with(&format!("| `{state}` |")));
            let row = row
                .unwrap_or_else(|| panic!("docs/explanation/takeover.md has no row for {state}"));
            let last = row.trim_end_matches(" |").rsplit("| ").next();
            let told = last.unwrap_or_default();
            assert!(told.starts_with(&answer), "{state}: {told}, not {answer}");
            if state.is_working() {
                assert_ne!(state.at_takeover(), Takeover::Keep, "{state} has to end");
                assert!(state.after(Verb::Fail).is_some(), "{state} can fail");
            }
            if state.is_waiting() {
                assert_eq!(state.at_takeover(), Takeover::KeepWaiting);
            }
        }
    }
}
