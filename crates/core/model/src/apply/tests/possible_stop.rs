//! Tests of which requests end a possible stop.

use super::*;
use crate::ids::{IntentId, RequestId};
use crate::node::power::Caller;
use crate::node::provision::Verb;
use crate::node::unfinished::Unfinished;
use crate::precondition::{Confirmation, Precondition};
use crate::rollout::Guard;

impl Log {
    fn with_parent_and_child() -> (Self, NodeId, NodeId) {
        let mut log = Self::new();
        log.run(Command::RaiseLevel(5));
        let parent = log.node(|_| {});
        let child = log.node(|node| node.parent_node = Some(parent));
        (log, parent, child)
    }

    fn reboot(&mut self) {
        self.run(self.state.reboot_command());
    }

    /// Returns whether the node still has a possible stop after the request.
    fn request_start(&mut self, id: NodeId, caller: Caller, by: Option<Confirmation>) -> bool {
        let kind = IntentKind::Power {
            request: PowerRequest::On,
            timeout_s: None,
            caller: Some(caller),
        };
        self.request_work(id, kind, by)
    }

    fn request_work(&mut self, id: NodeId, kind: IntentKind, by: Option<Confirmation>) -> bool {
        let lock = Intent {
            id: IntentId(0),
            kind,
            holder: ONE.conductor,
            incarnation: ONE.incarnation,
            epoch: Epoch(0),
            since: WallMs(0),
            limit_s: 60,
            request: None,
            write: None,
        };
        let asked = NodeChange::Asked {
            id: RequestId(self.index.to_string().into()),
            alone: false,
        };
        let mut changes = vec![asked, NodeChange::OpenIntent(lock.into())];
        changes.extend(by.map(|confirmed| {
            let is_power_off = false;
            NodeChange::Guard(Box::new(Guard {
                precondition: Precondition {
                    confirmed,
                    is_power_off,
                },
                transition: None,
            }))
        }));
        assert!(matches!(self.act(id, ONE, changes), Reply::Done { .. }));
        self.state.possible_stop(self.get(id)).is_some()
    }
}

#[test]
fn a_fleet_operation_ends_it_only_if_confirmed_after_the_reboot() {
    let (mut log, first, second) = Log::with_parent_and_child();
    let older = log.state.confirm([log.get(first)], WallMs(9));
    log.reboot();
    let newer = log.state.confirm([log.get(second)], WallMs(1));
    assert!(log.request_start(first, Caller::Fleet, Some(older)));
    assert!(!log.request_start(second, Caller::Fleet, Some(newer)));
}

#[test]
fn the_request_for_a_parent_is_as_old_as_the_work_of_its_child() {
    for is_older in [true, false] {
        let (mut log, parent, child) = Log::with_parent_and_child();
        log.reboot();
        log.request_start(child, Caller::Operator, None);
        if is_older {
            log.reboot();
        }
        assert_eq!(log.request_start(parent, Caller::Relative, None), is_older);
    }
}

#[test]
fn a_node_that_is_created_after_the_reboot_has_none() {
    let (mut log, ..) = Log::with_parent_and_child();
    log.reboot();
    let new = log.node(|_| {});
    assert_eq!(log.state.possible_stop(log.get(new)), None);
}

#[test]
fn an_older_step_of_a_running_parent_starts_no_child() {
    for is_older in [true, false] {
        let (mut log, parent, child) = Log::with_parent_and_child();
        log.reboot();
        log.request_work(parent, IntentKind::Provision { verb: Verb::Clean }, None);
        if is_older {
            log.reboot();
            let reboot = log.state.possible_stop(log.get(parent)).unwrap();
            log.act(parent, ONE, vec![NodeChange::RanAfterReboot(reboot)]);
        }
        assert_eq!(log.state.possible_stop(log.get(parent)), None);
        assert_eq!(log.request_start(child, Caller::Relative, None), is_older);
    }
}

#[test]
fn only_a_firmware_job_from_before_the_reboot_exempts_the_machines() {
    for is_older in [true, false] {
        let (mut log, parent, child) = Log::with_parent_and_child();
        if !is_older {
            log.reboot();
        }
        let job = Unfinished {
            job: true,
            ..Unfinished::default()
        };
        let maintenance = NodeChange::EnterMaintenance {
            fault: Fault::Clean,
            reason: "a job may be running".into(),
        };
        log.act(parent, ONE, vec![maintenance, NodeChange::Unfinished(job)]);
        assert!(log.get(parent).unfinished.job);
        log.reboot();
        for id in [parent, child] {
            assert_eq!(log.state.possible_stop(log.get(id)).is_none(), is_older);
        }
    }
}

#[test]
fn the_log_entry_does_not_grow_with_idle_nodes() {
    let (mut log, ..) = Log::with_parent_and_child();
    let before = log.state.reboot_command();
    log.node(|node| node.disable_power_off = true);
    assert_eq!(log.state.reboot_command(), before);
}
