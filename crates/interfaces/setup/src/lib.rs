//! `baton setup`: takes a host from an installed package to a conductor that can deploy.
//!
//! Every step first looks at what is there. So a second run keeps keys, passwords and the
//! operator's edits, and completes a run that was interrupted.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

mod backup;
mod configuration;
mod credentials;
mod dnsmasq;
mod files;
mod invitation;
mod layout;
mod network;
mod ramdisk;
mod rotation;
mod sealed;
mod services;
mod site;
mod uninstall;

pub use configuration::OF_ONE_CONDUCTOR;
pub use ramdisk::sha256_of;
pub use services::is_dnsmasq_stopped;

use anyhow::{Context as _, ensure};
use baton_cluster::identity::LEFT_FILE;
use baton_config::{Config, Proxy};
use baton_model::disks::Separation;
use baton_model::env::Clock;
use baton_model::node::architecture::{self, ARM64, X86_64};
use baton_provision::boot::Loaders;
use baton_terminal::output;
use clap::builder::PossibleValue;
use files::{Files, Readers};
use invitation::Invitation;
use layout::Layout;
use site::{Conductor, Dhcp, Site};
use std::net::Ipv4Addr;
use std::num::NonZeroU16;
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

/// The other options that change a conductor.
const CHANGES: [&str; 14] = [
    "dhcp",
    "gateway",
    "dns",
    "relay",
    "network_boot",
    "bmc_address",
    "invite",
    "join",
    "update_agent",
    "no_agent",
    "options",
    "renew",
    "keep_backups",
    "restore",
];

