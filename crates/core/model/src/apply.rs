//! `apply`: the one function that changes the replicated state. Each conductor (baton process)
//! calls it for every proposal in the Raft log.
//!
//! It is deterministic, does no I/O and has a result for every input. A command is applied whole or
//! refused whole. A proposal that is in the log twice, because it was retried, gets the same reply
//! as the first time.
//!
//! Terms:
//! - The *owner* of a node is the conductor that manages it.
//! - A *session* is a conductor's time-limited right to manage nodes. The *incarnation* numbers the
//!   sessions of one conductor.
//! - *Work* is an operation that holds a node's lock. An *intent* is that lock, together with a
//!   description of the work.
//! - The *epoch* of a node counts its owners: changes proposed with an old epoch are refused.
//! - `level()` is the cluster's *feature level*, the version of its data format. It is raised only
//!   when all conductors support the new level. Newer rules apply only from a given level on, so
//!   that old and new versions of baton compute the same state.

use crate::authority::authors::MEDIUM_AUTHOR;
use crate::command::{
    ActOnNode, BreakLock, Command, DeleteNode, DiscoveredNode, EditNode, NodeChange, OwnerToken,
    Proposal, Refusal, Reply, Session, UserAction, by,
};
use crate::compat::broken_lock;
use crate::console;
use crate::hardware::PowerDriver;
use crate::ids::{
    ConductorId, Epoch, Incarnation, IntentId, LogIndex, NodeId, Position, Revision, WallMs,
};
use crate::json::Json;
use crate::level::Feature;
use crate::node::edit::{NodeEdit, Refused, check_deletable, check_editable};
use crate::node::error_info::ErrorKind;
use crate::node::held::Held;
use crate::node::intent::{Intent, IntentKind};
#[cfg(feature = "next-version")]
use crate::node::kept::Kept;
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::{ProvisionState, Takeover, Verb};
use crate::node::record::{NodeRecord, Onsets, PowerSource, REQUESTS_REMEMBERED};
use crate::node::steps::{leave_steps, step_of};
use crate::node::unfinished::Unfinished;
use crate::node::{cleanup, flash_guard, ramdisk};
use crate::object::Kind;
use crate::object::rules::{check_lock, check_release};
use crate::outbox::EventStatus;
use crate::port::work::WorkRules;
use crate::qualification::check_keeps_machine;
use crate::state::{Change, ClusterState, ConductorStatus, OutboxEvent, Replied};
use std::sync::Arc;

/// The result of applying a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    /// The reply for the proposer.
    pub reply: Reply,
    /// The records that the entry changed, in order and without duplicates.
    pub changes: Vec<Change>,
}

/// Applies the proposal at log position `position`.
pub fn apply(
    state: &mut ClusterState,
    position: impl Into<Position>,
    proposal: Proposal,
) -> Applied {
    if let Some(reply) = state.reply_to(proposal.id) {
        return Applied {
            reply: reply.clone(),
            changes: Vec::new(),
        };
    }
    let mut entry = Entry {
        state,
        position: position.into(),
        at: proposal.at,
        by: proposal.id.conductor,
        user: None,
        changes: Vec::new(),
        made: 0,
        keeps_history: true,
    };
    let reply = entry.run(proposal.command).unwrap_or_else(Reply::Refused);
    let replied = Replied {
        id: proposal.id,
        reply: reply.clone(),
    };
    let slot = Change::Reply(
        proposal.id.conductor,
        proposal.id.seq % crate::state::RETRY_SLOTS,
    );
    entry.touch(slot);
    let changes = entry.changes;
    state.put_reply(replied);
    Applied { reply, changes }
}

/// Returns the reply that a command would get now. It changes only this copy of the state.
#[must_use]
pub fn dry_run(mut copy: ClusterState, at: WallMs, command: Command) -> Reply {
    let mut entry = Entry::outside_the_log(&mut copy, at);
    entry.keeps_history = false;
    entry.run(command).unwrap_or_else(Reply::Refused)
}

mod bios_registry;
mod conductors;
mod corrections;
mod disks;
mod emergency;
mod events;
mod guard;
mod import;
mod logins;
mod protections;
mod rollouts;

struct Entry<'a> {
    state: &'a mut ClusterState,
    position: Position,
    at: WallMs,
    /// The conductor that proposed the entry.
    by: ConductorId,
    /// The user whose request the entry carries out.
    user: Option<Box<str>>,
    changes: Vec<Change>,
    /// The number of objects (records other than nodes) that this log entry has created so far. The
    /// count makes the serial number of each new object unique; see `next_serial`.
    made: u64,
    /// A dry run writes no history, for which it would have to copy the indexes of all objects.
    keeps_history: bool,
}

