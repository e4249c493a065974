//! Reads the volume connectors and volume targets of a node, and checks whether it can boot from a
//! volume.

use super::Kind;
use crate::authority::authors;
use crate::hardware::{DeployInterface, Provided, StorageInterface};
use crate::ids::NodeId;
use crate::json::Json;
use crate::level::Feature;
use crate::machine::Tenant;
use crate::node::ramdisk::boots_from_volume;
use crate::node::record::NodeRecord;
use crate::secret::Secret;
use crate::state::ClusterState;
use serde_json::{Map, Value, json};
use std::net::Ipv6Addr;
use uuid::Uuid;

/// The port of iSCSI (RFC 7143).
const PORT: u16 = 3260;
/// The maximum length of an iSCSI name (RFC 7143). The same limit is used for host names, for which
/// it is ample.
const NAME_BYTES_MAX: usize = 223;

/// A volume target.
#[derive(Clone, Debug)]
pub struct Target {
    /// `volume_id`
    pub volume: Box<str>,
    /// The projects whose volumes baton is allowed to attach for this target.
    pub tenant: Tenant,
    /// `boot_index`
    pub index: u64,
    /// Whether `volume_type` is `iscsi`.
    pub is_iscsi: bool,
    /// `properties`
    pub properties: Secret<Json>,
}

/// Returns the volume targets of a node, with the boot volume first.
#[must_use]
pub fn targets(state: &ClusterState, node: &NodeRecord) -> Vec<Target> {
    let all = state.objects().of_node(node.id, Kind::VolumeTarget, None);
    let all = all.map(|target| {
        let body = Value::Object(target.fields());
        let kind = body["volume_type"].as_str().unwrap_or_default();
        Target {
            volume: body["volume_id"].as_str().unwrap_or_default().into(),
            tenant: authors::of_volume(node, target),
            index: body["boot_index"].as_u64().unwrap_or(u64::MAX),
            is_iscsi: kind.eq_ignore_ascii_case("iscsi"),
            properties: Secret::new(
                body["properties"]
                    .as_object()
                    .map_or(Json::EMPTY, Json::from_map),
            ),
        }
    });
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|target| target.index);
    all
}

/// The volume connectors of a node, as Cinder's drivers read them (Ironic `storage/cinder.py`,
/// `_generate_connector`).
#[must_use]
pub fn connector(state: &ClusterState, node: NodeId) -> Map<String, Value> {
    let mut all = Map::new();
    for one in state.objects().of_node(node, Kind::VolumeConnector, None) {
        let body = Value::Object(one.fields());
        let id = body["connector_id"].clone();
        match body["type"].as_str().unwrap_or_default() {
            "iqn" => _ = all.entry("initiator").or_insert(id),
            "ip" => _ = all.entry("ip").or_insert(id),
            kind @ ("wwpn" | "wwnn") => {
                if let Value::Array(list) = all.entry(format!("{kind}s")).or_insert(json!([])) {
                    list.push(id);
                }
            }
            _ => {}
        }
    }
    all.insert("multipath".to_owned(), (all.len() > 1).into());
    all.insert("host".to_owned(), node.to_string().into());
    all
}

/// Returns the volume connectors to delete when the node record changes to `new`. These are the
/// connectors written by projects that are no longer the node's owner or lessee. If they stayed,
/// the next tenant's volumes would be exported to the initiators that a former project chose.
/// Nothing is deleted while an instance is deployed.
pub(crate) fn former_connectors(state: &ClusterState, new: &NodeRecord) -> Vec<Uuid> {
    let is_vacant = |node: &NodeRecord| node.provision_state.is_vacant();
    let was_vacant = state.node(new.id).is_some_and(|old| is_vacant(old));
    if !state.has(Feature::FormerProjectCleanUp) || !was_vacant && !is_vacant(new) {
        return Vec::new();
    }
    let all = state.objects().of_node(new.id, Kind::VolumeConnector, None);
    let former = all.filter(|connector| authors::is_of_former_project(new, connector));
    former.map(|connector| connector.id).collect()
}

/// Checks that a node which boots from a volume has everything that it needs.
///
/// # Errors
/// A message for the user about what is missing.
pub fn check(state: &ClusterState, node: &NodeRecord, provided: Provided) -> Result<(), String> {
    if !node.interfaces.has_volumes() {
        return Ok(());
    }
    let id = node.id;
    let first = targets(state, node)
        .into_iter()
        .find(|target| target.index == 0);
    let has_image = node
        .instance_info
        .summary_map()
        .contains_key("image_source");
    let reason = match (first, boots_from_volume(node)) {
        (Some(_), false) if !has_image && node.interfaces.deploy == DeployInterface::Direct => {
            "set its boot_interface to ipxe".to_owned()
        }
        (_, false) => return Ok(()),
        (None, true) => {
            return Err(format!(
                "\"image_source\" must be provided in instance_info for node {id}, or a volume target with boot_index 0"
            ));
        }
        (Some(first), true) if !first.is_iscsi => "its volume_type is not iscsi".to_owned(),
        _ if !connector(state, id).contains_key("initiator") => {
            "the node needs a volume connector of the type iqn".to_owned()
        }
        _ if provided.has_volumes(node) => return Ok(()),
        (Some(first), true) => match Iscsi::read(first.properties.expose()) {
            Ok(_) => return Ok(()),
            Err(reason) if node.interfaces.storage == StorageInterface::Cinder => {
                format!("{reason}, and baton has no credentials in [cinder]")
            }
            Err(reason) => reason,
        },
    };
    Err(format!("Node {id} cannot boot from its volume: {reason}."))
}

