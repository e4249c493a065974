//! `IpmiClient`: calls thousands of BMCs over a few shared UDP sockets.
//!
//! A call starts on its caller's thread, and the task that serves the call's socket finishes it. No
//! task, socket or timer is created per call. Calls to one BMC run one after another. Each call has
//! a `budget`, which is its time limit.
//!
//! The sync pool (the conductor's scheduler for all BMC calls) decides what an error means for the
//! node, and whether to retry after the budget has run out. In this file, "session" means an IPMI
//! session, and its "BMC-side id" is the session id that the BMC assigned.

mod account;
mod calls;
mod console;
mod event_log;
mod lru;
mod resolve;
mod sensors;
mod shard;
mod system_uuid;
mod table;

use super::session::{Job, Reply, SessionIds, errors::ErrorBuilder};
use super::vendor;
use super::wire::WireError;
use super::wire::boot::{BootOption, decode_flags};
use super::wire::command::{ChassisStatus, ControlAction, DeviceId};
use baton_config::sections::IpmiSection;
use baton_model::driver::ipmi::{IpmiProtocol, IpmiTarget};
use baton_model::env::Entropy;
use baton_model::machine::{
    BmcError, BmcModel, BootDevice, BootMode, BootOrder, BootState, DiscardCounts, PowerAction,
    PowerReading,
};
use futures_util::StreamExt;
use rand::SeedableRng;
use rand::rngs::StdRng;
use resolve::Resolver;
use shard::Shard;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

/// Timeout for closing one session. If the BMC does not respond, it expires the session itself
/// within 63 s (§6.12.15).
const CLOSE_BUDGET: Duration = Duration::from_secs(1);
/// Maximum number of sessions that are closed concurrently at shutdown. The responses to 128 Close
/// Session requests fit in a socket receive buffer of the default size.
const CLOSE_AT_ONCE: usize = 128;

/// Settings of the IPMI client.
#[derive(Clone, Copy, Debug)]
pub struct IpmiSettings {
    /// Number of UDP sockets per address family. Two sockets per CPU core avoid lock contention.
    /// Each socket has its own receive buffer.
    pub sockets: usize,
    /// Maximum total number of idle sessions that are kept open. Each such session uses about 1.5
    /// KiB of memory in this process, and counts towards its BMC's low limit of sessions.
    pub warm_sessions_max: usize,
    /// By default, a BMC forgets a requested boot device after one minute. If this is true, baton
    /// disables that timeout. A node can override this value with a setting of its own.
    pub keep_boot: bool,
}

impl Default for IpmiSettings {
    fn default() -> Self {
        Self {
            sockets: 4,
            warm_sessions_max: 32_768,
            keep_boot: true,
        }
    }
}

impl From<&IpmiSection> for IpmiSettings {
    fn from(section: &IpmiSection) -> Self {
        // The pattern lists every field, so that adding an option without handling it here is a
        // compile error.
        let IpmiSection {
            disable_boot_timeout,
            // This option is used by the scheduler of BMC calls (the sync pool), not by this
            // client: see `Config::pool_settings`.
            min_command_interval: _,
        } = section;
        Self {
            keep_boot: *disable_boot_timeout,
            ..Self::default()
        }
    }
}

/// Counters of all sockets since the client started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IpmiStats {
    /// Datagrams sent.
    pub sent: u64,
    /// Datagrams received.
    pub received: u64,
    /// Datagrams discarded, including those of consoles.
    pub discarded: DiscardCounts,
    /// Idle sessions that are open now.
    pub warm_sessions: u64,
}

/// The IPMI client. Dropping the client ends its tasks at once and leaves its sessions open. Call
/// [`IpmiClient::close`] first to close the sessions.
pub struct IpmiClient {
    v4: Vec<Arc<Shard>>,
    v6: Vec<Arc<Shard>>,
    resolver: Resolver,
    hasher: RandomState,
    /// One entry for each machine, until it is forgotten.
    uuids: Mutex<std::collections::HashMap<u64, system_uuid::KnownUuid>>,
    closing: AtomicBool,
    keep_boot: bool,
    /// Seeds the random number generator of each serial console.
    rng: Mutex<StdRng>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl std::fmt::Debug for IpmiClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IpmiClient")
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}

