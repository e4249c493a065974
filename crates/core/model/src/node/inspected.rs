//! Turns the findings of an inspection into changes, for an existing node or for a newly discovered
//! machine.

use super::capabilities::{capability, set_capability};
use super::edit::NodeEdit;
use super::record::NodeRecord;
use crate::authority::authors::project_controls_inspection;
use crate::command::{DiscoveredNode, PortEdit};
use crate::hardware::{Enabled, PowerDriver};
use crate::inspection::cards::Cards;
use crate::inspection::hooks;
use crate::inspection::options::InspectionOptions;
use crate::inspection_rules;
use crate::json::Json;
use crate::machine::{FoundPort, Inventory, WebCall};
use crate::object::Object;
use serde::Serialize;
use serde_json::{Map, Value};
use std::net::IpAddr;
use std::sync::Arc;

/// The size limit of a stored inventory: half of the 1 MiB that one proposal for the Raft log may
/// have. Inventories of large machines have about 100 KiB.
pub const FINDINGS_BYTES_MAX: usize = 512 << 10;

/// The size limit for all changes of an inspection together. They go into one proposal for the Raft
/// log, and a proposal above 1 MiB would never be stored.
const CHANGES_BYTES_MAX: usize = 896 << 10;

/// The inputs of an inspection, besides the node.
#[derive(Clone, Copy)]
pub struct InspectionInput<'a> {
    /// `[inspector]`
    pub options: &'a InspectionOptions,
    /// The drivers and interfaces that rules can set.
    pub enabled: &'a Enabled,
    /// The rules, and the ports and previous inventory of the node.
    pub objects: &'a [Arc<Object>],
    /// The hardware inventory.
    pub found: &'a Inventory,
    /// The data from the agent's collectors.
    pub collected: &'a Json,
}

/// The changes that result from an inspection.
#[derive(Serialize)]
pub struct Inspected {
    /// `properties` of the node.
    pub properties: Json,
    /// The edits made by inspection rules.
    pub decided: Vec<NodeEdit>,
    /// The inventory to store.
    pub inventory: Json,
    /// The NICs that get an Ironic port.
    pub ports: Vec<FoundPort>,
    /// The edits of ports, applied after the new ports are created.
    pub port_edits: Vec<PortEdit>,
    /// The HTTP requests of `api-call` actions in inspection rules.
    pub calls: Vec<WebCall>,
}

impl Inspected {
    /// Runs the hooks, then the rules.
    ///
    /// # Errors
    /// Why the inspection fails, fit for `last_error`.
    pub fn of(
        node: &NodeRecord,
        evidence: InspectionInput<'_>,
        is_discovered: bool,
    ) -> Result<Self, String> {
        let InspectionInput {
            options,
            enabled,
            objects,
            found,
            collected,
        } = evidence;
        let document = Value::Object(found.document.to_map());
        let mut known = collected.to_map();
        // Remove these keys from the agent's data. Rules and operators trust that only baton sets
        // them.
        known.remove("inspection_rules");
        known.remove("auto_discovered");
        let mut properties = node.properties.to_map();
        describe(&mut properties, found);
        hooks::run(options, objects, &document, &mut known, &mut properties)?;
        let cards = Cards::of(options, &document, &found.ports, &mut known)?;
        // Ironic's `ESSENTIAL_PROPERTIES` require `memory_mb`. They also include `cpu_arch`, but
        // any value is accepted for it, so it is not checked here.
        if properties.get("memory_mb").is_none_or(Value::is_null) {
            return Err(format!(
                "Failed to discover the following properties: memory_mb on node {}. The machine does not report it; set it manually",
                node.id
            ));
        }
        let properties = Json::from_map(&properties);
        let described = NodeRecord {
            properties: properties.clone(),
            ..node.clone()
        };
        // Rules for discovered machines test this key, as in Ironic.
        known.extend(is_discovered.then(|| ("auto_discovered".to_owned(), Value::Bool(true))));
        let ports = cards.ports(objects);
        let outcome =
            inspection_rules::apply(objects, &described, &found.document, known, ports, enabled)?;
        let inventory = Json::from_map(&Map::from_iter([
            ("inventory".to_owned(), document),
            ("plugin_data".to_owned(), outcome.plugin_data.into()),
        ]));
        let bytes = inventory.len();
        if bytes > FINDINGS_BYTES_MAX {
            return Err(format!(
                "the inventory takes {bytes} bytes, and at most {FINDINGS_BYTES_MAX} are kept"
            ));
        }
        let mut all = Self {
            properties,
            decided: outcome.edits,
            inventory,
            ports: cards.added,
            port_edits: outcome.port_edits,
            calls: outcome.calls,
        };
        if project_controls_inspection(node) {
            all.forget_switch_ports();
        }
        let text = serde_json::to_string(&all).unwrap_or_default();
        if Json::parse(&text).is_err() {
            return Err("the findings are nested too deeply".to_owned());
        }
        let bytes = text.len();
        if bytes > CHANGES_BYTES_MAX {
            return Err(format!(
                "inventory, properties and ports take {bytes} bytes, and at most {CHANGES_BYTES_MAX} are kept"
            ));
        }
        Ok(all)
    }