/// The iSCSI connection data of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Iscsi {
    /// Each path to the volume, in the `root-path` format of RFC 4173. A path has no spaces and no
    /// characters that a script would interpret.
    pub paths: Vec<String>,
    /// User and password of CHAP.
    pub login: Option<Secret<(String, String)>>,
}

impl Iscsi {
    /// From the `properties` of a target, with the keys of Cinder: `target_portal`, `target_iqn`
    /// and `target_lun`, or lists of them.
    ///
    /// # Errors
    /// Which key is missing or wrong.
    pub fn read(properties: &Json) -> Result<Self, String> {
        let all = Value::Object(properties.to_map());
        // Accept both strings and numbers, because the command line client sends numbers as
        // strings, and strings of digits as numbers.
        let text = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        };
        let list = |key: &str| {
            let lists = [&all[format!("{key}s")], &all[key]]
                .into_iter()
                .filter_map(Value::as_array);
            let first = lists.map(Vec::as_slice).find(|list| !list.is_empty());
            first.unwrap_or_else(|| std::slice::from_ref(&all[key]))
        };
        let part = |key: &str, way: usize, what: &str, read: fn(&str) -> Option<String>| {
            let value = list(key).get(way).or(list(key).first()).and_then(text);
            value.and_then(|value| read(value.trim())).ok_or_else(|| {
                format!("{key} in the properties of the volume target must be {what}")
            })
        };
        let path = |way| {
            let portal = part(
                "target_portal",
                way,
                "an address such as 192.0.2.7:3260",
                portal,
            )?;
            let lun = part("target_lun", way, "a number", |lun| {
                Some(format!("{:x}", lun.parse::<u16>().ok()?))
            })?;
            let name = part("target_iqn", way, "an iSCSI name", |name| {
                is_name(name).then(|| name.to_owned())
            })?;
            Ok(format!("iscsi:{portal}:{lun}:{name}"))
        };
        Ok(Self {
            paths: (0..list("target_portal").len())
                .map(path)
                .collect::<Result<_, String>>()?,
            login: text(&all["auth_username"])
                .zip(text(&all["auth_password"]))
                .map(Secret::new),
        })
    }
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte))
}

/// Converts an iSCSI portal to the `host:protocol:port` part of a root path, with an empty
/// protocol. A portal group after a comma, as `iscsiadm` prints it, is dropped.
fn portal(text: &str) -> Option<String> {
    let text = text.split(',').next()?;
    let v6 = |host: &str| {
        Some(format!(
            "[{}]",
            host.trim_matches(['[', ']']).parse::<Ipv6Addr>().ok()?
        ))
    };
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if v6(text).is_none() => (host, port.parse().ok()?),
        _ => (text, PORT),
    };
    let host =
        v6(host).or_else(|| (is_name(host) && !host.contains(':')).then(|| host.to_owned()))?;
    Some(format!("{host}::{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn paths(properties: &Value) -> Result<Vec<String>, String> {
        Iscsi::read(&Json::from_map(properties.as_object().expect("an object")))
            .map(|found| found.paths)
    }

    #[test]
    fn portals_are_read_as_cinder_and_people_write_them() {
        for (portal, place) in [
            ("192.0.2.7:3261", "192.0.2.7::3261"),
            (" san-1 ", "san-1::3260"),
            ("192.0.2.7:3260,1", "192.0.2.7::3260"),
            ("[2001:db8::7]:3261", "[2001:db8::7]::3261"),
            ("2001:db8::7", "[2001:db8::7]::3260"),
        ] {
            let found = paths(
                &json!({"target_portal": portal, "target_iqn": "iqn.a:b", "target_lun": "26"}),
            );
            assert_eq!(found, Ok(vec![format!("iscsi:{place}:1a:iqn.a:b")]));
        }
        let several = json!({"target_portal": "a", "target_portals": ["a", "b"], "target_iqns": ["x", "y"], "target_lun": 1});
        assert_eq!(
            paths(&several).expect("two"),
            ["iscsi:a::3260:1:x", "iscsi:b::3260:1:y"]
        );
        let error = paths(&json!({"target_portal": "a", "target_iqn": "x"})).expect_err("no LUN");
        assert!(error.starts_with("target_lun"), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_path_is_one_plain_word(portal in "[a-f0-9:\\[\\], $\n]{0,6}", name in "[a-z.:${} |\n]{0,6}", lun in -2..70_000) {
            let found = paths(&json!({"target_portal": portal, "target_iqn": name, "target_lun": lun}));
            for path in found.unwrap_or_default() {
                prop_assert!(is_name(&path.replace(['[', ']'], "")), "{path}");
            }
        }
    }
}
