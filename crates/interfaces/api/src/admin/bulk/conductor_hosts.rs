//! Leaves the hosts of conductors out of each action that erases, unless its selector is their
//! name.

use super::blocking;
use super::survey::ask;
use crate::admin::Admin;
use crate::admin::caller::Caller;
use baton_admin_types::BulkRequest;
use baton_fleet::backend::Backend as _;
use baton_fleet::bulk::Operation;
use baton_fleet::erased_by_patch;
use baton_fleet::kinds::deploy::ConductorHosts;
use baton_fleet::kinds::selector_names_only;
use baton_model::boot_report::has_port;
use baton_model::hardware::PowerDriver;
use baton_model::ids::NodeId;
use baton_model::machine::{Call, CallResponse};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::sync::Arc;

const NONE_LEFT: &str = "it is the host of a conductor, and is left out unless you name it alone";

fn left_out(conductor: &str) -> String {
    format!("is the host of the conductor {conductor}, and is left out unless you name it alone")
}

/// Removes the hosts that their ports show, and returns a warning for each.
pub(super) fn spare_by_ports(
    admin: &Admin,
    records: &ClusterState,
    select: &str,
    nodes: &mut Vec<Arc<NodeRecord>>,
) -> Vec<String> {
    let conductors = ConductorHosts::of(&admin.ports.cluster.report());
    let mut warnings = Vec::new();
    nodes.retain(|node| match conductors.on(records, node) {
        Some(conductor) if !selector_names_only(select, node) => {
            warnings.push(format!("{} {}", node.label(), left_out(conductor)));
            false
        }
        _ => true,
    });
    warnings
}

/// Removes and reports the hosts that an edit of the owner or the lessee can have erased.
pub(super) fn spare_in_edit(
    caller: &Caller,
    records: &ClusterState,
    request: &BulkRequest,
    nodes: &[Arc<NodeRecord>],
    operation: &mut Operation<NodeId>,
) {
    let Some(edit) = &request.edit else {
        return;
    };
    let conductors = ConductorHosts::of(&caller.admin.ports.cluster.report());
    let is_edited = |node: &&Arc<NodeRecord>| {
        let may_be_erased = erased_by_patch(node, &edit.patch, caller.provided()).is_some()
            && !selector_names_only(&request.select, node);
        let conductor = may_be_erased
            .then(|| conductors.on(records, node))
            .flatten();
        if let Some(conductor) = conductor {
            operation.report(node, &format!("warning: it {}", left_out(conductor)));
        }
        conductor.is_none()
    };
    let edited = Vec::from_iter(nodes.iter().filter(is_edited).map(|node| node.id));
    operation.keep(edited.into_iter());
}

/// Asks the BMCs of the nodes without a port for their network cards. Reports the hosts among
/// them, and returns the nodes that remain.
///
/// # Errors
/// No node remains.
pub(super) async fn spare_by_cards(
    admin: &Admin,
    select: &str,
    nodes: &[Arc<NodeRecord>],
    operation: &Operation<NodeId>,
) -> Result<Vec<Arc<NodeRecord>>, String> {
    let state = admin.ports.state.copy();
    let is_unknown = |node: &&Arc<NodeRecord>| {
        PowerDriver::of(node) == PowerDriver::Redfish && !has_port(&state, node)
    };
    let unknown = blocking(|| nodes.iter().filter(is_unknown).cloned().collect());
    let keep = |response| match response {
        // `ports` has no link to the BMC.
        CallResponse::Inventory(found) => {
            Some(found.ports.into_iter().map(|port| port.mac).collect())
        }
        _ => None,
    };
    let cards = ask(admin, unknown, Call::ReadInventory, keep).await;
    let conductors = ConductorHosts::of(&admin.ports.cluster.report());
    let (hosts, mut remaining) = (conductors.among(&state, &cards), nodes.to_vec());
    remaining.retain(|node| {
        let Some(conductor) = hosts.get(&node.id) else {
            return true;
        };
        let is_wanted = selector_names_only(select, node);
        let text = if is_wanted {
            format!("is the host of the conductor {conductor}, and is erased")
        } else {
            left_out(conductor)
        };
        operation.report(node, &format!("warning: it {text}"));
        is_wanted
    });
    if remaining.is_empty() && !nodes.is_empty() {
        return Err(NONE_LEFT.to_owned());
    }
    Ok(remaining)
}
