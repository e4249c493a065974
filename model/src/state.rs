//! The replicated state, which is the same on every conductor. It is changed only by `apply`, which
//! executes the proposals in the Raft log.
//!
//! The *owner* of a node is the conductor that manages it. The *outbox* has the newest power event
//! of each instance, which tells Nova that the instance's machine was powered on or off. A
//! *correction* switches a machine back to its recorded power state. The *feature level* is the
//! version of the cluster's data format. A *session* is a conductor's right to manage nodes.

mod power_index;

use crate::command::{ProposalId, Reply, Session};
use crate::corrections::Corrections;
use crate::endpoint::{BlockPrefix, BmcKey, Endpoint, MachineKey};
use crate::hardware;
use crate::ids::{ConductorId, NodeId, WallMs};
#[cfg(feature = "next-version")]
use crate::level::NEXT;
use crate::level::Since;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::allows_lookup;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object, Objects};
pub use crate::outbox::OutboxEvent;
use crate::ownership::owner_of;
pub use crate::ownership::{ConductorRecord, ConductorStatus, Conductors};
use crate::rollout::{self, Rollout, Rollouts};
use power_index::PowerIndex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use uuid::Uuid;

/// How many recent replies are kept per conductor to recognise retries. The reply to a proposal is
/// stored in slot `seq % RETRY_SLOTS`. A conductor never has more proposals in flight than there
/// are slots, so a reply is not overwritten while its proposal can still be retried.
pub const RETRY_SLOTS: u64 = 4096;

/// The host names of the conductors that an operator has taken out of service (drained), and since
/// when.
pub type Drained = BTreeMap<Box<str>, WallMs>;

/// The reply that a proposal got, kept so that its retry gets the same.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replied {
    /// The proposal.
    pub id: ProposalId,
    /// Its reply.
    pub reply: Reply,
}

/// The key of one stored record. Listeners get the keys of the records that a Raft log entry has
/// changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Change {
    /// A node was created, changed or deleted.
    Node(NodeId),
    /// A conductor came, went or changed.
    Conductor(ConductorId),
    /// The event record of this instance was added, changed or removed.
    Outbox(Uuid),
    /// The reply to a proposal of this conductor was stored in this slot; see `RETRY_SLOTS`.
    Reply(ConductorId, u64),
    /// An object of this kind was created, changed or deleted.
    Object(Kind, Uuid),
    /// An operator has drained a host, or returned it to service.
    Drained,
    /// The feature level was raised.
    Level,
    /// An operator has suspended or resumed corrections, or the list of recent corrections has
    /// changed.
    Corrections,
    /// The rollout with this id was created, changed or removed.
    Rollout(u32),
    /// The same for one machine of a rollout.
    RolloutMachine(rollout::MachineId),
    /// Simulates a kind of record of the next version.
    #[cfg(feature = "next-version")]
    NextVersion,
}

/// One stored record of any kind, as it is written to disk and to snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stored {
    /// A node.
    Node(Arc<NodeRecord>),
    /// A conductor.
    Conductor(ConductorId, ConductorRecord),
    /// The newest event of an instance.
    Outbox(OutboxEvent),
    /// A remembered reply.
    Reply(Replied),
    /// An object other than a node.
    Object(Arc<Object>),
    /// The host names that an operator has drained, and since when.
    Drained(Drained),
    /// The cluster's feature level. It is stored only after it has been raised above 1.
    Level(u32),
    /// The state of power corrections.
    #[serde(serialize_with = "Since::<3>::variant")]
    Corrections(Corrections),
    /// A rollout, without its machines.
    #[serde(serialize_with = "Since::<3>::variant")]
    Rollout(Rollout),
    /// One machine of a rollout.
    #[serde(serialize_with = "Since::<3>::variant")]
    RolloutMachine(rollout::Machine),
    /// Simulates a kind of record of the next version.
    #[cfg(feature = "next-version")]
    #[serde(serialize_with = "Since::<NEXT>::variant")]
    NextVersion(Box<str>),
}

