//! Turns one entry of a JSON or YAML file into a machine. The keys of Bifrost, TripleO and
//! `baremetal create` do not contradict each other, so one reader takes them all.

use crate::address::{self, Cause};
use crate::disk::DiskKeys;
use crate::draft::{Draft, Field, interface, is_blank, is_placeholder};
use crate::list::{List, joined};
use crate::machine::{Machine, Protocol};
use crate::title::{self, Rank};
use baton_model::driver::passwords::LOGIN_KEYS;
use baton_model::hardware::{HardwareType, Slot};
use baton_model::mask::MASK;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

pub(crate) type Object = Map<String, Value>;

/// Fields of a node that are passed on unchanged.
const NODE_FIELDS: &[&str] = &[
    "automated_clean",
    "chassis_uuid",
    "description",
    "disable_power_off",
    "extra",
    "instance_info",
    "lessee",
    "network_data",
    "owner",
    "parent_node",
    "shard",
    "traits",
];

/// Fields of a node that an entry can also give in other forms.
const DRIVER_FIELDS: &[&str] = &[
    "conductor_group",
    "driver",
    "driver_info",
    "properties",
    "resource_class",
];

const RAID: &str = "target_raid_config";

/// Fields of a port that are passed on unchanged.
const PORT_FIELDS: &[&str] = &[
    "category",
    "description",
    "extra",
    "is_smartnic",
    "local_link_connection",
    "name",
    "physical_network",
    "pxe_enabled",
    "uuid",
    "vendor",
];

/// Whether an entry can set this field of a node, apart from its name and UUID.
#[must_use]
pub fn is_setting(field: &str) -> bool {
    NODE_FIELDS.contains(&field) || DRIVER_FIELDS.contains(&field) || field.ends_with("_interface")
}

/// Returns the fields of a node that [`write_node`] needs, as the parameter `fields` of a list.
#[must_use]
pub fn exported_node_fields() -> String {
    let interfaces = Slot::ALL.map(|slot| format!("{}_interface", slot.as_str()));
    let named = [&["name", "uuid", RAID], NODE_FIELDS, DRIVER_FIELDS].concat();
    format!("{},{}", named.join(","), interfaces.join(","))
}

/// Like [`exported_node_fields`], for [`write_port`].
#[must_use]
pub fn exported_port_fields() -> String {
    format!("address,{}", PORT_FIELDS.join(","))
}

fn is_masked(value: &Value) -> bool {
    match value {
        Value::String(text) => text.contains(MASK),
        Value::Array(items) => items.iter().any(is_masked),
        Value::Object(fields) => {
            (fields.iter()).any(|(key, one)| key.contains(MASK) || is_masked(one))
        }
        _ => false,
    }
}

/// Keeps the wanted fields of a record that have a value, without what the API has masked.
fn settings(mut record: Object, is_wanted: fn(&str) -> bool) -> Object {
    record.retain(|key, value| {
        // An enrollment replaces these as a whole, so a part of one would delete the rest.
        if !is_wanted(key) || [RAID, "network_data"].contains(&key.as_str()) && is_masked(value) {
            return false;
        }
        if let Value::Object(fields) = value {
            fields.retain(|_, value| !is_masked(value));
            return !fields.is_empty();
        }
        !value.is_null() && *value != ""
    });
    record
}

/// Returns the entry that creates this port of the Bare Metal API on another site.
#[must_use]
pub fn write_port(port: Object) -> Value {
    settings(port, |key| key == "address" || PORT_FIELDS.contains(&key)).into()
}

/// Returns the entry that creates this node of the Bare Metal API on another site, without its
/// ports. It lacks the instance, the chassis, and each value that the API has masked. The second
/// result names the settings that it lacks, apart from the password of the BMC.
#[must_use]
pub fn write_node(node: Object) -> (Object, Vec<String>) {
    let mut keys = Vec::new();
    for field in ["driver_info", "instance_info", "network_data", RAID] {
        let all = node.get(field).and_then(Value::as_object).into_iter();
        let is_setting = |key: &&String| {
            (field != "instance_info" || *key == "root_device")
                && !LOGIN_KEYS.contains(&key.as_str())
        };
        keys.extend(
            all.flat_map(Map::keys)
                .filter(is_setting)
                .map(|key| (field, key.clone())),
        );
    }
    let entry = settings(node, |key| match key {
        "name" | "uuid" | RAID => true,
        "instance_info" | "chassis_uuid" => false,
        _ => is_setting(key),
    });
    keys.retain(|(field, key)| entry.get(*field).and_then(|one| one.get(key)).is_none());
    let omitted = keys
        .into_iter()
        .map(|(field, key)| format!("{field}/{key}"));
    (entry, omitted.collect())
}

