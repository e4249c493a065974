//! The *identity* of a node's machine: its system UUID (ADR 70). DHCP can give the address of a BMC
//! to another one, so each read of the power state is compared with it.

use super::record::NodeRecord;
use crate::driver::BmcTarget;
use crate::hardware::bmc_target;
use crate::ids::NodeId;
use crate::machine::{BmcError, Inventory, PowerRead, SystemUuid};
use crate::port::machine::Machines;
use crate::state::ClusterState;
use std::net::IpAddr;

/// Whose machine a BMC belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Identity {
    /// That of the node.
    Own(SystemUuid),
    /// The node has had no UUID so far.
    First(SystemUuid),
    /// It has a new mainboard, or baton does not manage it.
    InDoubt(SystemUuid),
    /// That of another node, or not the one that `driver_info` demands.
    /// `None` if such a BMC now reports no UUID.
    Other(Option<SystemUuid>),
    /// This other node has the machine already, under another address of its BMC.
    Twin(NodeId, SystemUuid),
}

impl NodeRecord {
    /// Returns the UUID in `driver_info`, which only a user changes.
    #[must_use]
    pub fn configured_uuid(&self) -> Option<SystemUuid> {
        bmc_target(self).ok()?.system_uuid()
    }

    /// Returns the UUID of the node's machine, if it is known.
    #[must_use]
    pub fn system_uuid(&self) -> Option<SystemUuid> {
        self.configured_uuid().or(self.identity)
    }

    /// Whether baton has learned enough to tell the node's machine from that of another node.
    pub(crate) const fn checks_identity(&self) -> bool {
        self.identity.is_some() || self.has_new_address
    }

    /// Returns the error for a BMC that reports `found` in place of [`Self::system_uuid`].
    #[must_use]
    pub fn other_machine_error(&self, found: Option<SystemUuid>) -> BmcError {
        let found = found.map_or_else(|| "0".into(), |uuid| uuid.to_string().into());
        let target = bmc_target(self).ok();
        let bmc = target.as_ref().and_then(|target| target.host());
        let bmc = bmc.unwrap_or_default().into();
        let remedy = match target.filter(|target| target.system_uuid().is_some()) {
            Some(target) => {
                format!("remove `{}` from driver_info", target.system_uuid_key()).into()
            }
            None => "run `baton lift identity NAME`".into(),
        };
        BmcError::OtherMachine { bmc, found, remedy }
    }

    /// Returns the error for [`Identity::Twin`].
    #[must_use]
    pub fn twin_error(&self, other: NodeId, found: SystemUuid) -> BmcError {
        let target = bmc_target(self).unwrap_or(BmcTarget::Fake);
        let key = target.system_uuid_key();
        BmcError::Misconfigured {
            bmc: target.host().unwrap_or_default().into(),
            reason: format!(
                "its machine already belongs to node {other}, and two nodes cannot control one machine. Remove this \
                 node; or, if two machines have the UUID {found}, set `{key}` in its driver_info to that"
            )
            .into(),
        }
    }

    /// Whether the two nodes can name one machine, as far as their records show. Boards can share a
    /// UUID, so it takes a second fact to tell.
    #[must_use]
    pub fn may_be_machine_of(&self, other: &Self) -> bool {
        let (Ok(own), Ok(theirs)) = (bmc_target(self), bmc_target(other)) else {
            return false;
        };
        let is_one_system = match (&own, &theirs) {
            (BmcTarget::Ipmi(one), BmcTarget::Ipmi(two)) => one.bridge == two.bridge,
            (BmcTarget::Redfish(one), BmcTarget::Redfish(two)) => {
                let systems = one.system_id.as_deref().zip(two.system_id.as_deref());
                one.root == two.root
                    && systems.is_none_or(|(a, b)| {
                        a.trim_end_matches('/')
                            .eq_ignore_ascii_case(b.trim_end_matches('/'))
                    })
            }
            _ => true,
        };
        is_one_system
            && !own.has_other_port(&theirs)
            && !are_two_bmcs(own.ip().as_slice(), theirs.ip().as_slice())
            && self.parent_node != Some(other.id)
            && other.parent_node != Some(self.id)
    }
}