impl Stored {
    /// The key under which it is stored.
    #[must_use]
    pub fn key(&self) -> Change {
        match self {
            Self::Node(node) => Change::Node(node.id),
            Self::Conductor(id, _) => Change::Conductor(*id),
            Self::Outbox(event) => Change::Outbox(event.instance),
            Self::Reply(replied) => {
                Change::Reply(replied.id.conductor, replied.id.seq % RETRY_SLOTS)
            }
            Self::Object(object) => Change::Object(object.kind, object.id),
            Self::Drained(_) => Change::Drained,
            Self::Level(_) => Change::Level,
            Self::Corrections(_) => Change::Corrections,
            Self::Rollout(rollout) => Change::Rollout(rollout.id),
            Self::RolloutMachine(machine) => Change::RolloutMachine(machine.id),
            #[cfg(feature = "next-version")]
            Self::NextVersion(_) => Change::NextVersion,
        }
    }
}

/// Everything replicated. Cloning it clones pointers, not records: that is how snapshots are taken.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct ClusterState {
    nodes: BTreeMap<NodeId, Arc<NodeRecord>>,
    conductors: Conductors,
    outbox: BTreeMap<Uuid, OutboxEvent>,
    replies: BTreeMap<(ConductorId, u64), Replied>,
    objects: Objects,
    drained: Drained,
    level: Option<u32>,
    corrections: Corrections,
    rollouts: Rollouts,
    #[cfg(feature = "next-version")]
    next_version: Option<Box<str>>,
    // Derived from `nodes`; rebuilt on restore.
    by_name: BTreeMap<Box<str>, NodeId>,
    by_instance: BTreeMap<Uuid, NodeId>,
    by_serial: BTreeMap<u64, NodeId>,
    // Derived from `outbox`: the instances whose event has not been delivered yet.
    undelivered: BTreeSet<Uuid>,
    by_state: BTreeMap<ProvisionState, u64>,
    /// The nodes in a provision state in which a deploy agent can run.
    expecting_agents: BTreeSet<NodeId>,
    by_machine: BTreeSet<(MachineKey, NodeId)>,
    /// The nodes that record refused BMC logins or a previous BMC password, by BMC.
    by_logins: BTreeSet<(BmcKey, NodeId)>,
    /// Parent and child.
    by_parent: BTreeSet<(NodeId, NodeId)>,
    power: PowerIndex,
}

