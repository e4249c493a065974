//! Batches proposals (commands for the Raft log). All proposals that arrive while earlier log
//! entries are still being committed share the next entry.
//!
//! The cost of an entry (a round trip, an fsync on each member, openraft's bookkeeping) hardly
//! depends on its content, so batching is what makes throughput grow with the number of writers. A
//! proposal never waits for a batch to fill up.

use super::window::WindowSlot;
use super::{Cluster, Failure, Inner};
use super::{unavailable, unknown};
use crate::budget::{ByteBudget, Reservation, SMALL_BYTES_MAX};
use crate::codec::blob::Blob;
use crate::codec::peer::{Request, Response};
use crate::codec::state::decode_replies_of;
use crate::kv::BATCH_BYTES_MAX;
use baton_model::command::Reply;
use baton_model::ids::Position;
use baton_model::port::cluster::ProposeError;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Maximum of proposals that wait for the next entry. This equals the number of proposals that one
/// conductor can have in flight; see the module `window`.
pub(crate) const WAITING_MAX: usize = 4096;

/// The usual maximum of uncommitted log entries that one member has proposed at a time. With two,
/// one entry is written to disk while the next is being sent.
const ENTRIES_IN_FLIGHT: usize = 2;

/// While those wait for a slow disk, one more is sent after each such period. It can then share the
/// next sync, and does not miss its deadline in the queue.
const ENTRY_WAIT_MAX: Duration = Duration::from_millis(500);

/// Maximum of proposal bytes in one entry, unless a single proposal is larger. That is a few
/// hundred typical proposals. A follower stores an entry of this size in about a millisecond, so a
/// small proposal does not wait long behind a large entry.
const ENTRY_BYTES: usize = 64 << 10;

/// Maximum bytes of large proposals in the queue. A small one waits behind at most that much.
const LARGE_QUEUED_BYTES_MAX: u32 = 2 << 20;

/// Maximum bytes of large proposals, with those that wait for room in the queue: the config drives
/// of a thousand deployments. [`WAITING_MAX`] small proposals take at most the same.
const LARGE_BYTES_MAX: u32 = 64 << 20;

/// Limits the bytes of large proposals.
pub(crate) struct ProposalBudget {
    admitted: ByteBudget,
    queued: ByteBudget,
}

impl Default for ProposalBudget {
    fn default() -> Self {
        Self {
            admitted: ByteBudget::new(LARGE_BYTES_MAX),
            queued: ByteBudget::new(LARGE_QUEUED_BYTES_MAX),
        }
    }
}

impl ProposalBudget {
    /// Waits until a proposal of this size may be queued. Fails if too many are waiting.
    pub(super) async fn reserve(
        &self,
        bytes: usize,
        deadline: Instant,
    ) -> Result<Vec<Reservation>, ProposeError> {
        if bytes <= SMALL_BYTES_MAX {
            return Ok(Vec::new());
        }
        let busy = || unavailable("too many large changes in progress");
        let admitted = self.admitted.try_reserve(bytes).ok_or_else(busy)?;
        let queued = tokio::time::timeout_at(deadline, self.queued.reserve(bytes)).await;
        Ok(vec![admitted, queued.map_err(|_| busy())?])
    }
}

/// An encoded proposal in the queue, with its caller.
pub(crate) struct QueuedProposal {
    pub(crate) frame: Vec<u8>,
    /// The size of the record that it changes. All records that an entry changes are written in one
    /// batch.
    pub(crate) record_bytes: usize,
    pub(crate) deadline: Instant,
    pub(crate) caller: ProposalCaller,
}

/// The reply channel and the sequence number of a proposal. The proposal can still be retried after
/// its caller has stopped waiting.
pub(crate) struct ProposalCaller {
    pub(crate) outcome: oneshot::Sender<Outcome>,
    pub(crate) slot: WindowSlot,
    pub(crate) reservations: Vec<Reservation>,
}

impl ProposalCaller {
    /// Sends the outcome to the caller and releases the sequence number. The proposal is not
    /// retried after this.
    fn complete(self, outcome: Outcome) {
        // The caller may have stopped waiting.
        drop(self.outcome.send(outcome));
        drop((self.slot, self.reservations));
    }
}

