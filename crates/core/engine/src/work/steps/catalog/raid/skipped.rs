//! Keeps the volumes that `skip_block_devices` may name away from RAID steps.

use super::search::may_be_on;
use baton_model::machine::{Controller, Volume};
use baton_model::node::record::NodeRecord;

/// Why a disk of such a volume gets no new one.
const IN_SKIPPED_VOLUME: &str = "is in a volume that skip_block_devices may name (only an entry with `wwn` or `size` shows the BMC which volume it means)";

/// Returns the controllers as a layout may change them: without the skipped volumes, whose disks
/// are not free.
pub(super) fn without_skipped(node: &NodeRecord, controllers: &[Controller]) -> Vec<Controller> {
    // A plain disk changes only if a layout names it, so it needs more than a doubt.
    let is_skipped = |volume: &Volume| {
        node.skips_volume(volume)
            .unwrap_or_else(|| volume.is_raid())
    };
    let without = |controller: &Controller| {
        let (skipped, volumes): (Vec<_>, Vec<_>) =
            controller.volumes.iter().cloned().partition(is_skipped);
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
