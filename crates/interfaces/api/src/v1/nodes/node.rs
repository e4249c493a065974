//! `Node`: a node as an item of the resource framework, and the conversion of a patch to edits of
//! its record.

use super::console::with_vnc_port;
use super::order::{by_serial, nodes_in_order};
use crate::cluster::{Change, Cluster, edited, find_node, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::random_uuid;
use crate::http::policy::{Access, Action, ResourceOwnership};
use crate::resource::authority::CHOOSE_UUID;
use crate::resource::item::{Editable, Item, Order, Records};
use baton_model::command::{Command, DeleteNode};
use baton_model::hardware::{Interfaces, Slot, compose};
use baton_model::ids::NodeId;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::kept::Kept;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::outbox::state_shown_to_nova;
use baton_model::state::{Attribute, AttributeKey, ClusterState, ConductorStatus};
use serde_json::{Map, Value};
use std::ops::{Bound, Deref};
use std::sync::Arc;

/// A node as clients see it.
pub(crate) struct Node {
    record: Arc<NodeRecord>,
    /// Host name of the node's conductor.
    pub(crate) conductor: Option<Box<str>>,
    /// Host name of the conductor that holds the node's lock.
    pub(crate) reservation: Option<Box<str>>,
    /// The power state to show to Nova in place of the recorded one. While the event that tells
    /// Nova of a power change is not delivered yet, Nova is shown the state from before the change.
    /// With the cause of that event.
    compute_power_state: Option<(PowerState, PowerCause)>,
}

impl Deref for Node {
    type Target = NodeRecord;

    fn deref(&self) -> &NodeRecord {
        &self.record
    }
}

impl From<Arc<NodeRecord>> for Node {
    /// Leaves `conductor`, `reservation` and `compute_power_state` unset, because they cannot be
    /// derived from the record alone.
    fn from(record: Arc<NodeRecord>) -> Self {
        Self {
            record,
            conductor: None,
            reservation: None,
            compute_power_state: None,
        }
    }
}

impl Item for Node {
    type Record = Arc<NodeRecord>;
    /// The attributes that the filters require.
    type Source = Vec<AttributeKey>;
    type Draft = Draft;

    fn narrow(required: &mut Self::Source, access: &Access) {
        let project = access.sees_only_nodes_of();
        required.extend(project.map(|project| Attribute::Project(project).key()));
    }

    fn records<'a>(
        state: &'a ClusterState,
        required: &'a Self::Source,
        after: Option<u64>,
    ) -> impl Iterator<Item = (u64, &'a Arc<NodeRecord>)> {
        let serials = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            Bound::Unbounded,
        );
        by_serial(state, required, serials).map(|node| (node.serial, node))
    }

    fn records_in_order<'a>(
        state: &'a ClusterState,
        required: &'a Self::Source,
        order: Order,
        marker: Option<&'a Self>,
    ) -> Option<Records<'a, Arc<NodeRecord>>> {
        nodes_in_order(state, required, order, marker.map(|node| &*node.record))
    }

    fn of(state: &ClusterState, _: u64, record: &Arc<NodeRecord>) -> Self {
        // `intent` is the node's lock. Users can interrupt an operation while it waits for the
        // machine, so during that wait the lock is not shown as a reservation.
        let lock = record.intent.as_ref().filter(|_| !record.waits_with_lock());
        Self {
            conductor: state.owner(record).map(|owner| state.host_of(owner)),
            reservation: lock.map(|intent| state.host_of(intent.holder)),
            compute_power_state: record
                .instance_uuid
                .and_then(|instance| state.outbox_of(instance))
                .and_then(|event| Some((state_shown_to_nova(state, event)?, event.cause))),
            record: Arc::clone(record),
        }
    }

    fn find(
        state: &ClusterState,
        _: &Self::Source,
        call: &Call,
        ident: &str,
    ) -> Result<Self, ApiError> {
        let found = find_node(state, call, ident)?;
        Ok(Self::of(state, found.serial, found))
    }

    async fn complete(&mut self, cluster: &Cluster, call: &Call) {
        if let Some(record) = with_vnc_port(cluster, call, self).await {
            self.record = Arc::new(record);
        }
    }

    fn serial(&self) -> u64 {
        self.record.serial
    }

    fn ident(&self) -> String {
        self.id.to_string()
    }

    fn kept(&self, name: &str) -> Option<&str> {
        self.record.kept.get(name)
    }

    fn record(&self) -> &Arc<NodeRecord> {
        &self.record
    }

    fn ownership(_: &ClusterState, node: &Arc<NodeRecord>) -> ResourceOwnership {
        node_tenancy(node)
    }

    fn withheld(&self, field: &str, access: &Access) -> Option<&'static str> {
        let (action, instead) = match field {
            "power_state" if access.has_name_of_compute() => {
                let (state, cause) = self.compute_power_state?;
                let is_hidden = access.is_compute() || cause == PowerCause::Comparison;
                return is_hidden.then_some(match state {
                    PowerState::On => "\"power on\"",
                    PowerState::Off => "\"power off\"",
                    PowerState::Error => "\"error\"",
                });
            }
            // After a fault, `maintenance_reason` has the same text as `last_error`, which includes
            // the BMC's address. Without a fault, there is nothing to hide.
            "maintenance_reason" if self.fault.is_none() => return None,
            "last_error" | "maintenance_reason" => (
                "baremetal:node:get:last_error",
                "\"** Value Redacted - Requires baremetal:node:get:last_error permission. **\"",
            ),
            "reservation" => (
                "baremetal:node:get:reservation",
                "\"** Redacted - requires baremetal:node:get:reservation permission. **\"",
            ),
            "driver_info" => (
                "baremetal:node:get:driver_info",
                "{\"content\":\"** Redacted - requires baremetal:node:get:driver_info permission. **\"}",
            ),
            "driver_internal_info" => (
                "baremetal:node:get:driver_internal_info",
                "{\"content\":\"** Redacted - Requires baremetal:node:get:driver_internal_info permission. **\"}",
            ),
            _ => return None,
        };
        let whose = || node_tenancy(&self.record);
        let may = access.sees_all_fields(whose) || access.allows(action, whose);
        (!may).then_some(instead)
    }
}

