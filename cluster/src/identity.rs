//! The identity of this conductor (its cluster id, conductor id and host name) as stored in its
//! data directory, and the lock that keeps a second process out of that directory.
//!
//! The directory contains:
//!
//! - `LOCK`: locked while a process runs
//! - `member.json`: the identity, the number of starts, and the anchor. The anchor is a number that
//!   is also written into the store, to show that the two belong together.
//! - `seat.json`: a random number, generated before a cluster is founded, that distinguishes this
//!   directory from a replacement
//! - `peers.json`: the cluster id and the last known member addresses; survives a damaged store
//! - `left.json`: shows that the conductor has left its cluster, and must not join by itself
//! - `store/`: the Raft log and the replicated state
//! - `damaged-…/`: an unusable store, with its identity
//!
//! Invariant: a conductor never votes if its store is missing, damaged or outdated, or belongs to
//! another identity. Its stored Raft vote could be lost in these cases, so it could vote twice in
//! one term. When the other members are able to supply the data again, store and identity are moved
//! aside, and the conductor joins as a new member.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use crate::codec::peer::Founder;
use crate::kv::safety_copy::sync_dir;
use crate::raft::types::RaftId;
use baton_model::ids::{ConductorId, StartCount, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use uuid::Uuid;

/// The format of `member.json`.
const FORMAT: u32 = 1;

/// Attempts to take the lock. They take half a second in total, which gives a previous process time
/// to finish exiting.
const LOCK_ATTEMPTS: u32 = 25;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// The file mode of a data directory. Only its owner has access, because it holds the passwords of
/// all BMCs.
const PRIVATE: u32 = 0o700;

const LOCK_FILE: &str = "LOCK";
/// The file that a data directory has once it belongs to a cluster.
pub const IDENTITY_FILE: &str = "member.json";
const STORE_DIR: &str = "store";
/// The directory of the safety copy, a copy of the store that is made before the store is opened.
/// The copy is left behind if the process is killed during that start; see
/// [`crate::kv::safety_copy`].
const COPY_DIR: &str = "store.before";
/// See [`crate::kv::values`].
const VALUES_FILE: &str = "values";
const SEAT_FILE: &str = "seat.json";
const PEERS_FILE: &str = "peers.json";
/// The file that keeps a conductor without an identity from joining or founding a cluster at its
/// start. It is separate from the old data, which operators delete.
pub const LEFT_FILE: &str = "left.json";

/// The directory name prefix for the data of a conductor that has left its cluster.
pub const LEFT: &str = "left";

/// The content of `member.json`. Earlier versions of baton reject unknown fields. So a new field
/// must be left out of the file while it has its default value, as `founders` and `retired` are.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// The value of [`FORMAT`] at the time the file was written.
    pub format: u32,
    /// The cluster.
    pub cluster: Uuid,
    /// The id of this conductor. It is never reused, not even for the same host after a disk loss.
    pub conductor: ConductorId,
    /// The host name at the time the identity was created.
    pub host_name: String,
    /// How often the conductor was started.
    pub starts: StartCount,
    /// A number that is also written into the store. A mismatch shows that the store was emptied or
    /// replaced.
    pub anchor: u64,
    /// The initial members of the cluster, if this conductor was one of them and they created the
    /// cluster together.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub founders: BTreeMap<RaftId, Founder>,
    /// Set if this member must no longer participate in Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired: Option<Retired>,
}

/// The reason why a member must no longer vote or lead, even after restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retired {
    /// The data directory was restored from an old copy, and lacks data that this conductor has
    /// already acknowledged to its peers. The conductor gets the current data from the peers.
    Outdated,
    /// The leader's Raft log lacks entries that this member had applied. These entries might exist
    /// nowhere else, so an operator must decide what to do with this member's data.
    Overruled,
}

/// The cluster that a data directory belonged to, and the last known addresses of its members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownPeers {
    /// The cluster.
    pub cluster: Uuid,
    /// `host:port` of every other member.
    pub addresses: Vec<String>,
}

impl Identity {
    /// A new identity, not yet started.
    #[must_use]
    pub fn new(cluster: Uuid, conductor: ConductorId, host_name: &str, anchor: u64) -> Self {
        Self {
            format: FORMAT,
            cluster,
            conductor,
            host_name: host_name.to_owned(),
            starts: StartCount(0),
            anchor,
            founders: BTreeMap::new(),
            retired: None,
        }
    }
}

/// What is wrong with a data directory.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process holds the lock of the directory.
    #[error(
        "the data directory {} is in use by another process; stop it, or give this conductor a directory of its own",
        dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// An I/O operation failed.
    #[error("could not {attempt} in the data directory {}", dir.display())]
    Io {
        /// The operation that failed.
        attempt: &'static str,
        /// The directory.
        dir: PathBuf,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// A file is corrupt or has an unknown format.
    #[error("{} is unreadable: {detail}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        detail: String,
    },
}

/// A data directory, locked for this process.
#[derive(Debug)]
pub struct DataDir {
    dir: PathBuf,
    /// The open lock file. Closing the file releases the lock, even when the process is killed.
    _lock: File,
}

