//! Tells dnsmasq which machines are baton's, so that it offers no boot file to others.
//!
//! dnsmasq reads each file of its `dhcp-hostsdir` when it changes, and then prefers the new line.
//! It does not forget the line of a deleted file, so a machine is withdrawn with another tag.

use super::Inner;
use baton_model::machine::is_mac;
use baton_model::object::Kind;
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

/// Whether each MAC address is offered a boot file, as far as that has been written.
type Written = BTreeMap<String, Option<bool>>;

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
            written.entry(mac.to_owned()).or_default();
        }
    }
    for (mac, is_offered) in &mut written {
        let wanted = is_open || state.objects().by_address(Kind::Port, mac).is_some();
        if is_offered.replace(wanted) != Some(wanted) {
            let tag = if wanted { "baton" } else { "foreign" };
            // dnsmasq ignores names that begin with a dot, and reads as another user.
            let draft = directory.join(".draft");
            fs::write(&draft, format!("{mac},set:{tag}\n"))?;
            fs::set_permissions(&draft, Permissions::from_mode(0o644))?;
            fs::rename(&draft, directory.join(if mac == ANY { "any" } else { mac }))?;
        }
    }
    Ok(written)
}

/// Returns the addresses for which an earlier process has written a file.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn list(directory: &Path) -> io::Result<Written> {
    let mut found = Written::from([(ANY.to_owned(), None)]);
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().into_string().ok();
        found.extend(name.filter(|name| is_mac(name)).map(|mac| (mac, None)));
    }
    Ok(found)
}
