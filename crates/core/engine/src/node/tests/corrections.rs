//! Tests of the safeguards of power sync.
//!
//! A *correction* powers a machine on or off so that it is in its recorded power state again. The
//! *brake* stops corrections when too many machines differ from their records within a short time.
//! A *hold* keeps a correction back until an operator decides. *Starts* (power-ons) in one rack
//! wait in a queue, so that they are spread over time. The tests also cover BMC outages, and
//! restores from a backup.

use super::*;
use crate::work::Rules;
use baton_model::apply::leave_backup;
use baton_model::corrections::{Correction, CorrectionsCommand};
use baton_model::node::held::HoldReason;
use baton_model::state::Stored;

const INSTANCE: Uuid = Uuid::from_u128(9);
pub(super) const SECOND: Duration = Duration::from_secs(1);
const NEIGHBOUR: NodeId = NodeId(Uuid::from_u128(100));

type Event = fn(&mut World);

pub(super) fn running() -> World {
    World::new(|node| node.instance_uuid = Some(INSTANCE))
}

pub(super) fn running_with_redfish() -> World {
    World::new(|node| {
        node.instance_uuid = Some(INSTANCE);
        node.interfaces.power = "redfish".into();
    })
}

impl World {
    pub(super) fn decide(&mut self, command: CorrectionsCommand) {
        self.commit(Command::Corrections(command));
        self.deliver_record();
    }

    pub(super) fn hold(&mut self, until: Option<WallMs>) {
        let reason = "work on the rack".into();
        self.decide(CorrectionsCommand::Hold { reason, until });
    }

    /// Simulates that power sync finds other machines of the rack off. Their starts stay in the
    /// queue.
    fn others_differ(&mut self, numbers: std::ops::Range<u128>) {
        for id in numbers.map(|number| NodeId(Uuid::from_u128(100 + number))) {
            let mut record = NodeRecord::new(id, "ipmi".into(), WallMs(0));
            record.power_state = Some(PowerState::On);
            self.commit(Command::NodeCreate(Box::new(record)));
            let correction = Correction {
                allows_tenant: false,
                expected: PowerState::On,
                limit: self.settings.safeguards.limit,
                is_paced: true,
                fault: None,
                notify: false,
            };
            self.act_on(id, NodeChange::Correct(correction));
        }
    }

    /// Like `others_differ`, and also removes the starts of those machines from the queue, as if
    /// they had been carried out.
    pub(super) fn others_were_corrected(&mut self, numbers: std::ops::Range<u128>) {
        self.others_differ(numbers.clone());
        for number in numbers {
            let id = NodeId(Uuid::from_u128(100 + number));
            self.act_on(id, NodeChange::Queue(None));
        }
    }

    fn act_on(&mut self, node: NodeId, change: NodeChange) {
        let epoch = self.state.node(node).unwrap().epoch;
        let reply = self.commit(Command::NodeAct(ActOnNode {
            node,
            token: OwnerToken { session: ME, epoch },
            expect: None,
            changes: vec![change],
        }));
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    }

    pub(super) fn is_switched_off(&mut self) {
        self.bmc = Ok(PowerReading::Off);
        self.interval();
    }

    pub(super) fn held_for(&self) -> Option<HoldReason> {
        self.record().awaiting_decision().map(|held| held.reason)
    }

    pub(super) fn status_of(&mut self, request: NodeRequest) -> u16 {
        self.request(1, request);
        self.advance(SECOND * 3);
        match self.responses.pop().unwrap().1 {
            Ok(_) => 202,
            Err(NodeError::Refused(refused)) => refused.status,
            Err(other) => panic!("{other:?}"),
        }
    }

    pub(super) fn nova_requests(&mut self, request: PowerRequest) -> u16 {
        self.status_of(NodeRequest::Power {
            request,
            timeout_s: None,
            caller: Caller::Compute,
        })
    }

    fn has_an_outage(&mut self, afterwards: PowerReading) {
        self.bmc = dead();
        self.advance(SECOND * 600);
        assert_eq!(self.record().fault, Some(Fault::Power));
        assert_eq!(self.held_for(), None, "nobody knows its state");
        self.rebuild();
        self.bmc = Ok(afterwards);
        self.advance(SECOND * 310);
        assert_eq!(self.record().fault, None);
    }
}

