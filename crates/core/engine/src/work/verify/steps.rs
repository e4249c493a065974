//! The verify steps, with Ironic's names and priorities. They have no arguments and need no
//! ramdisk, so their only stored progress is the last command in the node's lock.

use crate::work::steps::await_bmc_restart;
use crate::work::{Action, NodeView};
use baton_model::hardware::{ManagementInterface, PowerDriver, Slot};
use baton_model::machine::Job::{self, ClearJobQueue, RestartBmc};
use baton_model::machine::{BmcCommand, ClockSetting};
use std::cmp::Reverse;

/// The steps of the management interface `idrac-redfish`. Their default priority is 0.
const IDRAC: [(&str, &[Job]); 3] = [
    ("management.clear_job_queue", &[ClearJobQueue]),
    ("management.known_good_state", &[RestartBmc, ClearJobQueue]),
    ("management.reset_idrac", &[RestartBmc]),
];

/// Returns the commands of all enabled steps in order. No two of them are equal.
fn commands(view: NodeView<'_>) -> Vec<BmcCommand> {
    let (node, settings) = (view.node, view.context.settings);
    if PowerDriver::of(node) != PowerDriver::Redfish
        || node.interfaces.management != ManagementInterface::Redfish
        || node
            .imported
            .as_ref()
            .is_some_and(|imported| imported.is_verified)
    {
        return Vec::new();
    }
    let priority = |name: &str| settings.verify_priorities.get(name).copied();
    let mut all = Vec::new();
    if Slot::Management.of(&node.interfaces) == "idrac-redfish" {
        for (number, (name, jobs)) in (0..).zip(IDRAC) {
            for job in jobs {
                let command = BmcCommand::Job(Box::new((number, job.clone())));
                all.push((priority(name).unwrap_or(0), command));
            }
        }
    }
    if settings.verifies_clock {
        let command = BmcCommand::SetClock(Box::new(ClockSetting {
            time: None,
            offset: Some("+00:00".into()),
            only_if_wrong: true,
        }));
        all.push((
            priority("management.verify_bmc_clock").unwrap_or(1),
            command,
        ));
    }
    all.retain(|(priority, _)| *priority > 0);
    all.sort_by_key(|(priority, _)| Reverse(*priority));
    all.into_iter().map(|(_, command)| command).collect()
}

/// Returns the actions that a previous holder of the lock has not performed yet.
pub(super) fn remaining(view: NodeView<'_>) -> Result<Vec<Action>, String> {
    let (commands, last) = (commands(view), view.announced());
    if last.is_some_and(|write| !write.accepted && !write.command.is_repeatable()) {
        return Err("it was interrupted, and its result is not known; repeat `manage`".to_owned());
    }
    let is_last = |command: &BmcCommand| last.is_some_and(|write| write.command == *command);
    let done = commands.iter().position(is_last).unwrap_or(0);
    let mut actions = Vec::new();
    for command in commands.into_iter().skip(done) {
        let restarts = matches!(&command, BmcCommand::Job(job) if job.1 == RestartBmc);
        match command {
            BmcCommand::Job(_) if is_last(&command) => {}
            // Old iDRACs lack these actions, so Ironic too verifies a node in spite of an error.
            BmcCommand::Job(_) => actions.push(Action::TrySend(command)),
            _ => actions.push(Action::Send(command)),
        }
        if restarts {
            actions.extend(await_bmc_restart());
        }
    }
    Ok(actions)
}