/// The arguments of `baton setup`.
#[derive(Debug, clap::Args)]
pub struct SetupArgs {
    /// The address of this host in the network of the machines. Default: the host's address, if the
    /// host has only one address.
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// The name of this conductor. Default: the host name.
    #[arg(long)]
    name: Option<String>,
    /// How dnsmasq serves DHCP. Give `proxy` if the network has a DHCP server. Give a range, such
    /// as `10.0.1.0-10.0.255.254`, if the network has no DHCP server. Give `off` to run no dnsmasq.
    /// Default: `proxy`, or `off` if this host uses a loopback address.
    #[arg(long, value_name = "MODE")]
    dhcp: Option<String>,
    /// With a DHCP range: the default gateway of the machines. Default: the gateway of this host,
    /// if that gateway is in the network of the machines.
    #[arg(long, value_name = "IP")]
    gateway: Option<Ipv4Addr>,
    /// With a DHCP range: a DNS server for the machines. Can be repeated.
    #[arg(long, value_name = "IP")]
    dns: Vec<Ipv4Addr>,
    /// Serve another network of machines through a DHCP relay. Give the address of the router that
    /// relays DHCP, such as `10.1.0.1/24`, or the address with a DHCP range, such as
    /// `10.1.0.1/16=10.1.1.0-10.1.255.254`. Can be repeated. `none` removes all relayed networks.
    #[arg(long, value_name = "ROUTER")]
    relay: Vec<String>,
    /// Which machines get a boot file from dnsmasq: only the machines that baton knows (`known`),
    /// or all machines in the network (`all`). Default for a new cluster: `known`.
    #[arg(long, value_name = "MACHINES", value_parser = ["known", "all"])]
    network_boot: Option<String>,
    /// The address of this host in the network of the BMCs, if the BMCs cannot reach `--address`.
    /// The BMCs fetch virtual media and firmware from this address.
    #[arg(long, value_name = "IP")]
    bmc_address: Option<Ipv4Addr>,
    /// The kernel of the deploy agent. baton reads the checksum from the same path or URL with
    /// `.sha256` appended. For a URL, this checksum file must exist. Default: the OpenStack
    /// project's stable build for x86-64.
    #[arg(long, value_name = "FILE_OR_URL", requires = "ramdisk")]
    kernel: Option<String>,
    /// The ramdisk of the deploy agent, which must match `--kernel`.
    #[arg(long, value_name = "FILE_OR_URL", requires = "kernel")]
    ramdisk: Option<String>,
    /// The architecture of `--kernel` and `--ramdisk`: `x86_64`, or `aarch64` to add a second
    /// deploy agent for ARM64 machines.
    #[arg(long, value_name = "NAME", requires = "kernel", ignore_case = true)]
    #[arg(value_parser = [PossibleValue::new(X86_64).alias("amd64"), PossibleValue::new(ARM64).alias("arm64")])]
    architecture: Option<String>,
    /// Boot all machines from virtual media, not from the network. All BMCs must then support
    /// Redfish.
    #[arg(long)]
    virtual_media: bool,
    /// Invite another conductor: write the file `NAME.invitation`, which the new conductor needs
    /// for `--join`. Can be repeated.
    #[arg(long, value_name = "NAME=IP", conflicts_with = "join", conflicts_with_all = INVITATION_OPTIONS)]
    invite: Vec<String>,
    /// Join an existing cluster, with the invitation file from `--invite`.
    #[arg(long, value_name = "FILE", conflicts_with_all = INVITATION_OPTIONS)]
    join: Option<PathBuf>,
    /// Fetch the deploy agent again, from the last `--kernel` and `--ramdisk` that you gave, or
    /// else from the default URL.
    #[arg(long, conflicts_with = "join")]
    update_agent: bool,
    /// Download no deploy agent until you give `--update-agent` or `--kernel`. With `--invite`,
    /// also leave the deploy agent out of the invitations.
    #[arg(long, conflicts_with_all = ["kernel", "ramdisk", "update_agent", "join", "restore"])]
    no_agent: bool,
    /// Put the options of this TOML file into `baton.toml`, in place of those of an earlier
    /// `--options` or of the invitation. Setup fails if `baton.toml` has other changes of yours.
    #[arg(long, value_name = "FILE", conflicts_with = "restore")]
    options: Option<PathBuf>,
    /// Give this conductor a new certificate. The conductor needs no restart.
    #[arg(long, conflicts_with = "join")]
    renew: bool,
    /// Replace the certificate authority and the certificates of all conductors, while the cluster
    /// serves. All clients then need the new `ca.pem`. After an interruption, repeat the command.
    #[arg(long, conflicts_with_all = ["backup", "uninstall"], conflicts_with_all = CHANGES, conflicts_with_all = INVITATION_OPTIONS)]
    rotate_ca: bool,
    /// With `--rotate-ca`: the shell command that runs `baton setup` as root on the conductor with
    /// `{name}` and `{address}`. Default: `ssh root@{address} baton setup`.
    #[arg(long, value_name = "COMMAND", requires = "rotate_ca")]
    via: Option<String>,
    /// Take the step of another conductor's `--rotate-ca` that is on standard input.
    #[arg(long, hide = true)]
    rotation_step: bool,
    /// Make a backup each day, and keep this many backups. 0 turns the daily backup off. Default
    /// for a new cluster: 7.
    #[arg(long, value_name = "COUNT")]
    keep_backups: Option<u16>,
    /// Write an encrypted backup of the site to `/var/backups/baton`, and change nothing else. The
    /// backup contains the records, the settings, the keys and the deploy agent.
    #[arg(long, conflicts_with_all = CHANGES, conflicts_with_all = INVITATION_OPTIONS)]
    backup: bool,
    /// With `--backup`: back up this conductor's copy of the records, even if the cluster has no
    /// majority. The copy may be out of date.
    #[arg(long, requires = "backup", conflicts_with_all = CHANGES)]
    stale: bool,
    /// Restore the site from this backup, with this host as the only conductor. All changes since
    /// the backup are lost. If this host has the address of the conductor that made the backup, the
    /// name and the address of that conductor are the defaults.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["invite", "join", "port", "kernel", "ramdisk", "update_agent"])]
    restore: Option<PathBuf>,
    /// With `--restore`: a copy of the site's `backup.key`. Default: the `backup.key` of this host.
    #[arg(long, value_name = "FILE", requires = "restore")]
    key: Option<PathBuf>,
    /// Delete the records, audit log, keys and images of this conductor, and disable its services.
    /// Stop the conductor first. The backups stay, but a restore needs your own copy of
    /// `backup.key`.
    #[arg(long, conflicts_with_all = ["dir", "backup"], conflicts_with_all = CHANGES, conflicts_with_all = INVITATION_OPTIONS)]
    uninstall: bool,
    /// Confirm `--uninstall`.
    #[arg(long, requires = "uninstall")]
    yes: bool,
    /// Put all files into this directory, and start no service. Setup then needs no root
    /// privileges.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Listen on this TCP port and the next three ports, in place of 6385, 6386, 6387 and 8089.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65532))]
    port: Option<u16>,
}

