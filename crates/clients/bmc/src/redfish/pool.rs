//! The state that is kept per BMC between calls, and its expiry.
//!
//! A [`Link`] is the state for one BMC. It holds at most one connection, the Redfish session, and
//! cached facts about the BMC. Its lock ensures that only one call to a BMC runs at a time. The
//! pool's `Table` has one entry for each link.
//!
//! Expiry uses the clock algorithm. The entries form a ring, and each call advances a "hand" by one
//! entry. If that entry has been idle for `connection_idle`, its connection is closed. If it has
//! been idle for `target_idle`, the link is dropped. So the pool is bounded without a background
//! task. Each call also frees the connections that BMCs have closed since the last call.
//!
//! Invariant: a link is marked `retired` at the moment it is removed from the table. No later call
//! uses a retired link to log in. If a running call still holds the link, that call closes the
//! link's Redfish session when it ends.

use super::chassis_power::ChassisPower;
use super::config::Period;
use super::decode::ResetAction;
use super::fault_search::Search;
use super::job_request::PreparedJob;
use super::multipart::Upload;
use super::stream::{Endpoint, Stream};
use super::task_cache::TaskSources;
use super::tls::TicketSlot;
use crate::vendor::Vendor;
use baton_model::driver::layout::Layout;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::LeakDetectors;
use hyper::Method;
use hyper::Uri;
use hyper::header::HeaderValue;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Wake, Waker};
use std::time::Duration;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::Instant;

/// The number of entries by which the clock hand advances per call. With one entry per call, the
/// hand goes round the ring in as many calls as there are BMCs. So each link is checked as often as
/// an average BMC is called.
const HAND_STEPS: usize = 1;
/// Maximum number of entries that the hand checks when it looks for one to evict. If all of them
/// were recently used, the first checked entry is evicted.
const EVICTION_STEPS: usize = 256;

/// The authentication method that is known to work with a BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoginMethod {
    /// Not tried yet.
    Unknown,
    /// A session has worked with this BMC, so each call tries a session first.
    Session,
    /// The BMC has refused to open a session, or does not support sessions. Basic authentication
    /// works or is being tried.
    Basic,
}

/// An open Redfish session, which the links to all systems of a BMC share.
pub(super) struct RedfishSession {
    /// The credentials that have opened it.
    pub(super) target: Arc<RedfishTarget>,
    /// `X-Auth-Token`.
    pub(super) token: HeaderValue,
    /// The path of the session's resource. A DELETE of that path logs out.
    pub(super) location: Option<Uri>,
    pub(super) since: Instant,
}

/// An event subscription that baton has created for power sync.
#[derive(Clone)]
pub(super) struct Subscription {
    pub(super) path: Uri,
    pub(super) destination: Box<str>,
}

/// Everything that is kept about one BMC. Only one call (`Conversation`) holds it at a time.
pub(super) struct Link {
    pub(super) target: Arc<RedfishTarget>,
    pub(super) stream: Option<Stream>,
    pub(super) tickets: Arc<TicketSlot>,
    /// The value of the `Host` header.
    pub(super) host: HeaderValue,
    /// The `Authorization` header for basic authentication, built when first needed.
    pub(super) basic: Option<HeaderValue>,
    pub(super) login: LoginMethod,
    /// The last response showed that the BMC accepts our basic credentials.
    pub(super) basic_works: bool,
    /// The last request with basic authentication got no response, which may be a slow refusal.
    pub(super) is_basic_unanswered: bool,
    pub(super) session: Option<Arc<RedfishSession>>,
    /// `Links.Sessions` of the service root.
    pub(super) sessions: Option<Uri>,
    /// `Systems` of the service root.
    pub(super) systems: Option<Uri>,
    /// The system to manage.
    pub(super) system: Option<Uri>,
    /// Of the service root; see [`Layout::fingerprint`].
    pub(super) fingerprint: Option<u64>,
    /// At first the stored one, and then what this client has found.
    pub(super) layout: Option<Arc<Layout>>,
    /// Whether the next read of the tasks may use the paths of the stored layout.
    pub(super) inherits_tasks: bool,
    /// Whether the BMC has ever served the system.
    pub(super) has_served_system: bool,
    /// The reset action of the system; known after the first full read.
    pub(super) reset: Option<Box<ResetAction>>,
    pub(super) vendor: &'static Vendor,
    /// After the BMC has accepted a restart of the machine, a power state of "on" is not trusted
    /// until this time, because it can still be the state from before the restart.
    pub(super) settles_until: Option<Instant>,
    /// When the power button was pushed for a start that the BMC does not show yet.
    pub(super) pushed_at: Option<Instant>,
    /// When the BMC has accepted a start that it does not show yet.
    pub(super) started_at: Option<Instant>,
    /// Whether its firmware shows each start late; `None` until a start has been late.
    pub(super) starts_slowly: Option<bool>,
    pub(super) chassis: ChassisPower,
    /// The BMC refused `Accept-Encoding: identity`.
    pub(super) any_encoding: bool,
    /// Whether connections to this BMC can be reused for more than one request.
    pub(super) reuse: Reuse,
    /// How long the last read of the power state has taken.
    pub(super) last_read_took: Duration,
    /// The leak detectors that the last complete search has found, or the last call has named.
    pub(super) leak_detectors: Option<LeakDetectors>,
    /// Whether the BMC has shown this client a leak detector.
    pub(super) has_shown_detector: bool,
    /// The search for faults that is running, or that a call could not finish.
    pub(super) search: Option<Box<Search>>,
    /// Known after the first read of the tasks.
    pub(super) tasks: Option<Box<TaskSources>>,
    /// An image that the BMC is inserting.
    pub(super) insertion: Option<Box<Insertion>>,
    pub(super) prepared_job: Option<Box<PreparedJob>>,
    /// The firmware upload to this BMC that is waiting or in progress.
    pub(super) upload: Option<Box<Upload>>,
    /// The subscription is deleted when the link is retired.
    pub(super) subscription: Option<Box<Subscription>>,
    /// Set when the link is removed from the table. The flag is shared with the link's `Entry`.
    retired: Arc<AtomicBool>,
    /// An [`IdleWaker`], if the link is in the pool.
    waker: Waker,
}

