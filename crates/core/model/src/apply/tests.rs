//! Tests of `apply`, which executes Raft log entries. Each test applies commands and checks the
//! replies and the resulting state.

mod bios_registry;
mod conductors;
mod events;
mod notifications;
mod possible_stop;
mod users;

use super::*;
use crate::command::{ConductorUp, DeleteNode, EventDone, EventOutcome, ProposalId};
use crate::ids::{ConductorId, Incarnation, LogIndex, StartCount};
use crate::machine::FoundPort;
use crate::node::intent::{Intent, IntentKind};
use crate::node::power::{PowerCause, PowerRequest};
use crate::node::record::Fault;
use crate::outbox::Delivery;
use serde_json::Value;
use uuid::Uuid;

struct Log {
    state: ClusterState,
    index: u64,
}

const ONE: Session = Session {
    conductor: ConductorId(1),
    incarnation: Incarnation(1),
};
const TWO: Session = Session {
    conductor: ConductorId(2),
    incarnation: Incarnation(1),
};

impl Log {
    fn new() -> Self {
        let mut log = Self {
            state: ClusterState::default(),
            index: 0,
        };
        assert!(matches!(log.up(ONE, "one"), Reply::Done { .. }));
        log
    }

    fn up(&mut self, session: Session, host: &str) -> Reply {
        self.run(Command::ConductorUp(ConductorUp {
            session,
            host: host.into(),
            group: "".into(),
            rack: "".into(),
            drivers: vec!["fake-hardware".into()],
            version: "1".into(),
            page: "".into(),
        }))
    }

    fn run(&mut self, command: Command) -> Reply {
        self.run_by(ConductorId(1), command)
    }

    fn run_by(&mut self, conductor: ConductorId, command: Command) -> Reply {
        self.index += 1;
        let id = ProposalId {
            conductor,
            starts: StartCount(1),
            seq: self.index,
        };
        let proposal = Proposal {
            id,
            at: WallMs(self.index * 1000),
            command,
        };
        apply(&mut self.state, LogIndex(self.index), proposal).reply
    }

    fn node(&mut self, edit: impl FnOnce(&mut NodeRecord)) -> NodeId {
        let id = NodeId(Uuid::from_u128(u128::from(self.index) + 1));
        let mut record = NodeRecord::new(id, "fake-hardware".into(), WallMs(0));
        edit(&mut record);
        assert!(matches!(
            self.run(Command::NodeCreate(Box::new(record))),
            Reply::Done { .. }
        ));
        id
    }

    fn get(&self, id: NodeId) -> &NodeRecord {
        self.state.node(id).expect("the node exists")
    }

    fn act(&mut self, id: NodeId, session: Session, changes: Vec<NodeChange>) -> Reply {
        let epoch = self.get(id).epoch;
        self.act_at(id, session, epoch, changes)
    }

    fn act_at(
        &mut self,
        node: NodeId,
        session: Session,
        epoch: Epoch,
        changes: Vec<NodeChange>,
    ) -> Reply {
        let token = OwnerToken { session, epoch };
        self.run(Command::NodeAct(ActOnNode {
            node,
            token,
            expect: None,
            changes,
        }))
    }
}

fn intent() -> NodeChange {
    NodeChange::OpenIntent(Box::new(Intent {
        id: IntentId(0),
        kind: IntentKind::Power {
            request: PowerRequest::Off,
            timeout_s: None,
            caller: None,
        },
        holder: ConductorId(0),
        incarnation: Incarnation(0),
        epoch: Epoch(0),
        since: WallMs(0),
        limit_s: 60,
        request: None,
        write: None,
    }))
}

const fn power(state: PowerState) -> NodeChange {
    NodeChange::Power {
        state: Some(state),
        cause: PowerCause::User,
        notify: true,
    }
}