/// Whether the addresses of two BMCs differ. One BMC can have an address of each IP version.
fn are_two_bmcs(own: &[IpAddr], theirs: &[IpAddr]) -> bool {
    let pairs = || own.iter().flat_map(|a| theirs.iter().map(move |b| (a, b)));
    pairs().any(|(a, b)| a.is_ipv4() == b.is_ipv4()) && pairs().all(|(a, b)| a != b)
}

/// Whether the names of the BMCs of two nodes have different addresses now.
pub async fn names_lead_to_two_bmcs(
    machines: &dyn Machines,
    one: &NodeRecord,
    other: &NodeRecord,
) -> bool {
    let (Ok(own), Ok(theirs)) = (bmc_target(one), bmc_target(other)) else {
        return false;
    };
    let own = machines.addresses(&own).await;
    are_two_bmcs(&own, &machines.addresses(&theirs).await)
}

impl Inventory {
    /// Whether two BMCs report different serial numbers or network cards. One BMC can list fewer
    /// cards while its machine is off, so each must have a card that the other lacks.
    #[must_use]
    pub fn is_of_other_machine(&self, other: &Self) -> bool {
        let serial = |one: &Self| {
            let vendor = one.document.to_map().remove("system_vendor")?;
            Some(vendor["serial_number"].as_str()?.to_owned())
        };
        let has_own_card = |one: &Self, two: &Self| {
            let mut ports = one.ports.iter();
            ports.any(|own| two.ports.iter().all(|theirs| own.mac != theirs.mac))
        };
        let serials = serial(self).zip(serial(other));
        serials.is_some_and(|(own, theirs)| own != theirs)
            || has_own_card(self, other) && has_own_card(other, self)
    }
}

impl ClusterState {
    /// Judges what the node's BMC has reported; `None` if that says nothing.
    #[must_use]
    pub fn identify(&self, node: &NodeRecord, read: &PowerRead) -> Option<Identity> {
        let Some(found) = read.uuid else {
            return node.has_other_machine().then_some(Identity::Other(None));
        };
        let or_twin = |identity| {
            let twin = self
                .twin_of(node, found)
                .filter(|_| !read.differs_from_twin);
            twin.map_or(identity, |other| Identity::Twin(other, found))
        };
        Some(if self.has_system_uuid(node.id, found) {
            or_twin(Identity::Own(found))
        } else if node.configured_uuid().is_some()
            || node.checks_identity() && self.node_by_system_uuid(found).is_some()
        {
            Identity::Other(Some(found))
        } else if node.identity.is_none() {
            or_twin(Identity::First(found))
        } else {
            Identity::InDoubt(found)
        })
    }