/// A new or changed node.
pub(crate) struct Draft {
    /// The record with the edits applied, except for driver and interfaces.
    pub(crate) record: NodeRecord,
    /// The edits that lead to `record`.
    edits: Vec<NodeEdit>,
    /// The wanted driver.
    pub(crate) driver: Option<Box<str>>,
    /// The wanted interface for each slot (boot, power, …). An empty name selects the driver's
    /// default.
    pub(crate) slots: Vec<(Slot, Box<str>)>,
}

impl Draft {
    fn of(record: NodeRecord) -> Self {
        Self {
            record,
            edits: Vec::new(),
            driver: None,
            slots: Vec::new(),
        }
    }

    /// Changes a field.
    pub(crate) fn edit(&mut self, edit: NodeEdit) {
        edit.clone().apply(&mut self.record);
        self.edits.push(edit);
    }

    /// Validates constraints between fields, and defaults `instance_name` to Nova's `display_name`
    /// unless `keeps_name` is set.
    fn finish(&mut self, keeps_name: bool) -> Result<(), ApiError> {
        let node = &self.record;
        for (flag, is_on, reason) in [
            ("protected", node.protected, "protected_reason"),
            ("retired", node.retired, "retired_reason"),
        ] {
            if !is_on && node.kept.get(reason).is_some() {
                return Err(ApiError::bad(format!(
                    "The {reason} field can only be set when {flag} is True."
                )));
            }
        }
        if !keeps_name
            && node.kept.get(INSTANCE_NAME).is_none()
            && let Some(name) = display_name(&node.instance_info.summary_map())
        {
            Node::keep(self, INSTANCE_NAME, Value::from(name));
        }
        Ok(())
    }
}

/// The field with the name of a node's instance.
const INSTANCE_NAME: &str = "instance_name";

/// Returns the name that Nova gave the instance.
fn display_name(instance_info: &Map<String, Value>) -> Option<&str> {
    let name = instance_info.get("display_name")?.as_str()?;
    (!name.is_empty() && name.chars().count() <= 255).then_some(name)
}

