//! The part of `apply` (which executes Raft log entries) that creates, changes and deletes
//! *objects*: all records other than nodes, such as ports, allocations and history rows.

use super::Entry;
use crate::authority::handover;
use crate::command::{PortEdit, Refusal, Reply, UserAction};
use crate::ids::{Epoch, NodeId, Revision};
use crate::inspection::report;
use crate::json::Json;
use crate::level::Feature;
use crate::machine::FoundPort;
use crate::node::edit::Refused;
use crate::node::power::PowerCause;
use crate::node::protection::ProtectionKind;
use crate::node::record::NodeRecord;
use crate::object::allocation::{self, Allocate};
use crate::object::history_page::Header;
use crate::object::removal::{self, Removal};
use crate::object::rules::{check_create, check_delete, check_replace};
use crate::object::{self, Kind, Object, ObjectCommand, PER_NODE_MAX, SERIAL_BITS, history, vif};
use crate::state::Change;
use serde_json::{Map, Value};
use std::sync::Arc;
use uuid::Uuid;

/// The maximum number of ports that one inspection creates. The limit is above the forty or so
/// network ports of the largest machines. It is below 64, the most objects that one proposal can
/// create, because a proposal numbers its objects with [`SERIAL_BITS`] bits.
pub(super) const PORTS_MAX: usize = 48;

/// The key of the port field that describes its cabling.
const LINK: &str = "local_link_connection";

/// Returns the `new` firmware components, each with its `initial_version` from `old`.
fn with_first_versions(new: &Json, old: &Json) -> Json {
    const FIRST: &str = "initial_version";
    let known = old.to_map();
    let mut all = new.to_map();
    for (name, component) in &mut all {
        let first = known.get(name).and_then(|component| component.get(FIRST));
        if let (Some(first), Some(component)) = (first, component.as_object_mut()) {
            component.insert(FIRST.to_owned(), first.clone());
        }
    }
    Json::from_map(&all)
}

/// Returns the `new` firmware components with their `last_version_flashed`. As in Ironic, a version
/// that differs from the one in `old` counts as flashed. If `new` has no NICs, the NICs of `old`
/// are kept, because HPE's BMCs hide NICs while the machine is off.
fn with_history(new: &Json, old: &Json) -> Json {
    const CURRENT: &str = "current_version";
    const FLASHED: &str = "last_version_flashed";
    let mut all = new.to_map();
    let shows_cards = all.keys().any(|name| name.starts_with("nic:"));
    for (name, known) in old.to_map() {
        if let Some(Value::Object(component)) = all.get_mut(&name) {
            let changed = component.get(CURRENT).filter(|now| **now != known[CURRENT]);
            if let Some(flashed) = changed.or(known.get(FLASHED)).cloned() {
                component.insert(FLASHED.to_owned(), flashed);
            }
        } else if !shows_cards && name.starts_with("nic:") {
            all.insert(name, known);
        }
    }
    Json::from_map(&all)
}

