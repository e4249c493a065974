//! The state that the users of one serial console share with the task that talks to the BMC: the
//! history (the recent output), and the keystrokes queued for the BMC.

use super::copies::TenantHistory;
use super::history::History;
use super::screen::Screen;
use super::shared::Consoles;
use baton_model::ids::{LogIndex, NodeId, RequestId};
use baton_model::machine::BmcError;
use baton_model::node::edit::Refused;
use baton_model::port::BoxFuture;
use baton_model::port::console::{ConsoleRequest, ConsoleResponse, Cursor, KEYS_MAX, Terminal};
use baton_model::port::node::NodeError;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// Maximum number of readers of one console. This is enough for a team, but keeps one console from
/// using up the conductor's limit for all consoles together.
const READERS_MAX: usize = 16;
/// How long a request waits for output, or for space in the input queue. The wait must be shorter
/// than the five-second timeout of the router, which forwards requests between conductors.
const WAIT: Duration = Duration::from_secs(3);

/// The value of `problem` until the first connection attempt has ended.
pub(super) const CONNECTING: &str = "connecting to the BMC";

/// The shared state of one console.
pub(crate) struct Line {
    pub(super) all: Arc<Consoles>,
    stream: u64,
    readers: Semaphore,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    is_enabled: bool,
    history: Option<(TenantHistory, OwnedSemaphorePermit)>,
    /// Whether the history was fetched from the other conductors. Users cannot read the history
    /// before that.
    is_fetched: bool,
    boot: Option<Screen>,
    /// The reason why there is no BMC session.
    problem: Option<String>,
    /// The URL of the TCP port on which this conductor serves the console, or the reason why there
    /// is no port. `None` before the first attempt to bind.
    url: Option<Result<Option<String>, String>>,
    viewer: Option<String>,
    /// Why the BMC has refused the last login, until that is reported.
    refusal: Option<Box<str>>,
    keys: Vec<u8>,
    /// The ids of the latest input requests, for deduplication: the router retries a request whose
    /// response was lost.
    typed: VecDeque<RequestId>,
}

fn conflict(text: impl Into<Box<str>>) -> NodeError {
    Refused::new(409, text).into()
}

