//! [`Site`]: the settings of `baton setup`. They are stored, so that a later run needs no options.

use crate::files::{self, Readers};
use crate::layout::{self, Layout};
use anyhow::{Context as _, bail, ensure};
use baton_terminal::output;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::num::NonZeroU16;
use std::ops::Not;
use std::path::PathBuf;
use std::str::FromStr;

/// The smallest cluster that survives the loss of a conductor.
pub(super) const CONDUCTORS_WITH_FAILOVER: usize = 3;

/// The branch of the deploy agent that a new site takes. It gets only corrections.
const STABLE_BRANCH: &str = "stable-2026.1";

/// A week of daily backups. With the deploy agent in each, they take 3 to 4 GiB.
const BACKUPS_KEPT: u16 = 7;

/// A conductor that has been set up or invited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Conductor {
    pub(super) name: String,
    pub(super) address: Ipv4Addr,
}

impl Conductor {
    /// Checks that a certificate can be issued for the name, and that others can use the address.
    pub(super) fn new(name: &str, address: Ipv4Addr) -> anyhow::Result<Self> {
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label
                    .bytes()
                    .all(|c| c.is_ascii_alphanumeric() || c == b'-')
                && label.trim_matches('-') == label
        };
        let last = name.rsplit('.').next().unwrap_or_default();
        // `ca` is the name of the files of the certificate authority.
        ensure!(
            name.split('.').all(is_label)
                && !last.bytes().all(|c| c.is_ascii_digit())
                && name != "ca",
            "`{name}` cannot be the name of a conductor; use a host name such as c1"
        );
        ensure!(
            !(address.is_unspecified() || address.is_multicast() || address.is_broadcast()),
            "{address} is not the address of one host"
        );
        let name = name.to_owned();
        Ok(Self { name, address })
    }
}

impl FromStr for Conductor {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parts = text.split_once('=');
        let parts = parts.and_then(|(name, address)| Some((name, address.trim().parse().ok()?)));
        let (name, address) = parts.with_context(|| {
            format!("`{text}` is not a name and an IPv4 address, as in c2=10.0.0.2")
        })?;
        Self::new(name.trim(), address)
    }
}

/// What dnsmasq does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Dhcp {
    Off,
    /// It names boot files, and another server leases the addresses.
    Proxy,
    /// It also leases the addresses from the first to the last of these.
    Range(Ipv4Addr, Ipv4Addr),
}

impl FromStr for Dhcp {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let range = text.split_once(['-', ',']);
        let range = range.map(|(first, last)| (first.trim().parse(), last.trim().parse()));
        match (text, range) {
            ("off", _) => Ok(Self::Off),
            ("proxy", _) => Ok(Self::Proxy),
            (_, Some((Ok(first), Ok(last)))) if first <= last => Ok(Self::Range(first, last)),
            _ => bail!(
                "--dhcp is `proxy`, `off` or a range such as 10.0.0.100-10.0.0.249, not `{text}`"
            ),
        }
    }
}

/// A further network of machines, whose router relays DHCP requests to the conductors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Relay {
    pub(super) router: Ipv4Addr,
    pub(super) mask: Ipv4Addr,
    /// Never [`Dhcp::Off`].
    pub(super) dhcp: Dhcp,
}

impl FromStr for Relay {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let parse = || {
            let (network, dhcp) = text.split_once('=').unwrap_or((text, "proxy"));
            let network = network.parse::<Ipv4Net>().ok();
            let network = network.filter(|network| (1..=30).contains(&network.prefix_len()))?;
            Some(Self {
                router: network.addr(),
                mask: network.netmask(),
                dhcp: dhcp.parse().ok().filter(|dhcp| *dhcp != Dhcp::Off)?,
            })
        };
        parse().with_context(|| {
            format!("--relay is a router such as 10.1.0.1/24, or with a range 10.1.0.1/24=10.1.0.100-10.1.0.249, not `{text}`")
        })
    }
}

/// An option that the operator has set or removed in the configuration of a conductor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Edit {
    pub(super) section: String,
    pub(super) key: String,
    pub(super) value: Option<toml::Value>,
}

impl Edit {
    pub(super) fn name(&self) -> (&str, &str) {
        (&self.section, &self.key)
    }
}

/// The ports on which each conductor listens.
pub(super) struct Ports {
    pub(super) api: u16,
    pub(super) admin: u16,
    pub(super) cluster: u16,
    pub(super) deploy: u16,
}