impl IpmiClient {
    /// Binds the sockets and starts their tasks on the current runtime. If the conductor's host has
    /// no IPv6, the client still works, but cannot reach BMCs with IPv6 addresses.
    ///
    /// `entropy` seeds the generators for session ids, for the random numbers of key exchanges, and
    /// for initialisation vectors. Except in simulations, `entropy` must therefore be
    /// unpredictable.
    ///
    /// # Errors
    /// No IPv4 socket could be made.
    pub fn start(settings: &IpmiSettings, entropy: &dyn Entropy) -> io::Result<Self> {
        Self::with_generators(settings, &|| generator(entropy))
    }

    /// Starts a client that shares no socket and no session with this one.
    pub(crate) fn another(&self) -> io::Result<Self> {
        let settings = IpmiSettings {
            sockets: 1,
            ..IpmiSettings::default()
        };
        Self::with_generators(&settings, &|| self.rng())
    }

    fn with_generators(settings: &IpmiSettings, rng: &dyn Fn() -> StdRng) -> io::Result<Self> {
        let count = settings.sockets.max(1);
        let warm_max = settings.warm_sessions_max / count;
        let bind = |ip: IpAddr| -> io::Result<Vec<Arc<Shard>>> {
            (0..count)
                .map(|_| Shard::bind(SocketAddr::new(ip, 0), rng(), warm_max).map(Arc::new))
                .collect()
        };
        let v4 = bind(Ipv4Addr::UNSPECIFIED.into())?;
        let v6 = bind(Ipv6Addr::UNSPECIFIED.into()).unwrap_or_else(|error| {
            tracing::info!(%error, "IPv6 is not available; IPMI uses IPv4 only");
            Vec::new()
        });
        let tasks = v4
            .iter()
            .chain(&v6)
            .map(|shard| AbortOnDropHandle::new(tokio::spawn(Arc::clone(shard).run())))
            .collect();
        Ok(Self {
            v4,
            v6,
            resolver: Resolver::default(),
            hasher: RandomState::new(),
            uuids: Mutex::default(),
            closing: AtomicBool::new(false),
            keep_boot: settings.keep_boot,
            rng: Mutex::new(rng()),
            _tasks: tasks,
        })
    }