impl<'a> Entry<'a> {
    fn outside_the_log(state: &'a mut ClusterState, at: WallMs) -> Self {
        Self {
            state,
            position: LogIndex(0).into(),
            at,
            by: ConductorId(0),
            user: None,
            changes: Vec::new(),
            made: 0,
            keeps_history: true,
        }
    }
}

impl Entry<'_> {
    fn run(&mut self, command: Command) -> Result<Reply, Refusal> {
        match command {
            Command::ConductorUp(up) => self.conductor_up(up),
            Command::ConductorDraining(session) => {
                self.conductor_status(session, ConductorStatus::Draining)
            }
            Command::ConductorDown(session) => {
                self.conductor_status(session, ConductorStatus::Down)
            }
            Command::ConductorRemove(id) => {
                self.state.remove_conductor(id);
                self.touch(Change::Conductor(id));
                Ok(self.done())
            }
            Command::SessionExtension(extension) => {
                self.state.session_extension = extension;
                self.touch(Change::SessionExtension);
                Ok(self.done())
            }
            Command::NodeCreate(record) => self.create(*record),
            Command::NodeEdit(edit) => self.edit(edit),
            Command::NodeDelete(delete) => self.delete(&delete),
            Command::NodeAct(act) => self.act(act),
            Command::EventsDone(events) => Ok(self.events_done(&events)),
            Command::LockBreak(command) => self.break_lock(command),
            Command::Object(command) => self.object(command),
            Command::DrainOrder(order) => self.drain_order(order),
            Command::EventsClaim(claim) => self.claim_events(&claim),
            Command::DeadLetters(command) => Ok(self.decide_dead_letters(&command)),
            Command::EventsRelease(release) => Ok(self.release_events(&release)),
            Command::RaiseLevel(level) => {
                self.state.raise_level(level);
                self.touch(Change::Level);
                Ok(self.done())
            }
            Command::NodeDiscover(found) => self.discover(*found),
            Command::NodeReport((node, collected)) => self.put_report(node, &collected),
            Command::Corrections(command) => Ok(self.decide_corrections(command)),
            Command::Rollout(command) => self.change_rollouts(command),
            Command::EmergencyOff(off) => self.emergency_off(off),
            Command::NodeImport(import) => self.import(&import),
            Command::EmergencyFailed(node) => self.emergency_failed(node),
            Command::ComparisonStop(node) => self.comparison_stop(node),
            Command::Attributed((action, command)) => {
                self.attributed(Some(action), |entry| entry.run(*command))
            }
            #[cfg(feature = "next-version")]
            Command::NextVersion(text) => {
                self.state.set_next_version(text);
                self.touch(Change::NextVersion);
                Ok(self.done())
            }
        }
    }

    fn touch(&mut self, change: Change) {
        if !self.changes.contains(&change) {
            self.changes.push(change);
        }
    }

    const fn done(&self) -> Reply {
        Reply::Done {
            index: self.position.index,
            revision: Revision(0),
            epoch: Epoch(0),
        }
    }

    // --- Users' commands on nodes ----------------------------------------------------------------

    fn create(&mut self, mut record: NodeRecord) -> Result<Reply, Refusal> {
        if self.state.node(record.id).is_some() {
            let text = format!("A node with UUID {} already exists.", record.id);
            return Err(Refusal::Rule(Refused::new(409, text)));
        }
        self.check_unique(&record)?;
        self.check_parent(&record)?;
        self.check_chassis(&record)?;
        record.serial = self.position.serial();
        record.created_at = self.at;
        record.revision = Revision(1);
        // For upgrade tests: simulates a rule that a future version of baton adds.
        #[cfg(feature = "next-version")]
        if self.state.has(Feature::NextVersion) && record.kept.get("description").is_none() {
            let text = serde_json::Value::from("created by a rule of the next version");
            record.kept.update(Kept::field("description", &text));
            record.next_version = true;
        }
        Ok(self.put(record))
    }

    fn discover(&mut self, found: DiscoveredNode) -> Result<Reply, Refusal> {
        let objects = self.state.objects();
        let mut ports = found.ports.iter();
        if let Some(port) = ports.find(|port| objects.by_address(Kind::Port, &port.mac).is_some()) {
            let text = format!("A port with the address {} already exists.", port.mac);
            return Err(Refusal::Rule(Refused::new(409, text)));
        }
        let node = found.node.id;
        let reply = self.create(found.node)?;
        self.put_findings(node, Kind::Inventory, &found.inventory);
        self.put_ports(node, &found.ports);
        self.edit_ports(node, found.port_edits);
        Ok(reply)
    }

    fn edit(&mut self, edit: EditNode) -> Result<Reply, Refusal> {
        let mut record = self.record(edit.node)?;
        if edit
            .expect
            .is_some_and(|revision| revision != record.revision)
        {
            return Err(Refusal::Moved {
                revision: record.revision,
            });
        }
        let level = self.state.level();
        let is_flag = |edit: &NodeEdit| match edit {
            NodeEdit::Maintenance { .. }
            | NodeEdit::Protect(_)
            | NodeEdit::Lift(_)
            | NodeEdit::RebootFence(_)
            | NodeEdit::Pin(_)
            | NodeEdit::Rack(_)
            | NodeEdit::System(_)
            | NodeEdit::Qualification(_)
            | NodeEdit::TokenGiven => true,
            // Allow enabling the console during work, because the console is needed most while a
            // boot hangs.
            NodeEdit::ConsoleEnabled(_) => self.state.has(Feature::Consoles),
            // A medium can be inserted while work waits.
            NodeEdit::Keep(kept) => {
                self.state.has(Feature::FormerProjectValues) && kept.names().eq([MEDIUM_AUTHOR])
            }
            _ => false,
        };
        if !edit.edits.iter().all(is_flag) {
            check_editable(&record).map_err(Refusal::Rule)?;
        }
        let locked = record.lock_against_edits(level).map(|intent| intent.holder);
        if let Some(holder) = locked.filter(|_| edit.needs_lock(&record, level)) {
            return Err(Refusal::Locked {
                host: self.state.host_of(holder),
            });
        }
        let before = (record.instance_uuid, record.chassis_uuid);
        for change in edit.edits {
            if !self.state.has(Feature::FirstResourceClass) || !change.is_first_class(&record) {
                change.check(&record).map_err(Refusal::Rule)?;
            }
            self.apply_user_edit(&mut record, change);
        }
        if self.state.has(Feature::Qualification)
            && let Some(old) = self.state.node(record.id)
        {
            check_keeps_machine(old, Some(&record)).map_err(Refusal::Rule)?;
        }
        self.check_unique(&record)?;
        self.check_parent(&record)?;
        if record.chassis_uuid != before.1 {
            self.check_chassis(&record)?;
        }
        if let (Some(_), None, Some(allocation)) =
            (before.0, record.instance_uuid, record.allocation_uuid)
        {
            check_release(&record, allocation)?;
            record.allocation_uuid = None;
        }
        if self.state.has(Feature::FormerProjectCleanUp) {
            self.forget_former_project(&record);
        }
        if self.state.has(Feature::DecisionHistory) {
            self.write_replaced_maintenance(&record);
        }
        record.updated_at = Some(self.at);
        Ok(self.put(record))
    }

    fn delete(&mut self, command: &DeleteNode) -> Result<Reply, Refusal> {
        let node = command.node;
        let record = self.record(node)?;
        if let Some(precondition) = command.precondition {
            let checked = self.state.check_precondition(precondition, &record);
            checked.map_err(Refusal::Rule)?;
        }
        if self.state.has(Feature::Qualification) {
            check_keeps_machine(&record, None).map_err(Refusal::Rule)?;
        }
        check_deletable(&record, command.available_too).map_err(Refusal::Rule)?;
        check_lock(self.state, &record)?;
        self.state.remove_node(node);
        self.touch(Change::Node(node));
        for (kind, id) in self.state.objects().all_of_node(node) {
            self.remove_object(kind, id);
        }
        self.release_registry(&record);
        self.forget_events_of(node);
        self.remember_removal(&record);
        Ok(Reply::Done {
            index: self.position.index,
            revision: record.revision.next(),
            epoch: record.epoch,
        })
    }

    fn break_lock(&mut self, command: BreakLock) -> Result<Reply, Refusal> {
        let mut record = self.record(command.node)?;
        let revision = record.revision;
        let is_current = command
            .outcome
            .as_ref()
            .is_none_or(|(at, _)| *at == revision);
        let marked_info = broken_lock::marked_info(self.state, &record);
        let intent = record
            .intent
            .take_if(|held| is_current && held.id == command.intent);
        let intent = intent.ok_or(Refusal::Moved { revision })?;
        let holder = intent.holder_session();
        let error = command.error(&self.state.host_of(intent.holder), &intent.kind);
        record.epoch = record.epoch.next();
        record.stale_write = intent.write.map(Box::new).or(record.stale_write);
        // The recorded power state may match the request by chance, and must not pass for a result.
        let is_power = matches!(intent.kind, IntentKind::Power { .. });
        let info =
            (is_power && self.state.has(Feature::RequestOrder)).then(|| ErrorKind::Power.into());
        record.set_last_error(Some(&error), info);
        end_power_request(&mut record, intent.holder, self.at);
        let changes = match command.outcome {
            Some((_, changes)) => changes,
            None if record.provision_state.is_working() => {
                if let Some(info) = marked_info {
                    record.driver_internal_info = info;
                }
                vec![by(Verb::Fail)]
            }
            None => Vec::new(),
        };
        self.change_all(record, holder, changes)
    }

    // --- The owner's commands --------------------------------------------------------------------

    fn act(&mut self, act: ActOnNode) -> Result<Reply, Refusal> {
        let mut record = self.record(act.node)?;
        self.check_token(&record, act.token)?;
        if act
            .expect
            .is_some_and(|revision| revision != record.revision)
        {
            return Err(Refusal::Moved {
                revision: record.revision,
            });
        }
        let actor = (act.token.session.conductor, act.token.session.incarnation);
        if record.acted != Some(actor) {
            record.acted = Some(actor);
            record.epoch = record.epoch.next();
        }
        self.note_power_request(&mut record, &act.changes);
        let action = act.changes.iter().find_map(|change| match change {
            NodeChange::UserAction(action) => Some(UserAction::clone(action)),
            _ => None,
        });
        self.attributed(action, |entry| {
            entry.change_all(record, act.token.session, act.changes)
        })
    }

    /// Applies all changes to a record on behalf of `session`, or none of them.
    fn change_all(
        &mut self,
        mut record: NodeRecord,
        session: Session,
        changes: Vec<NodeChange>,
    ) -> Result<Reply, Refusal> {
        let mut events = Vec::new();
        let (mut findings, mut ports, mut summary) = (Vec::new(), Vec::new(), None);
        let (mut port_edits, mut warnings) = (Vec::new(), Vec::new());
        let mut registry = None;
        let forgets_instance = changes.contains(&NodeChange::ForgetInstance);
        let is_counted =
            |change: &NodeChange| matches!(change, NodeChange::Correct(one) if one.limit.is_some());
        let is_counted = changes.iter().any(is_counted);
        let next_intent = record.next_intent;
        let transition = self.check_guard(&record, &changes)?;
        for change in changes {
            match change {
                NodeChange::Findings { kind, body } => findings.push((kind, body)),
                NodeChange::BiosRegistry(found) => registry = Some(found),
                NodeChange::Ports(found) => ports.extend(found),
                NodeChange::PortEdits(edits) => port_edits.extend(edits),
                NodeChange::Summary(text) => summary = Some(text),
                NodeChange::Warning(text) => warnings.push(text),
                change => self.change(&mut record, session, change, &mut events)?,
            }
        }
        if record.next_intent != next_intent && self.state.has(Feature::FlashGuard) {
            flash_guard::check(self.state, &record).map_err(Refusal::Rule)?;
        }
        // All checks have passed. Only from here on is it allowed to change the state.
        record.updated_at = Some(self.at);
        if is_counted {
            self.count_correction(&record);
        }
        if let Some(transition) = transition {
            self.advance(transition.machine, transition.to, None);
        }
        for (kind, body) in findings {
            self.put_findings(record.id, kind, &body);
        }
        if let Some(registry) = registry {
            self.put_registry(&mut record, registry);
        }
        self.put_ports(record.id, &ports);
        self.edit_ports(record.id, port_edits);
        if forgets_instance && self.state.has(Feature::DetachOnTearDown) {
            self.forget_vifs(record.id);
            if record.interfaces.has_volumes() {
                self.forget_volumes(record.id);
            }
        }
        let host = self.state.host_of(session.conductor);
        self.write_warnings(&record, &host, &warnings);
        self.write_history(&record, &host, summary.as_deref());
        for event in events {
            self.enqueue_event(event, &record);
        }
        Ok(self.put(record))
    }

    fn check_token(&self, record: &NodeRecord, token: OwnerToken) -> Result<(), Refusal> {
        if !self.state.is_live(token.session) {
            return Err(Refusal::SessionOver);
        }
        // A conductor that is draining (handing over its nodes) is no longer the owner of any node.
        // But it must be able to finish the work for which it holds the lock.
        let holds = record.intent.as_ref().is_some_and(|intent| {
            intent.holder == token.session.conductor
                && intent.incarnation == token.session.incarnation
        });
        let owns = self.state.owner(record) == Some(token.session.conductor);
        if token.epoch != record.epoch || !(owns || holds) {
            return Err(Refusal::StaleToken {
                epoch: record.epoch,
            });
        }
        Ok(())
    }

    fn change(
        &self,
        record: &mut NodeRecord,
        session: Session,
        change: NodeChange,
        events: &mut Vec<OutboxEvent>,
    ) -> Result<(), Refusal> {
        match change {
            NodeChange::OpenIntent(mut intent) => {
                if let Some(held) = &record.intent {
                    return Err(Refusal::Locked {
                        host: self.state.host_of(held.holder),
                    });
                }
                if record.stale_write.is_some() && intent.write.is_some() {
                    return Err(Refusal::StaleToken {
                        epoch: record.epoch,
                    });
                }
                if matches!(
                    intent.kind,
                    IntentKind::Power { .. } | IntentKind::Provision { .. }
                ) {
                    record.cancel_queued();
                }
                record.supersede_hold(&intent.kind);
                intent.id = record.next_intent;
                intent.holder = session.conductor;
                intent.incarnation = session.incarnation;
                intent.epoch = record.epoch;
                record.next_intent = IntentId(record.next_intent.0.saturating_add(1));
                record.intent = Some(intent);
            }
            NodeChange::CloseIntent(id) => match &record.intent {
                Some(intent) if intent.id == id => record.intent = None,
                Some(_) | None => {
                    return Err(Refusal::StaleToken {
                        epoch: record.epoch,
                    });
                }
            },
            NodeChange::TargetPower(None) => {
                end_power_request(record, session.conductor, self.at);
            }
            NodeChange::TargetPower(target) => record.target_power_state = target,
            NodeChange::Power {
                state,
                cause,
                notify,
            } => {
                let before = std::mem::replace(&mut record.power_state, state);
                if (cause, state) == (PowerCause::Sync, Some(PowerState::On)) {
                    self.count_start(record);
                }
                let changed = before != state;
                let is_unmet = |source: PowerSource| source.cause == PowerCause::Unmet;
                // Record a user's power-off even if the machine was off already. A bulk operation
                // that is powering machines on must be able to see that the user wants this one
                // off.
                let is_stop = cause == PowerCause::User
                    && state == Some(PowerState::Off)
                    && self.state.has(Feature::RepeatedPowerOff);
                if changed || is_stop || record.power_source.is_none_or(is_unmet) {
                    record.power_source = Some(PowerSource {
                        cause,
                        conductor: session.conductor,
                        at: self.at,
                    });
                }
                let reported = state.filter(|state| *state != PowerState::Error);
                // An adoption does not change the power state, but it still needs a power event,
                // because Nova has not been told the power state yet.
                let needs_event = changed
                    || cause == PowerCause::Adoption
                    || cause == PowerCause::Compute && self.ends_hiding(record);
                if let (true, true, Some(reported), Some(instance)) =
                    (needs_event, notify, reported, record.instance_uuid)
                {
                    events.push(OutboxEvent {
                        seq: self.position.serial(),
                        node: record.id,
                        instance,
                        state: reported,
                        cause,
                        at: self.at,
                        sender: session,
                        status: EventStatus::Waiting,
                        in_doubt: false,
                        before: before.filter(|_| changed),
                    });
                }
            }
            NodeChange::Provision { verb, target } => {
                let from = record.provision_state;
                let to = from
                    .after(verb)
                    .ok_or_else(|| Refusal::Rule(illegal(record, verb)))?;
                move_to(record, to, target, self.at);
                if self.state.has(Feature::StopsOfInstance) {
                    record.sync_starts = None;
                }
            }
            NodeChange::LastError(text) => record.set_last_error(text.as_deref(), None),
            NodeChange::Error((info, text)) => record.set_last_error(Some(&text), Some(info)),
            NodeChange::EnterMaintenance { fault, reason } => {
                protections::enter_maintenance(record, fault, &reason);
            }
            NodeChange::LeaveMaintenance(fault) => protections::leave_maintenance(record, fault),
            NodeChange::Identity(uuid) => {
                record.identity = Some(uuid);
                (record.may_have_new_mainboard, record.has_new_address) = (false, false);
            }
            NodeChange::Layout(layout) => record.layout = Some(layout),
            NodeChange::LeakDetectors(found) => record.leak_detectors = Some(found),
            NodeChange::FailedPart(has) => record.has_failed_part = has,
            NodeChange::KnownDisks(known) => record.edit_disks(|disks| disks.known = known),
            NodeChange::SystemDisk(disk) => {
                record.edit_disks(|disks| disks.system = disk.map(|disk| *disk));
                if self.state.has(Feature::DiskPlans) {
                    record.note_system_hints();
                }
            }
            NodeChange::Handover(handover) => record.begin_handover(handover),
            NodeChange::NoLocalDisk(has_none) => record.set_no_local_disk(has_none),
            NodeChange::Kexec(kexec) => record.kexec = kexec,
            NodeChange::AddedDisk => record.note_added_disk(),
            NodeChange::RemoteDisks(remote) => record.set_remote_disks(remote),
            NodeChange::Erased(erasure) => record.store_erasure(*erasure, self.at),
            NodeChange::RanAfterReboot(reboot) => {
                record.cleared_reboot = reboot.max(record.cleared_reboot);
            }
            NodeChange::LoginRefused(refusal) => record.login_refused = refusal,
            NodeChange::InternalInfo(info) => record.driver_internal_info = info,
            NodeChange::InstanceInfo(info) => record.instance_info = info.into(),
            NodeChange::Step { flow, step } => *step_of(record, flow) = step,
            NodeChange::CheckLimit { work, max } => {
                let busy: u64 = work
                    .states()
                    .iter()
                    .map(|state| self.state.count_in(*state))
                    .sum();
                if busy >= u64::from(max) {
                    let text = format!(
                        "Unable to process request at this time. The concurrent action limit for {} has been reached. \
                         Please contact your administrator and try again later.",
                        work.as_str()
                    );
                    return Err(Refusal::Rule(Refused::new(503, text)));
                }
            }
            // These are stored outside the node record; see `change_all`.
            NodeChange::Findings { .. }
            | NodeChange::BiosRegistry(_)
            | NodeChange::Ports(_)
            | NodeChange::PortEdits(_)
            | NodeChange::Summary(_)
            | NodeChange::Warning(_) => {}
            NodeChange::Boots { mode, secure } => {
                record.boot_mode = mode.map(|mode| mode.as_str().into());
                record.secure_boot = secure;
            }
            NodeChange::Edit(edit) => {
                let mut edited = record.clone();
                let checked = edit.check(record).map_err(Refusal::Rule);
                protections::apply_edit(&mut edited, edit);
                match checked.and_then(|()| self.check_unique(&edited)) {
                    Ok(()) => *record = edited,
                    Err(Refusal::Rule(refused)) => record.set_last_error(Some(&refused.text), None),
                    Err(other) => return Err(other),
                }
            }
            NodeChange::RaidConfig(config) => record.raid_config = config,
            NodeChange::ForgetInstance => {
                if !(self.state.has(Feature::KeptAllocations) && record.keeps_allocation()) {
                    record.instance_uuid = None;
                    record.allocation_uuid = None;
                }
                record.kept.remove("instance_name");
                record.instance_info = Json::EMPTY.into();
                record.system = None;
                record.kexec = None;
            }
            NodeChange::ForgetRamdisk => ramdisk::leave(record),
            NodeChange::ClaimIntent(id) => match &mut record.intent {
                Some(intent) if intent.id == id => {
                    // The epoch increases even if the conductor that claims the lock is the one
                    // that held it before. The node's previous actor (the task that manages the
                    // node) may have left BMC calls in the queue, and the new epoch invalidates
                    // them.
                    record.epoch = record.epoch.next();
                    intent.holder = session.conductor;
                    intent.incarnation = session.incarnation;
                    intent.epoch = record.epoch;
                    if let Some(write) = &intent.write {
                        record.stale_write = Some(Box::new(write.clone()));
                    }
                }
                Some(_) | None => {
                    return Err(Refusal::StaleToken {
                        epoch: record.epoch,
                    });
                }
            },
            NodeChange::AnnounceWrite { intent, write } => {
                let stale_write = record.stale_write.is_some();
                match held_by(record, session, intent) {
                    Some(intent) if !stale_write => intent.write = Some(write),
                    Some(_) | None => {
                        return Err(Refusal::StaleToken {
                            epoch: record.epoch,
                        });
                    }
                }
            }
            NodeChange::WriteAccepted(intent) => {
                if let Some(write) =
                    held_by(record, session, intent).and_then(|intent| intent.write.as_mut())
                {
                    write.accepted = true;
                }
            }
            NodeChange::LogAlarm(alarm) => record.log_alarm = Some(alarm),
            NodeChange::Unfinished(left) => record.unfinished = left,
            NodeChange::Correct(correction) => {
                if let Some(change) = self.correct(record, correction) {
                    self.change(record, session, change, events)?;
                }
            }
            NodeChange::Hold(held) => record.held = Some(held),
            NodeChange::Queue(Some(mut queued)) => {
                queued.serial = self.position.serial();
                record.enqueue(queued);
            }
            NodeChange::Queue(None) => record.cancel_queued(),
            NodeChange::Logins(report) => logins::report(record, *report, self.position.index),
            NodeChange::Detour(detour) => record.detour = Some(detour),
            NodeChange::ReleaseIntent(intent) => {
                if let Some(intent) = held_by(record, session, intent) {
                    // No session has incarnation 0, so the lock now looks like that of a failed
                    // conductor, and the owner of the node takes it over.
                    intent.incarnation = Incarnation(0);
                }
            }
            NodeChange::RequireLevel2
            | NodeChange::RequireLevel(_)
            | NodeChange::Guard(_)
            | NodeChange::UserAction(_) => {}
            NodeChange::WriteRevoked => record.stale_write = None,
            NodeChange::Asked { id, alone } => {
                if alone {
                    record.requests.clear();
                }
                let over = (record.requests.len() + 1).saturating_sub(REQUESTS_REMEMBERED);
                record.requests.drain(..over.min(record.requests.len()));
                record.requests.push(id);
            }
        }
        Ok(())
    }

    // --- Shared ----------------------------------------------------------------------------------

    fn record(&self, node: NodeId) -> Result<NodeRecord, Refusal> {
        let mut record = NodeRecord::clone(self.state.node(node).ok_or(Refusal::NoSuchNode)?);
        self.migrate_protections(&mut record);
        Ok(record)
    }

    fn put(&mut self, mut record: NodeRecord) -> Reply {
        self.migrate_protections(&mut record);
        if self.state.has(Feature::FormerProjectValues) {
            self.forget_former_values(&mut record);
        }
        self.forget_report(&record);
        for id in crate::object::volume::former_connectors(self.state, &record) {
            self.remove_object(Kind::VolumeConnector, id);
        }
        record.unfinished.job &= record.maintenance;
        let old = self.state.node(record.id);
        if old.is_none_or(|old| may_be_repaired(old, &record)) {
            record.login_refused = None;
            record.login_reason = self.position.index;
        }
        if self.state.has(Feature::Consoles)
            && console::has_new_tenant(old.map(Arc::as_ref), &record)
        {
            record.tenant_since = self.position.index;
        }
        if let Some(old) = old {
            record.revision = record.revision.next();
            if self.state.has(Feature::Logins) {
                logins::follow_edit(old, &mut record, self.position.index, self.at);
            }
            if self.state.has(Feature::Preconditions) {
                record.note_interventions(old, self.position.serial());
            }
            if self.state.has(Feature::ComparisonStops) {
                record.note_former_stop(old);
            }
            if self.state.has(Feature::RequestOrder) {
                record.note_last_start(old, self.at);
            }
            self.follow_disks(old, &mut record);
            protections::update_hold(old, &mut record);
            protections::forget_identity(self.state, old, &mut record);
            if self.state.has(Feature::Repairs) {
                protections::note_repair(old, &mut record);
            }
            record.update_queued(old, self.state.level());
            if old.login_refused.is_some() && record.login_refused.is_none() {
                record.login_reason = self.position.index;
            }
            if self.state.has(Feature::ProblemOnsets) {
                record.onsets = Onsets::after(old, &record, self.at);
            }
            // The node's allocation is deleted whenever the instance is removed from the node, by
            // any command.
            if let Some(allocation) = old
                .allocation_uuid
                .filter(|_| record.allocation_uuid.is_none())
            {
                self.remove_object(Kind::Allocation, allocation);
            }
        } else {
            self.end_possible_stop(&mut record);
        }
        let position = self
            .state
            .has(Feature::RequestOrder)
            .then(|| self.position.serial());
        let (old, user) = (self.state.node(record.id), self.user.as_deref());
        record.sign_protections(
            old.map(|old| &**old),
            self.at,
            position.unwrap_or_default(),
            user,
        );
        let reply = Reply::Done {
            index: self.position.index,
            revision: record.revision,
            epoch: record.epoch,
        };
        let (node, instance) = (record.id, record.instance_uuid);
        let before = self.state.node(node).and_then(|old| old.instance_uuid);
        self.touch(Change::Node(node));
        self.state.put_node(Arc::new(record));
        if let Some(gone) = before.filter(|gone| instance != Some(*gone)) {
            self.forget_settled(gone);
        }
        reply
    }

    fn check_unique(&self, record: &NodeRecord) -> Result<(), Refusal> {
        if let Some(name) = &record.name
            && self
                .state
                .node_by_name(name)
                .is_some_and(|other| other.id != record.id)
        {
            let text = format!("A node with name {name} already exists.");
            return Err(Refusal::Rule(Refused::new(409, text)));
        }
        if let Some(instance) = record.instance_uuid
            && self
                .state
                .node_by_instance(instance)
                .is_some_and(|other| other.id != record.id)
        {
            let text = format!(
                "Instance {instance} is already associated with a node, it cannot be associated with this other node {}",
                record.id
            );
            return Err(Refusal::Rule(Refused::new(409, text)));
        }
        Ok(())
    }

    fn check_chassis(&self, record: &NodeRecord) -> Result<(), Refusal> {
        let Some(chassis) = record.chassis_uuid else {
            return Ok(());
        };
        match self.state.objects().get(Kind::Chassis, chassis) {
            Some(_) => Ok(()),
            None => Err(Refusal::Rule(Refused::new(
                400,
                format!("Chassis {chassis} could not be found."),
            ))),
        }
    }

    fn check_parent(&self, record: &NodeRecord) -> Result<(), Refusal> {
        let Some(parent) = record.parent_node else {
            return Ok(());
        };
        match self.state.node(parent) {
            Some(found) if found.parent_node.is_none() => Ok(()),
            Some(_) => {
                let text = format!("Node {parent} is itself a child and can not be a parent node.");
                Err(Refusal::Rule(Refused::new(400, text)))
            }
            None => Err(Refusal::Rule(Refused::new(
                400,
                format!("Node {parent} could not be found."),
            ))),
        }
    }
}

