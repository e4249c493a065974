//! Configures network boot: dnsmasq gives a machine's firmware iPXE, and gives iPXE a script that
//! tries each conductor. Every conductor runs a dnsmasq of its own, and they share no state (ADR
//! 47).

use crate::files::{self, Files, Readers};
use crate::layout::{self, Layout};
use crate::network::{self, Network};
use crate::site::{CONDUCTORS_WITH_FAILOVER, Dhcp, Relay, Site};
use anyhow::{Context as _, ensure};
use baton_model::dhcp_pool::{self, DhcpPool};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

/// The program that `baton-dnsmasq.service` runs.
pub(super) const PROGRAM: &str = "/usr/sbin/dnsmasq";

const INSTALL: &str = "install `dnsmasq-base` and `ipxe` (Debian) or `dnsmasq` and `ipxe-bootimgs-x86` (Fedora), \
                       or use --dhcp off";

/// From this size of a range on, machines of one rack are rarely offered the same address. A ping
/// of each address, which stops dnsmasq for 3 s, then does more harm than good.
const LARGE_RANGE: u32 = 15_000;

const SCRIPT: &str = "baton.ipxe";
const ARM_LOADER: &str = "arm64.efi";

/// iPXE for one kind of firmware.
struct Loader {
    /// Its name on the TFTP server.
    name: &'static str,
    /// The values of DHCP option 93. Firmware for x86-64 sends 7 or 9, which RFC 4578 has swapped.
    architectures: &'static [u8],
    /// Where distributions install it, the preferred file first. `snponly` uses the firmware's
    /// network driver, which Ironic's manual finds more reliable than those of iPXE.
    places: &'static [&'static str],
}

const LOADERS: [Loader; 3] = [
    Loader {
        name: "undionly.kpxe",
        architectures: &[0],
        places: &[
            "/usr/lib/ipxe/undionly.kpxe",
            "/usr/share/ipxe/undionly.kpxe",
        ],
    },
    Loader {
        name: "snponly.efi",
        architectures: &[7, 9],
        places: &[
            "/usr/lib/ipxe/snponly.efi",
            "/usr/share/ipxe/ipxe-snponly-x86_64.efi",
            "/usr/lib/ipxe/ipxe.efi",
            "/usr/share/ipxe/ipxe-x86_64.efi",
        ],
    },
    Loader {
        name: ARM_LOADER,
        architectures: &[11],
        places: &[
            "/usr/share/ipxe/arm64-efi/snponly.efi",
            "/usr/lib/ipxe/ipxe-arm64.efi",
        ],
    },
];

/// The files for network boot.
pub(super) struct NetworkBoot {
    configuration: String,
    script: String,
    /// The addresses that this conductor leases in its own network.
    pool: Option<DhcpPool>,
    /// The installed loaders, by their names on the TFTP server.
    loaders: Vec<(&'static str, &'static str)>,
    /// What dnsmasq does, for the operator.
    pub(super) summary: String,
}

