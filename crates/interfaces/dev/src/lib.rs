//! `baton dev`: simulated machines, and a cluster of conductors that manages them, to try things
//! out.
//!
//! Each conductor is a separate process, so that it can be killed. The machines are simulated in
//! the `baton dev` process. A conductor that dies is not restarted automatically: `baton dev`
//! prints the command with which the user can restart it.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

mod api;
mod conductors;
mod demo;
mod enroll;
mod images;
mod ports;

use anyhow::Context as _;
use baton_bmc_sim::redfish::personality::Personality;
use baton_bmc_sim::{AgentVersion, Farm, FarmConfig, Guests, Layout, Timing, command};
use baton_model::duration::counted_in;
use baton_openstack_sim::{Simulator, section};
use baton_terminal::output::print;
use clap::Args;
use conductors::Conductor;
use images::DevImages;
use ports::Ports;
use rustix::process::Signal;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::TcpStream;

/// Booting is simulated only up to this number of machines. To simulate booting, every machine is
/// polled ten times a second, which costs too much in a larger fleet. Larger fleets are meant for
/// performance measurements.
const BOOTING_MAX: u32 = 2000;

/// An error of `baton dev`, with a message for the user.
type Failure = Box<dyn Error + Send + Sync>;

/// The options of `baton dev`.
#[derive(Clone, Debug, Args)]
pub struct DevArgs {
    /// Number of simulated machines.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    nodes: u32,
    /// Number of machines with Redfish instead of IPMI. Default: half of the machines.
    #[arg(long, value_name = "NUMBER")]
    redfish: Option<u32>,
    /// Time that a machine needs to change its power state.
    #[arg(long, default_value_t = 0, value_name = "MILLISECONDS", value_parser = counted_in::<u32>("ms", 0..=600_000))]
    power_delay: u32,
    /// Time that a step of the deploy agent takes in a simulated machine.
    #[arg(long, default_value_t = 1000, value_name = "MILLISECONDS", value_parser = counted_in::<u32>("ms", 0..=600_000))]
    step_delay: u32,
    /// Version of the deploy agent in the simulated machines.
    #[arg(long, default_value = "13", value_name = "VERSION")]
    agent_version: AgentVersion,
    /// Interval of power sync.
    #[arg(long, default_value_t = 10, value_name = "SECONDS", value_parser = counted_in::<u32>("s", 1..=86_400))]
    sync_interval: u32,
    /// Vendors of the simulated BMCs, separated by commas: for example idrac, ilo, supermicro, xcc
    /// or openbmc.
    #[arg(long, value_name = "NAME", value_parser = command::personality, default_value = "generic", value_delimiter = ',')]
    personality: Vec<&'static Personality>,
    /// Port of the first conductor's API on 127.0.0.1; 0 selects a free port. Default: 6385, or a
    /// free port if 6385 is in use.
    #[arg(long, value_name = "PORT")]
    api_port: Option<u16>,
    /// Data directory. Default: a temporary directory, which is deleted when the command ends.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Run a demo scenario with deployments, BMC failures, a conductor crash, and the power outage
    /// of a rack with its recovery.
    #[arg(long)]
    demo: bool,
    /// The `baton` executable that the conductors run, such as another version of baton. Default:
    /// this executable.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Number of conductors.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    conductors: u8,
}

/// Runs a cluster with simulated machines and a simulated compute service, until `stop` completes.
pub async fn run(args: DevArgs, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    let ports = args.ports().map_err(anyhow::Error::from_boxed)?;
    let started = Simulator::start(([127, 0, 0, 1], ports.compute()).into()).await;
    let compute = started.context("could not start the simulated compute service")?;
    print(&format!(
        "compute        simulated; it receives the power events of nodes with an instance; http://{}/control/events",
        compute.address()
    ));
    let nova = section(&compute.auth_url());
    let outcome = Box::pin(args.run_cluster(ports, &nova, stop)).await;
    outcome.map_err(anyhow::Error::from_boxed)
}