/// The prefixes of the keys in `driver_info` that describe a BMC, the preferred one first.
const PREFIXES: [&str; 6] = ["redfish", "ipmi", "drac", "ilo", "irmc", "ibmc"];

/// What follows such a prefix.
const BMC_KEYS: [(&str, Field); 5] = [
    ("address", Field::Bmc),
    ("port", Field::BmcPort),
    ("username", Field::Username),
    ("password", Field::Password),
    ("system_id", Field::SystemId),
];

/// Bounds the memory for the warning.
const IGNORED_KEYS_MAX: usize = 100;

/// Reads entries, and remembers what it left out.
#[derive(Default)]
pub(crate) struct Entries {
    ignored: BTreeSet<String>,
    has_port_groups: bool,
}

impl Entries {
    pub(crate) fn warn(self, list: &mut List) {
        if self.has_port_groups {
            list.warn("port groups are not created, only their ports");
        }
        if !self.ignored.is_empty() {
            let keys: Vec<String> = self.ignored.into_iter().collect();
            list.warn(&format!("these keys are ignored: {}", joined(&keys)));
        }
    }

    /// `name` is the key of the entry in a file of Bifrost.
    pub(crate) fn machine(&mut self, name: Option<String>, node: Value) -> Result<Machine, String> {
        let mut node = object("the entry", node)?;
        let mut disk = DiskKeys::default();
        if let Some(name) = name {
            node.entry("name").or_insert(name.into());
            // It names an image, which is the business of `baton deploy`.
            if let Some(info) = node.remove("instance_info") {
                self.ignore("instance_info");
                if let Some(hints) = info.get("root_device") {
                    disk.read("instance_info.root_device", hints);
                }
            }
        }
        let mut draft = Draft::default();
        let driver = node.remove("driver").or_else(|| node.remove("pm_type"));
        let protocol = driver
            .map(|driver| set_driver(&mut draft, &driver))
            .transpose()?;
        if let Some(info) = node.remove("driver_info") {
            set_driver_info(&mut draft, protocol.flatten(), info)?;
        }
        // The API refuses it without a RAID interface. The key is then reported as ignored.
        if node
            .get("raid_interface")
            .is_some_and(|name| name != "no-raid")
        {
            draft.fields.extend(node.remove_entry(RAID));
        }
        let mut others = Vec::new();
        for (key, value) in node {
            if let Some(value) = self.set_structured(&mut draft, &key, value)? {
                others.push((key, value));
            }
        }
        others.retain(|(key, value)| meaning(key).is_some() || !disk.read(key, value));
        draft.set_disk(disk.finish());
        self.set_by_title(&mut draft, others)?;
        Ok(draft.finish()?)
    }

    /// Takes a key that only JSON and YAML have. Returns the value of any other.
    fn set_structured(
        &mut self,
        draft: &mut Draft,
        key: &str,
        value: Value,
    ) -> Result<Option<Value>, String> {
        let slot = Slot::ALL
            .into_iter()
            .find(|slot| key.strip_suffix("_interface") == Some(slot.as_str()));
        match (key, slot) {
            ("ports" | "nics", _) => self.add_ports(draft, key, value)?,
            ("portgroups", _) => {
                for mut group in list(value) {
                    self.has_port_groups = true;
                    if let Some(ports) = group.get_mut("ports") {
                        self.add_ports(draft, "ports", ports.take())?;
                    }
                }
            }
            ("properties", _) => {
                for (key, value) in object("`properties`", value)? {
                    match property(&key) {
                        Some(field) => set(draft, field, &key, &value)?,
                        None => draft.insert_in("properties", &key, value),
                    }
                }
            }
            ("capabilities", _) => draft.insert_in("properties", key, capabilities(value)),
            ("root_device", _) if value.is_object() => draft.insert_in("properties", key, value),
            (_, Some(slot)) => {
                let known = value.as_str().and_then(|name| interface(slot, name));
                draft
                    .fields
                    .insert(key.into(), known.map_or(value, Value::from));
            }
            _ if NODE_FIELDS.contains(&key) => {
                draft.fields.insert(key.into(), value);
            }
            _ => return Ok(Some(value)),
        }
        Ok(None)
    }

