//! The errors of starting a member and of changing the cluster.

use crate::codec::CodecError;
use crate::identity::IdentityError;
use crate::keys::KeyError;
use crate::kv::KvError;
use baton_model::ids::ConductorId;
use std::io;
use std::path::PathBuf;
use uuid::Uuid;

/// The reason why a member could not be started or the cluster could not be changed.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The data directory is in use or unreadable, or an I/O operation on it failed.
    #[error(transparent)]
    DataDir(#[from] IdentityError),
    /// The store cannot be opened, for a reason that may be temporary.
    #[error("the store in {} cannot be opened; nothing was changed, and the next start tries again", dir.display())]
    Store {
        /// The data directory.
        dir: PathBuf,
        /// The error of the storage engine.
        #[source]
        source: KvError,
    },
    /// The store is damaged, missing or outdated, or belongs to another conductor, and this member
    /// could not yet get the data from the other members.
    #[error(
        "the data in {} cannot be used: {detail}. Nothing was changed. Start a majority of the other conductors, then \
         start this one again: it gets the current data from them. If this is the only conductor, move its data \
         directory away and restore a backup with `baton cluster restore`",
        dir.display()
    )]
    Unusable {
        /// The data directory.
        dir: PathBuf,
        /// What is wrong with it.
        detail: String,
    },
    /// The leader's Raft log lacks entries that this member had already applied.
    #[error(
        "the cluster has lost changes that this conductor had confirmed; they may exist only in {}. Keep this \
         directory, and follow the runbook `overruled`. To start this conductor again, move its data directory away \
         first",
        dir.display()
    )]
    Overruled {
        /// The data directory, which may hold the only copy of these entries.
        dir: PathBuf,
    },
    /// The storage has no identity (cluster id and conductor id), and the options give no way to
    /// found or join a cluster.
    #[error(
        "this conductor is not a member of a cluster; create one with `baton cluster init`, or join one with `baton \
         cluster join`"
    )]
    NotAMember,
    /// The conductor has left its cluster, and no operator has joined it again.
    #[error(
        "this conductor is not a member of a cluster, because it has left with `baton cluster leave`. Disable its \
         service, or run `baton cluster join` to add it again"
    )]
    Left,
    /// The data directory belonged to a cluster, but the store in it is missing, and the directory
    /// names no other member that could supply the data.
    #[error(
        "the data directory {} belongs to cluster {cluster}, but its data is missing, and no other member is known. \
         Restore a backup with `baton cluster restore`. To start without the old records, empty the directory",
        dir.display()
    )]
    Lost {
        /// The directory.
        dir: PathBuf,
        /// The cluster.
        cluster: Uuid,
    },
    /// The data directory was made for another host name.
    #[error(
        "the data directory belongs to conductor {conductor} with the host name {made_for}, but `[DEFAULT] host` is \
         {configured}. Restore the old name, or run `baton cluster leave` and join again with the new name"
    )]
    OtherHost {
        /// The conductor that owns the directory.
        conductor: ConductorId,
        /// The name in the directory.
        made_for: String,
        /// The name in the options.
        configured: String,
    },
    /// Another process is already running as this conductor.
    #[error(
        "conductor {conductor} is already running at {address}; this process uses a copy of its data directory. To add \
         a conductor, use an empty data directory and a different host name"
    )]
    Twice {
        /// The id of the conductor.
        conductor: ConductorId,
        /// The address of the other process.
        address: String,
    },
    /// The storage already belongs to a member of a cluster.
    #[error(
        "the data directory {} is not empty: it belongs to conductor {conductor} of cluster {cluster}. Use an empty one",
        dir.display()
    )]
    NotEmpty {
        /// The directory.
        dir: PathBuf,
        /// The conductor that owns the directory.
        conductor: ConductorId,
        /// The cluster of that conductor.
        cluster: Uuid,
    },
    /// The storage belongs to a different cluster than the one that the options say to create.
    #[error(
        "this conductor's data belongs to cluster {found}, not to {wanted}; give it an empty data directory"
    )]
    OtherCluster {
        /// The cluster id in the storage.
        found: Uuid,
        /// The cluster id in the options.
        wanted: Uuid,
    },
    /// The options contradict each other.
    #[error("the cluster options are wrong: {detail}")]
    Options {
        /// A description of the conflict.
        detail: String,
    },
    /// The listening address cannot be used.
    #[error("could not listen for other conductors on {address}")]
    Listen {
        /// The address.
        address: String,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// openraft refused an operation or failed.
    #[error("the consensus core could not {attempt}: {detail}")]
    Core {
        /// The operation that failed.
        attempt: &'static str,
        /// The error message.
        detail: String,
    },
    /// The cluster refused a change of its membership.
    #[error("the cluster refused the change: {detail}")]
    Refused {
        /// The reason for the refusal.
        detail: String,
    },
    /// A backup cannot be restored.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// No leader confirmed the change in time, so it is unknown whether the change was made.
    /// `baton cluster status` shows the outcome.
    #[error("the cluster did not confirm the change in time: {detail}")]
    Unconfirmed {
        /// The error of the last attempt.
        detail: String,
    },
}

impl ClusterError {
    /// Whether an operator has to intervene before another start can succeed.
    #[must_use]
    pub const fn needs_operator(&self) -> bool {
        matches!(
            self,
            Self::NotAMember
                | Self::Left
                | Self::OtherHost { .. }
                | Self::Twice { .. }
                | Self::Overruled { .. }
                | Self::Options { .. }
        )
    }

    /// Returns the error of the operating system if the disk is full or read-only.
    pub(crate) fn refused_write(&self) -> Option<&io::Error> {
        use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        match self {
            Self::Store {
                source: KvError::Io { source, .. },
                ..
            }
            | Self::DataDir(IdentityError::Io { source, .. }) => matches!(
                source.kind(),
                StorageFull | QuotaExceeded | ReadOnlyFilesystem
            )
            .then_some(source),
            _ => None,
        }
    }

    /// Whether the store could not be opened. In that case the store is unchanged, and another
    /// start might succeed.
    #[must_use]
    pub const fn is_about_the_store(&self) -> bool {
        matches!(
            self,
            Self::Store { .. } | Self::Unusable { .. } | Self::DataDir(IdentityError::Io { .. })
        )
    }
}

/// Why a backup cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file cannot be read to its end.
    #[error("could not read the backup: it is incomplete, or the disk has an error")]
    Read(#[source] io::Error),
    /// The backup is corrupt or has the wrong format.
    #[error("this is not a valid backup: {0}")]
    Damaged(String),
    /// The backup is encrypted with a key that this conductor does not have.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The new store could not be written.
    #[error("could not create the data directory from the backup")]
    Store(#[from] KvError),
}

impl From<CodecError> for BackupError {
    fn from(error: CodecError) -> Self {
        Self::Damaged(error.to_string())
    }
}
