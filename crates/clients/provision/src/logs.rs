//! Stores the logs of deploy agents under Ironic's file names: `<node>[_<instance>]_<time>.tar.gz`.

use crate::file_calls;
use crate::objects::{self, Container, ServiceLogin};
use baton_config::Config;
use baton_config::sections::LogsBackend;
use baton_model::env::Clock;
use baton_model::ids::NodeId;
use bytes::Bytes;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Maximum number of log archives in the local directory. Each has 0.1 to 5 MiB.
const FILES_MAX: usize = 1000;

/// The node stays locked during the write. A disk takes the archives of a whole rack in this time.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// The storage for logs: a local directory, and optionally an object store.
pub(crate) struct Logs {
    path: PathBuf,
    /// The container in the object store, and its name.
    container: Option<(Container, PathBuf)>,
    lifetime: Duration,
    clock: Arc<dyn Clock>,
}

impl Logs {
    pub(crate) fn new(
        config: &Config,
        clock: Arc<dyn Clock>,
        swift: Option<ServiceLogin>,
    ) -> Result<Self, String> {
        let agent = &config.agent;
        let name = &agent.deploy_logs_swift_container;
        let container = match agent.deploy_logs_storage_backend {
            LogsBackend::Local => None,
            LogsBackend::Swift => Some(Container::in_swift(swift, name)?),
            LogsBackend::S3 => Some(Container::in_s3(&config.s3, name)?),
        };
        Ok(Self {
            path: agent.deploy_logs_local_path.clone(),
            container: container.map(|container| (container, name.into())),
            lifetime: Duration::from_hours(24) * agent.deploy_logs_swift_days_to_expire,
            clock,
        })
    }

    /// Stores one log archive and returns its location. If the upload to the object store fails,
    /// the archive goes to the local directory, because the logs cannot be collected from the agent
    /// a second time.
    pub(crate) async fn save(
        &self,
        node: NodeId,
        instance: Option<Uuid>,
        archive: Bytes,
    ) -> Result<PathBuf, String> {
        let time = objects::now(&*self.clock);
        let instance = instance.map_or_else(String::new, |instance| format!("_{instance}"));
        let name = format!(
            "{node}{instance}_{}.tar.gz",
            time.strftime("%Y-%m-%d-%H-%M-%S")
        );
        if let Some((container, place)) = &self.container {
            match container
                .put(&name, archive.clone(), time, self.lifetime)
                .await
            {
                Ok(()) => return Ok(place.join(name)),
                Err(error) => {
                    tracing::warn!(%node, error, "the object store did not take the logs of the deploy agent")
                }
            }
        }
        let directory = self.path.clone();
        let written = file_calls::AGENT_LOGS.run(move || write(&directory, &name, &archive));
        match tokio::time::timeout(WRITE_TIMEOUT, written).await {
            Ok(written) => written.map_err(|error| error.to_string()),
            Err(_) => Err(format!("{} does not respond", self.path.display())),
        }
    }
}

/// Writes one archive, and removes the oldest archives beyond `FILES_MAX`.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn write(directory: &Path, name: &str, archive: &[u8]) -> io::Result<PathBuf> {
    fs::create_dir_all(directory)?;
    let path = directory.join(name);
    // Only the file's owner can read it, because logs can contain user data.
    let mut options = fs::OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    options.open(&path)?.write_all(archive)?;
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().ends_with(".tar.gz") {
            files.push((entry.metadata()?.modified()?, entry.path()));
        }
    }
    files.sort();
    let over = files.len().saturating_sub(FILES_MAX);
    for (_, oldest) in files.into_iter().take(over) {
        fs::remove_file(oldest)?;
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::env::Mono;
    use baton_model::ids::WallMs;

    struct FixedClock;

    impl Clock for FixedClock {
        fn now(&self) -> Mono {
            Mono(0)
        }

        fn wall(&self) -> WallMs {
            WallMs(1_800_000_000_000)
        }
    }

    #[tokio::test]
    async fn a_file_is_named_by_node_instance_and_time() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::default();
        config.agent.deploy_logs_local_path = dir.path().join("deploy");
        let logs = Logs::new(&config, Arc::new(FixedClock), None).unwrap();
        let instance = Some(Uuid::from_u128(2));
        let file = logs
            .save(NodeId(Uuid::from_u128(1)), instance, "x".into())
            .await
            .unwrap();
        assert!(file.ends_with(
            "00000000-0000-0000-0000-000000000001_00000000-0000-0000-0000-000000000002_2027-01-15-08-00-00.tar.gz"
        ));
        assert_eq!(fs::read(file).unwrap(), b"x");
    }
}
