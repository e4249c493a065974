//! The native Redfish client.
//!
//! In steady state, reading the power state is one GET on a keep-alive connection, driven by the
//! caller's own Tokio task. Each system has at most one connection and one call at a time, and the
//! systems of a BMC share a session. The state for one system is a `Link`, which a bounded pool
//! closes when idle. Each call ends within its time limit (`budget`), including logins, reconnects
//! and handshakes. If a call's future is dropped, its connection is closed. A firmware upload and
//! an event stream are the exceptions: each has a connection of its own, which outlasts the call. A
//! long list of tasks is read over several connections (`read_ahead`).
//!
//! The modules form layers, each of which uses only the earlier ones: `decode` (JSON), `tls` and
//! `stream` (a connection), `exchange` (one request), `pool` (state per BMC), `delivery` (choice of
//! connection), `conversation` and `failure` (statuses, error messages), `session` and `fallback`
//! (login), `resource` and `change` (reading and changing resources), `system`, `reset`, `boot` and
//! the rest (Redfish operations).
//!
//! This client does not decide when and how often a call is retried. The sync pool, the conductor's
//! scheduler for all BMC calls, does that.

mod account;
mod adapters;
mod bios;
mod bios_registry;
mod boot;
mod calls;
mod certificate;
mod change;
mod chassis;
mod chassis_power;
mod clock;
mod collection;
mod config;
mod confirm_off;
pub(crate) mod console;
mod conversation;
mod decode;
mod delivery;
mod detect;
mod drive;
mod event_log;
mod event_source;
mod event_stream;
mod events;
mod exchange;
mod failure;
mod fallback;
mod fault_search;
mod faults;
mod findings;
mod firmware_inventory;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod inventory;
mod job_request;
mod jobs;
mod layout;
mod light;
mod login_history;
mod media;
mod multipart;
mod open_response;
mod overrides;
mod parts;
mod pool;
mod read_ahead;
mod reset;
mod reset_type;
mod resource;
mod sensors;
mod session;
mod sse;
mod stats;
mod storage;
#[cfg(test)]
mod strategies;
mod stream;
mod system;
mod task;
mod task_cache;
mod task_lists;
mod tls;
mod tls_error;
mod tls_handshake;
#[cfg(feature = "openssl")]
mod tls_openssl;
mod tls_stream;
mod upload;
mod virtual_cd;

pub use config::RedfishConfig;
pub use reset_type::{ResetSet, ResetType};
pub use stats::RedfishStats;

use self::config::Period;
use self::conversation::Conversation;
use self::multipart::Uploads;
use self::pool::{Limits, Link, Pool, Retired};
use self::stats::Counters;
use self::stream::Endpoint;
use self::tls::TlsConfigs;
use baton_config::resources::FileShares;
use baton_model::driver::redfish::{RedfishAuth, RedfishTarget};
use baton_model::machine::{BmcError, Call, CallResponse, Delivery, PowerReading};
use futures_util::StreamExt as _;
use std::fmt;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

/// Time limit for one logout. If the logout does not finish, the BMC expires the session by itself
/// after some minutes.
const LOGOUT_BUDGET: Duration = Duration::from_secs(5);
/// Maximum number of concurrent logouts, both in the background and during a graceful shutdown of
/// baton. This is enough to log out of all BMCs of a rack at once, but not enough to overload a
/// network switch.
const LOGOUTS_MAX: usize = 256;

/// Why a read-only client does not send a change.
pub(crate) const ONLY_READS: &str = "baton only observes it, and sends no changes";

/// Why no connection could be made.
#[derive(Debug)]
enum ConnectError {
    /// This process has no file descriptor left.
    NoDescriptors,
    /// No TCP connection; contains the operating system's message.
    Unreachable(String),
    /// The connection broke during the handshake, as it does while a BMC starts.
    Broken(String),
    /// The TLS handshake failed, or the certificate was rejected.
    Tls(String),
    /// The target cannot be used as it is configured.
    Misconfigured(String),
}