    /// Takes the keys that could also be titles of columns, such as `name` and `pm_addr`.
    pub(crate) fn set_by_title(
        &mut self,
        draft: &mut Draft,
        values: Vec<(String, Value)>,
    ) -> Result<(), String> {
        let mut meanings: Vec<_> = values.iter().map(|(key, _)| meaning(key)).collect();
        title::choose(&mut meanings).map_err(|(one, other)| {
            format!(
                "`{}` and `{}` mean the same: remove one",
                values[one].0, values[other].0
            )
        })?;
        for ((key, value), meaning) in values.into_iter().zip(meanings) {
            let prefix = key.split_once('_').map(|(prefix, _)| prefix);
            match meaning {
                Some((field @ (Field::Mac | Field::Nameservers), _)) => {
                    list(value)
                        .iter()
                        .try_for_each(|item| set(draft, field, &key, item))?;
                }
                Some((field, _)) => set(draft, field, &key, &value)?,
                // TripleO has keys of `driver_info` beside its own.
                None if matches!(prefix, Some("ipmi" | "redfish")) => {
                    draft.insert_in("driver_info", &key, value);
                }
                None => self.ignore(&key),
            }
        }
        Ok(())
    }

    fn add_ports(&mut self, draft: &mut Draft, key: &str, ports: Value) -> Result<(), String> {
        let error = |cause: Cause| format!("`{key}`: {cause}");
        for port in list(ports) {
            let mut port = object(&format!("an item of `{key}`"), port)?;
            // Bifrost's converter writes a card without an address for an empty cell.
            let Some(mac) = port.remove("address").or_else(|| port.remove("mac")) else {
                if port.is_empty() {
                    continue;
                }
                return Err(error("an item has neither `address` nor `mac`"));
            };
            let mac = mac
                .as_str()
                .and_then(|text| address::mac(text.trim_matches(is_blank)));
            let mac = mac.ok_or_else(|| error("not a MAC address such as 00:00:5e:00:53:01"))?;
            port.retain(|key, _| {
                let is_known = PORT_FIELDS.contains(&key.as_str());
                if !is_known {
                    self.ignore(key);
                }
                is_known
            });
            draft.add_port(mac, port).map_err(error)?;
        }
        Ok(())
    }

    pub(crate) fn ignore(&mut self, key: &str) {
        let is_word = |byte: u8| byte.is_ascii_lowercase() || b"_46".contains(&byte);
        self.record(key, key.bytes().all(is_word));
    }

    /// Like [`Self::ignore`], for the keys of a map in a format that writes them in camel case.
    pub(crate) fn ignore_camel_case(&mut self, map: &Object) {
        for key in map.keys() {
            let is_word = key.bytes().all(|byte| byte.is_ascii_alphabetic());
            self.record(key, is_word && key.starts_with(char::is_lowercase));
        }
    }

    /// A key that is not plain may be a password that a slip has turned into a key.
    fn record(&mut self, key: &str, is_plain: bool) {
        if self.ignored.len() < IGNORED_KEYS_MAX {
            self.ignored.insert(if is_plain && key.len() <= 40 {
                format!("`{key}`")
            } else {
                "others".into()
            });
        }
    }
}

/// The keys of a map that have a value.
pub(crate) fn object(what: &str, value: Value) -> Result<Object, String> {
    let Value::Object(mut map) = value else {
        return Err(format!("{what} is not a map of keys and values"));
    };
    // YAML reads `{password: ab,cd}` as the password `ab` and a key `cd` without a value.
    let is_stray = |(key, value): (&String, &Value)| {
        let is_known = || {
            key.contains('_') && !key.contains(char::is_uppercase)
                || NODE_FIELDS.contains(&key.as_str())
                || ["nics", "ports", "portgroups", "properties", "capabilities"]
                    .contains(&key.as_str())
                || property(key).is_some()
                || title::meaning(key).is_some()
        };
        value.is_null() && !is_known()
    };
    if map.keys().any(|key| key.ends_with("password")) && map.iter().any(is_stray) {
        return Err("an unknown key has no value: put a password with a comma in quotes".into());
    }
    map.retain(|_, value| !value.is_null());
    Ok(map)
}