impl Entry<'_> {
    pub(super) fn object(&mut self, command: ObjectCommand) -> Result<Reply, Refusal> {
        match command {
            ObjectCommand::Create(object) => {
                check_create(self.state, &object)?;
                Ok(self.put_new(*object))
            }
            ObjectCommand::Replace { object, expect } => self.replace(*object, expect),
            ObjectCommand::Delete { kind, id } => self.delete_object(kind, id),
            ObjectCommand::Allocate(request) => self.allocate(*request),
        }
    }

    fn replace(&mut self, mut object: Object, expect: Revision) -> Result<Reply, Refusal> {
        let old = Arc::clone(self.found(object.kind, object.id)?);
        if old.revision != expect {
            return Err(Refusal::Moved {
                revision: old.revision,
            });
        }
        object.serial = old.serial;
        object.revision = old.revision.next();
        object.created_at = old.created_at;
        object.updated_at = Some(self.at);
        check_replace(self.state, &old, &object)?;
        Ok(self.put_object(object))
    }

    fn delete_object(&mut self, kind: Kind, id: Uuid) -> Result<Reply, Refusal> {
        let object = Arc::clone(self.found(kind, id)?);
        check_delete(self.state, &object)?;
        let bound = object.node.filter(|_| allocation::is_active(&object));
        self.remove_object(kind, id);
        if let Some(node) = bound
            && let Some(node) = self.state.node(node)
            && node.allocation_uuid == Some(id)
        {
            let mut node = NodeRecord::clone(node);
            node.allocation_uuid = None;
            node.instance_uuid = None;
            node.updated_at = Some(self.at);
            self.put(node);
        }
        Ok(self.object_reply(object.revision.next()))
    }

    fn allocate(&mut self, request: Allocate) -> Result<Reply, Refusal> {
        // Validate the allocation without its node, because `allocation::decide` checks the node.
        let unbound = Object {
            node: None,
            ..request.object.clone()
        };
        check_create(self.state, &unbound)?;
        let decided = allocation::decide(self.state, request, self.at)?;
        if let Some(node) = decided.node {
            self.check_unique(&node)?;
            self.put(node);
        }
        Ok(self.put_new(decided.object))
    }

    pub(super) fn remove_object(&mut self, kind: Kind, id: Uuid) {
        self.state.remove_object(kind, id);
        self.touch(Change::Object(kind, id));
    }

    /// Adds the rows of the node history that describe the change from the stored record to `new`.
    /// Then drops the oldest rows that exceed the limits on number and size.
    pub(super) fn write_history(&mut self, new: &NodeRecord, host: &str, summary: Option<&str>) {
        let Some(old) = self.state.node(new.id) else {
            return;
        };
        let old = Arc::clone(old);
        if let Some(erasure) = new
            .last_erasure()
            .filter(|one| old.last_erasure() != Some(one))
        {
            let row = history::note(new, host, self.at, self.next_serial(), &erasure.to_string());
            self.put_history(new.id, vec![row]);
        }
        let (old, serial) = (&*old, self.next_serial());
        let mut rows = history::rows(old, new, host, summary, self.at, serial);
        if rows.is_empty() && self.state.has(Feature::MonitoringHistory) {
            // These rows would soon displace all others.
            let is_failed_repetition = self.state.has(Feature::QuietRepetitions)
                && new.is_protected_by(ProtectionKind::EmergencyStop)
                && new.power_source.map(|source| source.cause) == Some(PowerCause::Unmet);
            let enforced = history::held(old, new, host, self.at, serial).or_else(|| {
                history::enforced(old, new, host, self.at, serial).filter(|_| !is_failed_repetition)
            });
            rows.extend(enforced.or_else(|| history::health(old, new, host, self.at, serial)));
            let serial = serial.saturating_add(rows.len() as u64);
            rows.extend(history::log_alarm(old, new, host, self.at, serial));
        }
        self.put_history(new.id, rows);
    }

    pub(super) fn write_warnings(&mut self, node: &NodeRecord, host: &str, texts: &[Box<str>]) {
        for text in texts {
            let row = history::warning(node, host, self.at, self.next_serial(), text);
            self.put_history(node.id, vec![row]);
        }
    }

    fn put_history(&mut self, node: NodeId, rows: Vec<Object>) {
        if rows.is_empty() || !self.keeps_history {
            return;
        }
        for row in rows {
            self.made = self.made.saturating_add(1);
            self.put_object(row);
        }
        self.trim_history(node, false);
    }

    /// Runs `change` and, if it succeeds, adds `action` to the history, before the rows that
    /// `change` has written.
    pub(super) fn attributed(
        &mut self,
        action: Option<UserAction>,
        change: impl FnOnce(&mut Self) -> Result<Reply, Refusal>,
    ) -> Result<Reply, Refusal> {
        let Some(action) = action else {
            return change(self);
        };
        let serial = self.next_serial();
        self.made = self.made.saturating_add(1);
        self.user = Some(action.user.clone());
        let reply = change(self)?;
        if let Some(node) = self.state.node(action.node).filter(|_| self.keeps_history) {
            self.put_object(action.row(node, &self.state.host_of(self.by), self.at, serial));
            self.trim_history(action.node, true);
        }
        Ok(reply)
    }

    /// Keeps the reason of a maintenance in the history, if an edit to `new` has replaced it.
    pub(super) fn write_replaced_maintenance(&mut self, new: &NodeRecord) {
        let old = self.state.node(new.id);
        if let Some(reason) = old.and_then(|old| new.replaced_maintenance(old)) {
            let text = format!("A new maintenance has replaced the one with this reason: {reason}");
            let host = self.state.host_of(self.by);
            let row = history::note(new, &host, self.at, self.next_serial(), &text);
            self.put_history(new.id, vec![row]);
        }
    }

    /// Adds to a node's history that the user of this entry has `done` something. An entry can have
    /// more nodes than serials, so the rows of its nodes share one.
    pub(super) fn write_decision(&mut self, node: &NodeRecord, done: &str) {
        let user = self.user.clone();
        let Some(user) = user.filter(|_| self.state.has(Feature::DecisionHistory)) else {
            return;
        };
        let action = UserAction {
            node: node.id,
            event: format!("{user} {done}.").into(),
            user,
        };
        let host = self.state.host_of(self.by);
        self.put_object(action.row(node, &host, self.at, self.next_serial()));
        self.trim_history(node.id, true);
    }

    pub(super) fn remember_removal(&mut self, node: &NodeRecord) {
        if !self.state.has(Feature::Removals) {
            return;
        }
        let removal = Removal {
            name: node.name.clone(),
            user: self.user.clone(),
            conductor: self.state.host_of(self.by),
            erasure: node
                .last_erasure()
                .map(|one| (one.at, one.to_string().into())),
        };
        self.put_new(removal.object(node));
        let ids = || {
            self.state
                .objects()
                .after(Kind::Removal, None)
                .map(|one| one.id)
        };
        let oldest = ids().nth(removal::KEPT_MAX).and_then(|_| ids().next());
        if let Some(oldest) = oldest {
            self.remove_object(Kind::Removal, oldest);
        }
    }

    /// Drops what exceeds the limits for the rows of `users` or for the others, and fills pages.
    fn trim_history(&mut self, node: NodeId, users: bool) {
        let newest = |kind| {
            self.state
                .objects()
                .of_node(node, kind, None)
                .rev()
                .cloned()
        };
        let mut limits = history::Retention::new(users);
        let (mut kept, mut dropped): (Vec<_>, Vec<_>) = newest(Kind::History)
            .filter(|row| history::has_user(row) == users)
            .partition(|row| limits.keeps_row(row));
        dropped.extend(newest(Kind::HistoryPage).filter(|page| {
            let header = Header::of(page);
            header.users == users && !limits.keeps_page(&header)
        }));
        if self.state.has(Feature::HistoryPages) {
            kept.reverse();
            for rows in kept.as_chunks().0 {
                self.put_object(history::page(rows));
                dropped.extend_from_slice(rows);
            }
        }
        for object in dropped {
            self.remove_object(object.kind, object.id);
        }
    }

    /// Stores data collected from a machine, such as its firmware versions. A firmware component
    /// keeps its `initial_version`.
    pub(super) fn put_findings(&mut self, node: NodeId, kind: Kind, body: &Json) {
        let old = self.state.objects().get(kind, node.0).map(Arc::clone);
        let body = match &old {
            Some(old) if kind == Kind::Firmware && self.state.has(Feature::FirmwareHistory) => {
                with_history(&with_first_versions(body, old.json()), old.json())
            }
            Some(old) if kind == Kind::Firmware => with_first_versions(body, old.json()),
            Some(_) | None => body.clone(),
        };
        match old {
            Some(old) if old.body == body => {}
            Some(old) => {
                self.put_object(Object {
                    body: body.into(),
                    revision: old.revision.next(),
                    updated_at: Some(self.at),
                    ..Object::clone(&old)
                });
            }
            None => {
                let mut object = Object::new(kind, node.0, self.at);
                object.node = Some(node);
                object.body = body.into();
                self.put_new(object);
            }
        }
    }

    /// Creates a port for each MAC address that has none. If another node has a port with the
    /// address, that port is not moved to this node, because the latest inspection is not
    /// necessarily the correct one.
    pub(super) fn put_ports(&mut self, node: NodeId, found: &[FoundPort]) {
        for FoundPort { mac, link } in found.iter().take(PORTS_MAX) {
            let link = Value::Object(link.to_map());
            if let Some(known) = self.state.objects().by_address(Kind::Port, mac) {
                if known.node == Some(node) {
                    self.store_link(known.clone(), link);
                }
                continue;
            }
            let mut port = Object::new(
                Kind::Port,
                object::derived_id(node, self.next_serial()),
                self.at,
            );
            port.node = Some(node);
            port.body = Json::from_map(&Map::from_iter([
                ("address".to_owned(), Value::from(&**mac)),
                ("pxe_enabled".to_owned(), Value::Bool(true)),
                ("extra".to_owned(), Value::Object(Map::new())),
                (LINK.to_owned(), link),
            ]))
            .into();
            let mine = self.state.objects().count_of_node(node, Kind::Port);
            if mine < PER_NODE_MAX {
                self.put_new(port);
            }
        }
    }

    /// Stores the `local_link_connection` of a port, unless the port has one already.
    fn store_link(&mut self, known: Arc<Object>, link: Value) {
        let mut body = known.fields();
        let is_known = |link: &Value| link.as_object().is_some_and(|link| !link.is_empty());
        if !is_known(&link) || body.get(LINK).is_some_and(is_known) {
            return;
        }
        body.insert(LINK.to_owned(), link);
        self.put_body(known, &body);
    }

    fn put_body(&mut self, known: Arc<Object>, body: &Map<String, Value>) {
        let mut port = Arc::unwrap_or_clone(known);
        port.body = Json::from_map(body).into();
        port.revision = port.revision.next();
        port.updated_at = Some(self.at);
        self.put_object(port);
    }

    /// Edits or deletes ports of `node`. Ports of other nodes are left unchanged.
    pub(super) fn edit_ports(&mut self, node: NodeId, edits: Vec<PortEdit>) {
        for PortEdit { mac, fields } in edits {
            let known = self.state.objects().by_address(Kind::Port, &mac);
            let Some(known) = known.filter(|port| port.node == Some(node)).cloned() else {
                continue;
            };
            let Some(fields) = fields else {
                self.remove_object(Kind::Port, known.id);
                continue;
            };
            let mut body = known.fields();
            for (name, value) in fields.to_map() {
                match value {
                    Value::Null => body.remove(&name),
                    value => body.insert(name, value),
                };
            }
            self.put_body(known, &body);
        }
    }

    pub(super) fn put_report(&mut self, node: NodeId, collected: &Json) -> Result<Reply, Refusal> {
        if let Some(body) = report::merge_report(self.state, &self.record(node)?, collected) {
            self.put_findings(node, Kind::Report, &body);
        }
        Ok(self.done())
    }

    /// Deletes the node's inspection report (the data of the agent's collectors) if the change from
    /// the stored record to `new` makes the report outdated.
    pub(super) fn forget_report(&mut self, new: &NodeRecord) {
        if self.state.objects().get(Kind::Report, new.id.0).is_some()
            && let Some(old) = self.state.node(new.id)
            && report::is_outdated(old, new)
        {
            self.remove_object(Kind::Report, new.id.0);
        }
    }

    /// Detaches the VIFs from the ports of a node whose instance is gone (Ironic
    /// `common/network.py`, `remove_vifs_from_node`).
    pub(super) fn forget_vifs(&mut self, node: NodeId) {
        let used: Vec<Object> = vif::ports_and_groups(self.state, node)
            .filter(|port| vif::vif_of(port).is_some())
            .map(|port| vif::with_vif(port, None))
            .collect();
        for port in used {
            self.put_object(Object {
                revision: port.revision.next(),
                updated_at: Some(self.at),
                ..port
            });
        }
    }

    /// Deletes the volume targets of a node, so that the next instance does not get them (Ironic
    /// `deploy_utils.py`, `tear_down_storage_configuration`).
    pub(super) fn forget_volumes(&mut self, node: NodeId) {
        let targets = self.state.objects().of_node(node, Kind::VolumeTarget, None);
        for id in targets.map(|target| target.id).collect::<Vec<_>>() {
            self.remove_object(Kind::VolumeTarget, id);
        }
    }

    /// Acts if the edit from the stored record to `new` takes the node away from its `owner` or
    /// `lessee` project. Removes whatever would connect the next project to the networks and
    /// volumes of the former project. The VIFs and volumes stay if an instance still uses the node.
    pub(super) fn forget_former_project(&mut self, new: &NodeRecord) {
        let old = self.state.node(new.id);
        let Some(old) = old.filter(|old| handover::loses_project(old, new)) else {
            return;
        };
        let ends_use = handover::ends_use(old, new);
        let ports = self.state.objects().of_node(new.id, Kind::Port, None);
        for port in ports.cloned().collect::<Vec<_>>() {
            let mut body = port.fields();
            let extra = body.get_mut("extra").and_then(Value::as_object_mut);
            if extra.is_some_and(|extra| extra.remove("switchport").is_some()) {
                self.put_body(port, &body);
            }
        }
        if ends_use {
            self.forget_vifs(new.id);
            self.forget_volumes(new.id);
        }
    }

    /// Removes the values of former projects from `new`, names them in the history, and has the
    /// clean-up eject a virtual medium of such a project.
    pub(super) fn forget_former_values(&mut self, new: &mut NodeRecord) {
        let Some(old) = self.state.node(new.id) else {
            return;
        };
        if handover::leaves_medium(old, new) {
            new.unfinished.eject = true;
        }
        let paths = handover::forget_values(self.state, old, new);
        if !paths.is_empty() {
            let text = format!(
                "Removed what a former project had set: {}.",
                paths.join(", ")
            );
            let host = self.state.host_of(self.by);
            self.write_warnings(new, &host, &[text.into_boxed_str()]);
        }
    }

    fn found(&self, kind: Kind, id: Uuid) -> Result<&Arc<Object>, Refusal> {
        self.state.objects().get(kind, id).ok_or_else(|| {
            Refusal::Rule(Refused::new(
                404,
                format!("{kind} {id} could not be found."),
            ))
        })
    }

    const fn next_serial(&self) -> u64 {
        (self.position.serial() << SERIAL_BITS).saturating_add(self.made)
    }

    pub(super) fn put_new(&mut self, mut object: Object) -> Reply {
        object.serial = self.next_serial();
        self.made = self.made.saturating_add(1);
        object.revision = Revision(1);
        object.created_at = self.at;
        object.updated_at = None;
        self.put_object(object)
    }

    fn put_object(&mut self, object: Object) -> Reply {
        let reply = self.object_reply(object.revision);
        self.touch(Change::Object(object.kind, object.id));
        self.state.put_object(Arc::new(object));
        reply
    }

    const fn object_reply(&self, revision: Revision) -> Reply {
        Reply::Done {
            index: self.position.index,
            revision,
            epoch: Epoch(0),
        }
    }
}
