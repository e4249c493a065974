//! The thread pools of a conductor's process, separated so that they cannot block each other.
//!
//! Calls to BMCs have their own threads. A takeover of ten thousand Redfish BMCs causes seconds of
//! TLS handshakes, and heartbeats and API calls must not queue behind them; the kernel shares the
//! cores between the pools. BMCs get threads for half of the cores, because fewer threads mean
//! fewer hand-offs between them, which are the main cost of an uncontended read.

use anyhow::Context as _;
use tokio::runtime::{Builder, Handle, Runtime};

/// The runtimes other than that of the actors.
pub(crate) struct Runtimes {
    io: Runtime,
    bmc: Runtime,
}

impl Runtimes {
    /// Starts the threads.
    pub(crate) fn start() -> anyhow::Result<Self> {
        Ok(Self {
            io: threads("baton-io", cores())?,
            bmc: threads("baton-bmc", cores() / 2)?,
        })
    }

    /// Returns the runtime for Raft, peer connections and HTTP.
    pub(crate) fn io(&self) -> &Handle {
        self.io.handle()
    }

    /// Returns the runtime for calls to BMCs.
    pub(crate) fn bmc(&self) -> &Handle {
        self.bmc.handle()
    }

    /// Drops whatever still runs, without waiting for it.
    pub(crate) fn shut_down(self) {
        self.bmc.shutdown_background();
        self.io.shutdown_background();
    }
}

/// Returns the number of threads for node actors. Reading a hundred thousand machines once a minute
/// takes a few hundredths of a core; additional threads are for bursts of user requests.
pub(crate) fn node_threads() -> usize {
    (cores() / 4).max(1)
}

/// How many cores this process may use.
fn cores() -> usize {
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
