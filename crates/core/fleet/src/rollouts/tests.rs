//! Runs rollouts with the real `apply` and a fake conductor of the nodes, and interrupts the driver
//! at each of its effects.

use super::*;
use crate::backend::{Comparison, Request, Response};
use crate::kind::{BLOCKED_AFTER, Kind as _, Step, View};
use crate::kinds::baseline::STAGE_HOURS_MAX;
use baton_model::apply::apply;
use baton_model::command::{
    ActOnNode, Command, ConductorUp, EditNode, NodeChange, OwnerToken, Proposal, ProposalId,
    Refusal, Reply, Session, by,
};
use baton_model::ids::{ConductorId, Incarnation, LogIndex, StartCount};
use baton_model::ids::{NodeId, Revision, WallMs};
use baton_model::level::LEVEL;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::ProvisionState;
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::rollout::{
    Guard, KEPT_MAX, MACHINES_MAX, Order, Selected, Settings, Status, Transition,
};
use baton_model::state::{ClusterState, Stored};
use std::collections::BTreeSet;
use uuid::Uuid;

const SESSION: Session = Session {
    conductor: ConductorId(1),
    incarnation: Incarnation(1),
};
const RUNBOOK: Uuid = Uuid::max();

/// What the runbook does to a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Hardware {
    Good,
    MatchesAlready,
    RefusesRunbook,
    FailsRunbook,
    StillDiffers,
}

/// Something that a driver sends.
#[derive(Clone, Debug)]
enum Effect {
    Propose(RolloutCommand),
    Request(Machine, Guard, Verb),
}

/// What happens to the effect at which the driver is interrupted.
#[derive(Clone, Copy, Debug)]
enum Interruption {
    Lost,
    /// It arrives, but the driver takes it for refused, and tries to record a failure.
    ResponseLost,
    /// It arrives after this number of rounds, and again in each later one.
    Delayed(usize),
}

fn failed(machine: &Machine, error: &str) -> RolloutCommand {
    advance(machine, &Err(error.into()))
}

#[derive(Clone)]
struct World {
    state: ClusterState,
    index: u64,
    random: u64,
    selected: Vec<Selected>,
    hardware: BTreeMap<NodeId, Hardware>,
    /// The nodes on which the runbook has begun, in that order.
    runs: Vec<NodeId>,
}

impl World {
    fn new(seed: u64, machines: &[(ProvisionState, Hardware)]) -> Self {
        let mut world = Self {
            state: ClusterState::default(),
            index: 0,
            random: seed,
            selected: Vec::new(),
            hardware: BTreeMap::new(),
            runs: Vec::new(),
        };
        world.run(Command::RaiseLevel(LEVEL));
        world.run(Command::ConductorUp(ConductorUp {
            session: SESSION,
            host: "one".into(),
            group: "".into(),
            rack: "".into(),
            drivers: vec!["fake-hardware".into()],
            version: "1".into(),
            page: "".into(),
        }));
        let runbook = Object::new(Kind::Runbook, RUNBOOK, WallMs(0));
        world.run(Command::Object(ObjectCommand::Create(runbook.into())));
        for (number, &(state, hardware)) in (1..).zip(machines) {
            let node = NodeId(Uuid::from_u128(number));
            let mut record = NodeRecord::new(node, "fake-hardware".into(), WallMs(0));
            record.provision_state = state;
            world.run(Command::NodeCreate(record.into()));
            world.hardware.insert(node, hardware);
            let [rack, model] = [2, 3].map(|max| u32::try_from(world.below(max)).unwrap());
            world.selected.push(Selected {
                node,
                state,
                protected: false,
                rack,
                model,
            });
        }
        world
    }

    /// Returns a pseudo-random number, from the generator of Knuth's MMIX.
    fn below(&mut self, max: usize) -> usize {
        let product = self.random.wrapping_mul(6_364_136_223_846_793_005);
        self.random = product.wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % max
    }

    fn run(&mut self, command: Command) -> Reply {
        self.index += 1;
        let id = ProposalId {
            conductor: SESSION.conductor,
            starts: StartCount(1),
            seq: self.index,
        };
        let at = WallMs(self.index);
        let proposal = Proposal { id, at, command };
        apply(&mut self.state, LogIndex(self.index), proposal).reply
    }

    /// Returns the text of the refusal; empty if the command was applied.
    fn refusal(&mut self, command: RolloutCommand) -> String {
        match self.run(Command::Rollout(command)) {
            Reply::Done { .. } => String::new(),
            Reply::Refused(Refusal::Rule(refused)) => refused.text.into(),
            Reply::Refused(other) => format!("{other:?}"),
        }
    }

