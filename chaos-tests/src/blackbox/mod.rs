//! Black-box tests: real `baton` processes on real disks and sockets, each cluster member in a
//! network namespace of its own.
//!
//! A run is a series of rounds. Each round tests a new cluster under injected faults. The round's
//! seed decides the number of members, the clients' requests and the faults. Timing depends on the
//! operating system, so a seed repeats the faults but not the exact run. `docs/develop/chaos.md`
//! explains the usage.

mod build;
mod checks;
mod clients;
mod config;
mod enclosure;
mod flows;
mod history;
mod http;
mod member;
mod nemesis;
mod network;
mod probes;
mod report;
mod round;
mod services;
mod shell;
mod takeovers;
mod views;
mod watch;
mod world;

use enclosure::SKIPPED;

use anyhow::Context as _;
use baton_flows::rng::Rng;
use history::Ms;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of cluster members.
const MEMBERS_MAX: usize = 5;

/// The parameters of a round.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) members: usize,
    pub(super) faults_ms: Ms,
    pub(super) dir: PathBuf,
    pub(super) programs: Programs,
    pub(super) plant: Option<String>,
    pub(super) only: Vec<String>,
    pub(super) once: bool,
    pub(super) round_trip_ms: u8,
    pub(super) default_snapshots: bool,
    /// The number of machines that run provisioning flows (deployment, cleaning and so on).
    pub(super) flow_machines: usize,
    pub(super) fast_track: bool,
}

impl Plan {
    /// Returns the directory with the files that provisioning needs, such as the ramdisk and the
    /// image.
    pub(super) fn files(&self) -> PathBuf {
        self.dir.join("files")
    }
}

/// The programs of a run.
#[derive(Clone, Debug)]
pub(super) struct Programs {
    pub(super) baton: PathBuf,
    /// A build that simulates the next version.
    pub(super) next: Option<PathBuf>,
    /// The fault injection library.
    pub(super) faults: PathBuf,
    /// The program that delays packets.
    pub(super) delay: PathBuf,
}

/// The command-line options of a black box run.
#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// Start new rounds for this many minutes; 0 runs one round.
    #[arg(long, default_value_t = 5)]
    minutes: u64,
    /// The seed of the first round; the next ones count up.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Seconds of fault injection in a round.
    #[arg(long, default_value_t = 90)]
    trouble_s: u64,
    /// The number of members; by default three or five, chosen by the seed.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    members: Option<u8>,
    /// Inject only these faults, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = clap::builder::PossibleValuesParser::new(nemesis::names()))]
    only: Vec<String>,
    /// Inject each fault of `--only` once, in that order, however long it takes.
    #[arg(long, requires = "only")]
    once: bool,
    /// The round trip between two members, in milliseconds.
    #[arg(long, default_value_t = 4)]
    round_trip_ms: u8,
    /// Compact the Raft log as in production, and not after every 200 entries.
    #[arg(long)]
    default_snapshots: bool,
    /// The number of machines that run provisioning flows; 0 for none. Six further machines are
    /// only powered on and off.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(0..=40))]
    flow_machines: u8,
    /// The option `fast_track` of the conductors; by default chosen by the seed.
    #[arg(long, value_name = "BOOL")]
    fast_track: Option<bool>,
    /// The `baton` binary to test; by default it is built.
    #[arg(long, value_name = "FILE")]
    baton: Option<PathBuf>,
    /// A binary that simulates the next version; by default it is built if `baton` has the cargo
    /// feature `next-version`.
    #[arg(long, value_name = "FILE")]
    next: Option<PathBuf>,
    /// Enable a deliberate bug, to test the checks. The names are those in `planted("…")` in the
    /// sources.
    #[arg(long, value_name = "BUG")]
    plant: Option<String>,
    /// Where logs and reports go; by default `blackbox` beside the build.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Continue after a round with violations.
    #[arg(long)]
    keep_going: bool,
    /// The process already runs inside the namespaces.
    #[arg(long, hide = true)]
    inside: bool,
}

/// Runs rounds; the exit code is a failure if a check found a violation.
///
/// # Errors
/// The harness itself failed.
pub fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let out = match &arguments.out {
        Some(out) => std::path::absolute(out)?,
        None => build::target()?.join("blackbox"),
    };
    if arguments.inside {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()?;
        return runtime.block_on(rounds(arguments, out));
    }
    if let Some(reason) = enclosure::unsupported_reason()? {
        print(&format!(
            "SKIPPED: the black box needs namespaces of its own, nftables and TUN devices: {reason}\n"
        ))?;
        return Ok(SKIPPED.into());
    }
    build::programs(arguments, &out)?;
    enclosure::enter()
}

async fn rounds(arguments: &Arguments, out: PathBuf) -> anyhow::Result<ExitCode> {
    let begun = Instant::now();
    network::make(MEMBERS_MAX).await?;
    drop(std::fs::remove_file(out.join(report::PAGE)));
    let mut done = report::Run::new(&out);
    for seed in arguments.seed.. {
        let drawn = if Rng::seeded(seed).child("members").chance(50) {
            3
        } else {
            5
        };
        let fast_track = Rng::seeded(seed).child("fast track").chance(50);
        let plan = Plan {
            seed,
            members: arguments.members.map_or(drawn, usize::from),
            faults_ms: arguments.trouble_s * 1000,
            dir: round::dir(&out, seed),
            programs: build::built(&out),
            plant: arguments.plant.clone(),
            only: arguments.only.clone(),
            once: arguments.once,
            round_trip_ms: arguments.round_trip_ms,
            default_snapshots: arguments.default_snapshots,
            flow_machines: arguments.flow_machines.into(),
            fast_track: arguments.fast_track.unwrap_or(fast_track),
        };
        drop(std::fs::remove_dir_all(&plan.dir));
        print(&format!("seed {seed}, {} members … ", plan.members))?;
        let played = tokio::select! {
            biased;
            stopped = tokio::signal::ctrl_c() => {
                stopped?;
                print("stopped\n")?;
                break;
            }
            played = round::play(plan) => played,
        };
        let round = played.with_context(|| {
            format!(
                "round {seed} did not come to its end; its logs are in {}",
                out.display()
            )
        })?;
        print(&report::text_summary(&round))?;
        let is_broken = !round.violations.is_empty();
        done.add(&round)?;
        if (is_broken && !arguments.keep_going)
            || begun.elapsed() >= Duration::from_secs(arguments.minutes * 60)
        {
            break;
        }
    }
    if out.join(report::PAGE).exists() {
        print(&format!("report: {}\n", out.join(report::PAGE).display()))?;
    }
    Ok(if done.is_broken() {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .context("could not write to standard output")
}
