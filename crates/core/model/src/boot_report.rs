//! Reports on a machine that boots the deploy agent. The machine's requests can arrive at any
//! conductor, which passes on what it has seen to the conductor of the node.
//!
//! A report is never written to the Raft log, because such requests need no login.

use crate::authority::authors::project_controls_inspection;
use crate::env::Clock;
use crate::hardware::PowerDriver;
use crate::ids::{NodeId, RequestId, Revision};
use crate::inspection::report::is_inspecting;
use crate::machine::SystemUuid;
use crate::node::edit::Refused;
use crate::node::ramdisk::{BootMethod, Ramdisk, boots_iso};
use crate::node::record::NodeRecord;
use crate::port::BoxFuture;
use crate::port::node::{NodeGateway, NodeRequest};
use crate::state::ClusterState;
use crate::throttle::Throttle;
use crate::timeline::{Entry, EntryKind};
use std::sync::Arc;
use std::time::Duration;

/// A repeated report is sent once in this time. Agents retry every few seconds.
const REPEAT_AFTER: Duration = Duration::from_secs(5);
/// Maximum number of reports in that time: a few for each of [`RECIPIENTS_MAX`] nodes.
const REPORTS_MAX: usize = 5000;
/// Maximum number of nodes that learn of one unknown machine. Sites boot a few racks at a time.
const RECIPIENTS_MAX: usize = 1000;

/// Why a boot does not proceed.
pub struct BootReport {
    /// The kind of problem.
    pub kind: EntryKind,
    /// What happened. It quotes nothing of a request but addresses that were parsed.
    pub details: String,
    /// What to check.
    pub advice: &'static str,
}

impl BootReport {
    /// Returns the report as an entry of the timeline.
    #[must_use]
    pub fn entry(&self) -> Entry {
        let subject = match self.kind {
            EntryKind::NotServed => "baton could not serve a boot file",
            EntryKind::UnknownMachine => "an unknown machine requested a boot script",
            EntryKind::UnexpectedMachine => "baton refused a machine without a port",
            EntryKind::ExpectedMachine => "the machine fetched the iPXE script",
            EntryKind::UnknownAgent => "baton refused the deploy agent of an unknown machine",
            _ => "baton refused the deploy agent",
        };
        let details = format!("{}. {}", self.details, self.advice);
        Entry::new(self.kind, subject, details)
    }
}

/// Sends reports to the conductors of nodes, at a limited rate.
pub struct BootReporter {
    nodes: Arc<dyn NodeGateway>,
    clock: Arc<dyn Clock>,
    /// The revision is part of the key, so that a new boot is not throttled by the previous one.
    sent: Throttle<(NodeId, Revision, &'static str)>,
}

impl BootReporter {
    /// Creates a reporter.
    #[must_use]
    pub fn new(nodes: Arc<dyn NodeGateway>, clock: Arc<dyn Clock>) -> Self {
        let sent = Throttle::new(REPEAT_AFTER, REPORTS_MAX);
        Self { nodes, clock, sent }
    }

    /// Returns the future that sends the report; `None` if the report is throttled.
    #[must_use]
    pub fn send(&self, node: &NodeRecord, report: &BootReport) -> Option<BoxFuture<'static, ()>> {
        let key = (node.id, node.revision, report.advice);
        self.sent.admits(self.clock.now(), key).then_some(())?;
        let (nodes, node) = (Arc::clone(&self.nodes), node.id);
        let request = NodeRequest::Observed(report.entry());
        Some(Box::pin(async move {
            // A report that gets lost is sent again when the machine retries.
            drop(nodes.request(node, RequestId("boot".into()), request).await);
        }))
    }

    /// Like [`Self::send`], for the booting nodes that an unknown machine `can_be`.
    #[must_use]
    pub fn broadcast(
        &self,
        state: &ClusterState,
        report: &BootReport,
        can_be: impl Fn(&NodeRecord) -> bool,
    ) -> Vec<BoxFuture<'static, ()>> {
        let nodes = state.expecting_agents();
        let nodes = nodes.filter(|node| Ramdisk::is_booting(node) && can_be(node));
        // A report ends in `last_error`, where a project must not learn of other machines.
        let nodes = nodes.filter(|node| node.owner.is_none() && node.lessee.is_none());
        let nodes = nodes.take(RECIPIENTS_MAX);
        nodes.filter_map(|node| self.send(node, report)).collect()
    }
}