impl DataDir {
    /// Creates the directory if need be and takes its lock.
    ///
    /// # Errors
    /// [`IdentityError::InUse`] if another process has it.
    pub fn lock(dir: &Path) -> Result<Self, IdentityError> {
        let failed = |attempt| {
            move |source| IdentityError::Io {
                attempt,
                dir: dir.to_owned(),
                source,
            }
        };
        DirBuilder::new()
            .recursive(true)
            .mode(PRIVATE)
            .create(dir)
            .map_err(failed("create a directory"))?;
        keep_private(dir);
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(dir.join(LOCK_FILE))
            .or_else(|error| match error.kind() {
                io::ErrorKind::ReadOnlyFilesystem => File::open(dir.join(LOCK_FILE)).or(Err(error)),
                _ => Err(error),
            })
            .map_err(failed("open the lock file"))?;
        let mut taken = lock.try_lock();
        for _ in 1..LOCK_ATTEMPTS {
            if !matches!(taken, Err(TryLockError::WouldBlock)) {
                break;
            }
            std::thread::park_timeout(LOCK_PAUSE);
            taken = lock.try_lock();
        }
        match taken {
            Ok(()) => Ok(Self {
                dir: dir.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => Err(IdentityError::InUse {
                dir: dir.to_owned(),
            }),
            Err(TryLockError::Error(source)) => Err(failed("take the lock")(source)),
        }
    }

    /// Where the store is.
    #[must_use]
    pub fn store(&self) -> PathBuf {
        self.dir.join(STORE_DIR)
    }

    pub(crate) fn values(&self) -> PathBuf {
        self.dir.join(VALUES_FILE)
    }

    fn io(&self, attempt: &'static str) -> impl FnOnce(io::Error) -> IdentityError + '_ {
        move |source| IdentityError::Io {
            attempt,
            dir: self.dir.clone(),
            source,
        }
    }

    /// The identity, if the directory has one.
    ///
    /// # Errors
    /// [`IdentityError::Unreadable`] if the file is not ours or damaged.
    pub fn read(&self) -> Result<Option<Identity>, IdentityError> {
        let path = self.dir.join(IDENTITY_FILE);
        let found: Option<Identity> = self.read_json(IDENTITY_FILE, "read member.json")?;
        let Some(identity) = found else {
            return Ok(None);
        };
        if identity.format == FORMAT {
            Ok(Some(identity))
        } else {
            Err(IdentityError::Unreadable {
                path,
                detail: format!(
                    "it has format {}, this baton reads format {FORMAT}",
                    identity.format
                ),
            })
        }
    }

    /// Writes the identity durably and atomically.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn write(&self, identity: &Identity) -> Result<(), IdentityError> {
        match fs::remove_file(self.dir.join(LEFT_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(self.io("remove left.json")(error));
            }
            Ok(()) | Err(_) => {}
        }
        self.write_json(IDENTITY_FILE, "write member.json", identity)
    }

    fn write_json(
        &self,
        name: &str,
        attempt: &'static str,
        value: &impl Serialize,
    ) -> Result<(), IdentityError> {
        let text = serde_json::to_vec_pretty(value)
            .map_err(|error| self.io(attempt)(io::Error::new(io::ErrorKind::InvalidData, error)))?;
        let draft = self.dir.join(format!("{name}.new"));
        let mut file = File::create(&draft).map_err(self.io(attempt))?;
        file.write_all(&text)
            .and_then(|()| file.sync_all())
            .and_then(|()| fs::rename(&draft, self.dir.join(name)))
            .map_err(self.io(attempt))?;
        self.sync()
    }

    /// Returns the random number that distinguishes this data directory from a new one that
    /// replaces it, for example after a disk loss. The first call creates the number with
    /// `generate`.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn seat(&self, generate: impl FnOnce() -> u64) -> Result<u64, IdentityError> {
        if let Some(seat) = self.read_json(SEAT_FILE, "read seat.json")? {
            return Ok(seat);
        }
        let seat = generate();
        self.write_json(SEAT_FILE, "write seat.json", &seat)?;
        Ok(seat)
    }

    /// Returns the last known addresses of the other members.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn peers(&self) -> Result<Option<KnownPeers>, IdentityError> {
        self.read_json(PEERS_FILE, "read peers.json")
    }

