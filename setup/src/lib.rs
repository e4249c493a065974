//! `baton setup`: takes a host from an installed package to a conductor that can deploy.
//!
//! Every step first looks at what is there. So a second run keeps keys, passwords and the
//! operator's edits, and completes a run that was interrupted.

mod configuration;
mod credentials;
mod dnsmasq;
mod files;
mod invitation;
mod layout;
mod network;
mod ramdisk;
mod services;
mod site;

use anyhow::{Context as _, ensure};
use baton_cluster::identity::LEFT_FILE;
use baton_config::{Config, Environment};
use baton_model::env::Clock;
use baton_provision::boot::Loaders;
use baton_terminal::output;
use files::{Files, Readers};
use invitation::Invitation;
use layout::Layout;
use site::{Conductor, Dhcp, Site};
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The options that an invitation decides.
const INVITATION_OPTIONS: [&str; 6] = [
    "address",
    "name",
    "port",
    "kernel",
    "ramdisk",
    "virtual_media",
];

/// The arguments of `baton setup`.
#[derive(Debug, clap::Args)]
pub struct SetupArgs {
    /// The address of this host in the network of the machines. Default: its only one.
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// The name of this conductor. Default: the host name.
    #[arg(long)]
    name: Option<String>,
    /// `proxy` if the network has a DHCP server, a range such as `10.0.0.100-10.0.0.249` if it has
    /// none, or `off` to run no dnsmasq. Default: `proxy`, or `off` with a loopback address.
    #[arg(long, value_name = "MODE")]
    dhcp: Option<String>,
    /// With a DHCP range: the router of the machines. Default: that of this host, if it is in their
    /// network.
    #[arg(long, value_name = "IP")]
    gateway: Option<Ipv4Addr>,
    /// With a DHCP range: a name server for the machines. Can be repeated.
    #[arg(long, value_name = "IP")]
    dns: Vec<Ipv4Addr>,
    /// A further network of machines, by its router that relays DHCP: `10.1.0.1/24`, or with a DHCP
    /// range `10.1.0.1/24=10.1.0.100-10.1.0.249`. Can be repeated. `none` removes all.
    #[arg(long, value_name = "ROUTER")]
    relay: Vec<String>,
    /// Which machines dnsmasq offers a boot file: those that baton knows, or all in the network.
    /// Default for a new cluster: `known`.
    #[arg(long, value_name = "MACHINES", value_parser = ["known", "all"])]
    network_boot: Option<String>,
    /// The address of this host in the network of the BMCs, if they do not reach `--address`. They
    /// fetch virtual media and firmware there.
    #[arg(long, value_name = "IP")]
    bmc_address: Option<Ipv4Addr>,
    /// The kernel of the deploy agent. Its checksum is read from the same name with `.sha256` at
    /// the end, which a URL must have. Default: the OpenStack project's stable build for x86-64.
    #[arg(long, value_name = "FILE_OR_URL", requires = "ramdisk")]
    kernel: Option<String>,
    /// The ramdisk that goes with `--kernel`.
    #[arg(long, value_name = "FILE_OR_URL", requires = "kernel")]
    ramdisk: Option<String>,
    /// Boot all machines from virtual media, not from the network. They must then have Redfish.
    #[arg(long)]
    virtual_media: bool,
    /// Write the file `NAME.invitation`, with which another conductor joins. Can be repeated.
    #[arg(long, value_name = "NAME=IP", conflicts_with = "join", conflicts_with_all = INVITATION_OPTIONS)]
    invite: Vec<String>,
    /// Join the cluster that has written this invitation.
    #[arg(long, value_name = "FILE", conflicts_with_all = INVITATION_OPTIONS)]
    join: Option<PathBuf>,
    /// Put all files into this directory, and start no service. This needs no root.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Listen on this port and the next three, in place of 6385, 6386, 6387 and 8089.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65532))]
    port: Option<u16>,
}

