//! Builds the rows of a node's history. They are derived from the node record before and after a
//! change, when the Raft log entry of that change is applied.

use super::history_page::{self, Header};
use super::{Kind, Object, SERIAL_BITS, derived_id, is_derived_from};
use crate::command::UserAction;
use crate::ids::{NodeId, WallMs};
use crate::json::Json;
use crate::machine::Health;
use crate::node::intent::IntentKind;
use crate::node::power::show;
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::state::ClusterState;
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// Most rows kept per node; the oldest go first. Ironic keeps 300 in its database.
pub const ROWS_MAX: usize = 64;

/// The maximum size of one node's history: 100,000 full histories take about 3 GiB of each disk.
/// The row for the end of a deployment takes up to 2,000 bytes, and other rows about 400.
const BYTES_MAX: usize = 32 << 10;

/// Most rows of [`UserAction`]s kept per node: those of about five instances. They are counted
/// apart, so that a script which edits a node each minute displaces no errors.
pub const USER_ROWS_MAX: usize = 32;

/// Counts the rows of users or the other rows of a node, from the newest to the oldest.
pub(crate) struct Retention {
    rows_max: usize,
    rows: usize,
    bytes: usize,
}

impl Retention {
    pub(crate) const fn new(users: bool) -> Self {
        Self {
            rows_max: if users { USER_ROWS_MAX } else { ROWS_MAX },
            rows: 0,
            bytes: 0,
        }
    }

    pub(crate) fn keeps_row(&mut self, row: &Object) -> bool {
        self.rows += 1;
        self.bytes += row.body.len();
        self.rows <= self.rows_max && self.bytes <= BYTES_MAX
    }

    /// A page stays as long as any of its rows could be within the limits.
    pub(crate) const fn keeps_page(&mut self, header: &Header) -> bool {
        let has_room = self.rows < self.rows_max && self.bytes < BYTES_MAX;
        self.rows += history_page::ROWS;
        self.bytes += header.bytes;
        has_room
    }
}

/// Returns the history of a node, oldest first. This can read the disk, so `state` should be a
/// copy.
#[must_use]
pub fn of_node(state: &ClusterState, node: NodeId) -> Vec<Arc<Object>> {
    let of = |kind| state.objects().of_node(node, kind, None);
    let older = of(Kind::HistoryPage).flat_map(|page| history_page::unpack(page));
    let mut rows = Vec::from_iter(older.chain(of(Kind::History).cloned()));
    rows.sort_by_key(|row| std::cmp::Reverse(row.serial));
    // The oldest page can have rows beyond the limits.
    let mut limits = [false, true].map(Retention::new);
    rows.retain(|row| limits[usize::from(has_user(row))].keeps_row(row));
    rows.reverse();
    rows
}

/// Returns the node that a row with this id belongs to, without reading a page. It visits all nodes
/// unless that is `likely`.
#[must_use]
pub fn node_of(state: &ClusterState, row: Uuid, likely: NodeId) -> Option<NodeId> {
    let mut nodes = std::iter::once(likely).chain(state.nodes().map(|node| node.id));
    nodes.find(|node| is_derived_from(row, *node))
}

/// Returns the page for consecutive rows of users, or for other ones.
pub(crate) fn page(rows: &[Arc<Object>; history_page::ROWS]) -> Object {
    let mut work = Vec::from_iter(rows.iter().rev().filter_map(|row| work_of(row)));
    work.dedup_by(|older, newer| older.1 == newer.1);
    work.reverse();
    let header = Header {
        users: has_user(&rows[0]),
        bytes: rows.iter().map(|row| row.body.len()).sum(),
        work,
    };
    history_page::pack(&header, rows)
}

impl NodeRecord {
    /// Returns the reason of a user's maintenance in the `old` record, if another maintenance has
    /// replaced it in this one.
    #[must_use]
    pub fn replaced_maintenance(&self, old: &Self) -> Option<Box<str>> {
        let reason_of = |node: &Self| {
            let protections = node.protections();
            let mut protections = protections.iter();
            let found = protections.find(|found| found.kind == ProtectionKind::Maintenance);
            found.map(|maintenance| maintenance.reason.clone())
        };
        let former = old.maintenance.then(|| reason_of(old))???;
        (reason_of(self)?.as_ref() != Some(&former)).then_some(former)
    }
}

