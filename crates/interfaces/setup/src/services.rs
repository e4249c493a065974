//! Creates the cluster, and starts the conductor, its dnsmasq and its backups.

use crate::dnsmasq;
use crate::layout::{ETC, Layout, USER, for_shell};
use crate::site::{Conductor, Site};
use anyhow::{Context as _, ensure};
use baton_cluster::identity::LEFT_FILE;
use baton_config::Config;
use baton_terminal::output;
use serde_json::Value;
use std::io::Read;
use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

const CONDUCTOR: &str = "baton.service";
const DNSMASQ: &str = "baton-dnsmasq.service";
const BACKUPS: &str = "baton-backup.timer";

/// Allows for one lost packet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A start takes a second. A conductor that joins must also get the records, which takes a few
/// seconds for 100,000 nodes.
const START_TIMEOUT: Duration = Duration::from_secs(60);

fn check(output: &Output) -> anyhow::Result<()> {
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

pub(super) fn is_listening(address: SocketAddr) -> bool {
    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok()
}

fn has_systemd(layout: &Layout) -> bool {
    layout.account.is_some() && Path::new("/run/systemd/system").exists()
}

/// Returns the command `baton cluster VERB` for this conductor.
pub(super) fn cluster(verb: &str, layout: &Layout) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["cluster", verb, "--config"])
        .arg(layout.config());
    Ok(command)
}

/// Like [`cluster`], but as the conductor's user, who thus owns the records.
fn cluster_as_user(verb: &str, layout: &Layout) -> anyhow::Result<Command> {
    let mut command = cluster(verb, layout)?;
    if let Some(account) = layout.account {
        command.uid(account.uid).gid(account.gid).current_dir("/");
    }
    Ok(command)
}

/// Returns what the command prints.
pub(super) fn run(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let ended = command.output();
    let ended =
        ended.with_context(|| format!("could not run {}", command.get_program().display()))?;
    check(&ended).map(|()| ended.stdout)
}

/// Passes the output of a command, which is `what`, to `consume`. Prints the command's warnings.
pub(super) fn stream(
    command: &mut Command,
    what: &str,
    consume: impl FnMut(&[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child =
        child.with_context(|| format!("could not run {}", command.get_program().display()))?;
    let printed = child.stdout.take().context("the command has no output")?;
    // A failure closes the pipe, which ends the command.
    let consumed = crate::ramdisk::for_each_piece(printed, what, consume);
    let ended = child.wait_with_output()?;
    consumed.and_then(|()| check_and_warn(&ended))
}

/// Runs a command with this standard input. Prints the command's warnings.
pub(super) fn feed(command: &mut Command, input: &mut impl Read) -> anyhow::Result<()> {
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let sent = std::io::copy(input, &mut child.stdin.take().context("no pipe")?);
    check_and_warn(&child.wait_with_output()?)?;
    Ok(sent.map(drop)?)
}

fn check_and_warn(ended: &Output) -> anyhow::Result<()> {
    check(ended)?;
    String::from_utf8_lossy(&ended.stderr)
        .lines()
        .for_each(baton_terminal::output::print_error);
    Ok(())
}

/// Returns the output of `baton cluster status --json`.
pub(super) fn status(layout: &Layout) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&run(
        cluster("status", layout)?.arg("--json")
    )?)?)
}

/// Returns the members in a [`status`]. One whose name or address setup cannot use is `None`.
pub(super) fn members(status: &Value) -> impl Iterator<Item = Option<Conductor>> {
    status["members"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|member| {
            let address: SocketAddrV4 = member["address"].as_str()?.parse().ok()?;
            Conductor::new(member["host"].as_str()?, *address.ip()).ok()
        })
}

/// Whether setup has enabled a dnsmasq for this conductor, and nothing serves TFTP on this host.
/// The conductor's user can read neither the settings of the site nor other users' processes.
#[must_use]
pub fn is_dnsmasq_stopped(config: &Config) -> bool {
    const TFTP_PORT: u16 = 69;
    let port = |socket: &str| {
        u16::from_str_radix(socket.split_whitespace().nth(1)?.split_once(':')?.1, 16).ok()
    };
    let enabled = Path::new("/etc/systemd/system/multi-user.target.wants").join(DNSMASQ);
    config
        .cluster
        .ca_file
        .as_deref()
        .is_some_and(|file| file.starts_with(ETC))
        && enabled.is_symlink()
        && std::fs::read_to_string("/proc/self/net/udp")
            .is_ok_and(|sockets| sockets.lines().all(|one| port(one) != Some(TFTP_PORT)))
}

/// Adds the members that other conductors have invited, so that no further one gets their part of
/// the DHCP range. A conductor that is not running can invite too, and then adds none.
pub(super) fn add_members(site: &mut Site, layout: &Layout) {
    for member in members(&status(layout).unwrap_or_default()).flatten() {
        let is_it =
            |known: &Conductor| known.name == member.name || known.address == member.address;
        if !site.conductors.iter().any(is_it) {
            site.conductors.push(member);
        }
    }
}

