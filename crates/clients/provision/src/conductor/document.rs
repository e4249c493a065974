//! The node document, which describes a node to its deploy agent. It has every field that the API
//! shows, under the same name, but no secrets.
//!
//! Ironic also sends the whole node (`agent_client.py`, `node.as_dict(secure=True)`), and
//! site-specific hardware managers can read any field.

use baton_config::sections::DeploySection;
use baton_model::hardware::Slot;
use baton_model::ids::WallMs;
use baton_model::json::Json;
use baton_model::mask::{self, Audience};
use baton_model::node::record::NodeRecord;
use serde_json::{Map, Value, json};

/// Fields that baton stores without interpreting them.
const KEPT: [&str; 8] = [
    "description",
    "extra",
    "health",
    "instance_name",
    "network_data",
    "protected_reason",
    "retired_reason",
    "shard",
];

/// Builds the document of the node, with the disk erase options added.
pub(super) fn of(node: &NodeRecord, deploy: &DeploySection) -> Json {
    let masked = |json: &Json| mask::masked(json, Audience::Automation);
    let mut internal = masked(&node.driver_internal_info);
    for (key, value) in erasing(node, deploy) {
        internal[key] = value;
    }
    let fields = json!({
        "uuid": node.id,
        "name": node.name,
        "driver": node.driver,
        "driver_info": masked(&node.driver_info),
        "driver_internal_info": internal,
        "properties": masked(&node.properties),
        "instance_info": masked(&node.instance_info.summary_map().into()),
        "raid_config": masked(&node.raid_config),
        "target_raid_config": masked(&node.target_raid_config),
        "clean_step": masked(&node.clean_step),
        "deploy_step": masked(&node.deploy_step),
        "service_step": masked(&node.service_step),
        "traits": node.traits,
        "instance_uuid": node.instance_uuid,
        "allocation_uuid": node.allocation_uuid,
        "chassis_uuid": node.chassis_uuid,
        "parent_node": node.parent_node,
        "conductor_group": node.conductor_group,
        "resource_class": node.resource_class,
        "owner": node.owner,
        "lessee": node.lessee,
        "power_state": node.power_state.map(|state| state.as_str()),
        "target_power_state": node.target_power_state.map(|state| state.as_str()),
        "provision_state": node.provision_state.as_str(),
        "target_provision_state": node.target_provision_state.map(|state| state.as_str()),
        "provision_updated_at": node.provision_updated_at.and_then(time),
        "last_error": node.last_error,
        "maintenance": node.maintenance,
        "maintenance_reason": node.maintenance_reason,
        "fault": node.fault.map(|fault| fault.as_str()),
        "automated_clean": node.automated_clean,
        "protected": node.protected,
        "retired": node.retired,
        "console_enabled": node.console_enabled,
        "disable_power_off": node.disable_power_off,
        "boot_mode": node.boot_mode,
        "secure_boot": node.secure_boot,
        "inspection_started_at": node.inspection_started_at.and_then(time),
        "inspection_finished_at": node.inspection_finished_at.and_then(time),
        "created_at": time(node.created_at),
        "updated_at": node.updated_at.and_then(time),
    });
    let mut all = match fields {
        Value::Object(map) => map,
        _ => Map::new(),
    };
    for slot in Slot::ALL {
        let name = slot.of(&node.interfaces);
        let name = Some(name).filter(|name| !name.is_empty());
        all.insert(format!("{}_interface", slot.as_str()), json!(name));
    }
    for name in KEPT {
        let kept = node.kept.get(name);
        let kept = kept.and_then(|text| serde_json::from_str(text).ok());
        let empty = || match name {
            "extra" | "network_data" => json!({}),
            _ => Value::Null,
        };
        all.insert(name.to_owned(), kept.unwrap_or_else(empty));
    }
    Json::from_map(&all)
}

/// Whether the agent overwrites a disk whose secure erase fails. An erasure that baton has added to
/// a site's cleaning must not fail for a frozen disk.
pub(super) fn overwrites_frozen(node: &NodeRecord, deploy: &DeploySection) -> bool {
    deploy.continue_if_disk_secure_erase_fails || node.has_added_erasure()
}

/// Returns the disk erase options, which the agent reads from `driver_internal_info`
/// (`hardware.py`).
fn erasing(node: &NodeRecord, deploy: &DeploySection) -> Map<String, Value> {
    let options = json!({
        "agent_enable_ata_secure_erase": deploy.enable_ata_secure_erase,
        "agent_enable_nvme_secure_erase": deploy.enable_nvme_secure_erase,
        "agent_continue_if_secure_erase_failed": overwrites_frozen(node, deploy),
        "agent_erase_devices_iterations": deploy.shred_random_overwrite_iterations,
        "agent_erase_devices_zeroize": deploy.shred_final_overwrite_with_zeros,
        "agent_erase_skip_read_only": deploy.erase_skip_read_only,
        "disk_erasure_concurrency": deploy.disk_erasure_concurrency,
    });
    options.as_object().cloned().unwrap_or_default()
}