impl Line {
    pub(super) fn new(all: Arc<Consoles>) -> Self {
        Self {
            stream: all.env.entropy.next_u64(),
            all,
            readers: Semaphore::new(READERS_MAX),
            state: Mutex::default(),
            changed: Notify::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn take_refusal(&self) -> Option<Box<str>> {
        self.state().refusal.take()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.notify_waiters();
    }

    async fn wait_for<T>(&self, check: impl Fn(&mut State) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = check(&mut self.state()) {
                return found;
            }
            changed.await;
        }
    }

    /// Enables the console and returns its history, or `None` if the conductor has reached
    /// `consoles_max`.
    pub(super) fn enable(&self, node: NodeId, tenant: LogIndex) -> Option<TenantHistory> {
        let mut state = self.state();
        let permit = match state.history.take() {
            Some((_, permit)) => permit,
            None => self.all.histories.clone().try_acquire_owned().ok()?,
        };
        let kept = self.all.copies.open(node, tenant);
        state.history = Some((kept.clone(), permit));
        state.url = None;
        state.is_enabled = true;
        Some(kept)
    }

    /// Completes the history with the output that other conductors have stored. Does nothing if the
    /// history was already fetched.
    pub(super) async fn fetch(&self, kept: &TenantHistory) {
        if !self.state().is_fetched {
            self.all.copies.fetch(kept).await;
            self.change(|state| state.is_fetched = true);
        }
    }

    /// Waits until the history is fetched, so that new output can be appended, or until the console
    /// is disabled.
    pub(super) async fn fetched(&self) {
        self.wait_for(|state| (state.is_fetched || !state.is_enabled).then_some(()))
            .await;
    }

    pub(super) fn disable(&self) {
        self.change(|state| {
            state.is_enabled = false;
            state.keys.clear();
        });
    }

    /// Drops the history, unless the console is enabled again.
    pub(super) fn drop_history(&self) {
        let mut state = self.state();
        if !state.is_enabled {
            state.history = None;
        }
    }

    pub(super) fn keep_last_lines(&self, is_wanted: bool) {
        self.state().boot = is_wanted.then(Screen::default);
    }

    pub(super) fn last_lines(&self) -> Option<String> {
        self.state().boot.as_mut()?.last_lines()
    }

    pub(super) fn set_url(&self, url: Result<Option<String>, String>) {
        self.state().url = Some(url);
    }

    /// Sets or clears the reason why there is no BMC session. Also discards queued keystrokes,
    /// because the machine may show a different prompt when the next BMC session starts.
    pub(super) fn set_problem(&self, problem: Option<String>) {
        self.change(|state| {
            state.problem = problem;
            state.keys.clear();
        });
    }

    /// Admits one more reader: acquires one permit from this console's limit, and one from the
    /// conductor's limit for all consoles.
    pub(super) fn admit(&self) -> Result<[SemaphorePermit<'_>; 2], Refused> {
        let full = |what| Refused::new(429, format!("This {what} has too many readers."));
        let here = self.readers.try_acquire().map_err(|_| full("console"))?;
        Ok([
            here,
            self.all
                .readers
                .try_acquire()
                .map_err(|_| full("conductor"))?,
        ])
    }

    /// Calls `read` with the history. If the console was closed meanwhile, returns `NotOwner`,
    /// which makes the router look up the node's conductor again and retry the request.
    pub(super) fn history<T>(&self, read: impl FnOnce(&History) -> T) -> Result<T, NodeError> {
        let state = self.state();
        let (kept, _) = state.history.as_ref().ok_or(NodeError::NotOwner(None))?;
        Ok(read(&kept.lock()))
    }

    /// Waits until there is output after `position`, or the BMC session begins or ends.
    pub(super) async fn wait_for_update(&self, position: u64) {
        let problem = self.state().problem.clone();
        self.wait_for(|state| {
            let end = state.history.as_ref().map(|(kept, _)| kept.lock().end());
            (end != Some(position) || state.problem != problem).then_some(())
        })
        .await;
    }

    /// Queues the keystrokes `keys` in one piece, waiting until the input queue has space for all
    /// of them.
    pub(super) async fn queue_input(
        &self,
        keys: &[u8],
        id: Option<&RequestId>,
    ) -> Result<(), NodeError> {
        self.wait_for(|state| {
            if id.is_some_and(|id| state.typed.contains(id)) {
                return Some(Ok(()));
            }
            if !state.is_enabled || state.problem.is_some() {
                return Some(Err(conflict(
                    "The input was not sent: there is no session with the BMC.",
                )));
            }
            (state.keys.len() + keys.len() <= KEYS_MAX).then(|| {
                state.keys.extend(keys);
                state.typed.extend(id.cloned());
                if state.typed.len() > READERS_MAX {
                    state.typed.pop_front();
                }
                self.changed.notify_waiters();
                Ok(())
            })
        })
        .await
    }

    /// Handles a user's request for a console that is enabled in the node record.
    pub(crate) async fn handle_request(
        &self,
        id: RequestId,
        request: ConsoleRequest,
    ) -> Result<ConsoleResponse, NodeError> {
        if !self.state().is_enabled {
            return Err(conflict(
                "The conductor of this node has reached its limit of consoles; see `[console] consoles_max`.",
            ));
        }
        if !self.state().is_fetched {
            return Err(NodeError::NotOwner(None));
        }
        match request {
            // `Copies`, which replicates histories between conductors, handles `Copy` requests, so
            // they never get here.
            ConsoleRequest::Copy(_) => Err(NodeError::NotOwner(None)),
            ConsoleRequest::Viewer => {
                let known = self.wait_for(|state| match state.problem.as_deref() {
                    Some(CONNECTING) => None,
                    Some(problem) => Some(Err(problem.to_owned())),
                    None => state.viewer.clone().map(Ok),
                });
                let known = timeout(WAIT, known).await;
                Ok(ConsoleResponse::Viewer(
                    known.unwrap_or_else(|_| Err(CONNECTING.to_owned())),
                ))
            }
            ConsoleRequest::Url => {
                let url = self.state().url.clone().ok_or(NodeError::NotOwner(None))?;
                let url = url.map_err(NodeError::unavailable)?;
                Ok(ConsoleResponse::Url(url))
            }
            ConsoleRequest::Read(after) => self.read(after).await,
            ConsoleRequest::Search(query) => {
                self.history(|history| ConsoleResponse::Search(history.search(&query)))
            }
            ConsoleRequest::Type { stream, .. } if stream != self.stream => Err(conflict(
                "The input was not sent: the console was restarted since it was read.",
            )),
            ConsoleRequest::Type { keys, .. } => {
                let _permits = self.admit()?;
                let pressed = timeout(WAIT, self.queue_input(&keys, Some(&id))).await;
                pressed.map_err(|_| {
                    conflict(
                        "The input was not sent: the BMC has not accepted the earlier input yet.",
                    )
                })??;
                Ok(ConsoleResponse::Type)
            }
        }
    }

    async fn read(&self, after: Option<Cursor>) -> Result<ConsoleResponse, NodeError> {
        let _permits = self.admit()?;
        let stream = self.stream;
        let after = after
            .filter(|cursor| cursor.stream == stream)
            .map(|cursor| cursor.position);
        if let Some(position) = after {
            timeout(WAIT, self.wait_for_update(position))
                .await
                .unwrap_or_default();
        }
        let problem = self.state().problem.clone();
        self.history(|history| ConsoleResponse::Read {
            text: history.since(after).to_owned(),
            cursor: Cursor {
                stream,
                position: history.end(),
            },
            problem,
        })
    }
}

impl Terminal for Line {
    fn connected(&self, outcome: Result<(), &BmcError>) {
        if let Err(BmcError::Refused { reason, .. }) = outcome {
            self.state().refusal = Some(reason.clone());
        }
        self.set_problem(outcome.err().map(ToString::to_string));
    }

    fn found_viewer(&self, url: String) {
        self.state().viewer = Some(url);
    }

    fn printed(&self, bytes: &[u8]) {
        self.change(|state| {
            if let Some(screen) = &mut state.boot {
                screen.print(bytes);
            }
            if let (true, Some((kept, _))) = (state.is_enabled && state.is_fetched, &state.history)
            {
                kept.lock().print(self.all.env.clock.wall(), bytes);
            }
        });
    }

    fn typed(&self, bytes_max: usize) -> BoxFuture<'_, Vec<u8>> {
        Box::pin(self.wait_for(move |state| {
            let count = state.keys.len().min(bytes_max);
            (count > 0).then(|| {
                self.changed.notify_waiters();
                state.keys.drain(..count).collect()
            })
        }))
    }

    /// Whether this conductor is allowed to take the BMC's only serial console away from another
    /// client of the BMC. That requires a valid lease (the time-limited right to manage nodes): a
    /// partitioned conductor must not take the console back from the conductor that now manages the
    /// node.
    fn has_priority(&self) -> bool {
        self.state().is_enabled && !self.all.lease.remaining().is_zero()
    }
}