/// The content of `setup.json`. Later versions must read it, so a new field needs a default.
/// That default is the behaviour of earlier versions, which their sites keep.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Site {
    /// In the order of their invitations, which decides their parts of a DHCP range.
    pub(super) conductors: Vec<Conductor>,
    /// The position of this conductor in `conductors`.
    pub(super) position: usize,
    pub(super) port: Option<u16>,
    pub(super) dhcp: Dhcp,
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) dns: Vec<Ipv4Addr>,
    pub(super) virtual_media: bool,
    /// What came with `--options`, the invitation or the backup.
    pub(super) edits: Vec<Edit>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) relays: Vec<Relay>,
    /// The address of this conductor in a separate network of the BMCs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bmc_address: Option<Ipv4Addr>,
    /// Whether dnsmasq offers a boot file only to the machines that the conductor lists.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) boots_known_only: bool,
    /// `[DEFAULT] site_defaults`
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) has_site_defaults: bool,
    /// Whether a whole fleet may be cleaned and deployed at once.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) has_fleet_limits: bool,
    /// Whether the site was created by 0.9.0 or later, which has other limits and writes no
    /// `require_login`. Older sites keep their file, because a changed one restarts the conductor.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) is_since_0_9: bool,
    /// The branch of the published deploy agent. `None` is `master`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) agent_branch: Option<String>,
    /// The last `--kernel` and `--ramdisk`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) agent_sources: Option<[String; 2]>,
    /// The same with `--architecture aarch64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) arm_agent_sources: Option<[String; 2]>,
    /// Whether setup goes on without a deploy agent that is missing, as `--no-agent` has asked.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) is_agent_optional: bool,
    /// How many daily backups are kept. `None` if none are scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) backups: Option<NonZeroU16>,
    /// Set until the records of a backup are in place, so that no run creates an empty cluster.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) is_restoring: bool,
}

impl Site {
    /// Whether the conductor tells dnsmasq about its machines.
    pub(super) const fn lists_machines(&self) -> bool {
        self.boots_known_only || matches!(self.dhcp, Dhcp::Range(..))
    }

    pub(super) fn new(first: Conductor, port: Option<u16>) -> Self {
        let is_local = first.address.is_loopback();
        Self {
            conductors: vec![first],
            position: 0,
            port,
            dhcp: if is_local { Dhcp::Off } else { Dhcp::Proxy },
            gateway: None,
            dns: Vec::new(),
            virtual_media: false,
            edits: Vec::new(),
            relays: Vec::new(),
            bmc_address: None,
            boots_known_only: true,
            has_site_defaults: true,
            has_fleet_limits: true,
            is_since_0_9: true,
            agent_branch: Some(STABLE_BRANCH.to_owned()),
            agent_sources: None,
            arm_agent_sources: None,
            is_agent_optional: false,
            backups: NonZeroU16::new(BACKUPS_KEPT),
            is_restoring: false,
        }
    }

    fn file(layout: &Layout) -> PathBuf {
        layout.etc.join("setup.json")
    }

    /// Returns the settings of an earlier run. Refuses a conductor that was set up in another way.
    pub(super) fn load(layout: &Layout) -> anyhow::Result<Option<Self>> {
        let file = Self::file(layout);
        let Some(text) = files::read_optional(&file)? else {
            ensure!(
                !layout.config().exists() && !layout::is_member(&layout.data),
                "this conductor was not set up by `baton setup`, and was left as it is. {}",
                layout.how_to_start_over()
            );
            return Ok(None);
        };
        let site = serde_json::from_str(&text).ok().filter(Self::is_valid);
        let site = site.with_context(|| format!("{} is damaged", file.display()))?;
        Ok(Some(site))
    }

    pub(super) fn is_valid(&self) -> bool {
        self.position < self.conductors.len()
    }

