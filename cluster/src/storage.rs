//! Opens a member's storage: the directory lock, the identity (cluster id and conductor id) and the
//! store with the Raft log and state. The identity is written last, so after a crash the storage
//! either has no identity or is complete.

use crate::codec::peer::Founder;
use crate::error::ClusterError;
use crate::identity::{DataDir, Identity, IdentityError, KnownPeers, Retired};
use crate::keys::Keys;
use crate::kv::device::FileDevice;
use crate::kv::mem::MemDisk;
use crate::kv::memory_copy::MemoryCopy;
use crate::kv::safety_copy::SafetyCopy;
use crate::kv::sled::SledEngine;
use crate::kv::writer::{FatalSender, Opening};
use crate::kv::{KvError, Store, failed, values};
use crate::options::{Options, Storage};
use crate::raft::types::{LogId, Member, Membership, RaftId, StoredMembership};
use crate::raft::{log_store, records};
use baton_model::env::Env;
use baton_model::ids::ConductorId;
use baton_model::state::ClusterState;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use uuid::Uuid;

/// With less free space, a start frees the unused blocks of the value file before it writes new
/// ones. Otherwise that happens in the background: a conductor needs many seconds to write as much.
const LOW_SPACE_BYTES: u64 = 1 << 30;

/// The initial content of a store that is restored from a backup.
pub(crate) struct Base {
    pub(crate) last_applied: LogId,
    pub(crate) members: BTreeMap<RaftId, Member>,
    pub(crate) state: ClusterState,
}

/// The identity to give to a storage that has none.
#[derive(Clone, Debug)]
pub(crate) struct NewIdentity {
    pub(crate) cluster: Uuid,
    pub(crate) conductor: ConductorId,
    /// The initial members of the cluster, if this conductor is one of them. See
    /// [`Identity::founders`].
    pub(crate) founders: BTreeMap<RaftId, Founder>,
}

type Loaded = (Opening, log_store::LoadedLog, records::LoadedState);

/// A member's storage, locked exclusively by this process until this value is dropped.
pub(crate) struct LockedStorage {
    backend: StorageBackend,
    keys: Keys,
}

enum StorageBackend {
    Directory(DataDir),
    Memory(MemDisk),
}

/// A storage whose Raft log and state have been loaded.
pub(crate) struct Opened {
    pub(crate) identity: Identity,
    pub(crate) log: log_store::LoadedLog,
    pub(crate) state: records::LoadedState,
    opening: Opening,
    pub(crate) vault: Arc<LockedStorage>,
    /// Why it was opened with [`LockedStorage::open_read_only`].
    pub(crate) write_error: Option<Box<str>>,
}

impl LockedStorage {
    pub(crate) async fn lock(options: &Options) -> Result<Self, ClusterError> {
        let place = match options.storage.clone() {
            Storage::Directory(dir) => {
                let data = blocking(move || DataDir::lock(&dir).map_err(Into::into)).await?;
                StorageBackend::Directory(data)
            }
            Storage::Memory(disk) => StorageBackend::Memory(disk),
        };
        let keys = options.keys.clone();
        Ok(Self {
            backend: place,
            keys,
        })
    }

    /// Returns the keys that encrypt the storage.
    pub(crate) const fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Whether the storage is in memory, so that writes do not block.
    pub(crate) const fn is_in_memory(&self) -> bool {
        matches!(self.backend, StorageBackend::Memory(_))
    }

    /// Reserves the disk space for a start, and returns whether that has worked. This blocks.
    pub(crate) fn reserve_start(&self) -> bool {
        match &self.backend {
            StorageBackend::Directory(data) => SafetyCopy::of(&data.store()).reserve_all(),
            StorageBackend::Memory(_) => true,
        }
    }

