//! Tells dnsmasq which machines are baton's, so that it offers no boot file to others, and from
//! which block of its pool a booting machine gets an address.
//!
//! dnsmasq reads each file of its `dhcp-hostsdir` when it changes, and then prefers the new line.
//! It does not forget the line of a deleted file, so a machine is withdrawn with another tag.

use super::Inner;
use super::dhcp_blocks::{self, Blocks, Leases};
use baton_model::dhcp_pool::{self, DhcpPool};
use baton_model::machine::is_mac;
use baton_model::nic;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The pattern for machines that have no file of their own.
const ANY: &str = "*:*:*:*:*:*";

/// The minimum time between two updates. Firmware repeats its request for about a minute.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after an update, as a multiple of its duration: a large fleet takes 2 % of a core.
const PAUSE_FACTOR: u32 = 50;

/// What the files say.
struct Written {
    /// The tags of each MAC address; empty until this process has written them.
    tags: BTreeMap<String, String>,
    blocks: Blocks,
}

/// Keeps the files in `directory` up to date, for as long as the service exists.
pub(super) async fn maintain(inner: Weak<Inner>, directory: PathBuf) {
    let (directory, mut known, mut has_failed) = (Arc::<Path>::from(directory), None, false);
    while let Some(inner) = inner.upgrade() {
        let (start, directory) = (Instant::now(), Arc::clone(&directory));
        let updated = tokio::task::spawn_blocking(move || update(&inner, &directory, known)).await;
        let updated = updated.map_err(io::Error::other).flatten();
        if let (Err(error), false) = (&updated, has_failed) {
            tracing::error!(%error, "could not write to `[deploy] dhcp_hosts_directory`, so machines may not boot from the network");
        }
        (has_failed, known) = (updated.is_err(), updated.ok());
        tokio::time::sleep(INTERVAL.max(start.elapsed() * PAUSE_FACTOR)).await;
    }
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn update(inner: &Inner, directory: &Path, known: Option<Written>) -> io::Result<Written> {
    let mut written = known.map_or_else(|| list(directory), Ok)?;
    let (state, is_open) = (inner.records.state.copy(), inner.records.boots_unknown());
    for port in state.objects().after(Kind::Port, None) {
        if let Some(mac) = port.fields().get("address").and_then(|mac| mac.as_str())
            && is_mac(mac)
        {
            written.tags.entry(mac.to_owned()).or_default();
        }
    }
    written.blocks = blocks(&state, directory, &written.blocks);
    for (mac, tags) in &mut written.tags {
        let port = state.objects().by_address(Kind::Port, mac);
        let is_offered = is_open || port.is_some();
        let mut wanted = if is_offered {
            "set:baton"
        } else {
            "set:foreign"
        }
        .to_owned();
        let block = port.and_then(|port| written.blocks.get(&port.node?));
        wanted.extend(block.map(|block| format!(",set:{}", dhcp_pool::tag(*block))));
        if *tags != wanted {
            *tags = wanted;
            // dnsmasq ignores names that begin with a dot, and reads as another user.
            let draft = directory.join(".draft");
            fs::write(&draft, format!("{mac},{tags}\n"))?;
            fs::set_permissions(&draft, Permissions::from_mode(0o644))?;
            fs::rename(&draft, directory.join(if mac == ANY { "any" } else { mac }))?;
        }
    }
    Ok(written)
}

/// Returns the blocks of the machines that boot the ramdisk, and have no lease. There are none
/// unless `baton setup` has described a pool.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn blocks(state: &ClusterState, directory: &Path, former: &Blocks) -> Blocks {
    let booting = Vec::from_iter(state.nodes().filter(|node| Ramdisk::is_booting(node)));
    if booting.is_empty() {
        return Blocks::new();
    }
    let described = fs::read(directory.with_file_name(dhcp_pool::FILE)).unwrap_or_default();
    let Ok(pool) = serde_json::from_slice::<DhcpPool>(&described) else {
        return Blocks::new();
    };
    let leases = Leases::parse(&fs::read_to_string(&pool.leases).unwrap_or_default());
    let needs_address = |node: &_| {
        let ports = nic::ports(state, *node);
        !ports.is_empty() && !ports.iter().any(|(mac, _)| leases.has(mac))
    };
    let nodes = Vec::from_iter(booting.iter().map(|node| node.id).filter(needs_address));
    dhcp_blocks::assign(&pool, &leases, &nodes, former)
}

/// Returns the addresses for which an earlier process has written a file.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn list(directory: &Path) -> io::Result<Written> {
    let mut tags = BTreeMap::from([(ANY.to_owned(), String::new())]);
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().into_string().ok();
        tags.extend(
            name.filter(|name| is_mac(name))
                .map(|mac| (mac, String::new())),
        );
    }
    Ok(Written {
        tags,
        blocks: Blocks::new(),
    })
}