/// The state that is shared by all calls to all BMCs.
struct Shared {
    /// The authentication type for nodes that do not set one.
    auth: RedfishAuth,
    connect_timeout: Period,
    tls: TlsConfigs,
    pool: Pool,
    login_history: login_history::LoginHistory,
    counters: Counters,
    /// Logouts in the background; [`RedfishClient::close`] waits for them.
    logouts: TaskTracker,
    logout_permits: Arc<Semaphore>,
    uploads: Uploads,
    /// One permit for each event stream.
    streams: Arc<Semaphore>,
    registry_permits: Semaphore,
    long_log_permits: Semaphore,
    is_read_only: AtomicBool,
}

/// Talks to all Redfish BMCs. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct RedfishClient {
    shared: Arc<Shared>,
}

impl fmt::Debug for RedfishClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedfishClient")
            .field("stats", &self.stats())
            .finish()
    }
}

impl RedfishClient {
    /// Creates a client without connections or sessions.
    #[must_use]
    pub fn new(config: RedfishConfig) -> Self {
        let allowed = FileShares::of_process().bmcs;
        if allowed < config.connections_max {
            tracing::info!(
                allowed,
                wanted = config.connections_max,
                "the limit of open files allows fewer connections to Redfish BMCs; with more BMCs, reads need new logins"
            );
        }
        let limits = Limits {
            targets_max: config.targets_max.max(1),
            target_idle: config.target_idle,
            connections_max: config.connections_max.min(allowed).max(1),
        };
        let streams_max = config.streams_max.min(limits.connections_max / 2);
        Self {
            shared: Arc::new(Shared {
                auth: config.auth,
                connect_timeout: Period::new(config.connect_timeout),
                tls: TlsConfigs::new(config.verify_ca, config.tls_minimum),
                pool: Pool::new(limits, config.connection_idle),
                login_history: login_history::LoginHistory::default(),
                counters: Counters::default(),
                logouts: TaskTracker::new(),
                logout_permits: Arc::new(Semaphore::new(LOGOUTS_MAX)),
                uploads: Uploads::default(),
                streams: Arc::new(Semaphore::new(streams_max)),
                registry_permits: Semaphore::new(bios_registry::AT_ONCE_MAX),
                long_log_permits: Semaphore::new(event_log::LONG_AT_ONCE_MAX),
                is_read_only: AtomicBool::new(false),
            }),
        }
    }

    /// Applies the timeouts of a reloaded configuration. The other settings are fixed when the
    /// client is created.
    pub fn set_periods(&self, config: &RedfishConfig) {
        self.shared.connect_timeout.set(config.connect_timeout);
        self.shared.pool.connection_idle.set(config.connection_idle);
    }

    /// Allows only `GET` from now on, besides the client's own login and logout.
    pub(crate) fn set_read_only(&self) {
        self.shared.is_read_only.store(true, Ordering::Relaxed);
    }

    /// Returns the counters since the client was created.
    #[must_use]
    pub fn stats(&self) -> RedfishStats {
        let counters = &self.shared.counters;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        RedfishStats {
            requests: read(&counters.requests),
            connections: read(&counters.connections),
            handshakes_full: read(&counters.handshakes_full),
            handshakes_resumed: read(&counters.handshakes_resumed),
            logins: read(&counters.logins),
            logouts: read(&counters.logouts),
            connections_open: self.shared.pool.open.load(Ordering::Relaxed) as u64,
            targets: self.shared.pool.len() as u64,
        }
    }

    // --- Calls -----------------------------------------------------------------------------------

    /// Reads the power state.
    ///
    /// # Errors
    /// See [`BmcError`].
    pub async fn power_state(
        &self,
        target: &Arc<RedfishTarget>,
        budget: Duration,
    ) -> Result<PowerReading, BmcError> {
        match self.call(target, &Call::ReadPower, budget).await? {
            CallResponse::Power(read) => Ok(read.power),
            _ => Ok(PowerReading::Unknown),
        }
    }

    /// Logs out of a BMC and drops its cached state. Call this when a node's `driver_info` changes,
    /// or when the node moves to another conductor.
    pub async fn forget(&self, target: &RedfishTarget) {
        if let Some(link) = self.shared.pool.remove(target) {
            retire(&self.shared, link, Instant::now() + LOGOUT_BUDGET).await;
        }
    }

