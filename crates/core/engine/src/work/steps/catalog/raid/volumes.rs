//! Checks whether a RAID job has had its effect on the machine's volumes, and stores the volumes in
//! the node record.

use super::disk::LEVELS;
use crate::work::steps::raid_config;
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::machine::{Controller, Job, Volume};
use baton_model::node::capabilities::set_capability;
use baton_model::node::record::NodeRecord;
use serde_json::{Map, Value, json};

/// Returns the paths of all volumes except JBOD disks.
pub(super) fn paths(controllers: &[Controller]) -> Vec<Box<str>> {
    let volumes = controllers
        .iter()
        .flat_map(|controller| &controller.volumes);
    // Leave JBOD disks out: a new volume can get the path of a JBOD disk that it replaces, and must
    // still be recognized as new.
    volumes
        .filter(|volume| !volume.is_jbod())
        .map(|volume| volume.path.clone())
        .collect()
}

/// Checks that the job's result is visible. Returns the new volume if the job has created the root
/// volume. `before` holds the [`paths`] from before the job.
pub(super) fn check_result<'a>(
    job: &Job,
    before: &[Box<str>],
    now: &'a [Controller],
) -> Result<Option<&'a Volume>, String> {
    let volumes = |collection: &str| {
        let found = now.iter().find(|one| *one.collection == *collection);
        found
            .map(|one| one.volumes.iter())
            .ok_or("the BMC does not show the RAID controller")
    };
    match job {
        Job::DeleteVolume { collection, path } => {
            match volumes(collection)?.find(|one| one.path == *path && !one.is_jbod()) {
                Some(volume) => Err(format!("volume {} is still there", volume.id)),
                None => Ok(None),
            }
        }
        Job::CreateVolume(new) => volumes(&new.collection)?
            .find(|one| {
                // Older BMCs report no `RAIDType`, or only a `VolumeType` that fits several.
                let has_level = LEVELS.iter().any(|level| level.1 == &*one.raid_type);
                !before.contains(&one.path)
                    && (one.raid_type == new.raid_type || !has_level)
                    && one.drives == new.drives
            })
            .map(|volume| new.is_root.then_some(volume))
            .ok_or_else(|| format!("the new {} volume is not there", new.raid_type)),
        _ => Ok(None),
    }
}

fn describe(controller: &Controller, volume: &Volume) -> Value {
    let level = LEVELS.iter().find(|level| level.1 == &*volume.raid_type);
    let drives = controller
        .drives
        .iter()
        .filter(|drive| volume.drives.contains(&drive.path));
    let mut disk = json!({
        "id": volume.id, "name": volume.name, "controller": controller.id, "size_gb": volume.bytes >> 30,
        "raid_level": level.map_or(&*volume.raid_type, |level| level.0),
        "physical_disks": drives.map(|drive| &drive.id).collect::<Vec<_>>(),
    });
    if let Some(wwn) = &volume.wwn {
        disk["root_device_hint"] =
            json!({"wwn_with_extension": format!("0x{}", wwn.to_ascii_lowercase())});
    }
    disk
}

/// Returns the changes that store the volumes in `raid_config`. `root` is the root volume if it was
/// just created.
pub(super) fn record(
    node: &NodeRecord,
    controllers: &[Controller],
    root: Option<&Volume>,
) -> Vec<NodeChange> {
    let known = Value::Object(node.raid_config.to_map());
    let mut known = known["logical_disks"].as_array().into_iter().flatten();
    let previous = known.find(|disk| disk["is_root_volume"] == true);
    let (mut disks, mut root_stays) = (Vec::new(), false);
    for controller in controllers {
        for volume in &controller.volumes {
            let mut disk = describe(controller, volume);
            let is_same = |previous: &Value| {
                ["controller", "id", "root_device_hint"]
                    .iter()
                    .all(|key| previous[key] == disk[key])
            };
            let stays = root.is_none() && previous.is_some_and(is_same);
            if stays || root == Some(volume) {
                disk["is_root_volume"] = true.into();
            }
            root_stays |= stays;
            disks.push(disk);
        }
    }
    let config = Json::from_map(&Map::from_iter([(
        "logical_disks".to_owned(),
        disks.into(),
    )]));
    if root_stays {
        return vec![NodeChange::RaidConfig(config)];
    }
    let mut node = node.clone();
    if let Some(previous) = previous {
        let mut properties = node.properties.to_map();
        // Remove the `root_device` hint only if it points to the previous root volume. Any other
        // hint was set by the operator, and can name a disk that still exists.
        if properties.get("root_device") == previous.get("root_device_hint") {
            properties.remove("root_device");
        }
        set_capability(&mut properties, "raid_level", None);
        node.properties = Json::from_map(&properties);
    }
    raid_config::changed(&node, config)
}