    /// Returns the *twin* of `node`: a node with a better claim to the machine with this UUID,
    /// unless the conductor finds that they are two machines. A node keeps a machine that has its
    /// instance, or whose UUID is in its `driver_info`.
    #[must_use]
    pub fn twin_of(&self, node: &NodeRecord, found: SystemUuid) -> Option<NodeId> {
        let other = self.other_with_system_uuid(node.id, found)?;
        let is_weak = !node.has_instance() && node.configured_uuid().is_none();
        let rank = |one: &NodeRecord| {
            (
                !one.has_instance(),
                one.system_uuid() != Some(found),
                one.serial,
            )
        };
        (is_weak && rank(other) < rank(node) && node.may_be_machine_of(other)).then_some(other.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::WallMs;
    use crate::json::Json;
    use crate::machine::PowerReading;
    use crate::state::Stored;
    use serde_json::json;
    use std::sync::Arc;
    use uuid::Uuid;

    fn node(number: u64, address: &str) -> NodeRecord {
        let id = NodeId(Uuid::from_u128(number.into()));
        let mut node = NodeRecord::new(id, "redfish".into(), WallMs(0));
        (node.interfaces.power, node.serial) = ("redfish".into(), number);
        node.driver_info = Json::parse(&json!({"redfish_address": address}).to_string()).unwrap();
        node
    }

    #[test]
    fn bmcs_are_two_if_they_share_an_ip_version_and_no_address() {
        let parse =
            |all: &str| Vec::from_iter(all.split_whitespace().map(|one| one.parse().unwrap()));
        for (own, theirs, are_two) in [
            ("192.0.2.1", "192.0.2.2", true),
            ("192.0.2.1 2001:db8::1", "2001:db8::2", true),
            ("192.0.2.1", "192.0.2.1", false),
            ("192.0.2.1 192.0.2.2", "192.0.2.2 192.0.2.3", false),
            ("192.0.2.1 2001:db8::1", "192.0.2.2 2001:db8::1", false),
            ("192.0.2.1", "2001:db8::1", false),
            ("192.0.2.1", "", false),
        ] {
            let (own, theirs) = (parse(own), parse(theirs));
            assert_eq!(are_two_bmcs(&own, &theirs), are_two, "{own:?} {theirs:?}");
            assert_eq!(are_two_bmcs(&theirs, &own), are_two, "{theirs:?} {own:?}");
        }
    }

    #[test]
    fn records_show_two_machines_by_another_address_or_port_but_not_by_a_name() {
        for (address, may_be_one) in [
            ("https://192.0.2.2", false),
            ("https://192.0.2.1:8443", false),
            ("https://192.0.2.1:443", true),
            ("http://192.0.2.1", true),
            ("https://[2001:db8::1]", true),
            ("https://bmc.example", true),
        ] {
            let (one, other) = (node(1, "https://192.0.2.1"), node(2, address));
            assert_eq!(one.may_be_machine_of(&other), may_be_one, "{address}");
        }
    }

    #[test]
    fn inventories_differ_by_a_serial_number_or_by_a_card_on_each_side() {
        let inventory = |serial: Option<&str>, cards: &[&str]| {
            let document = json!({"system_vendor": {"serial_number": serial}});
            Inventory {
                document: Json::parse(&document.to_string()).unwrap(),
                ports: cards.iter().map(|mac| (*mac).into()).collect(),
                ..Inventory::default()
            }
        };
        let own = inventory(Some("S1"), &["a", "b"]);
        for (serial, cards, differs) in [
            (Some("S2"), &["a", "b"][..], true),
            (Some("S1"), &["c", "d"], true),
            (None, &["a", "c"], true),
            (Some("S1"), &["b", "a"], false),
            (Some("S1"), &["a"], false),
            (None, &[], false),
        ] {
            let other = inventory(serial, cards);
            assert_eq!(own.is_of_other_machine(&other), differs, "{other:?}");
            assert_eq!(other.is_of_other_machine(&own), differs, "{other:?}");
        }
    }

    #[test]
    fn the_newer_node_with_a_uuid_is_a_twin_unless_its_machine_differs() {
        let uuid = SystemUuid::parse("8f5c1e00-7b1d-11e8-8000-ac1f6b0a9d24").unwrap();
        let (mut first, second) = (
            node(1, "https://one.example"),
            node(2, "https://two.example"),
        );
        first.identity = Some(uuid);
        let both = [&first, &second].map(|node| Stored::Node(Arc::new(node.clone())));
        let state = ClusterState::restore(both);
        for (node, differs_from_twin, expected) in [
            (&first, false, Identity::Own(uuid)),
            (&second, false, Identity::Twin(first.id, uuid)),
            (&second, true, Identity::First(uuid)),
        ] {
            let read = PowerRead {
                uuid: Some(uuid),
                differs_from_twin,
                ..PowerRead::new(PowerReading::On, None)
            };
            assert_eq!(state.identify(node, &read), Some(expected));
        }
    }
}