    /// Logs out of all BMCs, within `budget`.
    pub async fn close(&self, budget: Duration) {
        let shared = &self.shared;
        let (links, deadline) = (shared.pool.drain(), Instant::now() + budget);
        let all = async {
            futures_util::stream::iter(links)
                .for_each_concurrent(LOGOUTS_MAX, |link| retire(shared, link, deadline))
                .await;
            shared.logouts.close();
            shared.logouts.wait().await;
            shared.logouts.reopen();
        };
        if tokio::time::timeout(budget, all).await.is_err() {
            tracing::warn!("could not close all Redfish sessions; they will expire");
        }
    }

    // --- One conversation at a time --------------------------------------------------------------

    /// Locks the `Link` of the BMC `target`. Waits while another call holds that lock.
    async fn hold(&self, target: &Arc<RedfishTarget>) -> OwnedMutexGuard<Link> {
        loop {
            let (link, retired) = self.shared.pool.link(target);
            for link in retired {
                self.retire_in_background(link);
            }
            let held = link.lock_owned().await;
            if !held.is_retired() {
                return held;
            }
        }
    }

    /// Unlocks a link. If the link was removed from the pool while it was locked, also closes its
    /// Redfish session, which would otherwise leak.
    fn release(&self, mut held: OwnedMutexGuard<Link>) {
        held.watch_connection();
        if held.is_retired() && held.session.is_some() {
            let link = Arc::clone(OwnedMutexGuard::mutex(&held));
            drop(held);
            self.retire_in_background(link);
        }
    }

    /// Logs out in a background task. If [`LOGOUTS_MAX`] such tasks are already running, there is
    /// no logout, and the session is left to expire at the BMC.
    fn retire_in_background(&self, link: Retired) {
        if let Ok(permit) = Arc::clone(&self.shared.logout_permits).try_acquire_owned() {
            let shared = Arc::clone(&self.shared);
            self.shared.logouts.spawn(async move {
                retire(&shared, link, Instant::now() + LOGOUT_BUDGET).await;
                drop(permit);
            });
        }
    }
}

/// Ends the subscription, the session and the connection of a link that has left the pool. The
/// caller stops waiting at `deadline`.
async fn retire(shared: &Shared, link: Retired, deadline: Instant) {
    let deadline = deadline.min(Instant::now() + LOGOUT_BUDGET);
    let ended = tokio::time::timeout(LOGOUT_BUDGET, async {
        let mut held = link.lock().await;
        let target = Arc::clone(&held.target);
        let path = held.session_path().map(Box::<str>::from);
        if held.subscription.is_some() && path.is_some() {
            let session = held.session.clone();
            // The other half is for the logout.
            let budget = deadline.saturating_duration_since(Instant::now()) / 2;
            let scope = CallScope {
                bound_to: path.as_deref(),
                ..CallScope::new(&target, "unsubscribe", budget)
            };
            let mut conversation = scope.conversation(shared, &mut held);
            let delete = Box::pin(conversation.delete_subscription());
            let result = tokio::time::timeout(budget, delete).await;
            if !matches!(result, Ok(Ok(()))) {
                tracing::debug!(?result, "could not delete the event subscription");
            }
            drop(conversation);
            held.session = session;
        }
        let scope = CallScope::new(&target, "log out", LOGOUT_BUDGET);
        scope.conversation(shared, &mut held).log_out().await;
        held.stream = None;
    });
    if ended.await.is_err() {
        tracing::debug!("could not close the Redfish session; it will expire");
    }
}

/// The operation, deadline and options of one call.
struct CallScope<'a> {
    target: &'a RedfishTarget,
    operation: &'static str,
    budget: Duration,
    deadline: Instant,
    /// The number of connection attempts so far.
    attempts: AtomicU32,
    /// The path of the only Redfish session in which this call is allowed to run. If that session
    /// is not open, no request is sent.
    bound_to: Option<&'a str>,
    /// Whether GET requests are retried after transient failures.
    retries_reads: bool,
    /// Whether the call must send the password, instead of using the session of another system.
    tests_password: bool,
    /// Until when to wait for the response to the login in flight.
    login_deadline: Mutex<Option<Instant>>,
    /// Whether the call runs past its deadline, only to learn the outcome of its login.
    is_overdue: AtomicBool,
    /// Whether a request that changes something may have reached the BMC.
    has_sent_change: AtomicBool,
}

