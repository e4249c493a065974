//! The options, ports and limits that all consoles of a conductor share.

use super::copies::Copies;
use baton_config::sections::ConsoleSection;
use baton_model::env::Env;
use baton_model::port::lease::OwnLease;
use baton_model::port::machine::Machines;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Boots that are read at once. Each takes a socket here, and one of the few sessions of its BMC.
const BOOTS_MAX: usize = 256;
/// Readers of all consoles. A connection between conductors carries 1024 requests at once, and power requests need room in it.
const READERS_MAX: usize = 512;

pub(super) type Task = AbortOnDropHandle<()>;

/// See the module.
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
