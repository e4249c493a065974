//! The attribute registry of the simulated BIOS.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::resource::collection;
use serde_json::json;

/// The registry's name in the Bios resource.
pub(super) const NAME: &str = "BiosAttributeRegistry.v1_0_0";

/// Handles `Registries` and its subresources.
pub(super) fn handle(
    request: &Request<'_>,
    below: (Option<&str>, Option<&str>),
) -> RedfishResponse {
    let path = format!("{}{ROOT}/Registries/{NAME}", request.prefix);
    let values = |all: [&str; 2]| all.map(|word| json!({ "ValueName": word }));
    let body = match below {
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
    only_get(request, || body)
}
