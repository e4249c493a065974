//! Reads and sets the VLANs of a switch port. Uses the YANG models `openconfig-interfaces`,
//! `openconfig-if-ethernet`, `openconfig-if-aggregate` and `openconfig-vlan`, encoded as JSON (RFC
//! 7951).

use super::restconf::SwitchSession;
use crate::net::printable;
use baton_config::{PortVlans, Vlans};
use baton_model::machine::ProvisionError;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

/// The characters that are percent-encoded in a list key (RFC 8040 §3.5.3), such as the slash in
/// `Ethernet1/18`.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
/// Maximum length of switch data quoted in a message: enough for a trunk with thirty VLANs.
const QUOTE_MAX: usize = 250;

/// How a switch describes the untagged VLAN of a trunk.
#[derive(Clone, Copy, Debug)]
enum Trunk {
    /// As the OpenConfig model specifies. `trunk-vlans` lists all allowed VLANs, including the
    /// untagged one.
    NativeVlan,
    /// As SONiC does it (sonic-mgmt-common, `sw_vlan.go`). `trunk-vlans` lists only the tagged
    /// VLANs.
    AccessVlan,
}

impl Trunk {
    /// Returns the name of the YANG leaf that holds the untagged VLAN, followed by the name of the
    /// leaf that has to be unset.
    const fn leaves(self) -> [&'static str; 2] {
        match self {
            Self::NativeVlan => ["native-vlan", "access-vlan"],
            Self::AccessVlan => ["access-vlan", "native-vlan"],
        }
    }

    /// Returns the value for the leaf `trunk-vlans`, or `None` for an access port.
    fn list(self, vlans: &PortVlans) -> Option<Vlans> {
        let mut all = vlans.all();
        if matches!(self, Self::AccessVlan) {
            all.retain(|id| Some(*id) != vlans.native);
        }
        (!vlans.tagged.0.is_empty() && !all.is_empty()).then_some(Vlans(all))
    }
}

/// Sets exactly these VLANs on a port, and returns whether anything changed. For a port in a link
/// aggregation, the VLANs are set on the aggregation.
pub(super) async fn set(
    session: &mut SwitchSession<'_>,
    port: &str,
    is_in_group: bool,
    vlans: &PortVlans,
) -> Result<bool, ProvisionError> {
    let ethernet = format!("{}/openconfig-if-ethernet:ethernet", interface(port));
    let found = session.get(&ethernet).await?.ok_or_else(|| {
        ProvisionError::permanent("the switch has no such Ethernet port, or OpenConfig is not enabled; check port_id in local_link_connection")
    })?;
    let settings = member(content(&found, "ethernet"), "config");
    let parent = match member(settings, "aggregate-id").as_str() {
        None => ethernet,
        Some(name) if is_in_group => {
            format!("{}/openconfig-if-aggregate:aggregation", interface(name))
        }
        // Refuse to change a link aggregation that baton does not know as a port group. It could be
        // an uplink of the switch that somebody has named by mistake.
        Some(name) => {
            let name = printable(name, QUOTE_MAX);
            return Err(ProvisionError::permanent(format!(
                "the switch has it in the link aggregation {name}, but it is in no port group"
            )));
        }
    };
    let path = format!("{parent}/openconfig-vlan:switched-vlan/config");
    let trunk = if session.client.trunk_uses_access_vlan {
        Trunk::AccessVlan
    } else {
        Trunk::NativeVlan
    };
    if has(&session.get(&path).await?.unwrap_or_default(), vlans, trunk) {
        return Ok(false);
    }
    // Wrap the request body in an object named after its YANG container only if the switch wraps
    // its own responses that way.
    let body = match member(&found, "ethernet") {
        Value::Null => config(vlans, trunk),
        _ => json!({"openconfig-vlan:config": config(vlans, trunk)}),
    };
    session.put(&path, &body).await?;
    // Read the configuration back, because a switch that merges the new VLANs with the old ones
    // instead of replacing them would leave the machine in the VLANs of its previous tenant.
    let now = session.get(&path).await?.unwrap_or_default();
    if has(&now, vlans, trunk) {
        return Ok(true);
    }
    let now = printable(&now.to_string(), QUOTE_MAX);
    Err(ProvisionError::permanent(format!(
        "the switch accepted {vlans}, but the port now has {now}"
    )))
}

fn interface(name: &str) -> String {
    let key = utf8_percent_encode(name, RESERVED);
    format!("openconfig-interfaces:interfaces/interface={key}")
}

fn config(vlans: &PortVlans, trunk: Trunk) -> Value {
    let Some(list) = trunk.list(vlans) else {
        return json!({"interface-mode": "ACCESS", "access-vlan": vlans.native});
    };
    let mut config = json!({"interface-mode": "TRUNK", "trunk-vlans": list.0});
    if let Some(native) = vlans.native {
        config[trunk.leaves()[0]] = native.into();
    }
    config
}

/// Whether `switched-vlan/config` has these VLANs and no others.
fn has(response: &Value, vlans: &PortVlans, trunk: Trunk) -> bool {
    let leaf = |name| member(content(response, "config"), name);
    // Switches report their default, VLAN 1, for unset leaves.
    let is = |name, wanted: Option<u16>| {
        let id = match leaf(name) {
            Value::Null => Some(1),
            Value::String(id) => id.parse().ok(),
            id => id.as_u64(),
        };
        id == Some(u64::from(wanted.unwrap_or(1)))
    };
    let Some(list) = trunk.list(vlans) else {
        return leaf("interface-mode") == "ACCESS" && is("access-vlan", vlans.native);
    };
    let [untagged, unset] = trunk.leaves();
    let items = leaf("trunk-vlans").as_array().into_iter().flatten();
    let items = items.map(|item| match item {
        Value::String(range) => range.replace("..", "-"),
        id => id.to_string(),
    });
    leaf("interface-mode") == "TRUNK"
        && is(untagged, vlans.native)
        && is(unset, None)
        && items.collect::<Vec<_>>().join(",").parse() == Ok(list)
}

/// Returns the member `name` of a JSON object, whether or not its key has a YANG module name as a
/// prefix.
fn member<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut members = object.as_object().into_iter().flatten();
    let found = members.find(|(key, _)| key.rsplit(':').next() == Some(name));
    found.map_or(&Value::Null, |(_, value)| value)
}

/// Returns the content of the YANG container `name` from a response. RFC 8040 wraps the content in
/// an object with the container's name as its key, but Arista's EOS sends the content unwrapped.
fn content<'a>(response: &'a Value, name: &str) -> &'a Value {
    match member(response, name) {
        Value::Null => response,
        inner => inner,
    }
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trunk_may_be_written_with_ranges_but_may_have_no_further_vlan() {
        let wanted = "trunk/allowed_vlans=5-7,9".parse().unwrap();
        let right =
            json!({"interface-mode": "TRUNK", "native-vlan": 1, "trunk-vlans": [9, "5..7"]});
        assert!(has(&right, &wanted, Trunk::NativeVlan));
        for (leaf, value) in [
            ("trunk-vlans", json!(["5..9"])),
            ("trunk-vlans", json!([])),
            ("native-vlan", json!(8)),
            ("access-vlan", json!(8)),
        ] {
            let mut wrong = right.clone();
            wrong[leaf] = value;
            assert!(!has(&wrong, &wanted, Trunk::NativeVlan), "{wrong}");
        }
    }
}
