//! RAID controllers with their disks and volumes. Sources: DSP2046 Storage, Drive and Volume;
//! DSP0266 §Operation apply time.
//!
//! A resource that cannot be read is an error here, whereas hardware inspection skips it. If a
//! volume were skipped, its disks would look free.

mod limits;
mod members;
mod readiness;

use super::conversation::Conversation;
use super::decode;
use super::job_request::JobRequest;
use baton_model::machine::{BmcError, Controller, NewVolume, Volume};
use hyper::{Method, Uri};
use members::{drive, plain, volume, word};
use serde_json::{Value, json};
use std::collections::HashSet;

/// Maximum number of members of one list, such as a controller's disks. Large controllers support
/// 240 disks.
const MEMBERS_MAX: usize = 256;

const APPLY_TIME: &str = "@Redfish.OperationApplyTime";

/// A resource with its path, and with the methods that the BMC allows for it.
struct Member {
    path: Uri,
    body: Value,
    /// The `Allow` header, if the response had one.
    allow: Option<String>,
}

impl Member {
    fn forbids(&self, method: &Method) -> bool {
        let allow = self.allow.as_ref();
        allow.is_some_and(|allow| !allow.contains(method.as_str()))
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
    async fn member(&mut self, path: Uri) -> Result<Member, BmcError> {
        let response = self.get(&path).await?;
        Ok(Member {
            path,
            body: decode::resource(&response.body).map_err(|reason| self.garbled(&reason))?,
            allow: response.allowed_methods(),
        })
    }

    /// Reads every resource in the list of links `key`, from all pages of the list.
    async fn every(&mut self, resource: &Value, key: &str) -> Result<Vec<Member>, BmcError> {
        let listing = self.read_pages(resource, key, MEMBERS_MAX).await?;
        let paths = listing
            .entries
            .iter()
            .filter_map(|entry| decode::link_at(entry, ""));
        let paths = Vec::from_iter(paths);
        // Each entry has to be a link, and no link may be there twice.
        if !listing.is_whole || HashSet::<&Uri>::from_iter(&paths).len() != listing.entries.len() {
            return Err(
                self.unsupported("a list of its disks or volumes cannot be read completely")
            );
        }
        let mut found = Vec::new();
        for path in paths {
            match self.member(path.clone()).await {
                // A volume can be deleted between the reads of its collection and of itself.
                Err(BmcError::Declined { .. }) if self.resource(&path).await?.is_none() => {
                    return Err(self.not_ready(path.path(), "listed, but missing"));
                }
                member => found.push(member?),
            }
        }
        Ok(found)
    }

    /// Every member of a collection that a resource links to.
    async fn every_member(
        &mut self,
        resource: &Value,
        pointer: &str,
    ) -> Result<Vec<Member>, BmcError> {
        let Some(path) = decode::link_at(resource, pointer) else {
            return Ok(Vec::new());
        };
        let collection = self.required(&path).await?;
        self.every(&collection, "Members").await
    }

    /// Reads the RAID controllers. Fails with `Busy` while the BMC says that they are not ready,
    /// because it then lists only some of them.
    pub(super) async fn read_storage(&mut self) -> Result<Vec<Controller>, BmcError> {
        let system = self.read_system().await?;
        self.check_storage_is_ready(&system).await?;
        let mut candidates = Vec::new();
        for Member { body: storage, .. } in self.every_member(&system, "/Storage").await? {
            self.check_has_started(&storage)?;
            let Some(collection) = decode::link_at(&storage, "/Volumes") else {
                continue;
            };
            let mut controller = storage["StorageControllers"][0].clone();
            if !controller["SupportedRAIDTypes"].is_array() {
                let linked = self.every_member(&storage, "/Controllers").await?;
                controller = linked.into_iter().next().map_or(controller, |one| one.body);
            }
            self.check_has_started(&controller)?;
            if controller.is_object() {
                candidates.push((storage, controller, collection));
            }
        }
        // Older BMCs never list the RAID types. One that does omits them where there is no RAID.
        let lists_types = candidates
            .iter()
            .any(|(_, controller, _)| controller["SupportedRAIDTypes"].is_array());
        let mut found = Vec::new();
        for (storage, controller, collection) in candidates {
            let types = if lists_types || limits::has_no_raid(&storage, &controller) {
                limits::words(&controller["SupportedRAIDTypes"])
            } else {
                limits::COMMON_TYPES.map(Into::into).into()
            };
            if types.iter().any(|one| &**one != Volume::JBOD)
                || self.has_raid_volume(&storage).await?
            {
                let read = self.read_controller(&storage, &controller, collection, types);
                found.push(read.await?);
            }
        }
        Ok(found)
    }

    /// Whether a controller that can create no RAID volume still has one, which may hold data.
    async fn has_raid_volume(&mut self, storage: &Value) -> Result<bool, BmcError> {
        match self.every_member(storage, "/Volumes").await {
            Ok(volumes) => Ok(volumes.iter().map(volume).any(|one| one.is_raid())),
            // BMCs link to volumes that plain disk controllers do not serve.
            Err(BmcError::Declined { .. } | BmcError::Unsupported { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn read_controller(
        &mut self,
        storage: &Value,
        controller: &Value,
        collection: Uri,
        types: Vec<Box<str>>,
    ) -> Result<Controller, BmcError> {
        let drives = self.every(storage, "Drives").await?;
        let collection = self.member(collection).await?;
        let volumes = self.every(&collection.body, "Members").await?;
        let volumes: Vec<Volume> = volumes.iter().map(volume).collect();
        let capabilities = self.read_capabilities(&collection.body).await?;
        Ok(Controller {
            id: word(storage, "Id"),
            collection: plain(&collection.path),
            types: capabilities.allowed_types(types),
            drives: drives.iter().map(|one| drive(one, &volumes)).collect(),
            volumes,
            limits: limits::of(storage, controller, &collection, &capabilities),
        })
    }

    async fn read_capabilities(
        &mut self,
        collection: &Value,
    ) -> Result<limits::Capabilities, BmcError> {
        let found = match limits::capabilities_link(collection) {
            Some(path) => self.resource(&path).await?,
            None => None,
        };
        Ok(limits::Capabilities(found.unwrap_or_default()))
    }

    /// The request that creates a volume.
    pub(super) async fn create_volume_request(
        &mut self,
        new: &NewVolume,
    ) -> Result<JobRequest, BmcError> {
        let target = self.parse_path(&new.collection)?;
        let collection = self.required(&target).await?;
        let time = apply_time(&collection);
        let capabilities = self.read_capabilities(&collection).await?;
        let name_key = capabilities.name_key();
        let default_name = capabilities.requires(name_key).then_some("Volume");
        let drives: Vec<Value> = new
            .drives
            .iter()
            .map(|path| json!({"@odata.id": path}))
            .collect();
        let mut body = json!({
            "RAIDType": new.raid_type, "Links": {"Drives": drives}, "CapacityBytes": new.bytes,
            name_key: new.name.as_deref().or(default_name), APPLY_TIME: time,
        });
        if let Value::Object(fields) = &mut body {
            fields.retain(|_, value| !value.is_null());
        }
        Ok(JobRequest {
            method: Method::POST,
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
        let time = apply_time(&self.required(&self.parse_path(collection)?).await?);
        Ok(JobRequest {
            method: Method::DELETE,
            target: self.parse_path(path)?,
            body: time.map(|time| json!({APPLY_TIME: time})),
            at_restart: time == Some("OnReset"),
        })
    }
}

#[cfg(test)]
mod properties;
