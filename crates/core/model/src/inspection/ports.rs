//! [`Ports`]: a working copy of a node's ports, which inspection hooks and inspection rules change.

use crate::command::PortEdit;
use crate::json::Json;
use crate::machine::FoundPort;
use crate::object::{BODY_BYTES_MAX, Kind, Object};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const LINK: &str = "local_link_connection";

type Fields = Map<String, Value>;

/// The fields of each port, by its MAC address.
#[derive(Default)]
pub(crate) struct Ports {
    before: BTreeMap<String, Fields>,
    pub(super) now: BTreeMap<String, Fields>,
}

impl Ports {
    /// Returns the ports among `objects` (the records that belong to the node), together with the
    /// ports that will be created for the NICs in `found`.
    pub(super) fn new(objects: &[Arc<Object>], found: &[FoundPort]) -> Self {
        let mut now = BTreeMap::<String, Fields>::new();
        for port in objects.iter().filter(|object| object.kind == Kind::Port) {
            let mut fields = port.fields();
            fields.insert("uuid".to_owned(), json!(port.id));
            if let Some(Value::String(mac)) = fields.remove("address") {
                now.insert(mac, fields);
            }
        }
        for port in found {
            link(now.entry(port.mac.to_string()).or_default(), &port.link);
        }
        let before = now.clone();
        Self { before, now }
    }

    /// The port with this UUID or MAC address. New ports have no UUID yet.
    pub(crate) fn find(&mut self, id: &str) -> Result<&mut Fields, String> {
        let id = id.to_ascii_lowercase();
        let mut all = self.now.iter_mut();
        all.find(|(mac, port)| **mac == id || port.get("uuid").is_some_and(|uuid| *uuid == id))
            .map(|(_, port)| port)
            .ok_or_else(|| format!("the node has no port {id:.64}"))
    }

    /// Returns the edits for the changed ports. The error is suitable for `last_error`.
    pub(crate) fn edits(&self) -> Result<Vec<PortEdit>, String> {
        let changed = self.before.iter();
        let changed = changed.filter(|(mac, before)| self.now.get(*mac) != Some(*before));
        changed
            .map(|(mac, before)| {
                let fields = self.now.get(mac).map(|now| difference(before, now));
                Ok(PortEdit {
                    mac: mac.as_str().into(),
                    fields: fields
                        .transpose()
                        .map_err(|reason| format!("port {mac}: {reason}"))?,
                })
            })
            .collect()
    }
}

/// Sets the `local_link_connection` of a port, unless it has one already.
pub(super) fn link(port: &mut Fields, link: &Json) {
    let known = port.get(LINK).and_then(Value::as_object);
    if !link.is_empty() && known.is_none_or(Map::is_empty) {
        port.insert(LINK.to_owned(), link.to_map().into());
    }
}

/// Whether the port is in a port group. Its physical network must then not be changed, because all
/// ports of a group have the same one.
pub(super) fn is_in_group(port: &Fields) -> bool {
    port.get("portgroup_uuid").is_some_and(Value::is_string)
}

fn difference(before: &Fields, now: &Fields) -> Result<Json, String> {
    if Json::from_map(now).len() > BODY_BYTES_MAX {
        return Err(format!("it would have more than {BODY_BYTES_MAX} bytes"));
    }
    let mut changed = Map::new();
    for name in before.keys().chain(now.keys()) {
        let [old, new] = [before, now].map(|port| port.get(name).unwrap_or(&Value::Null));
        if old != new {
            check_field(name, new)?;
            changed.insert(name.clone(), new.clone());
        }
    }
    if changed.contains_key("physical_network") && is_in_group(now) {
        return Err("it is in a port group; set `physical_network` there".to_owned());
    }
    Ok(Json::from_map(&changed))
}

/// Checks that an inspection may give the port field `name` this value; null removes the field. The
/// length limits are the same as in the API.
pub(crate) fn check_field(name: &str, value: &Value) -> Result<(), String> {
    let text = |max: usize| {
        let length = value.as_str().map_or(0, |text| text.chars().count());
        let wanted = format!("a text of 1 to {max} characters");
        ((1..=max).contains(&length), wanted)
    };
    let (fits, wanted) = match name {
        "extra" | LINK => (value.is_object(), "an object".to_owned()),
        "pxe_enabled" | "is_smartnic" | "available_for_dynamic_portgroup" => {
            (value.is_boolean(), "true or false".to_owned())
        }
        "physical_network" => text(64),
        "description" => text(255),
        "vendor" => text(32),
        "category" => text(80),
        _ => return Err(format!("rules cannot change the port's field `{name}`")),
    };
    if fits || value.is_null() {
        Ok(())
    } else {
        Err(format!("`{name}` must be {wanted}"))
    }
}