    /// Stores the addresses of the other members.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn set_peers(&self, peers: &KnownPeers) -> Result<(), IdentityError> {
        self.write_json(PEERS_FILE, "write peers.json", peers)
    }

    fn read_json<T: serde::de::DeserializeOwned>(
        &self,
        name: &str,
        attempt: &'static str,
    ) -> Result<Option<T>, IdentityError> {
        let path = self.dir.join(name);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(self.io(attempt)(error)),
        };
        serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|error| IdentityError::Unreadable {
                path,
                detail: error.to_string(),
            })
    }

    fn sync(&self) -> Result<(), IdentityError> {
        sync_dir(&self.dir).map_err(|error| self.io("sync")(io::Error::other(error)))
    }

    /// Whether there is a store, or a safety copy that the next start would restore.
    ///
    /// # Errors
    /// [`IdentityError::Io`] if the check fails.
    pub fn has_store(&self) -> Result<bool, IdentityError> {
        for name in [STORE_DIR, COPY_DIR] {
            let found = self.dir.join(name).try_exists();
            if found.map_err(self.io("look for a store"))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Moves the store and its identity into a new subdirectory whose name starts with `prefix`,
    /// and returns its path. Nothing is deleted.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn set_aside(&self, prefix: &str, now: WallMs) -> Result<PathBuf, IdentityError> {
        if prefix == LEFT {
            self.write_json(LEFT_FILE, "write left.json", &now)?;
        }
        let aside = (0_u32..)
            .map(|n| match n {
                0 => self.dir.join(format!("{prefix}-{now}")),
                n => self.dir.join(format!("{prefix}-{now}-{n}")),
            })
            .find(|path| !path.exists())
            .unwrap_or_else(|| self.dir.join(prefix));
        fs::create_dir(&aside).map_err(self.io("create a directory"))?;
        // Move `peers.json` only if the conductor has left the cluster. After damage to the store,
        // the file stays, because its addresses are needed to rejoin.
        let also = (prefix == LEFT).then_some(PEERS_FILE);
        // Move the safety copy (`COPY_DIR`) first. Otherwise, if the process died between two
        // moves, the copy could stay behind, and the next start would restore the old store from
        // it.
        for name in [COPY_DIR, IDENTITY_FILE, STORE_DIR, VALUES_FILE, SEAT_FILE]
            .into_iter()
            .chain(also)
        {
            match fs::rename(self.dir.join(name), aside.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(self.io("move a store aside")(error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        self.sync()?;
        Ok(aside)
    }
}

/// Removes the permissions of the group and of other users from a data directory. A failure is only
/// logged, because the directory might be on a file system without permissions, or belong to root.
fn keep_private(dir: &Path) {
    let mode = match fs::metadata(dir) {
        Ok(metadata) => metadata.permissions().mode() & 0o777,
        Err(_) => return,
    };
    if mode & !PRIVATE == 0 {
        return;
    }
    let (dir_name, was) = (dir.display(), format!("{mode:o}"));
    match fs::set_permissions(dir, Permissions::from_mode(mode & PRIVATE)) {
        Ok(()) => tracing::warn!(
            dir = %dir_name, was,
            "other users could read the data directory, which contains BMC passwords; removed their permissions"
        ),
        Err(error) => tracing::warn!(
            dir = %dir_name, was, %error,
            "other users can read the data directory, which contains BMC passwords; could not remove their \
             permissions. Run `chmod 700` on it as its owner"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_is_closed_to_other_users() {
        let root = tempfile::tempdir().unwrap();
        let (new, old) = (root.path().join("new"), root.path().join("old"));
        fs::create_dir(&old).unwrap();
        fs::set_permissions(&old, Permissions::from_mode(0o755)).unwrap();
        for dir in [new, old] {
            let _data = DataDir::lock(&dir).unwrap();
            let mode = fs::metadata(&dir).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o700, "{}", dir.display());
        }
    }

    #[test]
    fn a_second_process_on_a_data_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDir::lock(dir.path()).unwrap();
        let error = DataDir::lock(dir.path()).unwrap_err();
        assert!(matches!(error, IdentityError::InUse { .. }));
        drop(first);
        DataDir::lock(dir.path()).unwrap();
    }

    #[test]
    fn an_identity_is_read_as_written() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::lock(dir.path()).unwrap();
        assert_eq!(data.read().unwrap(), None);
        let identity = Identity::new(Uuid::from_u128(7), ConductorId(3), "c3", 99);
        data.write(&identity).unwrap();
        assert_eq!(data.read().unwrap(), Some(identity));
    }

    #[test]
    fn a_store_set_aside_takes_its_identity_with_it() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::lock(dir.path()).unwrap();
        let identity = Identity::new(Uuid::from_u128(7), ConductorId(3), "c3", 99);
        for _ in 0..2 {
            data.write(&identity).unwrap();
            fs::create_dir(data.store()).unwrap();
            fs::create_dir(dir.path().join("store.before")).unwrap();
            let aside = data.set_aside("damaged", WallMs(5)).unwrap();
            assert!(aside.join("store").exists() && aside.join("member.json").exists());
            assert_eq!(data.read().unwrap(), None);
            assert!(!data.has_store().unwrap());
        }
    }

    #[test]
    fn a_seat_is_drawn_once_and_anew_in_a_new_directory() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::lock(dir.path()).unwrap();
        assert_eq!(data.seat(|| 5).unwrap(), 5);
        assert_eq!(data.seat(|| 6).unwrap(), 5);
        data.set_aside("damaged", WallMs(5)).unwrap();
        assert_eq!(data.seat(|| 7).unwrap(), 7);
    }

    #[test]
    fn a_damaged_identity_is_an_error_that_names_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::lock(dir.path()).unwrap();
        fs::write(dir.path().join("member.json"), "{").unwrap();
        assert!(data.read().unwrap_err().to_string().contains("member.json"));
    }
}
