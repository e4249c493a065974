//! Limits a queue in bytes.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Messages up to this size do not queue behind larger ones. Everything about sessions and power is
/// smaller.
pub(crate) const SMALL_BYTES_MAX: usize = 16 << 10;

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

    pub(crate) fn is_exhausted(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// Reserves `bytes` if they are free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let bytes = u32::try_from(bytes).ok()?;
        let _permit = Some(self.free.clone().try_acquire_many_owned(bytes).ok()?);
        Some(Reservation { _permit })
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