    /// Moves the store and the identity aside. Used when the conductor rejoins as a new member or
    /// has left the cluster.
    pub(crate) fn set_aside(&self, prefix: &str, env: &Env) -> Result<PathBuf, IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => {
                // Free the reserved space. After a failure, the next start does that.
                drop(SafetyCopy::of(&data.store()).begin());
                data.set_aside(prefix, env.clock.wall())
            }
            StorageBackend::Memory(disk) => {
                disk.clear();
                Ok(self.dir())
            }
        }
    }

    /// Durably records that this member must no longer participate in Raft.
    pub(crate) fn retire(&self, retired: Retired) -> Result<(), IdentityError> {
        match self.identity()? {
            Some(identity) => self.set_identity(&Identity {
                retired: Some(retired),
                ..identity
            }),
            None => Ok(()),
        }
    }

    pub(crate) fn identity(&self) -> Result<Option<Identity>, IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => data.read(),
            StorageBackend::Memory(disk) => Ok(disk.identity()),
        }
    }

    /// Returns the random number that distinguishes this storage from a replacement. See
    /// [`DataDir::seat`].
    pub(crate) fn seat(&self, env: &Env) -> Result<u64, IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => data.seat(|| env.entropy.next_u64()),
            StorageBackend::Memory(disk) => Ok(disk.seat(|| env.entropy.next_u64())),
        }
    }

    pub(crate) fn peers(&self) -> Result<Option<KnownPeers>, IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => data.peers(),
            StorageBackend::Memory(_) => Ok(None),
        }
    }

    pub(crate) fn set_peers(&self, peers: &KnownPeers) -> Result<(), IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => data.set_peers(peers),
            StorageBackend::Memory(_) => Ok(()),
        }
    }

    /// Fails if the storage has an identity.
    pub(crate) fn check_empty(&self) -> Result<(), ClusterError> {
        match self.identity()? {
            Some(identity) => Err(ClusterError::NotEmpty {
                dir: self.dir(),
                conductor: identity.conductor,
                cluster: identity.cluster,
            }),
            None => Ok(()),
        }
    }

    fn set_identity(&self, identity: &Identity) -> Result<(), IdentityError> {
        match &self.backend {
            StorageBackend::Directory(data) => data.write(identity),
            StorageBackend::Memory(disk) => {
                disk.set_identity(identity.clone());
                Ok(())
            }
        }
    }

    /// Creates a store for a member that has not started yet. `content` writes large fields to the
    /// store as it reads them; if it fails, the store is removed. This function blocks.
    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    pub(crate) fn make<T>(
        &self,
        host_name: &str,
        env: &Env,
        content: impl FnOnce(&mut Opening) -> Result<(NewIdentity, Base, T), ClusterError>,
    ) -> Result<T, ClusterError> {
        self.set_unfinished_aside(env)?;
        let (mut opening, _, _) = self.read(None).map_err(|error| self.failed(error))?;
        let (newcomer, base, outcome) = content(&mut opening).inspect_err(|_| {
            if let StorageBackend::Directory(data) = &self.backend {
                drop(std::fs::remove_file(data.values()));
                drop(std::fs::remove_dir_all(data.store()));
            }
        })?;
        let anchor = env.entropy.next_u64();
        write_base(&mut opening, &base)
            .and_then(|()| log_store::write_anchor(&mut opening, anchor))
            .map_err(|error| self.failed(error))?;
        // Write the identity last. After a crash, a store without an identity is recognised as
        // unfinished and is moved aside.
        self.set_identity(&Identity::new(
            newcomer.cluster,
            newcomer.conductor,
            host_name,
            anchor,
        ))?;
        Ok(outcome)
    }

    /// Moves the store aside, if there is one. The storage must have no identity.
    fn set_unfinished_aside(&self, env: &Env) -> Result<(), IdentityError> {
        if let StorageBackend::Directory(data) = &self.backend
            && data.has_store()?
        {
            let moved_to = data.set_aside("unfinished", env.clock.wall())?;
            tracing::warn!(
                moved_to = %moved_to.display(),
                "moved aside a store without an identity"
            );
        }
        Ok(())
    }

    /// Loads the storage and increments the stored count of the conductor's starts. If the storage
    /// has no identity, it gets the identity `newcomer`.
    pub(crate) async fn open(
        self,
        newcomer: Option<NewIdentity>,
        host_name: String,
        env: Env,
    ) -> Result<Opened, ClusterError> {
        if matches!(self.backend, StorageBackend::Memory(_)) {
            self.open_now(newcomer, &host_name, &env)
        } else {
            blocking(move || self.open_now(newcomer, &host_name, &env)).await
        }
    }

    fn open_now(
        self,
        newcomer: Option<NewIdentity>,
        host_name: &str,
        env: &Env,
    ) -> Result<Opened, ClusterError> {
        let known = self.identity()?;
        if known.is_none() {
            self.set_unfinished_aside(env)?;
        }
        if known.is_none() && newcomer.is_none() {
            return Err(ClusterError::NotAMember);
        }
        match known.as_ref().and_then(|known| known.retired) {
            Some(Retired::Outdated) => {
                return Err(ClusterError::Unusable {
                    dir: self.dir(),
                    detail: "the data is older than what this conductor has confirmed to the others, for example \
                        because of a restored disk image"
                        .to_owned(),
                });
            }
            Some(Retired::Overruled) => return Err(ClusterError::Overruled { dir: self.dir() }),
            None => {}
        }
        let failed = |error| self.failed(error);
        let (mut opening, log, mut state) = self.read(known.as_ref()).map_err(failed)?;
        if opening.values.device.available_bytes() < LOW_SPACE_BYTES {
            opening.discard_values();
        }
        if let StorageBackend::Directory(data) = &self.backend
            && opening.has_old_keys()
        {
            // sled's file keeps former versions of its values, which lack the new key.
            SafetyCopy::of(&data.store())
                .request_compaction()
                .map_err(failed)?;
        }
        let had_old_keys = opening.reencrypt().map_err(failed)?;
        if state.reencrypt(&mut opening).map_err(failed)? || had_old_keys {
            tracing::info!(
                "the data of this conductor is now encrypted with the first encryption key"
            );
        }
        self.identify(known, newcomer, host_name, env, opening, log, state)
    }

    /// Loads the storage without a write to its disk. This function blocks.
    pub(crate) fn open_read_only(
        self,
        cause: Box<str>,
        random: u64,
    ) -> Result<Opened, ClusterError> {
        let (StorageBackend::Directory(data), Some(identity)) = (&self.backend, self.identity()?)
        else {
            return Err(ClusterError::NotAMember);
        };
        let files = SafetyCopy::of(&data.store());
        // The failed start may have left a part of its copy, which takes the last free space.
        drop(files.begin());
        let read = || {
            let copy = MemoryCopy::of(&files.intact_store(), random)
                .map_err(failed("be copied into memory"))?;
            let device = Box::new(FileDevice::open_read_only(&data.values())?);
            let opening = Opening::new(
                Box::new(SledEngine::open(&copy.dir)?),
                device,
                self.keys.clone(),
            );
            let (opening, log, state) = load(opening, Some(&identity))?;
            Ok((opening.into_read_only(), log, state))
        };
        let (opening, log, state) = read().map_err(|error| self.failed(error))?;
        Ok(Opened {
            identity,
            log,
            state,
            opening,
            vault: Arc::new(self),
            write_error: Some(cause),
        })
    }

    /// Reads the store. Opening can modify the store, so a safety copy is made first. After a
    /// failure, restores the copy and tries once more. A transient fault thus does no harm: damage
    /// is reported only if both attempts fail on the same unmodified files.
    fn read(&self, known: Option<&Identity>) -> Result<Loaded, KvError> {
        let StorageBackend::Directory(data) = &self.backend else {
            return self.read_once(known);
        };
        let mut attempts = 0;
        loop {
            attempts += 1;
            let copy = SafetyCopy::make(&data.store())?;
            match self.read_once(known) {
                Ok(loaded) => {
                    copy.remove()?;
                    return Ok(loaded);
                }
                Err(error) => {
                    copy.put_back()?;
                    if attempts == 2 {
                        return Err(error);
                    }
                    tracing::warn!(%error, "could not read the store; retrying once");
                }
            }
        }
    }

    #[cfg_attr(
        check_file_calls,
        expect(clippy::disallowed_methods, reason = "runs during the start")
    )]
    fn read_once(&self, known: Option<&Identity>) -> Result<Loaded, KvError> {
        let keys = self.keys.clone();
        let opening = match &self.backend {
            StorageBackend::Directory(data) => {
                let found = data.store().try_exists().map_err(|source| KvError::Io {
                    attempt: "be looked for",
                    source,
                })?;
                if known.is_some() && !found {
                    return Err(KvError::damaged(
                        "it is missing, though this conductor has an identity",
                    ));
                }
                // First, because opening the engine syncs the data directory.
                let device = Box::new(FileDevice::open(&data.values())?);
                Opening::new(Box::new(SledEngine::open(&data.store())?), device, keys)
            }
            StorageBackend::Memory(disk) => {
                Opening::new(Box::new(disk.attach()), disk.device(), keys)
            }
        };
        load(opening, known)
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "the pieces of one opened storage"
    )]
    fn identify(
        self,
        known: Option<Identity>,
        newcomer: Option<NewIdentity>,
        host_name: &str,
        env: &Env,
        mut opening: Opening,
        log: log_store::LoadedLog,
        state: records::LoadedState,
    ) -> Result<Opened, ClusterError> {
        let mut identity = match (known, newcomer) {
            (Some(known), _) => known,
            (None, Some(newcomer)) => {
                let anchor = env.entropy.next_u64();
                log_store::write_anchor(&mut opening, anchor)
                    .map_err(|error| self.failed(error))?;
                Identity {
                    founders: newcomer.founders,
                    ..Identity::new(newcomer.cluster, newcomer.conductor, host_name, anchor)
                }
            }
            (None, None) => return Err(ClusterError::NotAMember),
        };
        identity.starts = identity.starts.next();
        self.set_identity(&identity)?;
        Ok(Opened {
            identity,
            log,
            state,
            opening,
            vault: Arc::new(self),
            write_error: None,
        })
    }

    fn dir(&self) -> PathBuf {
        match &self.backend {
            StorageBackend::Directory(data) => data.store(),
            StorageBackend::Memory(_) => PathBuf::from("memory"),
        }
    }

    /// Converts a storage error. A damaged store is not moved aside here. That is safe only after
    /// the other members have shown that they can supply the data again.
    pub(crate) fn failed(&self, error: KvError) -> ClusterError {
        let dir = self.dir();
        match error {
            KvError::Damaged { detail } => ClusterError::Unusable { dir, detail },
            source => ClusterError::Store { dir, source },
        }
    }
}

