//! Finds the existing node of each row, and the rows that conflict with a node or with each other.
//!
//! A row belongs to the node with its BMC. Failing that, it belongs to an *unverified* node (one
//! that has never logged in to a BMC) with its name, UUID or MAC address, so that a corrected file
//! can correct the address. A row with a password can also move the verified node of its name.

use super::address::lacks_prefix;
use super::fields::{OF_USERS, differs};
use super::row::{Defaults, Wanted, authority, default_name, protocol_of, target, word};
use super::serial::Serials;
use crate::bulk::Item;
use baton_inventory::{Place, Row};
use baton_model::driver::BmcTarget;
use baton_model::hardware::bmc_target;
use baton_model::hardware::root_device::choice::impossible;
use baton_model::ids::{NodeId, parse_uuid};
use baton_model::nic;
use baton_model::node::keys;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use baton_model::url::Url;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The ports of IPMI, HTTPS and HTTP. On one host, they all belong to one BMC.
const DEFAULT_PORTS: [u16; 3] = [623, 443, 80];

const NO_PREFIX: &str = "IP addresses without a prefix length or netmask get /24, or /64 for IPv6";

/// Maximum number of warnings about the values of rows. Nobody reads more.
const WARNINGS_MAX: usize = 20;

/// A row of the file, and its node.
pub struct Entry {
    /// Where the row is in the file.
    pub place: Place,
    /// The name of the node; for a row that has none, its place.
    pub name: String,
    /// The address of the BMC; empty for a row that has none.
    pub(super) bmc: String,
    pub(super) wanted: Result<Wanted, String>,
    /// The node, if it exists.
    pub(super) node: Option<NodeId>,
    /// Whether that node is verified, and has another BMC address than the row.
    pub(super) moves: bool,
    pub(super) serials: Serials,
}

impl From<Entry> for Item<Entry> {
    fn from(entry: Entry) -> Self {
        Self {
            name: entry.name.as_str().into(),
            place: Some(entry.place.to_string()),
            value: entry,
        }
    }
}

/// Identifies a BMC, whatever the protocol.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Address {
    host: String,
    /// `None` for the default ports.
    port: Option<u16>,
    /// The way to a controller behind the BMC: IPMI bridging, or a Redfish service root of its own.
    route: String,
}

impl Address {
    pub(super) fn of(target: &BmcTarget) -> Option<Self> {
        let (host, port, route) = match target {
            BmcTarget::Ipmi(ipmi) => {
                let hops = ipmi.bridge.iter().flat_map(|bridge| bridge.hops());
                let route = hops.map(|hop| format!("{}:{} ", hop.channel, hop.address));
                (&*ipmi.address, Some(ipmi.port), route.collect())
            }
            BmcTarget::Redfish(redfish) => {
                let (host, port) = Url::split(&redfish.origin).host_and_port();
                let root = redfish.root.trim_end_matches("/redfish/v1/");
                (host, port.and_then(|port| port.parse().ok()), root.into())
            }
            BmcTarget::Fake => return None,
        };
        let ip = host.parse::<IpAddr>();
        Some(Self {
            host: ip.map_or_else(|_| host.to_owned(), |ip| ip.to_canonical().to_string()),
            port: port.filter(|port| !DEFAULT_PORTS.contains(port)),
            route,
        })
    }
}

/// Returns the path of the Redfish system; empty for the only machine of a BMC.
fn system_of(target: &BmcTarget) -> String {
    let path = match target {
        BmcTarget::Redfish(redfish) => redfish.system_id.as_deref(),
        BmcTarget::Ipmi(_) | BmcTarget::Fake => None,
    };
    path.unwrap_or_default().trim_end_matches('/').to_owned()
}

/// Whether the node has passed `manage`, so that its BMC address and credentials have worked.
pub(super) const fn is_verified(node: &NodeRecord) -> bool {
    !matches!(
        node.provision_state,
        ProvisionState::Enroll | ProvisionState::Verifying
    )
}

/// What no two rows may share.
#[derive(PartialEq, Eq, Hash)]
enum Claim {
    Machine(Address, String),
    Node(NodeId),
    Name(String),
    Mac(String),
}

#[derive(Default)]
struct Matcher {
    /// The nodes of each BMC, with their systems.
    nodes: HashMap<Address, Vec<(String, Arc<NodeRecord>)>>,
    claims: HashMap<Claim, Place>,
    /// The verified nodes for which the file has other credentials.
    other_credentials: Vec<String>,
    /// The nodes for which the file has another value of a field in [`OF_USERS`], by the field.
    other_values: BTreeMap<&'static str, Vec<String>>,
    warnings: BTreeSet<String>,
}