/// Formats a time as the API does.
fn time(at: WallMs) -> Option<String> {
    let stamp = jiff::Timestamp::from_millisecond(i64::try_from(at.0).ok()?).ok()?;
    Some(stamp.strftime("%Y-%m-%dT%H:%M:%S+00:00").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::NodeId;
    use baton_model::node::kept::Kept;
    use uuid::Uuid;

    #[test]
    fn hardware_managers_see_the_whole_node_without_its_secrets() {
        let at = WallMs(1_795_322_457_123);
        let mut node = NodeRecord::new(NodeId(Uuid::from_u128(7)), "redfish".into(), at);
        node.driver_info = Json::parse(r#"{"redfish_password": "pw"}"#).unwrap();
        node.traits = vec!["CUSTOM_A".into()];
        node.interfaces.power = "redfish".into();
        node.kept.update(Kept::field("extra", &json!({"rack": 7})));
        let document = of(&node, &DeploySection::default()).to_map();
        assert_eq!(
            document["driver_internal_info"]["disk_erasure_concurrency"],
            4
        );
        for (key, value) in [
            ("created_at", json!("2026-11-22T04:40:57+00:00")),
            ("traits", json!(["CUSTOM_A"])),
            ("extra", json!({"rack": 7})),
            ("power_interface", json!("redfish")),
            ("provision_state", json!("enroll")),
            ("driver_info", json!({"redfish_password": "******"})),
            ("network_data", json!({})),
            ("owner", Value::Null),
        ] {
            assert_eq!(document.get(key), Some(&value), "{key}");
        }
    }

    #[test]
    #[ignore = "needs programs"]
    fn the_real_agent_erases_as_configured() {
        let erased = |deploy: &DeploySection| {
            let node = NodeRecord::new(NodeId(Uuid::from_u128(7)), "ipmi".into(), WallMs(0));
            let script = include_str!("../../tests/agent/erase.py");
            let mut python = std::process::Command::new("python3");
            let ran = python
                .args(["-c", script, of(&node, deploy).text()])
                .output()
                .unwrap();
            assert!(ran.status.success(), "{ran:?}");
            String::from_utf8(ran.stdout).unwrap()
        };
        let mut deploy = DeploySection::default();
        assert_eq!(
            erased(&deploy),
            "sda: error; nvme0n1: error; read-only: error\n"
        );
        deploy.enable_ata_secure_erase = false;
        deploy.erase_skip_read_only = true;
        assert_eq!(
            erased(&deploy),
            "sda: zeros; nvme0n1: error; read-only: kept\n"
        );
        deploy.continue_if_disk_secure_erase_fails = true;
        deploy.shred_final_overwrite_with_zeros = false;
        assert_eq!(
            erased(&deploy),
            "sda: random; nvme0n1: random; read-only: kept\n"
        );
    }

    #[test]
    #[ignore = "needs programs"]
    fn the_real_agent_does_to_each_disk_what_the_preview_says() {
        use baton_model::disks::{CleaningSteps, Device, Effect};
        use baton_model::hardware::Provided;
        use std::process::{Command, Stdio};
        let disks = [("/dev/sda", "A"), ("/dev/sdb", "B"), ("/dev/nvme0n1", "N")];
        let steps = ["", "_metadata", "_express"].map(|end| format!("deploy.erase_devices{end}"));
        let skipped = [
            json!([]),
            json!([{"serial": "B"}, {"name": "/dev/nvme0n1"}]),
        ];
        let (mut cases, mut expected) = (Vec::new(), Vec::new());
        // Each step keeps its default, or is off, or on.
        for case in 0..27 * 4_usize {
            let priority = |(at, step): (u32, &String)| {
                let priority = [None, Some(0), Some(50)][case / 3_usize.pow(at) % 3]?;
                Some((step.as_str().into(), priority))
            };
            let priorities = (0..).zip(&steps).filter_map(priority).collect();
            let deploy = DeploySection {
                enable_nvme_secure_erase: case / 27 % 2 == 0,
                ..DeploySection::default()
            };
            let mut node = NodeRecord::new(NodeId(Uuid::from_u128(7)), "ipmi".into(), WallMs(0));
            let properties = json!({"skip_block_devices": skipped[case / 54]});
            node.properties = Json::parse(&properties.to_string()).unwrap();
            let provided = Provided {
                cleaning: CleaningSteps::of(&priorities, deploy.enable_nvme_secure_erase),
                ..Provided::default()
            };
            let effect = Effect::of_cleaning(&node, provided);
            let fate = |(name, serial)| {
                (
                    name,
                    effect
                        .fate_of(&Device::of(json!({"name": name, "serial": serial})))
                        .as_str(),
                )
            };
            expected.push(Value::from_iter(disks.map(fate)));
            cases.push(json!([of(&node, &deploy).to_map(), priorities]));
        }
        let mut python = Command::new("python3")
            .args(["-c", include_str!("../../tests/agent/clean.py")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        serde_json::to_writer(python.stdin.take().unwrap(), &cases).unwrap();
        let found: Vec<Value> =
            serde_json::from_slice(&python.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(found.len(), expected.len());
        for (case, (found, expected)) in cases.iter().zip(found.iter().zip(&expected)) {
            assert_eq!(found, expected, "{} {}", case[0]["properties"], case[1]);
        }
    }
}
