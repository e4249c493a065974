//! Root writes as the owner of the data directory, and keeps its own rights.
//!
//! So the service of that user can read all that `sudo baton run` has written. And a container that
//! runs as root still reads its configuration and binds its ports, whoever owns its volume.

use baton_terminal::output;
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{
    CapabilitySet, capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid,
};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// What it takes to become another user, and to read root's files then.
const NEEDED: CapabilitySet = CapabilitySet::SETUID
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::DAC_OVERRIDE);

/// Makes root act as the owner of `data`. Linux keeps the user for each thread, so the process must
/// have only one.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]
pub(crate) fn adopt(data: &Path) -> std::io::Result<()> {
    let Some(owner) = data.metadata().ok().filter(|owner| owner.uid() != 0) else {
        return Ok(());
    };
    if !geteuid().is_root() {
        return Ok(());
    }
    let (rights, user, data) = (capabilities(None)?, owner.uid(), data.display());
    // In a user namespace, the owner can have no id.
    let has_switched = rights.effective.contains(NEEDED)
        && set_thread_res_gid(None, Gid::from_raw(owner.gid()), None).is_ok()
        && set_thread_res_uid(None, Uid::from_raw(user), None).is_ok();
    if !has_switched {
        output::warn(&format!(
            "writing as root in {data}, so its owner, the user with id {user}, cannot read the data"
        ));
        return Ok(());
    }
    output::warn(&format!(
        "writing as the user with id {user}, who owns {data}"
    ));
    // The change of the effective user has cleared them.
    Ok(set_capabilities(None, rights)?)
}
