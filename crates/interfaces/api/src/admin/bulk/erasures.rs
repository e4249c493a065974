//! The erasures of a release: their records, and their rollout.

use crate::admin::Admin;
use crate::admin::rollouts::create;
use crate::cluster::scan::blocking;
use crate::http::out::time;
use baton_admin_types as wire;
use baton_fleet::bulk::Operation;
use baton_model::disks::{Disk, ERASE_STEP, ErasureRecord, Fate};
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::rollout::{Rollout, Settings};
use baton_model::state::ClusterState;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The records in a summary name this many disks, which are about 4 MiB. Further records are short.
const DISKS_MAX: usize = 10_000;

const SHORTENED: &str = "its disks are left out here; `baton history` has them";

/// Stores the erasure of these nodes as a rollout, and ends the `operation` of its client.
pub(super) async fn detach(
    admin: &Admin,
    mut settings: Settings,
    nodes: &[Arc<NodeRecord>],
    operation: Operation<NodeId>,
) {
    // Nobody would learn of the rollout.
    if operation.is_cancelled() {
        return operation.fail(&"cancelled".into());
    }
    settings.erases = true;
    let machines = blocking(|| create::select(admin, nodes, &BTreeMap::new()));
    match create::store(admin, settings, machines).await {
        Ok(rollout) => operation.detach(rollout.id),
        Err(error) => operation.fail(&error.text.into()),
    }
}

/// Returns the erasures that have ended since the nodes were as in `before`.
pub(super) fn after(state: &ClusterState, before: &[Arc<NodeRecord>]) -> Vec<wire::Erasure> {
    describe(before.iter().filter_map(|old| {
        let record = state.node(old.id)?.last_erasure()?;
        (old.last_erasure() != Some(record)).then_some((&**old, record))
    }))
}

/// Returns the erasures of a rollout's machines since it was created.
pub(in crate::admin) fn of_rollout(state: &ClusterState, rollout: &Rollout) -> Vec<wire::Erasure> {
    describe(state.rollouts().machines(rollout.id).filter_map(|machine| {
        let node = state.node(machine.selected.node)?;
        let record = node.last_erasure()?;
        (record.at >= rollout.created_at).then_some((&**node, record))
    }))
}

fn describe<'a>(
    records: impl Iterator<Item = (&'a NodeRecord, &'a ErasureRecord)>,
) -> Vec<wire::Erasure> {
    let known = |text: &str| (!text.is_empty()).then(|| text.into());
    let disk = |(disk, fate): &(Disk, Fate)| wire::ErasedDisk {
        name: disk.name.clone(),
        model: known(&disk.model),
        serial_number: known(&disk.serial),
        size: disk.size,
        result: fate.as_str().into(),
    };
    let erasure = |(node, record): (&NodeRecord, &ErasureRecord)| wire::Erasure {
        node: node.label(),
        serial_number: known(&record.serial),
        created_at: time(record.at),
        user: record.user.clone(),
        step: ERASE_STEP.into(),
        options: record.options.to_map(),
        disks: record.disks.iter().map(disk).collect(),
        warnings: record.warnings.clone(),
        event: record.to_string(),
    };
    let mut disks = 0;
    let limit = |mut one: wire::Erasure| {
        // The rest of a record is as long as two disks.
        disks += one.disks.len() + 2;
        if disks > DISKS_MAX {
            (one.disks, one.event) = (Vec::new(), SHORTENED.into());
            one.warnings.push(SHORTENED.into());
        }
        one
    };
    records.map(erasure).map(limit).collect()
}