    fn create(&mut self, machines: &[Selected], at_once: usize, failures: usize) -> String {
        let settings = Settings {
            runbook: "CUSTOM_A".into(),
            confirmed: (RUNBOOK, Revision(1)),
            at_once,
            per_rack: 2,
            failures,
            ..Settings::default()
        };
        self.refusal(RolloutCommand::Create(settings.into(), machines.to_vec()))
    }

    fn create_for_all(&mut self, at_once: usize, failures: usize) {
        assert_eq!(self.create(&self.selected.clone(), at_once, failures), "");
    }

    fn order(&mut self, order: Order) -> String {
        self.refusal(RolloutCommand::Order(1, order))
    }

    fn status(&self) -> Status {
        let rollouts = self.state.rollouts();
        rollouts.status(rollouts.get(1).unwrap())
    }

    fn machines(&self) -> Vec<Machine> {
        self.state.rollouts().machines(1).cloned().collect()
    }

    fn state_of(&self, node: NodeId) -> ProvisionState {
        self.state.node(node).unwrap().provision_state
    }

    fn act(&mut self, node: NodeId, changes: Vec<NodeChange>) -> bool {
        let (session, epoch) = (SESSION, self.state.node(node).unwrap().epoch);
        let reply = self.run(Command::NodeAct(ActOnNode {
            node,
            token: OwnerToken { session, epoch },
            expect: None,
            changes,
        }));
        matches!(reply, Reply::Done { .. })
    }

    /// Returns what a driver sends in the present state.
    fn effects(&self) -> Vec<Effect> {
        let rollouts = self.state.rollouts();
        let running = rollouts
            .machines(1)
            .filter(|one| one.stage.is_in_progress());
        let effects = running.filter_map(|machine| self.effect(machine, None));
        let start = pace::start(rollouts, rollouts.get(1).unwrap(), 0);
        effects.chain(start.map(Effect::Propose)).collect()
    }

    fn effect(&self, machine: &Machine, response: Option<&Response>) -> Option<Effect> {
        let (rollout, node) = (self.state.rollouts().get(1).unwrap(), machine.selected.node);
        let view = View {
            now: baton_model::ids::WallMs(0),
            state: &self.state,
            node: self.state.node(node).unwrap(),
            elapsed: Duration::from_millis(self.index - machine.since.0),
            response,
            is_halted: self.status() != Status::Running,
        };
        let result = match (Baseline { rollout, machine }).next(&machine.stage, &view) {
            Ok(Step::Wait(_)) => return None,
            Ok(Step::Ask(Request::Compare { read, .. })) => {
                let comparison = match self.hardware[&node] {
                    Hardware::MatchesAlready => Comparison::Matching,
                    Hardware::Good if read => Comparison::Matching,
                    _ => Comparison::Differing,
                };
                return self.effect(machine, Some(&Response::Compared(comparison)));
            }
            Ok(Step::Send(ref request @ Request::Provision(verb, _), to)) => {
                let guard = Guard {
                    precondition: request.precondition(rollout.settings.confirmation).unwrap(),
                    transition: Some(Transition {
                        machine: machine.id,
                        from: machine.stage,
                        to,
                    }),
                };
                return Some(Effect::Request(machine.clone(), guard, verb));
            }
            Ok(Step::Enter(stage)) => Ok(Some(stage)),
            Ok(Step::Done) => Ok(None),
            Ok(_) => panic!("a baseline has no such step"),
            Err(failure) => Err(failure),
        };
        Some(Effect::Propose(advance(machine, &result)))
    }

    /// Delivers an effect. Unlike the real conductor of a node, this one does not recognise a
    /// repeated request by its id, because the real one forgets ids after a while.
    fn deliver(&mut self, effect: Effect) {
        let before = self.machines();
        let is_running = self.status() == Status::Running;
        match effect {
            Effect::Propose(command) => drop(self.refusal(command)),
            Effect::Request(machine, guard, verb) => {
                let id = machine.id.request(machine.stage);
                let node = machine.selected.node;
                let is_runbook = matches!(verb, Verb::Clean | Verb::Service);
                let target = (verb == Verb::Clean).then_some(Manageable);
                let changes = vec![
                    NodeChange::Asked { id, alone: true },
                    NodeChange::Provision { verb, target },
                    NodeChange::Guard(guard.into()),
                ];
                if is_runbook && self.hardware[&node] == Hardware::RefusesRunbook {
                    self.refusal(failed(&machine, "no such step"));
                } else if self.act(node, changes) && is_runbook {
                    self.runs.push(node);
                }
            }
        }
        self.check_starts(&before, is_running);
    }

