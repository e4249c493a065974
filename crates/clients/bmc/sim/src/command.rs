//! `baton bmc-sim`: the command-line options of a farm (a set of simulated BMCs and their
//! machines), and the summary printed at start.

use crate::redfish::personality::{self, Personality};
use crate::redfish::tree::Tree;
use crate::rehearsal;
use crate::switch::SwitchLimits;
use crate::{Account, AgentVersion, Farm, FarmConfig, FarmError, Guests, Initial, Layout, Timing};
use baton_model::duration::counted_in;
use baton_model::port::BoxFuture;
use clap::builder::ArgPredicate::IsPresent;
use clap::{Args, ValueEnum};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The first iPXE script of a conductor that `baton setup --address 127.0.0.1` has configured.
const BOOT_SCRIPT: &str = "http://127.0.0.1:8089/boot.ipxe";

/// The vendors of a rehearsal.
const RACK: &str = "generic,idrac,ilo,supermicro,xcc,openbmc";

/// The arguments of `baton bmc-sim`.
#[derive(Clone, Debug, Args)]
pub struct BmcSimArgs {
    /// Simulate a new rack for `baton setup`, `enroll` and `deploy`, and list its machines in this
    /// CSV file. By default, the rack has 20 machines with IPMI and 20 with Redfish. The machines
    /// have self-signed certificates, boot from a conductor on 127.0.0.1:8089, and run a simulated
    /// deploy agent.
    #[arg(
        long,
        value_name = "FILE",
        group = "boots",
        conflicts_with_all = ["tree", "address", "no_tls", "ca_file", "program"]
    )]
    rehearse: Option<PathBuf>,
    /// Number of machines with IPMI only.
    #[arg(long, value_name = "N", default_value_t = 30)]
    #[arg(default_value_if("rehearse", IsPresent, "20"))]
    ipmi: u32,
    /// Number of machines with Redfish only.
    #[arg(long, value_name = "N", default_value_t = 30)]
    #[arg(default_value_if("rehearse", IsPresent, "20"))]
    redfish: u32,
    /// Number of machines with both protocols.
    #[arg(long, value_name = "N", default_value_t = 0)]
    both: u32,
    /// Replay the Redfish responses in this directory, which has the layout of a DMTF mockup
    /// (`redfish/v1/index.json` and so on). `baton doctor NODE --record` writes such a directory,
    /// and `baton qualify --record` adds a transcript of Redfish or IPMI. Can be repeated.
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["ipmi", "redfish", "both"])]
    tree: Vec<PathBuf>,
    /// Serve all BMCs on this address, each on its own port. Default: each BMC has its own loopback
    /// address, counting up from 127.1.0.1 (IPMI) and 127.2.0.1 (Redfish).
    #[arg(long, value_name = "ADDRESS")]
    address: Option<IpAddr>,
    /// Port of every IPMI BMC; with `--address`, the first port. 0 selects free ports.
    #[arg(long, value_name = "PORT", default_value_t = 6230)]
    ipmi_port: u16,
    /// Port of every Redfish BMC; with `--address`, the first port. 0 selects free ports.
    #[arg(long, value_name = "PORT", default_value_t = 8443)]
    redfish_port: u16,
    /// Port of the control endpoint on 127.0.0.1, which shows machines and injects faults. 0
    /// selects a free port.
    #[arg(long, value_name = "PORT", default_value_t = 6390)]
    control_port: u16,
    /// Serve Redfish over plain HTTP.
    #[arg(long)]
    no_tls: bool,
    /// Write the simulator's CA certificate to this file, for `redfish_verify_ca`.
    #[arg(long, value_name = "FILE", conflicts_with = "no_tls")]
    ca_file: Option<PathBuf>,
    /// User of every BMC.
    #[arg(long, value_name = "NAME", default_value = "admin")]
    username: String,
    /// Password of every BMC. Do not use a real password: other users of this host can see it.
    #[arg(long, value_name = "TEXT", default_value = "password")]
    password: String,
    /// Vendor firmware to simulate: for example idrac, ilo, supermicro, xcc or openbmc. Several
    /// names are assigned to the machines round-robin.
    #[arg(long, value_name = "NAME", value_parser = personality, default_value = "generic", value_delimiter = ',')]
    #[arg(default_value_if("rehearse", IsPresent, RACK))]
    personality: Vec<&'static Personality>,
    /// Power state that machines start with. Default: off, or with `--tree` the recorded state.
    #[arg(long, value_enum)]
    power: Option<Power>,
    /// How long a machine takes to change its power, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    #[arg(value_parser = counted_in::<u64>("ms", 0..=u64::MAX))]
    power_ms: u64,
    /// Simulate a network switch in front of all BMCs that forwards this many packets per second
    /// and drops the rest.
    #[arg(long, value_name = "N")]
    switch_packets: Option<u32>,
    /// Queue length of the simulated switch, in packets.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1000,
        requires = "switch_packets"
    )]
    switch_queue: u32,
    /// Program to run for each machine while the machine is on. Its arguments are the machine's
    /// number, MAC address and boot source: `disk`, `network`, or the URL of the image in the
    /// virtual drive.
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// Let machines boot from their configured boot device, and run a simulated deploy agent in
    /// each ramdisk. The agents listen on this address, which the conductors must reach.
    #[arg(
        long,
        value_name = "ADDRESS",
        group = "boots",
        conflicts_with = "program"
    )]
    agents: Option<IpAddr>,
    /// URL of a conductor's `boot.ipxe`, for machines that boot over the network. Can be repeated;
    /// a machine uses the first URL that responds.
    #[arg(
        long,
        value_name = "URL",
        requires = "boots",
        default_value_if("rehearse", IsPresent, BOOT_SCRIPT),
        conflicts_with = "program"
    )]
    boot_script: Vec<String>,
    /// How long a step of an agent takes, in milliseconds.
    #[arg(
        long,
        value_name = "MS",
        value_parser = counted_in::<u64>("ms", 0..=u64::MAX),
        default_value_t = 1000,
        requires = "boots",
        conflicts_with = "program"
    )]
    step_ms: u64,
    /// Number of entries that each machine keeps in its journal (power commands and changes), and
    /// in its activity log (boots, agent steps, virtual media and jobs).
    #[arg(long, value_name = "N", default_value_t = FarmConfig::default().journal_capacity)]
    journal: u16,
    /// Random seed for session IDs, packet loss and delays.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// The power state that machines start with.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Power {
    /// All on.
    On,
    /// All off.
    Off,
    /// Alternately on and off.
    Alternate,
}

