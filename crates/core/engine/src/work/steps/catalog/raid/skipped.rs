//! Keeps the volumes that `skip_block_devices` may name away from RAID steps.

use super::search::may_be_on;
use baton_model::command::NodeChange;
use baton_model::machine::{Controller, Volume};
use baton_model::node::record::NodeRecord;

/// Why a disk of such a volume gets no new one.
const IN_SKIPPED_VOLUME: &str = "is in a volume that skip_block_devices may name (only an entry with `wwn` or `size` shows the BMC which volume it means)";

fn is_skipped(node: &NodeRecord, volume: &Volume) -> bool {
    // A plain disk changes only if a layout names it, so it needs more than a doubt.
    node.skips_volume(volume)
        .unwrap_or_else(|| volume.is_raid())
}

/// Returns a warning that names the RAID volumes that a step keeps, if there are any.
pub(super) fn warning(node: &NodeRecord, controllers: &[Controller]) -> Option<NodeChange> {
    let volumes = controllers.iter().flat_map(|one| &one.volumes);
    let kept = volumes.filter(|volume| volume.is_raid() && is_skipped(node, volume));
    let ids = Vec::from_iter(kept.map(|volume| &*volume.id)).join(", ");
    let text = format!(
        "No RAID step changes the volumes that skip_block_devices may name: {ids}. An entry with `wwn` or `size` shows the BMC which volume it means."
    );
    (!ids.is_empty()).then(|| NodeChange::Warning(text.into()))
}

/// Returns the controllers as a layout may change them: without the skipped volumes, whose disks
/// are not free.
pub(super) fn without_skipped(node: &NodeRecord, controllers: &[Controller]) -> Vec<Controller> {
    let without = |controller: &Controller| {
        let (skipped, volumes): (Vec<_>, Vec<_>) = controller
            .volumes
            .iter()
            .cloned()
            .partition(|volume| is_skipped(node, volume));
        let mut left = controller.clone();
        left.volumes = volumes;
        let most = &mut left.limits.volumes_max;
        *most = most.map(|most| most.saturating_sub(skipped.len()));
        for drive in &mut left.drives {
            if skipped.iter().any(|one| may_be_on(one, drive, controller)) {
                drive.unfit = Some(IN_SKIPPED_VOLUME.into());
            }
        }
        left
    };
    controllers.iter().map(without).collect()
}
