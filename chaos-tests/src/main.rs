//! `baton-chaos`: runs scenarios from seeds and reports violations, with the seed and the end of
//! the trace.

use anyhow::Context as _;
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{self, BadDay, Plan, Report};
use baton_chaos_tests::trace::first_difference;
use baton_chaos_tests::world::nemesis::FaultMix;
use baton_chaos_tests::{blackbox, seeds};
use clap::{Parser, Subcommand, ValueEnum as _};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

/// Tests a cluster of conductors under injected faults: simulated in one thread, or with `blackbox`
/// as real processes.
#[derive(Parser, Debug)]
#[command(name = "baton-chaos", version, args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    kind: Option<Kind>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many seeds to run, counting up.
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// The number of conductors.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
    conductors: u64,
    /// The number of machines that are only switched on and off.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..=200))]
    machines: u64,
    /// Further machines, which run provisioning flows.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=200))]
    flow_machines: u64,
    /// Seconds of fault injection in each run.
    #[arg(long, default_value_t = 20)]
    trouble_s: u64,
    /// The kinds of faults to inject.
    #[arg(long, value_enum, default_value_t = FaultMix::Mixed)]
    temper: FaultMix,
    /// Run this script instead of random failures; use it with `--machines 40`.
    #[arg(long, value_enum)]
    bad_day: Option<BadDay>,
    /// A deliberate bug to enable, to show that the checks detect it.
    #[arg(long, value_enum, default_value_t = Plant::None)]
    plant: Plant,
    /// How many lines of the trace to show for a run with violations.
    #[arg(long, default_value_t = 60)]
    tail: usize,
    /// Show the whole trace of every run.
    #[arg(long)]
    trace: bool,
    /// Run every seed twice and compare the traces.
    #[arg(long)]
    twice: bool,
    /// Continue after a run with violations.
    #[arg(long)]
    keep_going: bool,
    /// Print the conductors' logs on standard error, with a filter such as `info` or
    /// `baton_cluster=debug`.
    #[arg(long)]
    log: Option<String>,
}

/// Alternatives to a simulation with given parameters.
#[derive(Subcommand, Debug)]
enum Kind {
    /// Run new seeds on all cores. Each seed chooses its own sizes, options, events and faults.
    Seeds(seeds::Arguments),
    /// Test with real processes, disks and sockets. Each cluster member runs in its own network
    /// namespace.
    Blackbox(blackbox::Arguments),
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    match &arguments.kind {
        Some(Kind::Blackbox(arguments)) => return blackbox::run(arguments),
        Some(Kind::Seeds(arguments)) => {
            let tally = seeds::run(arguments);
            print(&tally.to_string())?;
            return Ok(ExitCode::from(u8::from(!tally.failures.is_empty())));
        }
        None => {}
    }
    if let Some(filter) = &arguments.log {
        let filter: Targets = filter
            .parse()
            .with_context(|| format!("`--log {filter}` is no log filter"))?;
        let lines = fmt::layer().with_writer(std::io::stderr).without_time();
        tracing_subscriber::registry()
            .with(lines)
            .with(filter)
            .init();
    }
    let mut broken = 0;
    for seed in arguments.seed..arguments.seed.saturating_add(arguments.runs) {
        let plan = Plan {
            conductors: arguments.conductors,
            machines: arguments.machines,
            flow_machines: arguments.flow_machines,
            faults_ms: arguments.trouble_s * 1000,
            fault_mix: arguments.temper,
            plant: arguments.plant,
            bad_day: arguments.bad_day,
            ..Plan::of(seed)
        };
        let report = scenario::run(plan);
        print(&describe(&report, &arguments))?;
        let mut good = report.violations.is_empty();
        if arguments.twice {
            let again = scenario::run(plan);
            match first_difference(&report.trace, &again.trace) {
                None => print("    the same trace twice\n")?,
                Some((line, one, other)) => {
                    good = false;
                    print(&format!(
                        "    NOT DETERMINISTIC, line {line}:\n      {one}\n      {other}\n"
                    ))?;
                }
            }
        }
        broken += u64::from(!good);
        if !good && !arguments.keep_going {
            break;
        }
    }
    Ok(if broken == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn describe(report: &Report, arguments: &Arguments) -> String {
    let counts = |map: &BTreeMap<&'static str, u64>| {
        let parts: Vec<String> = map.iter().map(|(name, n)| format!("{n} {name}")).collect();
        parts.join(", ")
    };
    let verdict = if report.violations.is_empty() {
        "ok"
    } else {
        "BROKEN"
    };
    let mut lines = vec![
        format!(
            "seed {}: {verdict}, {:.1} s simulated, {} entries, {} commands, trace {} lines #{:016x}",
            report.plan.seed,
            Duration::from_millis(report.lasted_ms).as_secs_f64(),
            report.entries,
            report.commands,
            report.trace.len(),
            report.digest,
        ),
        format!("    requests: {}", counts(&report.results)),
        format!("    trouble: {}", counts(&report.injections)),
    ];
    if report.plan.flow_machines > 0 {
        let (users, late) = (counts(&report.user_requests), report.late_requests);
        lines.extend([
            format!("    flows completed: {}", counts(&report.completed)),
            format!("    flows ended early: {}", counts(&report.ended_early)),
            format!("    their users: {users}; late requests: {late}"),
        ]);
    }
    if arguments.trace {
        lines.extend(report.trace.iter().cloned());
    }
    if !report.violations.is_empty() {
        if !arguments.trace {
            let skipped = report.trace.len().saturating_sub(arguments.tail);
            lines.push("  the end of the trace:".to_owned());
            let tail = report.trace.iter().skip(skipped);
            lines.extend(tail.map(|line| format!("    {line}")));
        }
        lines.push("  broken:".to_owned());
        lines.extend(report.violations.iter().map(|one| format!("    {one}")));
        lines.push(format!("  again: {}", repeat_command(&report.plan)));
    }
    lines.push(String::new());
    lines.join("\n")
}

/// The command that repeats a run.
fn repeat_command(plan: &Plan) -> String {
    let day = plan.bad_day.and_then(|day| day.to_possible_value());
    let day = day.map(|day| format!(" --bad-day {}", day.get_name()));
    format!(
        "cargo chaos --seed {} --conductors {} --machines {} --flow-machines {} --trouble-s {} --temper {} --plant {}{} --trace",
        plan.seed,
        plan.conductors,
        plan.machines,
        plan.flow_machines,
        plan.faults_ms / 1000,
        plan.fault_mix,
        plan.plant,
        day.unwrap_or_default(),
    )
}

fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .context("could not write the report")
}