/// The index of the log entry that contains a proposal, and the reply to that proposal.
pub(crate) type Outcome = Result<(u64, Reply), ProposeError>;

/// Proposals that become one entry.
struct Batch {
    bytes: Vec<u8>,
    record_bytes: usize,
    deadline: Instant,
    callers: Vec<ProposalCaller>,
}

impl Batch {
    fn new(first: QueuedProposal) -> Self {
        Self {
            bytes: first.frame,
            record_bytes: first.record_bytes,
            deadline: first.deadline,
            callers: vec![first.caller],
        }
    }

    /// Adds `next` to the batch, or returns it if it does not fit.
    fn add(&mut self, next: QueuedProposal) -> Result<(), QueuedProposal> {
        if self.callers.len() >= Position::PLACES
            || self.bytes.len() + next.frame.len() > ENTRY_BYTES
            || self.record_bytes + next.record_bytes > BATCH_BYTES_MAX
        {
            return Err(next);
        }
        self.bytes.extend(next.frame);
        self.record_bytes += next.record_bytes;
        self.deadline = self.deadline.max(next.deadline);
        self.callers.push(next.caller);
        Ok(())
    }

    async fn send(self, cluster: &Cluster) {
        let timeout = self.deadline.saturating_duration_since(Instant::now());
        let request = Request::Propose(Blob::from(self.bytes));
        let response = cluster.call_leader(timeout, &request).await;
        match replies(response, self.callers.len()) {
            Ok((index, replies)) => {
                for (caller, reply) in self.callers.into_iter().zip(replies) {
                    caller.complete(Ok((index, reply)));
                }
            }
            Err(error) => {
                for caller in self.callers {
                    caller.complete(Err(error.clone()));
                }
            }
        }
    }
}

fn replies(
    response: Result<Response, Failure>,
    expected: usize,
) -> Result<(u64, Vec<Reply>), ProposeError> {
    let response = response?;
    let Response::Proposed { index, replies } = response else {
        return Err(unknown(format!(
            "unexpected response from the leader: {response:?}"
        )));
    };
    let replies = decode_replies_of(&replies.0).map_err(|error| unknown(error.to_string()))?;
    if replies.len() != expected {
        return Err(unknown(format!(
            "the leader answered {} of {expected} proposals",
            replies.len()
        )));
    }
    Ok((index, replies))
}

/// Carries proposals to the leader until the member stops.
pub(crate) async fn serve(
    cluster: Weak<Inner>,
    mut waiting: mpsc::Receiver<QueuedProposal>,
    stop: CancellationToken,
) {
    let permits = Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT));
    let mut left_over = None;
    loop {
        let next = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            next = next_of(&mut left_over, &mut waiting) => next,
        };
        let Some(first) = next else {
            return;
        };
        let Some(first) = in_time(first) else {
            continue;
        };
        // Proposals that arrive during the wait for the permit join this batch.
        let permit = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            permit = timeout(ENTRY_WAIT_MAX, permits.clone().acquire_owned()) => permit,
        };
        let Some(cluster) = cluster.upgrade().map(Cluster::from_inner) else {
            return;
        };
        let mut batch = Batch::new(first);
        while let Ok(next) = waiting.try_recv() {
            if let Some(Err(too_much)) = in_time(next).map(|next| batch.add(next)) {
                left_over = Some(too_much);
                break;
            }
        }
        tokio::spawn(async move {
            batch.send(&cluster).await;
            drop(permit);
        });
    }
}

/// Returns the proposal if its deadline has not passed. Otherwise fails it as `Unavailable`
/// (certainly not applied), because it was never sent.
fn in_time(waiting: QueuedProposal) -> Option<QueuedProposal> {
    if Instant::now() < waiting.deadline {
        return Some(waiting);
    }
    waiting.caller.complete(Err(unavailable(
        "no leader took the proposals before it in time",
    )));
    None
}

async fn next_of(
    left_over: &mut Option<QueuedProposal>,
    waiting: &mut mpsc::Receiver<QueuedProposal>,
) -> Option<QueuedProposal> {
    match left_over.take() {
        Some(waiting) => Some(waiting),
        None => waiting.recv().await,
    }
}