impl UserAction {
    pub(crate) fn row(&self, node: &NodeRecord, host: &str, at: WallMs, serial: u64) -> Object {
        let mut row = row(node, node, host, at, serial, "INFO", &self.event);
        let mut body = row.fields();
        body.insert("user".to_owned(), (*self.user).into());
        body.insert("event_type".to_owned(), "request".into());
        body.remove("duration_seconds");
        row.body = Json::from_map(&body).into();
        row
    }
}

/// Whether the row comes from a [`UserAction`]. This finds only the key, because JSON escapes the
/// quotes in a value.
pub(crate) fn has_user(row: &Object) -> bool {
    row.json().text().contains(",\"user\":\"")
}

/// Returns the history rows for a change of a node record. A row is written for a new error, for
/// the end of an operation such as a deployment, and for the start and the end of automatic
/// maintenance. Ironic records neither of the last two.
pub(crate) fn rows(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    summary: Option<&str>,
    at: WallMs,
    serial: u64,
) -> Vec<Object> {
    let mut rows = Vec::new();
    if let Some(error) = &new.last_error
        && old.last_error != new.last_error
    {
        rows.push(row(old, new, host, at, serial, "ERROR", error));
    } else if let (None, Some(_), Some(reason)) = (old.fault, new.fault, &new.maintenance_reason) {
        rows.push(row(old, new, host, at, serial, "ERROR", reason));
    }
    if let (Some(fault), None, false) = (old.fault, new.fault, new.maintenance) {
        let event = format!(
            "Node {} is recovered from {} with actual power state '{}'.",
            new.id,
            fault.as_str(),
            show(new.power_state)
        );
        let serial = serial.saturating_add(2);
        rows.push(row(old, new, host, at, serial, "INFO", &event));
    }
    let (from, to) = (old.provision_state, new.provision_state);
    if from != to && (to.is_stable() || to.is_failed()) {
        let mut event = format!("Node moved from provision state \"{from}\" to \"{to}\".");
        if let Some(summary) = summary {
            event.push_str(&format!(" {summary}"));
        }
        let serial = serial.saturating_add(1);
        rows.push(row(old, new, host, at, serial, "INFO", &event));
    }
    rows
}

/// Returns the row for a machine that power sync has switched back to its recorded power state, so
/// that operators can see who switched it.
pub(crate) fn enforced(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
) -> Option<Object> {
    let ended = old.intent.as_ref().filter(|_| new.intent.is_none())?;
    let IntentKind::Power {
        request,
        caller: None,
        ..
    } = &ended.kind
    else {
        return None;
    };
    let event = format!(
        "The machine was not in its recorded power state, so power sync sent \"{request}\". Its state is \"{}\" now.",
        show(new.power_state)
    );
    Some(row(old, new, host, at, serial, "INFO", &event))
}

/// Returns the row for a machine in the wrong power state that power sync does not switch back, for
/// example because of a hardware fault.
pub(crate) fn held(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
) -> Option<Object> {
    let held = new.awaiting_decision().filter(|_| old.held != new.held)?;
    let mut event = format!(
        "The state of the machine is \"{}\" instead of \"{}\". Power sync does not correct it, because {}.",
        show(new.power_state),
        held.expected,
        held.reason.explanation()
    );
    if let Some(fault) = &held.fault {
        event.push_str(&format!(" Fault: {fault}."));
    }
    Some(row(old, new, host, at, serial, "INFO", &event))
}

/// Returns the row for a change of health to or from a bad value.
pub(crate) fn health(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
) -> Option<Object> {
    let (from, to) = (old.health(), new.health());
    (from != to && from.max(to) > Some(Health::Ok)).then(|| {
        let [from, to] = [from, to].map(|health| health.map_or("unknown", Health::as_str));
        let event = format!("The health of the machine changed from {from} to {to}.");
        row(old, new, host, at, serial, "INFO", &event)
    })
}

