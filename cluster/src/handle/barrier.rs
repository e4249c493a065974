//! Batches read barriers. A read barrier makes a reader wait until this member has applied
//! everything committed so far, which takes a `ReadIndex` round trip to the leader. All readers
//! that arrive during one round trip share the next round trip.

use super::unavailable;
use super::{Cluster, Inner};
use baton_model::port::cluster::ProposeError;
use std::sync::Weak;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Maximum number of readers that wait for the next round trip. Further readers get `Unavailable`.
pub(crate) const WAITING_MAX: usize = 16 << 10;

/// The channel on which a waiting reader receives its result.
pub(crate) type Reader = oneshot::Sender<Result<(), ProposeError>>;

/// Serves readers until the member stops.
pub(crate) async fn serve(
    cluster: Weak<Inner>,
    mut readers: mpsc::Receiver<Reader>,
    stop: CancellationToken,
) {
    loop {
        let next = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            next = readers.recv() => next,
        };
        let Some(first) = next else {
            return;
        };
        let Some(cluster) = cluster.upgrade().map(Cluster::from_inner) else {
            return;
        };
        // All queued readers arrived before the following `ReadIndex` request is sent, so the index
        // in its response is valid for all of them.
        let mut waiting = vec![first];
        while let Ok(reader) = readers.try_recv() {
            waiting.push(reader);
        }
        let outcome = tokio::select! {
            biased;
            () = stop.cancelled() => Err(unavailable("this conductor is stopping")),
            outcome = cluster.read_round() => outcome,
        };
        for reader in waiting {
            // The send fails if the reader has stopped waiting, which is harmless.
            drop(reader.send(outcome.clone()));
        }
    }
}