impl SetupArgs {
    fn new_site(&self) -> anyhow::Result<Site> {
        let address = self.address.map_or_else(network::only_address, Ok)?;
        let name = self
            .name
            .clone()
            .unwrap_or_else(|| Config::default().host());
        Ok(Site::new(Conductor::new(&name, address)?, self.port))
    }

    /// Applies the options to the settings of an earlier run or of an invitation.
    fn change(&self, site: &mut Site, layout: &Layout) -> anyhow::Result<()> {
        let own = site.own();
        let is_same = self.name.as_ref().is_none_or(|name| *name == own.name)
            && self.address.is_none_or(|address| address == own.address)
            && self.port.is_none_or(|port| Some(port) == site.port);
        ensure!(
            is_same,
            "this conductor is {} at {}, and its name, address and ports cannot change. {}",
            own.name,
            site.api_url(),
            layout.how_to_start_over()
        );
        if let Some(mode) = &self.dhcp {
            let earlier = std::mem::replace(&mut site.dhcp, mode.parse()?);
            if matches!(site.dhcp, Dhcp::Range(..))
                && site.dhcp != earlier
                && site.conductors.len() > 1
            {
                output::warn(
                    "give all conductors the same range, or they may lease an address twice",
                );
            }
        }
        ensure!(
            matches!(site.dhcp, Dhcp::Range(..)) || self.gateway.is_none() && self.dns.is_empty(),
            "--gateway and --dns need a range in --dhcp"
        );
        site.gateway = self.gateway.or(site.gateway);
        if !self.dns.is_empty() {
            site.dns.clone_from(&self.dns);
        }
        if !self.relay.is_empty() {
            let relays = self.relay.iter().filter(|text| *text != "none");
            site.relays = relays.map(|text| text.parse()).collect::<Result<_, _>>()?;
            ensure!(
                site.dhcp != Dhcp::Off || site.relays.is_empty(),
                "--relay needs a dnsmasq; see --dhcp"
            );
        }
        if let Some(machines) = &self.network_boot {
            site.boots_known_only = machines == "known";
        }
        if let Some(address) = self.bmc_address {
            network::check_own(Conductor::new(&site.own().name, address)?.address)?;
            site.bmc_address = Some(address).filter(|address| *address != site.own().address);
        }
        site.virtual_media |= self.virtual_media;
        for text in &self.invite {
            site.add(text.parse()?)?;
        }
        Ok(())
    }
}

/// Sets up the conductor, and prints each step. `check` fails if a conductor cannot start with a
/// configuration.
pub async fn run(
    args: SetupArgs,
    clock: &dyn Clock,
    check: fn(&Config) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let layout = Layout::new(args.dir.as_deref())?;
    let _lock = layout.create()?;
    let earlier = Site::load(&layout)?;
    let load = || Config::load(Some(&layout.config()), &Environment::of_process());
    if !args.invite.is_empty() {
        ensure!(
            earlier.as_ref().is_some_and(Site::is_first)
                && layout::is_member(&load()?.cluster.data_dir),
            "only the conductor on which `baton setup` has created the cluster can invite others"
        );
        credentials::check_authority(&layout)?;
    }
    let mut invitation = args.join.as_deref().map(Invitation::open).transpose()?;
    let mut site = match (&invitation, earlier) {
        (Some(invitation), earlier) => invitation.site(earlier, &layout)?,
        (None, Some(earlier)) => earlier,
        (None, None) => args.new_site()?,
    };
    args.change(&mut site, &layout)?;
    network::check_own(site.own().address)?;
    let boot = dnsmasq::plan(&site, &layout)?;
    match &mut invitation {
        Some(invitation) => invitation.unpack_ramdisk(&layout)?,
        None => {
            let given = args.kernel.clone().zip(args.ramdisk.clone());
            ramdisk::provide(&layout, given.map(Into::into), site.agent_branch.as_deref()).await?;
        }
    }

    // Up to here, the operator can still correct every option.
    site.save(&layout)?;
    let mut files = Files::open(&layout)?;
    let text = configuration::render(&site, &layout)?;
    let is_changed = files.update(&layout.config(), &text, Readers::Conductor)?;
    let config = load()?;
    match &invitation {
        Some(invitation) => invitation.unpack_credentials(&mut files, &layout)?,
        None => credentials::provide(&site, &config, &layout, clock.wall())?,
    }
    if let Some(boot) = &boot {
        boot.write(&mut files, &layout)?;
    }
    check(&config)?;
    let left = config.cluster.data_dir.join(LEFT_FILE);
    if invitation.is_some() && left.exists() {
        std::fs::remove_file(&left)
            .with_context(|| format!("could not remove {}", left.display()))?;
    }
    if !layout::is_member(&config.cluster.data_dir) && site.conductors.len() == 1 {
        services::create_cluster(&config, &layout)?;
    }

    if !args.invite.is_empty() {
        services::start(&layout, boot.is_some(), false).await?;
        return invitation::write_all(&args.invite, &site, &layout, clock.wall());
    }
    let commands = services::start(&layout, boot.is_some(), is_changed).await?;
    let boot = boot.map_or_else(
        || {
            format!(
                "no dnsmasq; your DHCP server must name {}",
                site.script_url(site.own())
            )
        },
        |boot| boot.summary,
    );
    output::print(&summary(&site, &config, &layout, &boot, &commands));
    Ok(())
}

