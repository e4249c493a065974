//! [`Reservation`]: the room for a conversion in the store, for as long as somebody waits for it.

use super::room::Sizes;
use super::{Store, free};
use std::fmt;
use std::sync::Arc;

/// Ends when it is dropped, which makes no system call.
pub(crate) struct Reservation {
    store: Arc<Store>,
    key: Box<str>,
    /// If not, the conversion can still be refused, and has to be made before a disk is erased.
    pub(crate) is_granted: bool,
}

impl Store {
    /// Whether [`Self::reserve`] would succeed for an original that is not in the store yet.
    pub(crate) fn could_reserve(&self, sizes: Sizes) -> bool {
        let (on_disk, mut usage) = (self.spare_on_disk(), self.usage());
        usage.in_use += sizes.file;
        self.lock().room.has_room_for(sizes, usage, on_disk)
    }

    /// Asks for room for the conversion that will have this key. The caller holds the original.
    pub(crate) fn reserve(self: &Arc<Self>, key: &str, sizes: Sizes) -> Reservation {
        let (on_disk, usage) = (self.spare_on_disk(), self.usage());
        let is_held = self.lock().room.hold(key, sizes, usage, on_disk);
        Reservation {
            store: Arc::clone(self),
            key: key.into(),
            // Evict now, because an unused file can be in use later.
            is_granted: is_held && self.make_room_on_disk("", 0).is_ok(),
        }
    }

    /// Returns how many further bytes the disk could take if all unused files were evicted.
    fn spare_on_disk(&self) -> u64 {
        let unused = self.used().saturating_sub(self.usage().in_use);
        let spare = free(&self.options.path).map_or(0, |free| free.saturating_add(unused));
        spare.saturating_sub(self.options.reserve)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.store.lock().room.release(&self.key);
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reservation({})", self.key)
    }
}
