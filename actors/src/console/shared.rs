//! The options, clients and limits that all consoles of a conductor share.

use super::copies::Copies;
use baton_config::resources::FileShares;
use baton_config::sections::ConsoleSection;
use baton_model::env::Env;
use baton_model::port::lease::OwnLease;
use baton_model::port::machine::Machines;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Maximum number of booting machines whose console output is read at the same time. Each machine
/// needs a socket, and one of the few login sessions that its BMC allows.
const BOOTS_MAX: usize = 256;
/// Maximum number of readers of all consoles together. The request of a reader can be forwarded
/// over a connection between two conductors, which carries at most 1024 concurrent requests. Some
/// of that capacity must remain free for power requests.
const READERS_MAX: usize = 512;

pub(super) type Task = AbortOnDropHandle<()>;

/// The resources shared by all consoles of a conductor.
pub(crate) struct Consoles {
    pub(super) options: ConsoleSection,
    pub(super) env: Env,
    pub(super) lease: Arc<dyn OwnLease>,
    pub(super) host: Box<str>,
    pub(super) machines: Arc<dyn Machines>,
    pub(super) copies: Arc<Copies>,
    runtime: Handle,
    pub(super) boots: Arc<Semaphore>,
    pub(super) histories: Arc<Semaphore>,
    pub(super) readers: Semaphore,
    /// The file descriptors for connections to the TCP ports.
    pub(super) files: Arc<Semaphore>,
}

impl Consoles {
    pub(crate) fn new(
        options: ConsoleSection,
        env: Env,
        lease: Arc<dyn OwnLease>,
        host: Box<str>,
        machines: Arc<dyn Machines>,
        copies: Arc<Copies>,
        runtime: Handle,
    ) -> Self {
        runtime.spawn(Copies::sweep(Arc::downgrade(&copies), env.clone()));
        Self {
            boots: Arc::new(Semaphore::new(BOOTS_MAX)),
            histories: Arc::new(Semaphore::new(options.consoles_max.into())),
            readers: Semaphore::new(READERS_MAX),
            files: Arc::new(Semaphore::new(FileShares::of_process().consoles)),
            options,
            env,
            lease,
            host,
            machines,
            copies,
            runtime,
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Task {
        AbortOnDropHandle::new(self.runtime.spawn(task))
    }
}
