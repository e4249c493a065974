//! The replicated state, which is the same on every conductor. It is changed only by `apply`, which
//! executes the proposals in the Raft log.
//!
//! The *owner* of a node is the conductor that manages it. The *outbox* has the newest power event
//! of each instance, which tells Nova that the instance's machine was powered on or off. A
//! *correction* switches a machine back to its recorded power state. The *feature level* is the
//! version of the cluster's data format. A *session* is a conductor's right to manage nodes.

mod attribute;
mod bmc_index;
mod disk_index;
mod power_index;

pub use attribute::{Attribute, AttributeKey};

use crate::command::{ProposalId, Reply, Session};
use crate::corrections::Corrections;
use crate::ids::{ConductorId, NodeId, WallMs};
#[cfg(feature = "next-version")]
use crate::level::NEXT;
use crate::level::{Feature, Since};
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::allows_lookup;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object, Objects};
pub use crate::outbox::OutboxEvent;
use crate::ownership::owner_of;
pub use crate::ownership::{ConductorRecord, ConductorStatus, Conductors};
use crate::rollout::{self, Rollout, Rollouts};
use crate::shared_map::{SharedMap, SharedSet};
use attribute::AttributeIndex;
use bmc_index::BmcIndex;
use disk_index::DiskIndex;
use power_index::PowerIndex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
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
    /// The extension of the sessions has begun or ended.
    SessionExtension,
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
    /// See [`ClusterState::session_extension`]. It is stored only while it is not zero.
    #[serde(serialize_with = "Since::<6>::variant")]
    SessionExtension(Duration),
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
            Self::SessionExtension(_) => Change::SessionExtension,
            Self::Level(_) => Change::Level,
            Self::Corrections(_) => Change::Corrections,
            Self::Rollout(rollout) => Change::Rollout(rollout.id),
            Self::RolloutMachine(machine) => Change::RolloutMachine(machine.id),
            #[cfg(feature = "next-version")]
            Self::NextVersion(_) => Change::NextVersion,
        }
    }
}