    /// Checks the limits, and that the machines which have just been started were allowed to.
    fn check_starts(&self, before: &[Machine], was_running: bool) {
        let now = self.machines();
        let running: Vec<_> = now.iter().filter(|m| m.stage.is_in_progress()).collect();
        let settings = &self.state.rollouts().get(1).unwrap().settings;
        assert!(running.len() <= settings.at_once);
        let is_proven = |one: &Machine| {
            let same = |other: &&Machine| other.selected.model == one.selected.model;
            now.iter().filter(same).any(|m| m.stage == Stage::Succeeded)
        };
        let is_left = |one: &&Machine| one.stage == Stage::Waiting || one.stage.is_in_progress();
        let is_trial = !now.iter().filter(is_left).all(is_proven);
        for (old, new) in before.iter().zip(&now) {
            if old.stage == Stage::Waiting && new.stage != Stage::Waiting {
                let count = |key: fn(&Selected) -> u32| {
                    let same = |one: &&&Machine| key(&one.selected) == key(&new.selected);
                    running.iter().filter(same).count()
                };
                assert!(was_running && count(|one| one.rack) <= settings.per_rack);
                assert!(!is_trial || !is_proven(new) && count(|one| one.model) == 1);
            }
        }
    }

    /// Ends some of the running cleanings and servicings.
    fn work(&mut self) {
        for Selected { node, .. } in self.selected.clone() {
            if self.state_of(node).is_working() && self.below(2) == 0 {
                let target = self.state.node(node).unwrap().target_provision_state;
                let verb = match (self.hardware[&node], target) {
                    (Hardware::FailsRunbook, _) => Verb::Fail,
                    (_, Some(Manageable)) => Verb::Manage,
                    _ => Verb::Done,
                };
                assert!(self.act(node, vec![by(verb)]));
            }
        }
    }

    /// Drives rollout 1 until nothing happens any more, with an interruption at the effect with
    /// the given number. Returns the number of effects.
    fn drive(&mut self, interruption: Option<(usize, Interruption)>) -> usize {
        let (mut count, mut late) = (0, None);
        for round in 0..1000 {
            let effects = self.effects();
            if effects.is_empty() && self.state.rollouts().counts(1).running == 0 {
                late.into_iter()
                    .for_each(|(_, effect)| self.deliver(effect));
                return count;
            }
            for effect in effects {
                count += 1;
                match interruption.filter(|(at, _)| *at == count) {
                    None => self.deliver(effect),
                    Some((_, Interruption::Lost)) => break,
                    Some((_, Interruption::Delayed(rounds))) => {
                        late = Some((round + rounds, effect));
                        break;
                    }
                    Some((_, Interruption::ResponseLost)) => {
                        self.deliver(effect.clone());
                        if let Effect::Request(machine, ..) = effect {
                            self.refusal(failed(&machine, "no response"));
                        }
                        // The next driver has only what is stored.
                        self.state = ClusterState::restore(self.state.all_stored());
                        break;
                    }
                }
            }
            self.work();
            if let Some((_, effect)) = late.clone().filter(|(due, _)| *due <= round) {
                self.deliver(effect);
            }
        }
        panic!("the rollout does not end: {:?}", self.machines());
    }

    /// Checks that each machine has the outcome that its hardware calls for.
    fn check_end(&self) {
        assert_eq!(self.status(), Status::Finished);
        for machine in self.machines() {
            let Selected { node, state, .. } = machine.selected;
            let (stage, runs, error) = match self.hardware[&node] {
                Hardware::Good => (Stage::Succeeded, 1, None),
                Hardware::MatchesAlready => (Stage::Unchanged, 0, None),
                Hardware::RefusesRunbook => (Stage::Failed, 0, Some("no such step")),
                Hardware::FailsRunbook => (Stage::Failed, 1, Some(" failed: ")),
                Hardware::StillDiffers => (Stage::Failed, 1, Some("still differs")),
            };
            let counted = self.runs.iter().filter(|run| **run == node).count();
            assert_eq!((machine.stage, counted), (stage, runs), "{machine:?}");
            let found = machine.error.as_deref();
            assert_eq!(found.is_some(), error.is_some(), "{machine:?}");
            assert!(found.unwrap_or("").contains(error.unwrap_or("")));
            if stage != Stage::Failed || runs == 0 {
                assert_eq!(self.state_of(node), state, "{machine:?}");
            } else {
                assert_ne!(self.state_of(node), Available, "{machine:?}");
            }
        }
    }
}

