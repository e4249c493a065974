//! `GET /admin/v1/fleet/details`: the hardware, the image and the problems of a few nodes. This
//! parses each node's inventory, which would take too long for all nodes of `/admin/v1/fleet`.

use super::AdminState;
use super::error::AdminError;
use super::reported::Reported;
use super::trouble::{Finding, findings};
use super::typed::{JsonReply, JsonResult};
use crate::cluster::scan::blocking;
use crate::http::ident::parse_uuid;
use crate::http::out::time;
use axum::extract::{Query, State};
use baton_admin_types as wire;
use baton_model::driver::BmcTarget;
use baton_model::driver::redfish::SERVICE_ROOT;
use baton_model::hardware::bmc_target;
use baton_model::ids::NodeId;
use baton_model::json::members;
use baton_model::nic;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use baton_model::stored_inventory::inventory_text;
use baton_model::text::one_line;
use baton_model::url::Url;
use serde::Deserialize;
use serde_json::{Value, json};

/// Maximum number of nodes in a request: the rows of the dashboard's table.
const NODES_MAX: usize = 200;

/// Maximum length of a text that a machine or a user has supplied; it has to fit into a table.
const TEXT_CHARS_MAX: usize = 80;

/// Maximum number of disks of a node. The largest storage servers have about a hundred.
const DISKS_MAX: usize = 256;