/// Everything replicated. A clone takes microseconds at any size, because it shares the records and
/// indexes with the original. That is how snapshots are taken, and how the fleet is scanned.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct ClusterState {
    nodes: SharedMap<NodeId, Arc<NodeRecord>>,
    conductors: Arc<Conductors>,
    outbox: SharedMap<Uuid, OutboxEvent>,
    replies: SharedMap<(ConductorId, u64), Replied>,
    objects: Objects,
    drained: Drained,
    level: Option<u32>,
    corrections: Corrections,
    pub(crate) session_extension: Duration,
    rollouts: Rollouts,
    #[cfg(feature = "next-version")]
    next_version: Option<Box<str>>,
    // Derived from `outbox`; rebuilt on restore.
    undelivered: SharedSet<Uuid>,
    dead_letters: SharedSet<Uuid>,
    events_by_node: SharedSet<(NodeId, Uuid)>,
    // Derived from `nodes`.
    by_name: SharedMap<Box<str>, NodeId>,
    by_instance: SharedMap<Uuid, NodeId>,
    by_serial: SharedMap<u64, Arc<NodeRecord>>,
    by_state: BTreeMap<ProvisionState, u64>,
    /// The nodes in a provision state in which a deploy agent can run.
    expecting_agents: SharedSet<NodeId>,
    bmcs: BmcIndex,
    disks: DiskIndex,
    /// Parent and child.
    by_parent: SharedSet<(NodeId, NodeId)>,
    attributes: AttributeIndex,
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

    /// Returns the nodes whose `parent_node` is `parent`.
    pub fn children_of(&self, parent: NodeId) -> impl Iterator<Item = &Arc<NodeRecord>> {
        let first = (parent, NodeId(Uuid::nil()));
        let last = (parent, NodeId(Uuid::max()));
        self.by_parent
            .range(first..=last)
            .filter_map(|((_, id), ())| self.nodes.get(id))
    }

    /// Returns the nodes whose serials are in a range, in creation order.
    pub fn nodes_by_serial<R: RangeBounds<u64>>(
        &self,
        serials: R,
    ) -> impl DoubleEndedIterator<Item = &Arc<NodeRecord>> + use<'_, R> {
        self.by_serial.range(serials).map(|(_, node)| node)
    }

    /// Returns the nodes whose names are in a range, by the bytes of their names.
    pub fn nodes_by_name<R: RangeBounds<str>>(
        &self,
        names: R,
    ) -> impl DoubleEndedIterator<Item = &Arc<NodeRecord>> + use<'_, R> {
        let ids = self.by_name.range(names);
        ids.filter_map(|(_, id)| self.nodes.get(id))
    }

    /// Returns the nodes whose UUIDs are in a range, by UUID.
    pub fn nodes_by_id<R: RangeBounds<NodeId>>(
        &self,
        ids: R,
    ) -> impl DoubleEndedIterator<Item = &Arc<NodeRecord>> + use<'_, R> {
        self.nodes.range(ids).map(|(_, node)| node)
    }

    /// All nodes, by uuid. See [`StateView::copy`] before you visit all of them.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<NodeRecord>> {
        self.nodes.values()
    }

    /// The number of nodes.
    #[must_use]
    pub const fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Whether all conductors support `feature`.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.level())
    }

    /// The feature level that every member has; see [`crate::level`].
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.unwrap_or(crate::level::FIRST)
    }

    /// The most that a leader may have added to a running session. Every leader waits that much
    /// longer before it ends one.
    #[must_use]
    pub const fn session_extension(&self) -> Duration {
        self.session_extension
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
        self.expecting_agents.keys().filter_map(|id| self.node(*id))
    }

    /// All conductors.
    #[must_use]
    pub fn conductors(&self) -> &Conductors {
        &self.conductors
    }

    /// Whether a conductor other than `id` can manage all nodes of this group and these drivers.
    #[must_use]
    pub fn has_substitute(&self, id: ConductorId, group: &str, drivers: &[Box<str>]) -> bool {
        self.conductors.iter().any(|(other_id, other)| {
            *other_id != id
                && other.status == ConductorStatus::Up
                && *other.group == *group
                && drivers.iter().all(|driver| other.drivers.contains(driver))
        })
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
            .keys()
            .filter_map(|key| self.outbox.get(key))
    }

    /// Returns the number of waiting events.
    #[must_use]
    pub const fn outbox_len(&self) -> usize {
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

    /// Returns the newest event of each instance.
    pub fn events(&self) -> impl Iterator<Item = &OutboxEvent> {
        self.outbox.values()
    }

    /// Returns the events that baton has given up on, by instance.
    pub fn dead_letters(&self) -> impl Iterator<Item = &OutboxEvent> {
        let instances = self.dead_letters.keys();
        instances.filter_map(|instance| self.outbox.get(instance))
    }

    /// Returns the instances that have an event about this node.
    pub(crate) fn instances_with_events(&self, node: NodeId) -> Vec<Uuid> {
        let range = (node, Uuid::nil())..=(node, Uuid::max());
        let found = self.events_by_node.range(range);
        found.map(|((_, instance), ())| *instance).collect()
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
            Change::SessionExtension => (!self.session_extension.is_zero())
                .then_some(Stored::SessionExtension(self.session_extension)),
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

    /// Every stored record as it is now. The feature level is first, because it decides how a
    /// receiver stores the others. They follow in key order.
    pub fn all_stored(&self) -> impl Iterator<Item = Stored> + use<> {
        let conductors = Conductors::clone(&self.conductors).into_iter();
        let conductors = conductors.map(|(id, record)| Stored::Conductor(id, record));
        let nodes = self.nodes.cloned_values().map(Stored::Node);
        let outbox = self.outbox.cloned_values().map(Stored::Outbox);
        let replies = self.replies.cloned_values().map(Stored::Reply);
        let objects = self.objects.cloned().map(Stored::Object);
        let rollouts: Vec<_> = self.rollouts.iter().cloned().map(Stored::Rollout).collect();
        self.stored(Change::Level)
            .into_iter()
            .chain(nodes)
            .chain(conductors)
            .chain(outbox)
            .chain(replies)
            .chain(objects)
            .chain(self.stored(Change::Drained))
            .chain(self.stored(Change::Corrections))
            .chain(self.stored(Change::SessionExtension))
            .chain(rollouts)
            .chain(self.rollouts.cloned_machines().map(Stored::RolloutMachine))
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
        records.into_iter().for_each(|record| state.load(record));
        state
    }

    /// Adds a stored record to a state that is being rebuilt.
    pub fn load(&mut self, record: Stored) {
        match record {
            Stored::Node(node) => self.put_node(node),
            Stored::Conductor(id, record) => self.put_conductor(id, record),
            Stored::Outbox(event) => self.put_event(event),
            Stored::Reply(replied) => self.put_reply(replied),
            Stored::Object(object) => self.put_object(object),
            Stored::Drained(drained) => self.drained = drained,
            Stored::SessionExtension(extension) => self.session_extension = extension,
            Stored::Level(level) => self.level = Some(level),
            Stored::Corrections(corrections) => self.corrections = corrections,
            Stored::Rollout(rollout) => self.rollouts.put(rollout),
            Stored::RolloutMachine(machine) => self.rollouts.put_machine(machine),
            #[cfg(feature = "next-version")]
            Stored::NextVersion(text) => self.next_version = Some(text),
        }
    }

    pub(crate) fn put_node(&mut self, node: Arc<NodeRecord>) {
        let old = self.nodes.insert(node.id, Arc::clone(&node));
        self.update_indexes(node.id, old.as_deref(), Some(&node));
    }

    pub(crate) fn remove_node(&mut self, id: NodeId) {
        let old = self.nodes.remove(&id);
        self.update_indexes(id, old.as_deref(), None);
    }

    /// Notes that a node was created, changed or deleted.
    fn update_indexes(
        &mut self,
        id: NodeId,
        old: Option<&NodeRecord>,
        record: Option<&Arc<NodeRecord>>,
    ) {
        let new = record.map(|record| &**record);
        if let Some(old) = old.filter(|old| new.is_none_or(|new| new.serial != old.serial)) {
            self.by_serial.remove(&old.serial);
        }
        if let Some(record) = record {
            self.by_serial.insert(record.serial, Arc::clone(record));
        }
        let both = [old, new];
        let [from, to] = both.map(|node| node?.name.clone());
        self.by_name.rekey(from, to, id);
        let [from, to] = both.map(|node| node?.instance_uuid);
        self.by_instance.rekey(from, to, id);
        let [from, to] = both.map(|node| Some((node?.parent_node?, id)));
        self.by_parent.rekey(from, to, ());
        let [from, to] = both.map(|node| allows_lookup(node?.provision_state).then_some(id));
        self.expecting_agents.rekey(from, to, ());
        self.bmcs.replace(old, new);
        self.disks.replace(old, new);
        if let Some(new) = new {
            *self.by_state.entry(new.provision_state).or_default() += 1;
        }
        if let Some(old) = old
            && let Some(count) = self.by_state.get_mut(&old.provision_state)
        {
            *count -= 1;
            if *count == 0 {
                self.by_state.remove(&old.provision_state);
            }
        }
        self.attributes.replace(old, new);
        self.power.replace(old, new);
    }

    pub(crate) fn put_conductor(&mut self, id: ConductorId, record: ConductorRecord) {
        Arc::make_mut(&mut self.conductors).insert(id, record);
    }

    pub(crate) fn remove_conductor(&mut self, id: ConductorId) {
        Arc::make_mut(&mut self.conductors).remove(&id);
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
        let (node, instance) = (event.node, event.instance);
        self.undelivered.set(instance, event.is_waiting());
        self.dead_letters.set(instance, event.is_dead());
        let old = self.outbox.insert(instance, event);
        let old = old.map(|old| (old.node, instance));
        self.events_by_node.rekey(old, Some((node, instance)), ());
    }

    pub(crate) fn remove_event(&mut self, instance: Uuid) {
        self.undelivered.remove(&instance);
        self.dead_letters.remove(&instance);
        if let Some(old) = self.outbox.remove(&instance) {
            self.events_by_node.remove(&(old.node, instance));
        }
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

    /// Returns the state as it is now. Whatever takes longer with a larger fleet must work on such
    /// a copy: while the lock is held, no log entry is applied and no session is renewed.
    #[must_use]
    pub fn copy(&self) -> ClusterState {
        self.read().clone()
    }

    /// Writes; for the state machine only.
    pub fn write(&self) -> RwLockWriteGuard<'_, ClusterState> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
