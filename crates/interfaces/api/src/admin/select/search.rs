//! The filter `find=TEXT`, which searches all that people know a machine by.

use super::field::system_vendor;
use crate::admin::details::model_and_serial;
use baton_model::hardware::bmc_target;
use baton_model::json::member;
use baton_model::nic;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use baton_model::url::Url;
use std::net::IpAddr;

/// Fewer digits fit the MAC address of too many machines by chance.
const MAC_DIGITS_MIN: usize = 6;

/// Fewer digits are enough for the end of a MAC address, which people read from a label.
const MAC_END_DIGITS_MIN: usize = 4;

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
    // Without a colon, a short text is rather a name such as `db01`, or a part of an IP address.
    let is_end = digits.len() >= MAC_END_DIGITS_MIN && wanted.contains(':');
    let is_mac = (is_long || is_end) && digits.chars().all(|c| c.is_ascii_hexdigit());
    let has_mac = |(mac, _): (String, _)| {
        let mac = mac.replace(':', "");
        mac.ends_with(&digits) || is_long && mac.contains(&digits)
    };
    let vendor = || serde_json::from_str::<String>(member(node.properties.text(), "vendor")?).ok();
    has(&node.label())
        || hosts(node).iter().any(|host| has(host))
        || is_mac && nic::each_port(state, node.id).any(has_mac)
        || vendor().is_some_and(|text| has(&text))
        || (model_and_serial(system_vendor(state, node.id)).iter())
            .any(|text| has(text) || has(&text.replace(' ', "-")))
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
