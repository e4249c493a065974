//! The conductors that `baton dev` starts: their configuration files and their processes.

use crate::images::DevImages;
use crate::{Failure, Ports};
use baton_terminal::output::print;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};

/// How long a conductor may take to stop before it is killed.
const STOP_LIMIT: Duration = Duration::from_secs(15);

/// How often to check whether a conductor has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The enabled hardware interfaces: the defaults plus every fake interface. With fake interfaces, a
/// node can go through the provision states even if its machine runs no deploy agent.
const INTERFACES: &str = r#"enabled_hardware_types = ["fake-hardware", "ipmi", "redfish", "manual-management"]
enabled_bios_interfaces = ["no-bios", "redfish", "fake"]
enabled_boot_interfaces = ["ipxe", "pxe", "redfish-virtual-media", "redfish-https", "fake"]
enabled_console_interfaces = ["ipmitool-socat", "no-console", "redfish-ssh", "redfish-graphical", "fake"]
enabled_deploy_interfaces = ["autodetect", "direct", "ramdisk", "bootc", "fake", "noop"]
enabled_firmware_interfaces = ["no-firmware", "redfish", "fake"]
enabled_inspect_interfaces = ["agent", "no-inspect", "redfish", "fake"]
enabled_management_interfaces = ["ipmitool", "redfish", "fake", "noop"]
enabled_power_interfaces = ["ipmitool", "redfish", "fake"]
enabled_raid_interfaces = ["agent", "no-raid", "redfish", "fake"]
enabled_rescue_interfaces = ["agent", "no-rescue", "fake"]
enabled_storage_interfaces = ["cinder", "noop", "fake"]
enabled_vendor_interfaces = ["ipmitool", "redfish", "no-vendor", "fake"]
"#;

/// The configuration of one conductor.
pub(super) fn config(
    ports: &Ports,
    number: u8,
    sync_interval: u32,
    nova: &str,
    data: &Path,
    images: &DevImages,
) -> String {
    let peers = ports.conductors();
    let peers = peers.map(|peer| format!("\"{peer}@127.0.0.1:{}\", ", ports.peers(peer)));
    format!(
        "# Written by `baton dev`.\n\
         [DEFAULT]\nhost = \"conductor-{number}\"\n\
         {INTERFACES}\
         [conductor]\nsync_power_state_interval = {sync_interval}\nautomated_clean = false\n\
         rack = \"rack-{number}\"\nfile_url_allowed_paths = [\"{}\"]\nbootloader = \"{}\"\n\
         deploy_kernel = \"{}\"\ndeploy_ramdisk = \"{}\"\n\
         [auto_discovery]\nenabled = true\ndriver = \"ipmi\"\n\
         [deploy]\nlisten = \"127.0.0.1:{}\"\n\
         [agent]\nrequire_tls = false\ndeploy_logs_local_path = \"{}\"\n\
         [cluster]\nconductor_id = {number}\ndata_dir = \"{}\"\nlisten = \"127.0.0.1:{}\"\npeers = [{}]\n\
         [api]\nport = {}\n\
         [admin]\nlisten = \"127.0.0.1:{}\"\n\
         [log]\nlevel = \"info\"\n\
         [notifier]\nread_back_after = 2\ncompute_user = \"nova\"\n{nova}",
        images.path("").display(),
        images.path("bootloader").display(),
        images.url("kernel"),
        images.url("ramdisk"),
        ports.files(number),
        directory(data, number).join("agent-logs").display(),
        directory(data, number).join("data").display(),
        ports.peers(number),
        peers.collect::<String>(),
        ports.api(number),
        ports.admin(number),
    )
}

/// Shortens the timers in `config`, so that the user of a demo does not wait long.
pub(super) fn for_demo(config: &str) -> String {
    let timers = "power_state_sync_max_retries = 1\npower_failure_recovery_interval = 10\n";
    config.replace("[conductor]\n", &format!("[conductor]\n{timers}"))
}

fn directory(data: &Path, number: u8) -> PathBuf {
    data.join(format!("conductor-{number}"))
}

/// Returns the first conductor's API port from the previous run with this data directory.
pub(super) fn api_port(data: &Path) -> Option<u16> {
    let config = fs::read_to_string(directory(data, 1).join("baton.toml")).ok()?;
    let (_, api) = config.split_once("[api]\nport = ")?;
    api.lines().next()?.parse().ok()
}

pub(super) struct Conductor {
    number: u8,
    config: PathBuf,
    log: PathBuf,
    child: Child,
    /// Whether the exit of the process has been reported to the user.
    exit_reported: bool,
}

impl Conductor {
    pub(super) fn start(
        program: &Path,
        number: u8,
        data: &Path,
        text: &str,
    ) -> Result<Self, Failure> {
        let dir = directory(data, number);
        fs::create_dir_all(&dir)?;
        let (config, log) = (dir.join("baton.toml"), dir.join("baton.log"));
        fs::write(&config, text)?;
        let child = Command::new(program)
            .arg("run")
            .arg("--config")
            .arg(&config)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?)
            // With its own process group, the conductor does not receive Ctrl-C from the terminal.
            // Only `baton dev` does, and it then stops the conductors.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("could not start a conductor: {error}"))?;
        Ok(Self {
            number,
            config,
            log,
            child,
            exit_reported: false,
        })
    }

    pub(super) fn describe(&self) -> String {
        format!(
            "conductor {}    process {}, log {}",
            self.number,
            self.child.id().unwrap_or_default(),
            self.log.display()
        )
    }

    /// Returns an error if the process has exited.
    pub(super) fn check(&mut self) -> Result<(), Failure> {
        let Some(status) = self.child.try_wait()? else {
            return Ok(());
        };
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        let tail = lines.get(lines.len().saturating_sub(5)..);
        let tail = tail.unwrap_or_default().join("\n");
        let number = self.number;
        Err(format!("conductor {number} ended while it started ({status}):\n{tail}").into())
    }

    pub(super) fn signal(&self, signal: Signal) {
        let id = self
            .child
            .id()
            .and_then(|id| Pid::from_raw(id.cast_signed()));
        if let Some(Err(error)) = id.map(|id| kill_process(id, signal)) {
            tracing::warn!(conductor = self.number, %error, "could not signal a conductor");
        }
    }

    /// Waits for the process to exit, and kills it after `STOP_LIMIT`.
    pub(super) async fn wait(mut self) {
        let ended = tokio::time::timeout(STOP_LIMIT, self.child.wait()).await;
        if ended.is_err() {
            let number = self.number;
            print(&format!(
                "conductor {number} did not stop in time and is killed"
            ));
        }
    }
}

/// Reports conductors that exit. Returns only on an error.
pub(super) async fn watch(program: &Path, cluster: &mut [Conductor]) -> Result<(), Failure> {
    loop {
        for conductor in cluster.iter_mut().filter(|one| !one.exit_reported) {
            if let Some(status) = conductor.child.try_wait()? {
                conductor.exit_reported = true;
                print(&format!(
                    "conductor {} ended ({status}); start it again with: {} run --config {}",
                    conductor.number,
                    program.display(),
                    conductor.config.display()
                ));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
