//! Each operation with several stages loses its client, or fails, in each provision state of its
//! machine. The operator takes the way on that the manual names, and runs it again.

use super::{LEADER, LIMIT_MS, RUNNER, cluster, wait_until_quiet};
use baton_chaos_tests::invariants;
use baton_chaos_tests::operations::{Action, Attempt, Interference, Operation};
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::world::World;
use baton_model::node::provision::ProvisionState::{
    self, Active, Available, CleanFailed, InspectFailed,
};
use baton_model::node::record::NodeRecord;
use serde_json::json;

struct Case {
    operation: Operation,
    /// The first run ends when the node has been in so many provision states.
    stage: usize,
    fails: bool,
    states: Vec<ProvisionState>,
    is_disturbed: bool,
    broken_lock: Option<Attempt>,
}

impl Case {
    fn node(&self, world: &World) -> NodeRecord {
        let id = self.operation.nodes[0].id;
        world
            .fleet()
            .with(id, |machine| NodeRecord::clone(machine.node()))
    }

    /// Disturbs the operation at its stage. Returns whether nothing is left to do.
    fn disturb(&mut self, world: &World) -> bool {
        if self.is_disturbed {
            let broken_lock = self.broken_lock.as_mut();
            if broken_lock.is_some_and(|attempt| attempt.poll(world).is_none()) {
                return false;
            }
            self.broken_lock = None;
            return true;
        }
        let node = self.node(world);
        if !self.states.contains(&node.provision_state) {
            self.states.push(node.provision_state);
        }
        if self.operation.is_confirmed() && self.states.len() >= self.stage {
            self.is_disturbed = true;
            match (self.fails, &self.operation.response) {
                (false, Some(response)) => response.disconnect(),
                _ => {
                    self.broken_lock =
                        Some(Interference::BrokenLock.attempt(world, LEADER, node.id))
                }
            }
        }
        false
    }

    fn run(&mut self, world: &World, action: Action) {
        self.operation = Operation {
            action,
            nodes: vec![self.node(world)],
            response: None,
        };
        self.operation.start(world, RUNNER);
    }
}

/// Checks an action that takes a machine in `state` through so many provision states.
fn check(action: Action, state: ProvisionState, stages: usize) {
    let world = &mut cluster(Plant::None);
    let mut cases = Vec::new();
    for stage in 1..=stages {
        for fails in [false, true] {
            cases.push(Case {
                operation: Operation::new(world, action, &[state]).expect("a new machine"),
                stage,
                fails,
                states: Vec::new(),
                is_disturbed: false,
                broken_lock: None,
            });
        }
    }
    wait_until_quiet(world);
    cases.iter_mut().for_each(|case| case.run(world, action));
    let is_each_disturbed = world.wait(LIMIT_MS, 2, |world| {
        let open = cases.iter_mut().map(|case| case.disturb(world));
        open.filter(|is_over| !is_over).count() == 0
    });
    let states = Vec::from_iter(cases.iter().map(|case| &case.states));
    assert!(is_each_disturbed, "{states:?}");
    wait_until_quiet(world);

    for case in &mut cases {
        case.run(world, Action::EndMaintenance);
    }
    wait_until_quiet(world);
    let has_failed =
        |node: &NodeRecord| action == Action::Baseline && node.provision_state == CleanFailed;
    let failed = cases.iter().map(|case| case.node(world)).filter(has_failed);
    let manage = |node: NodeRecord| {
        let line = format!("PUT /v1/nodes/{}/states/provision", node.id);
        world.http(LEADER, &line, &json!({"target": "manage"}))
    };
    let responses = Vec::from_iter(failed.map(manage));
    wait_until_quiet(world);
    assert!(responses.iter().all(|response| response.is_accepted()));

    // A broken lock leaves the ramdisk running.
    for case in cases.iter_mut().filter(|case| case.fails) {
        if action == Action::Enroll && case.node(world).provision_state == InspectFailed {
            case.run(world, Action::Off);
        }
    }
    wait_until_quiet(world);

    cases.iter_mut().for_each(|case| case.run(world, action));
    // The machines of a rollout begin when its request has ended.
    assert!(world.wait(LIMIT_MS, 50, |_| {
        let mut responses = cases.iter().flat_map(|case| &case.operation.response);
        responses.all(|response| response.has_ended())
    }));
    wait_until_quiet(world);
    let mut unfinished = Vec::new();
    for case in &cases {
        let results = case.operation.results(world);
        let id = case.operation.nodes[0].id;
        let is_finished = world
            .fleet()
            .with(id, |machine| action.is_finished(machine));
        if results != Some(vec![Some(true)]) || !is_finished {
            let (states, fails, response) = (&case.states, case.fails, &case.operation.response);
            unfinished.push(format!(
                "{states:?}, fails: {fails}, finished: {is_finished}, {results:?} {response:?}"
            ));
        }
    }
    let trace = world.trace().lines().join("\n");
    assert!(unfinished.is_empty(), "{trace}\n{unfinished:#?}");
    assert_eq!(invariants::check_machines(world), []);
}

macro_rules! tests {
    ($($test:ident $action:ident $state:expr, $stages:literal;)+) => {
        $(
            #[test]
            #[ignore = "slow"]
            fn $test() {
                check(Action::$action, $state, $stages);
            }
        )+
    };
}

tests! {
    deploy Deploy Active, 7;
    detached_deploy DetachedDeploy Active, 7;
    release Release Active, 5;
    erase Erase Available, 4;
    detached_erase DetachedErase Active, 5;
    baseline Baseline Available, 4;
    rescue Rescue Active, 4;
    unrescue Unrescue Active, 2;
    enroll Enroll Active, 5;
}
