//! The file that keeps pending power-offs through a restart. It exists only while there are any.

use super::spare::Spare;
use crate::pending_offs::PendingOffs;
use baton_config::resources::runtime_directory;
use baton_engine::emergency::PendingOff;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

const NAME: &str = "emergency-off.json";

/// How long a power-off waits for the disk. A working disk needs milliseconds.
const SAVE_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct PendingFile {
    /// The lock orders the writes, and lets a hung disk block only one thread.
    places: Arc<Mutex<Places>>,
}

struct Places {
    directory: PathBuf,
    /// For a full disk.
    on_disk: Spare,
    /// For a read-only disk. It outlasts the process, but no reboot.
    in_memory: Option<Spare>,
}

impl Places {
    fn spares(&self) -> impl Iterator<Item = &Spare> {
        [&self.on_disk].into_iter().chain(&self.in_memory)
    }

    fn store(&self, offs: &[PendingOff]) -> io::Result<()> {
        if write(&self.directory, offs).is_ok() {
            return self.spares().try_for_each(Spare::clear);
        }
        self.on_disk.add(offs).inspect_err(|_| {
            // The caller reports the first error in any case.
            drop(self.in_memory.as_ref().map(|spare| spare.add(offs)));
        })
    }
}

impl PendingFile {
    /// Adds the content of the file to `pending`. An unreadable file does not prevent the start,
    /// because the cluster may need this conductor's vote.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub(super) fn load(directory: &Path, pending: &PendingOffs) -> Self {
        let path = directory.join(NAME);
        match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(offs) => pending.add(offs),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => tracing::error!(
                %error,
                file = %path.display(),
                "could not read which machines were switched off without a majority; power sync may start them"
            ),
        }
        let places = Places {
            directory: directory.to_owned(),
            on_disk: Spare::in_directory(directory),
            in_memory: runtime_directory().as_deref().map(Spare::in_directory),
        };
        for offs in places
            .spares()
            .map(Spare::load)
            .filter(|offs| !offs.is_empty())
        {
            pending.add(offs.into_values().collect());
        }
        if let Err(error) = places.on_disk.reserve() {
            tracing::warn!(%error, "could not reserve disk space for an emergency power-off");
        }
        let places = Arc::new(Mutex::new(places));
        Self { places }
    }

    /// Stores the power-offs atomically and durably.
    pub(super) async fn save(&self, pending: &PendingOffs) -> io::Result<()> {
        let saved = async {
            let places = self.places.clone().lock_owned().await;
            let offs = pending.list();
            tokio::task::spawn_blocking(move || places.store(&offs)).await?
        };
        tokio::time::timeout(SAVE_TIMEOUT, saved).await?
    }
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