/// Gives a conductor without records a cluster, unless its configuration leads it to one.
pub(super) fn enter_cluster(site: &Site, config: &Config, layout: &Layout) -> anyhow::Result<()> {
    let (others, data) = (site.others(), &config.cluster.data_dir);
    if !config.cluster.join.is_empty() || !config.cluster.peers.is_empty() {
        return Ok(());
    }
    if others.is_empty() {
        run(&mut cluster_as_user("init", layout)?).context("the cluster was not created")?;
        output::print(&format!("created a cluster in {}", data.display()));
    } else if !data.join(LEFT_FILE).exists() {
        // The file was edited before the invitations, so it has not got `join`.
        let via = others.iter().flat_map(|address| ["--via", address]);
        if let Err(error) = run(cluster_as_user("join", layout)?.args(via)) {
            output::warn(&format!(
                "this conductor has not joined the others: {error:#}"
            ));
        }
    }
    Ok(())
}

/// Creates a cluster from the `records` of a backup.
pub(super) fn restore_cluster(records: &mut impl Read, layout: &Layout) -> anyhow::Result<()> {
    feed(cluster_as_user("restore", layout)?.arg("-"), records)
        .context("the records were not restored; correct this, and repeat the command")?;
    output::print("restored the records");
    Ok(())
}

/// Checks that machines can boot now, and that all services start with the host.
pub(super) fn check_units(site: &Site, has_dnsmasq: bool, layout: &Layout) -> anyhow::Result<()> {
    for (is_needed, unit, state) in [
        (has_dnsmasq, DNSMASQ, "active"),
        (has_dnsmasq, DNSMASQ, "enabled"),
        (true, CONDUCTOR, "enabled"),
        (site.backups.is_some(), BACKUPS, "active"),
    ] {
        if is_needed && has_systemd(layout) {
            let found = run(Command::new("systemctl").args([&format!("is-{state}"), unit]));
            ensure!(found.is_ok(), "{unit} is not {state}; run `baton setup`");
        }
    }
    Ok(())
}

/// Starts or stops the daily backups, and returns whether they run.
pub(super) async fn schedule_backups(is_wanted: bool, layout: &Layout) -> bool {
    if !has_systemd(layout) || !layout.backups.exists() {
        return false;
    }
    let verb = if is_wanted { "enable" } else { "disable" };
    // Scripts that install baton without the package may not know this unit.
    let done = systemctl(&[verb, "--now"], BACKUPS).await;
    done.inspect_err(|error| output::warn(&format!("{error:#}")))
        .is_ok()
        && is_wanted
}

pub(super) async fn disable_all(layout: &Layout) -> anyhow::Result<()> {
    schedule_backups(false, layout).await;
    if has_systemd(layout) {
        systemctl(&["disable", "--now", DNSMASQ], CONDUCTOR).await?;
    }
    Ok(())
}

async fn systemctl(arguments: &[&str], unit: &str) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::new("systemctl");
    let running = command
        .args(arguments)
        .arg(unit)
        .kill_on_drop(true)
        .output();
    let ended = async { check(&tokio::time::timeout(START_TIMEOUT, running).await??) };
    ended.await.with_context(|| {
        let verb = arguments.join(" ");
        format!("`systemctl {verb} {unit}` failed; see `journalctl -u {unit}`, then run `baton setup` again")
    })
}

/// Starts the services. Without systemd, or with `--dir`, returns the commands that do so.
/// `is_changed` means that a conductor which is already running has an older configuration.
pub(super) async fn start(
    layout: &Layout,
    has_dnsmasq: bool,
    is_changed: bool,
) -> anyhow::Result<Vec<String>> {
    // A restart is left to the operator, who knows whether the other conductors are up.
    if is_changed {
        output::warn(
            "if the conductor was running, restart it, so that it uses the new configuration",
        );
    }
    if !has_systemd(layout) {
        let user = layout.account.map(|_| format!("runuser -u {USER} -- "));
        let conductor = format!(
            "{}baton run{} &",
            user.unwrap_or_default(),
            layout.config_option()
        );
        let dnsmasq = format!(
            "{} -k -C {} &",
            dnsmasq::PROGRAM,
            for_shell(&layout.dnsmasq())
        );
        return Ok([conductor]
            .into_iter()
            .chain(has_dnsmasq.then_some(dnsmasq))
            .collect());
    }
    systemctl(&["enable", "--now"], CONDUCTOR).await?;
    output::print(&format!("{CONDUCTOR} is running"));
    if has_dnsmasq {
        systemctl(&["enable"], DNSMASQ).await?;
        // dnsmasq reads its configuration only when it starts. It keeps its leases in a file.
        systemctl(&["restart"], DNSMASQ).await?;
        output::print(&format!("{DNSMASQ} is running"));
    } else if layout.dnsmasq().exists() {
        systemctl(&["disable", "--now"], DNSMASQ).await?;
        output::print(&format!("{DNSMASQ} is stopped"));
    }
    Ok(Vec::new())
}
