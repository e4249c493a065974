//! Merges the static address of a row into that of its node. What the row omits stays.

use super::fields::is_like;
use super::row::{STATIC_ADDRESS, Wanted, static_address};
use baton_inventory::StaticAddress;
use baton_model::inspection::subnet::is_in;
use baton_model::nic;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::{Value, json};
use std::net::IpAddr;

/// Whether this is the static address of the node's system, or the address that it has reported.
pub(super) fn has_system_address(node: &NodeRecord, address: IpAddr) -> bool {
    let started = node
        .system
        .as_ref()
        .and_then(|system| system.started.as_ref());
    let extra = nic::extra(node);
    let fixed = extra[STATIC_ADDRESS]["address"].as_str();
    fixed.and_then(|text| text.split('/').next()?.parse().ok()) == Some(address)
        || started.is_some_and(|started| started.address == address)
}

/// Whether the row only repeats the node's address, as `baton nodes --columns address` writes it.
fn is_repeated(node: &NodeRecord, row: &StaticAddress) -> bool {
    !row.has_prefix
        && !row.is_untagged
        && (row.gateway, row.vlan) == (None, None)
        && row.nameservers.is_empty()
        && has_system_address(node, row.address)
}

/// Returns the stored prefix length, if it is for the IP version of the row.
fn stored_prefix(stored: &Value, row: &StaticAddress) -> Option<u8> {
    let (ip, prefix) = stored["address"].as_str()?.split_once('/')?;
    let fits = ip.parse::<IpAddr>().ok()?.is_ipv4() == row.address.is_ipv4();
    prefix.parse().ok().filter(|_| fits)
}

/// Whether the address of a row gets the default prefix length.
pub(super) fn lacks_prefix(node: Option<&NodeRecord>, row: &StaticAddress) -> bool {
    !row.has_prefix
        && node.is_none_or(|node| {
            !is_repeated(node, row)
                && stored_prefix(&nic::extra(node)[STATIC_ADDRESS], row).is_none()
        })
}

/// Returns what `extra.static_address` of an existing node has to be; null for none.
pub(super) fn of_node(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Wanted,
) -> Result<Value, String> {
    let mut stored = nic::extra(node)[STATIC_ADDRESS].clone();
    let row = wanted
        .address
        .as_ref()
        .filter(|row| !is_repeated(node, row));
    let port = stored["mac"].as_str().map(nic::normalized);
    let port = port.or_else(|| nic::named(state, node));
    let listed = wanted.macs().find(|mac| port.as_deref() == Some(*mac));
    let first = wanted.macs().next();
    if !stored.is_object() {
        return Ok(row.map_or(stored, |row| static_address(row, listed.or(first))));
    }
    if let (Some(_), None, Some(first)) = (port, listed, first) {
        stored["mac"] = first.into();
    }
    match row {
        Some(row) => merged(&stored, row),
        None => Ok(stored),
    }
}

fn merged(stored: &Value, row: &StaticAddress) -> Result<Value, String> {
    let prefix = stored_prefix(stored, row).filter(|_| !row.has_prefix);
    let address = format!("{}/{}", row.address, prefix.unwrap_or(row.prefix));
    // A gateway can be outside its subnet, as a link-local one is.
    if let (None, Some(gateway)) = (row.gateway, stored["gateway"].as_str()) {
        let was_inside = is_in(gateway, stored["address"].as_str().unwrap_or_default()) == Ok(true);
        if (was_inside && is_in(gateway, &address) == Ok(false))
            || gateway.contains(':') != row.address.is_ipv6()
        {
            return Err(format!(
                "the node's gateway is outside the new network; give the row a gateway, or run `baton edit NODE --unset extra/{STATIC_ADDRESS}` first"
            ));
        }
    }
    let mut given = static_address(row, None);
    given["address"] = address.into();
    let mut all = stored.as_object().cloned().unwrap_or_default();
    for (key, value) in given.as_object().into_iter().flatten() {
        if *value != json!([]) && !is_like(value, &stored[key]) {
            all.insert(key.clone(), value.clone());
        }
    }
    if row.is_untagged {
        all.remove("vlan");
    }
    Ok(all.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_address_keeps_the_rest_of_the_network() {
        let stored = json!({
            "address": "192.0.2.11/25", "gateway": "192.0.2.1", "nameservers": ["192.0.2.2"], "vlan": 120,
        });
        let edit = |cells: &str| {
            let file = format!("bmc,address,gateway,vlan\nb.example,{cells}");
            let row = baton_inventory::read(file.as_bytes())
                .unwrap()
                .rows
                .remove(0);
            merged(&stored, &row.machine.unwrap().address.unwrap())
        };
        for (cells, key, value) in [
            ("192.0.2.21,,", "address", json!("192.0.2.21/25")),
            ("192.0.2.11/26,,", "address", json!("192.0.2.11/26")),
            ("192.0.2.11,192.0.2.3,", "gateway", json!("192.0.2.3")),
            ("192.0.2.11,,7", "vlan", json!(7)),
        ] {
            let mut expected = stored.clone();
            expected[key] = value;
            assert_eq!(edit(cells), Ok(expected));
        }
        assert_eq!(edit("192.0.2.11,,0").unwrap().get("vlan"), None);
        assert!(edit("192.0.2.200,192.0.2.129,").is_ok());
        assert!(edit("192.0.2.200,,").is_err() && edit("2001:db8::7,,").is_err());
    }
}
