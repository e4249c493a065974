//! Every kind of fleet operation against every interference.
//!
//! Each cell is an operation on two machines, one at a time. The interference hits both while the
//! first is in progress and the second waits for its turn. The cell has their outcomes, as
//! `first/second`. An emergency stop, fencing and an enrollment take all machines at once.
//!
//! | outcome | at the machine | reported as |
//! |---|---|---|
//! | `done` | the operation has had its effect | a success |
//! | `skip` | the operation has not started the machine, and has had no effect | a failure |
//! | `fail` | it has started the machine, and has not had its effect | a failure |
//! | `late` | it has had its effect | a failure |
//! | `gone` | it has had its effect, and then the node was deleted | either |
//! | `omit` | the same as `skip`: a node in maintenance is not read or inspected | a success |
//! | `(done)`, `(skip)`, `(fail)` | as without parentheses | nothing, because the connection is lost |
//!
//! A `*` means that baton has refused the interference, such as breaking a lock that nobody holds.

mod second_run;

use baton_chaos_tests::invariants::{self, Violation};
use baton_chaos_tests::operations::{self, Action, Attempt, Interference, Operation, TENANT_IMAGE};
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{Plan, prologue};
use baton_chaos_tests::settings;
use baton_chaos_tests::world::World;
use baton_chaos_tests::world::net::Host;
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Defines `KINDS`, `ROWS`, and a test for each row.
macro_rules! table {
    (test file action $columns:literal $($test:ident $kind:literal $action:ident $cells:literal)+) => {
        const KINDS: &[&str] = &[$($kind),+];
        const ROWS: &[Action] = &[$(Action::$action),+];
        $(
            #[test]
            #[ignore = "slow"]
            fn $test() {
                check(Action::$action, $cells);
            }
        )+
    };
}

