//! Creates the cluster, and starts the conductor and its dnsmasq.

use crate::dnsmasq;
use crate::layout::{Layout, USER, for_shell};
use anyhow::{Context as _, ensure};
use baton_config::Config;
use baton_terminal::output;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

const CONDUCTOR: &str = "baton.service";
const DNSMASQ: &str = "baton-dnsmasq.service";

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

/// Runs `baton cluster init` as the conductor's user, who thus owns the records.
pub(super) fn create_cluster(config: &Config, layout: &Layout) -> anyhow::Result<()> {
    // The operator has added conductors by hand, and this one gets its data back from them.
    if !config.cluster.join.is_empty() || !config.cluster.peers.is_empty() {
        return Ok(());
    }
    let program = std::env::current_exe()?;
    let mut init = Command::new(&program);
    init.args(["cluster", "init", "--config"])
        .arg(layout.config());
    if let Some(account) = layout.account {
        init.uid(account.uid).gid(account.gid).current_dir("/");
    }
    let ended = init.output();
    let ended = ended.with_context(|| format!("could not run {}", program.display()))?;
    check(&ended).context("the cluster was not created")?;
    output::print(&format!(
        "created a cluster in {}",
        config.cluster.data_dir.display()
    ));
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
    if layout.account.is_none() || !Path::new("/run/systemd/system").exists() {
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
