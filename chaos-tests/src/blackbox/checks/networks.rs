//! Checks that no machine is in the networks of two tenants, and that no Neutron port is left
//! behind.
//!
//! baton cannot cancel a request to Neutron that is delayed in transit. If such a request connects
//! a machine wrongly, baton must undo that within a time limit.

use crate::blackbox::flows::{Flow, Kind, NetworkChange, REPAIR_LIMIT_MS, TENANT, is_idle};
use baton_bmc_sim::activity::Device;

/// Reports a node in a stable state whose machine is not in the networks that belong to that state.
pub(super) fn left_behind(flow: &Flow) -> Option<String> {
    if !is_idle(&flow.node) {
        return None;
    }
    let (found, tenant) = (flow.networks.as_slice(), flow.tenant.as_slice());
    let is_right = match flow.state() {
        "active" | "rescue" | "rescue failed" | "unrescue failed" | "service failed" => {
            found == tenant
        }
        // A rebuild that fails before it has touched the machine leaves the instance running.
        "deploy failed"
            if flow.kind == Kind::Rebuild && flow.journal.runs_from() == Some(Device::Disk) =>
        {
            found.is_empty() || found == tenant
        }
        "manageable" | "available" if flow.fast_track && has_agent(flow) => {
            matches!(found, [network] if !network.starts_with(TENANT))
        }
        _ => found.is_empty(),
    };
    (!is_right).then(|| {
        format!("the machine is in the networks {found:?}; its last VIF was in {tenant:?}")
    })
}

fn has_agent(flow: &Flow) -> bool {
    let runs_ramdisk = flow
        .journal
        .runs_from()
        .is_some_and(|from| from != Device::Disk);
    runs_ramdisk && !flow.node["driver_internal_info"]["agent_url"].is_null()
}

/// Reports each occasion on which a machine was in the networks of two tenants. An occasion is
/// excused if a delayed request caused it and baton repaired it within the time limit.
pub(super) fn two_tenants(changes: &[NetworkChange]) -> Vec<String> {
    let is_shared = |change: &NetworkChange| {
        let tenants = change
            .networks
            .iter()
            .filter(|name| name.starts_with(TENANT));
        tenants.count() > 1
    };
    let wrong = |(index, change): (usize, &NetworkChange)| {
        let (before, after) = changes.split_at(index);
        let is_own = |other: &&NetworkChange| other.host == change.host;
        let late = before
            .iter()
            .chain([change])
            .filter(is_own)
            .rfind(|one| one.late);
        let repair = after.iter().filter(is_own).find(|one| !is_shared(one));
        let is_repaired = late
            .zip(repair)
            .is_some_and(|(late, repair)| repair.at_ms - late.at_ms <= REPAIR_LIMIT_MS);
        (!is_repaired).then(|| {
            let how = if change.late {
                "a late request"
            } else {
                "a request"
            };
            format!(
                "{how} from {} put node {} into the networks {:?}, and {}",
                change.sender,
                change.host,
                change.networks,
                repair.map_or("it stayed there".to_owned(), |repair| {
                    format!("it was there for {} ms", repair.at_ms - change.at_ms)
                })
            )
        })
    };
    let shared = changes
        .iter()
        .enumerate()
        .filter(|(_, change)| is_shared(change));
    shared.filter_map(wrong).collect()
}