/// A single value counts as a list of one.
pub(crate) fn list(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) => items,
        Value::Null => Vec::new(),
        single => vec![single],
    }
}

fn meaning(key: &str) -> Option<(Field, Rank)> {
    match property(key) {
        Some(field) => Some((field, Rank::Certain)),
        None => title::meaning(&title::key(key)),
    }
}

/// The property that Ironic, Bifrost or TripleO means by a key.
fn property(key: &str) -> Option<Field> {
    Some(match key {
        "cpus" | "cpu" => Field::Size("cpus"),
        "memory_mb" | "ram" | "memory" => Field::Size("memory_mb"),
        "local_gb" | "disk_size" | "disk" => Field::Size("local_gb"),
        "cpu_arch" | "arch" => Field::Architecture,
        _ => return None,
    })
}

/// TripleO also takes a map, and Ironic only `key:value,key:value`.
fn capabilities(value: Value) -> Value {
    let Value::Object(map) = value else {
        return value;
    };
    let pair = |(key, value): (&String, &Value)| match value {
        Value::String(text) => format!("{key}:{text}"),
        other => format!("{key}:{other}"),
    };
    map.iter().map(pair).collect::<Vec<_>>().join(",").into()
}

pub(crate) fn set(draft: &mut Draft, field: Field, key: &str, value: &Value) -> Result<(), String> {
    let is_numeric = matches!(
        field,
        Field::BmcPort | Field::Netmask | Field::Vlan | Field::Size(_) | Field::RootHint("size")
    );
    let result = match value {
        Value::String(text) if field == Field::Password && text.contains(char::is_control) => {
            Err("contains a line break or another control character")
        }
        Value::String(text) => {
            let text = if field == Field::Password {
                text
            } else {
                text.trim_matches(is_blank)
            };
            if text.is_empty() || is_placeholder(field, text) {
                Ok(())
            } else {
                draft.set(field, text)
            }
        }
        Value::Number(number) if is_numeric => draft.set(field, &number.to_string()),
        _ => Err(
            "not read as text, which may have changed it, for example by removing leading \
            zeros: put the value in quotes",
        ),
    };
    result.map_err(|cause| format!("`{key}`: {cause}"))
}

/// Keeps the name of a hardware type that says more than its protocol, such as `idrac`.
fn set_driver(draft: &mut Draft, driver: &Value) -> Result<Option<Protocol>, String> {
    let name = driver.as_str().unwrap_or_default();
    let protocol = address::protocol(name);
    let is_special = HardwareType::find(name).is_some() && !matches!(name, "ipmi" | "redfish");
    if is_special {
        draft.fields.insert("driver".into(), name.into());
    }
    if protocol.is_some() || !is_special {
        set(draft, Field::Protocol, "driver", driver)?;
    }
    Ok(protocol)
}

fn set_driver_info(
    draft: &mut Draft,
    protocol: Option<Protocol>,
    info: Value,
) -> Result<(), String> {
    let mut info = object("`driver_info`", info)?;
    // Older files of Bifrost group the keys.
    for group in ["power", "management", "deploy", "console"] {
        if let Some(keys) = info.remove(group) {
            info.extend(object(&format!("`{group}`"), keys)?);
        }
    }
    // A Redfish node can have keys of IPMI too, for its console.
    let fits = |prefix: &&str| protocol.is_none() || address::protocol(prefix) == protocol;
    let find = |suffix: &str| {
        let mut prefixes = PREFIXES.into_iter().filter(fits);
        prefixes.find(|prefix| info.contains_key(&format!("{prefix}_{suffix}")))
    };
    if let Some(prefix) = find("address").or_else(|| find("password")) {
        draft.set(Field::Protocol, prefix)?;
        for (suffix, field) in BMC_KEYS {
            let key = format!("{prefix}_{suffix}");
            if let Some(value) = info.remove(&key) {
                set(draft, field, &key, &value)?;
            }
        }
    }
    for (key, value) in info {
        draft.insert_in("driver_info", &key, value);
    }
    Ok(())
}