impl BmcSimArgs {
    /// Starts the farm, and returns it with a text that lists the listening addresses.
    ///
    /// # Errors
    /// [`Farm::start`] fails, the options ask for no machines at all, or the spreadsheet cannot be
    /// written.
    pub fn start(self) -> BoxFuture<'static, Result<(Farm, String), FarmError>> {
        Box::pin(async move {
            let credentials = format!("user `{}`, password `{}`", self.username, self.password);
            let farm = Farm::start(config(self.clone())?).await?;
            let mut text = describe(&farm, &credentials);
            if let (Some(file), Some(control)) = (&self.rehearse, farm.control()) {
                rehearsal::write_spreadsheet(file, &farm, &self.username, &self.password)?;
                text = format!("{text}\n\n{}", rehearsal::next_commands(file, control));
            }
            Ok((farm, text))
        })
    }
}

fn config(args: BmcSimArgs) -> Result<FarmConfig, FarmError> {
    let layout = |first: Ipv4Addr, port: u16| match args.address {
        Some(address) => Layout::Ports {
            address,
            first: port,
        },
        None => Layout::Addresses { first, port },
    };
    let (ipmi_layout, redfish_layout) = (
        layout(Ipv4Addr::new(127, 1, 0, 1), args.ipmi_port),
        layout(Ipv4Addr::new(127, 2, 0, 1), args.redfish_port),
    );
    if args
        .ipmi
        .saturating_add(args.redfish)
        .saturating_add(args.both)
        == 0
    {
        let text = "no machines: set --ipmi, --redfish or --both to more than 0";
        return Err(FarmError::Config(text.into()));
    }
    let delay = Duration::from_millis(args.power_ms);
    let trees = args
        .tree
        .iter()
        .map(|folder| Tree::read(folder).map(Arc::new));
    let trees = trees.collect::<Result<Vec<_>, _>>()?;
    let (ipmi, redfish) = match u32::try_from(trees.len()) {
        Ok(0) | Err(_) => (args.ipmi, args.redfish),
        Ok(recorded) => {
            let ipmi = trees.iter().map(|tree| u32::from(tree.is_ipmi())).sum();
            (ipmi, recorded - ipmi)
        }
    };
    let is_rehearsal = args.rehearse.is_some();
    let on_loopback = is_rehearsal.then_some(Ipv4Addr::LOCALHOST.into());
    let agents = args.agents.or(on_loopback).map(|address| Guests::Agents {
        scripts: args.boot_script,
        address,
        version: AgentVersion::default(),
        step: Duration::from_millis(args.step_ms),
        tls: is_rehearsal,
    });
    Ok(FarmConfig {
        ipmi,
        redfish,
        both: args.both,
        trees,
        ipmi_layout,
        redfish_layout,
        tls: !args.no_tls,
        self_signed: is_rehearsal,
        ca_file: args.ca_file,
        control: Some(SocketAddr::new(
            Ipv4Addr::LOCALHOST.into(),
            args.control_port,
        )),
        accounts: vec![Account::administrator(&args.username, &args.password)],
        personalities: args.personality,
        vendor_hardware: is_rehearsal,
        timing: Timing::each(delay),
        initial: match args.power {
            Some(Power::On) => Initial::On,
            Some(Power::Off) => Initial::Off,
            Some(Power::Alternate) => Initial::Alternate,
            None => Initial::Recorded,
        },
        switch: args.switch_packets.map(|packets_per_s| SwitchLimits {
            packets_per_s,
            queue: args.switch_queue,
        }),
        seed: args.seed,
        journal_capacity: args.journal,
        guests: agents.or(args.program.map(Guests::Program)),
        ..FarmConfig::default()
    })
}

