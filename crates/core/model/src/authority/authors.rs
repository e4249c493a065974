//! Records the *author* of each value that names a project's resource, such as an image or a
//! network. The author is the Keystone project that wrote the value. baton later uses the resource
//! only with the rights of that project. These rights are expressed as a `Tenant`: the list of
//! projects whose resources may be used.
//!
//! The authors are stored as JSON inside the record. Older versions of baton preserve that JSON
//! without reading it, so authors also work in a cluster with mixed versions. Each author is stored
//! with a hash of the value. If an older version, an inspection rule or a deployment replaces the
//! value, the hash no longer matches. The value then has no author, and is treated as in the
//! versions of baton that stored no authors.

use crate::json::{Json, parse_members};
use crate::machine::Tenant;
use crate::node::edit::NodeEdit;
use crate::node::kept::Kept;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The JSON key under which the authors are stored: in `NodeRecord::kept` for a node, and in the
/// JSON body for a volume target or connector. The API does not show this key.
const AUTHORS: &str = "authors";

/// Whether a key of [`Kept`] belongs to this module, and is no field of the API.
#[must_use]
pub fn is_internal(key: &str) -> bool {
    matches!(key, AUTHORS | INSPECTED_BY_PROJECT | MEDIUM_AUTHOR)
}

/// A key in `NodeRecord::kept`. It is present if the node's last inspection was started by a
/// project and not by an operator.
const INSPECTED_BY_PROJECT: &str = "inspected_by_project";

/// A key in `NodeRecord::kept`: the project that has last inserted a virtual medium. It is absent
/// if an operator has, or if an undeployment has ejected the medium since.
pub(crate) const MEDIUM_AUTHOR: &str = "medium_author";

const IMAGE: &str = "instance_info/image_source";
const VOLUME: &str = "volume_id";
const CONNECTOR: &str = "connector_id";

/// The values for which an operator is stored as the author too. If one of them has no author, a
/// project may have written it with a former version of baton.
const OF_OPERATORS_TOO: [&str; 5] = [
    IMAGE,
    VOLUME,
    "instance_info/boot_iso",
    "instance_info/kernel",
    "instance_info/ramdisk",
];

/// Keys of `driver_info` that name a network for the ramdisk.
pub const NETWORK_KEYS: [&str; 5] = [
    "provisioning_network",
    "cleaning_network",
    "inspection_network",
    "rescuing_network",
    "servicing_network",
];

/// Keys of `driver_info` that decide which machine is inspected, and by which program.
const MACHINE_KEYS: [&str; 6] = [
    "ipmi_address",
    "redfish_address",
    "deploy_kernel",
    "deploy_ramdisk",
    "deploy_iso",
    "kernel_append_params",
];

/// Keys of `driver_info` that name the ramdisk of a rescue.
pub(super) const RESCUE_KEYS: [&str; 3] = ["rescue_kernel", "rescue_ramdisk", "rescue_iso"];

/// The key of the credentials for a container registry, in `instance_info` and in `driver_info`.
const PULL_SECRET: &str = "image_pull_secret";

/// Keys of `instance_info` that decide what the instance boots, or that can contain a login.
const INSTANCE_KEYS: [&str; 10] = [
    "image_source",
    "image_checksum",
    "boot_iso",
    "kernel",
    "ramdisk",
    "ramdisk_kernel_arguments",
    "bootc_authorized_keys",
    "bootc_tpm2_luks",
    "kernel_append_params",
    PULL_SECRET,
];

/// The URL from which the BMC fetches the ramdisk.
pub(super) const FILES_URL: &str = "driver_info/external_http_url";

/// The values in `NodeRecord::kept` that configure the network of the next system. Only a lessee is
/// stored as their author, because an owner's values describe the machine's place in the site. The
/// parts of an address have their own authors, so that an edit of one does not claim the others.
pub(super) const ADDRESSES: [&str; 7] = [
    "extra/static_address/address",
    "extra/static_address/gateway",
    "extra/static_address/mac",
    "extra/static_address/nameservers",
    "extra/static_address/vlan",
    "extra/primary_mac",
    "network_data",
];

/// The start of the paths of `extra`, whose texts and numbers a network file can use. As for
/// [`ADDRESSES`], only a lessee is stored as their author.
pub(super) const EXTRA: &str = "extra/";

