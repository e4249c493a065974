//! Runs openraft's own storage conformance suite on both storage engines: sled and the in-memory
//! disk.

use baton_cluster::keys::Keys;
use baton_cluster::kv::Engine;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::kv::sled::SledEngine;
use baton_cluster::kv::writer::{FatalSender, Opening};
use baton_cluster::raft::log_store::{self, LogStore};
use baton_cluster::raft::records;
use baton_cluster::raft::state_machine::StateMachine;
use baton_cluster::raft::types::{Runtime, TypeConfig};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

fn build(engine: Box<dyn Engine>, simulated: bool) -> (LogStore, StateMachine) {
    let mut opening = Opening::new(engine, MemDisk::default().device(), Keys::default());
    let log = log_store::load(&mut opening).unwrap();
    let state = records::load(&mut opening).unwrap();
    let store = if simulated {
        opening.start_simulated(FatalSender::new(), MemDisk::default())
    } else {
        opening.start(FatalSender::new()).unwrap()
    };
    let machine = StateMachine::new(state, store.clone(), Vec::new());
    (LogStore::new(log, store), machine)
}

struct OnSled;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnSled {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let engine = SledEngine::open(&dir.path().join("store")).unwrap();
        let (log, machine) = build(Box::new(engine), false);
        Ok((dir, log, machine))
    }
}

struct InMemory {
    simulated: bool,
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, ()> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        let (log, machine) = build(Box::new(MemDisk::default().attach()), self.simulated);
        Ok(((), log, machine))
    }
}

fn seeded<F: Future>(test: F) -> impl Future<Output = F::Output> {
    Runtime::scope(7, Box::pin(test))
}

#[tokio::test]
#[ignore = "slow"]
async fn sled_passes_openrafts_storage_suite() {
    seeded(Suite::test_all(OnSled)).await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn memory_passes_openrafts_storage_suite() {
    seeded(Suite::test_all(InMemory { simulated: false }))
        .await
        .unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn memory_without_a_thread_passes_openrafts_storage_suite() {
    seeded(Suite::test_all(InMemory { simulated: true }))
        .await
        .unwrap();
}
