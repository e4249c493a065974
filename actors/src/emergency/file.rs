//! The file that keeps pending power-offs through a restart. It exists only while there are any.

use super::spare::Spare;
use crate::pending_offs::PendingOffs;
use baton_config::resources::runtime_directory;
use baton_model::port::emergency::PendingOff;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

const NAME: &str = "emergency-off.json";

/// The file in the data directory that shows that the last run has stored all its power-offs.
pub(super) const CLEAN_SHUTDOWN: &str = "clean-shutdown";

/// How long a power-off waits for the disk. A working disk needs milliseconds.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The locks order the writes, and let a hung disk block only one thread.
pub(super) struct PendingFile {
    directory: Arc<Mutex<PathBuf>>,
    /// A copy for a disk that is read-only or hangs. It outlasts the process, but no reboot.
    in_memory: Option<Arc<Mutex<Spare>>>,
}

impl PendingFile {
    /// Adds the content of the file to `pending`. An unreadable file does not prevent the start,
    /// because the cluster may need this conductor's vote.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub(super) fn load(directory: &Path, pending: &PendingOffs) -> Self {
        let on_disk = Spare::in_directory(directory);
        let in_memory = runtime_directory().as_deref().map(Spare::in_directory);
        let usual =
            fs::read(directory.join(NAME)).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let spares = [&on_disk].into_iter().chain(&in_memory).map(Spare::load);
        for offs in [usual].into_iter().chain(spares) {
            match offs {
                Ok(offs) if offs.is_empty() => {}
                Ok(offs) => pending.add(offs),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => tracing::error!(
                    %error,
                    directory = %directory.display(),
                    "could not read which machines were switched off without a majority; power sync may start them"
                ),
            }
        }
        if let Err(error) = on_disk.reserve() {
            tracing::warn!(%error, "could not reserve disk space for an emergency power-off");
        }
        Self {
            directory: Arc::new(directory.to_owned().into()),
            in_memory: in_memory.map(|spare| Arc::new(spare.into())),
        }
    }

    /// Creates [`CLEAN_SHUTDOWN`]. It needs no sync: a host that loses it has not shut down.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
    )]
    pub(super) async fn mark_clean(&self, pending: &PendingOffs) -> io::Result<()> {
        store(&self.directory, pending, |directory, _| {
            fs::write(directory.join(CLEAN_SHUTDOWN), "")
        })
        .await
    }

    /// Stores the power-offs atomically and durably.
    pub(super) async fn save(&self, pending: &PendingOffs) -> io::Result<()> {
        if let Some(spare) = &self.in_memory {
            let copied = store(spare, pending, |spare, offs| match offs {
                [] => spare.clear(),
                offs => spare.add(offs),
            });
            // Only the disk decides whether the power-offs are safe.
            drop(copied.await);
        }
        let stored = store(&self.directory, pending, |directory, offs| {
            let spare = Spare::in_directory(directory);
            if write(directory, offs).is_err() {
                return spare.add(offs);
            }
            // The usual file has all power-offs, and the commit discards outdated ones.
            if let Err(error) = spare.clear() {
                tracing::warn!(%error, "could not empty the spare file for emergency power-offs");
            }
            Ok(())
        });
        stored.await
    }
}

/// Runs `write` with the newest power-offs on a thread that may block.
async fn store<P: Send + 'static>(
    place: &Arc<Mutex<P>>,
    pending: &PendingOffs,
    write: fn(&P, &[PendingOff]) -> io::Result<()>,
) -> io::Result<()> {
    let stored = async {
        let place = place.clone().lock_owned().await;
        let offs = pending.list();
        tokio::task::spawn_blocking(move || write(&place, &offs)).await?
    };
    tokio::time::timeout(SAVE_TIMEOUT, stored).await?
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn write(directory: &Path, offs: &[PendingOff]) -> io::Result<()> {
    let path = directory.join(NAME);
    if !offs.is_empty() {
        let draft = path.with_extension("json.new");
        let mut file = File::create(&draft)?;
        file.write_all(&serde_json::to_vec(offs)?)?;
        file.sync_all()?;
        fs::rename(draft, path)?;
    } else if path.exists() {
        fs::remove_file(path)?;
    }
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unreadable_spare_file_does_not_fail_a_write_of_the_usual_file() {
        let (directory, pending) = (tempfile::tempdir().unwrap(), PendingOffs::default());
        fs::create_dir(directory.path().join("emergency-off.spare")).unwrap();
        let file = PendingFile::load(directory.path(), &pending);
        file.save(&pending).await.unwrap();
    }
}