table! {
    test            file          action         "nothing    stop       instance    maintenance protection  deletion    broken lock  lost client    lost conductor"
    on              "power"       On             "done/done  skip/skip  done/skip   skip/skip   done/skip   gone/skip   skip/done*   (done)/(skip)  (done)/(skip)"
    off             "power"       Off            "done/done  done/done  done/skip   done/skip   done/skip   gone/skip   skip/done*   (done)/(skip)  (done)/(skip)"
    reboot          "power"       Reboot         "done/done  skip/skip  done*/skip  skip/skip   done/skip   done*/skip  skip/done*   (done)/(skip)  (done)/(skip)"
    soft_off        "power"       SoftOff        "done/done  late/done  done/skip   done/skip   done/skip   gone/skip   skip/done*   (done)/(skip)  (done)/(skip)"
    soft_reboot     "power"       SoftReboot     "done/done  skip/skip  done*/skip  skip/skip   done/skip   done*/skip  skip/done*   (done)/(skip)  (done)/(skip)"
    emergency       "emergency"   Emergency      "done/done  done/done  done/done   done/done   done/done   gone/gone   late/late    (done)/(done)  (done)/(done)"
    fence           "fence"       Fence          "done/done  done/done  done/done   done/done   done/done   gone/gone   late/late    (done)/(done)  (done)/(done)"
    lockout         "fence"       Lockout        "done/done  done/done  done/done   done/done   done/done   gone/gone   late/late    (done)/(done)  (done)/(done)"
    unfence         "fence"       Unfence        "done/done  skip/skip  done/skip   skip/skip   done/skip   gone/skip   skip/done*   (done)/(skip)  (done)/(skip)"
    set_maintenance "maintenance" SetMaintenance "done/done  done/done  done/done   done/done   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    end_maintenance "maintenance" EndMaintenance "done/done  skip/skip  skip/skip   skip/skip   skip/skip   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    lift            "maintenance" Lift           "done/done  skip/skip  skip/skip   skip/skip   skip/skip   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    sync            "sync"        Sync           "done/done  done/done  done/done   omit/omit   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    passwords       "passwords"   Passwords      "done/done  skip/done  done/done   done/done   done/done   skip/skip   skip/done*   (done)/(skip)  (skip)/(skip)"
    enroll          "enroll"      Enroll         "done/done  skip/skip  skip/skip   omit/omit   done*/done* done*/done* skip/skip    (skip)/(skip)  (skip)/(skip)"
    deploy          "deploy"      Deploy         "done/done  fail/skip  done*/skip  fail/skip   done*/skip  done*/skip  fail/done*   (fail)/(skip)  (fail)/(skip)"
    detached_deploy "deploy"      DetachedDeploy "done/done  fail/skip  done*/skip  fail/skip   done*/skip  done*/skip  fail/done*   done/done      done/done"
    baseline        "baseline"    Baseline       "done/done  late/skip  late/skip   late/skip   done*/skip  done*/skip  late/done*   done/done      done/done"
    release         "release"     Release        "done/done  fail/skip  done*/skip  fail/skip   done*/skip  done*/done* fail/done*   (done)/(skip)  (done)/(skip)"
    erase           "release"     Erase          "done/done  fail/skip  done*/skip  fail/skip   done*/skip  done*/skip  fail/done*   (done)/(skip)  (fail)/(skip)"
    detached_erase  "release"     DetachedErase  "done/done  fail/skip  done*/skip  fail/skip   done*/skip  done*/skip  fail/done*   done/done      done/done"
    rescue          "rescue"      Rescue         "done/done  fail/skip  done*/skip  late/skip   done*/skip  done*/done* fail/done*   (done)/(skip)  (done)/(skip)"
    unrescue        "rescue"      Unrescue       "done/done  skip/skip  done*/skip  skip/skip   done*/skip  done*/done* skip/done*   (done)/(skip)  (done)/(skip)"
    edit            "edit"        Edit           "done/done  done/done  done/done   done/done   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    retire          "retire"      Retire         "done/done  skip/skip  skip/skip   skip/skip   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    unretire        "retire"      Unretire       "done/done  done/done  done/done   done/done   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    abort           "abort"       Abort          "done/done  skip/skip  done*/done* skip/skip   done*/done* done*/done* done*/done*  (skip)/(skip)  (skip)/(skip)"
    adopt           "adopt"       Adopt          "done/done  skip/skip  skip/skip   skip/skip   done/done   skip/skip   done*/done*  (skip)/(skip)  (skip)/(skip)"
    inspect         "inspect"     Inspect        "done/done  skip/skip  done*/skip  skip/skip   done*/done* done*/skip  skip/done*   (done)/(skip)  (done)/(skip)"
    remove          "retire"      Remove         "done/done  skip/skip  skip/skip   skip/skip   skip/skip   gone/gone   done*/done*  (skip)/(skip)  (skip)/(skip)"
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Column {
    Nothing,
    Request(Interference),
    LostClient,
    LostConductor,
}

const COLUMNS: [Column; 9] = [
    Column::Nothing,
    Column::Request(Interference::Stop),
    Column::Request(Interference::Instance),
    Column::Request(Interference::Maintenance),
    Column::Request(Interference::Protection),
    Column::Request(Interference::Deletion),
    Column::Request(Interference::BrokenLock),
    Column::LostClient,
    Column::LostConductor,
];

/// The conductor that runs the operations and drives the rollouts. It manages no node, and its
/// connections are slow, so that an interference at the leader overtakes its next request.
const RUNNER: Host = 1;
const LEADER: Host = 2;
const RUNNER_DELAY_MS: u64 = 60;

/// BMCs are so slow that even a single call outlasts an interference.
const BMC_DELAY_MS: u64 = 400;

/// Enough for two machines that are each cleaned twice.
const LIMIT_MS: u64 = 90_000;

/// An operation whose connection is lost has ended if no machine is busy for this long. It is
/// longer than the pause before a retry.
const QUIET_MS: u64 = 2500;

#[test]
fn every_kind_has_a_row() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/core/fleet/src/kinds");
    let entries = folder.read_dir().expect("the folder of the kinds");
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names: Vec<String> = names.filter(|name| name != "mod.rs").collect();
    let kinds: BTreeSet<&str> = names
        .iter()
        .map(|name| name.trim_end_matches(".rs"))
        .collect();
    assert_eq!(kinds, KINDS.iter().copied().collect());
}

/// A file can have several kinds, and a kind several actions.
#[test]
fn every_bulk_action_has_a_row() {
    let paths: Vec<&str> = ROWS.iter().map(|row| row.request(&[]).0).collect();
    for name in baton_api::bulk_actions() {
        assert!(paths.contains(&&*format!("bulk/{name}")), "{name}");
    }
}

struct Cell {
    column: Column,
    operation: Operation,
    /// The requests for both machines, once the interference has begun.
    attempts: Option<Vec<Attempt>>,
}

impl Cell {
    fn new(world: &mut World, action: Action, column: Column) -> Self {
        let states = match (column, action) {
            // Only a deployed node can be protected.
            (Column::Request(Interference::Protection), _) => [Active, Active],
            // Further requests follow the cleaning of the first machine.
            (_, Action::Deploy | Action::DetachedDeploy) => [Manageable, Available],
            (_, Action::Release | Action::Rescue | Action::Unrescue) => [Active, Active],
            (
                _,
                Action::Baseline
                | Action::Erase
                | Action::DetachedErase
                | Action::Retire
                | Action::Remove,
            ) => [Available, Available],
            _ => [Manageable, Manageable],
        };
        let operation = Operation::new(world, action, &states).expect("new machines");
        for node in &operation.nodes {
            world
                .fleet()
                .with(node.id, |one| one.delay_ms = BMC_DELAY_MS);
        }
        Self {
            column,
            operation,
            attempts: None,
        }
    }

