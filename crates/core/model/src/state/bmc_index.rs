//! The indexes that find nodes by their BMC.

use super::ClusterState;
use crate::endpoint::{BlockPrefix, BmcKey, Endpoint, MachineKey};
use crate::hardware::bmc_target;
use crate::ids::NodeId;
use crate::machine::SystemUuid;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::shared_map::SharedSet;
use std::sync::Arc;
use uuid::Uuid;

#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(super) struct BmcIndex(SharedSet<(Key, NodeId)>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Key {
    Machine(MachineKey),
    /// Only for nodes that record refused logins or a previous password.
    Logins(BmcKey),
    /// The address or the name, as `driver_info` has it.
    Host(Box<str>),
    SystemUuid(Uuid),
}

impl Key {
    /// Returns only a learned UUID if `driver_info` is invalid.
    fn of(node: &NodeRecord) -> Vec<(Self, NodeId)> {
        let Ok(target) = bmc_target(node) else {
            return Vec::from_iter(
                node.identity
                    .map(|uuid| (Self::SystemUuid(uuid.canonical()), node.id)),
            );
        };
        let bmc = || Endpoint::of(node.id, &target, BlockPrefix::default()).bmc;
        let all = [
            MachineKey::of(node.id, &target).map(Self::Machine),
            node.logins.as_ref().map(|_| Self::Logins(bmc())),
            target.host().map(|host| Self::Host(host.into())),
            (target.system_uuid().or(node.identity)).map(|uuid| Self::SystemUuid(uuid.canonical())),
        ];
        all.into_iter()
            .flatten()
            .map(|key| (key, node.id))
            .collect()
    }
}

impl BmcIndex {
    /// Notes that a node was created, changed or deleted.
    pub(super) fn replace(&mut self, old: Option<&NodeRecord>, new: Option<&NodeRecord>) {
        // Finding the keys means parsing `driver_info`, which most changes do not need.
        if let Some((old, new)) = old.zip(new)
            && old.driver_info == new.driver_info
            && old.interfaces.power == new.interfaces.power
            && old.identity == new.identity
            && old.logins.is_some() == new.logins.is_some()
        {
            return;
        }
        for entry in old.into_iter().flat_map(Key::of) {
            self.0.remove(&entry);
        }
        for entry in new.into_iter().flat_map(Key::of) {
            self.0.insert(entry, ());
        }
    }

    fn get(&self, key: Key) -> impl Iterator<Item = NodeId> + Clone {
        let range = (key.clone(), NodeId(Uuid::nil()))..=(key, NodeId(Uuid::max()));
        self.0.range(range).map(|((_, id), ())| *id)
    }
}

impl ClusterState {
    /// Returns the *rival* of `node`: another node that names the same `machine` and controls it.
    /// If several nodes name one machine, nodes that have passed verification take precedence, and
    /// among equals the oldest node controls it. A node with a rival must leave the machine alone,
    /// or the two would fight over its power.
    #[must_use]
    pub fn rival(&self, machine: MachineKey, node: NodeId) -> Option<&Arc<NodeRecord>> {
        let mut naming = self.bmcs.get(Key::Machine(machine));
        let claimants = naming.clone();
        // A fast path without record lookups: this function runs for every read of a BMC, and
        // usually no other node names the machine.
        if naming.next() == Some(node) && naming.next().is_none() {
            return None;
        }
        let rightful = claimants
            .filter_map(|id| self.nodes.get(&id))
            .min_by_key(|claimant| {
                let state = claimant.provision_state;
                let unsure = matches!(
                    state,
                    ProvisionState::Verifying
                        | ProvisionState::Adopting
                        | ProvisionState::AdoptFailed
                );
                let standing = if state == ProvisionState::Enroll {
                    2
                } else {
                    u8::from(unsure)
                };
                (standing, claimant.serial)
            });
        rightful.filter(|other| other.id != node)
    }

    /// Unlike [`NodeRecord::system_uuid`], this parses nothing, so it can run for every read.
    pub(crate) fn has_system_uuid(&self, node: NodeId, uuid: SystemUuid) -> bool {
        self.bmcs
            .0
            .get(&(Key::SystemUuid(uuid.canonical()), node))
            .is_some()
    }

    /// Returns the node of this machine. A UUID that several nodes have identifies none.
    #[must_use]
    pub fn node_by_system_uuid(&self, uuid: SystemUuid) -> Option<&Arc<NodeRecord>> {
        let mut nodes = self.bmcs.get(Key::SystemUuid(uuid.canonical()));
        self.node(nodes.next().filter(|_| nodes.next().is_none())?)
    }

    /// Returns the only node besides `node` that has this UUID, unless that is a placeholder.
    #[must_use]
    pub fn other_with_system_uuid(
        &self,
        node: NodeId,
        uuid: SystemUuid,
    ) -> Option<&Arc<NodeRecord>> {
        let all = self.bmcs.get(Key::SystemUuid(uuid.canonical()));
        let mut others = all.filter(|other| *other != node);
        self.node(
            others
                .next()
                .filter(|_| others.next().is_none() && !uuid.is_placeholder())?,
        )
    }

    /// The nodes of this BMC that have refused logins or a previous password.
    pub fn with_logins(&self, bmc: BmcKey) -> impl Iterator<Item = &Arc<NodeRecord>> {
        self.bmcs
            .get(Key::Logins(bmc))
            .filter_map(|id| self.node(id))
    }

    /// The nodes whose BMC has this address or name, with any port and protocol.
    pub fn with_bmc_host(&self, host: &str) -> impl Iterator<Item = &Arc<NodeRecord>> + use<'_> {
        self.bmcs
            .get(Key::Host(host.into()))
            .filter_map(|id| self.node(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hardware::PowerInterface;
    use crate::ids::WallMs;
    use crate::json::Json;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_hosts_follow_every_change(changes in prop::collection::vec((0..4_u64, 0..3, 0..4_usize), 0..30)) {
            let mut state = ClusterState::default();
            let mut hosts = [const { None }; 4];
            for (serial, number, protocol) in changes {
                let id = NodeId(Uuid::from_u128(serial.into()));
                let mut node = NodeRecord::new(id, "fake-hardware".into(), WallMs(0));
                let names = [format!("10.0.0.{number}"), format!("10.0.0.1{number}")];
                let [ipmi, redfish] = &names;
                let info = format!(r#"{{"ipmi_address":"{ipmi}","redfish_address":"https://{redfish}:8443"}}"#);
                (node.serial, node.driver_info) = (serial, Json::parse(&info).unwrap());
                hosts[usize::try_from(serial).unwrap()] = names.get(protocol).cloned();
                match [PowerInterface::Ipmitool, PowerInterface::Redfish, PowerInterface::Fake].get(protocol) {
                    Some(power) => {
                        node.interfaces.power = power.clone();
                        state.put_node(Arc::new(node));
                    }
                    None => state.remove_node(id),
                }
            }
            for host in [0, 1, 2, 10, 11, 12].map(|number| format!("10.0.0.{number}")) {
                let wanted = (0..).zip(&hosts).filter(|(_, one)| one.as_ref() == Some(&host));
                let found = state.with_bmc_host(&host).map(|node| node.serial);
                prop_assert!(found.eq(wanted.map(|(serial, _)| serial)));
            }
        }
    }
}
