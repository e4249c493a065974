//! The software that runs on a simulated machine, called its guest. A machine boots from the device
//! that is set in its BMC. If that device provides a ramdisk with the deploy agent, a simulated
//! agent looks up its node, sends heartbeats and runs steps.
//!
//! A simulated machine fetches the same files as a real one, so the file server sees the same
//! requests.

mod agent;
mod boot;

pub use agent::AgentVersion;

use crate::activity::{Device, Event};
use crate::bmc::BootSource;
use crate::disk::Disk;
use crate::farm::Shared;
use crate::farm::config::Guests;
use crate::hardware::Hardware;
use crate::installed;
use crate::redfish::parts::mac;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Interval at which the machines' power states are polled. Each poll locks every BMC once.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of machines that download their boot files at the same time. The limit bounds
/// memory use, because each downloading machine holds a boot image in memory.
const LOADING_MAX: usize = 16;
/// Maximum number of attempts to report a start, one a second: enough for a conductor's restart.
const REPORTS_MAX: u32 = 120;

/// Starts a guest whenever a machine is switched on or reset, and stops the guest when the machine
/// is switched off.
pub(crate) async fn run(shared: Arc<Shared>, config: Guests, stop: CancellationToken) {
    let config = Arc::new(config);
    let loading = Arc::new(Semaphore::new(LOADING_MAX));
    // For each machine, `running` holds the number of boots seen at the last poll (`None` if the
    // machine was off), and a guard that stops the machine's guest when dropped. If the number of
    // boots has changed at the next poll, the machine has booted again.
    let mut running: Vec<(Option<u32>, Option<DropGuard>)> = Vec::new();
    running.resize_with(
        usize::try_from(shared.total()).unwrap_or(0),
        Default::default,
    );
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
        for (number, (seen, guard)) in (0..).zip(&mut running) {
            let now = shared.now();
            let Some(mut bmc) = shared.bmc(number) else {
                continue;
            };
            let is_on = bmc.core.machine.is_on(now);
            let start = is_on.then(|| bmc.core.machine.starts());
            if *seen == start {
                continue;
            }
            *seen = start;
            *guard = None;
            if !is_on {
                continue;
            }
            let source = bmc.boots_from(now);
            let device = match source {
                None => Device::Disk,
                Some(BootSource::Network) => Device::Network,
                Some(BootSource::Media(_)) => Device::Medium,
            };
            bmc.core.activity.write(now, Event::Boot { device });
            bmc.disk.is_booted = device == Device::Disk;
            let hardware = bmc.core.hardware;
            drop(bmc);
            let end = CancellationToken::new();
            *guard = Some(end.clone().drop_guard());
            let guest = Guest {
                number,
                device,
                hardware,
                address: match *config {
                    Guests::Agents { address, .. } => Some(address),
                    Guests::Program(_) => None,
                },
                shared: Arc::clone(&shared),
            };
            let (config, loading) = (Arc::clone(&config), Arc::clone(&loading));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = end.cancelled() => {}
                    outcome = guest.boot_and_run(&config, source, &loading) => if let Err(error) = outcome {
                        tracing::info!(machine = number, error, "a simulated machine did not boot what it was told");
                    }
                }
            });
        }
    }
}

/// The context of the software that runs on one powered-on machine.
#[derive(Clone)]
struct Guest {
    number: u32,
    /// The device that it has booted from.
    device: Device,
    hardware: Hardware,
    /// The address of its cabled port, if it runs simulated agents.
    address: Option<IpAddr>,
    shared: Arc<Shared>,
}

impl Guest {
    /// The MAC addresses of all network interfaces.
    fn macs(&self) -> Vec<String> {
        let ports = (1..=self.hardware.ports).map(|port| mac(self.number, port).to_lowercase());
        ports.chain(self.hardware.usb_mac(self.number)).collect()
    }

    /// Returns what iPXE says about the machine. It names the port from which it has booted first.
    fn ipxe_query(&self) -> String {
        let (mut macs, cabled) = (self.macs(), self.hardware.cabled_mac(self.number));
        macs.sort_by_key(|mac| *mac != cabled);
        let macs = macs
            .iter()
            .map(|mac| format!("mac={}", mac.replace(':', "-")));
        Vec::from_iter(macs.chain([format!("uuid={}", self.uuid())])).join("&")
    }

    /// Returns the UUID in the machine's firmware, which its BMC reports too.
    fn uuid(&self) -> uuid::Uuid {
        let guid = self.shared.bmc(self.number).map(|bmc| bmc.core.guid());
        uuid::Uuid::from_bytes(guid.unwrap_or_default())
    }

    /// Adds an event to the machine's activity log.
    fn record(&self, event: Event) {
        let now = self.shared.now();
        if let Some(mut bmc) = self.shared.bmc(self.number) {
            bmc.core.activity.write(now, event);
        }
    }

    fn change_disk(&self, change: impl FnOnce(&mut Disk)) {
        if let Some(mut bmc) = self.shared.bmc(self.number) {
            change(&mut bmc.disk);
        }
    }

    /// Powers the machine off as its operating system would, without a BMC command.
    fn power_off(&self) {
        let now = self.shared.now();
        if let Some(mut bmc) = self.shared.bmc(self.number) {
            bmc.force_power(now, false);
        }
    }

    /// Boots from `source` and runs the booted software, at most until the machine is powered off.
    async fn boot_and_run(
        &self,
        guests: &Guests,
        source: Option<BootSource>,
        loading: &Semaphore,
    ) -> Result<(), String> {
        let (scripts, address, version, step, tls) = match guests {
            Guests::Agents {
                scripts,
                address,
                version,
                step,
                tls,
            } => (scripts, *address, *version, *step, *tls),
            Guests::Program(program) => return self.execute(program, source).await,
        };
        let Some(source) = source else {
            return self.run_installed().await;
        };
        let kernel = match &source {
            BootSource::Media(image) => boot::from_medium(image, loading).await?,
            BootSource::Network => boot::from_network(scripts, &self.ipxe_query(), loading).await?,
        };
        agent::run(self, &kernel, address, version, step, tls).await
    }

    /// Boots the system on the disk. Only its report of the start is simulated.
    async fn run_installed(&self) -> Result<(), String> {
        let disk = self.shared.bmc(self.number).map(|bmc| bmc.disk.to_json());
        let drive = &disk.unwrap_or_default()["config_drive"];
        let mac = self.hardware.cabled_mac(self.number);
        let address = installed::address(drive, &mac, self.hardware.cabled == 1);
        let (Some(address), Some(url)) = (address, installed::report_url(drive)) else {
            return Ok(());
        };
        // The range for benchmarks (RFC 2544) has room for all machines.
        let leased = Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 1).to_bits() + self.number);
        let address = address.parse().unwrap_or(IpAddr::from(leased));
        for _ in 0..REPORTS_MAX {
            if boot::get(&format!("{url}?addresses={address},"))
                .await
                .is_ok()
            {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Err("the installed system could not report its start".to_owned())
    }

    async fn execute(&self, program: &Path, source: Option<BootSource>) -> Result<(), String> {
        let source = match &source {
            None => "disk",
            Some(BootSource::Network) => "network",
            Some(BootSource::Media(image)) => image,
        };
        let mut child = Command::new(program)
            .arg(self.number.to_string())
            .arg(self.hardware.cabled_mac(self.number))
            .arg(source)
            .env("SYSTEM_UUID", self.uuid().to_string())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("{}: {error}", program.display()))?;
        let ended = child.wait().await;
        self.power_off();
        match ended {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("{} ended: {status}", program.display())),
            Err(error) => Err(error.to_string()),
        }
    }
}
