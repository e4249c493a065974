//! Load as a fault: many edits of one node, large values, and a limit on memory.

use super::{Injected, Injector};
use crate::blackbox::history::Ms;
use crate::blackbox::member::DISK_MIB;
use crate::blackbox::world::pause;
use crate::blackbox::{probes, shell};
use anyhow::Context as _;
use futures_util::future::join_all;
use serde_json::json;
use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

/// The node that gets the edits. It has no machine.
pub(in crate::blackbox) const EDITED_NODE: &str = "edited";
/// The size of a large value: close to the most that the API accepts.
const LARGE_BYTES: usize = 500 << 10;
/// The address space in which a conductor must survive all permitted requests.
const MEMORY_BYTES: u64 = 3 << 30;
/// More edits than the Raft log keeps by their number alone.
const EDITS_OF_A_FULL_LOG: u64 = 3100;
/// Fewer edits prove nothing: version 0.3.0 runs out of memory after about 930.
const EDITS_MIN: u64 = 1000;
/// The time limit for the edits. A single unoptimised member takes about five a second.
const FULL_LOG_LIMIT_MS: Ms = 400_000;
/// The size of a disk on which these edits fit several times. A tmpfs takes only what is used.
const LARGE_DISK_MIB: u64 = 6 << 10;
/// Concurrent writers, so that the round trip does not set the rate.
const WRITERS: usize = 2;
/// The timeout of an edit. It is short, so that a stuck edit does not end the load.
const EDIT_TIMEOUT: Duration = Duration::from_secs(3);

async fn resize(disk: &Path, mib: u64) -> anyhow::Result<()> {
    // Without the old options, whose user id is not valid in a user namespace.
    let mount = "mount --options-mode ignore -o remount";
    shell::run(&format!("{mount},size={mib}m {}", disk.display())).await?;
    Ok(())
}

impl Injector<'_> {
    /// Writes values of `bytes` through a healthy member, until `count` are acknowledged or `limit`
    /// has passed. Returns how many were acknowledged.
    pub(super) async fn edit(&self, bytes: usize, count: u64, limit: Ms) -> u64 {
        let (world, done) = (self.world, Cell::new(0));
        let (member, end) = (world.member(self.helper()), world.now() + limit);
        let path = format!("/v1/nodes/{EDITED_NODE}");
        // Random, so that compression cannot make it small.
        let mut rng = self.rng.child("value");
        let words = (0..bytes / 16).map(|_| format!("{:016x}", rng.bits()));
        let text: String = words.collect();
        let write = async |writer: usize| {
            while done.get() < count && world.now() < end {
                let value = format!("{writer} {} {text}", done.get());
                let patch = json!([{"op": "add", "path": "/instance_info/note", "value": value}]);
                match member.api("PATCH", &path, &patch, EDIT_TIMEOUT).await {
                    Ok((200, _)) => done.set(done.get() + 1),
                    _ => pause(100).await,
                }
            }
        };
        join_all((0..WRITERS).map(&write)).await;
        done.get()
    }

    /// Writes large values as fast as the cluster takes them, for `limit` at most. Fails if it
    /// took fewer than `needed`.
    pub(super) async fn large_values(&self, needed: u64, limit: Ms) -> anyhow::Result<Injected> {
        for member in &self.world.members {
            resize(&member.data(), LARGE_DISK_MIB).await?;
        }
        let edits = async { Ok(self.edit(LARGE_BYTES, EDITS_OF_A_FULL_LOG, limit).await) };
        let count = probes::during(self.world, &[], edits).await?;
        for member in &self.world.members {
            let disk = member.data();
            let used = shell::run(&format!("df -m --output=used {}", disk.display())).await?;
            let used: u64 = used.lines().last().context("no size")?.trim().parse()?;
            // Small again, so that it can be filled. The store is copied at a start, and may grow.
            resize(&disk, DISK_MIB + 3 * used).await?;
        }
        anyhow::ensure!(
            count >= needed,
            "only {count} of {needed} edits were accepted"
        );
        Ok(Injected::Yes(format!("{count} edits")))
    }

    /// Limits the address space of each member until its next start, and fills the Raft log with
    /// large values.
    pub(super) async fn memory_limit(&self) -> anyhow::Result<Injected> {
        for member in &self.world.members {
            let id = member.id()?;
            shell::run(&format!("prlimit --pid {id} --core=0 --as={MEMORY_BYTES}")).await?;
        }
        self.large_values(EDITS_MIN, FULL_LOG_LIMIT_MS).await
    }
}