/// Whether the cause of a refused BMC login may have been repaired. That is so if `driver_info` or
/// the power interface has changed. It is also so if the node has left maintenance, during which an
/// operator may have repaired the BMC.
fn may_be_repaired(old: &NodeRecord, new: &NodeRecord) -> bool {
    old.driver_info != new.driver_info
        || old.interfaces.power != new.interfaces.power
        || old.maintenance && !new.maintenance
}

/// Returns the record's intent if it has this `id` and `session` holds it.
fn held_by(record: &mut NodeRecord, session: Session, id: IntentId) -> Option<&mut Intent> {
    record.intent.as_deref_mut().filter(|intent| {
        intent.id == id
            && intent.holder == session.conductor
            && intent.incarnation == session.incarnation
    })
}

/// Ends the pending power request. If the machine has not reached the target state, the request is
/// marked as `Unmet`. The machine could still reach that state later. Because of the mark, power
/// sync then records the new state instead of restoring the old one.
fn end_power_request(record: &mut NodeRecord, conductor: ConductorId, at: WallMs) {
    let target = record.target_power_state.take();
    if target.is_some() && target != record.power_state {
        record.power_source = Some(PowerSource {
            cause: PowerCause::Unmet,
            conductor,
            at,
        });
    }
}

/// Returns the error for a verb that the provision state does not allow.
#[must_use]
pub fn illegal(record: &NodeRecord, verb: Verb) -> Refused {
    Refused::in_state(record.id, verb, record.provision_state)
}

