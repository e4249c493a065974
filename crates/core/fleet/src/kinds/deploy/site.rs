//! Compares the machines of a deployment with the whole site. Equal values give a warning: separate
//! networks can have the same addresses, and a machine can replace a dead one.
//!
//! | what | in which spelling | where it is compared |
//! |---|---|---|
//! | name | any letter case | selectors; here as a host name |
//! | BMC | any address, name or protocol | `ClusterState::rival` and `twin_of`, at each call |
//! | system UUID | both byte orders | `ClusterState::identify`; here for nodes that share one |
//! | MAC address | any case and separator | the index of ports; here with inventories and conductors |
//! | static address | any notation | here, with nodes, BMCs and conductors |

use super::finding::Finding;
use super::first_boot::host_name_of;
use super::network::Network;
use crate::kind::Failure;
use baton_model::ids::NodeId;
use baton_model::nic;
use baton_model::node::record::NodeRecord;
use baton_model::port::cluster::{ClusterReport, HostFacts};
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The hosts of the conductors.
#[derive(Default)]
pub struct ConductorHosts(Vec<(Box<str>, HostFacts)>);

impl ConductorHosts {
    /// Returns what the members of the cluster have reported.
    #[must_use]
    pub fn of(report: &ClusterReport) -> Self {
        let hosts = report.members.iter().map(|member| {
            let facts = member.health.as_ref().and_then(|one| one.host.clone());
            let mut facts = facts.unwrap_or_default();
            let address = member.address.parse::<SocketAddr>();
            facts.addresses.extend(address.map(|address| address.ip()));
            (member.host.clone(), facts)
        });
        Self(hosts.collect())
    }

    /// Returns the name of the conductor that runs on the machine of `node`.
    #[must_use]
    pub fn on(&self, state: &ClusterState, node: &NodeRecord) -> Option<&str> {
        let is_own = |mac: &[u8; 6]| {
            nic::node_of(state, &text_of(*mac)).is_some_and(|owner| owner.id == node.id)
        };
        let found = self
            .0
            .iter()
            .find(|(_, facts)| facts.macs.iter().any(is_own));
        found.map(|(name, _)| &**name)
    }

    /// Returns the nodes on whose machines conductors run, with the names of these. `cards` has the
    /// MAC addresses that BMCs have listed. An address counts only if one machine has it.
    #[must_use]
    pub fn among(
        &self,
        state: &ClusterState,
        cards: &BTreeMap<NodeId, Vec<Box<str>>>,
    ) -> BTreeMap<NodeId, Box<str>> {
        let found = self.mac_addresses().into_iter().filter_map(|(mac, name)| {
            let mut listing = cards.iter().filter(|(_, all)| all.contains(&mac));
            let (node, _) = listing.next()?;
            let is_shared = listing.next().is_some() || nic::node_of(state, &mac).is_some();
            (!is_shared).then_some((*node, name))
        });
        found.collect()
    }

    /// Returns the MAC addresses of all hosts, each with the name of its conductor.
    #[must_use]
    pub fn mac_addresses(&self) -> Vec<(Box<str>, Box<str>)> {
        let of_host = |(name, facts): &(Box<str>, HostFacts)| {
            Vec::from_iter((facts.macs.iter()).map(|mac| (text_of(*mac).into(), name.clone())))
        };
        self.0.iter().flat_map(of_host).collect()
    }

    fn with(&self, ip: IpAddr) -> Option<&str> {
        let found = self
            .0
            .iter()
            .find(|(_, facts)| facts.addresses.contains(&ip));
        found.map(|(name, _)| &**name)
    }
}

/// Leaves a machine alone whose inspection has shown that it is the host of a conductor.
pub(super) fn check_host(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Deployment,
) -> Result<(), Failure> {
    let is_own = |mac: &str| nic::node_of(state, mac).is_some_and(|owner| owner.id == node.id);
    let found = wanted.spared_hosts.iter().find(|(mac, _)| is_own(mac));
    found.map_or(Ok(()), |(_, conductor)| {
        Err(Failure::skipped(format!(
            "it is the host of the conductor {conductor}, and is left out unless you name it alone. Its inspection has stopped that conductor; `baton power reboot NAME` starts it"
        )))
    })
}

fn text_of(mac: [u8; 6]) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

/// Who else has what the selected machines get.
pub(super) struct Site<'a> {
    state: &'a ClusterState,
    conductors: &'a ConductorHosts,
    /// The addresses that the selected nodes get from a network file.
    from_file: &'a HashMap<NodeId, Vec<IpAddr>>,
    addresses: HashMap<IpAddr, Vec<&'a NodeRecord>>,
    host_names: HashMap<String, Vec<&'a NodeRecord>>,
}

