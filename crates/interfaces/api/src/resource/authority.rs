//! The only place that records who made a change (its author), and that refuses changes to reserved
//! values. A reserved value is one that only operators should set, such as a switch port or a URL
//! that the conductor would open.

use crate::cluster::{Change, Cluster, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::policy::{Action, ResourceOwnership};
use axum::http::StatusCode;
use baton_model::authority::attribute;
use baton_model::authority::reserved::{Reason, Reserved};

/// The policy rule for choosing a UUID that Nova, Cinder or Neutron use to find the resources of a
/// machine, such as its volume attachments.
pub(crate) const CHOOSE_UUID: Action = "baremetal:reserved:uuid";

/// Records the caller as the author of the values that the change sets, and checks the reserved
/// values.
pub(super) fn authorize(
    cluster: &Cluster,
    call: &Call,
    change: &mut Change,
) -> Result<(), ApiError> {
    let project = call.access.project()?;
    // Without the lock, because removing a config drive reads the disk.
    let state = cluster.copy();
    let node = change.nodes.last().and_then(|id| state.node(*id));
    let of = node.map_or_else(
        || ResourceOwnership::made_by(project),
        |node| node_tenancy(node),
    );
    attribute(&state, &mut change.command, project)
        .iter()
        .filter(|one| one.reason != Reason::Instance || cluster.notifier.is_sending())
        .try_for_each(|one| check_reserved(call, one, &of))
}

/// Checks that a caller who acts for a project may set this reserved value.
pub(crate) fn check_reserved(
    call: &Call,
    one: &Reserved,
    of: &ResourceOwnership,
) -> Result<(), ApiError> {
    let path = &one.path;
    let (action, what) = match one.reason {
        Reason::Switch => ("baremetal:reserved:switch", "a switch port or VLAN"),
        Reason::Conductor => (
            "baremetal:reserved:conductor",
            "a URL, file or port that the conductor would open",
        ),
        Reason::Instance => (CHOOSE_UUID, "a server of Nova"),
        Reason::Machine => {
            let text = format!("The machine that {path} names belongs to another node.");
            return Err(ApiError::conflict(text));
        }
    };
    call.access.check_also(action, || of.clone()).map_err(|_| {
        let text = format!("Only an operator may set {path}: it names {what} (policy {action}).");
        ApiError::new(StatusCode::FORBIDDEN, text)
    })
}