#[test]
fn a_replayed_proposal_gets_its_first_reply_and_changes_nothing() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let id = ProposalId {
        conductor: ConductorId(1),
        starts: StartCount(1),
        seq: 99,
    };
    let command = Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::Maintenance {
            on: true,
            reason: None,
        }],
    });
    let proposal = Proposal {
        id,
        at: WallMs(5),
        command,
    };
    let first = apply(&mut log.state, LogIndex(50), proposal.clone());
    let before = log.state.clone();
    let again = apply(&mut log.state, LogIndex(51), proposal);
    assert_eq!(again.reply, first.reply);
    assert_eq!(again.changes, Vec::new());
    assert_eq!(log.state, before);
}

#[test]
fn proposals_of_one_entry_have_serials_of_their_own() {
    let mut log = Log::new();
    let mut create = |place| {
        let proposal = Proposal {
            id: ProposalId {
                conductor: ConductorId(1),
                starts: StartCount(1),
                seq: 100 + u64::from(place),
            },
            at: WallMs(5),
            command: Command::NodeCreate(Box::new(NodeRecord::new(
                NodeId(Uuid::from_u128(1 + u128::from(place))),
                "fake-hardware".into(),
                WallMs(0),
            ))),
        };
        let index = LogIndex(50);
        apply(&mut log.state, Position { index, place }, proposal)
    };
    for place in 0..=u8::MAX {
        assert!(matches!(create(place).reply, Reply::Done { .. }));
    }
    let serials: std::collections::BTreeSet<_> =
        log.state.nodes().map(|node| node.serial).collect();
    assert_eq!(serials.len(), Position::PLACES);
    let next = Position::from(LogIndex(51)).serial();
    assert!(serials.iter().all(|serial| *serial < next));
}

#[test]
fn only_the_owner_in_its_current_session_and_epoch_may_act() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let refused = log.act(node, TWO, vec![intent()]);
    assert_eq!(refused, Reply::Refused(Refusal::SessionOver));

    assert!(matches!(
        log.act(node, ONE, vec![intent()]),
        Reply::Done { .. }
    ));
    let epoch = log.get(node).epoch;
    assert_eq!(
        log.get(node).intent.as_ref().map(|i| (i.holder, i.epoch)),
        Some((ONE.conductor, epoch))
    );

    // The conductor that manages the node dies, and a second conductor takes over. That raises the
    // node's epoch, and any later proposal with the old epoch is refused.
    log.up(TWO, "two");
    log.run(Command::ConductorDown(ONE));
    let taken = log.act(node, TWO, vec![NodeChange::TargetPower(None)]);
    assert!(matches!(taken, Reply::Done { .. }));
    assert!(log.get(node).epoch > epoch);
    let reborn = Session {
        incarnation: Incarnation(2),
        ..ONE
    };
    log.up(reborn, "one");
    let late = log.act_at(node, reborn, epoch, vec![power(PowerState::On)]);
    assert!(
        matches!(late, Reply::Refused(Refusal::StaleToken { .. })),
        "{late:?}"
    );
    assert_eq!(log.get(node).power_state, None);
}

#[test]
fn an_entry_is_applied_whole_or_not_at_all() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let before = log.get(node).clone();
    let illegal = NodeChange::Provision {
        verb: Verb::Done,
        target: None,
    };
    let changes = vec![
        power(PowerState::On),
        NodeChange::Ports(vec!["52:54:00:00:00:01".into()]),
        NodeChange::Findings {
            kind: Kind::Firmware,
            body: Json::parse(r#"{"bmc":"1.2"}"#).expect("valid"),
        },
        illegal,
    ];
    let reply = log.act(node, ONE, changes);
    assert!(matches!(reply, Reply::Refused(Refusal::Rule(_))));
    assert_eq!(*log.get(node), before);
    assert_eq!(log.state.objects().iter().count(), 0);
}

