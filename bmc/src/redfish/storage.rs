//! RAID controllers with their disks and volumes. Sources: DSP2046 Storage, Drive and Volume;
//! DSP0266 §Operation apply time.
//!
//! A resource that cannot be read is an error here, whereas hardware inspection skips it. If a
//! volume were skipped, its disks would look free.

use super::change::JobRequest;
use super::conversation::Conversation;
use super::decode;
use super::resource::links;
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, Controller, Drive, NewVolume, Volume};
use hyper::Uri;
use serde_json::{Value, json};

/// Maximum number of members of one list, such as a controller's disks. Large controllers support
/// 240 disks.
const MEMBERS_MAX: usize = 256;

fn word(resource: &Value, key: &str) -> Box<str> {
    decode::text(resource, key).unwrap_or_default()
}

/// Returns the path without a trailing slash, because HPE writes the same path with and without
/// one.
fn plain(path: &Uri) -> Box<str> {
    path.path().trim_end_matches('/').into()
}

fn drive((path, found): &(Uri, Value)) -> Drive {
    let bytes = found["CapacityBytes"].as_u64().unwrap_or_default();
    let status = &found["Status"];
    let mut states = Extensions::all(|oem| &oem.drive_states)
        .filter_map(|pointer| found.pointer(pointer)?.as_str());
    let unfit = if states.any(|state| state.to_ascii_lowercase().contains("foreign")) {
        Some(Drive::FOREIGN)
    } else if found["HotspareType"]
        .as_str()
        .is_some_and(|kind| kind != "None")
    {
        Some("is a hot spare")
    } else if bytes == 0
        || matches!(
            status["State"].as_str(),
            Some("Absent" | "Disabled" | "UnavailableOffline")
        )
    {
        Some("is not available")
    } else if status["Health"]
        .as_str()
        .is_some_and(|health| health != "OK")
    {
        Some("is not healthy")
    } else {
        None
    };
    Drive {
        id: word(found, "Id"),
        path: plain(path),
        bytes,
        media: word(found, "MediaType"),
        protocol: word(found, "Protocol"),
        unfit: unfit.map(Into::into),
    }
}

fn volume((path, found): &(Uri, Value)) -> Volume {
    let mut drives: Vec<_> = links(found, "/Links/Drives").iter().map(plain).collect();
    drives.sort();
    // If any link to a disk is unusable, list no disks at all. baton assumes that a volume without
    // a disk list can be using every disk of its controller. With a partial list, the missing disks
    // would look free.
    if found["Links"]["Drives"].as_array().map(Vec::len) != Some(drives.len()) {
        drives.clear();
    }
    let wwn = decode::items(&found["Identifiers"])
        .find(|name| name["DurableNameFormat"] == "NAA")
        .map(|name| word(name, "DurableName"));
    Volume {
        id: word(found, "Id"),
        path: plain(path),
        name: word(found, "Name"),
        raid_type: if found["VolumeType"] == "RawDevice" {
            Volume::JBOD.into()
        } else {
            word(found, "RAIDType")
        },
        bytes: found["CapacityBytes"].as_u64().unwrap_or_default(),
        drives,
        wwn: wwn.filter(|wwn| {
            matches!(wwn.len(), 16 | 32) && wwn.bytes().all(|byte| byte.is_ascii_hexdigit())
        }),
    }
}

/// Returns the `@Redfish.OperationApplyTime` to request for changes of this collection: `Immediate`
/// if the collection supports it, otherwise `OnReset`. Returns `None` if the collection supports
/// neither.
fn apply_time(collection: &Value) -> Option<&'static str> {
    let times = collection["@Redfish.OperationApplyTimeSupport"]["SupportedValues"].as_array()?;
    ["Immediate", "OnReset"]
        .into_iter()
        .find(|time| times.iter().any(|one| one == time))
}

impl Conversation<'_> {
    /// Reads every resource in the list of links at the JSON pointer `list`.
    async fn every(&mut self, resource: &Value, list: &str) -> Result<Vec<(Uri, Value)>, BmcError> {
        let paths = links(resource, list);
        let count = resource
            .pointer(list)
            .and_then(Value::as_array)
            .map_or(0, Vec::len);
        if count != paths.len()
            || count > MEMBERS_MAX
            || resource["Members@odata.nextLink"].is_string()
        {
            return Err(
                self.unsupported("a list of its disks or volumes cannot be read completely")
            );
        }
        let mut found = Vec::new();
        for path in paths {
            let member = self.required(&path).await?;
            found.push((path, member));
        }
        Ok(found)
    }

    /// Every member of a collection that a resource links to.
    async fn every_member(
        &mut self,
        resource: &Value,
        pointer: &str,
    ) -> Result<Vec<(Uri, Value)>, BmcError> {
        let Some(path) = decode::link_at(resource, pointer) else {
            return Ok(Vec::new());
        };
        let collection = self.required(&path).await?;
        self.every(&collection, "/Members").await
    }

    /// Reads the RAID controllers. A controller that lists no supported RAID level other than JBOD
    /// is left out.
    pub(super) async fn read_storage(&mut self) -> Result<Vec<Controller>, BmcError> {
        let system = self.read_system().await?;
        let mut found = Vec::new();
        for (_, storage) in self.every_member(&system, "/Storage").await? {
            let Some(collection) = decode::link_at(&storage, "/Volumes") else {
                continue;
            };
            let mut controller = storage["StorageControllers"][0].clone();
            if !controller["SupportedRAIDTypes"].is_array() {
                let linked = self.every_member(&storage, "/Controllers").await?;
                controller = linked.into_iter().next().unwrap_or_default().1;
            }
            let types: Vec<Box<str>> = decode::items(&controller["SupportedRAIDTypes"])
                .filter_map(Value::as_str)
                .map(|one| decode::printable(one).into())
                .collect();
            if types.iter().any(|one| &**one != Volume::JBOD) {
                let drives = self.every(&storage, "/Drives").await?;
                let volumes = self.every_member(&storage, "/Volumes").await?;
                found.push(Controller {
                    id: word(&storage, "Id"),
                    collection: plain(&collection),
                    types,
                    drives: drives.iter().map(drive).collect(),
                    volumes: volumes.iter().map(volume).collect(),
                });
            }
        }
        Ok(found)
    }

    /// The request that creates a volume.
    pub(super) async fn create_volume_request(
        &mut self,
        new: &NewVolume,
    ) -> Result<JobRequest, BmcError> {
        let target = self.parse_path(&new.collection)?;
        let time = apply_time(&self.required(&target).await?);
        let drives: Vec<Value> = new
            .drives
            .iter()
            .map(|path| json!({"@odata.id": path}))
            .collect();
        let mut body = json!({
            "RAIDType": new.raid_type, "Links": {"Drives": drives}, "CapacityBytes": new.bytes, "Name": new.name,
            "@Redfish.OperationApplyTime": time,
        });
        if let Value::Object(fields) = &mut body {
            fields.retain(|_, value| !value.is_null());
        }
        Ok(JobRequest {
            target,
            body: Some(body),
            at_restart: time == Some("OnReset"),
        })
    }

    /// Builds the request that deletes a volume.
    pub(super) async fn delete_volume_request(
        &mut self,
        collection: &str,
        path: &str,
    ) -> Result<JobRequest, BmcError> {
        let collection = self.required(&self.parse_path(collection)?).await?;
        Ok(JobRequest {
            target: self.parse_path(path)?,
            body: None,
            at_restart: apply_time(&collection) == Some("OnReset"),
        })
    }
}

#[cfg(test)]
mod properties;
