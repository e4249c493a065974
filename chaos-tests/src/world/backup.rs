//! A backup of the cluster, and a new cluster from it.

use super::options::options;
use super::{World, clock};
use baton_cluster::Cluster;
use baton_engine::EngineRules;
use baton_model::port::cluster::Members;
use std::io::Cursor;
use std::sync::mpsc;

/// How long a backup, or the start of a restored conductor, may take.
const LIMIT_MS: u64 = 10_000;

impl World {
    /// Takes a backup at any running conductor.
    ///
    /// # Errors
    /// No conductor runs, or the backup has failed or timed out.
    pub fn backup(&mut self) -> Result<Vec<u8>, String> {
        let (process, cluster) = self.random_conductor().ok_or("nobody runs")?;
        let (sender, receiver) = mpsc::channel();
        process.spawn(async move {
            let parts = Members::backup(&cluster, false).await;
            drop(sender.send(parts.map(|parts| parts.flatten().collect::<Vec<u8>>())));
        });
        let mut backup = None;
        self.wait(LIMIT_MS, 10, |_| {
            backup = receiver.try_recv().ok();
            backup.is_some()
        });
        let backup = backup.ok_or("the backup was not finished in time")?;
        backup.map_err(|error| error.to_string())
    }

    /// Restores a backup on the first host of a new world, and starts that host's conductor. Then
    /// starts the other conductors.
    ///
    /// # Errors
    /// Why the restore has failed.
    pub fn restore(&mut self, backup: Vec<u8>) -> Result<(), String> {
        let hosts = self.hosts();
        let (first, state) = self.hosts.first_key_value().ok_or("there is no host")?;
        let (first, name) = (*first, format!("conductor-{first}"));
        let options = options(self.net(), &hosts, first, &name, state.disk.clone());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        let restore = async {
            let env = clock::env(self.now, 0, self.randomness.child("restore"));
            Cluster::restore(options, env, &EngineRules, Cursor::new(backup)).await
        };
        let restored = runtime
            .map_err(|error| error.to_string())?
            .block_on(restore);
        restored.map_err(|error| error.to_string())?;
        self.start(first);
        if !self.wait(LIMIT_MS, 10, |world| world.leader().is_some()) {
            return Err("the restored conductor does not lead".to_owned());
        }
        for host in hosts {
            self.start(host);
        }
        Ok(())
    }
}