#[test]
fn up_to_the_limit_a_machine_is_corrected_without_a_power_event() {
    let mut world = running();
    world.others_were_corrected(0..4);
    for round in 1..=2 {
        world.is_switched_off();
        assert_eq!(world.commands, vec![ON; round], "one machine counts once");
        assert_eq!(world.record().target_power_state, None);
        assert!(world.state.outbox_of(INSTANCE).is_none());
        world.interval();
    }
}

#[test]
fn beyond_the_limit_a_machine_stays_off_until_an_operator_resumes() {
    let mut world = running();
    world.others_were_corrected(0..5);
    world.is_switched_off();
    assert_eq!(world.held_for(), Some(HoldReason::Brake));
    let event = world.state.outbox_of(INSTANCE).unwrap();
    assert_eq!(event.state, PowerState::Off);
    assert!(world.history().last().unwrap().1.contains("too many"));
    // The next read stores the machine's leak detectors.
    world.interval();

    world.state = ClusterState::restore(world.state.all_stored());
    world.rebuild();
    let (index, reads) = (world.index, world.reads);
    world.advance(SECOND * 3600);
    assert_eq!((world.index, &world.commands), (index, &Vec::new()));
    assert!(world.reads >= reads + 29, "reading goes on");
    assert_eq!(world.nova_requests(PowerRequest::Off), 202);
    assert!(world.state.is_braked(), "the node stays held");

    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.advance(SECOND * 5);
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.record().held, None);
    let event = world.state.outbox_of(INSTANCE).unwrap();
    assert_eq!(event.state, PowerState::On);
    assert!(!world.state.is_braked() && world.state.corrections().recent.is_empty());
}

#[test]
fn the_brake_releases_itself_after_a_quiet_window_and_held_nodes_stay_held() {
    for goes_on in [false, true] {
        let mut world = running_with_redfish();
        world.others_were_corrected(0..8);
        world.advance(SECOND * 400);
        if goes_on {
            world.others_were_corrected(8..13);
        }
        world.advance(SECOND * 300);
        world.is_switched_off();
        assert_eq!(world.commands.is_empty(), goes_on);
        assert!(world.state.is_braked());
    }
}

#[test]
fn a_tenant_starts_and_reboots_a_held_machine() {
    let causes: [Event; 2] = [
        |world| world.others_were_corrected(0..5),
        |world| world.hold(None),
    ];
    for cause in causes {
        for request in [
            PowerRequest::On,
            PowerRequest::Reboot,
            PowerRequest::SoftReboot,
        ] {
            let mut world = running_with_redfish();
            cause(&mut world);
            world.is_switched_off();
            assert!(world.held_for().is_some());
            assert_eq!(world.nova_requests(request), 202);
            assert_eq!((&world.commands, &world.record().held), (&vec![ON], &None));
        }
    }
}

#[test]
fn resume_does_not_stop_a_held_machine_that_its_tenant_has_started_or_rebooted() {
    for request in [PowerRequest::On, PowerRequest::Reboot] {
        let mut world = running();
        assert_eq!(world.nova_requests(PowerRequest::Off), 202);
        world.hold(None);
        world.bmc = Ok(PowerReading::On);
        world.interval();
        assert_eq!(world.held_for(), Some(HoldReason::Hold));
        assert_eq!(world.nova_requests(request), 202);
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.interval();
        assert_eq!(world.machine(), Ok(PowerReading::On), "{request}");
        assert_eq!(world.record().held, None);
    }
}

#[test]
fn without_the_brake_every_machine_is_corrected_as_in_ironic() {
    let mut world = running();
    world.others_differ(0..9);
    world.settings.safeguards.limit = None;
    world.hardware.health = Some(Health::Critical);
    world.is_switched_off();
    assert_eq!(world.commands, vec![ON]);
    world.has_an_outage(PowerReading::Off);
    assert_eq!(world.record().held, None);
}

#[test]
fn a_hold_ends_by_accepting_by_a_request_or_when_the_machine_returns() {
    let ends: [Event; 3] = [
        |world| world.decide(CorrectionsCommand::Accept(vec![NODE])),
        |world| world.power(1, PowerRequest::Off),
        |world| world.bmc = Ok(PowerReading::On),
    ];
    for end in ends {
        let mut world = running();
        world.hold(None);
        world.is_switched_off();
        assert_eq!(world.held_for(), Some(HoldReason::Hold));
        world.decide(CorrectionsCommand::EndHold);
        end(&mut world);
        world.advance(SECOND * 600);
        assert_eq!(
            (&world.record().held, &world.commands),
            (&None, &Vec::new())
        );
    }
}