#[test]
fn each_machine_is_run_once_and_returned_wherever_the_driver_is_interrupted() {
    use Hardware::{FailsRunbook, Good, MatchesAlready, RefusesRunbook, StillDiffers};
    let kinds = [
        Good,
        Good,
        Good,
        MatchesAlready,
        RefusesRunbook,
        FailsRunbook,
        StillDiffers,
    ];
    for seed in 0..12 {
        let mut dice = World::new(seed, &[]);
        let states = [Available, Available, Manageable, Active];
        let machines: [_; 8] =
            std::array::from_fn(|_| (states[dice.below(4)], kinds[dice.below(kinds.len())]));
        let mut start = World::new(seed, &machines);
        start.create_for_all(1 + dice.below(4), machines.len());
        let mut plain = start.clone();
        let effects = plain.drive(None);
        plain.check_end();
        for at in 1..=effects {
            let delayed = Interruption::Delayed(dice.below(12));
            for how in [Interruption::Lost, Interruption::ResponseLost, delayed] {
                let mut world = start.clone();
                world.drive(Some((at, how)));
                world.check_end();
            }
        }
    }
}

#[test]
fn a_failure_stops_the_rollout_and_frees_its_machines_until_it_is_resumed() {
    let mut machines = [(Available, Hardware::Good); 3];
    machines[0].1 = Hardware::FailsRunbook;
    let mut world = World::new(1, &machines);
    world.create_for_all(1, 0);
    let last = [world.selected[2]];
    assert!(world.create(&last, 1, 0).contains("is part of rollout 1"));
    world.drive(None);
    assert_eq!((world.status(), world.runs.len()), (Status::Stopped, 1));

    assert_eq!(world.create(&last, 1, 0), "");
    assert!(world.order(Order::Run).contains("is part of rollout 2"));
    assert_eq!(world.refusal(RolloutCommand::Order(2, Order::Cancel)), "");
    assert_eq!(world.order(Order::Run), "");
    world.drive(None);
    world.check_end();
    assert!(world.order(Order::Pause).contains("has finished"));
}

#[test]
fn pause_and_cancel_let_started_machines_finish_and_overtake_a_start() {
    for (order, status) in [
        (Order::Pause, Status::Paused),
        (Order::Cancel, Status::Cancelled),
    ] {
        let mut world = World::new(1, &[(Available, Hardware::Good); 3]);
        world.create_for_all(1, 0);
        let start = world.effects().remove(0);
        let mut overtaken = world.clone();
        overtaken.order(order);
        overtaken.deliver(start.clone());
        assert_eq!(overtaken.state.rollouts().counts(1).waiting, 3);

        world.deliver(start);
        world.order(order);
        let first = [world.selected[0]];
        assert!(world.create(&first, 1, 0).contains("is part of rollout 1"));
        world.drive(None);
        assert_eq!((world.status(), world.runs.len()), (status, 1));
        assert_eq!(world.state_of(first[0].node), Available);
        assert_eq!(world.order(Order::Run).is_empty(), order == Order::Pause);
        world.drive(None);
        assert_eq!(world.runs.len(), if order == Order::Pause { 3 } else { 1 });
    }
}

#[test]
fn a_change_that_overtakes_a_request_keeps_the_runbook_from_running() {
    let node = NodeId(Uuid::from_u128(1));
    let claim = Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits: vec![NodeEdit::InstanceUuid(Some(Uuid::max()))],
    });
    let edit = Command::Object(ObjectCommand::Replace {
        object: Object::new(Kind::Runbook, RUNBOOK, WallMs(0)).into(),
        expect: Revision(1),
    });
    for (stage, change, error) in [
        (Stage::Managing, claim, "reserved for an instance"),
        (Stage::Starting, edit, "the runbook has changed"),
    ] {
        let mut world = World::new(1, &[(Available, Hardware::Good)]);
        world.create_for_all(1, 0);
        while world.machines()[0].stage != stage {
            world.deliver(world.effects().remove(0));
        }
        let request = world.effects().remove(0);
        assert!(matches!(world.run(change), Reply::Done { .. }));
        world.deliver(request);
        world.drive(None);
        assert!(world.machines()[0].error.as_ref().unwrap().contains(error));
        assert_eq!((world.state_of(node), world.runs.len()), (Available, 0));
    }
}

