//! The fixture that starts the conductors of all tests, and chooses their timers.
//!
//! The caller supplies the configuration, in one of the three ways in which users get one: from
//! `baton dev` ([`super::Dev`]), from `baton setup` (`setup::Lab`), or from an editor
//! (`rack::Conductor`).

use super::Running;
use std::path::Path;
use std::process::{Command, Stdio};

/// The timers of a test's conductors.
#[derive(Clone, Copy)]
pub(crate) enum Timers {
    /// For a test that is not about timing.
    Tuned,
    /// For a test of takeover: the cluster has its default timers, and only the pauses are skipped.
    Takeover,
    /// Those that users get: for tutorials, and for tests of the pauses.
    Default,
}

/// Simulated BMCs and power circuits need no pause between commands.
const NO_PAUSES: &[(&str, &str)] = &[
    ("BATON__IPMI__MIN_COMMAND_INTERVAL", "0"),
    ("BATON__CONDUCTOR__POWER_ON_INTERVAL_MS", "10"),
];

/// The manual's timers for conductors in different sites. A debug build on busy cores can miss the
/// default deadlines, which causes a takeover. Fewer heartbeats and renewals also save CPU time.
const LONG_DEADLINES: &[(&str, &str)] = &[
    ("BATON__CLUSTER__HEARTBEAT_INTERVAL_MS", "250"),
    ("BATON__CLUSTER__ELECTION_TIMEOUT_MIN_MS", "1000"),
    ("BATON__CLUSTER__ELECTION_TIMEOUT_MAX_MS", "2000"),
    ("BATON__CLUSTER__SESSION_TTL_MS", "2500"),
];

/// Starts `baton run`, `baton dev`, or a program that executes one of them. An option in the
/// environment of `command` wins over `timers`; an option in the configuration file does not.
pub(crate) fn start_conductors(command: &mut Command, timers: Timers) -> Running {
    let options = match timers {
        Timers::Tuned => &[NO_PAUSES, LONG_DEADLINES].concat()[..],
        Timers::Takeover => NO_PAUSES,
        Timers::Default => &[],
    };
    for (name, value) in options {
        if command.get_envs().all(|(set, _)| set != *name) {
            command.env(name, value);
        }
    }
    Running(command.stdin(Stdio::null()).spawn().expect("baton starts"))
}

/// Prints the end of a conductor's log if the test is failing.
pub(crate) fn print_log_of_failure(path: &Path) {
    if std::thread::panicking()
        && let Ok(log) = std::fs::read_to_string(path)
    {
        let lines: Vec<&str> = log.lines().collect();
        let end = lines[lines.len().saturating_sub(25)..].join("\n");
        eprintln!("--- {}\n{end}", path.display());
    }
}