/// The parts of an inventory that are shown. The rest is skipped without being stored.
#[derive(Default)]
struct Inventory {
    system_vendor: Value,
    cpu: Cpu,
    memory: Value,
    disks: Vec<Disk>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Cpu {
    count: Value,
    model_name: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Disk {
    model: Value,
    serial: Value,
    size: Value,
}

impl Disk {
    /// Leaves out malformed entries. Only a list that has one is parsed as a tree, which is slow.
    fn parse_list(text: &str) -> Vec<Self> {
        serde_json::from_str(text).unwrap_or_else(|_| {
            let entries: Vec<Value> = serde_json::from_str(text).unwrap_or_default();
            entries.iter().flat_map(Self::deserialize).collect()
        })
    }
}

impl Inventory {
    /// The list of problems names a damaged inventory, which is empty here.
    fn of(state: &ClusterState, node: NodeId) -> Self {
        Self::parse(&inventory_text(state, node).unwrap_or_default())
    }

    /// A malformed part is empty, and does not hide the others.
    fn parse(inventory: &str) -> Self {
        let mut parts = Self::default();
        for (key, text) in members(inventory) {
            match &*key {
                "system_vendor" => parts.system_vendor = text.parse().unwrap_or_default(),
                "cpu" => parts.cpu = serde_json::from_str(text).unwrap_or_default(),
                "memory" => parts.memory = text.parse().unwrap_or_default(),
                "disks" => parts.disks = Disk::parse_list(text),
                _ => {}
            }
        }
        parts
    }

    /// Returns the maker and the product. `maker` is used if the inventory names none.
    fn model(&self, maker: &Value) -> Option<String> {
        let maker = text(&self.system_vendor["manufacturer"]).or_else(|| text(maker));
        match (maker, text(&self.system_vendor["product_name"])) {
            (Some(maker), Some(product)) if !product.starts_with(&maker) => {
                Some(format!("{maker} {product}"))
            }
            (maker, product) => product.or(maker),
        }
    }
}

/// Each is empty if this member of an inventory lacks it.
pub(super) fn model_and_serial(system_vendor: Value) -> [String; 2] {
    let inventory = Inventory {
        system_vendor,
        ..Inventory::default()
    };
    let serial = text(&inventory.system_vendor["serial_number"]);
    [inventory.model(&Value::Null), serial].map(Option::unwrap_or_default)
}

/// Returns a positive number, which clients of Ironic often write as a string.
fn number(value: &Value) -> Option<u64> {
    let number = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    number.filter(|number| *number > 0)
}

fn text(value: &Value) -> Option<String> {
    Some(one_line(value.as_str()?, TEXT_CHARS_MAX)).filter(|text| !text.is_empty())
}

/// Returns the file name of an image's URL, or the name of an image in Glance. This request needs
/// no login, and the other parts of a URL can contain credentials or a signature.
pub(super) fn image_name(source: &str) -> Option<String> {
    let url = Url::split(source.trim());
    let is_url = !url.prefix.is_empty() || !url.path.is_empty();
    let path = if is_url { url.path } else { url.host };
    let file = path.split(['#', ';']).next()?.rsplit('/').next()?;
    text(&file.into())
}

pub(super) fn image_source(info: &Value) -> Option<&str> {
    info["image_source"]
        .as_str()
        .or_else(|| info["boot_iso"].as_str())
}

/// Returns the disks of the inventory, or else those that the deploy agent has listed.
fn disks_of(node: &NodeRecord, inventory: &Inventory) -> Vec<wire::DiskDetails> {
    let known = node.known_disks().iter().map(|disk| Disk {
        model: json!(disk.model),
        serial: json!(disk.serial),
        size: json!(disk.size),
    });
    let known = Vec::from_iter(known.take_while(|_| inventory.disks.is_empty()));
    let disk = |disk: &Disk| {
        Some(wire::DiskDetails {
            model: text(&disk.model),
            serial: text(&disk.serial),
            size: number(&disk.size)?,
        })
    };
    let all = inventory.disks.iter().chain(&known);
    all.filter_map(disk).take(DISKS_MAX).collect()
}

/// Returns the details for a filter. Reading the inventory takes most of the time.
pub(super) fn without_problems(
    state: &ClusterState,
    node: &NodeRecord,
    reads_inventory: bool,
) -> wire::Details {
    let inventory = reads_inventory.then(|| Inventory::of(state, node.id));
    details(state, node, &inventory.unwrap_or_default(), &[])
}

/// Prefers the properties to the inventory, because operators can correct them. The exception
/// is `local_gb`, which describes only the root disk.
fn details(
    state: &ClusterState,
    node: &NodeRecord,
    inventory: &Inventory,
    found: &[Finding<'_>],
) -> wire::Details {
    let properties = Value::Object(node.properties.to_map());
    let vendor = &inventory.system_vendor;
    let model = inventory.model(&properties["vendor"]);
    let sizes = inventory.disks.iter().filter_map(|disk| number(&disk.size));
    let mut disk_bytes: Vec<u64> = sizes.take(DISKS_MAX).collect();
    if disk_bytes.is_empty() {
        disk_bytes.extend(number(&properties["local_gb"]).map(|gb| gb.saturating_mul(1 << 30)));
    }
    let instance = Value::Object(node.instance_info.summary_map());
    let installed = Value::Object(node.installed_image());
    let source = image_source(&installed).or_else(|| image_source(&instance));
    let (bmc, system_id) = match bmc_target(node) {
        // The URL would lead to another machine.
        Ok(BmcTarget::Ipmi(bmc)) if bmc.bridge.is_some() => (None, None),
        Ok(BmcTarget::Redfish(bmc)) if &*bmc.root != SERVICE_ROOT => (None, None),
        Ok(BmcTarget::Redfish(bmc)) => (Some(bmc.origin.to_string()), bmc.system_id.clone()),
        Ok(BmcTarget::Ipmi(bmc)) if bmc.address.contains(':') => {
            (Some(format!("ipmi://[{}]:{}", bmc.address, bmc.port)), None)
        }
        Ok(BmcTarget::Ipmi(bmc)) => (Some(format!("ipmi://{}:{}", bmc.address, bmc.port)), None),
        Ok(BmcTarget::Fake) | Err(_) => (None, None),
    };
    let mut static_address = nic::extra(node)["static_address"].clone();
    match static_address.as_object_mut() {
        Some(fields) => fields
            .retain(|key, _| ["address", "gateway", "nameservers", "vlan"].contains(&key.as_str())),
        None => static_address = Value::Null,
    }
    let ports = nic::ports(state, node.id).into_iter();
    let explained = found.iter().map(|one| wire::NodeProblem {
        what: one.kind.description(),
        since: one.since.and_then(time),
        error: one.error.map(str::to_owned),
        help: one.kind.help().replace("NAME", &node.label()),
    });
    let network = node.kept.get("network_data");
    let further = [
        (
            "properties/root_device",
            !properties["root_device"].is_null(),
        ),
        (
            "properties/skip_block_devices",
            !properties["skip_block_devices"].is_null(),
        ),
        (
            "instance_info/root_device",
            !instance["root_device"].is_null(),
        ),
        ("target_raid_config", !node.target_raid_config.is_empty()),
        ("network_data", network.is_some_and(|text| text != "{}")),
        ("automated_clean", node.automated_clean.is_some()),
    ];
    let further = further.into_iter().filter(|(_, is_set)| *is_set);
    wire::Details {
        further_settings: further.map(|(name, _)| name.to_owned()).collect(),
        uuid: node.id.to_string(),
        serial: text(&vendor["serial_number"]),
        bmc,
        system_id,
        rack: node.rack_name.clone(),
        resource_class: node.resource_class.clone(),
        mac: nic::named(state, node),
        macs: ports.map(|(mac, _)| mac).collect(),
        static_address,
        retired: node.retired,
        name: node.label(),
        model,
        cpus: number(&properties["cpus"]).or_else(|| number(&inventory.cpu.count)),
        cpu_model: text(&inventory.cpu.model_name),
        memory_mb: number(&properties["memory_mb"])
            .or_else(|| number(&inventory.memory["physical_mb"])),
        disk_bytes,
        disks: disks_of(node, inventory),
        owner: node.owner.clone(),
        lessee: node.lessee.clone(),
        image: source.and_then(image_name),
        image_on_disk: image_source(&Value::Object(node.image_on_disk())).and_then(image_name),
        problems: found.iter().map(|one| one.kind.description()).collect(),
        attention: explained.collect(),
        error: node.error_cause().map(str::to_owned),
    }
}

/// `GET /admin/v1/fleet/details?nodes=a,b`. Leaves out nodes that do not exist, because they may
/// have been deleted since the client has listed them.
pub(super) async fn list(
    State(admin): AdminState,
    Query(query): Query<wire::DetailsQuery>,
) -> JsonResult<wire::FleetDetails> {
    let idents = query.nodes.split(',');
    if idents.clone().count() > NODES_MAX {
        return Err(AdminError::bad(format!("Name at most {NODES_MAX} nodes.")));
    }
    let reported = Reported::recent(&admin).await;
    let (state, now) = (admin.ports.state.copy(), admin.ports.env.clock.wall());
    let nodes = idents.filter_map(|ident| match parse_uuid(ident) {
        Some(uuid) => state.node(NodeId(uuid)),
        None => state.node_by_name(ident),
    });
    let details = nodes.map(|node| {
        let inventory = (!query.without_inventory).then(|| Inventory::of(&state, node.id));
        let found = findings(&state, node, &reported, now);
        details(&state, node, &inventory.unwrap_or_default(), &found)
    });
    Ok(blocking(|| JsonReply::of_nodes(details)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::WallMs;
    use baton_model::json::Json;

    #[test]
    fn the_name_of_an_image_has_no_credentials() {
        for (source, name) in [
            ("https://me:secret@images/os.raw", Some("os.raw")),
            ("https://images/os.raw?signature=a/secret", Some("os.raw")),
            (
                "https://images/p/secret/os.raw;secret#secret",
                Some("os.raw"),
            ),
            ("https://me:secret/x@images/os.raw", Some("os.raw")),
            ("https://me:secret?x@images/os.raw", None),
            ("https://me:secret#x@images/os.raw", None),
            ("https://me:secret@images", None),
            ("oci://me:secret@registry/os/debian:13", Some("debian:13")),
            ("file:///srv/os.raw", Some("os.raw")),
            ("Debian 13", Some("Debian 13")),
        ] {
            assert_eq!(image_name(source).as_deref(), name, "{source}");
        }
    }

    #[test]
    fn the_error_of_power_sync_is_that_of_the_bmc() {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        for (error, cause) in [
            ("During sync_power_state, max retries. Error: no", "no"),
            ("A step failed. Error: no", "A step failed. Error: no"),
        ] {
            node.last_error = Some(error.into());
            assert_eq!(
                details(&crate::empty_state(), &node, &Inventory::default(), &[])
                    .error
                    .as_deref(),
                Some(cause)
            );
        }
    }

    #[test]
    fn hardware_comes_from_the_properties_and_the_inventory() {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        let properties = r#"{"cpus": "16", "memory_mb": 0, "local_gb": 2, "vendor": "Acme"}"#;
        node.properties = Json::parse(properties).unwrap();
        let found = details(&crate::empty_state(), &node, &Inventory::default(), &[]);
        assert_eq!(found.model.as_deref(), Some("Acme"));
        assert_eq!((found.cpus, found.memory_mb), (Some(16), None));
        assert_eq!(found.disk_bytes, [2 << 30]);

        let inventory = json!({
            "system_vendor": {"product_name": "X100"}, "cpu": "unknown", "memory": {"physical_mb": 4096},
            "disks": [{"size": 480}, {"size": null}, null, "/dev/sr0", {"size": 960}],
        });
        let inventory = Inventory::parse(&inventory.to_string());
        let found = details(&crate::empty_state(), &node, &inventory, &[]);
        assert_eq!(found.model.as_deref(), Some("Acme X100"));
        assert_eq!((found.cpus, found.memory_mb), (Some(16), Some(4096)));
        assert_eq!(found.disk_bytes, [480, 960]);
    }
}
