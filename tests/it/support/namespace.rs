//! A network namespace of a test's own. Interfaces, routes and DHCP servers in it disturb neither
//! the host nor other tests.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::Running;
use rustix::thread::move_into_link_name_space;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read as _;
use std::os::fd::AsFd as _;
use std::process::{Command, Stdio};

/// A network namespace, removed when its last process exits.
pub(crate) struct Namespace(Running);

impl Namespace {
    /// Creates one with only a loopback interface.
    pub(crate) fn new() -> Self {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = Running(holder.spawn().unwrap());
        let is_ready = holder.0.stdout.as_mut().unwrap().read_exact(&mut [0]);
        is_ready.expect("only root can create a network namespace");
        Self(holder)
    }

    /// Moves the calling thread into a new namespace, and so also the threads and processes that it
    /// starts from now on.
    pub(crate) fn enter_new() -> Self {
        let namespace = Self::new();
        let link = File::open(format!("/proc/{}/ns/net", namespace.id())).unwrap();
        move_into_link_name_space(link.as_fd(), None).unwrap();
        namespace
    }

    /// The process id by which `ip` knows the namespace.
    pub(crate) fn id(&self) -> u32 {
        self.0.0.id()
    }

    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.id().to_string()]);
        command.arg(program);
        command
    }

    /// Runs a search that is written in Python with this build, and requires that it finds nothing.
    pub(crate) fn run_search(&self, script: &str, arguments: &[&str]) {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let status = self
            .command(root.join(".venv/bin/python"))
            .arg("-B")
            .arg(root.join(script))
            .arg(env!("CARGO_BIN_EXE_baton"))
            .args(arguments)
            .status();
        assert!(status.expect("run `scripts/setup`").success());
    }

    /// Runs `ip` once for each line.
    pub(crate) fn ip(&self, lines: &[&str]) {
        for line in lines {
            let status = self.command("ip").args(line.split(' ')).status();
            assert!(status.unwrap().success(), "ip {line}");
        }
    }
}