impl Link {
    pub(super) fn new(target: Arc<RedfishTarget>, retired: Arc<AtomicBool>) -> Self {
        let host = HeaderValue::from_str(Endpoint::of(&target).authority)
            .unwrap_or_else(|_| HeaderValue::from_static("bmc"));
        Self {
            fingerprint: None,
            layout: target.layout.0.clone(),
            inherits_tasks: true,
            target,
            stream: None,
            tickets: Arc::default(),
            host,
            basic: None,
            login: LoginMethod::Unknown,
            basic_works: false,
            is_basic_unanswered: false,
            session: None,
            sessions: None,
            systems: None,
            system: None,
            has_served_system: false,
            reset: None,
            vendor: Vendor::generic(),
            settles_until: None,
            pushed_at: None,
            started_at: None,
            starts_slowly: None,
            chassis: ChassisPower::default(),
            any_encoding: false,
            reuse: Reuse::default(),
            last_read_took: Duration::ZERO,
            leak_detectors: None,
            has_shown_detector: false,
            search: None,
            tasks: None,
            insertion: None,
            prepared_job: None,
            upload: None,
            subscription: None,
            retired,
            waker: Waker::noop().clone(),
        }
    }

    /// Drops the connection if the BMC has closed it, and otherwise has the pool notice when it
    /// does. Until the next read, it would take a socket at both ends, and 5 KiB for TLS.
    pub(super) fn watch_connection(&mut self) {
        self.stream.take_if(|stream| !stream.is_usable(&self.waker));
    }

    /// Returns how long to wait for a resource that a power command can do without.
    pub(super) fn optional_read_limit(&self) -> Duration {
        crate::optional_read_limit(self.last_read_took * 2)
    }

    /// Whether the link has left the table. If so, the caller must look up the BMC again.
    pub(super) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// The path of the open session.
    pub(super) fn session_path(&self) -> Option<&str> {
        let session = self.session.as_ref()?;
        session.location.as_ref().map(Uri::path)
    }

    /// Clears the cached resource paths, but keeps the session and credentials.
    pub(super) fn forget_paths(&mut self) {
        self.sessions = None;
        self.systems = None;
        self.system = None;
        self.layout = None;
        self.reset = None;
        self.tasks = None;
    }
}

/// The links on whose idle connections something has arrived. A link is added once for each
/// `watch_connection`, and each call empties the list.
type Readable = Arc<Mutex<Vec<Weak<AsyncMutex<Link>>>>>;

struct IdleWaker {
    link: Weak<AsyncMutex<Link>>,
    readable: Readable,
}

impl Wake for IdleWaker {
    fn wake(self: Arc<Self>) {
        let mut readable = self.readable.lock().unwrap_or_else(PoisonError::into_inner);
        readable.push(Weak::clone(&self.link));
    }
}