    /// Reads the power state. Returns within `budget`.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn power_state(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<PowerReading, BmcError> {
        let status = self.query(target, Job::PowerState, ChassisStatus::decode, budget);
        status.await.map(|status| status.power())
    }

    /// Sends one power command and returns when the BMC has accepted it, at the latest after
    /// `budget`. A retransmission never makes the BMC execute a reset, power cycle or NMI twice. If
    /// no response arrives, the call fails with [`BmcError::Silent`], and it is unknown whether the
    /// BMC executed the command.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn power_action(
        &self,
        target: &Arc<IpmiTarget>,
        action: PowerAction,
        budget: Duration,
    ) -> Result<(), BmcError> {
        let job = Job::Control(chassis_action(target, action)?);
        self.run(target, job, budget).await.map(drop)
    }

    /// Sends one power command, but only in the IPMI session whose BMC-side id is `session`. After
    /// that session has been closed, the command has no effect.
    ///
    /// This protects against a conductor that resumes after a long pause. If another conductor has
    /// closed the paused conductor's IPMI session in the meantime, the paused conductor can no
    /// longer power the machine on or off.
    ///
    /// # Errors
    /// [`BmcError::SessionOver`] if this client already knows that the session has ended.
    /// [`BmcError::Silent`] if the BMC has ended the session without this client's knowledge.
    /// Otherwise see [`BmcError`].
    pub async fn power_action_in_session(
        &self,
        target: &Arc<IpmiTarget>,
        action: PowerAction,
        session: u32,
        budget: Duration,
    ) -> Result<(), BmcError> {
        let job = Job::ControlIn(chassis_action(target, action)?, session);
        self.run(target, job, budget).await.map(drop)
    }

    /// Reads the boot device and boot mode of the machine. Returns within `budget`.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn boot_state(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<BootState, BmcError> {
        self.query(target, Job::GetBoot, decode_flags, budget).await
    }

    /// Sets the boot flags. If `keep_boot` is set, first asks the BMC to disable the timeout that
    /// clears the flags after one minute. A BMC without that timeout declines this first request,
    /// and that error is ignored.
    async fn boot_from(
        &self,
        target: &Arc<IpmiTarget>,
        order: BootOrder,
        session: u32,
        budget: Duration,
    ) -> Result<(), BmcError> {
        let session = Some(session);
        let began = tokio::time::Instant::now();
        let remaining = || budget.saturating_sub(began.elapsed());
        let mut uefi_disk = None;
        if order.mode == BootMode::Uefi && order.device == BootDevice::Disk {
            let device = self.query(target, Job::Identify, DeviceId::decode, remaining());
            uefi_disk = vendor::uefi_disk(&device.await?);
        }
        let flags = BootOption::flags(order, uefi_disk).ok_or_else(|| {
            let errors = ErrorBuilder::new(target, Job::SetBoot(BootOption::Keep, session));
            errors.unsupported(format!("IPMI knows no boot device {}", order.device))
        })?;
        let keeps = target.keep_boot.unwrap_or(self.keep_boot);
        let optional = keeps.then_some(BootOption::Keep).into_iter();
        for option in optional.chain([BootOption::Unhandled]) {
            match self
                .run(target, Job::SetBoot(option, session), remaining())
                .await
            {
                Ok(_) | Err(BmcError::Unsupported { .. } | BmcError::Declined { .. }) => {}
                // A BMC that is really busy says so again at the flags.
                Err(BmcError::Busy { .. }) if matches!(option, BootOption::Unhandled) => {}
                Err(error) => return Err(error),
            }
        }
        let set = Job::SetBoot(flags, session);
        self.run(target, set, remaining()).await.map(drop)
    }

    /// Reads the vendor, model and firmware version of the BMC (Get Device ID). Returns within
    /// `budget`.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn identify(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<BmcModel, BmcError> {
        let device = self.query(target, Job::Identify, DeviceId::decode, budget);
        device.await.map(|device| vendor::identity(&device))
    }

    /// Ensures that a session is open and alive, and returns its ids within `budget`. A conductor
    /// that later takes over the node needs the BMC-side id to close the session with
    /// [`Self::close_session_by_id`].
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn open_session(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<SessionIds, BmcError> {
        self.run(target, Job::Open, budget).await?;
        // The session can be missing here, if another call has closed it in the meantime.
        let over = || ErrorBuilder::new(target, Job::Open).session_over();
        self.session_ids(target).ok_or_else(over)
    }

    /// Returns the ids of the session that is open for `target`, if there is one. Sends no request.
    #[must_use]
    pub fn session_ids(&self, target: &IpmiTarget) -> Option<SessionIds> {
        let ip = self.resolver.cached(&target.address)?;
        let address = SocketAddr::new(ip, target.port);
        self.shard(address)?.session_ids(address, target)
    }

    /// Closes the session of another client, given by its BMC-side id. The request is sent in this
    /// client's own session, and needs administrator rights at the BMC. Returns within `budget`:
    /// true if the other session was closed, false if it no longer existed.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn close_session_by_id(
        &self,
        target: &Arc<IpmiTarget>,
        id: u32,
        budget: Duration,
    ) -> Result<bool, BmcError> {
        match self.run(target, Job::CloseById(id), budget).await {
            Ok(_) => Ok(true),
            Err(BmcError::SessionOver { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Closes the session with this BMC, if there is one, and drops all cached state about the BMC.
    pub async fn forget(&self, target: &Arc<IpmiTarget>) {
        self.forget_uuid(target);
        let Some(ip) = self.resolver.cached(&target.address) else {
            return;
        };
        let address = SocketAddr::new(ip, target.port);
        let Some(shard) = self.shard(address) else {
            return;
        };
        if shard.session_ids(address, target).is_some() {
            // The result is ignored, because the session is discarded in any case.
            drop(shard.call(address, target, Job::Close, CLOSE_BUDGET).await);
        }
        shard.forget(address);
        self.resolver.forget(&target.address);
    }

    /// Ends every session within `budget`. Calls that come later are refused.
    pub async fn close(&self, budget: Duration) {
        self.closing.store(true, Ordering::Release);
        let close_timeout = CLOSE_BUDGET.min(budget);
        let mut ends = Vec::new();
        for shard in self.v4.iter().chain(&self.v6) {
            for (address, target) in shard.open_sessions() {
                let shard = Arc::clone(shard);
                ends.push(async move {
                    drop(
                        shard
                            .call(address, &target, Job::Close, close_timeout)
                            .await,
                    );
                });
            }
        }
        let all = futures_util::stream::iter(ends)
            .buffer_unordered(CLOSE_AT_ONCE)
            .for_each(|()| std::future::ready(()));
        if tokio::time::timeout(budget, all).await.is_err() {
            tracing::info!("could not close all IPMI sessions; they will expire");
        }
    }

    /// Returns the counters of all sockets since the client started.
    #[must_use]
    pub fn stats(&self) -> IpmiStats {
        let mut stats = IpmiStats::default();
        for shard in self.v4.iter().chain(&self.v6) {
            let counters = &shard.counters;
            stats.sent += counters.sent.load(Ordering::Relaxed);
            stats.received += counters.received.load(Ordering::Relaxed);
            for (sum, count) in stats.discarded.iter_mut().zip(&counters.discarded) {
                *sum += count.load(Ordering::Relaxed);
            }
            stats.warm_sessions += shard.warm_sessions() as u64;
        }
        stats
    }

    fn shard(&self, address: SocketAddr) -> Option<&Arc<Shard>> {
        let shards = if address.is_ipv4() {
            &self.v4
        } else {
            &self.v6
        };
        let count = u64::try_from(shards.len()).ok()?;
        let at = self.hasher.hash_one(address).checked_rem(count)?;
        shards.get(usize::try_from(at).ok()?)
    }

    /// Sends the IPMI request that `job` describes, and decodes the data of the response.
    async fn query<T>(
        &self,
        target: &Arc<IpmiTarget>,
        job: Job,
        decode: impl FnOnce(&[u8]) -> Result<T, WireError>,
        budget: Duration,
    ) -> Result<T, BmcError> {
        let reply = self.run(target, job, budget).await?;
        decode(&reply).map_err(|error| ErrorBuilder::new(target, job).garbled(error))
    }

    async fn run(
        &self,
        target: &Arc<IpmiTarget>,
        job: Job,
        budget: Duration,
    ) -> Result<Reply, BmcError> {
        let errors = ErrorBuilder::new(target, job);
        let stopped = || errors.unreachable("the IPMI client has stopped");
        if self.closing.load(Ordering::Acquire) {
            return Err(stopped().not_sent());
        }
        if target.protocol == IpmiProtocol::V1_5 {
            return Err(errors.unsupported(
                "baton supports only IPMI 2.0; set ipmi_protocol_version to 2.0 or remove it",
            ));
        }
        let mut budget = budget;
        let address = self.address(target, errors, &mut budget).await;
        let address = address.map_err(BmcError::not_sent)?;
        let shard = self
            .shard(address)
            .ok_or_else(|| errors.unreachable("this machine has no IPv6").not_sent())?;
        shard
            .call(address, target, job, budget)
            .await
            .unwrap_or_else(|| Err(stopped()))
    }

    /// Resolves the address of the BMC. The time of an uncached DNS lookup is subtracted from
    /// `budget`.
    async fn address(
        &self,
        target: &IpmiTarget,
        errors: ErrorBuilder<'_>,
        budget: &mut Duration,
    ) -> Result<SocketAddr, BmcError> {
        if let Some(ip) = self.resolver.cached(&target.address) {
            return Ok(SocketAddr::new(ip, target.port));
        }
        let began = tokio::time::Instant::now();
        let ip = tokio::time::timeout(*budget, self.resolver.resolve(&target.address))
            .await
            .map_err(|_| errors.unreachable("its name could not be resolved in time"))?
            .map_err(|error| {
                errors.unreachable(format!("its name could not be resolved: {error}"))
            })?;
        *budget = budget.saturating_sub(began.elapsed());
        Ok(SocketAddr::new(ip, target.port))
    }

    fn rng(&self) -> StdRng {
        let mut seeds = self.rng.lock().unwrap_or_else(PoisonError::into_inner);
        StdRng::from_rng(&mut *seeds)
    }
}

/// The chassis command of a power action.
fn chassis_action(target: &IpmiTarget, action: PowerAction) -> Result<ControlAction, BmcError> {
    match action {
        PowerAction::On => Ok(ControlAction::PowerUp),
        PowerAction::Off => Ok(ControlAction::PowerDown),
        PowerAction::SoftOff => Ok(ControlAction::SoftShutdown),
        PowerAction::Reset => Ok(ControlAction::HardReset),
        PowerAction::Cycle => Ok(ControlAction::PowerCycle),
        PowerAction::Nmi => Ok(ControlAction::PulseDiagnostic),
        PowerAction::SoftReset => Err(ErrorBuilder {
            target,
            operation: "power soft reset",
        }
        .unsupported("IPMI has no graceful restart; use soft power off, then power on")),
    }
}

/// Creates a random generator. Each socket has its own, so that sockets do not contend for one.
fn generator(entropy: &dyn Entropy) -> StdRng {
    let mut seed = [0; 32];
    for chunk in seed.chunks_exact_mut(8) {
        chunk.copy_from_slice(&entropy.next_u64().to_le_bytes());
    }
    StdRng::from_seed(seed)
}