impl Editable for Node {
    const PATCH_PARAMETERS: &'static [&'static str] = &["reset_interfaces"];

    fn guard(_: &Self::Source, field: &str) -> Option<Action> {
        Some(match field {
            // Without cleaning, the next tenant finds the previous tenant's data.
            "automated_clean" => "baremetal:node:disable_cleaning",
            "chassis_uuid" => "baremetal:node:update:chassis_uuid",
            "conductor_group" => "baremetal:node:update:conductor_group",
            "disable_power_off" => "baremetal:node:update:disable_power_off",
            "driver_info" => "baremetal:node:update:driver_info",
            "extra" => "baremetal:node:update_extra",
            "instance_info" => "baremetal:node:update_instance_info",
            "instance_uuid" => "baremetal:node:update:instance_uuid",
            "lessee" => "baremetal:node:update:lessee",
            "maintenance" => "baremetal:node:set_maintenance",
            "name" => "baremetal:node:update:name",
            "network_data" => "baremetal:node:update:network_data",
            "owner" => "baremetal:node:update:owner",
            "parent_node" => "baremetal:node:update:parent_node",
            "properties" => "baremetal:node:update:properties",
            "retired" | "retired_reason" => "baremetal:node:update:retired",
            "shard" => "baremetal:node:update:shard",
            // Cinder treats the node's UUID as the UUID of a server, and baton uses that server's
            // volume attachments. A caller who chooses the UUID thus chooses the attachments.
            "uuid" => CHOOSE_UUID,
            "driver" => "baremetal:node:update:driver_interfaces",
            field if field.ends_with("_interface") => "baremetal:node:update:driver_interfaces",
            _ => return None,
        })
    }

    fn blank(cluster: &Cluster, _: &Self::Source) -> Draft {
        let id = NodeId(random_uuid(&*cluster.env.entropy));
        let mut record = NodeRecord::new(id, "".into(), cluster.env.clock.wall());
        let options = cluster.options();
        record
            .resource_class
            .clone_from(&options.default_resource_class);
        record
            .conductor_group
            .clone_from(&options.default_conductor_group);
        Draft::of(record)
    }

    fn draft(&self) -> Draft {
        Draft::of(NodeRecord::clone(&self.record))
    }

    fn keep(draft: &mut Draft, name: &'static str, value: Value) {
        draft.edit(NodeEdit::Keep(Kept::field(name, &value)));
    }

    fn create(
        cluster: &Cluster,
        call: &Call,
        mut draft: Draft,
    ) -> Result<(String, Change), ApiError> {
        draft.finish(false)?;
        let mut record = new_record(cluster, draft)?;
        if !call.version.has(11) {
            record.provision_state = ProvisionState::Available;
        }
        let ident = record.id.to_string();
        let change = Change {
            nodes: Vec::new(),
            command: Command::NodeCreate(Box::new(record)),
        };
        Ok((ident, change))
    }

    fn replace(
        &self,
        cluster: &Cluster,
        call: &Call,
        mut draft: Draft,
    ) -> Result<Option<Change>, ApiError> {
        for edit in &mut draft.edits {
            if let NodeEdit::InstanceInfo(info) = edit
                && self.instance_info.as_offloaded().is_some()
            {
                *info = self.complete_instance_info(info.to_map())?;
                draft.record.instance_info = info.clone().into();
            }
        }
        let names = |edit: &NodeEdit| matches!(edit, NodeEdit::Keep(kept) if kept.get(INSTANCE_NAME).is_some());
        let keeps_name =
            draft.record.instance_info == self.instance_info || draft.edits.iter().any(names);
        draft.finish(keeps_name)?;
        self.change_hardware(cluster, call, &mut draft)?;
        if draft.record.conductor_group != self.conductor_group {
            let driver = draft.driver.as_ref().unwrap_or(&self.driver);
            check_driver(cluster, driver, &draft.record.conductor_group)?;
        }
        // From API version 1.39, an inspection that waits for the machine is shown as
        // `inspect wait`. So for clients with 1.39 or later, `inspecting` means that the node is
        // busy and cannot be changed.
        if call.version.has(39)
            && self.provision_state == ProvisionState::Inspecting
            && !self.maintenance
            && !draft.edits.is_empty()
        {
            return Err(Refused::in_transition(self.id).into());
        }
        cluster.check_guard(call, self)?;
        self.check_owner(call, &draft.edits)?;
        Ok(edited(self, draft.edits))
    }

    fn delete(&self, cluster: &Cluster, call: &Call) -> Change {
        Change {
            nodes: vec![self.id],
            command: Command::NodeDelete(DeleteNode {
                node: self.id,
                available_too: cluster.options().allow_deleting_available_nodes,
                precondition: call.guard.map(|guard| guard.precondition),
            }),
        }
    }
}