/// One entry of the table.
pub(super) struct Entry {
    pub(super) link: Arc<AsyncMutex<Link>>,
    target: Arc<RedfishTarget>,
    /// The time of the last use, in milliseconds since the pool was created.
    used_ms: AtomicU64,
    /// Set by every use and cleared by the clock hand (second-chance eviction).
    used_since_hand: AtomicBool,
    /// Set when the entry is removed from the map.
    retired: Arc<AtomicBool>,
}

impl Entry {
    /// Closes the connection, if there is one and nobody is using it.
    fn close(&self) -> bool {
        self.link
            .try_lock()
            .is_ok_and(|mut link| link.stream.take().is_some())
    }

    /// Removes the entry from the map, and returns its link. The caller must then lock the link and
    /// close its Redfish session.
    fn retire(&self, entries: &mut HashMap<Arc<RedfishTarget>, Arc<Self>>) -> Retired {
        self.retired.store(true, Ordering::Release);
        entries.remove(&self.target);
        Arc::clone(&self.link)
    }
}

/// How much is kept and for how long.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) targets_max: usize,
    pub(super) target_idle: Duration,
    pub(super) connections_max: usize,
}

/// All links.
pub(super) struct Pool {
    limits: Limits,
    /// A connection unused for this long is closed.
    pub(super) connection_idle: Period,
    started: Instant,
    /// The number of open connections. Each `Stream` increments it when created, and decrements it
    /// when dropped.
    pub(super) open: Arc<AtomicUsize>,
    table: Mutex<Table>,
    readable: Readable,
}

#[derive(Default)]
struct Table {
    entries: HashMap<Arc<RedfishTarget>, Arc<Entry>>,
    /// The ring of the clock algorithm: it contains every entry exactly one time, and the hand
    /// points at its front. It can still contain entries that were removed from `entries`.
    ring: VecDeque<Arc<Entry>>,
}

/// A link that was removed from the table. Its Redfish session can still be open, and then has to
/// be closed.
pub(super) type Retired = Arc<AsyncMutex<Link>>;