#[test]
fn the_end_of_a_hold_starts_no_held_machine_and_later_ones_are_corrected() {
    for is_found_in_time in [true, false] {
        let mut world = running();
        world.hold(Some(WallMs(200_000)));
        if !is_found_in_time {
            world.advance(SECOND * 200);
        }
        world.is_switched_off();
        world.advance(SECOND * 600);
        assert_eq!(world.commands.is_empty(), is_found_in_time);
    }
}

#[test]
fn a_start_waits_one_interval_after_the_one_before_it() {
    let mut world = running();
    world.others_differ(0..1);
    world.bmc = Ok(PowerReading::Off);
    let start = NodeRequest::PacedPower((PowerRequest::On, None));
    assert_eq!(world.status_of(start), 202);
    world.rebuild();
    world.advance(SECOND * 30);
    assert_eq!(world.record().target_power_state, Some(PowerState::On));
    assert!(!world.record().is_locked());
    world.act_on(NEIGHBOUR, NodeChange::Queue(None));
    world.advance(Duration::from_millis(499));
    assert_eq!(world.commands, Vec::new());
    world.advance(Duration::from_millis(60));
    assert_eq!(world.commands, vec![ON]);
}

#[test]
fn other_racks_power_off_and_single_requests_do_not_wait() {
    for (rack, request, paces_requests, waits) in [
        (None, PowerRequest::On, false, false),
        (None, PowerRequest::On, true, true),
        (None, PowerRequest::Reboot, true, true),
        (None, PowerRequest::Off, true, false),
        (Some("r2"), PowerRequest::On, true, false),
    ] {
        let mut world = running();
        world.others_differ(0..3);
        world.edit(NodeEdit::Rack(rack.map(Box::from)));
        world.settings.safeguards.paces_requests = paces_requests;
        if request == PowerRequest::On {
            world.bmc = Ok(PowerReading::Off);
        }
        world.power(1, request);
        world.advance(SECOND * 5);
        assert_eq!(world.commands.is_empty(), waits, "{rack:?} {request}");
    }
}

#[test]
fn a_queued_start_is_stopped_by_power_off_maintenance_a_hold_or_a_new_fault() {
    let stops: [Event; 4] = [
        |world| world.power(1, PowerRequest::Off),
        |world| {
            world.edit(NodeEdit::Maintenance {
                on: true,
                reason: None,
            });
        },
        |world| world.hold(None),
        |world| world.hardware.health = Some(Health::Critical),
    ];
    for stop in stops {
        let mut world = running();
        world.others_differ(0..1);
        world.is_switched_off();
        assert!(world.record().queued.is_some());
        stop(&mut world);
        world.act_on(NEIGHBOUR, NodeChange::Queue(None));
        world.advance(SECOND * 600);
        let node = world.record();
        assert_eq!((&node.queued, node.target_power_state), (&None, None));
        assert_eq!(world.commands, Vec::new());
    }
}

#[test]
fn a_machine_with_a_fault_is_started_only_once_the_fault_is_gone_and_an_operator_resumes() {
    let mut world = running();
    world.hardware.health = Some(Health::Critical);
    world.interval();
    // The machine has cooled down by the time that it is found off.
    world.hardware.health = Some(Health::Ok);
    world.is_switched_off();
    assert_eq!(world.held_for(), Some(HoldReason::Fault));
    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.advance(SECOND * 600);
    assert_eq!(world.commands, Vec::new());
    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.advance(SECOND * 5);
    assert_eq!(world.commands, vec![ON]);
}

#[test]
fn a_failed_fan_and_a_logged_leak_are_faults() {
    let faults: [(Event, &str); 2] = [
        (|world| world.hardware.fan = Some(Health::Critical), "Fan"),
        (|world| world.hardware.logs("Leak detected", None), "Leak"),
    ];
    for (occurs, keyword) in faults {
        let mut world = running();
        world.settings.sensor_interval = Some(SECOND * 60);
        world.interval();
        occurs(&mut world);
        world.advance(SECOND * 240);
        world.is_switched_off();
        let fault = world.record().held.as_ref().unwrap().fault.clone();
        assert!(fault.unwrap().contains(keyword));
        assert_eq!(world.commands, Vec::new());
    }
}

