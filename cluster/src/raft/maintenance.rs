//! Background work on a member's own store: the migration to the value file, and returning and
//! reserving disk space. Each step is short, and the writes of the cluster run between the steps.

use super::core::Raft;
use super::log_store::LogStore;
use super::usage::Usage;
use crate::health::Health;
use crate::kv::Store;
use crate::kv::safety_copy::FREE_BYTES_MIN;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often an idle store is checked. Its reserved space has to keep up with its growth.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The pause between two steps, which is about as long as a step.
const PAUSE: Duration = Duration::from_millis(5);

/// The migration needs this many times the size of the fields: a small one takes up to twice its
/// size in the value file, and sled grows while its pages are rewritten.
const MIGRATION_FACTOR: u64 = 4;

/// Runs until Raft or the store stops. It uses Raft only to reach the state machine.
pub(crate) async fn run(
    raft: Raft,
    store: Store,
    log: LogStore,
    usage: Arc<Usage>,
    health: Arc<Health>,
) -> Option<()> {
    let maintain = async {
        loop {
            let has_more = store
                .maintain(usage.bytes() + log.bytes() as u64)
                .await
                .ok()?;
            if !has_more {
                let floor_bytes = store.disk_use().unreserved_bytes + FREE_BYTES_MIN;
                health.update_storage(|storage| storage.floor_bytes = floor_bytes);
            }
            sleep(if has_more { PAUSE } else { CHECK_EVERY }).await;
        }
    };
    // Concurrently, because the migration waits while a snapshot is installed and the store grows.
    tokio::select! {
        biased;
        stopped = maintain => stopped,
        stopped = migrate(&raft, &store) => stopped,
    }
}

async fn migrate(raft: &Raft, store: &Store) -> Option<()> {
    let mut has_warned = false;
    loop {
        sleep(CHECK_EVERY).await;
        let bytes = raft
            .with_state_machine(|machine| Box::pin(std::future::ready(machine.unmigrated_bytes())));
        let bytes = bytes.await.ok()?;
        if bytes == 0 {
            continue;
        }
        let needed_bytes = MIGRATION_FACTOR * bytes + store.disk_use().unreserved_bytes;
        if store.free_bytes() >= needed_bytes {
            let step = || raft.with_state_machine(|machine| Box::pin(machine.migrate_some()));
            while step().await.ok()?.ok()? {
                sleep(PAUSE).await;
            }
            tracing::info!(bytes, "moved large records to the value file");
        } else if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                needed_bytes,
                "large records stay in memory until the disk has enough free space to move them"
            );
        }
    }
}