impl DevArgs {
    /// Chooses and reserves the ports of the cluster.
    fn ports(&self) -> Result<Ports, Failure> {
        // After a restart, the conductors look for each other at their previous addresses, so reuse
        // the ports of the previous run.
        let before = self.data_dir.as_deref().and_then(conductors::api_port);
        let wanted = self.api_port.or(before);
        let ports = Ports::choose(wanted, self.conductors);
        ports.ok_or_else(|| match wanted {
            None | Some(0) => "no free ports were found; name the first one with --api-port".into(),
            Some(port) => format!(
                "port {port}, or one of the {} after it, is in use; name another one with --api-port, or 0 for any",
                u16::from(self.conductors) * 10 - 1
            )
            .into(),
        })
    }

    /// Runs the cluster until `stop` completes. `nova` is the section of the conductors'
    /// configuration that points to the compute service.
    async fn run_cluster(
        self,
        ports: Ports,
        nova: &str,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let given = self.data_dir.as_ref().map(std::path::absolute);
        let data = DataDir::open(given.transpose()?)?;
        print(&format!("data           {}", data.path.display()));
        // A later run keeps the racks as the user left them. Another version may not know racks.
        let names_racks = conductors::api_port(&data.path).is_none() && self.program.is_none();
        let ca = data.path.join("bmc-ca.pem");
        let images = DevImages::write(&data.path)?;
        let machines = self.machines(&ports, &ca);
        let (ipmi, redfish, control) = (machines.ipmi, machines.redfish, ports.control());
        let farm = Farm::start(machines).await?;
        if self.api_port.is_none() && !ports.are_usual() {
            let (api, usual) = (ports.api(1), Ports::USUAL);
            print(&format!("ports          from {api} on, not from {usual}"));
        }
        print(&format!(
            "simulated BMCs {ipmi} IPMI, {redfish} Redfish; control http://127.0.0.1:{control}/"
        ));
        let program = match &self.program {
            Some(program) => program.clone(),
            None => std::env::current_exe()?,
        };
        let mut cluster = Vec::new();
        for number in ports.conductors() {
            let mut config = conductors::config(
                &ports,
                number,
                self.sync_interval,
                nova,
                &data.path,
                &images,
            );
            if self.demo {
                config = conductors::for_demo(&config);
            }
            let conductor = Conductor::start(&program, number, &data.path, &config)?;
            print(&conductor.describe());
            cluster.push(conductor);
        }
        let up = async {
            bring_up(&ports, &farm, &ca, &images, &mut cluster, names_racks).await?;
            if self.demo {
                demo::begin(&ports, &images, self.nodes).await?;
                // Kill one conductor, but only if the remaining ones still form a Raft majority.
                let last = cluster.last().filter(|_| self.conductors > 2);
                last.inspect(|last| last.signal(Signal::KILL));
            }
            let outage = async {
                if self.demo
                    && let Err(error) = demo::outage(&ports, self.nodes).await
                {
                    print(&format!("demo           has stopped: {error}"));
                }
                std::future::pending().await
            };
            tokio::select! {
                outcome = conductors::watch(&program, &mut cluster) => outcome,
                never = Box::pin(outage) => never,
            }
        };
        let outcome = tokio::select! {
            biased;
            () = stop => Ok(()),
            outcome = up => outcome,
        };
        for conductor in &cluster {
            conductor.signal(Signal::TERM);
        }
        for conductor in cluster {
            conductor.wait().await;
        }
        farm.stop().await;
        for number in ports.conductors() {
            let admin = ("127.0.0.1", ports.admin(number));
            if TcpStream::connect(admin).await.is_ok() {
                print(&format!(
                    "conductor {number} was started again by hand and still runs: stop it where it was started"
                ));
            }
        }
        print("everything has stopped");
        outcome
    }

