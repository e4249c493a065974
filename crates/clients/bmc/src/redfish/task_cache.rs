//! What a conductor remembers about the tasks of a BMC, so that the check before a power command
//! takes few requests. A new login discards it, because the BMC may have restarted.
//!
//! A task that has ended cannot change, but a BMC can put a new task into its slot, and the list
//! does not show that. A slot becomes free in three ways:
//!
//! - A client deletes the task. So a task is remembered only with an `Allow` header without DELETE.
//! - A full BMC overwrites its oldest task (DSP2046 TaskService, `CompletedTaskOverWritePolicy`).
//! - The BMC drops the newest task when its client has read the result.
//!
//! So the oldest and the newest task are read each time, and a list whose order does not tell them
//! is always read whole.

use baton_model::machine::ListedTask;
use hyper::Uri;

/// A list with at most this many entries is always read whole: a BMC with few slots reuses them
/// often. The longest of eleven recorded lists has 20 entries.
pub(super) const SHORT_LIST_MAX: usize = 32;

/// The places in which a BMC shows its operations.
#[derive(Default)]
pub(super) struct TaskSources {
    /// The Manager, and the version of its firmware when the lists were found.
    pub(super) firmware: Option<(Uri, Box<str>)>,
    pub(super) lists: Vec<TaskList>,
    pub(super) can_expand: bool,
    /// The UpdateService, unless it is known to show no state.
    pub(super) update_service: Option<Uri>,
}

pub(super) struct TaskList {
    pub(super) path: Uri,
    /// Whether it is the vendor's own job queue.
    pub(super) is_queue: bool,
    /// Whether the BMC has ever served it. Some link to a list that they do not have.
    pub(super) was_served: bool,
    /// The tasks that need no further read, the oldest first.
    pub(super) ended: Vec<EndedTask>,
}

#[derive(PartialEq, Eq)]
pub(super) struct EndedTask {
    pub(super) path: Uri,
    /// Its `StartTime`, or else its `EndTime`. Without either, it looks like any later task.
    pub(super) time: Box<str>,
    /// `None` if it is harmless.
    pub(super) listed: Option<ListedTask>,
}

impl TaskList {
    pub(super) const fn new(path: Uri, is_queue: bool) -> Self {
        Self {
            path,
            is_queue,
            was_served: false,
            ended: Vec::new(),
        }
    }

    /// Takes the ended tasks of a read, in the order of the list.
    pub(super) fn remember(&mut self, ended: Vec<EndedTask>) {
        if ended.len() > SHORT_LIST_MAX && ended.is_sorted_by_key(|one| &one.time) {
            self.ended = ended;
        }
    }
}