impl ClusterState {
    /// The node with this uuid.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Arc<NodeRecord>> {
        self.nodes.get(&id)
    }

    /// The node with this name.
    #[must_use]
    pub fn node_by_name(&self, name: &str) -> Option<&Arc<NodeRecord>> {
        self.by_name.get(name).and_then(|id| self.nodes.get(id))
    }

    /// The node that this instance is on.
    #[must_use]
    pub fn node_by_instance(&self, instance: Uuid) -> Option<&Arc<NodeRecord>> {
        self.by_instance
            .get(&instance)
            .and_then(|id| self.nodes.get(id))
    }

    /// Returns the *rival* of `node`: another node that names the same `machine` and controls it.
    /// If several nodes name one machine, nodes that have passed verification take precedence, and
    /// among equals the oldest node controls it. A node with a rival must leave the machine alone,
    /// or the two would fight over its power.
    #[must_use]
    pub fn rival(&self, machine: MachineKey, node: NodeId) -> Option<&Arc<NodeRecord>> {
        let first = (machine, NodeId(Uuid::nil()));
        let last = (machine, NodeId(Uuid::max()));
        let mut naming = self.by_machine.range(first..=last).map(|(_, id)| *id);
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

    /// The nodes of this BMC that have refused logins or a previous password.
    pub fn with_logins(&self, bmc: BmcKey) -> impl Iterator<Item = &Arc<NodeRecord>> {
        let (first, last) = ((bmc, NodeId(Uuid::nil())), (bmc, NodeId(Uuid::max())));
        self.by_logins
            .range(first..=last)
            .filter_map(|(_, id)| self.nodes.get(id))
    }

    /// Returns the nodes whose `parent_node` is `parent`.
    pub fn children_of(&self, parent: NodeId) -> impl Iterator<Item = &Arc<NodeRecord>> {
        let first = (parent, NodeId(Uuid::nil()));
        let last = (parent, NodeId(Uuid::max()));
        self.by_parent
            .range(first..=last)
            .filter_map(|(_, id)| self.nodes.get(id))
    }

    /// All nodes in creation order, after the one with serial `after`.
    pub fn nodes_after(&self, after: Option<u64>) -> impl Iterator<Item = &Arc<NodeRecord>> {
        let start = after.map_or(0, |serial| serial.saturating_add(1));
        self.by_serial
            .range(start..)
            .filter_map(|(_, id)| self.nodes.get(id))
    }

    /// Returns the nodes whose UUID is greater than `after`, by UUID. A full scan takes half as
    /// long as with `nodes_after`, which has to look each node up.
    pub fn nodes_beyond(&self, after: Option<NodeId>) -> impl Iterator<Item = &Arc<NodeRecord>> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let beyond = self.nodes.range((start, Bound::Unbounded));
        beyond.map(|(_, node)| node)
    }

    /// All nodes, by uuid.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Arc<NodeRecord>> {
        self.nodes.values()
    }

    /// The feature level that every member has; see [`crate::level`].
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.unwrap_or(crate::level::FIRST)
    }

    /// Returns whether an operator has suspended corrections, and the list of recent corrections.
    #[must_use]
    pub const fn corrections(&self) -> &Corrections {
        &self.corrections
    }

    pub(crate) const fn corrections_mut(&mut self) -> &mut Corrections {
        &mut self.corrections
    }

    /// Returns all rollouts with their machines.
    #[must_use]
    pub const fn rollouts(&self) -> &Rollouts {
        &self.rollouts
    }

    pub(crate) const fn rollouts_mut(&mut self) -> &mut Rollouts {
        &mut self.rollouts
    }

    /// Returns all objects other than nodes.
    #[must_use]
    pub const fn objects(&self) -> &Objects {
        &self.objects
    }

    /// How many nodes are in a provision state.
    #[must_use]
    pub fn count_in(&self, state: ProvisionState) -> u64 {
        self.by_state.get(&state).copied().unwrap_or(0)
    }

    /// The nodes in a provision state in which a deploy agent can run.
    pub fn expecting_agents(&self) -> impl Iterator<Item = &Arc<NodeRecord>> {
        self.expecting_agents.iter().filter_map(|id| self.node(*id))
    }

    /// All conductors.
    #[must_use]
    pub const fn conductors(&self) -> &Conductors {
        &self.conductors
    }

    /// One conductor.
    #[must_use]
    pub fn conductor(&self, id: ConductorId) -> Option<&ConductorRecord> {
        self.conductors.get(&id)
    }

    /// Returns the conductor with this host name: the live one, or else the newest. A host that
    /// lost its disk rejoins as a new conductor, so its name has several records for a while.
    #[must_use]
    pub fn conductor_named(&self, host: &str) -> Option<(ConductorId, &ConductorRecord)> {
        let named = self
            .conductors
            .iter()
            .filter(|(_, record)| &*record.host == host);
        named
            .max_by_key(|(id, record)| (record.status != ConductorStatus::Down, **id))
            .map(|(id, record)| (*id, record))
    }

    /// The host names that an operator has drained, and since when.
    #[must_use]
    pub const fn drained(&self) -> &Drained {
        &self.drained
    }

    /// Whether an operator has drained this host name.
    #[must_use]
    pub fn is_drained(&self, host: &str) -> bool {
        self.drained.contains_key(host)
    }

    /// The host name of a conductor, for texts; its number if it is unknown.
    #[must_use]
    pub fn host_of(&self, id: ConductorId) -> Box<str> {
        self.conductors
            .get(&id)
            .map_or_else(|| id.to_string().into(), |record| record.host.clone())
    }

    /// Whether this is the current session of a conductor that is not down.
    #[must_use]
    pub fn is_live(&self, session: Session) -> bool {
        self.conductors
            .get(&session.conductor)
            .is_some_and(|record| {
                record.incarnation == session.incarnation && record.status != ConductorStatus::Down
            })
    }

    /// Who owns the node now.
    #[must_use]
    pub fn owner(&self, node: &NodeRecord) -> Option<ConductorId> {
        owner_of(&self.conductors, node).map(|(owner, _)| owner)
    }

    /// The session of the node's owner now.
    #[must_use]
    pub fn owner_session(&self, node: &NodeRecord) -> Option<Session> {
        let conductor = self.owner(node)?;
        let incarnation = self.conductor(conductor)?.incarnation;
        Some(Session {
            conductor,
            incarnation,
        })
    }

    /// Returns the events that are waiting for delivery to Nova, by instance.
    pub fn outbox(&self) -> impl Iterator<Item = &OutboxEvent> {
        self.undelivered
            .iter()
            .filter_map(|key| self.outbox.get(key))
    }

    /// Returns the number of waiting events.
    #[must_use]
    pub fn outbox_len(&self) -> usize {
        self.undelivered.len()
    }

    /// Returns the event of an instance, if it is waiting for delivery.
    #[must_use]
    pub fn outbox_of(&self, instance: Uuid) -> Option<&OutboxEvent> {
        self.outbox
            .get(&instance)
            .filter(|event| event.is_waiting())
    }

    /// Returns the newest event of an instance, regardless of its delivery status.
    #[must_use]
    pub fn event_of(&self, instance: Uuid) -> Option<&OutboxEvent> {
        self.outbox.get(&instance)
    }

    /// Returns the newest event of every instance, regardless of its delivery status.
    pub fn events(&self) -> impl ExactSizeIterator<Item = &OutboxEvent> {
        self.outbox.values()
    }

    /// The remembered reply to this very proposal.
    #[must_use]
    pub fn reply_to(&self, id: ProposalId) -> Option<&Reply> {
        let slot = (id.conductor, id.seq % RETRY_SLOTS);
        self.replies
            .get(&slot)
            .filter(|replied| replied.id == id)
            .map(|replied| &replied.reply)
    }

    /// The stored form of what a [`Change`] names; `None` if it is gone.
    #[must_use]
    pub fn stored(&self, key: Change) -> Option<Stored> {
        match key {
            Change::Node(id) => self.nodes.get(&id).cloned().map(Stored::Node),
            Change::Conductor(id) => self
                .conductors
                .get(&id)
                .cloned()
                .map(|record| Stored::Conductor(id, record)),
            Change::Outbox(instance) => self.outbox.get(&instance).cloned().map(Stored::Outbox),
            Change::Reply(id, slot) => self.replies.get(&(id, slot)).cloned().map(Stored::Reply),
            Change::Object(kind, id) => self.objects.get(kind, id).cloned().map(Stored::Object),
            Change::Drained => {
                (!self.drained.is_empty()).then(|| Stored::Drained(self.drained.clone()))
            }
            Change::Level => self.level.map(Stored::Level),
            Change::Corrections => (self.corrections != Corrections::default())
                .then(|| Stored::Corrections(self.corrections.clone())),
            Change::Rollout(id) => self.rollouts.get(id).cloned().map(Stored::Rollout),
            Change::RolloutMachine(id) => {
                let machine = self.rollouts.machine(id);
                machine.cloned().map(Stored::RolloutMachine)
            }
            #[cfg(feature = "next-version")]
            Change::NextVersion => self.next_version.clone().map(Stored::NextVersion),
        }
    }

    /// Every stored record, in key order.
    pub fn all_stored(&self) -> impl Iterator<Item = Stored> {
        let conductors = self
            .conductors
            .iter()
            .map(|(id, record)| Stored::Conductor(*id, record.clone()));
        let nodes = self.nodes.values().cloned().map(Stored::Node);
        let outbox = self.outbox.values().cloned().map(Stored::Outbox);
        let replies = self.replies.values().cloned().map(Stored::Reply);
        let objects = self.objects.iter().cloned().map(Stored::Object);
        let rollouts = self.rollouts.iter().cloned().map(Stored::Rollout);
        let machines = self.rollouts.iter();
        let machines = machines.flat_map(|rollout| self.rollouts.machines(rollout.id));
        nodes
            .chain(conductors)
            .chain(outbox)
            .chain(replies)
            .chain(objects)
            .chain(self.stored(Change::Drained))
            .chain(self.stored(Change::Level))
            .chain(self.stored(Change::Corrections))
            .chain(rollouts)
            .chain(machines.cloned().map(Stored::RolloutMachine))
            .chain({
                #[cfg(feature = "next-version")]
                let next = self.stored(Change::NextVersion);
                #[cfg(not(feature = "next-version"))]
                let next = None;
                next
            })
    }

    /// Rebuilds the state from stored records.
    #[must_use]
    pub fn restore(records: impl IntoIterator<Item = Stored>) -> Self {
        let mut state = Self::default();
        for record in records {
            match record {
                Stored::Node(node) => state.put_node(node),
                Stored::Conductor(id, record) => state.put_conductor(id, record),
                Stored::Outbox(event) => state.put_event(event),
                Stored::Reply(replied) => state.put_reply(replied),
                Stored::Object(object) => state.put_object(object),
                Stored::Drained(drained) => state.drained = drained,
                Stored::Level(level) => state.level = Some(level),
                Stored::Corrections(corrections) => state.corrections = corrections,
                Stored::Rollout(rollout) => state.rollouts.put(rollout),
                Stored::RolloutMachine(machine) => state.rollouts.put_machine(machine),
                #[cfg(feature = "next-version")]
                Stored::NextVersion(text) => state.next_version = Some(text),
            }
        }
        state
    }

    pub(crate) fn put_node(&mut self, node: Arc<NodeRecord>) {
        // Most changes affect no index.
        if let Some(old) = self.nodes.get_mut(&node.id)
            && has_same_index_keys(old, &node)
        {
            *old = node;
            return;
        }
        let same = self
            .nodes
            .get(&node.id)
            .is_some_and(|old| is_same_machine(old, &node));
        if !same {
            self.leave_machine(node.id);
            if let Some(machine) = machine_of(&node) {
                self.by_machine.insert((machine, node.id));
            }
        }
        self.take_out(node.id);
        if let Some(name) = &node.name {
            self.by_name.insert(name.clone(), node.id);
        }
        if let Some(instance) = node.instance_uuid {
            self.by_instance.insert(instance, node.id);
        }
        if let Some(parent) = node.parent_node {
            self.by_parent.insert((parent, node.id));
        }
        self.by_logins.extend(logins_key(&node));
        self.by_serial.insert(node.serial, node.id);
        self.power.insert(&node);
        if allows_lookup(node.provision_state) {
            self.expecting_agents.insert(node.id);
        }
        *self.by_state.entry(node.provision_state).or_default() += 1;
        self.nodes.insert(node.id, node);
    }

    pub(crate) fn remove_node(&mut self, id: NodeId) {
        self.leave_machine(id);
        self.take_out(id);
    }

    fn leave_machine(&mut self, id: NodeId) {
        if let Some(machine) = self.nodes.get(&id).and_then(|old| machine_of(old)) {
            self.by_machine.remove(&(machine, id));
        }
    }

    fn take_out(&mut self, id: NodeId) {
        if let Some(old) = self.nodes.remove(&id) {
            if let Some(name) = &old.name {
                self.by_name.remove(name);
            }
            if let Some(instance) = old.instance_uuid {
                self.by_instance.remove(&instance);
            }
            if let Some(parent) = old.parent_node {
                self.by_parent.remove(&(parent, id));
            }
            if let Some(key) = logins_key(&old) {
                self.by_logins.remove(&key);
            }
            self.by_serial.remove(&old.serial);
            self.power.remove(&old);
            self.expecting_agents.remove(&id);
            if let Some(count) = self.by_state.get_mut(&old.provision_state) {
                *count -= 1;
                if *count == 0 {
                    self.by_state.remove(&old.provision_state);
                }
            }
        }
    }

    pub(crate) fn put_conductor(&mut self, id: ConductorId, record: ConductorRecord) {
        self.conductors.insert(id, record);
    }

    pub(crate) fn remove_conductor(&mut self, id: ConductorId) {
        self.conductors.remove(&id);
    }

    pub(crate) fn set_drained(&mut self, host: &str, since: Option<WallMs>) {
        match since {
            Some(at) => self.drained.insert(host.into(), at),
            None => self.drained.remove(host),
        };
    }

    pub(crate) fn raise_level(&mut self, level: u32) {
        self.level = Some(self.level().max(level));
    }

    #[cfg(feature = "next-version")]
    pub(crate) fn set_next_version(&mut self, text: Box<str>) {
        self.next_version = Some(text);
    }

    pub(crate) fn put_event(&mut self, event: OutboxEvent) {
        if event.is_waiting() {
            self.undelivered.insert(event.instance);
        } else {
            self.undelivered.remove(&event.instance);
        }
        self.outbox.insert(event.instance, event);
    }

    pub(crate) fn remove_event(&mut self, instance: Uuid) {
        self.undelivered.remove(&instance);
        self.outbox.remove(&instance);
    }

    pub(crate) fn put_object(&mut self, object: Arc<Object>) {
        self.objects.put(object);
    }

    pub(crate) fn remove_object(&mut self, kind: Kind, id: Uuid) {
        self.objects.remove(kind, id);
    }

    pub(crate) fn put_reply(&mut self, replied: Replied) {
        self.replies.insert(
            (replied.id.conductor, replied.id.seq % RETRY_SLOTS),
            replied,
        );
    }
}