/// Returns the personality (the imitated behaviour of one vendor's firmware) with this name.
///
/// # Errors
/// The name is unknown; the message lists the valid names.
pub fn personality(name: &str) -> Result<&'static Personality, String> {
    personality::named(name).ok_or_else(|| {
        let known: Vec<_> = personality::ALL.iter().map(|one| one.name).collect();
        format!("there are {}", known.join(", "))
    })
}

/// Returns the start-up summary: a line for each kind of listener, and how to stop the farm.
fn describe(farm: &Farm, credentials: &str) -> String {
    let machines: Vec<_> = farm.machines().collect();
    let mut lines = vec![format!(
        "{} simulated machines, {credentials}",
        machines.len()
    )];
    let mut ipmi = machines.iter().filter_map(|machine| machine.ipmi);
    if let Some(first) = ipmi.next() {
        lines.push(format!(
            "  IPMI     {first} to {}",
            ipmi.next_back().unwrap_or(first)
        ));
    }
    let mut redfish = machines
        .iter()
        .filter_map(|machine| machine.redfish.as_deref());
    if let Some(first) = redfish.next() {
        lines.push(format!(
            "  Redfish  {first} to {}",
            redfish.next_back().unwrap_or(first)
        ));
    }
    if let Some(control) = farm.control() {
        lines.push(format!("  control  http://{control}/"));
    }
    lines.push("Ctrl-C stops them.".to_owned());
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        args: BmcSimArgs,
    }

    fn args(line: &str) -> Result<BmcSimArgs, clap::Error> {
        let argv = std::iter::once("bmc-sim").chain(line.split_whitespace());
        TestCli::try_parse_from(argv).map(|alone| alone.args)
    }

    #[tokio::test]
    async fn a_farm_on_free_ports_starts_tells_where_and_stops() {
        let args = args(
            "--ipmi 2 --redfish 2 --address 127.0.0.1 --ipmi-port 0 --redfish-port 0 --control-port 0",
        );
        let farm = Farm::start(config(args.expect("valid")).expect("machines"))
            .await
            .expect("free ports");
        let text = describe(&farm, "nobody");
        assert!(
            text.starts_with("4 simulated machines, nobody\n  IPMI     127.0.0.1:"),
            "{text}"
        );
        assert!(text.contains("  Redfish  https://127.0.0.1:"), "{text}");
        farm.stop().await;
    }

    #[tokio::test]
    async fn a_rehearsal_lists_its_machines_and_replaces_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("machines.csv");
        let ports = "--ipmi-port 0 --redfish-port 0 --control-port 0";
        let args = args(&format!("--rehearse {} {ports}", file.display())).unwrap();
        assert_eq!(args.boot_script, [BOOT_SCRIPT]);
        let (farm, _) = args.clone().start().await.unwrap();
        let read = baton_inventory::read(&std::fs::read(&file).unwrap()).unwrap();
        assert_eq!(read.rows.len(), 40);
        for (row, simulated) in read.rows.into_iter().zip(farm.machines()) {
            let machine = row.machine.unwrap();
            assert_eq!(machine.name, Some(simulated.name));
            assert_eq!(machine.rack.as_deref(), Some("r1"));
            assert_eq!(machine.bmc.unwrap().protocol, None);
            assert_eq!(simulated.ipmi.is_some(), simulated.number < 20);
        }
        rehearsal::write_spreadsheet(&file, &farm, "admin", "password").expect("the same again");

        std::fs::write(&file, "real machines").unwrap();
        let refused = args.start().await;
        assert!(matches!(refused, Err(FarmError::Spreadsheet { .. })));
        assert_eq!(std::fs::read(&file).unwrap(), b"real machines");
    }

    #[test]
    fn wrong_options_are_refused_with_what_is_allowed() {
        let error = args("--personality dell")
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default();
        assert!(error.contains("there are generic, "), "{error}");
        assert!(args("--step-ms 1").is_err());
        assert!(args("--rehearse machines.csv --address 127.0.0.1").is_err());
        assert!(args("--ca-file ca.pem --no-tls").is_err());
        assert!(config(args("--ipmi 0 --redfish 0").expect("parses")).is_err());
    }
}
