//! The test network: one network namespace for each cluster member, all on one bridge. The test
//! harness and the simulators are on the bridge as well, and are never cut off.
//!
//! The API, the admin endpoint and the simulated BMCs listen on loopback addresses, which is their
//! default. DNAT makes them reachable over the bridge. The source address is preserved, so a
//! simulated BMC's log shows which member sent a command.
//!
//! Packets between members are routed through the hub and its TUN device, where `delay.c` delays
//! them. So the handshakes of TCP and TLS take their round trips too.

use super::shell::{run, run_with};
use anyhow::Context as _;
use std::io::{PipeWriter, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use tokio::process::{Child, Command};

/// The address of the harness, the simulated BMCs and the simulated Nova.
pub(super) const HUB: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 213, 0, 254));
/// The API port of a conductor. The admin endpoint and the peer listener use the next two ports.
pub(super) const API_PORT: u16 = 6385;
/// The port on which a conductor accepts connections of the others.
pub(super) const PEER_PORT: u16 = API_PORT + 2;
/// The port on which a conductor serves boot files and receives requests from deploy agents.
pub(super) const FILES_PORT: u16 = API_PORT + 3;
/// The first BMC port: a hundred ports for IPMI, followed by a hundred for Redfish.
pub(super) const BMC_PORT: u16 = 7000;
/// The addresses of the members, without that of the hub.
const MEMBERS: &str = "10.213.0.0/25";
/// The TUN device that all packets between members pass.
const TUN: &str = "delay";

/// Returns the address of a member. Members are numbered from 1.
pub(super) fn address(member: usize) -> IpAddr {
    // There are at most five members, so the number fits into a `u8`.
    let last = u8::try_from(member).unwrap_or(0);
    IpAddr::V4(Ipv4Addr::new(10, 213, 0, last))
}

/// The number of the member with this address.
pub(super) fn member_at(address: &str) -> Option<usize> {
    address.strip_prefix("10.213.0.")?.parse().ok()
}

/// The namespace of a member.
pub(super) fn namespace(member: usize) -> String {
    format!("c{member}")
}

/// Creates the network. No clean-up is needed, because the whole test run is inside namespaces that
/// disappear when it ends.
pub(super) async fn make(members: usize) -> anyhow::Result<()> {
    run("mount -t tmpfs none /run").await?;
    run("ip link set lo up").await?;
    run("ip link add hub type bridge").await?;
    run(&format!("ip address add {HUB}/24 dev hub")).await?;
    run("ip link set hub up").await?;
    run(&format!("ip tuntap add {TUN} mode tun")).await?;
    // The default of 500 packets overflows when a large value is replicated.
    run(&format!("ip link set {TUN} txqueuelen 10000 up")).await?;
    run(&format!("ip route add {MEMBERS} dev {TUN} table 1")).await?;
    run("ip rule add iif hub table 1").await?;
    run("sysctl -qw net.ipv4.ip_forward=1").await?;
    for device in ["all", "hub", TUN] {
        run(&format!("sysctl -qw net.ipv4.conf.{device}.rp_filter=0")).await?;
    }
    let local = "sysctl -qw net.ipv4.conf.all.route_localnet=1";
    run(local).await?;
    let (last_ipmi, last) = (BMC_PORT + 99, BMC_PORT + 199);
    let bmcs = format!(
        "table ip way {{ chain arriving {{ type nat hook prerouting priority dstnat\n\
         ip daddr {HUB} udp dport {BMC_PORT}-{last_ipmi} dnat to 127.0.0.1\n\
         ip daddr {HUB} tcp dport {BMC_PORT}-{last} dnat to 127.0.0.1\n}}\n}}\n"
    );
    run_with("nft -f -", &bmcs).await?;
    let admin_port = API_PORT + 1;
    let rules = format!(
        "table inet cut {{ chain arriving {{ type filter hook input priority 0\n}}\n}}\n\
         table ip way {{ chain arriving {{ type nat hook prerouting priority dstnat\n\
         tcp dport {{ {API_PORT}, {admin_port} }} dnat to 127.0.0.1\n}}\n}}\n"
    );
    for member in 1..=members {
        let (space, address) = (namespace(member), address(member));
        run(&format!("ip netns add {space}")).await?;
        run(&format!(
            "ip link add v{member} type veth peer name eth0 netns {space}"
        ))
        .await?;
        run(&format!("ip link set v{member} master hub up")).await?;
        run(&format!("ip -n {space} address add {address}/24 dev eth0")).await?;
        run(&format!("ip -n {space} link set eth0 up")).await?;
        run(&format!("ip -n {space} link set lo up")).await?;
        run(&format!("ip -n {space} route add {MEMBERS} via {HUB}")).await?;
        run(&format!("ip netns exec {space} {local}")).await?;
        run_with(&format!("ip netns exec {space} nft -f -"), &rules).await?;
    }
    Ok(())
}

/// The process that forwards the packets between members.
pub(super) struct Delay {
    process: tokio::sync::Mutex<Child>,
    input: PipeWriter,
}

impl Delay {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        let (stdin, input) = std::io::pipe()?;
        let process = Command::new(program).arg(TUN).stdin(stdin).spawn()?.into();
        Ok(Self { process, input })
    }

    pub(super) fn set_round_trip(&self, ms: u8) -> anyhow::Result<()> {
        let written = (&self.input).write_all(&[ms]);
        written.context("the program that delays packets has ended")
    }

    /// Frees the TUN device for the next round.
    pub(super) async fn stop(&self) -> anyhow::Result<()> {
        Ok(self.process.lock().await.kill().await?)
    }
}

/// Drops all packets from `from` to `to`.
pub(super) async fn cut(from: usize, to: usize) -> anyhow::Result<()> {
    filter(Some(from), to, "drop").await
}

/// Applies an nftables rule to the packets that `to` receives from one member, or from any.
pub(super) async fn filter(from: Option<usize>, to: usize, rule: &str) -> anyhow::Result<()> {
    let space = namespace(to);
    let from = from.map_or_else(|| MEMBERS.to_owned(), |from| address(from).to_string());
    let rule = format!("nft add rule inet cut arriving ip saddr {from} {rule}");
    run(&format!("ip netns exec {space} {rule}")).await?;
    Ok(())
}

/// Removes all partitions and filters.
pub(super) async fn heal(members: usize) -> anyhow::Result<()> {
    for member in 1..=members {
        let space = namespace(member);
        run(&format!(
            "ip netns exec {space} nft flush chain inet cut arriving"
        ))
        .await?;
    }
    Ok(())
}