/// The *tracked* values of a record, which are those whose authors are stored. The key is the path
/// of the value, such as `instance_info/image_source`.
pub(super) type Values = BTreeMap<String, Value>;

/// Returns the values that `info` has for `keys`, each under the path `<field>/<key>`.
fn values_in(field: &str, info: &Json, keys: &[&str]) -> Values {
    let found = parse_members(info.text(), |key| keys.contains(&key)).into_iter();
    found
        .map(|(key, value)| (format!("{field}/{key}"), value))
        .collect()
}

pub(super) fn node_values(node: &NodeRecord) -> Values {
    let others = ["cleaning_runbook", "external_http_url", PULL_SECRET];
    let keys = [&NETWORK_KEYS[..], &MACHINE_KEYS, &RESCUE_KEYS, &others].concat();
    let mut all = values_in("driver_info", &node.driver_info, &keys);
    all.extend(values_in(
        "instance_info",
        node.instance_info.summary(),
        &INSTANCE_KEYS,
    ));
    all.insert("driver".to_owned(), json!(node.driver));
    let parse = |field| {
        Some((
            field,
            serde_json::from_str::<Value>(node.kept.get(field)?).ok()?,
        ))
    };
    let kept = Value::from_iter(["extra", "network_data"].into_iter().filter_map(parse));
    all.extend(ADDRESSES.into_iter().filter_map(|path| {
        let value = kept.pointer(&format!("/{path}"))?;
        Some((path.to_owned(), value.clone()))
    }));
    let plain = kept["extra"].as_object().into_iter().flatten();
    let plain = plain.filter(|(_, value)| value.is_string() || value.is_number());
    all.extend(plain.map(|(key, value)| (format!("{EXTRA}{key}"), value.clone())));
    all
}

/// Whether a project that has left the node has written this text or number in `extra`.
#[must_use]
pub fn is_extra_of_former_project(node: &NodeRecord, key: &str) -> bool {
    let author = author_in(node, &format!("{EXTRA}{key}"));
    author.is_some_and(|by| tenant(node, &by) == Tenant::nobody())
}

/// Returns the tracked values of a volume target or connector. Each value includes the node's id,
/// so whoever moves the target or connector to another node becomes its author.
pub(super) fn volume_values(object: &Object) -> Values {
    let body = || Value::Object(object.fields());
    let (path, value) = match object.kind {
        Kind::VolumeTarget => (VOLUME, json!([body()[VOLUME], object.node])),
        Kind::VolumeConnector => (
            CONNECTOR,
            json!([body()[CONNECTOR], body()["type"], object.node]),
        ),
        _ => return Values::new(),
    };
    Values::from([(path.to_owned(), value)])
}

