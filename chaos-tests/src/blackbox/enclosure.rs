//! Runs the black-box tests (tests of real `baton` processes) in their own network, mount and PID
//! namespaces.
//!
//! The test harness is process 1 of its PID namespace. No matter how the harness exits, the kernel
//! then kills every process that the harness started, and removes every mount and network
//! interface. So a run leaves nothing on the host, and two runs cannot interfere.

use anyhow::{Context as _, bail};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

/// The exit code if this host cannot run the black-box tests. Automake uses the same code for
/// skipped tests.
pub(super) const SKIPPED: u8 = 77;

/// The argument that marks a process as already running inside the namespaces.
pub(super) const INSIDE: &str = "--inside";

/// Returns the `unshare` command for a run. An unprivileged user becomes root of a user namespace.
fn unshare() -> anyhow::Result<Command> {
    let user = Command::new("id").arg("-u").output();
    let user = user.context("could not run `id`")?;
    let mut command = Command::new("unshare");
    if user.stdout.trim_ascii() != b"0" {
        command.args(["--user", "--map-root-user"]);
    }
    command.args(["--mount", "--net", "--pid", "--fork", "--kill-child"]);
    command.arg("--mount-proc");
    Ok(command)
}

/// Returns the reason why this host cannot run the black-box tests, if there is one.
pub(super) fn unsupported_reason() -> anyhow::Result<Option<String>> {
    let needed = "ip -V && nft --version && nft add table inet try && mount -t tmpfs none /run \
                  && ip tuntap add try mode tun";
    let tried = unshare()?.args(["sh", "-c", needed]).output();
    Ok(match tried {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Some(format!("unshare: {error}")),
    })
}

/// Re-executes this program inside new namespaces. Returns only if that fails.
pub(super) fn enter() -> anyhow::Result<ExitCode> {
    let program = std::env::current_exe().context("could not find this program")?;
    let error = unshare()?
        .arg(program)
        .args(std::env::args_os().skip(1))
        .arg(INSIDE)
        .exec();
    bail!("could not run unshare: {error}")
}