    pub(super) fn save(&self, layout: &Layout) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)?;
        files::write(&Self::file(layout), &text, Readers::Nobody, layout)
    }

    /// The kernels and ramdisks of all deploy agents.
    pub(super) fn agent_files(&self, layout: &Layout) -> Vec<PathBuf> {
        let arm = self
            .arm_agent_sources
            .iter()
            .flat_map(|_| layout.arm_agent());
        layout.agent().into_iter().chain(arm).collect()
    }

    /// The [`Self::agent_files`] for an invitation or a backup. If the agent is optional, they end
    /// before the first one that is missing, because only its position identifies a file there.
    pub(super) fn present_agent_files(&self, layout: &Layout) -> Vec<PathBuf> {
        let mut files = self.agent_files(layout);
        let missing = files.iter().position(|file| !file.exists());
        if let Some(missing) = missing.filter(|_| self.is_agent_optional) {
            output::warn(&format!(
                "{} is missing; get the deploy agent with `baton setup --update-agent`",
                files[missing].display()
            ));
            files.truncate(missing);
        }
        files
    }

    pub(super) fn own(&self) -> &Conductor {
        &self.conductors[self.position]
    }

    /// The addresses of the other conductors' cluster ports.
    pub(super) fn others(&self) -> Vec<String> {
        let others = self.conductors.iter().filter(|other| *other != self.own());
        others
            .map(|other| format!("{}:{}", other.address, self.ports().cluster))
            .collect()
    }

    /// Adds a conductor, or corrects the address of one that was invited before.
    pub(super) fn add(&mut self, new: Conductor) -> anyhow::Result<()> {
        let Conductor { name, address } = &new;
        let is_named = |known: &Conductor| known.name.eq_ignore_ascii_case(name);
        ensure!(
            !is_named(self.own()),
            "{name} is the name of this conductor"
        );
        let mut others = self.conductors.iter().filter(|known| !is_named(known));
        if let Some(other) = others.find(|known| known.address == *address) {
            bail!("{address} is the address of {}", other.name);
        }
        ensure!(
            address.is_loopback() == self.own().address.is_loopback(),
            "{address} and {} cannot reach each other, because one is a loopback address",
            self.own().address
        );
        match self.conductors.iter().position(is_named) {
            Some(position) => self.conductors[position] = new,
            None => self.conductors.push(new),
        }
        Ok(())
    }

    pub(super) fn ports(&self) -> Ports {
        let api = self.port.unwrap_or(6385);
        Ports {
            api,
            admin: api.saturating_add(1),
            cluster: api.saturating_add(2),
            deploy: self.port.map_or(8089, |api| api.saturating_add(3)),
        }
    }

    pub(super) fn api_url(&self) -> String {
        format!("https://{}:{}", self.own().address, self.ports().api)
    }

    /// The URL of the first iPXE script at a conductor.
    pub(super) fn script_url(&self, conductor: &Conductor) -> String {
        format!(
            "http://{}:{}/boot.ipxe",
            conductor.address,
            self.ports().deploy
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conductor_needs_a_host_name_and_the_address_of_one_host() {
        for text in [
            "c2=10.0.0.2",
            " C2.rack-1.example = 10.0.0.2 ",
            "2c=10.0.0.2",
        ] {
            assert!(text.parse::<Conductor>().is_ok(), "{text}");
        }
        for name in ["", "ca", "../c2", "c 2", "c\"2", "-c2", "c2.", "10.0.0.2"] {
            let error = format!("{name}=10.0.0.2").parse::<Conductor>().unwrap_err();
            assert!(error.to_string().contains("use a host name"), "{name}");
        }
        for text in ["c2", "c2=", "c2=::1", "c2=10.0.0.2/24", "c2=0.0.0.0"] {
            assert!(text.parse::<Conductor>().is_err(), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_relay_has_a_mask_with_room_for_hosts(text in "10[.]1[.]0[.]1/[0-9+-]{0,3}(=(off|proxy|[0-9.-]{0,20}))?") {
            if let Ok(relay) = text.parse::<Relay>() {
                let ones = relay.mask.to_bits().leading_ones();
                assert!((1..=30).contains(&ones) && relay.dhcp != Dhcp::Off);
            }
        }
    }

    #[test]
    fn a_conductor_that_is_invited_again_keeps_its_position() {
        let mut site = Site::new("c1=10.0.0.1".parse().unwrap(), None);
        for text in ["c2=10.0.0.22", "c3=10.0.0.3", "c2=10.0.0.2"] {
            site.add(text.parse().unwrap()).unwrap();
        }
        for text in ["c1=10.0.0.9", "c4=10.0.0.3", "c4=127.0.0.4"] {
            assert!(site.add(text.parse().unwrap()).is_err(), "{text}");
        }
        let hosts = site.conductors.iter().map(|one| one.address.octets()[3]);
        assert_eq!(hosts.collect::<Vec<_>>(), [1, 2, 3]);
    }
}