fn load(mut opening: Opening, known: Option<&Identity>) -> Result<Loaded, KvError> {
    let log = log_store::load(&mut opening)?;
    let state = records::load(&mut opening)?;
    if known.is_some_and(|identity| log.anchor != Some(identity.anchor)) {
        return Err(KvError::damaged(
            "it is not the store that this conductor's identity was made with",
        ));
    }
    Ok((opening, log, state))
}

fn write_base(opening: &mut Opening, base: &Base) -> Result<(), KvError> {
    let voters = base.members.keys().copied().collect();
    let membership =
        Membership::new(vec![voters], base.members.clone()).map_err(|error| KvError::Rule {
            detail: error.to_string(),
        })?;
    let membership = StoredMembership::new(Some(base.last_applied), membership);
    records::write_first(opening, &base.state, base.last_applied, membership)?;
    opening.clean(log_store::first_ops(base.last_applied).map_err(log_store::unreadable)?)
}

impl Opened {
    /// The last entry that was applied.
    pub(crate) fn applied(&self) -> Option<LogId> {
        self.state.applied()
    }

    /// Returns the last log index that this storage contains, in the log or in the state.
    pub(crate) fn log_end(&self) -> u64 {
        let applied = self.applied().map_or(0, |id| id.index);
        self.log.end().max(applied)
    }

