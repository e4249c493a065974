//! Where a Redfish BMC has the resources that power control needs. The node's record keeps that, so
//! that the next conductor does not search for them again (ADR 66).

use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The paths that a conductor has found in one BMC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// A hash of the BMC's address and its service root. The paths apply only while it is the same.
    pub fingerprint: u64,
    /// The ComputerSystem.
    pub system: Box<str>,
    /// Known after the first power command.
    pub tasks: Option<TaskPaths>,
}

/// The places in which a BMC shows its operations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskPaths {
    /// The Manager.
    pub manager: Box<str>,
    /// The `FirmwareVersion` of the Manager. Other firmware can have further lists.
    pub firmware: Box<str>,
    /// The vendor's own job queues.
    pub queues: Box<[Box<str>]>,
    /// The standard lists of tasks and jobs.
    pub lists: Box<[Box<str>]>,
    /// Whether the BMC can include the entries in a list.
    pub can_expand: bool,
    /// The UpdateService, unless it shows no state.
    pub update_service: Option<Box<str>>,
}

/// A layout on its way to or from the Redfish client. All hints are equal: a target with another
/// hint still has the same BMC session, and a read with another hint has the same result.
#[derive(Clone, Debug, Default, Eq)]
pub struct LayoutHint(pub Option<Arc<Layout>>);

impl PartialEq for LayoutHint {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