/// Whether every index finds both records by the same keys.
fn has_same_index_keys(old: &NodeRecord, new: &NodeRecord) -> bool {
    old.serial == new.serial
        && old.provision_state == new.provision_state
        && old.name == new.name
        && old.instance_uuid == new.instance_uuid
        && old.parent_node == new.parent_node
        && old.logins.is_some() == new.logins.is_some()
        && [old, new]
            .iter()
            .all(|node| node.held.is_none() && node.queued.is_none())
        && is_same_machine(old, new)
}

/// Whether both records are equal in the fields that [`machine_of`] reads.
fn is_same_machine(old: &NodeRecord, new: &NodeRecord) -> bool {
    old.driver_info == new.driver_info && old.interfaces.power == new.interfaces.power
}

/// The machine behind the node's BMC, if it has one and its `driver_info` can be read.
fn machine_of(node: &NodeRecord) -> Option<MachineKey> {
    let target = hardware::bmc_target(node).ok()?;
    MachineKey::of(node.id, &target)
}

fn logins_key(node: &NodeRecord) -> Option<(BmcKey, NodeId)> {
    node.logins.as_ref()?;
    let target = hardware::bmc_target(node).ok()?;
    let endpoint = Endpoint::of(node.id, &target, BlockPrefix::default());
    Some((endpoint.bmc, node.id))
}

/// The state, shared by all threads of a process. Only the Raft state machine writes. Readers hold
/// the lock for microseconds and clone the `Arc`s they need.
#[derive(Clone, Default)]
pub struct StateView(Arc<RwLock<ClusterState>>);

impl StateView {
    /// Shares a state.
    #[must_use]
    pub fn new(state: ClusterState) -> Self {
        Self(Arc::new(RwLock::new(state)))
    }

    /// Takes the read lock. Poisoning is ignored: the process is exiting anyway, since `apply`
    /// aborts on a panic.
    pub fn read(&self) -> RwLockReadGuard<'_, ClusterState> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes; for the state machine only.
    pub fn write(&self) -> RwLockWriteGuard<'_, ClusterState> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
