//! What a conductor remembers about the tasks of a BMC, so that the check before a power command
//! takes few requests. A new login discards it, because the BMC may have restarted.

use baton_model::machine::ListedTask;
use hyper::Uri;
use std::collections::BTreeMap;

/// A list with at most this many entries is always read whole. A BMC with few slots for tasks may
/// put a new task into the slot of an old one, which its list does not show. The longest of eleven
/// recorded lists has 20 entries.
pub(super) const SHORT_LIST_MAX: usize = 32;

/// The places in which a BMC shows its operations.
#[derive(Default)]
pub(super) struct TaskSources {
    pub(super) lists: Vec<TaskList>,
    pub(super) can_expand: bool,
    /// The UpdateService, unless it is known to show no state.
    pub(super) update_service: Option<Uri>,
}

pub(super) struct TaskList {
    pub(super) path: Uri,
    /// Whether it is the vendor's own job queue.
    pub(super) is_queue: bool,
    /// The tasks of a long list that have ended, by path; `None` for a harmless one.
    pub(super) ended: BTreeMap<Box<str>, Option<ListedTask>>,
}

impl TaskList {
    pub(super) const fn new(path: Uri, is_queue: bool) -> Self {
        Self {
            path,
            is_queue,
            ended: BTreeMap::new(),
        }
    }
}