/// Returns an entry for each row, and warnings. Takes seconds for a large file.
#[must_use]
pub fn entries(
    state: &ClusterState,
    rows: Vec<Row>,
    defaults: &Defaults,
) -> (Vec<Entry>, Vec<String>) {
    let mut matcher = Matcher::default();
    for node in state.nodes() {
        if let Ok(target) = bmc_target(node)
            && let Some(address) = Address::of(&target)
        {
            let nodes = matcher.nodes.entry(address).or_default();
            nodes.push((system_of(&target), Arc::clone(node)));
        }
    }
    let entries = Serials::of(&rows).into_iter().zip(rows);
    let entries = entries.map(|(serials, row)| matcher.entry(state, row, serials, defaults));
    let entries = entries.collect();
    let kept = &matcher.other_credentials;
    let warning = kept.first().map(|first| {
        format!(
            "the file has other credentials for {} of the enrolled nodes, such as {first}; they keep theirs, \
             unless you run `baton password set FILE`",
            kept.len()
        )
    });
    let others = matcher.other_values.iter().filter_map(|(field, nodes)| {
        let (count, first) = (nodes.len(), nodes.first()?);
        Some(format!(
            "the file has another `{field}` for {count} of the enrolled nodes, such as {first}; they keep theirs"
        ))
    });
    let of_rows = matcher.warnings.iter().take(WARNINGS_MAX).cloned();
    (entries, of_rows.chain(warning).chain(others).collect())
}

impl Matcher {
    fn entry(
        &mut self,
        state: &ClusterState,
        row: Row,
        serials: Serials,
        defaults: &Defaults,
    ) -> Entry {
        let machine = row.machine.as_ref().ok();
        let bmc = machine.and_then(|machine| machine.bmc.as_ref());
        let own = machine.and_then(|machine| machine.name.clone());
        let own = own.or_else(|| bmc.map(default_name));
        let (mut name, mut node) = (own.unwrap_or_else(|| row.place.to_string()), None);
        let bmc = bmc.map(authority).unwrap_or_default();
        let mut moves = false;
        let wanted = row.machine.and_then(|machine| {
            let wanted = Wanted::new(machine, defaults)?;
            let found = self.find(state, &wanted, &row.place)?;
            self.warnings
                .extend(keys::warnings("", wanted.fields.expose()));
            let hints = wanted.field("properties")["root_device"].as_object();
            if let Some(cause) = hints.and_then(impossible) {
                self.warnings.insert(format!("{}: {cause}", row.place));
            }
            if wanted
                .address
                .as_ref()
                .is_some_and(|one| lacks_prefix(found.as_deref(), one))
            {
                self.warnings.insert(NO_PREFIX.to_owned());
            }
            if let Some(found) = found {
                moves = is_verified(&found) && has_other_bmc(&found, &wanted);
                if wanted.name.is_none() && (found.name.is_some() || is_verified(&found)) {
                    name = found.label().into();
                }
                if is_verified(&found) && !moves && has_other_credentials(&found, &wanted) {
                    self.other_credentials.push(name.clone());
                }
                for field in OF_USERS {
                    if differs(state, &found, field, wanted.field(field)) {
                        let nodes = self.other_values.entry(field).or_default();
                        nodes.push(name.clone());
                    }
                }
                node = Some(found.id);
            }
            Ok(wanted)
        });
        Entry {
            place: row.place,
            name,
            bmc,
            wanted,
            node,
            moves,
            serials,
        }
    }

