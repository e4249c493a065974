//! Keeps a project from taking the room that operators, services and other projects need.
//!
//! A project has no fixed limit, which would be too small for a site with one project and too large
//! for a site with many. It may grow while it has less than a multiple of the room that is left.

use super::Inner;
use super::quota::adds_data;
use crate::kv::values::blocking;
use crate::raft::usage::RecordSize;
use baton_model::command::Command;
use baton_model::node::edit::Refused;
use baton_model::object::{Kind, Object};
use baton_model::state::{Attribute, ClusterState, Stored};
use std::sync::Arc;

/// A single project can take four fifths of the room for projects, and the next one four fifths of
/// the rest.
const MULTIPLE_OF_ROOM: u64 = 4;

/// Projects leave a tenth of the quota: more than Nova needs to deploy each node once.
const RESERVE_DIVISOR: u64 = 10;

/// Projects leave this much of the disks above their floor: a thousand usual config drives.
const DISK_RESERVE_BYTES: u64 = 64 << 20;

/// See [`baton_model::port::cluster::Proposer::check_share`].
pub(super) fn check(
    inner: &Inner,
    project: &str,
    command: Option<&Command>,
) -> Result<(), Refused> {
    let all = RecordSize {
        quota_bytes: inner.usage.bytes(),
        disk_bytes: inner.store.disk_use().bytes,
    };
    let for_projects = inner.quota_bytes - inner.quota_bytes / RESERVE_DIVISOR;
    let quota_room = for_projects.saturating_sub(all.quota_bytes);
    let disk_room = inner.disk_room().saturating_sub(DISK_RESERVE_BYTES);
    let exceeded = |size: RecordSize| {
        let quota = (size.quota_bytes / MULTIPLE_OF_ROOM >= quota_room).then_some("quota");
        quota.or((size.disk_bytes / MULTIPLE_OF_ROOM >= disk_room).then_some("disk space"))
    };
    // No project has more than all records, so most sites never measure one.
    if exceeded(all).is_none() || command.is_some_and(|one| !adds_data(&inner.view, one)) {
        return Ok(());
    }
    let Some(limit) = exceeded(blocking(|| size_of_project(&inner.view.copy(), project))) else {
        return Ok(());
    };
    let text = format!(
        "Project {project} has used its share of the {limit} for records, and this request would add data. Delete \
         allocations, runbooks, nodes or config drives of the project, or ask an operator for more {limit}."
    );
    Err(Refused::new(507, text))
}

/// Adds up the nodes that `project` owns or leases, their objects, and its objects without a node.
fn size_of_project(state: &ClusterState, project: &str) -> RecordSize {
    let (objects, nodes) = (state.objects(), || {
        state.nodes_with(Attribute::Project(project))
    });
    let of_nodes =
        nodes().flat_map(|node| Kind::ALL.map(|kind| objects.of_node(node.id, kind, None)));
    let is_owned = |one: &&Arc<Object>| {
        // The search in the text saves parsing the objects of other projects.
        one.node.is_none()
            && one.json().text().contains(project)
            && one
                .fields()
                .get("owner")
                .is_some_and(|owner| owner == project)
    };
    let owned = [Kind::Allocation, Kind::Runbook].map(|kind| objects.after(kind, None));
    let all = of_nodes
        .flatten()
        .chain(owned.into_iter().flatten().filter(is_owned));
    let records = all
        .cloned()
        .map(Stored::Object)
        .chain(nodes().cloned().map(Stored::Node));
    records
        .map(|one| RecordSize::of(&one))
        .fold(RecordSize::default(), |sum, one| RecordSize {
            quota_bytes: sum.quota_bytes + one.quota_bytes,
            disk_bytes: sum.disk_bytes + one.disk_bytes,
        })
}