impl<'a> Site<'a> {
    /// Reads all nodes once.
    pub(super) fn new(
        state: &'a ClusterState,
        conductors: &'a ConductorHosts,
        from_file: &'a HashMap<NodeId, Vec<IpAddr>>,
    ) -> Self {
        let mut site = Self {
            state,
            conductors,
            from_file,
            addresses: HashMap::new(),
            host_names: HashMap::new(),
        };
        for node in state.nodes() {
            let reported = node.deployed_system().and_then(|system| system.started);
            let reported = reported.map(|started| started.address);
            let planned = site.planned(node).into_iter();
            for ip in planned
                .chain(file_addresses(node).iter().copied())
                .chain(reported)
            {
                site.addresses.entry(ip).or_default().push(node);
            }
            site.host_names
                .entry(host_name_of(node))
                .or_default()
                .push(node);
        }
        site
    }

    fn planned(&self, node: &NodeRecord) -> Vec<IpAddr> {
        let from_file = self.from_file.get(&node.id).cloned();
        from_file.unwrap_or_else(|| Network::addresses(node, None))
    }

    pub(super) fn findings(&self, node: &NodeRecord) -> Vec<Finding> {
        let addresses = self.planned(node).into_iter();
        let mut all: Vec<Finding> = addresses.filter_map(|ip| self.conflict(node, ip)).collect();
        let namesakes = self
            .host_names
            .get(&host_name_of(node))
            .into_iter()
            .flatten();
        all.extend(
            namesakes
                .filter(|other| other.id != node.id)
                .take(1)
                .map(|other| {
                    Finding::doubt("it gets the same host name as another node").with(other.label())
                }),
        );
        all.extend(self.conductors.on(self.state, node).map(|name| {
            Finding::doubt("it is the host of a conductor, which the deployment erases").with(name)
        }));
        all.extend(self.twin(node).or_else(|| self.foreign_card(node)));
        all
    }

    fn conflict(&self, node: &NodeRecord, ip: IpAddr) -> Option<Finding> {
        // A conductor's host that is installed again keeps its address.
        let own = self.conductors.on(self.state, node);
        if let Some(name) = self.conductors.with(ip).filter(|name| own != Some(name)) {
            return Some(Finding::doubt("its static address is that of a conductor").with(name));
        }
        if let Some(other) = self.state.with_bmc_host(&ip.to_string()).next() {
            let cause = "its static address is that of the BMC of a node";
            return Some(Finding::doubt(cause).with(other.label()));
        }
        let mut others = self.addresses.get(&ip)?.iter();
        let other = others.find(|other| other.id != node.id)?;
        Some(Finding::doubt("another node has its static address").with(other.label()))
    }

    fn twin(&self, node: &NodeRecord) -> Option<Finding> {
        let other = self
            .state
            .other_with_system_uuid(node.id, node.system_uuid()?)?;
        Some(Finding::doubt("another node has the same system UUID").with(other.label()))
    }

    fn foreign_card(&self, node: &NodeRecord) -> Option<Finding> {
        let mut cards = nic::inspected_macs(self.state, node.id).into_iter();
        let other = cards
            .find_map(|mac| nic::node_of(self.state, &mac).filter(|other| other.id != node.id))?;
        let cause = "its machine has a network card that is a port of another node";
        Some(Finding::doubt(cause).with(other.label()))
    }
}

/// Returns the nodes whose reported address another machine has reported later. An address from
/// DHCP can pass to another machine, and a static one cannot.
#[must_use]
pub fn outdated_reports(state: &ClusterState) -> HashSet<NodeId> {
    let report = |node: &NodeRecord| node.deployed_system()?.started;
    let mut latest = HashMap::new();
    for started in state.nodes().filter_map(|node| report(node)) {
        let at = latest.entry(started.address).or_insert(started.at);
        *at = started.at.max(*at);
    }
    let is_outdated = |node: &&Arc<NodeRecord>| {
        report(node)
            .is_some_and(|own| own.at < latest[&own.address] && !is_static(node, own.address))
    };
    state
        .nodes()
        .filter(is_outdated)
        .map(|node| node.id)
        .collect()
}

fn is_static(node: &NodeRecord, address: IpAddr) -> bool {
    file_addresses(node).contains(&address) || Network::addresses(node, None).contains(&address)
}

/// Returns the addresses that a network file has given the present system.
pub(super) fn file_addresses(node: &NodeRecord) -> &[IpAddr] {
    node.deployed_system()
        .map_or(&[], |system| &system.network.addresses)
}
