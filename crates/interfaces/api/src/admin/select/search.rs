//! The filter `find=TEXT`, which searches all that people know a machine by.

use crate::admin::details::model_and_serial;
use baton_model::hardware::bmc_target;
use baton_model::ids::NodeId;
use baton_model::nic;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use baton_model::state::ClusterState;
use baton_model::url::Url;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Fewer digits fit the MAC address of too many machines by chance.
const MAC_DIGITS_MIN: usize = 6;

/// Fewer digits are enough for the end of a MAC address, which people read from a label.
const MAC_END_DIGITS_MIN: usize = 4;

/// An inventory, and its model and serial number.
type Hardware = (Weak<Object>, Arc<str>);

/// The model and the serial number in each inventory that was searched. An inventory is read from
/// the disk, and the dashboard repeats its search every few seconds.
static HARDWARE: Mutex<BTreeMap<NodeId, Hardware>> = Mutex::new(BTreeMap::new());

/// Whether a node has `wanted`, which is in lower case. An IP address must be whole, so that
/// `10.0.0.1` does not find `10.0.0.17`.
pub(super) fn finds(wanted: &str, state: &ClusterState, node: &NodeRecord) -> bool {
    let ip = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    if let Some(wanted) = ip(wanted) {
        return hosts(node).iter().any(|host| ip(host) == Some(wanted));
    }
    let has = |text: &str| text.to_lowercase().contains(wanted);
    let digits = wanted.replace([':', '-', '.'], "");
    let is_long = digits.len() >= MAC_DIGITS_MIN;
    // A short text with dots is a part of an IP address.
    let is_end = digits.len() >= MAC_END_DIGITS_MIN && !wanted.contains('.');
    let is_mac = (is_long || is_end) && digits.chars().all(|c| c.is_ascii_hexdigit());
    let has_mac = |port: &Arc<Object>| {
        let mac = port.fields().remove("address").unwrap_or_default();
        let mac = mac.as_str().unwrap_or_default().replace(':', "");
        mac.ends_with(&digits) || is_long && mac.contains(&digits)
    };
    has(&node.label())
        || hosts(node).iter().any(|host| has(host))
        || is_mac
            && state
                .objects()
                .of_node(node.id, Kind::Port, None)
                .any(has_mac)
        || node
            .properties
            .to_map()
            .get("vendor")
            .and_then(|one| one.as_str())
            .is_some_and(has)
        || hardware(state, node).is_some_and(|text| has(&text) || has(&text.replace(' ', "-")))
}

/// Returns the names and addresses of the BMC, the installed system and the deploy agent.
fn hosts(node: &NodeRecord) -> Vec<String> {
    let bmc = bmc_target(node).ok();
    let started = node.deployed_system().and_then(|system| system.started);
    let extra = nic::extra(node);
    let fixed = extra["static_address"]["address"].as_str();
    let agent = Ramdisk::of(node).and_then(|ramdisk| ramdisk.url);
    let texts = [
        bmc.as_ref().and_then(|bmc| bmc.host()),
        fixed.and_then(|address| address.split('/').next()),
        agent
            .as_deref()
            .map(|url| Url::split(url).host_and_port().0),
    ];
    let texts = texts.into_iter().flatten().map(str::to_owned);
    texts
        .chain(started.map(|one| one.address.to_string()))
        .collect()
}

fn hardware(state: &ClusterState, node: &NodeRecord) -> Option<Arc<str>> {
    let stored = state.objects().get(Kind::Inventory, node.id.0)?;
    let lock = || HARDWARE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((known, text)) = lock().get(&node.id)
        && known.as_ptr() == Arc::as_ptr(stored)
    {
        return Some(Arc::clone(text));
    }
    let text = Arc::from(model_and_serial(stored).join("\n"));
    let mut all = lock();
    if all.len() > 2 * state.node_count() {
        all.retain(|_, (known, _)| known.strong_count() > 0);
    }
    all.insert(node.id, (Arc::downgrade(stored), Arc::clone(&text)));
    Some(text)
}