    /// Returns the node of a row, and reserves what the row names against later rows.
    fn find(
        &mut self,
        state: &ClusterState,
        wanted: &Wanted,
        place: &Place,
    ) -> Result<Option<Arc<NodeRecord>>, String> {
        let protocol = wanted.protocols()[0];
        let target = target(protocol, &wanted.info(protocol))?;
        let address = Address::of(&target).ok_or("the row has no BMC address")?;
        let system = system_of(&target);
        let by_bmc = self.by_bmc(&address, &system)?;
        let default = default_name(&wanted.bmc);
        let own = by_bmc.as_ref().and_then(|node| node.name.as_deref());
        let wanted_name = wanted.name.as_deref().or(own).unwrap_or(&default);

        let mut claims = vec![
            ("BMC", Claim::Machine(address, system)),
            ("name", Claim::Name(wanted_name.to_owned())),
        ];
        let macs = wanted.macs();
        claims.extend(macs.map(|mac| ("MAC address", Claim::Mac(mac.to_owned()))));
        self.check_unclaimed(&claims)?;

        let uuid = wanted.field("uuid").as_str().and_then(parse_uuid);
        let mut named = vec![
            ("name", state.node_by_name(wanted_name)),
            ("UUID", uuid.and_then(|uuid| state.node(NodeId(uuid)))),
        ];
        named.extend(
            wanted
                .macs()
                .map(|mac| ("MAC address", nic::node_of(state, mac))),
        );
        let mut others = named.iter().filter_map(|(_, node)| *node);
        let node = by_bmc.as_ref();
        let node = node.or_else(|| others.find(|node| !is_verified(node)));
        let namesake = named[0].1.filter(|one| {
            wanted.name.is_some() && one.system_uuid().is_some() && has_other_bmc(one, wanted)
        });
        let can_move = node.is_none() && namesake.is_some();
        let node = node.or(namesake.filter(|_| wanted.password.is_some()));
        for (what, other) in named {
            if let Some(other) = other.filter(|other| node.is_none_or(|own| own.id != other.id)) {
                let other = other.label();
                let advice = match can_move && node.is_none() {
                    true => "; to move it to this address, give the row its password",
                    false => "",
                };
                return Err(format!(
                    "the {what} belongs to node {other}, which has another BMC{advice}"
                ));
            }
        }
        if let Some(node) = node {
            let own = node.name.as_deref();
            if let Some(own) = own.filter(|own| ![wanted_name, &*default].contains(own))
                && is_verified(node)
            {
                return Err(format!(
                    "the BMC is already enrolled as node {own}; correct the row, or rename the node with `baton edit {own} --name`"
                ));
            }
            claims.push(("node", Claim::Node(node.id)));
            self.check_unclaimed(&claims)?;
        }
        let claims = claims.into_iter().map(|(_, claim)| (claim, place.clone()));
        self.claims.extend(claims);
        Ok(node.cloned())
    }

    fn check_unclaimed(&self, claims: &[(&str, Claim)]) -> Result<(), String> {
        let mut claims = claims.iter();
        match claims.find_map(|(what, claim)| Some((what, self.claims.get(claim)?))) {
            Some((what, first)) => Err(format!("the row has the same {what} as {first}")),
            None => Ok(()),
        }
    }

    fn by_bmc(&self, address: &Address, system: &str) -> Result<Option<Arc<NodeRecord>>, String> {
        let nodes = self.nodes.get(address).map_or(&[][..], Vec::as_slice);
        // Of several nodes of one machine, the oldest verified one controls it.
        let same = nodes.iter().filter(|(own, _)| own == system);
        let same = same.min_by_key(|(_, node)| (!is_verified(node), node.serial));
        let found = match nodes {
            _ if same.is_some() => same,
            [_, _, ..] if system.is_empty() => {
                let systems: Vec<&str> = nodes.iter().map(|(own, _)| own.as_str()).collect();
                return Err(format!(
                    "the BMC has several systems; give the row one of these system ids: {}",
                    systems.join(", ")
                ));
            }
            _ if system.is_empty() => nodes.first(),
            // A node without a system id is verified only if its BMC has one system. Otherwise
            // the first row with a system id gets that node, and the others get new ones.
            _ => nodes.iter().find(|(own, node)| {
                let is_free = !self.claims.contains_key(&Claim::Node(node.id));
                own.is_empty() && (is_verified(node) || is_free)
            }),
        };
        Ok(found.map(|(_, node)| Arc::clone(node)))
    }
}

/// Whether a row names another BMC than the node has.
fn has_other_bmc(node: &NodeRecord, wanted: &Wanted) -> bool {
    let other = |own: BmcTarget| {
        let protocol = protocol_of(&own)?;
        let mut info = node.driver_info.to_map();
        info.retain(|key, _| key != "ipmi_port");
        info.extend(wanted.info(protocol));
        Some(Address::of(&own) != Address::of(&target(protocol, &info).ok()?))
    };
    bmc_target(node).ok().and_then(other) == Some(true)
}

/// Whether the row has a user name or a password that the node does not use.
pub(super) fn has_other_credentials(node: &NodeRecord, wanted: &Wanted) -> bool {
    let Some(protocol) = bmc_target(node).ok().as_ref().and_then(protocol_of) else {
        return false;
    };
    let info = node.driver_info.to_map();
    let password = wanted.password.as_ref().map(|password| password.expose());
    [
        ("username", wanted.username.as_ref()),
        ("password", password),
    ]
    .into_iter()
    .any(|(key, text)| {
        let stored = info.get(&format!("{}_{key}", word(protocol)));
        text.is_some_and(|text| stored.is_none_or(|stored| stored != text))
    })
}
