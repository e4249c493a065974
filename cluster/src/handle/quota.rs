//! Refuses requests that add data when the records would no longer fit into memory, or onto
//! the disks.
//!
//! The proposer decides, not `apply`, because conductors can have different amounts of memory.
//! Whatever running work has to record is always accepted.

use super::Inner;
use crate::budget::SMALL_BYTES_MAX;
use crate::codec::PAYLOAD_MAX;
use crate::codec::state::{encoded_len, split};
use baton_model::command::{Command, NodeChange};
use baton_model::large;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::ObjectCommand;
use baton_model::rollout::RolloutCommand;
use baton_model::state::{Change, StateView, Stored};

/// The size from which requests cannot add to a record. The rest of what the codec allows is left
/// for proposals in flight, and for running work.
const RECORD_BYTES_MAX: usize = PAYLOAD_MAX / 2;

/// The size up to which the edits that operate a machine always pass: enough for a maintenance
/// reason, or for the address and password of a BMC.
const OPERATING_EDIT_BYTES_MAX: usize = 1024;

/// A limit that the records have reached.
#[derive(Clone, Copy)]
pub(super) enum Limit {
    /// The quota, of this many bytes.
    Quota(u64),
    /// The floor of free disk space.
    Disks,
}

impl Inner {
    pub(super) fn limit_reached(&self) -> Option<Limit> {
        if self.usage.bytes() >= self.quota_bytes {
            return Some(Limit::Quota(self.quota_bytes));
        }
        (self.disk_room() == 0).then_some(Limit::Disks)
    }

    /// Returns the free space above the floor that a majority of the voters has. So one full disk
    /// of three is no limit.
    pub(super) fn disk_room(&self) -> u64 {
        let membership = self.raft.metrics().borrow().membership_config.clone();
        let peers = membership
            .voter_ids()
            .map(|id| (id != self.local.id).then_some(id));
        let mut rooms = Vec::from_iter(peers.map(|peer| self.service.health.disk_room(peer)));
        rooms.sort_unstable();
        rooms
            .iter()
            .nth_back(rooms.len() / 2)
            .copied()
            .unwrap_or(u64::MAX)
    }
}

/// Checks `command` while the records have reached `limit`. Returns the size of the record that it
/// changes, as far as it is in memory.
pub(super) fn check(
    view: &StateView,
    command: &Command,
    limit: Option<Limit>,
) -> Result<usize, Refused> {
    // Each member has to load this field to apply the command, so a good copy must exist.
    let needed = large::needed_by(&view.read(), command);
    needed.map(large::load).transpose()?;
    let command = command.inner();
    let record = target(command).and_then(|key| view.read().stored(key));
    let bytes = record
        .as_ref()
        .map_or(0, |record| encoded_len(&split(record).0));
    if (limit.is_none() && bytes < RECORD_BYTES_MAX) || !adds_data(view, command) {
        return Ok(bytes);
    }
    Err(match limit {
        None => {
            let text = format!(
                "The node has reached its size limit of {} MiB. Remove data from its fields first.",
                RECORD_BYTES_MAX >> 20
            );
            Refused::new(413, text)
        }
        Some(Limit::Quota(quota)) => {
            let text = format!(
                "The records have reached their quota of {} MiB, and this request would add data. Delete data, or give the \
                 conductors more memory; see `[cluster] quota_mib`.",
                quota >> 20
            );
            Refused::new(507, text)
        }
        Some(Limit::Disks) => Refused::new(
            507,
            "The disks of the conductors are nearly full, and this request would add data. `baton status` names the conductors. \
             Make room there, or delete data.",
        ),
    })
}

fn target(command: &Command) -> Option<Change> {
    Some(match command {
        Command::NodeEdit(edit) => Change::Node(edit.node),
        Command::NodeAct(act) => Change::Node(act.node),
        Command::NodeDelete(delete) => Change::Node(delete.node),
        Command::Object(ObjectCommand::Replace { object, .. }) => {
            Change::Object(object.kind, object.id)
        }
        Command::Object(ObjectCommand::Delete { kind, id }) => Change::Object(*kind, *id),
        _ => return None,
    })
}

pub(super) fn adds_data(view: &StateView, command: &Command) -> bool {
    let command = command.inner();
    let record = target(command).and_then(|key| view.read().stored(key));
    match (command, &record) {
        (
            Command::NodeCreate(_)
            | Command::NodeDiscover(_)
            | Command::NodeImport(_)
            | Command::Object(ObjectCommand::Create(_) | ObjectCommand::Allocate(_))
            | Command::Rollout(RolloutCommand::Create(..)),
            _,
        ) => true,
        (Command::Object(ObjectCommand::Replace { object, .. }), Some(Stored::Object(old))) => {
            object.body.len() > old.body.len()
        }
        (Command::NodeEdit(edit), Some(Stored::Node(node))) => edits_add_data(&edit.edits, node),
        (Command::NodeAct(act), Some(Stored::Node(node))) => work_adds_data(&act.changes, node),
        _ => false,
    }
}

fn edits_add_data(edits: &[NodeEdit], node: &NodeRecord) -> bool {
    let mut edited = node.clone();
    for edit in edits {
        let is_operating = matches!(
            edit,
            NodeEdit::Maintenance { .. }
                | NodeEdit::Protect(_)
                | NodeEdit::Lift(_)
                | NodeEdit::RebootFence(_)
                | NodeEdit::DriverInfo(_)
                | NodeEdit::Pin(_)
                | NodeEdit::System(_)
                | NodeEdit::TokenGiven
        );
        if !is_operating || encoded_len(edit) > OPERATING_EDIT_BYTES_MAX {
            edit.clone().apply(&mut edited);
        }
    }
    // Encoding `instance_info` could read the disk.
    let size =
        |mut node: NodeRecord| std::mem::take(&mut node.instance_info).len() + encoded_len(&node);
    size(edited) > size(node.clone())
}

/// Whether `changes` start an inspection, or work with large arguments such as a config drive.
fn work_adds_data(changes: &[NodeChange], node: &NodeRecord) -> bool {
    let (mut is_request, mut is_inspection, mut replaced) = (false, false, 0);
    for change in changes {
        match change {
            NodeChange::Asked { .. } => is_request = true,
            NodeChange::Provision {
                verb: Verb::Inspect,
                ..
            } => is_inspection = true,
            NodeChange::InternalInfo(_) => replaced += node.driver_internal_info.len(),
            NodeChange::InstanceInfo(_) => replaced += node.instance_info.len(),
            _ => {}
        }
    }
    is_request && (is_inspection || encoded_len(&changes) > replaced + SMALL_BYTES_MAX)
}