impl Node {
    /// Checks the additional permission that is required to change the owner of an active node.
    fn check_owner(&self, call: &Call, edits: &[NodeEdit]) -> Result<(), ApiError> {
        let changes = |edit: &NodeEdit| matches!(edit, NodeEdit::Owner(Some(_)));
        let action = "baremetal:node:update_owner_provisioned";

        if self.provision_state == ProvisionState::Active
            && edits.iter().any(changes)
            && !call.access.allows(action, || node_tenancy(&self.record))
        {
            return Err(ApiError::conflict(format!(
                "Cannot update owner of node \"{}\" while it is in state \"active\".",
                self.id
            )));
        }
        Ok(())
    }

    /// Adds the edits that lead to the wanted driver and interfaces.
    fn change_hardware(
        &self,
        cluster: &Cluster,
        call: &Call,
        draft: &mut Draft,
    ) -> Result<(), ApiError> {
        if draft.driver.is_none() && draft.slots.is_empty() {
            return Ok(());
        }
        let driver = draft.driver.clone().unwrap_or_else(|| self.driver.clone());
        let changes_driver = draft.driver.is_some();
        if changes_driver {
            if self.console_enabled {
                return Err(ApiError::conflict(format!(
                    "Node {} can not have its driver changed while its console is enabled.",
                    self.id
                )));
            }
            check_driver(cluster, &driver, &self.conductor_group)?;
        }
        let keeps = changes_driver && !call.query.flag("reset_interfaces")?.unwrap_or(false);
        let base = if keeps {
            self.interfaces.clone()
        } else {
            Interfaces::default()
        };
        let wanted = with(base, &draft.slots);
        let composed = compose(&driver, Some(self.id), &wanted, &cluster.options().enabled)?;
        let interfaces = if changes_driver {
            draft.edit(NodeEdit::Driver(driver));
            composed
        } else {
            // Interfaces that the patch does not name are kept, even if the configuration no longer
            // enables them.
            let changed = draft
                .slots
                .iter()
                .map(|(slot, _)| (*slot, slot.of(&composed).into()));
            with(self.interfaces.clone(), &changed.collect::<Vec<_>>())
        };
        if interfaces != self.interfaces {
            draft.edit(NodeEdit::Interfaces(Box::new(interfaces)));
        }
        Ok(())
    }
}

/// The record of a new node.
fn new_record(cluster: &Cluster, draft: Draft) -> Result<NodeRecord, ApiError> {
    let mut record = draft.record;
    record.driver = draft.driver.unwrap_or_default();
    check_driver(cluster, &record.driver, &record.conductor_group)?;
    let wanted = with(Interfaces::default(), &draft.slots);
    let enabled = &cluster.options().enabled;
    record.interfaces = compose(&record.driver, Some(record.id), &wanted, enabled)?;
    Ok(record)
}

/// Builds the node record for a discovered machine.
pub(crate) fn unknown_machine(cluster: &Cluster, driver: Box<str>) -> Result<NodeRecord, ApiError> {
    let mut draft = Node::blank(cluster, &Vec::new());
    draft.driver = Some(driver);
    new_record(cluster, draft)
}

fn with(mut interfaces: Interfaces, slots: &[(Slot, Box<str>)]) -> Interfaces {
    for (slot, name) in slots {
        slot.set(&mut interfaces, name.clone());
    }
    interfaces
}

/// Refuses a driver that no live conductor of the group serves.
fn check_driver(cluster: &Cluster, driver: &str, group: &str) -> Result<(), ApiError> {
    let state = cluster.state();
    let served = state.conductors().values().any(|conductor| {
        conductor.status != ConductorStatus::Down
            && *conductor.group == *group
            && conductor.drivers.iter().any(|name| **name == *driver)
    });
    if served {
        return Ok(());
    }
    Err(ApiError::bad(format!(
        "No valid host was found. Reason: No conductor service registered which supports driver {driver} for conductor \
         group \"{group}\". Ensure the driver is valid and enabled."
    )))
}
