//! The records of the erasures that a release has caused.

use crate::http::out::time;
use baton_admin_types as wire;
use baton_model::disks::{Disk, ERASE_STEP, Fate};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::sync::Arc;

/// The records in a summary end after this many disks, or about 4 MiB. The history has the others.
const DISKS_MAX: usize = 10_000;

/// Returns the erasures that have ended since the nodes were as in `before`.
pub(super) fn since(state: &ClusterState, before: &[Arc<NodeRecord>]) -> Vec<wire::Erasure> {
    let known = |text: &str| (!text.is_empty()).then(|| text.into());
    let disk = |(disk, fate): &(Disk, Fate)| wire::ErasedDisk {
        name: disk.name.clone(),
        model: known(&disk.model),
        serial_number: known(&disk.serial),
        size: disk.size,
        result: fate.as_str().into(),
    };
    let erasure = |old: &Arc<NodeRecord>| {
        let record = state.node(old.id)?.last_erasure()?;
        (old.last_erasure() != Some(record)).then(|| wire::Erasure {
            node: old.label(),
            serial_number: known(&record.serial),
            created_at: time(record.at),
            user: record.user.clone(),
            step: ERASE_STEP.into(),
            options: record.options.to_map(),
            disks: record.disks.iter().map(disk).collect(),
            warnings: record.warnings.clone(),
            event: record.to_string(),
        })
    };
    let mut disks = 0;
    let has_room = |one: &wire::Erasure| {
        // The rest of a record is as long as two disks.
        disks += one.disks.len() + 2;
        disks <= DISKS_MAX
    };
    before
        .iter()
        .filter_map(erasure)
        .take_while(has_room)
        .collect()
}
