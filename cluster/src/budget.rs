//! Limits a queue in bytes.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A number of bytes that may be reserved at a time. Clones share it.
#[derive(Clone)]
pub(crate) struct ByteBudget {
    free: Arc<Semaphore>,
    total: u32,
}

/// Returns its bytes to the budget when it is dropped.
pub(crate) struct Reservation {
    _permit: Option<OwnedSemaphorePermit>,
}

impl ByteBudget {
    pub(crate) fn new(total: u32) -> Self {
        let free = Arc::new(Semaphore::new(total as usize));
        Self { free, total }
    }

    /// Waits until `bytes` are free, in the order of the calls. An item that is larger than the
    /// budget reserves all of it.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.total);
        // The semaphore is never closed.
        let _permit = self.free.clone().acquire_many_owned(bytes).await.ok();
        Reservation { _permit }
    }
}