/// Checks the settings and the installed programs, and changes nothing. `None` without dnsmasq.
pub(super) fn plan(site: &Site, layout: &Layout) -> anyhow::Result<Option<NetworkBoot>> {
    if site.dhcp == Dhcp::Off {
        return Ok(None);
    }
    let address = site.own().address;
    let network = network::of(address)?;
    let installed = LOADERS.iter().filter_map(|loader| {
        let is_there = layout.tftp().join(loader.name).exists();
        let place = (loader.places.iter()).find(|place| is_there || Path::new(place).exists())?;
        Some((loader, *place))
    });
    let installed: Vec<_> = installed.collect();
    ensure!(Path::new(PROGRAM).exists(), "dnsmasq is missing; {INSTALL}");
    ensure!(!installed.is_empty(), "iPXE is missing; {INSTALL}");

    let interface = &network.interface;
    // The conductor sets this tag.
    let known = if site.boots_known_only {
        "tag:baton,"
    } else {
        ""
    };
    let mut text = format!(
        r#"# Written by `baton setup`, which keeps your changes. For baton-dnsmasq.service.

# No DNS and only one interface, so that another dnsmasq can run on this host.
port=0
interface={interface}
except-interface=lo
bind-dynamic
pid-file=
dhcp-leasefile="{leases}"

enable-tftp
tftp-root="{tftp}"
dhcp-no-override
dhcp-match=set:ipxe,175
dhcp-boot={known}tag:ipxe,{SCRIPT},,{address}

"#,
        leases = layout.leases().display(),
        tftp = layout.tftp().display(),
    );
    let part = own_part(site, &network)?;
    let (relayed, relayed_leases) = relays(site)?;
    let pool = part.map(|(first, last)| DhcpPool {
        first,
        last,
        leases: layout.leases(),
    });
    let mut summary = if let Some(pool) = &pool {
        let (lines, summary) = leases(site, &network, pool, relayed_leases);
        text += &lines;
        summary
    } else {
        text +=
            &format!("# Another DHCP server leases the addresses.\ndhcp-range={address},proxy\n");
        format!(
            "dnsmasq on {interface}, beside your DHCP server (if there is none, use --dhcp FIRST-LAST)"
        )
    };
    text += &relayed;
    for relay in &site.relays {
        summary += &format!(
            "\n              and for the network of the relay {}",
            relay.router
        );
    }
    if site.arm_agent_sources.is_some() && !installed.iter().any(|(one, _)| one.name == ARM_LOADER)
    {
        summary += &format!(
            "\n              not for ARM64: copy its iPXE to {}, and repeat `baton setup`",
            layout.tftp().join(ARM_LOADER).display()
        );
    }
    if site.lists_machines() {
        let purpose = if site.boots_known_only {
            "Only the machines that the conductor lists there get a boot file."
        } else {
            "The conductor sets the tags of the blocks there."
        };
        text += &format!(
            "# {purpose}\ndhcp-hostsdir=\"{}\"\n",
            layout.hosts().display()
        );
    }
    if site.boots_known_only {
        // Firmware prefers the offer of a proxy, even one without a file.
        if part.is_none() {
            text += "dhcp-ignore=tag:!baton\n";
        }
        summary += "\n              only for enrolled machines (for all, use --network-boot all)";
    }
    for (
        Loader {
            name,
            architectures,
            ..
        },
        _,
    ) in &installed
    {
        for number in *architectures {
            text += &match part {
                Some(_) => format!(
                    "dhcp-match=set:arch{number},option:client-arch,{number}\n\
                     dhcp-boot={known}tag:!ipxe,tag:arch{number},{name}\n"
                ),
                None => format!("pxe-service=tag:!ipxe,{number},baton,{name}\n"),
            };
        }
    }
    Ok(Some(NetworkBoot {
        configuration: text,
        script: script(site),
        pool,
        loaders: installed
            .iter()
            .map(|(loader, place)| (loader.name, *place))
            .collect(),
        summary,
    }))
}

/// Returns the addresses that this conductor leases: each of the first three has a third of the
/// range. `None` if it is a proxy, as all further ones are.
fn own_part(site: &Site, network: &Network) -> anyhow::Result<Option<(Ipv4Addr, Ipv4Addr)>> {
    let Dhcp::Range(first, last) = site.dhcp else {
        return Ok(None);
    };
    let addresses = [site.own().address].into_iter().chain(site.gateway);
    part_of(site, network, (first, last), &addresses.collect::<Vec<_>>())
}

/// Returns the options for the networks behind relays, and the number of addresses that they lease.
fn relays(site: &Site) -> anyhow::Result<(String, u32)> {
    let (mut lines, mut count) = (String::new(), 0_u32);
    for (number, Relay { router, mask, dhcp }) in site.relays.iter().copied().enumerate() {
        // The options of a proxy would change the offers with leases too.
        ensure!(
            (dhcp == Dhcp::Proxy) == (site.dhcp == Dhcp::Proxy),
            "--relay {router} must have a range if --dhcp has one, and otherwise none"
        );
        let network = Network {
            interface: String::new(),
            base: router & mask,
            mask,
            gateway: Some(router),
        };
        let part = match dhcp {
            Dhcp::Range(first, last) => part_of(site, &network, (first, last), &[router])?,
            Dhcp::Off | Dhcp::Proxy => None,
        };
        lines += &match part {
            Some((first, last)) => {
                count = count.saturating_add(last.to_bits() - first.to_bits() + 1);
                format!(
                    "dhcp-range=set:relay{number},{first},{last},{mask},12h\n\
                     dhcp-option=tag:relay{number},option:router,{router}\n"
                )
            }
            None => format!("dhcp-range={router},proxy,{mask}\n"),
        };
    }
    Ok((lines, count))
}

