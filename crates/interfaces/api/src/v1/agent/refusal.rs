//! Tells operators why a request of a deploy agent was refused. The response does not say it,
//! because anybody can call, and the agent would show it only on its machine's console.

use crate::cluster::Cluster;
use crate::http::origin::Origin;
use baton_model::boot_report::{BootReport, is_found_by_bmc, list_macs};
use baton_model::inspection::report::is_inspecting;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::text::one_line;
use baton_model::timeline::EntryKind;
use std::net::IpAddr;
use std::sync::Arc;

/// Maximum length of a quoted error. baton's own texts fit.
pub(super) const ERROR_CHARS_MAX: usize = 200;

/// Why an agent is refused.
pub(super) enum Reason {
    /// No port has one of these MAC addresses.
    UnknownMacs(Vec<String>),
    /// Neither these MAC addresses nor this address of a BMC belong to an inspected node.
    UnknownBmc(Vec<String>, Option<IpAddr>),
    /// No node has the UUID in the request.
    UnknownNode,
    /// These MAC addresses belong to ports of several nodes.
    SharedMacs(Vec<String>),
    /// Several nodes have the BMC of the machine with these MAC addresses.
    SharedBmc(Vec<String>, IpAddr),
    NotExpected(ProvisionState),
    ForeignNetwork,
    TokenTaken,
    WrongToken,
    TooOld,
    NoTls,
    Malformed,
    /// The error text for an agent that has sent the right token.
    Other(String),
}

impl Reason {
    /// Returns what happened and what to check.
    fn explain(&self, peer: &str) -> (String, &'static str) {
        match self {
            Self::UnknownMacs(macs) => (
                format!("{peer} has {}, of no port", list_macs(macs)),
                "If it is this node's machine, correct the node's ports",
            ),
            Self::UnknownBmc(macs, Some(bmc)) => (
                format!(
                    "{peer} has {} and the BMC address {bmc}, which match no inspected node",
                    list_macs(macs)
                ),
                "If it is this node's machine, correct the address with `baton edit --bmc`, or create its port with `baton enroll`",
            ),
            Self::UnknownBmc(macs, None) => (
                format!("{peer} has {} and finds no BMC address", list_macs(macs)),
                "If it is this node's machine, create its port",
            ),
            Self::UnknownNode => (
                format!("{peer} names a node that does not exist"),
                "Switch off the machine of a deleted node",
            ),
            Self::SharedMacs(macs) => (
                format!("{peer} has {}, of several nodes", list_macs(macs)),
                "Delete the ports that do not belong to their node's machine",
            ),
            Self::SharedBmc(macs, bmc) => (
                format!(
                    "{peer} has {} and the BMC address {bmc}, which several nodes share",
                    list_macs(macs)
                ),
                "baton cannot tell their machines apart: create a port for each of them",
            ),
            Self::NotExpected(state) => (
                format!("the node expects none in the state {state}"),
                "If the machine boots too slowly, raise the timeout of the operation in [conductor]",
            ),
            Self::ForeignNetwork => (
                format!("{peer} is not in a network of agents"),
                "Add its network to `agent_networks` in [deploy] and reload",
            ),
            Self::TokenTaken => (
                format!("{peer} got no token, because an earlier lookup took it"),
                "Check whether the agent restarts, or another host looks the node up",
            ),
            Self::WrongToken => (
                format!("{peer} sent a wrong token"),
                "Check whether the machine runs the ramdisk of an earlier boot, or one that baton did not give it",
            ),
            Self::TooOld => (
                format!("the agent at {peer} is too old"),
                "Use a current ramdisk of ironic-python-agent",
            ),
            Self::NoTls => (
                format!("TLS is required, and the agent at {peer} offers none"),
                "Use a ramdisk whose agent has TLS, or set `require_tls = false` in [agent]",
            ),
            Self::Malformed => (
                format!("the request of {peer} is malformed or too large"),
                "Check the agent's version, and its log on the machine's console",
            ),
            Self::Other(error) => (
                format!("{peer} got `{}`", one_line(error, ERROR_CHARS_MAX)),
                "Check the agent's log on the machine's console",
            ),
        }
    }
}

/// A refused request.
pub(super) struct Refusal {
    /// The nodes that it is about; empty for an unknown machine.
    pub(super) nodes: Vec<Arc<NodeRecord>>,
    pub(super) reason: Reason,
}

impl Refusal {
    pub(super) fn of(node: &Arc<NodeRecord>, reason: Reason) -> Self {
        let nodes = vec![Arc::clone(node)];
        Self { nodes, reason }
    }

    pub(super) const fn unknown(reason: Reason) -> Self {
        let nodes = Vec::new();
        Self { nodes, reason }
    }

    /// Tells the conductors of the nodes, which log it. An unknown machine is logged here, and
    /// shown to the nodes that it can belong to. Nothing is awaited, so the time of the response
    /// does not reveal whether a node exists.
    pub(super) fn report(self, cluster: &Cluster, origin: Origin) {
        let (details, advice) = self.reason.explain(&origin.peer());
        let is_known = !self.nodes.is_empty();
        let report = BootReport {
            kind: match self.reason {
                _ if !is_known => EntryKind::UnknownAgent,
                Reason::WrongToken => EntryKind::WrongToken,
                _ => EntryKind::AgentRefused,
            },
            details,
            advice,
        };
        let reporter = &cluster.boot_reporter;
        let sends = if is_known {
            let nodes = self.nodes.iter();
            nodes
                .filter_map(|node| reporter.send(node, &report))
                .collect()
        } else {
            cluster.warn_once(report.entry().text().to_owned());
            let state = cluster.state();
            reporter.broadcast(&state, &report, |node| match self.reason {
                // The inventory before this lookup has told more.
                Reason::UnknownMacs(_) => !is_found_by_bmc(&state, node),
                Reason::UnknownNode => false,
                _ => is_inspecting(node),
            })
        };
        for send in sends {
            tokio::spawn(send);
        }
    }
}
