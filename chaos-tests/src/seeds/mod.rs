//! Runs new seeds on all cores for a given time. Each seed chooses sequences of events for one
//! node, and one run of the cluster.

pub mod cluster;

use crate::scenario;
use baton_flows::judge::Excuses;
use baton_flows::sequences::seed as sequences;
use std::fmt;
use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The sequences of one seed. They take less time than its run of the cluster.
const SEQUENCES: u32 = 150;

/// A run ends after this many failures: one bug is in all of them, and shrinking is slow.
const FAILURES_MAX: usize = 20;

/// A part fails if it has no result after this time. An average seed takes about one second.
/// Shrinking begins no run after half of it, so that the violation is still reported.
const PART_LIMIT: Duration = Duration::from_secs(15 * 60);

/// A line of progress is printed after this many seeds: about once a minute on two cores.
const PROGRESS_SEEDS: u64 = 100;

/// One half of a seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Part {
    /// The sequences of events.
    Sequences,
    /// The run of the cluster.
    Cluster,
}

/// The options of `cargo chaos seeds`.
#[derive(clap::Args, Debug, Default)]
pub struct Arguments {
    /// Begin new seeds for this many minutes.
    #[arg(long)]
    pub minutes: Option<u64>,
    /// The most seeds to run; one if `--minutes` is missing too.
    #[arg(long)]
    pub runs: Option<u64>,
    /// The first seed; by default one that no earlier run has had.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Run only this half of each seed.
    #[arg(long, value_enum)]
    pub only: Option<Part>,
    /// Show the trace of each failure.
    #[arg(long)]
    pub trace: bool,
}

/// A seed that has failed.
#[derive(Debug)]
pub struct Failure {
    seed: u64,
    part: Part,
    /// The violation, and what is left of the subset after shrinking.
    summary: String,
    trace: String,
}

/// The result of all seeds.
#[derive(Debug, Default)]
pub struct Tally {
    first: u64,
    /// The number of seeds.
    pub seeds: u64,
    took: Duration,
    excuses: Excuses,
    /// The seeds that have failed.
    pub failures: Vec<Failure>,
    shows_traces: bool,
}

/// The excuses of a part, and the summary and the trace of each violation.
type Outcome = (Excuses, Vec<(String, String)>);

/// Runs a part in a thread of its own, so that a panic or a hang is a failure of its seed. A thread
/// that hangs runs until the process exits.
fn run_bounded(limit: Duration, part: impl FnOnce() -> Outcome + Send + 'static) -> Outcome {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || drop(sender.send(part())));
    receiver.recv_timeout(limit).unwrap_or_else(|error| {
        let summary = match error {
            RecvTimeoutError::Timeout => format!("no result after {} s", limit.as_secs()),
            RecvTimeoutError::Disconnected => "a panic".to_owned(),
        };
        (Excuses::default(), vec![(summary, String::new())])
    })
}

fn run_part(seed: u64, part: Part) -> Outcome {
    if part == Part::Sequences {
        let plan = sequences::Plan::of(seed);
        let (excuses, failures) = plan.run(SEQUENCES, None);
        let describe = |failure: sequences::Failure| {
            let summary = format!("{}: {:?}", failure.guarantee, failure.path);
            (summary, format!("{plan:?}\n{}", failure.trace))
        };
        return (excuses, failures.into_iter().map(describe).collect());
    }
    let deadline = Instant::now() + PART_LIMIT / 2;
    let report = cluster::shrink(scenario::run(cluster::plan(seed)), deadline);
    let failure = report.violations.first().map(|violation| {
        let summary = format!("{violation}\n    {}", cluster::describe(&report.plan));
        (summary, report.trace.join("\n"))
    });
    (report.excuses, failure.into_iter().collect())
}

/// Runs the seeds.
#[must_use]
pub fn run(arguments: &Arguments) -> Tally {
    // No run tries a thousand seeds in a second.
    let clock = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let first = arguments.seed.unwrap_or(clock.as_secs() * 1000);
    let runs = arguments
        .runs
        .unwrap_or(arguments.minutes.map_or(1, |_| u64::MAX));
    let limit = arguments.minutes.map_or(Duration::MAX, |minutes| {
        Duration::from_secs(minutes.saturating_mul(60))
    });
    let (began, next) = (Instant::now(), AtomicU64::new(0));
    let tally = Mutex::new(Tally::default());
    let lock = || tally.lock().unwrap_or_else(PoisonError::into_inner);
    let work = || {
        while began.elapsed() < limit && lock().failures.len() < FAILURES_MAX {
            let number = next.fetch_add(1, Relaxed);
            if number >= runs {
                return;
            }
            let seed = first.wrapping_add(number);
            let parts = [Part::Sequences, Part::Cluster].into_iter();
            for part in parts.filter(|part| arguments.only.is_none_or(|only| only == *part)) {
                let (excuses, failures) = run_bounded(PART_LIMIT, move || run_part(seed, part));
                let mut tally = lock();
                tally.excuses.extend(excuses);
                for (summary, trace) in failures {
                    drop(writeln!(std::io::stderr(), "seed {seed} has failed"));
                    tally.failures.push(Failure {
                        seed,
                        part,
                        summary,
                        trace,
                    });
                }
            }
            let mut tally = lock();
            tally.seeds += 1;
            if tally.seeds.is_multiple_of(PROGRESS_SEEDS) {
                let (seeds, seconds) = (tally.seeds, began.elapsed().as_secs());
                drop(writeln!(std::io::stderr(), "{seeds} seeds in {seconds} s"));
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let mut tally = std::mem::take(&mut *lock());
    (tally.first, tally.took, tally.shows_traces) = (first, began.elapsed(), arguments.trace);
    tally.failures.sort_by_key(|failure| failure.seed);
    tally
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for failure in self.failures.iter().filter(|_| self.shows_traces) {
            writeln!(f, "{}", failure.trace)?;
        }
        write!(f, "excuses:\n{}", self.excuses)?;
        for Failure {
            seed,
            part,
            summary,
            ..
        } in &self.failures
        {
            let part = format!("{part:?}").to_lowercase();
            writeln!(f, "seed {seed}: {summary}")?;
            writeln!(
                f,
                "    cargo chaos seeds --seed {seed} --only {part} --trace"
            )?;
        }
        writeln!(
            f,
            "{} seeds from {} in {} s, {} failed",
            self.seeds,
            self.first,
            self.took.as_secs(),
            self.failures.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_hangs_or_panics_has_failed() {
        let (_sender, never) = mpsc::channel();
        let (_, failures) = run_bounded(Duration::ZERO, move || never.recv().unwrap());
        assert_eq!(failures[0].0, "no result after 0 s");
        let (_, failures) = run_bounded(PART_LIMIT, || panic!("a bug"));
        assert_eq!(failures[0].0, "a panic");
    }
}
