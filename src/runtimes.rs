//! The thread pools of a conductor's process, separated so that they cannot block each other.
//!
//! Raft and the renewal of the session have their own threads. A runtime runs its tasks in turn, so
//! each step of a renewal would otherwise wait for hundreds of downloads or API requests, and the
//! session would expire.
//!
//! Calls to BMCs have their own threads. When a conductor takes over ten thousand Redfish BMCs from
//! another conductor, the TLS handshakes take seconds, and API calls must not queue behind the
//! handshakes. With separate pools, the kernel's scheduler gives CPU time to each pool.
//!
//! Machines download their files from threads of their own too. A wave keeps these busy for
//! minutes, and each step of an API request would wait for a piece of every download.
//!
//! The pool for BMCs has only half as many threads as there are cores. With fewer threads, tasks
//! move between threads less often. When there is no contention, these moves are the main cost of
//! reading a BMC.

use anyhow::Context as _;
use tokio::runtime::{Builder, Handle, Runtime};

/// Raft has few tasks that can be busy at once: its core, `apply`, a connection and a snapshot.
const RAFT_THREADS_MAX: usize = 4;

/// One thread sends about 10 Gbit/s, or half of that with TLS.
const FILE_THREADS_MAX: usize = 16;

/// The tokio runtimes for Raft, HTTP, downloads and calls to BMCs. The actors have a separate
/// runtime.
pub(crate) struct Runtimes {
    raft: Runtime,
    io: Runtime,
    files: Runtime,
    bmc: Runtime,
}

impl Runtimes {
    /// Starts the threads.
    pub(crate) fn start() -> anyhow::Result<Self> {
        Ok(Self {
            raft: threads("baton-raft", cores().min(RAFT_THREADS_MAX))?,
            io: threads("baton-io", cores())?,
            files: threads("baton-files", cores().min(FILE_THREADS_MAX))?,
            bmc: threads("baton-bmc", cores() / 2)?,
        })
    }

    /// Returns the runtime for Raft, peer connections and the session.
    pub(crate) fn raft(&self) -> &Handle {
        self.raft.handle()
    }

    /// Returns the runtime for HTTP and images.
    pub(crate) fn io(&self) -> &Handle {
        self.io.handle()
    }

    /// Returns the runtime for the requests of machines.
    pub(crate) fn files(&self) -> &Handle {
        self.files.handle()
    }

    /// Returns the runtime for calls to BMCs.
    pub(crate) fn bmc(&self) -> &Handle {
        self.bmc.handle()
    }

    /// Drops whatever still runs, without waiting for it.
    pub(crate) fn shut_down(self) {
        self.bmc.shutdown_background();
        self.files.shutdown_background();
        self.io.shutdown_background();
        self.raft.shutdown_background();
    }
}

/// Returns the number of threads for the node actors and the sync pool: a quarter of the cores. One
/// thread is enough for polling, because a poll of 100,000 machines once a minute takes only a few
/// percent of one core. The other threads are for bursts of user requests.
pub(crate) fn node_threads() -> usize {
    (cores() / 4).max(1)
}

/// How many cores this process may use.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn threads(name: &'static str, count: usize) -> anyhow::Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .worker_threads(count.max(1))
        .thread_name(name)
        .build()
        .with_context(|| format!("could not start the threads {name}"))
}
