//! The attribute registry of the simulated BIOS.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::resource::collection;
use crate::core::Core;
use crate::fault::FaultKind;
use serde_json::{Value, json};

/// The registry's name in the Bios resource.
pub(super) const NAME: &str = "BiosAttributeRegistry.v1_0_0";

/// Returns the names of the settings that a BIOS has besides the usual five.
pub(super) fn further_settings(core: &Core) -> impl Iterator<Item = String> {
    let is_large = core.faults.has(FaultKind::LargeResources);
    (0..if is_large { 395 } else { 0 }).map(|number| format!("ProcessorSetting{number:03}"))
}

/// Handles `Registries` and its subresources.
pub(super) fn handle(
    core: &Core,
    request: &Request<'_>,
    below: (Option<&str>, Option<&str>),
) -> RedfishResponse {
    let path = format!("{}{ROOT}/Registries/{NAME}", request.prefix);
    let values = |all: [&str; 2]| all.map(|word| json!({ "ValueName": word }));
    let mut body = match below {
        (None, None) => collection(request.prefix, "MessageRegistryFile", "Registries", NAME),
        (Some(NAME), None) => json!({
            "@odata.id": path, "@odata.type": "#MessageRegistryFile.v1_1_0.MessageRegistryFile",
            "Id": NAME, "Name": "BIOS Attribute Registry File", "Registry": "BiosAttributeRegistry.1.0",
            "Languages": ["en"], "Location": [{"Language": "en", "Uri": format!("{path}/en")}],
        }),
        (Some(NAME), Some("en")) => json!({
            "@odata.type": "#AttributeRegistry.v1_3_0.AttributeRegistry",
            "Id": NAME, "Name": "BIOS Attribute Registry", "Language": "en", "OwningEntity": "baton", "RegistryVersion": "1.0.0",
            "RegistryEntries": {"Attributes": [
                {"AttributeName": "AssetTag", "Type": "String", "MinLength": 0, "MaxLength": 63, "IsSystemUniqueProperty": true},
                {"AttributeName": "BootMode", "Type": "Enumeration", "Value": values(["Bios", "Uefi"])},
                {"AttributeName": "BootRetry", "Type": "Enumeration", "Value": values(["Enabled", "Disabled"])},
                {"AttributeName": "NumaNodesPerSocket", "Type": "Integer", "LowerBound": 0, "UpperBound": 4},
                {"AttributeName": "ProcVirtualization", "Type": "Boolean", "ReadOnly": false, "ResetRequired": true},
            ]},
        }),
        _nowhere => return RedfishResponse::not_found(request.path),
    };
    if let Some(Value::Array(all)) = body.pointer_mut("/RegistryEntries/Attributes") {
        all.extend(further_settings(core).map(|name| {
            json!({"AttributeName": name, "Type": "Enumeration", "Value": values(["Enabled", "Disabled"])})
        }));
    }
    only_get(request, || body)
}