    /// Removes all changes of `local_link_connection`. This is for an inspection whose data a
    /// Keystone project can forge, for example with its own ramdisk. The project could report the
    /// switch ports of other machines.
    fn forget_switch_ports(&mut self) {
        for port in &mut self.ports {
            port.link = Json::EMPTY;
        }
        for fields in self
            .port_edits
            .iter_mut()
            .filter_map(|edit| edit.fields.as_mut())
        {
            let mut changed = fields.to_map();
            changed.remove("local_link_connection");
            *fields = Json::from_map(&changed);
        }
    }
}

/// The addresses of the BMC, as the agent in its machine has found them; IPv4 first.
#[must_use]
pub fn bmc_addresses(found: &Inventory) -> Vec<IpAddr> {
    let document = found.document.to_map();
    let addresses = ["bmc_address", "bmc_v6address"].into_iter();
    addresses
        .filter_map(|key| document.get(key)?.as_str()?.parse::<IpAddr>().ok())
        .filter(|address| !address.is_unspecified())
        .collect()
}

/// Fills in `node` for a discovered machine. Of `driver_info`, only the address of the BMC is set;
/// inspection rules can set the rest. The `api-call` requests of those rules are not sent, because
/// anyone can trigger a discovery.
///
/// # Errors
/// The reason why the machine cannot be enrolled.
pub fn discovered(
    mut node: NodeRecord,
    evidence: InspectionInput<'_>,
) -> Result<DiscoveredNode, String> {
    let bmc = bmc_addresses(evidence.found).first().copied();
    let place = match (PowerDriver::of(&node), bmc) {
        (PowerDriver::Ipmi, Some(bmc)) => Some(("ipmi_address", bmc.to_string())),
        (PowerDriver::Redfish, Some(IpAddr::V6(bmc))) => {
            Some(("redfish_address", format!("https://[{bmc}]")))
        }
        (PowerDriver::Redfish, Some(bmc)) => Some(("redfish_address", format!("https://{bmc}"))),
        _ => None,
    };
    if let Some((key, address)) = place {
        let info = Map::from_iter([(key.to_owned(), address.into())]);
        node.driver_info = Json::from_map(&info);
    }
    let findings = Inspected::of(&node, evidence, true)?;
    node.properties = findings.properties;
    for edit in findings.decided {
        edit.check(&node)
            .map_err(|refused| refused.text.to_string())?;
        edit.apply(&mut node);
    }
    Ok(DiscoveredNode {
        node,
        inventory: findings.inventory,
        ports: findings.ports,
        port_edits: findings.port_edits,
    })
}