/// Whether the node is inspected over the network and has no port. Its machine is then unknown to
/// baton until the agent reports the address of its BMC. Meanwhile other unknown machines can get
/// the ramdisk, so a project must not be able to cause this.
#[must_use]
pub fn is_found_by_bmc(state: &ClusterState, node: &NodeRecord) -> bool {
    is_inspecting(node)
        && BootMethod::of(node) == Some(BootMethod::Network)
        && !has_port(state, node)
        && !project_controls_inspection(node)
}

/// Returns the nodes without ports whose machines are booting now.
pub fn booting_without_ports(state: &ClusterState) -> impl Iterator<Item = &Arc<NodeRecord>> {
    let nodes = state.expecting_agents();
    nodes.filter(|node| Ramdisk::is_booting(node) && is_found_by_bmc(state, node))
}

/// Returns the UUID that an unknown machine needs to get the ramdisk for this node without ports;
/// `None` if each machine gets it. IPMI BMCs disagree on the order of a UUID's bytes.
#[must_use]
pub fn expected_uuid(node: &NodeRecord) -> Option<SystemUuid> {
    let uuid = node.system_uuid().filter(|uuid| !uuid.is_placeholder())?;
    let serves_any = Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.serves_any_machine());
    (PowerDriver::of(node) == PowerDriver::Redfish && !serves_any).then_some(uuid)
}

/// Whether the node has a port that identifies its machine.
#[must_use]
pub fn has_port(state: &ClusterState, node: &NodeRecord) -> bool {
    crate::nic::each_port(state, node.id).next().is_some()
}

/// Checks a node before any work but an inspection boots the ramdisk. A machine that boots from the
/// network gets the ramdisk by its MAC address.
///
/// # Errors
/// The work would stop the machine's system, and then wait for an agent that never comes.
pub fn check_port(state: &ClusterState, node: &NodeRecord) -> Result<(), Refused> {
    let needs_port = BootMethod::of(node) == Some(BootMethod::Network)
        && PowerDriver::of(node).has_bmc()
        && Ramdisk::of(node).is_none_or(|ramdisk| ramdisk.url.is_none());
    if !needs_port || has_port(state, node) {
        return Ok(());
    }
    let text = format!(
        "Node {} has no port, so its machine cannot boot the ramdisk from the network. Create a \
         port, or add the MAC address to its row and run `baton enroll` again.",
        node.id
    );
    Err(Refused::new(400, text))
}

/// Whether the agent must be told the UUID of its node outside an inspection too: it boots from a
/// medium of its own, and a lookup by its MAC addresses would find no port.
#[must_use]
pub fn is_found_by_medium(state: &ClusterState, node: &NodeRecord) -> bool {
    boots_iso(node) && Ramdisk::of(node).is_some() && !has_port(state, node)
}

/// Lists the first MAC addresses of a request. Anything that is no MAC address is left out.
#[must_use]
pub fn list_macs(macs: &[impl AsRef<str>]) -> String {
    let valid = macs.iter().map(AsRef::as_ref);
    let mut shown: Vec<&str> = Vec::new();
    // Four addresses identify a machine, and fit into a line.
    for mac in valid.filter(|mac| crate::machine::is_mac(mac)) {
        if shown.len() < 4 && !shown.contains(&mac) {
            shown.push(mac);
        }
    }
    if shown.is_empty() {
        return "no MAC address".to_owned();
    }
    format!("MAC {}", shown.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mac_addresses_are_quoted() {
        let mac = "52:54:00:00:00:01";
        let forged = "\u{1b}[2J\nERROR: a:b:c:";
        assert_eq!(list_macs(&[forged]), "no MAC address");
        assert_eq!(list_macs(&[mac, forged, mac]), format!("MAC {mac}"));
    }
}