#[test]
fn an_outage_remembers_exactly_the_machines_that_ran_and_came_back_off() {
    for (ran, afterwards, is_held) in [
        (true, PowerReading::Off, true),
        (true, PowerReading::On, false),
        (false, PowerReading::Off, false),
    ] {
        let mut world = running();
        if !ran {
            world.power(1, PowerRequest::Off);
            world.advance(SECOND * 5);
            world.commands.clear();
        }
        world.has_an_outage(afterwards);
        assert_eq!(world.held_for(), is_held.then_some(HoldReason::Outage));
        assert_eq!(world.commands, Vec::new());
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.advance(SECOND * 5);
        assert_eq!(world.commands == vec![ON], is_held);
    }
}

#[test]
fn no_length_of_an_outage_makes_baton_forget_a_machine() {
    for failed_reads in 0..8 {
        let mut world = running();
        world.others_were_corrected(0..6);
        world.bmc = dead();
        world.advance(SECOND * 120 * failed_reads);
        world.bmc = Ok(PowerReading::Off);
        world.advance(SECOND * 900);
        assert!(world.record().can_resume(), "after {failed_reads}");
    }
}

#[test]
fn an_option_starts_machines_after_outages_of_any_length_but_not_during_a_hold() {
    for (is_long, is_held) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut world = running();
        world.settings.safeguards.starts_after_outage = true;
        world.others_were_corrected(0..6);
        if is_held {
            world.hold(None);
        }
        if is_long {
            world.has_an_outage(PowerReading::Off);
        } else {
            world.bmc = dead();
            world.interval();
            world.is_switched_off();
        }
        assert_eq!(world.commands.is_empty(), is_held, "long: {is_long}");
    }
}

#[test]
fn a_resumed_start_that_fails_is_not_forgotten() {
    let mut world = running();
    world.has_an_outage(PowerReading::Off);
    world.obeys = false;
    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.advance(SECOND * 600);
    assert_eq!(world.commands, vec![ON]);
    assert_eq!(world.held_for(), Some(HoldReason::Outage));
}

#[test]
fn a_machine_that_was_not_started_again_is_remembered() {
    let causes: [Event; 2] = [
        |world| world.obeys = false,
        |world| world.settings.force = false,
    ];
    for cause in causes {
        let mut world = running();
        cause(&mut world);
        world.bmc = dead();
        world.interval();
        world.bmc = Ok(PowerReading::Off);
        world.advance(SECOND * 1800);
        assert_eq!(world.held_for(), Some(HoldReason::Outage));
    }
}

#[test]
fn a_machine_whose_power_is_cut_after_a_failed_power_off_is_not_started() {
    let mut world = running();
    world.settings.safeguards.starts_after_outage = true;
    world.obeys = false;
    world.power(1, PowerRequest::Off);
    world.interval();
    world.has_an_outage(PowerReading::Off);
    assert_eq!((&world.record().held, &world.commands), (&None, &vec![OFF]));
}

#[test]
fn a_read_that_failed_in_another_way_is_no_outage() {
    let mut world = running();
    world.settings.safeguards.starts_after_outage = true;
    world.others_were_corrected(0..6);
    world.bmc = Err(declined());
    world.interval();
    world.is_switched_off();
    assert_eq!(world.held_for(), Some(HoldReason::Brake));
}

#[test]
fn a_trip_that_is_logged_since_the_last_power_read_keeps_the_machine_off() {
    let mut world = running();
    world.settings.sensor_interval = Some(SECOND * 30);
    world.advance(SECOND * 125);
    world.hardware.logs("CPU thermal trip", None);
    world.is_switched_off();
    assert_eq!(world.held_for(), Some(HoldReason::Fault));
}

#[test]
fn a_takeover_keeps_the_fault_of_a_sensor_and_a_fault_does_not_keep_the_brake() {
    let mut world = running();
    world.hardware.health = Some(Health::Ok);
    world.settings.health = false;
    world.settings.sensor_interval = Some(SECOND * 60);
    world.others_were_corrected(0..5);
    world.is_switched_off();
    assert!(world.state.is_braked());
    world.hardware.fan = Some(Health::Critical);
    world.advance(SECOND * 240);
    assert!(!world.state.is_braked());
    // The harness derives the random time of the first sensor read from the Raft log index, so a
    // higher index delays that read.
    world.index += 50_000;
    world.rebuild();
    let reads = world.reads;
    world.advance(SECOND * 5);
    assert!(world.reads > reads && !world.record().can_resume());
}