#[test]
fn an_inspection_notes_the_switch_of_a_port_that_has_none() {
    let mut log = Log::new();
    let node = log.node(|_| {});
    let mac = "52:54:00:00:00:01";
    let link = |switch: &str| {
        let link = format!(r#"{{"port_id":"1/18","switch_id":"{switch}"}}"#);
        Json::parse(&link).expect("valid")
    };
    let mut shown = Vec::new();
    for link in [Json::EMPTY, link("one"), link("two")] {
        let found = FoundPort {
            mac: mac.into(),
            link,
        };
        log.act(node, ONE, vec![NodeChange::Ports(vec![found])]);
        let port = log.state.objects().by_address(Kind::Port, mac);
        let body = port.expect("it was made").fields();
        shown.push(body["local_link_connection"]["switch_id"].clone());
    }
    assert_eq!(shown, [Value::Null, "one".into(), "one".into()]);
}

#[test]
fn a_power_change_of_an_instance_puts_its_event_in_the_same_entry_and_the_newest_wins() {
    let mut log = Log::new();
    let instance = Uuid::from_u128(77);
    let node = log.node(|record| record.instance_uuid = Some(instance));
    log.act(node, ONE, vec![power(PowerState::On)]);
    let first = log
        .state
        .outbox_of(instance)
        .expect("the event is there")
        .seq;
    log.act(node, ONE, vec![power(PowerState::On)]);
    assert_eq!(
        log.state.outbox_of(instance).map(|event| event.seq),
        Some(first),
        "nothing changed"
    );
    log.act(node, ONE, vec![power(PowerState::Off)]);
    let second = log
        .state
        .outbox_of(instance)
        .expect("the event is there")
        .clone();
    assert_eq!(second.state, PowerState::Off);
    log.run(Command::EventsDone(vec![EventDone {
        instance,
        seq: first,
        outcome: EventOutcome::Delivered(Delivery::Accepted),
        in_doubt: false,
    }]));
    assert!(
        log.state.outbox_of(instance).is_some(),
        "a late acknowledgement keeps the newer event"
    );
    log.run(Command::EventsDone(vec![EventDone {
        instance,
        seq: second.seq,
        outcome: EventOutcome::Delivered(Delivery::Accepted),
        in_doubt: false,
    }]));
    assert!(log.state.outbox_of(instance).is_none());
    log.act(
        node,
        ONE,
        vec![NodeChange::Power {
            state: None,
            cause: PowerCause::Sync,
            notify: true,
        }],
    );
    assert!(log.state.outbox_of(instance).is_none(), "null is not told");
}

#[test]
fn names_and_instances_are_unique_and_edits_wait_for_the_lock_only_where_work_depends_on_them() {
    let mut log = Log::new();
    let first = log.node(|record| record.name = Some("a".into()));
    let second = log.node(|_| {});
    let edit = |node, edit| {
        Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![edit],
        })
    };
    let taken = log.run(edit(second, NodeEdit::Name(Some("a".into()))));
    let text = "A node with name a already exists.";
    assert_eq!(
        taken,
        Reply::Refused(Refusal::Rule(Refused::new(409, text)))
    );

    log.act(first, ONE, vec![intent()]);
    let flag = log.run(edit(
        first,
        NodeEdit::Maintenance {
            on: true,
            reason: Some("why".into()),
        },
    ));
    assert!(matches!(flag, Reply::Done { .. }));
    let driver = log.run(edit(first, NodeEdit::Driver("ipmi".into())));
    assert_eq!(
        driver,
        Reply::Refused(Refusal::Locked { host: "one".into() })
    );
    let delete = log.run(Command::NodeDelete(DeleteNode {
        node: first,
        available_too: true,
        precondition: None,
    }));
    assert_eq!(
        delete,
        Reply::Refused(Refusal::Locked { host: "one".into() })
    );
}

#[test]
fn automatic_maintenance_never_touches_manual_maintenance() {
    let mut log = Log::new();
    let node = log.node(|record| {
        record.maintenance = true;
        record.maintenance_reason = Some("by hand".into());
    });
    let fault = Fault::Power;
    log.act(
        node,
        ONE,
        vec![NodeChange::EnterMaintenance {
            fault,
            reason: "dead".into(),
        }],
    );
    assert_eq!(log.get(node).maintenance_reason.as_deref(), Some("by hand"));
    log.act(node, ONE, vec![NodeChange::LeaveMaintenance(fault)]);
    assert!(log.get(node).maintenance);
}