    /// Closes a storage that was opened only to create it, without starting a member.
    pub(crate) async fn close(self) -> Result<(), ClusterError> {
        // Keep `_vault` until the store is closed, because `_vault` holds the directory lock.
        let (store, _, _, _vault) = self.start(FatalSender::default())?;
        store.close().await;
        Ok(())
    }

    /// Starts the writer.
    pub(crate) fn start(self, fatal: FatalSender) -> Result<Started, ClusterError> {
        let store = if let StorageBackend::Memory(disk) = &self.vault.backend {
            self.opening.start_simulated(fatal, disk.clone())
        } else {
            self.opening
                .start(fatal)
                .map_err(|source| ClusterError::Store {
                    dir: self.vault.dir(),
                    source: KvError::Io {
                        attempt: "start its writer thread",
                        source,
                    },
                })?
        };
        Ok((store, self.log, self.state, self.vault))
    }
}

type Started = (
    Store,
    log_store::LoadedLog,
    records::LoadedState,
    Arc<LockedStorage>,
);

/// Retires this member: stops it, and ensures that it never again votes or leads with the same
/// data, even after a restart.
#[derive(Clone)]
pub(crate) struct Retirement {
    vault: Weak<LockedStorage>,
    fatal: FatalSender,
}

impl Retirement {
    pub(crate) fn new(vault: &Arc<LockedStorage>, fatal: FatalSender) -> Self {
        Self {
            vault: Arc::downgrade(vault),
            fatal,
        }
    }

    /// Ends this process without marking its data as unusable. Used when this member's cluster was
    /// replaced by a new cluster restored from a backup. The data stays usable because an operator
    /// might still decide to go back to the old cluster.
    pub(crate) fn stop(&self, reason: String) {
        self.fatal.expel(reason);
    }

    /// Durably marks the member as retired, and then publishes the fatal error. The order matters,
    /// because the process can exit as soon as the error is published. `for_good` means that a
    /// restart does not help.
    pub(crate) fn retire(&self, retired: Retired, reason: String, for_good: bool) {
        // If this member is shutting down, the storage is already closed and the retirement is not
        // recorded. In that case the peers refuse the member again at its next start.
        let stored = self
            .vault
            .upgrade()
            .map(|vault| values::blocking(|| vault.retire(retired)));
        if let Some(Err(error)) = stored {
            tracing::error!(%error, "could not record that this conductor must not use its data again");
        }
        if for_good {
            self.fatal.expel(reason);
        } else {
            self.fatal.report(reason);
        }
    }
}

/// Runs file operations on a blocking thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ClusterError> + Send + 'static,
) -> Result<T, ClusterError> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| {
            Err(ClusterError::Core {
                attempt: "open its storage",
                detail: error.to_string(),
            })
        })
}
