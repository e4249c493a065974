//! A network namespace of a test's own, in which it can run DHCP servers without disturbing others.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{Running, without_rights};
use std::ffi::OsStr;
use std::io::Read as _;
use std::process::{Command, Stdio};

/// It ends with the last process in it.
pub(crate) struct Namespace(Running);

impl Namespace {
    /// Creates one with only a loopback interface. `None` if the user lacks the privileges.
    pub(crate) fn new() -> Option<Self> {
        let mut holder = Command::new("unshare");
        holder.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = Running(holder.spawn().unwrap());
        if holder.0.stdout.as_mut().unwrap().read(&mut [0]).unwrap() == 0 {
            without_rights("a network namespace could not be created");
            return None;
        }
        Some(Self(holder))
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

    /// Runs `ip` once for each line.
    pub(crate) fn ip(&self, lines: &[&str]) {
        for line in lines {
            let status = self.command("ip").args(line.split(' ')).status();
            assert!(status.unwrap().success(), "ip {line}");
        }
    }
}