impl<'a> CallScope<'a> {
    fn new(target: &'a RedfishTarget, operation: &'static str, budget: Duration) -> Self {
        Self {
            target,
            operation,
            budget,
            deadline: Instant::now() + budget,
            attempts: AtomicU32::new(0),
            bound_to: None,
            retries_reads: false,
            tests_password: false,
            login_deadline: Mutex::new(None),
            is_overdue: AtomicBool::new(false),
            has_sent_change: AtomicBool::new(false),
        }
    }

    fn conversation<'t>(&'t self, shared: &'t Shared, link: &'t mut Link) -> Conversation<'t> {
        Conversation {
            shared,
            tests_basic: !link.basic_works || link.is_basic_unanswered,
            link,
            target: self.target,
            scope: self,
            retries_reads: self.retries_reads,
            basic_this_call: false,
            fallback: None,
            was_session_refused: false,
            has_logged_in: false,
            if_match: None,
            is_authenticated: false,
            body_max: exchange::BODY_BYTES_MAX,
            is_null_absent: false,
            responded_at: None,
            image: None,
            new_password: Default::default(),
        }
    }

    /// Runs `call`, and fails it at the deadline, unless a login is in flight then. It takes a
    /// function, because a future as argument would be stored twice. That would add several
    /// kilobytes, which every read of every BMC would have to allocate and move.
    async fn within<T, F>(&self, call: impl FnOnce() -> F) -> Result<T, BmcError>
    where
        F: Future<Output = Result<T, BmcError>>,
    {
        let mut call = std::pin::pin!(call());
        let mut deadline = Some(self.deadline);
        while let Some(at) = deadline {
            if let Ok(result) = tokio::time::timeout_at(at, &mut call).await {
                return result.map_err(|error| self.with_delivery(error));
            }
            self.is_overdue.store(true, Ordering::Relaxed);
            deadline = self.set_login_deadline(None);
        }
        Err(self.with_delivery(self.overdue()))
    }

    fn note_change(&self) {
        self.has_sent_change.store(true, Ordering::Relaxed);
    }

    fn with_delivery(&self, error: BmcError) -> BmcError {
        if self.has_sent_change.load(Ordering::Relaxed) {
            error
        } else {
            error.not_sent()
        }
    }

    /// Returns the previous value.
    fn set_login_deadline(&self, deadline: Option<Instant>) -> Option<Instant> {
        let known = self.login_deadline.lock();
        std::mem::replace(&mut known.unwrap_or_else(PoisonError::into_inner), deadline)
    }

    /// Fails if the call may send no further request.
    fn check_deadline(&self) -> Result<(), BmcError> {
        if self.is_overdue.load(Ordering::Relaxed) {
            return Err(self.overdue());
        }
        Ok(())
    }

    fn overdue(&self) -> BmcError {
        if self.attempts.load(Ordering::Relaxed) > 0 {
            return self.silent(self.budget);
        }
        BmcError::ClientBusy {
            bmc: Endpoint::of(self.target).authority.into(),
            reason: "a previous call to this BMC has not finished".into(),
        }
    }

    /// Returns the error for a BMC that did not respond within this time.
    fn silent(&self, within: Duration) -> BmcError {
        BmcError::Silent {
            bmc: Endpoint::of(self.target).authority.into(),
            operation: self.operation,
            within,
            attempts: self.attempts.load(Ordering::Relaxed),
            cause: Default::default(),
            delivery: Delivery::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::driver::redfish::parse;
    use baton_model::ids::NodeId;

    /// Every time the power state of a BMC is read, the future of that read is allocated, and is
    /// moved twice. To keep the future small, its rarely needed parts (login, handshakes) must be
    /// boxed.
    #[test]
    fn a_read_carries_nothing_that_it_seldom_needs() {
        let client = RedfishClient::new(RedfishConfig::default());
        let info = serde_json::json!({ "redfish_address": "192.0.2.1" });
        let info = info.as_object().expect("object");
        let target = Arc::new(parse(NodeId(uuid::Uuid::nil()), info).expect("valid"));
        let call = client.power_state(&target, Duration::from_secs(1));
        assert!(size_of_val(&call) <= 4096, "{} bytes", size_of_val(&call));
    }
}