/// Returns the FNV-1a hash of a value. The hash of a secret is cut to 16 bits, so that it does not
/// reveal the secret. A weak hash is enough: it only has to detect that the value was changed
/// without an update of its author.
fn hash(path: &str, value: &Value) -> u32 {
    let hash = value.to_string().bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    if path.ends_with(PULL_SECRET) {
        hash >> 16
    } else {
        hash
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Author {
    /// The project that wrote the value; `None` if an operator or a service such as Nova wrote it.
    project: Option<Box<str>>,
    hash: u32,
}

/// The authors of the values of one record, by their paths.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Authors(BTreeMap<String, Author>);

impl Authors {
    pub(super) fn of_node(node: &NodeRecord) -> Self {
        let text = node.kept.get(AUTHORS);
        let found = text.and_then(|text| serde_json::from_str(text).ok());
        found.unwrap_or_default()
    }

    pub(super) fn of_object(object: &Object) -> Self {
        let value = object.fields().remove(AUTHORS);
        let found = value.and_then(|value| serde_json::from_value(value).ok());
        found.unwrap_or_default()
    }

    pub(super) fn into_edit(self) -> NodeEdit {
        NodeEdit::Keep(Kept::field(AUTHORS, &json!(self)))
    }

    pub(super) fn store_in(self, object: &mut Object) {
        let mut body = object.fields();
        body.insert(AUTHORS.to_owned(), json!(self));
        object.body = Json::from_map(&body).into();
    }

    /// Returns the authors after `caller` has changed the values from `before` to `after`.
    /// Unchanged values keep their authors. So if an operator reads a whole field and writes it
    /// back, the values that a project put there do not gain the operator's rights.
    pub(super) fn after(&self, before: &Values, after: &Values, caller: Option<&str>) -> Self {
        let author = |(path, value): (&String, &Value)| {
            let author = if before.get(path) == Some(value) {
                self.get(after, path)?.clone()
            } else if caller.is_some() || OF_OPERATORS_TOO.contains(&path.as_str()) {
                Author {
                    project: caller.map(Into::into),
                    hash: hash(path, value),
                }
            } else {
                // For the other values, a missing author already means an operator.
                return None;
            };
            Some((path.clone(), author))
        };
        Self(after.iter().filter_map(author).collect())
    }

    fn get(&self, values: &Values, path: &str) -> Option<&Author> {
        let (author, value) = (self.0.get(path)?, values.get(path)?);
        (author.hash == hash(path, value)).then_some(author)
    }
}

/// Returns the projects whose resources may be used for a value by this author: all projects for an
/// operator, and otherwise only the author's project. If that project is no longer the node's owner
/// or lessee, only public resources may be used, so that the node's next project cannot use the
/// author's resources.
fn tenant(node: &NodeRecord, author: &Author) -> Tenant {
    match &author.project {
        None => Tenant::default(),
        project if [&node.owner, &node.lessee].contains(&project) => {
            Tenant(project.iter().cloned().collect())
        }
        Some(_) => Tenant::nobody(),
    }
}

/// Returns the node's owner and lessee, whose resources may be used for a value without an author.
/// Versions of baton that stored no authors use this rule for all values.
fn tenant_without_author(node: &NodeRecord) -> Tenant {
    Tenant(node.owner.iter().chain(&node.lessee).cloned().collect())
}

fn author_in(node: &NodeRecord, path: &str) -> Option<Author> {
    let authors = Authors::of_node(node);
    authors.0.get(path)?;
    authors.get(&node_values(node), path).cloned()
}

fn of_file(node: &NodeRecord, path: &str) -> Tenant {
    author_in(node, path).map_or_else(|| tenant_without_author(node), |by| tenant(node, &by))
}

/// Returns the tenant on whose behalf `instance_info/image_source` is fetched.
#[must_use]
pub fn of_image(node: &NodeRecord) -> Tenant {
    of_file(node, IMAGE)
}

/// Makes `project`, or else an operator, the author of all values of a node that is not stored.
pub fn attribute_all(node: &mut NodeRecord, project: Option<&str>) {
    let authors = Authors::default().after(&Values::new(), &node_values(node), project);
    authors.into_edit().apply(node);
}

/// Whether no project can have chosen the file that this key of `instance_info` names.
#[must_use]
pub fn is_by_operator(node: &NodeRecord, key: &str) -> bool {
    of_file(node, &format!("instance_info/{key}")).0.is_empty()
}

/// Whether `instance_info/image_source` may name a container. It runs as root in the ramdisk, which
/// an owner controls anyway, and a lessee must not.
#[must_use]
pub fn may_run_container(node: &NodeRecord) -> bool {
    let mut projects = of_image(node).0.into_iter();
    projects.all(|project| node.owner.as_ref() == Some(&project))
}

/// Returns the projects whose images are searched if `instance_info/image_source` is an image name.
/// Names are not unique across projects, so a name written by an operator is looked up only among
/// the images of the node's owner and lessee.
#[must_use]
pub fn of_image_name(node: &NodeRecord) -> Tenant {
    let tenant = of_image(node);
    if tenant.0.is_empty() {
        tenant_without_author(node)
    } else {
        tenant
    }
}

/// The projects that have written one of [`INSTANCE_KEYS`].
pub(super) fn of_instance_info(node: &NodeRecord) -> impl Iterator<Item = Box<str>> {
    let author = |key: &str| author_in(node, &format!("instance_info/{key}"))?.project;
    INSTANCE_KEYS.map(author).into_iter().flatten()
}

/// Returns the tenant on whose behalf the network or runbook under this `driver_info` key is used.
#[must_use]
pub fn of_driver_info(node: &NodeRecord, key: &str) -> Tenant {
    let author = author_in(node, &format!("driver_info/{key}"));
    author.map(|by| tenant(node, &by)).unwrap_or_default()
}

/// Returns the tenant on whose behalf the volume of a volume target is attached.
#[must_use]
pub fn of_volume(node: &NodeRecord, target: &Object) -> Tenant {
    let authors = Authors::of_object(target);
    let author = authors.get(&volume_values(target), VOLUME);
    author.map_or_else(|| tenant_without_author(node), |by| tenant(node, by))
}

/// Whether a volume connector was written by a project that is no longer the node's owner or
/// lessee.
pub(crate) fn is_of_former_project(node: &NodeRecord, connector: &Object) -> bool {
    let authors = Authors::of_object(connector);
    let author = authors.get(&volume_values(connector), CONNECTOR);
    author.is_some_and(|by| tenant(node, by) == Tenant::nobody())
}

/// Returns the paths of the values whose author is no longer the node's owner or lessee.
pub(super) fn of_former_projects(node: &NodeRecord) -> Vec<String> {
    let authors = Authors::of_node(node);
    if authors.0.values().all(|author| author.project.is_none()) {
        return Vec::new();
    }
    let values = node_values(node);
    let is_former = |path: &&String| {
        let author = authors.get(&values, path);
        author.is_some_and(|by| tenant(node, by) == Tenant::nobody())
    };
    values.keys().filter(is_former).cloned().collect()
}

/// Returns the edit that records which project has inserted the virtual medium; `project` is `None`
/// for an operator, or after an ejection. Returns `None` if the record says so already.
#[must_use]
pub fn record_medium_author(node: &NodeRecord, project: Option<&str>) -> Option<NodeEdit> {
    (node.kept.text(MEDIUM_AUTHOR).as_deref() != project)
        .then(|| NodeEdit::Keep(Kept::field(MEDIUM_AUTHOR, &json!(project))))
}

/// Whether the machine may have a virtual medium of a project that is no longer the node's owner or
/// lessee.
#[must_use]
pub fn has_former_medium(node: &NodeRecord) -> bool {
    let author = node.kept.text(MEDIUM_AUTHOR);
    author.is_some()
        && ![node.owner.as_deref(), node.lessee.as_deref()].contains(&author.as_deref())
}

/// Whether the `image_pull_secret` in `field` may be sent to the registry that `image_source`
/// names. A project could name its own server in `image_source` to capture the secret. So if a
/// project wrote `image_source`, the same project must have written the secret.
#[must_use]
pub fn may_send_pull_secret(node: &NodeRecord, field: &str) -> bool {
    let project = |path: &str| author_in(node, path)?.project;
    project(IMAGE).is_none_or(|by| project(&format!("{field}/{PULL_SECRET}")) == Some(by))
}

/// Returns the edit that records whether the inspection about to start was requested by a project
/// and not by an operator. Returns `None` if the record says so already.
#[must_use]
pub fn record_inspection_author(node: &NodeRecord, is_by_project: bool) -> Option<NodeEdit> {
    let value = json!(is_by_project.then_some(true));
    (node.kept.get(INSPECTED_BY_PROJECT).is_some() != is_by_project)
        .then(|| NodeEdit::Keep(Kept::field(INSPECTED_BY_PROJECT, &value)))
}

/// Whether a project can influence what an inspection reports. That is so if a project started the
/// inspection, or chose the driver, the BMC or the ramdisk.
#[must_use]
pub fn project_controls_inspection(node: &NodeRecord) -> bool {
    let mut keys = MACHINE_KEYS.iter();
    node.kept.get(INSPECTED_BY_PROJECT).is_some()
        || author_in(node, "driver").is_some()
        || keys.any(|key| author_in(node, &format!("driver_info/{key}")).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_operator_or_the_owner_chooses_a_container() {
        for (author, expected) in [(None, true), (Some("red"), true), (Some("blue"), false)] {
            let mut node = NodeRecord {
                owner: Some("red".into()),
                lessee: Some("blue".into()),
                instance_info: Json::parse(r#"{"image_source": "oci://h/os"}"#)
                    .unwrap()
                    .into(),
                ..NodeRecord::default()
            };
            assert!(!may_run_container(&node), "the lessee could be the author");
            let authors = Authors::default().after(&Values::new(), &node_values(&node), author);
            node.kept.update(Kept::field(AUTHORS, &json!(authors)));
            assert_eq!(may_run_container(&node), expected, "{author:?}");
            assert_eq!(is_by_operator(&node, "image_source"), author.is_none());
        }
    }
}