/// Prepares a node from a backup for use in a new cluster. What happened to the machine after the
/// backup is unknown. So the node's work is not continued, and the recorded power state is cleared,
/// which makes power sync read the state instead of enforcing the old one.
pub fn leave_backup(node: &mut NodeRecord, rules: &dyn WorkRules) {
    let held = Held::after_restore(node).filter(|_| PowerDriver::of(node).has_bmc());
    node.held = held.map(Box::new);
    (node.queued, node.has_intact_system) = (None, false);
    let state = node.provision_state;
    if state.at_takeover() != Takeover::Keep {
        let error = format!(
            "The node was '{state}' when the backup was made that this cluster was restored from. Check the machine"
        );
        // These changes affect only the node record, so an empty `ClusterState` is enough to apply
        // them.
        let mut empty = ClusterState::default();
        let at = node.provision_updated_at.unwrap_or(node.created_at);
        let entry = Entry::outside_the_log(&mut empty, at);
        let nobody = Session {
            conductor: entry.by,
            incarnation: Incarnation(0),
        };
        for change in rules.end_after_restore(node, &error) {
            let outcome = entry.change(node, nobody, change, &mut Vec::new());
            debug_assert!(outcome.is_ok(), "every state with work can fail");
        }
        node.target_provision_state = None;
    }
    let write = node.intent.take().and_then(|intent| intent.write);
    node.stale_write = write.map(Box::new).or_else(|| node.stale_write.take());
    (node.power_state, node.target_power_state) = (None, None);
    node.power_source = None;
    node.driver_internal_info = cleanup::marked(&node.driver_internal_info, false);
    ramdisk::mark_restored(node);
    node.unfinished = Unfinished {
        job: node.unfinished.job,
        ..Unfinished::default()
    };
}

