//! Reads inventories of Ansible: INI, YAML, and the output of `ansible-inventory --list`.
//!
//! Ansible has no standard variables for a BMC, so they are recognized like titles of columns.

mod groups;
pub(crate) mod ini;

use crate::address;
use crate::disk::DiskKeys;
use crate::draft::{Draft, Field};
use crate::entry::{self, Entries, Object, object};
use crate::list::{FileError, Inventory, List, joined};
use crate::machine::{Machine, Place, Protocol};
use crate::metal3;
use crate::title::{self, Rank};
use crate::tree::{self, Tree};
use groups::Groups;
use serde_json::Value;

/// How a file or a value begins that Ansible Vault has encrypted.
pub(crate) const VAULT: &str = "$ANSIBLE_VAULT;";

pub(crate) fn is_inventory(top: &[(String, Value)]) -> bool {
    let keys = ["hosts", "children", "hostvars"];
    top.iter()
        .any(|(_, group)| keys.iter().any(|key| group.get(key).is_some()))
}

/// Reads an inventory that the YAML parser refuses for its `!vault` tags. The encrypted values may
/// be ones that baton does not need. `None` for any other file.
pub(crate) fn read_with_vault(text: &str) -> Option<Result<Inventory, FileError>> {
    let untagged = text
        .contains(VAULT)
        .then(|| text.replace(" !vault |", " |"))?;
    match tree::parse(&untagged) {
        Ok(Tree::Map(top)) if is_inventory(&top) => Some(read(top)),
        Ok(_) => None,
        Err(error) => Some(Err(error)),
    }
}

pub(crate) fn read(top: Vec<(String, Value)>) -> Result<Inventory, FileError> {
    let mut groups = Groups::default();
    for (name, mut group) in top {
        let added = match group.get_mut("hostvars").map(Value::take) {
            Some(hosts) => add_hosts(&mut groups, "all", hosts),
            None => add_group(&mut groups, &name, group),
        };
        added.map_err(FileError::new)?;
    }
    machines(groups)
}

/// The parser has limited the depth.
fn add_group(groups: &mut Groups, name: &str, group: Value) -> Result<(), String> {
    for (key, value) in members(group)? {
        match key.as_str() {
            "vars" => groups.add_variables(name, variables(value)?),
            "hosts" => add_hosts(groups, name, value)?,
            "children" => {
                for (child, group) in members(value)? {
                    groups.add_child(name, &child)?;
                    add_group(groups, &child, group)?;
                }
            }
            _ => return Err("a group of Ansible has a key other than `hosts`, `vars` and `children`: check the indentation".into()),
        }
    }
    Ok(())
}

fn add_hosts(groups: &mut Groups, group: &str, hosts: Value) -> Result<(), String> {
    for (pattern, own) in members(hosts)? {
        groups.add_hosts(group, &pattern, None, &variables(own)?)?;
    }
    Ok(())
}

/// A map, or only its keys.
fn members(value: Value) -> Result<Object, String> {
    let key = |name: Value| match name {
        Value::String(name) => Ok((name, Value::Null)),
        _ => Err("hosts and groups of Ansible must be maps: remove `-` before them".to_owned()),
    };
    match value {
        Value::Object(map) => Ok(map),
        names => entry::list(names).into_iter().map(key).collect(),
    }
}

/// Keeps variables without a value, which override those of groups.
fn variables(value: Value) -> Result<Object, String> {
    match value {
        Value::Object(map) => Ok(map),
        Value::Null => Ok(Object::new()),
        _ => Err("the variables of a host or a group are not a map of keys and values".into()),
    }
}

fn machines(groups: Groups) -> Result<Inventory, FileError> {
    let (mut list, mut entries, mut skipped) = (List::default(), Entries::default(), Vec::new());
    let hosts = groups.resolve().map_err(FileError::new)?;
    let count = hosts.len();
    for (at, host) in hosts.into_iter().enumerate() {
        let place = host.line.map_or(Place::Entry(at + 1), Place::Line);
        // Any other name may be a password in the wrong place.
        let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_');
        let label = if host.name.bytes().all(is_plain) {
            format!("`{}`", host.name)
        } else {
            format!("of {place}")
        };
        let variables = flattened(host.variables);
        if variables.keys().any(|key| is_bmc(key)) {
            let machine = machine(&host.name, variables, &mut entries);
            list.push(
                place,
                machine.map_err(|cause| format!("host {label}: {cause}")),
            )?;
        } else {
            skipped.push(format!("host {label}"));
        }
    }
    if skipped.len() == count {
        return Err(FileError::new(
            "no host of this Ansible inventory has a variable such as `bmc_address`: if it is in \
             host_vars, use the output of `ansible-inventory --list`",
        ));
    }
    if !skipped.is_empty() {
        list.warn(&format!(
            "skipped for lack of a BMC address: {}",
            joined(&skipped)
        ));
    }
    entries.warn(&mut list);
    list.finish("Ansible")
}