impl Pool {
    pub(super) fn new(limits: Limits, connection_idle: Duration) -> Self {
        Self {
            limits,
            connection_idle: Period::new(connection_idle),
            started: Instant::now(),
            open: Arc::default(),
            table: Mutex::default(),
            readable: Arc::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns two things: the link of the BMC `target`, which is created if needed, and the links
    /// that were retired during this lookup.
    pub(super) fn link(&self, target: &Arc<RedfishTarget>) -> (Retired, Vec<Retired>) {
        self.drop_closed_connections();
        let now = self.now_ms();
        let mut table = self.lock();
        let mut retired = Vec::new();
        // Advance the hand by one extra entry while the ring contains retired entries. The hand
        // drops such entries from the ring, and must do so faster than they accumulate.
        let extra = usize::from(table.ring.len() > table.entries.len());
        self.move_hand(&mut table, HAND_STEPS + extra, now, &mut retired);
        if let Some(entry) = table.entries.get(target) {
            entry.used_ms.store(now, Ordering::Relaxed);
            entry.used_since_hand.store(true, Ordering::Relaxed);
            return (Arc::clone(&entry.link), retired);
        }
        if table.entries.len() >= self.limits.targets_max {
            self.make_room(&mut table, &mut retired);
        }
        let gone = Arc::new(AtomicBool::new(false));
        let link = Arc::new_cyclic(|own| {
            let (link, readable) = (Weak::clone(own), Arc::clone(&self.readable));
            AsyncMutex::new(Link {
                waker: Arc::new(IdleWaker { link, readable }).into(),
                ..Link::new(Arc::clone(target), Arc::clone(&gone))
            })
        });
        let entry = Arc::new(Entry {
            link,
            target: Arc::clone(target),
            used_ms: AtomicU64::new(now),
            used_since_hand: AtomicBool::new(true),
            retired: gone,
        });
        table.entries.insert(Arc::clone(target), Arc::clone(&entry));
        table.ring.push_back(Arc::clone(&entry));
        (Arc::clone(&entry.link), retired)
    }

    fn drop_closed_connections(&self) {
        let readable = self.readable.lock();
        let links = std::mem::take(&mut *readable.unwrap_or_else(PoisonError::into_inner));
        for link in links.iter().filter_map(Weak::upgrade) {
            // A call that holds the link checks the connection when it ends.
            if let Ok(mut link) = link.try_lock() {
                link.watch_connection();
            }
        }
    }

    /// Advances the clock hand: closes idle connections and retires idle links.
    fn move_hand(&self, table: &mut Table, steps: usize, now: u64, retired: &mut Vec<Retired>) {
        let connection_idle = millis(self.connection_idle.get());
        let target_idle = millis(self.limits.target_idle);
        for _ in 0..steps.min(table.ring.len()) {
            let Some(entry) = table.ring.pop_front() else {
                return;
            };
            if entry.retired.load(Ordering::Acquire) {
                continue; // it has left the map before; this was the last trace of it
            }
            let idle = now.saturating_sub(entry.used_ms.load(Ordering::Relaxed));
            if idle >= target_idle {
                retired.push(entry.retire(&mut table.entries));
                continue;
            }
            if idle >= connection_idle {
                entry.close();
            }
            table.ring.push_back(entry);
        }
    }

    /// Retires the first entry of the ring that was not used since the hand last passed it. If all
    /// checked entries were used, retires the first one that was checked.
    fn make_room(&self, table: &mut Table, retired: &mut Vec<Retired>) {
        let mut spare = None;
        for _ in 0..EVICTION_STEPS.min(table.ring.len()) {
            let Some(entry) = table.ring.pop_front() else {
                break;
            };
            if entry.retired.load(Ordering::Acquire) {
                continue;
            }
            if !entry.used_since_hand.swap(false, Ordering::Relaxed) {
                retired.push(entry.retire(&mut table.entries));
                return;
            }
            spare.get_or_insert_with(|| Arc::clone(&entry));
            table.ring.push_back(entry);
        }
        if let Some(entry) = spare {
            retired.push(entry.retire(&mut table.entries));
        }
    }

    /// Whether the number of open connections has reached the limit.
    pub(super) fn is_full(&self) -> bool {
        self.open.load(Ordering::Relaxed) >= self.limits.connections_max
    }

    /// Whether the limit of open connections is exceeded. That can happen because a running call
    /// opens its connection even if no idle one could be closed.
    pub(super) fn is_over(&self) -> bool {
        self.open.load(Ordering::Relaxed) > self.limits.connections_max
    }

    /// Closes one connection that was not used recently. The link stays in the pool, with its
    /// Redfish session and TLS ticket.
    pub(super) fn close_one(&self) {
        let mut table = self.lock();
        let mut spare = None;
        for _ in 0..EVICTION_STEPS.min(table.ring.len()) {
            let Some(entry) = table.ring.pop_front() else {
                break;
            };
            let second_chance = entry.used_since_hand.swap(false, Ordering::Relaxed);
            let closed = !second_chance && entry.close();
            if second_chance && spare.is_none() {
                spare = Some(Arc::clone(&entry));
            }
            table.ring.push_back(entry);
            if closed {
                return;
            }
        }
        // No idle connection was found. So close the connection of the first recently used entry
        // anyway.
        if let Some(entry) = spare {
            entry.close();
        }
    }

    /// Takes a target out of the table.
    pub(super) fn remove(&self, target: &RedfishTarget) -> Option<Retired> {
        let mut table = self.lock();
        let entry = table.entries.get(target).map(Arc::clone)?;
        Some(entry.retire(&mut table.entries))
    }

    /// Empties the table.
    pub(super) fn drain(&self) -> Vec<Retired> {
        let mut table = self.lock();
        let ring = std::mem::take(&mut table.ring);
        ring.iter()
            .filter(|entry| !entry.retired.load(Ordering::Acquire))
            .map(|entry| entry.retire(&mut table.entries))
            .collect()
    }

    /// How many targets are known.
    pub(super) fn len(&self) -> usize {
        self.lock().entries.len()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether it is safe if a request is carried out twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RepeatSafety {
    /// The request is idempotent: it reads, deletes, or sets a desired state.
    Harmless,
    /// The request is not idempotent: repeating it would carry out an action twice.
    Harmful,
}

impl RepeatSafety {
    pub(super) fn of(method: &Method) -> Self {
        if *method == Method::POST {
            Self::Harmful
        } else {
            Self::Harmless
        }
    }
}

/// Whether a BMC's connections can be reused, as observed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) enum Reuse {
    /// No connection has been reused yet.
    #[default]
    Untried,
    /// The last reuse of a connection succeeded.
    Works,
    /// This many connections in a row broke when they were reused.
    Breaks(u8),
}

/// A pending insertion of an image into a virtual drive.
#[derive(Clone)]
pub(super) struct Insertion {
    pub(super) image: Box<str>,
    pub(super) drive: Uri,
    pub(super) since: Instant,
    /// The BMC has accepted the request.
    pub(super) is_accepted: bool,
}