/// Returns this conductor's third of a range in `network`, which also has the `hosts`. The first of
/// them names the network in messages.
fn part_of(
    site: &Site,
    network: &Network,
    (first, last): (Ipv4Addr, Ipv4Addr),
    hosts: &[Ipv4Addr],
) -> anyhow::Result<Option<(Ipv4Addr, Ipv4Addr)>> {
    let (base, prefix) = (network.base, network.mask.to_bits().count_ones());
    for address in [first, last].iter().chain(hosts).copied() {
        ensure!(
            network.has_host(address),
            "{address} is no address for a host in {base}/{prefix}, the network of {}",
            hosts[0]
        );
    }
    let conductors = site.conductors.iter().map(|conductor| conductor.address);
    for used in conductors
        .chain(site.gateway)
        .chain(network.gateway)
        .chain(site.dns.clone())
    {
        ensure!(
            !(first..=last).contains(&used),
            "the DHCP range must not contain {used}, which is in use"
        );
    }
    let parts = u32::try_from(CONDUCTORS_WITH_FAILOVER)?;
    let size = last
        .to_bits()
        .saturating_sub(first.to_bits())
        .saturating_add(1)
        / parts;
    ensure!(
        size > 0,
        "the DHCP range needs {parts} addresses for each machine"
    );
    let position = u32::try_from(site.position)?;
    Ok((position < parts).then(|| {
        let start = first.to_bits() + position * size;
        (start.into(), (start + size - 1).into())
    }))
}

/// Whether all ranges are large. In a small one, only a ping protects an address in use after the
/// file of the leases is lost.
fn has_large_ranges(site: &Site) -> bool {
    let mut modes = site
        .relays
        .iter()
        .map(|relay| relay.dhcp)
        .chain([site.dhcp]);
    modes.all(|mode| matches!(mode, Dhcp::Range(first, last) if last.to_bits().saturating_sub(first.to_bits()) >= LARGE_RANGE - 1))
}

/// Returns the options of a server that leases these addresses, and their description.
fn leases(site: &Site, network: &Network, pool: &DhcpPool, relayed: u32) -> (String, String) {
    let DhcpPool { first, last, .. } = pool;
    let (interface, mask) = (&network.interface, network.mask);
    let size = last.to_bits() - first.to_bits() + 1;
    let total = size.saturating_add(relayed);
    let gateway = site.gateway.or(network.gateway);
    // Without a value dnsmasq announces no router, and without the option it announces this host.
    let router = gateway
        .map(|address| format!(",{address}"))
        .unwrap_or_default();
    let dns: String = site
        .dns
        .iter()
        .map(|address| format!(",{address}"))
        .collect();
    let mut lines = format!(
        "# Other conductors lease the rest of the range. Never set `dhcp-authoritative`: this server\n\
         # would then refuse their leases.\n\
         dhcp-lease-max={total}\n\
         # Firmware, iPXE and Linux send different client ids, and would take three addresses.\n\
         dhcp-ignore-clid\n\
         dhcp-option=option:router{router}\n\
         dhcp-option=option:dns-server{dns}\n"
    );
    let mut summary = format!(
        "dnsmasq on {interface} leases {first}-{last} to at most {size} machines\n\
         \x20             (a third of the range; the rest is for two more conductors)"
    );
    if has_large_ranges(site) {
        lines += "# Each ping would stop dnsmasq for 3 s.\nno-ping\n";
    } else {
        summary += &format!(
            "\n              machines without a port or behind a relay can lose a boot; ranges of {LARGE_RANGE} addresses avoid that"
        );
    }
    lines +=
        "# Each booting machine gets the tag of another block, so no address is offered twice.\n";
    for (number, block) in pool.blocks().enumerate() {
        let tag = dhcp_pool::tag(number);
        lines += &format!(
            "dhcp-range=tag:{tag},{},{},{mask},12h\n",
            block.start(),
            block.end()
        );
    }
    // dnsmasq logs the last range first.
    lines += &format!("# The whole range.\ndhcp-range={first},{last},{mask},12h\n");
    for (is_missing, what, option) in [
        (gateway.is_none(), "router", "--gateway"),
        (site.dns.is_empty(), "name server", "--dns"),
    ] {
        if is_missing {
            summary += &format!("\n              machines get no {what}; set one with {option} IP");
        }
    }
    (lines, summary)
}

