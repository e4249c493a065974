//! Problems that the node's record does not show: an update that prevents power changes, a boot
//! that does not proceed, and a BMC that has just stopped responding.

use super::NodeCore;
use crate::interface::{CallerId, Context, Effect, LogEvent};
use crate::work::{BootWatch, WorkEvent};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::port::power::LiveProblem;
use baton_model::timeline::{Entry, EntryKind, Item};

impl NodeCore {
    /// Takes a message about the machine from any conductor.
    pub(super) fn on_observed(
        &mut self,
        context: Context<'_>,
        caller: CallerId,
        entry: Entry,
        out: &mut Vec<Effect>,
    ) {
        if let EntryKind::Fetched {
            item: Item::Image, ..
        } = entry.kind
            && let Some(work) = self.phase.take_work_if(|_| true)
        {
            self.drive_work(context, work, WorkEvent::ImageProgress, out);
        }
        let watch = &mut self.contact.boot;
        // An agent can also be refused after its boot, or while the node expects none.
        if matches!(entry.kind, EntryKind::AgentRefused | EntryKind::WrongToken) {
            watch.get_or_insert_default();
        }
        if watch
            .as_mut()
            .is_none_or(|watch| watch.observe(&entry, context.now))
        {
            self.timeline.observe(context.wall, entry);
        }
        self.poll_networks(context, out);
        out.push(Effect::accept(caller));
    }

    /// Follows a boot, and logs each of its problems once.
    pub(super) fn watch_boot(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if Ramdisk::is_booting(&self.record) {
            let watch = self.contact.boot.get_or_insert_default();
            watch.update(&self.record, context);
        }
        let watch = &mut self.contact.boot;
        let problem = watch.as_deref_mut().and_then(BootWatch::take_unlogged);
        out.extend(problem.map(|problem| Effect::Log(LogEvent::BootProblem { problem })));
    }

    pub(super) fn boot_problem(&self) -> Option<String> {
        self.contact.boot.as_ref()?.problem()
    }

    /// Returns the problem that operators should see in the list for the whole cluster.
    #[must_use]
    pub fn problem(&self) -> Option<LiveProblem> {
        let silence = self.bmc_error.clone().filter(|_| self.is_bmc_silent);
        let boot = self
            .boot_problem()
            .map(|text| LiveProblem::Boot(text.into()));
        let update = self.contact.updates.blocking();
        let update = update.map(|task| LiveProblem::Update(task.into()));
        update.or(boot).or(silence.map(LiveProblem::Bmc))
    }
}
