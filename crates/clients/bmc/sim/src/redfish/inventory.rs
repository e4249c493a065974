//! The Redfish resources that show firmware versions: `FirmwareInventory` and the NIC. The ids and
//! links of each vendor are those of recorded machines.

use super::ROOT;
use super::parts::collection;
use super::quirks::UpdateStyle;
use crate::core::Core;
use crate::firmware::Component;
use serde_json::{Value, json};

const INVENTORY: &str = "/UpdateService/FirmwareInventory";

/// Returns the id and the name of the inventory member that has the running version.
fn member(core: &Core, component: Component) -> (String, &'static str) {
    let version = core.version(component);
    let (id, name) = match (core.personality.quirks.updates, component) {
        (UpdateStyle::Dell, _) => {
            let (number, device, name) = match component {
                Component::Bios => (159, "BIOS.Setup.1-1", "BIOS"),
                Component::Bmc => (
                    25227,
                    "iDRAC.Embedded.1-1",
                    "Integrated Dell Remote Access Controller",
                ),
                Component::Nic => (108_255, "NIC.Embedded.1-1-1", "Simulated Card"),
            };
            return (format!("Installed-{number}-{version}__{device}"), name);
        }
        (UpdateStyle::OpenBmc, _) => {
            let add = |hash: u32, byte: u8| hash.wrapping_mul(31).wrapping_add(byte.into());
            let hash = format!("{component:?}{version}").bytes().fold(0, add);
            return (format!("{hash:08x}"), "Software Inventory");
        }
        (UpdateStyle::Hpe, Component::Bmc) => ("1", "iLO"),
        (UpdateStyle::Hpe, Component::Bios) => ("2", "System ROM"),
        (UpdateStyle::Hpe, Component::Nic) => ("3", "Simulated Card"),
        (UpdateStyle::Lenovo, Component::Bmc) => ("BMC-Primary", "Firmware:BMC"),
        (UpdateStyle::Lenovo, Component::Bios) => ("UEFI", "Firmware:UEFI"),
        (_, Component::Bios) => ("BIOS", "BIOS"),
        (_, Component::Bmc) => ("BMC", "BMC"),
        (_, Component::Nic) => ("NIC1", "Simulated Card"),
    };
    (id.to_owned(), name)
}

/// Returns the path, below the service root, of the resource that runs the firmware.
fn related(core: &Core, component: Component) -> String {
    let personality = core.personality;
    match component {
        Component::Bios => format!("/Systems/{}/Bios", personality.system),
        Component::Bmc => format!("/Managers/{}", personality.manager),
        Component::Nic => format!("/Chassis/{}/NetworkAdapters/1", personality.chassis),
    }
}

/// Returns the component that a path in `Targets` of an update names.
pub(super) fn target(core: &Core, path: &str) -> Option<Component> {
    let rest = path.split_once(ROOT)?.1.trim_end_matches('/');
    // bmcweb knows its manager and the members of the inventory (`processUrl`).
    let is_strict = core.personality.quirks.updates == UpdateStyle::OpenBmc;
    Component::ALL.into_iter().find(|&component| {
        rest == format!("{INVENTORY}/{}", member(core, component).0)
            || rest == related(core, component) && (!is_strict || component == Component::Bmc)
    })
}

/// Adds `Links.ActiveSoftwareImage` to the resource of the manager or the BIOS.
pub(super) fn link_image(core: &Core, prefix: &str, component: Component, resource: &mut Value) {
    if core.personality.quirks.updates != UpdateStyle::Hpe {
        let path = format!("{prefix}{ROOT}{INVENTORY}/{}", member(core, component).0);
        resource["Links"]["ActiveSoftwareImage"] = json!({"@odata.id": path});
    }
}

/// Returns the members of the inventory, without their paths.
fn members(core: &Core, prefix: &str) -> Vec<Value> {
    let style = core.personality.quirks.updates;
    let mut all = Vec::new();
    for component in Component::ALL {
        let (id, name) = member(core, component);
        let mut shown = json!({
            "@odata.type": "#SoftwareInventory.v1_5_0.SoftwareInventory", "Id": id, "Name": name,
            "Version": core.version(component), "Updateable": true,
            "Status": {"State": "Enabled", "Health": "OK"},
        });
        if style != UpdateStyle::Hpe {
            let path = format!("{prefix}{ROOT}{}", related(core, component));
            shown["RelatedItem"] = json!([{"@odata.id": path}]);
        }
        if style == UpdateStyle::OpenBmc {
            shown["Description"] = match component {
                Component::Bios => "Host image",
                Component::Bmc => "BMC image",
                Component::Nic => "Other image",
            }
            .into();
        }
        // These members have the same `RelatedItem` as the running firmware.
        let other = match (style, component) {
            (_, Component::Nic) => None,
            (UpdateStyle::Lenovo, _) => {
                Some((format!("{id}-Pending"), core.firmware.pending(component)))
            }
            (UpdateStyle::Supermicro, _) => Some((format!("Backup_{id}"), Some("Not Present"))),
            _ => None,
        };
        all.push(shown.clone());
        if let Some((id, version)) = other {
            (shown["Id"], shown["Version"]) = (id.into(), version.into());
            shown["Status"]["State"] = "Disabled".into();
            all.push(shown);
        }
    }
    all
}

/// Returns the inventory or one of its members, if the path `rest` names it.
pub(super) fn resource(core: &Core, prefix: &str, rest: &str) -> Option<Value> {
    let below = rest.strip_prefix(INVENTORY)?;
    let (here, all) = (format!("{prefix}{ROOT}{rest}"), members(core, prefix));
    if below.is_empty() {
        let ids = all.iter().filter_map(|one| one["Id"].as_str());
        return Some(collection(&here, "SoftwareInventory", ids));
    }
    let id = below.strip_prefix('/')?;
    let mut found = all.into_iter().find(|one| one["Id"] == id)?;
    found["@odata.id"] = here.into();
    Some(found)
}

/// Returns the `NetworkAdapter` resource of the NIC, or the collection that contains it, if the
/// path `rest` names one of the two. The NIC has no serial number, so baton derives the name of its
/// firmware component from the resource id. That name is `nic:1` on all machines.
pub(super) fn adapter(core: &Core, prefix: &str, rest: &str) -> Option<Value> {
    let here = || format!("{prefix}{ROOT}{rest}");
    match rest
        .strip_prefix("/Chassis/")?
        .strip_prefix(core.personality.chassis)?
    {
        "/NetworkAdapters" => Some(collection(&here(), "NetworkAdapter", 1..=1)),
        "/NetworkAdapters/1" => Some(json!({
            "@odata.id": here(), "@odata.type": "#NetworkAdapter.v1_5_0.NetworkAdapter", "Id": "1", "Name": "Network Adapter",
            "Manufacturer": "Baton", "Model": "Simulated Card", "Controllers": [{"FirmwarePackageVersion": core.version(Component::Nic)}],
        })),
        _ => None,
    }
}