/// Writes what was found into a node's properties, as Ironic's `redfish` inspection does.
fn describe(properties: &mut Map<String, Value>, found: &Inventory) {
    let mut set = |key: &str, value: Option<Value>| {
        if let Some(value) = value {
            properties.insert(key.to_owned(), value);
        }
    };
    set("memory_mb", found.memory_mb.map(Value::from));
    set("cpus", found.cpus.map(Value::from));
    set("cpu_arch", found.cpu_arch.as_deref().map(Value::from));
    set("local_gb", Some(Value::from(found.local_gb)));
    let vendor = properties.get("vendor").and_then(Value::as_str);
    if let (Some(vendor), true) = (&found.vendor, vendor.unwrap_or_default().is_empty()) {
        properties.insert("vendor".to_owned(), Value::from(&**vendor));
    }
    // A boot mode that an operator has set is kept.
    if let Some(mode) = found.boot_mode
        && capability(properties, "boot_mode").is_none()
    {
        set_capability(properties, "boot_mode", Some(mode.as_str()));
    }
    // Cray EX and NVIDIA GH200 do not report their CPU architecture. Ironic then stores an empty
    // string.
    let arch = properties.entry("cpu_arch").or_insert(Value::Null);
    if arch.is_null() {
        *arch = "".into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::inspection::report;
    use serde_json::json;
    use uuid::Uuid;

    #[test]
    fn an_inspection_that_a_project_starts_finds_no_switch_port() {
        let card = json!({"name": "eth0", "mac_address": "52:54:00:00:00:01"});
        let sent = json!({"interfaces": [card], "memory": {"physical_mb": 1}});
        let mut found = Inventory::from_agent(&sent).expect("an inventory");
        found.ports[0].link = Json::parse(r#"{"port_id": "Ethernet7"}"#).expect("JSON");
        let evidence = InspectionInput {
            options: &InspectionOptions::default(),
            enabled: &Enabled::default(),
            objects: &[],
            found: &found,
            collected: &Json::EMPTY,
        };
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "ipmi".into(), WallMs(0));
        for is_by_project in [true, false] {
            let note = crate::authority::authors::record_inspection_author(&node, is_by_project);
            note.expect("a change").apply(&mut node);
            let all = Inspected::of(&node, evidence, false).expect("findings");
            assert_eq!(all.ports.len(), 1);
            assert_eq!(json!(all).to_string().contains("Ethernet7"), !is_by_project);
        }
    }

    #[test]
    fn what_cannot_be_stored_is_refused() {
        let long = json!("a".repeat(300 << 10));
        let deep = (0..122).fold(json!(1), |inner, _| json!([inner]));
        let sent = Map::from_iter([("data".to_owned(), long.clone())]);
        assert!(
            report::storable_data(Some(sent))
                .to_map()
                .keys()
                .eq(["error"])
        );
        for (more, error) in [(json!([deep]), "too deeply"), (long, "are kept")] {
            let card = json!({"name": "eth0", "more": more, "mac_address": "52:54:00:00:00:01"});
            let sent = json!({"interfaces": [card], "memory": {"physical_mb": 1}});
            let found = Inventory::from_agent(&sent).expect("an inventory");
            let evidence = InspectionInput {
                options: &InspectionOptions::default(),
                enabled: &Enabled::default(),
                objects: &[],
                found: &found,
                collected: &Json::EMPTY,
            };
            let node = NodeRecord::new(NodeId(Uuid::nil()), "ipmi".into(), WallMs(0));
            assert!(discovered(node, evidence).unwrap_err().contains(error));
        }
    }

    #[test]
    fn the_bmc_of_a_discovered_machine_is_known_by_its_address() {
        let address = |driver: &str, v4: &str, v6: &str| {
            let mut node = NodeRecord::new(NodeId(Uuid::nil()), driver.into(), WallMs(0));
            node.interfaces.power = if driver == "ipmi" { "ipmitool" } else { driver }.into();
            let sent = json!({
                "interfaces": [], "memory": {"physical_mb": 4096}, "cpu": {"architecture": "x86_64"},
                "bmc_address": v4, "bmc_v6address": v6,
            });
            let found = Inventory::from_agent(&sent).expect("an inventory");
            let evidence = InspectionInput {
                options: &InspectionOptions::default(),
                enabled: &Enabled::default(),
                objects: &[],
                found: &found,
                collected: &Json::EMPTY,
            };
            let found = discovered(node, evidence).expect("a node");
            Value::Object(found.node.driver_info.to_map())
        };
        let ipmi = json!({"ipmi_address": "10.0.0.9"});
        assert_eq!(address("ipmi", "10.0.0.9", "::/0"), ipmi);
        let redfish = json!({"redfish_address": "https://[fd00::9]"});
        assert_eq!(address("redfish", "0.0.0.0", "fd00::9"), redfish);
        assert_eq!(address("ipmi", "0.0.0.0", "::/0"), json!({}));
    }
}