    fn is_in_progress(&self, world: &World) -> bool {
        let (fleet, nodes) = (world.fleet(), &self.operation.nodes);
        let is_locked = |index: usize| fleet.with(nodes[index].id, |one| one.node().is_locked());
        match self.operation.action {
            // These take no lock, or a short one.
            Action::Abort
            | Action::Adopt
            | Action::SetMaintenance
            | Action::EndMaintenance
            | Action::Lift
            | Action::Sync
            | Action::Edit
            | Action::Retire
            | Action::Unretire
            | Action::Remove => true,
            Action::Deploy
            | Action::DetachedDeploy
            | Action::Baseline
            | Action::Release
            | Action::Erase
            | Action::DetachedErase
            | Action::Rescue => fleet.with(nodes[0].id, |one| one.starts().count() > 0),
            Action::Emergency | Action::Lockout | Action::Fence | Action::Enroll => {
                is_locked(0) && is_locked(1)
            }
            _ => is_locked(0),
        }
    }

    /// Interferes at the right moment. Returns whether that is over.
    fn interfere(&mut self, world: &mut World) -> bool {
        if let Some(attempts) = &mut self.attempts {
            return attempts
                .iter_mut()
                .filter_map(|one| one.poll(world))
                .count()
                == attempts.len();
        }
        let (nodes, mut attempts) = (&self.operation.nodes, Vec::new());
        let response = self.operation.response.as_ref().expect("it was started");
        if !response.is_accepted() {
            assert!(!response.has_ended(), "{response:?}");
        } else if self.is_in_progress(world) {
            match self.column {
                Column::Nothing => {}
                Column::Request(what) => {
                    attempts.extend(
                        nodes
                            .iter()
                            .map(|node| what.attempt(world, LEADER, node.id)),
                    );
                }
                Column::LostClient => response.disconnect(),
                Column::LostConductor => world.kill(RUNNER),
            }
            self.attempts = Some(attempts);
        }
        false
    }

    fn outcomes(&mut self, world: &mut World, since: u64) -> String {
        let (Some(results), Some(attempts)) = (self.operation.results(world), &mut self.attempts)
        else {
            return "endless".to_owned();
        };
        let outcome = |index: usize| {
            let state = world.conductors()[&LEADER].state.copy();
            let has_node = state.node(self.operation.nodes[index].id).is_some();
            let effect = world
                .fleet()
                .with(self.operation.nodes[index].id, |machine| {
                    let mut starts = machine.starts();
                    match self.operation.action.has_effect(machine, since, has_node) {
                        true => "done",
                        false if starts.all(|one| one.has_image(TENANT_IMAGE)) => "skip",
                        false => "fail",
                    }
                });
            let is_refused = attempts
                .get_mut(index)
                .is_some_and(|one| one.poll(world) != Some(true));
            let mark = if is_refused { "*" } else { "" };
            match (results[index], effect) {
                (None, _) => format!("({effect}){mark}"),
                // A deletion waits for the lock, and then races with the report.
                (_, "done")
                    if self.column == Column::Request(Interference::Deletion) && !is_refused =>
                {
                    "gone".to_owned()
                }
                (Some(false), "done") => format!("late{mark}"),
                (Some(true), "skip" | "fail") => format!("omit{mark}"),
                _ => format!("{effect}{mark}"),
            }
        };
        [0, 1].map(outcome).join("/")
    }
}

fn cluster(plant: Plant) -> World {
    let mut world = World::new(Plan {
        plant,
        machines: 0,
        ..Plan::with_operations(1)
    });
    prologue(&mut world).expect("a cluster");
    // Periodic reads would shorten some locks by chance, and hide whether `sync` reads.
    for (host, conductor) in world.conductors() {
        let mut settings = settings::conductor(
            &format!("conductor-{host}"),
            host,
            plant,
            false,
            settings::CALLBACK_TIMEOUT,
        );
        settings.nodes.sync_interval = Some(Duration::from_secs(86_400));
        world.processes()[&host].spawn(async move { conductor.actors.reload(settings) });
    }
    world.to_be_drained.insert(RUNNER);
    operations::prepare(&mut world).expect("a baseline");
    assert!(world.wait(LIMIT_MS, 500, |world| {
        world.move_leader(LEADER).expect("it runs");
        let is_drained = !world.conductors()[&LEADER]
            .state
            .read()
            .drained()
            .is_empty();
        is_drained && world.leader() == Some(LEADER)
    }));
    for host in world.hosts() {
        world.net().set_slower(RUNNER, host, RUNNER_DELAY_MS);
    }
    world
}