impl SetupArgs {
    /// Returns who this host is. It takes the place of `former` if it has its address.
    fn conductor(&self, former: Option<&Conductor>) -> anyhow::Result<Conductor> {
        let former = former.filter(|former| match self.address {
            Some(address) => address == former.address,
            None => network::check_own(former.address).is_ok(),
        });
        let address = self.address.or(former.map(|former| former.address));
        let address = address.map_or_else(network::only_address, Ok)?;
        let name = self
            .name
            .clone()
            .or(former.map(|former| former.name.clone()));
        Conductor::new(&name.unwrap_or_else(|| Config::default().host()), address)
    }

    /// Returns `--kernel` and `--ramdisk`, if they are for this architecture.
    fn agent(&self, architecture: &str) -> Option<[String; 2]> {
        let files = [self.kernel.clone()?, self.ramdisk.clone()?];
        let given = self.architecture.as_deref().and_then(architecture::parse);
        (given.unwrap_or(X86_64) == architecture).then_some(files)
    }

    /// Returns the settings for this run, and changes nothing.
    fn site(&self, source: Option<&Invitation>, layout: &Layout) -> anyhow::Result<Site> {
        let earlier = Site::load(layout)?;
        if !self.invite.is_empty() {
            ensure!(
                earlier.is_some() && layout::is_member(&layout.load()?.cluster.data_dir),
                "a conductor can invite others after `baton setup` has created the cluster or joined it"
            );
        }
        if !self.invite.is_empty() || self.renew && !source.is_some_and(Invitation::has_authority) {
            credentials::check_authority(layout)?;
        }
        let mut site = match (source, earlier) {
            (Some(backup), earlier) if self.restore.is_some() => {
                let own = match &earlier {
                    Some(earlier) => earlier.own().clone(),
                    None => self.conductor(Some(backup.header.site.own()))?,
                };
                backup::site(backup, own, earlier.as_ref(), layout)?
            }
            (Some(invitation), earlier) => invitation.site(earlier, layout)?,
            (None, Some(earlier)) => earlier,
            (None, None) => Site::new(self.conductor(None)?, self.port),
        };
        ensure!(
            source.is_some() || !site.is_restoring,
            "a restore was interrupted; repeat `baton setup --restore`"
        );
        if !self.invite.is_empty() {
            services::add_members(&mut site, layout);
        }
        self.change(&mut site, layout)?;
        network::check_own(site.own().address)?;
        Ok(site)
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
        site.backups = self.keep_backups.map_or(site.backups, NonZeroU16::new);
        for (architecture, stored) in [
            (X86_64, &mut site.agent_sources),
            (ARM64, &mut site.arm_agent_sources),
        ] {
            if let Some(sources) = self.agent(architecture) {
                *stored = Some(sources.map(|source| ramdisk::absolute(&source)));
            }
        }
        site.virtual_media |= self.virtual_media;
        site.is_agent_optional |= self.no_agent;
        if let Some(file) = &self.options {
            site.edits = configuration::read_edits(file)?;
        }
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
    if args.backup {
        return backup::make(&layout, args.stale, clock.wall());
    }
    if args.uninstall {
        return uninstall::run(&layout, args.yes).await;
    }
    if args.rotation_step {
        return rotation::take_step(&layout);
    }
    if args.rotate_ca {
        let via = args
            .via
            .as_deref()
            .unwrap_or("ssh root@{address} baton setup");
        return rotation::run(via, &layout, clock.wall()).await;
    }
    let mut invitation = match &args.restore {
        Some(file) => Some(backup::open(file, args.key.as_deref(), &layout)?),
        None => args.join.as_deref().map(Invitation::open).transpose()?,
    };
    let _lock = layout.create()?;
    let mut site = args.site(invitation.as_ref(), &layout)?;
    // A host that still has its key can come back with `baton cluster join` too.
    let gets_keys = args.join.is_some() && !layout.key().exists();
    if let Some(invitation) = invitation.as_ref().filter(|_| gets_keys) {
        invitation.check_not_ended(&layout).await?;
    }
    let boot = dnsmasq::plan(&site, &layout)?;
    let mut files = Files::open(&layout)?;
    let text = configuration::render(&site, &layout)?;
    if let Some(options) = &args.options {
        configuration::check_replacement(&text, options, &files, &layout)?;
    }
    match &mut invitation {
        Some(invitation) => invitation.unpack_ramdisk(&layout)?,
        None => {
            let again = site.agent_sources.clone().filter(|_| args.update_agent);
            let (given, branch) = (args.agent(X86_64).or(again), site.agent_branch.as_deref());
            if given.is_some() || args.update_agent || !site.is_agent_optional {
                ramdisk::provide(&layout, given, branch, args.update_agent).await?;
            }
            let again = site.arm_agent_sources.clone().filter(|_| args.update_agent);
            if let Some(given) = args.agent(ARM64).or(again) {
                ramdisk::install(&layout, layout.arm_agent(), given, Proxy::of_process).await?;
            }
        }
    }

    // Up to here, the operator can still correct every option.
    site.save(&layout)?;
    if args.options.is_some() && files.is_edited(&layout.config())? {
        // The file has these options already. From now on it no longer counts as edited.
        files.replace(&layout.config(), &text, Readers::Conductor)?;
    }
    let is_changed = files.update(&layout.config(), &text, Readers::Conductor)?;
    if let Some(invitation) = &invitation {
        invitation.unpack_credentials(&site, &mut files, &layout)?;
    }
    let config = layout.load()?;
    if args.join.is_none() {
        credentials::provide(
            &site,
            &config,
            &mut files,
            args.renew,
            &layout,
            clock.wall(),
        )?;
    }
    if site.backups.is_some() {
        backup::prepare(&site, &layout)?;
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
    if let Some(backup) = invitation.as_mut().filter(|_| site.is_restoring) {
        services::restore_cluster(&mut backup.rest, &layout)?;
        site.is_restoring = false;
        site.save(&layout)?;
    } else if !layout::is_member(&config.cluster.data_dir) {
        services::enter_cluster(&site, &config, &layout)?;
    }

    let is_scheduled = services::schedule_backups(site.backups.is_some(), &layout).await;
    if !args.invite.is_empty() {
        services::start(&layout, boot.is_some(), false).await?;
        return invitation::write_all(&args.invite, &site, !args.no_agent, &layout, clock.wall());
    }
    // Before the start, which fails if SELinux denies dnsmasq its files.
    config
        .host_security_notes()
        .iter()
        .for_each(|note| output::warn(note));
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
    let backups = match site.backups {
        Some(count) if is_scheduled => format!(
            "daily; the last {count} are in {}",
            layout.backups.display()
        ),
        Some(_) => format!("run `baton setup --backup{}` each day", layout.dir_option()),
        None => "none; schedule them with --keep-backups 7".to_owned(),
    };
    let text = summary(&site, &config, &layout, [&boot, &backups], &commands)?;
    output::print(&(text + &next_steps(&args, &site, &layout)));
    Ok(())
}

/// Checks the files and services for network boot and backups, if `baton setup` has written this
/// configuration and the caller can read its settings.
pub fn check_host(config: &Config) -> anyhow::Result<()> {
    let dir = config.cluster.ca_file.as_deref().and_then(Path::parent);
    if let Some(dir) = dir
        && let Ok(layout) = Layout::new(Some(dir).filter(|dir| *dir != Path::new(layout::ETC)))
        && let Ok(Some(site)) = Site::load(&layout)
    {
        let boot = dnsmasq::plan(&site, &layout)?;
        boot.iter().try_for_each(|boot| boot.check(&layout))?;
        services::check_units(&site, boot.is_some(), &layout)?;
    }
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

/// Describes the conductor, and lists the commands that start it.
fn summary(
    site: &Site,
    config: &Config,
    layout: &Layout,
    [boot, backups]: [&str; 2],
    start: &[String],
) -> anyhow::Result<String> {
    let clouds = layout.clouds();
    let dashboard = match config.admin.on_api_port {
        true => format!("{}/dashboard", site.api_url()),
        false => format!("http://{}, on this host only", config.admin.listen),
    };
    let [_, ramdisk] = layout.agent();
    let agent = match ramdisk.exists() {
        true => format!(
            "ramdisk with SHA-256 {:.12}; --update-agent gets it again",
            sha256_of(&ramdisk)?
        ),
        false => "none; get one with --update-agent, or with --kernel and --ramdisk".to_owned(),
    };
    let mut text = format!(
        "\nconductor     {}\n\
         API           {}, user admin, password in {}\n\
         dashboard     {dashboard}\n\
         network boot  {boot}\n\
         deploy agent  {agent}\n\
         backups       {backups}\n",
        site.own().name,
        site.api_url(),
        clouds.display(),
    );
    if site.backups.is_some() {
        text += &format!(
            "              copy them to another place, and keep a copy of {} apart from them\n",
            layout.backup_key().display()
        );
    }
    if config.conductor.bootloader.is_none() {
        text += &format!("Secure Boot   {}\n", secure_boot());
    }
    if config.provided().separation != Separation::Off && !config.provided().cleaning.overwrites() {
        text += "cleaning      overwrites the disks between projects, and otherwise removes only their tables\n";
    }
    if !start.is_empty() {
        text += &format!(
            "\nStart it, unless it is running:\n  {}\n",
            start.join("\n  ")
        );
    }
    Ok(text)
}

fn next_steps(args: &SetupArgs, site: &Site, layout: &Layout) -> String {
    let (config, dir) = (layout.config_option(), layout.dir_option());
    if args.join.is_some() {
        return format!("\nDelete the invitation. Check with: baton cluster status{config}");
    }
    let mut text = match args.restore {
        Some(_) => format!(
            "\nAll changes since the backup are lost. Before Nova or other programs send requests, check the\n\
             machines as docs/how-to/backup.md describes:\n  baton corrections{config}\n"
        ),
        None => format!(
            "\nNext:\n  baton enroll machines.csv{config}\n  \
             baton deploy '*' --image URL --ssh-key KEY.pub{config}\n\
             \nFor the `baremetal` client:\n  export OS_CLIENT_CONFIG_FILE={} OS_CLOUD=baton\n",
            layout::for_shell(&layout.clouds())
        ),
    };
    if site.conductors.len() < site::CONDUCTORS_WITH_FAILOVER {
        text += &format!(
            "\nTo survive the loss of a conductor, invite two more:\n  \
             baton setup --invite NAME=IP --invite NAME=IP{dir}\n\
             Then run `baton setup --join NAME.invitation` on each.\n"
        );
    }
    text
}
