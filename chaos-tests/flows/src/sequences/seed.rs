//! The sequences of one seed. The seed chooses the options, the machine, and a subset of the
//! events. A small subset makes rare combinations common (*swarm testing*, ADR 76).

use super::{Defaults, Event, Search, Step};
use crate::judge::{Excuses, Guarantee};
use crate::machine::{Quirk, Switching};
use crate::rng::Rng;
use crate::world::{Bug, Relation};
use baton_fleet::kinds::Action;
use baton_model::node::power::PowerRequest::{self, SoftOff, SoftReboot};
use baton_model::node::provision::Verb;
use baton_model::settings::NodeSettings;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most events of a sequence.
const LENGTH_MAX: u64 = 14;

/// A deployment, the longest work, makes about this many changes.
const CHANGES_MAX: u64 = 30;

/// How long a BMC is silent: for a part of a request, for longer than a request, and until power
/// sync sets a power fault with the default timers.
const SILENCES_S: [u64; 3] = [20, 180, 600];

/// What a seed has chosen.
#[derive(Debug)]
pub struct Plan {
    defaults: Defaults,
    neighbour: Option<Relation>,
    start: &'static [Event],
    /// The work in whose middle each sequence begins.
    first: Option<Event>,
    has_sessions: bool,
    has_force: bool,
    /// The timeout of waiting states: it ends within a sequence, or it is Ironic's default.
    callback_timeout: Duration,
    /// Whether power sync has its default interval. A short one hides a late repetition of a stop.
    has_default_timers: bool,
    switching: Switching,
    /// The share of the events that arrive at rest, in percent.
    patience: u64,
    /// The subset, by families.
    events: Vec<Vec<Event>>,
    random: Rng,
}

/// A violation, shrunk as far as possible.
#[derive(Debug)]
pub struct Failure {
    /// What is violated.
    pub guarantee: Guarantee,
    /// The sequence.
    pub path: Vec<Step>,
    /// All its effects.
    pub trace: String,
}

/// Returns the name of the events that are alike. A seed picks families, so that the one power
/// button is as likely as the twenty provision requests together.
fn family(event: Event) -> &'static str {
    use Action::{EmergencyOff, EndMaintenance, Fence, Lockout, Power, SetMaintenance, Unfence};
    let power = |request| match request {
        PowerRequest::On => "start",
        PowerRequest::Off | SoftOff => "power-off",
        PowerRequest::Reboot | SoftReboot => "reboot",
    };
    match event {
        Event::Named(action) | Event::Selected(action) => match action {
            Power(request) => power(request),
            EmergencyOff => "stop",
            Fence | Lockout => "fence",
            SetMaintenance => "maintenance",
            EndMaintenance | Unfence => "lift",
            Action::Release | Action::Erase => "release",
            Action::Deploy => "deployment",
            _ => "other work",
        },
        Event::Power(request) | Event::NovaPower(request) => power(request),
        Event::Metal3 | Event::Resume => "start",
        Event::FenceReboot => "fence",
        Event::Lift(_) | Event::Accept => "lift",
        Event::Provision(Verb::Delete) => "release",
        Event::Overwrite
        | Event::KeepData
        | Event::NovaSpawn
        | Event::Provision(Verb::Deploy | Verb::Rebuild) => "deployment",
        Event::Provision(_) | Event::Qualify | Event::Allocation | Event::FailingStep => {
            "other work"
        }
        Event::BreakLock | Event::Cancel | Event::Revoke => "interruption",
        Event::Leak | Event::SmallLeak | Event::Dry => "leak",
        Event::PowerLoss => "power loss",
        Event::PowerButton => "button",
        Event::Takeover | Event::LostStop | Event::OrderlyReboot => "conductor",
        Event::Backup | Event::Restore | Event::NewNode(_) => "record",
        Event::MovedAddress | Event::NewMainboard { .. } => "identity",
        Event::Quirk(_) | Event::Hang => "quirk",
        Event::Silence(_) | Event::DroppedStops => "outage",
    }
}

/// Returns all events that fit the site, by families.
fn families(has_neighbour: bool) -> Vec<Vec<Event>> {
    let mut all = match has_neighbour {
        true => Event::for_two_machines(),
        false => [
            Event::all(),
            vec![Event::SmallLeak, Event::FenceReboot, Event::KeepData],
            vec![Event::DroppedStops],
            SILENCES_S.map(Event::Silence).into(),
        ]
        .concat(),
    };
    for soft in [SoftOff, SoftReboot] {
        let selected = Event::Selected(Action::Power(soft));
        all.extend([Event::Power(soft), Event::NovaPower(soft), selected]);
    }
    all.extend(Quirk::all().into_iter().map(Event::Quirk));
    all.push(Event::Hang);
    let mut families = BTreeMap::<_, Vec<_>>::new();
    for event in all {
        families.entry(family(event)).or_default().push(event);
    }
    families.into_values().collect()
}

