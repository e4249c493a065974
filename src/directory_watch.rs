//! Finds a directory of the conductor whose file system hangs, so that `baton status` can name it.

use baton_cluster::Cluster;
use baton_config::Config;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(5);

/// A network file system responds within milliseconds, or within seconds when it is overloaded.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The path is part of each health report, which must fit into a small packet.
const PATH_CHARS_MAX: usize = 100;

/// Checks the directories one after another, until the sender of `config` is dropped. So a hung
/// directory blocks only one thread.
#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
pub(crate) async fn run(cluster: Cluster, config: watch::Receiver<Arc<Config>>) {
    while config.has_changed().is_ok() {
        let directories = directories(&config.borrow());
        for path in directories {
            let name = path
                .to_string_lossy()
                .chars()
                .take(PATH_CHARS_MAX)
                .collect();
            // No cache answers `statvfs`. An error is a response too. The work that needs the
            // directory reports it.
            let mut probe = tokio::task::spawn_blocking(move || rustix::fs::statvfs(path).is_ok());
            if timeout(TIMEOUT, &mut probe).await.is_err() {
                cluster.set_hung_directory(Some(name));
                probe.await.ok();
                cluster.set_hung_directory(None);
            }
        }
        sleep(INTERVAL).await;
    }
}

fn directories(config: &Config) -> Vec<PathBuf> {
    let images = config.image_directory();
    let all = [
        Some(&*images),
        config.cluster.backup_directory.as_deref(),
        config.log.audit_file.as_deref().and_then(Path::parent),
        Some(&*config.agent.deploy_logs_local_path),
    ];
    all.into_iter().flatten().map(Path::to_owned).collect()
}
