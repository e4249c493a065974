//! A command that the BMC has not accepted yet, and the progress of its checks.

use crate::work::checks::Check;
use crate::work::medium::Replacement;
use baton_model::env::Mono;
use baton_model::machine::BmcCommand;

#[derive(Clone, Debug)]
pub(super) struct PendingCommand {
    pub(super) command: BmcCommand,
    /// Whether the work continues if the BMC declines the command.
    pub(super) is_optional: bool,
    /// The number of failed attempts.
    pub(super) tries: u32,
    /// Whether the command sets a one-time boot device in place of a persistent one that the BMC
    /// has declined. baton then sets the device again before each start of the machine.
    pub(super) emulates_persistence: bool,
    /// The number of BMC sessions in a row that have ended before the command was sent.
    pub(super) lost_sessions: u8,
    pub(super) checks: Progress,
    /// What `Check::Medium` has found, until `Check::MediumFiles` has decided about it.
    pub(super) replacement: Option<Box<Replacement>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// Until when each check counts as made.
    pub(super) valid_until: [Mono; Check::ALL.len()],
    /// The failed reads of the BMC's tasks in a row.
    pub(super) failures: u8,
    /// Since when the command waits for an update.
    pub(super) waits_since: Option<Mono>,
    /// Whether a stall of the conductor has outdated the list of the BMC's tasks.
    pub(super) has_stalled: bool,
}

impl PendingCommand {
    pub(super) fn new(command: BmcCommand, is_optional: bool) -> Self {
        Self {
            command,
            is_optional,
            tries: 0,
            emulates_persistence: false,
            lost_sessions: 0,
            checks: Progress::default(),
            replacement: None,
        }
    }

    /// Has the tasks read again after a stall. That happens once, so that a conductor that stalls
    /// all the time still sends its command. A job's own step has read them before this command.
    pub(super) fn expire_updates(&mut self, now: Mono) {
        let (is_job, checks) = (matches!(self.command, BmcCommand::Job(_)), &mut self.checks);
        let valid_until = &mut checks.valid_until[Check::Updates as usize];
        if !checks.has_stalled && (is_job || *valid_until > now) {
            (*valid_until, checks.has_stalled) = (Mono(0), true);
        }
    }
}
