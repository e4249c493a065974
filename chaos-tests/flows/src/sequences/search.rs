//! A breadth-first search over sequences of events, so that the shortest violation is found first.
//! Sequences that lead to the same state are continued only once.

use super::events::Event;
use super::site::{Site, Snapshot};
use crate::judge::{Excuses, Guarantee};
use crate::world::{Bug, Relation, Scenario};
use baton_model::node::provision::{ProvisionState, Verb};
use std::collections::{BTreeMap, HashSet};
use std::fmt::Write as _;
use std::rc::Rc;
use tokio::runtime::Runtime;

/// The options of the site.
#[derive(Clone, Copy, Debug)]
pub enum Defaults {
    /// The built-in ones.
    Plain,
    /// Those of `baton setup`: a cleaned machine stays on, and cleaning does not overwrite disks.
    Setup,
}

/// An event, and when the next one arrives: after this many changes, or else at rest.
pub type Step = (Event, Option<usize>);

/// A state to continue from.
struct State {
    path: Vec<Step>,
    /// The site after the first `played` steps.
    snapshot: Rc<Snapshot>,
    played: usize,
}

/// Plays sequences from one state of a site.
pub struct Search {
    runtime: Runtime,
    start: Rc<Snapshot>,
    /// The sequences that violate each guarantee, the shortest first.
    pub violations: BTreeMap<Guarantee, Vec<Vec<Step>>>,
}

impl Search {
    /// Begins with a cleaned, available machine to which the events of `start` have happened.
    pub fn new(defaults: Defaults, start: &[Event]) -> Self {
        Self::with_neighbour(defaults, None, start)
    }

    /// Like [`Self::new`], with a second machine.
    pub fn with_neighbour(defaults: Defaults, relation: Option<Relation>, start: &[Event]) -> Self {
        let mut scenario = Scenario::new("", ProvisionState::Manageable, ProvisionState::Available);
        scenario.node.interfaces.network = "noop".into();
        if let Defaults::Setup = defaults {
            scenario = scenario.with_fast_track();
            scenario.settings.clean_priorities = [("deploy.erase_devices".into(), 0)].into();
        }
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime");
        let mut site = Site::new(Snapshot::new(&scenario), &runtime);
        if let Some(relation) = relation {
            site.now.world.add_neighbour(relation);
        }
        for event in [&[Event::Provision(Verb::Provide)], start].concat() {
            assert_eq!(play(&mut site, (event, None)), Ok(()), "{event:?}");
        }
        site.now.is_disturbed = relation.is_none();
        let start = Rc::new(site.snapshot().expect("nothing runs"));
        drop(site);
        Self {
            runtime,
            start,
            violations: BTreeMap::new(),
        }
    }

    /// Returns the first state, to change the options or the machine.
    pub fn start(&mut self) -> &mut Snapshot {
        Rc::make_mut(&mut self.start)
    }

    /// Adds a deliberate bug.
    pub fn plant(&mut self, bug: Bug) {
        self.start().world.bug = Some(bug);
    }

    /// Makes the BMC one without sessions, whose commands a new lock holder cannot fence.
    pub fn use_basic_authentication(&mut self) {
        self.start().world.machine.has_sessions = false;
    }

    /// Tries every sequence with one event of each list. The second arrives after each change that
    /// the first one causes, and at rest. The third arrives at rest.
    pub fn run(&mut self, lists: [&[Event]; 3]) {
        let mut states = vec![State {
            path: Vec::new(),
            snapshot: self.start.clone(),
            played: 0,
        }];
        let mut known = HashSet::new();
        for (depth, events) in (1..).zip(lists) {
            eprintln!(
                "event {depth}: {} events in {} states",
                events.len(),
                states.len()
            );
            for state in std::mem::take(&mut states) {
                for event in events {
                    let mut changes = 0;
                    let mut keep = |site: &Site<'_>, until| {
                        if depth < 3 && known.insert(site.fingerprint()) {
                            states.push(state.after((*event, until), site));
                        }
                    };
                    let mut site = state.site(&self.runtime);
                    let result = site.play(*event, |site| {
                        changes += 1;
                        if depth == 1 {
                            keep(site, Some(changes));
                        }
                        false
                    });
                    match result {
                        Ok(()) => keep(&site, None),
                        Err(guarantee) => {
                            let path = [&state.path[..], &[(*event, None)]].concat();
                            self.violations.entry(guarantee).or_default().push(path);
                        }
                    }
                }
            }
        }
    }

    /// Plays a sequence that keeps all guarantees.
    pub fn site_after(&self, path: &[Step]) -> Site<'_> {
        let state = State {
            path: path.to_vec(),
            snapshot: self.start.clone(),
            played: 0,
        };
        state.site(&self.runtime)
    }

    /// Plays a sequence, and returns the excuses that it has needed.
    ///
    /// # Errors
    /// The guarantee that it violates.
    pub fn check(&self, path: &[Step]) -> Result<Excuses, Guarantee> {
        let mut site = Site::new(Snapshot::clone(&self.start), &self.runtime);
        path.iter().try_for_each(|step| play(&mut site, *step))?;
        Ok(site.now.judge.take_excuses())
    }

    /// Plays a sequence. If it violates a guarantee, returns that with a log of all effects.
    pub(super) fn trace(&self, path: &[Step]) -> Result<(), (Guarantee, String)> {
        let mut site = Site::new(Snapshot::clone(&self.start), &self.runtime);
        site.now.world.trace = Some(Vec::new());
        let result = path.iter().try_for_each(|step| play(&mut site, *step));
        let trace = site.now.world.trace.take().unwrap_or_default();
        result.map_err(|guarantee| (guarantee, trace.join("\n")))
    }

    /// Describes the violations, each guarantee with the trace of its shortest one.
    pub fn report(&self) -> String {
        let mut report = String::new();
        for (guarantee, paths) in &self.violations {
            let (_, trace) = self.trace(&paths[0]).expect_err("it repeats");
            writeln!(
                report,
                "{trace}\n{guarantee:?} is violated by {} sequences:",
                paths.len()
            )
            .expect("text");
            for path in paths.iter().take(100) {
                writeln!(report, "  {guarantee:?} {path:?}").expect("text");
            }
        }
        report
    }
}

impl State {
    fn site<'a>(&self, runtime: &'a Runtime) -> Site<'a> {
        let mut site = Site::new(Snapshot::clone(&self.snapshot), runtime);
        for step in &self.path[self.played..] {
            assert_eq!(play(&mut site, *step), Ok(()), "{:?}", self.path);
        }
        site
    }

    fn after(&self, step: Step, site: &Site<'_>) -> Self {
        let path = [&self.path[..], &[step]].concat();
        let (snapshot, played) = match site.snapshot() {
            Some(snapshot) => (Rc::new(snapshot), path.len()),
            None => (self.snapshot.clone(), self.played),
        };
        Self {
            path,
            snapshot,
            played,
        }
    }
}

fn play(site: &mut Site<'_>, (event, until): Step) -> Result<(), Guarantee> {
    let mut changes = 0;
    site.play(event, |_| {
        changes += 1;
        Some(changes) == until
    })
}