impl Plan {
    /// Returns the choices of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        const FREE: &[Event] = &[Event::Backup];
        const DEPLOYED: &[Event] = &[Event::Backup, Event::DEPLOY];
        const RESTORED: &[Event] = &[Event::Backup, Event::DEPLOY, Event::Restore];
        let mut random = Rng::seeded(seed).child("sequences");
        let neighbour = random.one_of([Relation::Unrelated, Relation::Child]);
        let neighbour = random.chance(15).then_some(neighbour);
        let start = match neighbour {
            Some(Relation::Child) => DEPLOYED,
            Some(Relation::Unrelated) => random.one_of([FREE, DEPLOYED]),
            None => random.one_of([FREE, DEPLOYED, DEPLOYED, DEPLOYED, RESTORED]),
        };
        let first = match start == DEPLOYED {
            true => random.one_of([Verb::Rebuild, Verb::Rebuild, Verb::Delete, Verb::Service]),
            false => Verb::Deploy,
        };
        let first = Event::Provision(first);
        let events = random.subset(families(neighbour.is_some()), 3);
        let events = Vec::from_iter(events.into_iter().map(|family| random.subset(family, 1)));
        Self {
            defaults: random.one_of([Defaults::Plain, Defaults::Setup]),
            neighbour,
            start,
            first: random.chance(40).then_some(first),
            has_sessions: random.chance(75),
            has_force: random.chance(85),
            callback_timeout: Duration::from_secs(random.one_of([80, 1800])),
            // The second machine acts only when the first one does, which would then be too seldom.
            has_default_timers: random.chance(30) && neighbour.is_none(),
            switching: Switching {
                takes: Duration::from_secs(random.one_of([0, 0, 1, 3, 8])),
                is_shown: random.chance(50),
            },
            patience: random.one_of([20, 40, 70]),
            events,
            random,
        }
    }

    fn search(&self, bug: Option<Bug>) -> Search {
        let mut search = Search::with_neighbour(self.defaults, self.neighbour, self.start);
        let start = search.start();
        let settings = (*start.world.settings).clone();
        let mut settings = crate::nodes::settings(settings, self.callback_timeout);
        (settings.force, start.judge.lacks_force) = (self.has_force, !self.has_force);
        if self.has_default_timers {
            settings.sync_interval = NodeSettings::default().sync_interval;
        }
        start.world.settings = Arc::new(settings);
        start.world.machine.has_sessions = self.has_sessions;
        if let Some(other) = &mut start.world.neighbour {
            other.machine.has_sessions = self.has_sessions;
        }
        start.world.machine.switching = self.switching;
        start.world.bug = bug;
        search
    }

    fn sequence(&self, random: &mut Rng) -> Vec<Step> {
        let length = random.between(2, LENGTH_MAX);
        let moment = |random: &mut Rng, max| usize::try_from(random.between(1, max)).ok();
        let first = self.first.map(|event| (event, moment(random, CHANGES_MAX)));
        let step = |_| {
            let family = random.pick(&self.events)?;
            let event = *random.pick(family)?;
            // Most work makes only a few changes.
            let changes_max = random.one_of([2, 4, CHANGES_MAX]);
            let moment = moment(random, changes_max);
            Some((event, moment.filter(|_| !random.chance(self.patience))))
        };
        first
            .into_iter()
            .chain((0..length).filter_map(step))
            .collect()
    }

    /// Plays `count` sequences. Returns the excuses that they have needed, and the first failure of
    /// each guarantee, so that a common fault hides no rare one.
    #[must_use]
    pub fn run(&self, count: u32, bug: Option<Bug>) -> (Excuses, Vec<Failure>) {
        let (search, mut random) = (self.search(bug), self.random.clone());
        let (mut excuses, mut failures) = (Excuses::default(), Vec::<Failure>::new());
        for _ in 0..count {
            let path = self.sequence(&mut random);
            match search.check(&path) {
                Ok(used) => excuses.extend(used),
                Err(guarantee) if failures.iter().any(|one| one.guarantee == guarantee) => {}
                Err(guarantee) => failures.push(shrink(&search, path, guarantee)),
            }
        }
        (excuses, failures)
    }
}

/// Leaves out each member of the subset that the violation does not need, and then single steps.
fn shrink(search: &Search, mut path: Vec<Step>, guarantee: Guarantee) -> Failure {
    loop {
        let without_event = (0..path.len()).map(|at| {
            let others = path.iter().filter(|step| step.0 != path[at].0);
            Vec::from_iter(others.copied())
        });
        let without_step = (0..path.len()).map(|at| [&path[..at], &path[at + 1..]].concat());
        let is_interrupted = |at: &usize| path[*at].1.is_some();
        let at_rest = (0..path.len()).filter(is_interrupted).map(|at| {
            let mut simpler = path.clone();
            simpler[at].1 = None;
            simpler
        });
        let mut simpler = without_event.chain(without_step).chain(at_rest);
        let Some(found) = simpler.find(|one| search.check(one).err() == Some(guarantee)) else {
            let (_, trace) = search.trace(&path).expect_err("it repeats");
            return Failure {
                guarantee,
                path,
                trace,
            };
        };
        drop(simpler);
        path = found;
    }
}