/// Waits until no machine has been busy for `QUIET_MS`.
fn wait_until_quiet(world: &mut World) {
    let mut busy_at = world.now();
    world.wait(LIMIT_MS, 50, |world| {
        let busy = world.fleet().each(|machine| {
            let node = machine.node();
            let state = node.provision_state;
            let is_paused = node.maintenance && (state.is_waiting() || state.is_working());
            node.is_locked() && !is_paused
        });
        if busy.contains(&true) {
            busy_at = world.now();
        }
        world.now() >= busy_at + QUIET_MS
    });
}

/// Runs these cells at the same time, and returns their outcomes.
fn run(world: &mut World, cells: &mut [Cell]) -> Vec<String> {
    let since = world.now();
    for cell in &mut *cells {
        cell.operation.start(world, RUNNER);
    }
    world.wait(LIMIT_MS, 2, |world| {
        let are_over: Vec<bool> = cells.iter_mut().map(|cell| cell.interfere(world)).collect();
        !are_over.contains(&false)
    });
    wait_until_quiet(world);
    cells
        .iter_mut()
        .map(|cell| cell.outcomes(world, since))
        .collect()
}

fn check(action: Action, expected: &str) {
    let world = &mut cluster(Plant::None);
    let mut cells = COLUMNS.map(|column| Cell::new(world, action, column));
    wait_until_quiet(world);
    // The loss of the conductor would hit the other cells too.
    let (others, last) = cells.split_at_mut(COLUMNS.len() - 1);
    let found = [run(world, others), run(world, last)].concat();
    let violations = invariants::check_machines(world);
    assert!(
        found.iter().eq(expected.split_whitespace()) && violations.is_empty(),
        "{}\n{violations:#?}\nexpected: {expected}\nfound for {action:?}: {}",
        world.trace().lines().join("\n"),
        found.join(" ")
    );
}

/// Stops machines at many moments after the start of `baton power on`. Some stops fall between the
/// runner's check of the precondition and the arrival of its request.
fn race_with_stops(plant: Plant) -> Vec<Violation> {
    let world = &mut cluster(plant);
    for delay_ms in (0..2 * RUNNER_DELAY_MS).step_by(15) {
        let mut operation =
            Operation::new(world, Action::On, &[Manageable]).expect("a new machine");
        world.wait(500, 500, |_| false);
        operation.start(world, RUNNER);
        assert!(world.wait(LIMIT_MS, 1, |_| operation.is_confirmed()));
        world.wait(delay_ms, 1, |_| false);
        let mut stop = Interference::Stop.attempt(world, LEADER, operation.nodes[0].id);
        // The judge holds baton to a stop from its response on.
        assert!(world.wait(LIMIT_MS, 1, |world| stop.poll(world) == Some(true)));
        wait_until_quiet(world);
    }
    invariants::check_machines(world)
}

#[test]
#[ignore = "slow"]
fn a_stop_wins_against_a_request_that_is_on_its_way() {
    assert_eq!(race_with_stops(Plant::None), []);
    let found = race_with_stops(Plant::DropGuard);
    assert!(
        found.iter().any(|one| one.invariant == "guarantees"),
        "{found:?}"
    );
}

/// The API deletes any node that is in maintenance, so only the precondition keeps these.
#[test]
#[ignore = "slow"]
fn maintenance_wins_against_a_removal_that_is_on_its_way() {
    let world = &mut cluster(Plant::None);
    let mut outcomes = BTreeSet::new();
    for delay_ms in (0..8 * RUNNER_DELAY_MS).step_by(20) {
        let mut operation =
            Operation::new(world, Action::Remove, &[Manageable]).expect("a new machine");
        let node = operation.nodes[0].id;
        operation.start(world, RUNNER);
        assert!(world.wait(LIMIT_MS, 1, |_| operation.is_confirmed()));
        world.wait(delay_ms, 1, |_| false);
        let mut maintenance = Interference::Maintenance.attempt(world, LEADER, node);
        assert!(world.wait(LIMIT_MS, 5, |world| {
            maintenance.poll(world).is_some() && operation.results(world).is_some()
        }));
        let state = world.conductors()[&LEADER].state.copy();
        let is_kept = state.node(node).is_some();
        assert_eq!(maintenance.poll(world), Some(is_kept), "{delay_ms} ms");
        outcomes.insert(is_kept);
    }
    assert_eq!(outcomes.len(), 2, "the delays must span the deletion");
}