/// Returns the script that tries each conductor, this one first, because dnsmasq keeps responding
/// when the baton beside it is down. The timeout allows for two lost packets. Ten rounds outlast
/// the restart of a conductor, and then the firmware tries its next boot device.
fn script(site: &Site) -> String {
    let (before, rest) = site.conductors.split_at(site.position);
    let urls = rest
        .iter()
        .chain(before)
        .map(|conductor| site.script_url(conductor));
    let tries: String = urls
        .map(|url| format!("chain --replace --timeout 5000 {url} ||\n"))
        .collect();
    format!(
        "#!ipxe\nset rounds:int32 0\n:again\n{tries}inc rounds\niseq ${{rounds}} 10 && exit 1 ||\n\
         echo No conductor responds; trying again\nsleep 3\ngoto again\n"
    )
}

impl NetworkBoot {
    /// Checks that the files are there.
    pub(super) fn check(&self, layout: &Layout) -> anyhow::Result<()> {
        let names = self.loaders.iter().map(|(name, _)| *name).chain([SCRIPT]);
        for path in names
            .map(|name| layout.tftp().join(name))
            .chain([layout.dnsmasq()])
        {
            ensure!(
                path.exists(),
                "network boot needs {}; run `baton setup`",
                path.display()
            );
        }
        Ok(())
    }

    /// Writes the files, and has dnsmasq check its configuration.
    pub(super) fn write(&self, files: &mut Files<'_>, layout: &Layout) -> anyhow::Result<()> {
        let tftp = layout.tftp();
        layout::create_directory(&tftp, 0o755, None, None)?;
        for (name, place) in &self.loaders {
            // A link follows upgrades of the package. An operator's own build stays.
            let link = tftp.join(name);
            if !link.exists() {
                files::remove(&link)
                    .and_then(|()| std::os::unix::fs::symlink(place, &link))
                    .with_context(|| format!("could not create {}", link.display()))?;
            }
        }
        files.update(&tftp.join(SCRIPT), &self.script, Readers::All)?;
        let pool_file = layout.hosts().with_file_name(dhcp_pool::FILE);
        match &self.pool {
            Some(pool) => files::write(
                &pool_file,
                &serde_json::to_string(pool)?,
                Readers::All,
                layout,
            )?,
            None => files::remove(&pool_file)
                .with_context(|| format!("could not remove {}", pool_file.display()))?,
        }
        let file = layout.dnsmasq();
        files.update(&file, &self.configuration, Readers::All)?;
        let tested = Command::new(PROGRAM)
            .args(["--test", "-C"])
            .arg(&file)
            .output();
        let tested = tested.with_context(|| format!("could not run {PROGRAM}"))?;
        ensure!(
            tested.status.success(),
            "{}",
            String::from_utf8_lossy(&tested.stderr).trim()
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(range: &str, position: usize) -> anyhow::Result<Option<(u8, u8)>> {
        let mut site = Site::new("c1=10.0.0.1".parse()?, None);
        for other in ["c2=10.0.0.2", "c3=10.0.0.3", "c4=10.0.0.4"] {
            site.add(other.parse()?)?;
        }
        (site.dhcp, site.position) = (range.parse()?, position);
        let network = Network {
            interface: "eth0".into(),
            base: [10, 0, 0, 0].into(),
            mask: [255, 255, 255, 0].into(),
            gateway: Some([10, 0, 0, 254].into()),
        };
        let part = own_part(&site, &network)?;
        Ok(part.map(|(first, last)| (first.octets()[3], last.octets()[3])))
    }

    #[test]
    fn no_address_is_leased_by_two_conductors() {
        for last in 12..=253 {
            let range = format!("10.0.0.10-10.0.0.{last}");
            let mut next = 10;
            for position in 0..3 {
                let (first, last) = part(&range, position).unwrap().unwrap();
                assert!(first == next && first <= last, "{range}");
                next = last + 1;
            }
            assert!((last - 1..=last + 1).contains(&next), "{range}");
            assert_eq!(part(&range, 3).unwrap(), None);
        }
    }

    #[test]
    fn a_wrong_range_is_refused_with_its_cause() {
        for (range, cause) in [
            ("10.0.0.100-200", "a range such as"),
            ("10.0.0.200-10.0.0.100", "a range such as"),
            (
                "10.0.0.100-10.0.1.100",
                "no address for a host in 10.0.0.0/24",
            ),
            ("10.0.0.100-10.0.0.255", "no address for a host"),
            ("10.0.0.3-10.0.0.100", "must not contain 10.0.0.3"),
            ("10.0.0.100-10.0.0.254", "must not contain 10.0.0.254"),
            ("10.0.0.100-10.0.0.101", "3 addresses for each machine"),
        ] {
            let error = part(range, 0).unwrap_err().to_string();
            assert!(error.contains(cause), "{range}: {error}");
        }
    }
}