    fn machines(&self, ports: &Ports, ca: &Path) -> FarmConfig {
        let redfish = self.redfish.unwrap_or(self.nodes / 2).min(self.nodes);
        let mut config = FarmConfig {
            ipmi: self.nodes - redfish,
            redfish,
            ca_file: Some(ca.to_owned()),
            control: Some(([127, 0, 0, 1], ports.control()).into()),
            timing: Timing::each(Duration::from_millis(self.power_delay.into())),
            personalities: self.personality.clone(),
            guests: (self.nodes <= BOOTING_MAX).then(|| Guests::Agents {
                scripts: ports
                    .conductors()
                    .map(|one| format!("http://127.0.0.1:{}/boot.ipxe", ports.files(one)))
                    .collect(),
                address: [127, 0, 0, 1].into(),
                version: self.agent_version,
                step: Duration::from_millis(self.step_delay.into()),
                tls: false,
            }),
            ..FarmConfig::default()
        };
        let (of_ipmi, of_redfish) = ports.bmcs();
        for (layout, own) in [
            (&mut config.ipmi_layout, of_ipmi),
            (&mut config.redfish_layout, of_redfish),
        ] {
            if let Layout::Addresses { port, .. } = layout {
                *port = own;
            }
        }
        config
    }
}

/// Waits until all conductors are ready, enrolls the machines, and prints how to use the cluster.
async fn bring_up(
    ports: &Ports,
    farm: &Farm,
    ca: &Path,
    images: &DevImages,
    cluster: &mut [Conductor],
    names_racks: bool,
) -> Result<(), Failure> {
    enroll::wait_until_ready(ports, farm, cluster).await?;
    for number in ports.conductors() {
        print(&format!("conductor {number}    {}", ports.describe(number)));
    }
    let (enrolled, problems) = enroll::enroll(ports, farm, ca).await?;
    for problem in problems {
        print(&format!("machine        {problem}"));
    }
    // Each request searches all nodes, which takes too long in a fleet for measurements.
    if names_racks
        && farm.boots()
        && let Err(error) = enroll::name_racks(ports, farm).await
    {
        print(&format!("racks          have no names: {error}"));
    }
    let (api, admin) = (ports.api(1), ports.admin(1));
    print(&format!(
        "machines       {enrolled} enrolled, their power states read\n\
         dashboard      http://127.0.0.1:{admin}/\n\
         API            http://127.0.0.1:{api}/\n\
         try            OS_AUTH_TYPE=none OS_ENDPOINT=http://127.0.0.1:{api} baremetal node list\n\
         status         baton status --admin 127.0.0.1:{admin}\n\
         image          {}\n\
         stop           Ctrl-C",
        images.url("disk.raw")
    ));
    Ok(())
}

/// Where the conductors keep their data.
struct DataDir {
    path: PathBuf,
    is_temporary: bool,
}

impl DataDir {
    fn open(given: Option<PathBuf>) -> Result<Self, Failure> {
        let name = format!("baton-dev-{}", std::process::id());
        let dir = Self {
            is_temporary: given.is_none(),
            path: given.unwrap_or_else(|| std::env::temp_dir().join(name)),
        };
        std::fs::create_dir_all(&dir.path).map_err(|error| {
            let path = dir.path.display();
            format!("could not make the directory {path}: {error}")
        })?;
        Ok(dir)
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if self.is_temporary
            && let Err(error) = std::fs::remove_dir_all(&self.path)
        {
            tracing::warn!(dir = %self.path.display(), %error, "could not remove the temporary directory");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: DevArgs,
    }

    #[test]
    fn defaults_are_three_conductors_and_sixty_machines() {
        let args = TestCli::try_parse_from(["dev"]).map(|alone| alone.args);
        let args = args.unwrap();
        assert_eq!((args.nodes, args.api_port, args.conductors), (60, None, 3));
        assert!(TestCli::try_parse_from(["dev", "--conductors", "0"]).is_err());
        assert!(TestCli::try_parse_from(["dev", "--nodes", "-1"]).is_err());
    }
}