#[test]
fn a_runbook_that_never_ends_or_that_ran_during_a_backup_is_a_failure() {
    let mut world = World::new(1, &[(Active, Hardware::Good); 2]);
    world.create_for_all(1, 9);
    while world.runs.is_empty() {
        world.deliver(world.effects().remove(0));
    }
    world.index += STAGE_HOURS_MAX * 3_600_000 + 1000;
    let failure = failed(&world.machines()[0], "timed out after 24 hours: servicing");
    assert!(matches!(&world.effects()[0], Effect::Propose(command) if *command == failure));

    world.state = ClusterState::restore(world.state.all_stored().map(|record| match record {
        Stored::Rollout(rollout) => Stored::Rollout(rollout.after_restore()),
        Stored::RolloutMachine(machine) => Stored::RolloutMachine(machine.after_restore()),
        other => other,
    }));
    assert_eq!(world.drive(None), 0);
    let failed = world.state.rollouts().counts(1).failed;
    assert_eq!((world.status(), failed), (Status::Cancelled, 1));
}

#[test]
fn old_rollouts_are_removed_and_running_ones_are_not() {
    let mut world = World::new(1, &[(Active, Hardware::Good)]);
    let template = world.selected[0];
    let mut nodes = (0..).map(|number| Selected {
        node: NodeId(Uuid::from_u128(number)),
        ..template
    });
    let mut create = |world: &mut World, count| {
        let machines: Vec<_> = nodes.by_ref().take(count).collect();
        world.create(&machines, 1, 0)
    };
    for (size, count) in [(MACHINES_MAX, 5), (1, KEPT_MAX)] {
        let mut world = world.clone();
        for _ in 0..count {
            assert_eq!(create(&mut world, size), "");
        }
        assert!(create(&mut world, size).contains("At most"));
        assert_eq!(world.refusal(RolloutCommand::Order(2, Order::Cancel)), "");
        assert_eq!(create(&mut world, size), "");
        let rollouts = world.state.rollouts();
        let ids: BTreeSet<u32> = rollouts.iter().map(|rollout| rollout.id).collect();
        assert!(ids.len() == count && ids.contains(&1) && !ids.contains(&2));
        let stored = world
            .state
            .all_stored()
            .filter(|one| matches!(one, Stored::RolloutMachine(_)));
        assert_eq!(stored.count(), size * count);
    }
    assert!(world.create(&[template; 2], 1, 0).contains("listed twice"));
}

#[test]
fn a_blocked_machine_does_not_begin_after_a_pause_and_stays_with_its_technician() {
    let mut world = World::new(1, &[(Available, Hardware::Good); 2]);
    world.create_for_all(1, 9);
    while world.machines()[0].stage != Stage::Starting {
        world.deliver(world.effects().remove(0));
    }
    world.order(Order::Pause);
    world.index += BLOCKED_AFTER.as_secs() * 1000 + 1;
    world.deliver(world.effects().remove(0));
    let node = world.selected[0].node;
    let edits = vec![NodeEdit::Maintenance {
        on: true,
        reason: None,
    }];
    world.run(Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits,
    }));
    world.drive(None);
    let error = world.machines().remove(0).error.unwrap();
    assert!(
        error.contains("halted") && error.contains("not provided again"),
        "{error}"
    );
    assert_eq!((world.state_of(node), world.runs.len()), (Manageable, 0));
}

#[test]
fn a_node_that_was_deployed_again_is_not_serviced() {
    let mut world = World::new(1, &[(Active, Hardware::Good)]);
    world.create_for_all(1, 0);
    let node = world.selected[0].node;
    assert!(world.act(node, vec![by(Verb::Rebuild), by(Verb::Done)]));
    world.drive(None);
    assert_eq!((world.state_of(node), world.runs.len()), (Active, 0));
}

#[test]
fn a_power_off_that_overtakes_a_request_wins_in_each_stage() {
    let node = NodeId(Uuid::from_u128(1));
    for stage in [Stage::Managing, Stage::Starting, Stage::Returning] {
        let mut world = World::new(1, &[(Available, Hardware::Good)]);
        world.create_for_all(1, 0);
        while world.machines()[0].stage != stage {
            world.work();
            world
                .effects()
                .into_iter()
                .for_each(|effect| world.deliver(effect));
        }
        let (request, before) = (world.effects().remove(0), world.state_of(node));
        let expect = world.state.node(node).unwrap().revision;
        let off = baton_model::command::EmergencyOff {
            node,
            expect,
            at: WallMs(world.index),
            changes: Vec::new(),
            repeats: false,
        };
        assert!(matches!(
            world.run(Command::EmergencyOff(off)),
            Reply::Done { .. }
        ));
        world.deliver(request);
        assert_eq!(
            (world.machines()[0].stage, world.state_of(node)),
            (stage, before)
        );
    }
}