#[test]
fn the_power_off_of_a_machine_that_is_off_shows_in_its_record() {
    let mut world = running();
    world.has_an_outage(PowerReading::Off);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND);
    assert_eq!(world.record().power_source.unwrap().cause, PowerCause::User);
}

#[test]
fn a_resumed_child_waits_for_its_parent() {
    let mut world = running();
    world.has_an_outage(PowerReading::Off);
    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.others_differ(0..1);
    world.edit(NodeEdit::ParentNode(Some(NEIGHBOUR)));
    world.advance(SECOND * 10);
    assert_eq!(world.commands, Vec::new());
    world.act_on(NEIGHBOUR, NodeChange::Queue(None));
    world.advance(SECOND * 5);
    assert_eq!(world.commands, vec![ON]);
}

#[test]
fn a_restore_forgets_which_machines_ran_before_an_outage() {
    let mut world = running();
    world.has_an_outage(PowerReading::Off);
    let mut node = world.record().clone();
    leave_backup(&mut node, &crate::EngineRules);
    assert_eq!(node.held, None);
}

/// Returns a `World` that was restored from a backup, in which the node was available and off.
/// `now` is the actual power state of the machine.
pub(super) fn restored(now: PowerReading) -> World {
    let mut world = World::new(|node| {
        node.provision_state = ProvisionState::Available;
        node.power_state = Some(PowerState::Off);
    });
    world.settings.sync_interval = None;
    world.state = ClusterState::restore(world.state.all_stored().map(|mut record| {
        if let Stored::Node(node) = &mut record {
            leave_backup(Arc::make_mut(node), &crate::EngineRules);
        }
        record
    }));
    world.bmc = Ok(now);
    world.rebuild();
    world
}

pub(super) fn deploy_refusal(world: &World) -> String {
    let request = NodeRequest::Provision {
        verb: Verb::Deploy,
        arguments: Json::EMPTY,
    };
    let refused = check_request(world.record(), &request, Rules::default()).err();
    refused.map(|one| one.text.into()).unwrap_or_default()
}

#[test]
fn a_restored_machine_that_is_off_is_free_only_after_its_acceptance() {
    let mut world = restored(PowerReading::Off);
    assert!(deploy_refusal(&world).contains("has not been read since"));
    world.advance(SECOND * 3600);
    assert!(deploy_refusal(&world).contains("may have been deployed since"));
    world.decide(CorrectionsCommand::Accept(vec![NODE]));
    assert_eq!(world.record().held, None);
    assert!(!world.record().maintenance);
    assert_eq!(world.commands, Vec::new());
}

#[test]
fn a_restored_machine_that_runs_waits_for_an_operator() {
    let releases: [Event; 2] = [
        |world| world.decide(CorrectionsCommand::Accept(vec![NODE])),
        |world| {
            world.edit(NodeEdit::Maintenance {
                on: false,
                reason: None,
            });
        },
    ];
    for release in releases {
        let mut world = restored(PowerReading::On);
        world.advance(SECOND);
        world.decide(CorrectionsCommand::Resume(vec![NODE]));
        world.advance(SECOND * 3600);
        assert!(world.record().maintenance);
        assert!(deploy_refusal(&world).contains("may have been deployed since"));
        release(&mut world);
        assert_eq!(world.record().held, None);
        assert!(!world.record().maintenance);
        assert_eq!(world.commands, Vec::new());
    }
}

#[test]
fn reads_keep_their_phase_after_work_and_spread_after_a_takeover() {
    let mut world = running();
    world.advance(SECOND * 50);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 5);
    assert_eq!(world.core.due, Mono(121_000));
    for random in [7_000, 31_000, 95_000] {
        let (record, since) = (world.core.record().clone(), world.now);
        world.core = NodeCore::new(record, world.context(), FirstRead::Soon, random);
        world.wake = since;
        world.advance(SECOND);
        assert_eq!(world.core.due, Mono(since.0 + random));
    }
}
