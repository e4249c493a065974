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

    /// Returns the *twin* of `node`: a node with a better claim to the machine with this UUID, unless
    /// the conductor finds that they are two machines. A node keeps a machine that has its instance,
    /// or whose UUID is in its `driver_info`.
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