#[test]
fn restoring_what_was_stored_gives_the_same_state() {
    let mut log = Log::new();
    let instance = Uuid::from_u128(7);
    let node = log.node(|record| {
        record.name = Some("n".into());
        record.instance_uuid = Some(instance);
    });
    log.act(node, ONE, vec![power(PowerState::On)]);
    let restored = ClusterState::restore(log.state.all_stored());
    assert_eq!(restored, log.state);
}

#[test]
fn a_discovered_machine_gets_one_node_with_its_ports_and_its_inventory() {
    let mut log = Log::new();
    let mac = "52:54:00:aa:00:01";
    let mut discover = |id: u128| {
        let node = NodeId(Uuid::from_u128(id));
        let found = DiscoveredNode {
            node: NodeRecord::new(node, "ipmi".into(), WallMs(0)),
            inventory: Json::parse(r#"{"inventory": {}}"#).expect("valid"),
            ports: vec![FoundPort::from(mac)],
            port_edits: Vec::new(),
        };
        let reply = log.run(Command::NodeDiscover(Box::new(found)));
        let objects = log.state.objects();
        let has_inventory = objects.get(Kind::Inventory, node.0).is_some();
        let port = objects
            .by_address(Kind::Port, mac)
            .and_then(|port| port.node);
        (reply, has_inventory, port)
    };
    let (reply, has_inventory, port) = discover(70);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    assert_eq!(
        (has_inventory, port),
        (true, Some(NodeId(Uuid::from_u128(70))))
    );
    // The deploy agent reports the same machine again. That must not create a second node.
    let (reply, has_inventory, port) = discover(71);
    assert!(
        matches!(reply, Reply::Refused(Refusal::Rule(_))),
        "{reply:?}"
    );
    assert_eq!(
        (has_inventory, port),
        (false, Some(NodeId(Uuid::from_u128(70))))
    );
    assert!(log.state.node(NodeId(Uuid::from_u128(71))).is_none());
}

/// Tests two edits: giving a node in use its first resource class, and removing the instance of a
/// locked node in maintenance. Older versions of baton refuse both, so they are allowed only from
/// feature level 2 (the version of the cluster's data format) on.
#[test]
fn a_node_in_use_gets_its_first_class_and_leaves_its_instance_in_maintenance() {
    let mut log = Log::new();
    let node = log.node(|node| {
        node.provision_state = ProvisionState::WaitCallBack;
        node.target_provision_state = Some(ProvisionState::Active);
        node.instance_uuid = Some(Uuid::from_u128(5));
        node.maintenance = true;
    });
    log.act(node, ONE, vec![intent()]);
    let leave = vec![NodeEdit::InstanceUuid(None)];
    let class = |class: &str| vec![NodeEdit::ResourceClass(Some(class.into()))];
    let edit = |log: &mut Log, edits| {
        log.run(Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits,
        }))
    };
    let is_done = |reply: Reply| matches!(reply, Reply::Done { .. });
    for edits in [leave.clone(), class("gold")] {
        assert!(!is_done(edit(&mut log, edits)));
    }
    log.run(Command::RaiseLevel(2));
    assert!(is_done(edit(&mut log, class("gold"))));
    assert!(!is_done(edit(&mut log, class("tin"))));
    assert!(is_done(edit(&mut log, leave)));
    assert_eq!(log.get(node).instance_uuid, None);
    assert_eq!(log.get(node).resource_class.as_deref(), Some("gold"));
    // Another instance cannot be set while the node is locked.
    let other = vec![NodeEdit::InstanceUuid(Some(Uuid::from_u128(6)))];
    assert!(matches!(
        edit(&mut log, other),
        Reply::Refused(Refusal::Locked { .. })
    ));
}