/// Tells whether the conductor's boot media will start on machines with Secure Boot.
fn secure_boot() -> String {
    let Some(paths) = Loaders::signed() else {
        return "must be off. For virtual media with it, install `shim-signed` and\n\
                \x20             `grub-efi-amd64-signed` (Debian), and restart the conductor"
            .to_owned();
    };
    // The conductor does not run as root.
    let is_private = |path: &&Path| path.metadata().is_ok_and(|found| found.mode() & 0o005 == 0);
    match paths.into_iter().flat_map(Path::ancestors).find(is_private) {
        Some(path) => format!(
            "must be off, because only root can read the signed loaders in {}",
            path.display()
        ),
        None => {
            "works over virtual media, if this host's distribution has signed the agent's kernel"
                .to_owned()
        }
    }
}

/// Describes the conductor, and lists the commands that come next.
fn summary(site: &Site, config: &Config, layout: &Layout, boot: &str, start: &[String]) -> String {
    let (file, clouds) = (layout.config(), layout.clouds());
    let mut text = format!(
        "\nconductor     {}\n\
         API           {}, user admin, password in {}\n\
         dashboard     http://{}, on this host only\n\
         network boot  {boot}\n",
        site.own().name,
        site.api_url(),
        clouds.display(),
        config.admin.listen,
    );
    if config.conductor.bootloader.is_none() {
        text += &format!("Secure Boot   {}\n", secure_boot());
    }
    if config.deploy.erase_devices_priority == Some(0) {
        text += &format!(
            "cleaning      removes partition tables and file systems, and does not overwrite data\n\
             \x20             (to overwrite, remove `erase_devices_priority` from {})\n",
            file.display()
        );
    }
    if !start.is_empty() {
        text += &format!(
            "\nStart it, unless it is running:\n  {}\n",
            start.join("\n  ")
        );
    }
    let (config, dir) = (layout.config_option(), layout.dir_option());
    if !site.is_first() {
        return text
            + &format!("\nDelete the invitation. Check with: baton cluster status{config}");
    }
    text += &format!(
        "\nNext:\n  baton enroll machines.csv{config}\n  \
         baton deploy '*' --image URL --ssh-key KEY.pub{config}\n\
         \nFor the `baremetal` client:\n  export OS_CLIENT_CONFIG_FILE={} OS_CLOUD=baton\n",
        layout::for_shell(&clouds)
    );
    if site.conductors.len() < site::CONDUCTORS_WITH_FAILOVER {
        text += &format!(
            "\nTo survive the loss of a conductor, invite two more:\n  \
             baton setup --invite NAME=IP --invite NAME=IP{dir}\n\
             Then run `baton setup --join NAME.invitation` on each.\n"
        );
    }
    text
}