/// Variables such as `password`, `name` and `ip` may belong to any role, and are not used.
fn meaning(key: &str) -> Option<(Field, Rank)> {
    title::meaning(&title::key(key)).filter(|(field, rank)| match field {
        Field::Bmc => *rank >= Rank::Likely,
        Field::BmcPort | Field::Username | Field::Password | Field::Protocol | Field::SystemId => {
            *rank == Rank::Certain
        }
        Field::Mac | Field::Rack | Field::RootDevice | Field::RootHint(_) => true,
        _ => key.starts_with("ipv4_"),
    })
}

fn is_bmc(key: &str) -> bool {
    matches!(meaning(key), Some((Field::Bmc, _)))
}

/// Turns `bmc: {address: a}` into `bmc_address: a`.
fn flattened(variables: Object) -> Object {
    let mut all = Object::new();
    for (key, value) in variables {
        match value {
            Value::Object(map) if is_bmc(&key) && !map.keys().any(|own| own.starts_with("__")) => {
                all.extend(
                    map.into_iter()
                        .map(|(own, value)| (format!("{key}_{own}"), value)),
                );
            }
            value => {
                all.insert(key, value);
            }
        }
    }
    all
}

fn machine(name: &str, variables: Object, entries: &mut Entries) -> Result<Machine, String> {
    let (mut draft, mut used) = (Draft::default(), Vec::new());
    let mut disk = DiskKeys::default();
    draft.set(Field::Name, name)?;
    let mut variables = object("the host", Value::Object(variables))?;
    drop_second_protocol(&mut variables);
    // `ipmi_address` alone says nothing: playbooks use it for Redfish too.
    if variables.contains_key("redfish_address") {
        draft.set(Field::Protocol, "redfish")?;
    } else if variables.contains_key("ipmi_port") {
        draft.set(Field::Protocol, "ipmi")?;
    }
    for (key, value) in variables {
        if value.is_object() && key == "root_device" && value.get("__ansible_unsafe").is_none() {
            add_hints(&mut draft, &key, object(&key, value)?)?;
        } else if ["root_device_hints", "rootDeviceHints"].contains(&key.as_str()) {
            let hints = metal3::root_device(value).map_err(|cause| format!("`{key}`: {cause}"))?;
            add_hints(&mut draft, &key, hints)?;
        } else if meaning(&key).is_some() {
            let value = literal(value).map_err(|cause| format!("`{key}`: {cause}"))?;
            used.push((key, value));
        } else if ["ipmi_target_address", "root_device_hint"].contains(&key.as_str()) {
            // Without it, baton would switch another machine or overwrite another disk.
            let text = "is not read from an Ansible inventory: enroll this host in another format";
            return Err(format!("`{key}` {text}"));
        } else if !disk.read(&key, value.get("__ansible_unsafe").unwrap_or(&value)) {
            entries.ignore(&key);
        }
    }
    draft.set_disk(disk.finish());
    entries.set_by_title(&mut draft, used)?;
    Ok(draft.finish()?)
}

/// Of a host with addresses for both protocols, removes the variables of the one that is not used.
/// Its credentials stay if they are the only ones.
fn drop_second_protocol(variables: &mut Object) {
    let field = |key: &str| meaning(key).map(|(field, _)| field);
    let has = |prefix| {
        variables
            .keys()
            .any(|key| key.starts_with(prefix) && is_bmc(key))
    };
    if !has("ipmi_") || !has("redfish_") {
        return;
    }
    let wants_ipmi = variables.iter().any(|(key, value)| {
        field(key) == Some(Field::Protocol)
            && value.as_str().and_then(address::protocol) == Some(Protocol::Ipmi)
    });
    let unused = if wants_ipmi { "redfish_" } else { "ipmi_" };
    let others = variables.keys().filter(|key| !key.starts_with(unused));
    let others: Vec<_> = others.filter_map(|key| field(key)).collect();
    variables.retain(|key, _| match field(key) {
        _ if !key.starts_with(unused) => true,
        Some(login @ (Field::Username | Field::Password)) => !others.contains(&login),
        other => other.is_none(),
    });
}

fn add_hints(draft: &mut Draft, key: &str, hints: Object) -> Result<(), String> {
    let mut hints = hints.into_iter();
    let added = hints.try_for_each(|(name, value)| draft.add_hint(&name, literal(value)?));
    added.map_err(|cause| format!("`{key}`: {cause}"))
}

/// Refuses a value that Ansible would first decrypt or render.
fn literal(value: Value) -> Result<Value, &'static str> {
    let text = value.as_str().unwrap_or_default();
    if text.starts_with(VAULT) || value.get("__ansible_vault").is_some() {
        Err("encrypted with Ansible Vault: put in the plain value, or remove the variable")
    } else if ["{{", "{%", "{#"].iter().any(|start| text.contains(start)) {
        Err("a template, which baton does not render: put in the value, or remove the variable")
    } else {
        Ok(value.get("__ansible_unsafe").cloned().unwrap_or(value))
    }
}
