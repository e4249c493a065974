//! What a RAID controller accepts, from its `Allow` header, its collection capabilities (DSP2046
//! CollectionCapabilities; HPE, "Storage data models") and the models in the vendor files.

use super::Member;
use crate::redfish::decode;
use crate::vendor::Extensions;
use baton_model::machine::{SizeRule, VolumeLimits};
use hyper::{Method, Uri};
use serde_json::Value;

/// The RAID types that are assumed if the BMC lists none. Ironic tries the same ones.
pub(super) const COMMON_TYPES: [&str; 7] = [
    "RAID0", "RAID1", "RAID5", "RAID6", "RAID10", "RAID50", "RAID60",
];

const COLLECTION_CAPABILITIES: &str = "@Redfish.CollectionCapabilities";

/// Returns the strings of a JSON array.
pub(super) fn words(list: &Value) -> Vec<Box<str>> {
    let words = decode::items(list).filter_map(Value::as_str);
    words.map(|one| decode::printable(one).into()).collect()
}

pub(super) fn capabilities_link(collection: &Value) -> Option<Uri> {
    let mut all = decode::items(&collection[COLLECTION_CAPABILITIES]["Capabilities"]);
    let creation = all.find(|one| one["UseCase"] == "VolumeCreation")?;
    decode::link_at(creation, "/CapabilitiesObject")
}

/// The resource whose annotations describe the request for a new volume; null if there is none.
pub(super) struct Capabilities(pub(super) Value);

impl Capabilities {
    fn annotation(&self, property: &str, name: &str) -> &Value {
        &self.0[format!("{property}@Redfish.{name}")]
    }

    pub(super) fn requires(&self, property: &str) -> bool {
        self.annotation(property, "RequiredOnCreate") == true
    }

    fn accepts(&self, property: &str) -> bool {
        self.requires(property) || self.annotation(property, "OptionalOnCreate") == true
    }

    /// Returns the property for the name of a new volume. HPE's Smart Array has only `DisplayName`.
    pub(super) fn name_key(&self) -> &'static str {
        if self.accepts("DisplayName") && !self.accepts("Name") {
            "DisplayName"
        } else {
            "Name"
        }
    }

    /// Returns those of the controller's `types` that a new volume can have.
    pub(super) fn allowed_types(&self, mut types: Vec<Box<str>>) -> Vec<Box<str>> {
        let allowed = words(self.annotation("RAIDType", "AllowableValues"));
        types.retain(|one| allowed.is_empty() || allowed.contains(one));
        types
    }

    fn size_rule(&self) -> SizeRule {
        if self.requires("CapacityBytes") {
            SizeRule::Required
        } else if self.accepts("RAIDType") && !self.accepts("CapacityBytes") {
            SizeRule::Refused
        } else {
            SizeRule::Optional
        }
    }

    /// Returns the lowest bound of the ranges such as `1024:4096`. The upper bound is of no use: it
    /// is the free space before any volume is deleted.
    fn bytes_min(&self) -> Option<u64> {
        let ranges = decode::items(self.annotation("CapacityBytes", "AllowableNumbers"));
        let lower = |range: &Value| range.as_str()?.split(':').next()?.parse().ok();
        ranges.filter_map(lower).min()
    }

    /// Returns the length in a pattern such as `^.{0,15}$`.
    fn name_chars_max(&self) -> Option<usize> {
        let pattern = self.annotation(self.name_key(), "AllowablePattern");
        let bounds = pattern.as_str()?.strip_prefix("^.{")?.strip_suffix("}$")?;
        bounds.split_once(',')?.1.parse().ok()
    }

    /// Returns a required property for which baton has no value.
    fn unknown_requirement(&self) -> Option<&str> {
        let known = ["RAIDType", "Links", "CapacityBytes", self.name_key()];
        let keys = self.0.as_object()?.keys();
        keys.filter_map(|key| key.strip_suffix("@Redfish.RequiredOnCreate"))
            .find(|property| self.requires(property) && !known.contains(property))
    }
}

/// Returns the limits of the `controller` of a `storage`, whose volumes are in `collection`.
pub(super) fn of(
    storage: &Value,
    controller: &Value,
    collection: &Member,
    capabilities: &Capabilities,
) -> VolumeLimits {
    let is_model = |part| is_named(storage, controller, part);
    let is_preconfigured = Extensions::all(|oem| &oem.raid_preconfigured).any(is_model);
    let refusal = if is_preconfigured {
        Some("is a boot device with a fixed volume".into())
    } else if collection.forbids(&Method::POST) {
        Some("does not allow new volumes".into())
    } else {
        let property = capabilities.unknown_requirement().map(decode::printable);
        property.map(|name| format!("requires {name}, which baton does not send").into())
    };
    let volumes_max = decode::integer(&collection.body[COLLECTION_CAPABILITIES]["MaxMembers"]);
    VolumeLimits {
        refusal,
        is_preconfigured,
        size: if Extensions::all(|oem| &oem.raid_without_size).any(is_model) {
            SizeRule::Refused
        } else {
            capabilities.size_rule()
        },
        bytes_min: capabilities.bytes_min().unwrap_or_default(),
        volumes_max: volumes_max.and_then(|max| max.try_into().ok()),
        name_chars_max: capabilities.name_chars_max(),
    }
}

fn is_named(storage: &Value, controller: &Value, part: &str) -> bool {
    let names = [
        &controller["Model"],
        &controller["Name"],
        &storage["Name"],
        &storage["Id"],
    ];
    names
        .iter()
        .filter_map(|name| name.as_str())
        .any(|name| name.contains(part))
}

/// Whether the name shows a plain disk controller. Its disks are in no volume, but may hold data.
pub(super) fn has_no_raid(storage: &Value, controller: &Value) -> bool {
    Extensions::all(|oem| &oem.without_raid).any(|part| is_named(storage, controller, part))
}
