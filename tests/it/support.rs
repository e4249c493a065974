//! What all tests share: the fixture that starts conductors, clients, and waits.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

mod asked_for;
pub(crate) mod browser;
mod client;
mod dev;
mod fixture;
mod http;
mod monitor;
pub(crate) mod namespace;
mod nodes;
pub(crate) mod rack;
mod wait;

pub(crate) use client::{Client, client};
pub(crate) use dev::Dev;
pub(crate) use fixture::{Timers, print_log_of_failure, start_conductors};
pub(crate) use http::{exchange, get, request};
pub(crate) use monitor::{GRAFANA, Monitor, RULES};
pub(crate) use nodes::{machine, reaches};
pub(crate) use wait::{DEADLINE, eventually, eventually_within};

use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};

pub(crate) const BATON: &str = env!("CARGO_BIN_EXE_baton");

pub(crate) fn send_signal(process: u32, signal: Signal) -> rustix::io::Result<()> {
    kill_process(Pid::from_raw(process.cast_signed()).unwrap(), signal)
}

/// A child process that is killed when this value is dropped.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Resolves a program name through `PATH`.
pub(crate) fn on_path(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return Some(program.to_owned());
    }
    let path = std::env::vars_os().find(|(key, _)| key == "PATH")?.1;
    std::env::split_paths(&path)
        .map(|dir| dir.join(program))
        .find(|file| file.is_file())
}

/// Runs a command to its end. If a wait fails, it shows what the command has printed.
pub(crate) fn output_of(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    wait::note(format_args!("{command:?}: {output:?}"));
    output
}

/// Returns whether the command succeeds, and everything that it prints.
pub(crate) fn outcome(command: &mut Command) -> (bool, String) {
    let output = output_of(command);
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into(),
    )
}

pub(crate) fn succeeds(command: &mut Command) -> String {
    let (is_success, printed) = outcome(command);
    assert!(is_success, "{command:?}: {printed}");
    printed
}

/// Replaces the first `from` in a file.
pub(crate) fn rewrite(file: &Path, from: &str, to: &str) {
    let text = std::fs::read_to_string(file).expect("readable");
    assert!(text.contains(from), "{from} is not in {text}");
    std::fs::write(file, text.replacen(from, to, 1)).expect("writable");
}