pub(crate) fn move_to(
    record: &mut NodeRecord,
    to: ProvisionState,
    target: Option<ProvisionState>,
    at: WallMs,
) {
    leave_steps(record, to);
    record.unfinished.enter(to);
    record.target_provision_state = if to.is_stable() {
        None
    } else {
        // A move from one cleaning state to another keeps the target state, so that manual cleaning
        // still ends in `manageable`.
        let kept = record
            .target_provision_state
            .filter(|_| is_clean(record.provision_state) && is_clean(to));
        target.or(kept).or(to.default_target())
    };
    match to {
        ProvisionState::Inspecting if record.provision_state != ProvisionState::InspectWait => {
            record.inspection_started_at = Some(at);
            record.inspection_finished_at = None;
        }
        ProvisionState::Manageable
            if matches!(
                record.provision_state,
                ProvisionState::Inspecting | ProvisionState::InspectWait
            ) =>
        {
            record.inspection_finished_at = Some(at);
            record.inspection_started_at = None;
        }
        ProvisionState::InspectFailed => record.inspection_started_at = None,
        _ => {}
    }
    record.provision_state = to;
    record.provision_updated_at = Some(at);
}

const fn is_clean(state: ProvisionState) -> bool {
    matches!(
        state,
        ProvisionState::Cleaning
            | ProvisionState::CleanWait
            | ProvisionState::CleanHold
            | ProvisionState::CleanFailed
    )
}

mod objects;

#[cfg(test)]
mod tests;