/// Returns the row for a critical entry in the event log of the BMC.
pub(crate) fn log_alarm(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
) -> Option<Object> {
    let alarm = new.log_alarm.as_ref()?;
    (alarm.is_open && old.log_alarm != new.log_alarm).then(|| {
        let event = format!("The BMC has logged a critical event: {}", alarm.text);
        row(old, new, host, at, serial, "ERROR", &event)
    })
}

pub(crate) fn note(node: &NodeRecord, host: &str, at: WallMs, serial: u64, text: &str) -> Object {
    row(node, node, host, at, serial, "INFO", text)
}

pub(crate) fn warning(
    node: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
    text: &str,
) -> Object {
    row(node, node, host, at, serial, "WARNING", text)
}

fn row(
    old: &NodeRecord,
    new: &NodeRecord,
    host: &str,
    at: WallMs,
    serial: u64,
    severity: &str,
    event: &str,
) -> Object {
    let mut row = Object::new(Kind::History, derived_id(new.id, serial), at);
    row.serial = serial;
    row.node = Some(new.id);
    let since = old.provision_updated_at.unwrap_or(old.created_at);
    let body = json!({
        "severity": severity,
        "event": event,
        "event_type": if old.fault == new.fault && old.health() == new.health() && old.log_alarm == new.log_alarm {
            event_type(old.provision_state)
        } else {
            MONITORING
        },
        "conductor": host,
        "state": new.provision_state.as_str(),
        "target_provision_state": new.target_provision_state.map(ProvisionState::as_str),
        "duration_seconds": at.0.saturating_sub(since.0) / 1000,
    });
    if let Value::Object(body) = body {
        row.body = Json::from_map(&body).into();
    }
    row
}

/// Returns the `event_type` of the operation that was running on a node at the Raft log position
/// `place` (a `Position::serial`). If the operation has ended, the type comes from the first
/// history row at or after `place` that is not a `MONITORING` row. Otherwise the type comes from
/// the current provision state.
pub(crate) fn work_at(state: &ClusterState, node: &NodeRecord, place: u64) -> String {
    let before = (place << SERIAL_BITS).saturating_sub(1);
    let after = |kind| state.objects().of_node(node.id, kind, Some(before));
    let older = after(Kind::HistoryPage).flat_map(|page| Header::of(page).work);
    older
        .chain(after(Kind::History).filter_map(|row| work_of(row)))
        .find(|(serial, _)| *serial > before)
        .map_or_else(
            || event_type(node.provision_state).to_owned(),
            |(_, kind)| kind,
        )
}

/// Returns the serial and the `event_type` of a row that comes from an operation.
fn work_of(row: &Object) -> Option<(u64, String)> {
    let kind = row.fields().remove("event_type")?;
    let kind = kind
        .as_str()
        .filter(|kind| *kind != MONITORING && !has_user(row))?;
    Some((row.serial, kind.to_owned()))
}

/// The `event_type` of rows that do not come from an operation on the node.
const MONITORING: &str = "monitoring";

/// Returns Ironic's `event_type` of `node_history_record` for a state.
const fn event_type(state: ProvisionState) -> &'static str {
    match state {
        ProvisionState::Verifying | ProvisionState::Enroll => "verify",
        ProvisionState::Cleaning
        | ProvisionState::CleanWait
        | ProvisionState::CleanHold
        | ProvisionState::CleanFailed => "cleaning",
        ProvisionState::Deploying
        | ProvisionState::WaitCallBack
        | ProvisionState::DeployHold
        | ProvisionState::DeployFailed => "deploying",
        ProvisionState::Deleting | ProvisionState::Error => "unprovision",
        ProvisionState::Inspecting
        | ProvisionState::InspectWait
        | ProvisionState::InspectFailed => "introspection",
        ProvisionState::Adopting | ProvisionState::AdoptFailed => "adoption",
        ProvisionState::Rescuing
        | ProvisionState::RescueWait
        | ProvisionState::RescueFailed
        | ProvisionState::Rescue
        | ProvisionState::Unrescuing
        | ProvisionState::UnrescueFailed => "rescue",
        ProvisionState::Servicing
        | ProvisionState::ServiceWait
        | ProvisionState::ServiceHold
        | ProvisionState::ServiceFailed => "servicing",
        ProvisionState::Manageable | ProvisionState::Available | ProvisionState::Active => {
            MONITORING
        }
    }
}
