//! Schedules the side reads: all read-only calls other than those of power sync and of work.
//!
//! They do not take the node's lock, and their failure affects neither power sync nor work.
//!
//! | read | starts | is retried |
//! |---|---|---|
//! | a user's query | at once | never |
//! | boot state, firmware | after verification, or a deployment that sets the boot mode | after a passing error, or a takeover without BIOS settings |
//! | BIOS registry | once the core is idle after BIOS settings were stored | without capacity |
//! | vendor | after verification, or a power state read that matches the record | until the record has a vendor |
//! | tasks | periodically, while one prevents power changes | never |
//! | hardware faults | after a power state read of a held node | never |
//! | power state | periodically, while paused work locks a machine that must stay off | never |
//! | power state | periodically, while the address leads to another machine | never |
//! | leak detectors | after a power state read, until they are dry | never |
//! | search for leak detectors | after verification or a change of health, and daily | until it is complete |
//! | sensors, event log | in rounds; see `health.rs` | if the response is lost |

use super::health::SensorState;
use super::protections::LeakReport;
use super::{AfterCommit, NodeCore, Phase, QUEUE_MAX, READ_LOST_AFTER, query, vendor};
use crate::interface::{CallError, CallerId, Context, Effect};
use crate::pool::Priority;
use crate::work::{detectors, safety};
use baton_model::command::NodeChange;
use baton_model::driver::BmcTarget;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::env::Mono;
use baton_model::hardware::{BiosInterface, PowerDriver, bmc_target};
use baton_model::ids::Ticket;
use baton_model::machine::{
    BiosRegistry, BmcCommand, BootState, Call, CallResponse, Findings, Health, PowerReading,
};
use baton_model::node::intent::IntentKind;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::node::{bios, boot};
use baton_model::object::Kind;
use baton_model::qualification::fingerprint;
use std::time::Duration;

/// How long a conductor that has just got the node delays the vendor lookup: right after a
/// takeover, every BMC has more urgent calls to handle.
const VENDOR_DELAY: Duration = Duration::from_secs(30);
/// The delay before a lookup that returned no vendor is retried. A firmware update may have added
/// the information.
const VENDOR_RETRY: Duration = Duration::from_secs(3600);
/// The minimum delay before a read of the BIOS attribute registry is retried, if this conductor was
/// too busy for it. The retry needs no timer, because power sync wakes the core often enough.
const REGISTRY_RETRY: Duration = Duration::from_secs(10);
/// How often a read of the firmware is repeated. It takes about a hundred requests, and the delays
/// of `schedule_firmware` add up to 62 power syncs, which outlast the restart of a BMC.
const FIRMWARE_RETRIES: u8 = 5;
/// The due time of a read that is not scheduled. An `Option` would enlarge every node's core.
const NEVER: Mono = Mono(u64::MAX);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Topic {
    Sensors,
    Vendor,
    Registry,
    Boot,
    Firmware,
    Tasks,
    Faults,
    Power,
    Leaks,
    Detectors,
    Other,
}

/// A side read in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct SideRead {
    ticket: Ticket,
    topic: Topic,
    /// `None` if the call only serves to update the record.
    caller: Option<CallerId>,
    /// Whether the response to a query may still be stored: neither the credentials nor the value
    /// being read have changed since the call was sent.
    is_current: bool,
}

/// The schedule of one node's side reads, and their results.
#[derive(Clone, Debug, Default)]
pub(super) struct SideReads {
    in_flight: Vec<SideRead>,
    /// The earliest time of the next sensor call. If a sensor call is still in flight at this time,
    /// its response counts as lost.
    sensors_due: Mono,
    /// Like `sensors_due`, but for the vendor lookup.
    vendor_due: Mono,
    registry_due: Mono,
    /// The number of power syncs until the firmware is read again; 0 if it is not.
    firmware_countdown: u8,
    firmware_retries: u8,
    /// Set if the sensors are read periodically or were viewed recently.
    pub(super) sensors: Option<Box<SensorState>>,
    // Results that are stored once the core is idle.
    boot_state: Option<BootState>,
    firmware: Option<Box<Findings>>,
    registry: Option<Box<BiosRegistry>>,
}

impl SideReads {
    pub(super) fn new(node: &NodeRecord, now: Mono) -> Self {
        let mut reads = Self::default();
        reads.schedule_vendor(node, now);
        reads.registry_due = NEVER;
        reads
    }

    /// Returns when the next periodic round of sensor reads begins. No other read needs a timer.
    pub(super) fn wake_at(&self) -> Option<Mono> {
        self.sensors.as_ref()?.next_round
    }

    /// Whether `QUEUE_MAX` side reads are in flight, not counting the one sensor call and the one
    /// vendor lookup.
    pub(super) fn is_full(&self) -> bool {
        let is_query = |read: &&SideRead| !matches!(read.topic, Topic::Sensors | Topic::Vendor);
        self.in_flight.iter().filter(is_query).count() >= QUEUE_MAX
    }

    pub(super) fn is_sensor_call(&self, ticket: Ticket) -> bool {
        let is_sensors = |read: &SideRead| matches!(read.topic, Topic::Sensors | Topic::Detectors);
        let mut reads = self.in_flight.iter();
        reads.any(|read| read.ticket == ticket && is_sensors(read))
    }

    /// Removes and returns the read that waits for `ticket`.
    pub(super) fn take(&mut self, ticket: Ticket) -> Option<SideRead> {
        let at = self.in_flight.iter().position(|one| one.ticket == ticket)?;
        Some(self.in_flight.swap_remove(at))
    }

    /// Runs before `changes` are proposed. New BIOS settings need a read of their attribute
    /// registry. New settings or firmware versions outdate all that was read before them.
    pub(super) fn on_proposal(&mut self, node: &NodeRecord, changes: &[NodeChange]) {
        let stores = |wanted: Kind| {
            let mut changes = changes.iter();
            changes.any(|one| matches!(one, NodeChange::Findings { kind, .. } if *kind == wanted))
        };
        if node.interfaces.bios == BiosInterface::Redfish && stores(Kind::Bios) {
            (self.registry_due, self.registry) = (Mono(0), None);
        }
        if stores(Kind::Bios) || stores(Kind::Firmware) {
            for read in &mut self.in_flight {
                read.is_current &= !matches!(read.topic, Topic::Firmware | Topic::Other);
            }
            if self.firmware.take().is_some() {
                self.schedule_firmware();
            }
        }
    }

    const fn schedule_firmware(&mut self) {
        if self.firmware_retries < FIRMWARE_RETRIES {
            self.firmware_countdown = 2 << self.firmware_retries;
            self.firmware_retries += 1;
        }
    }

    fn schedule_vendor(&mut self, node: &NodeRecord, now: Mono) {
        let is_named = vendor::is_named(&node.properties);
        self.reset_vendor(if is_named { NEVER } else { now + VENDOR_DELAY });
    }

    /// Abandons the vendor lookup in flight, and allows the next one from `due` on.
    fn reset_vendor(&mut self, due: Mono) {
        self.in_flight.retain(|read| read.topic != Topic::Vendor);
        self.vendor_due = due;
    }

    /// Abandons the sensor call in flight, and allows the next one from `due` on.
    fn reset_sensors(&mut self, due: Mono) {
        self.in_flight.retain(|read| read.topic != Topic::Sensors);
        self.sensors_due = due;
    }
}

/// Whether the vendor lookup must not wait for a power sync: a deployment can begin at any time,
/// and its end depends on the vendor.
fn vendor_is_urgent(node: &NodeRecord, context: Context<'_>) -> bool {
    use ProvisionState::{Available, Manageable};
    matches!(node.provision_state, Manageable | Available)
        && !context.settings.makers_without_disk_override.is_empty()
}

impl NodeCore {
    /// Starts a side read. If too many are in flight, the read is dropped, unless it is for the
    /// sensors, the event log or the vendor.
    pub(super) fn start_side_read(
        &mut self,
        caller: Option<CallerId>,
        call: Call,
        out: &mut Vec<Effect>,
    ) {
        let (topic, priority) = match call {
            Call::ReadSensors(_) | Call::ReadLog(_) => (Topic::Sensors, Priority::Sensors),
            Call::Identify if caller.is_none() => (Topic::Vendor, Priority::Sync),
            _ if self.side_reads.is_full() => return,
            Call::ReadBiosRegistry => (Topic::Registry, Priority::Recovery),
            Call::ReadTasks => (Topic::Tasks, Priority::Sync),
            Call::ReadFaults => (Topic::Faults, Priority::Sync),
            Call::ReadPower if caller.is_none() => (Topic::Power, Priority::Sync),
            Call::ReadLeaks | Call::ReadDetectors(_) => (Topic::Leaks, Priority::Sync),
            Call::ReadFirmware if caller.is_none() => (Topic::Firmware, Priority::Recovery),
            Call::ReadBoot => (Topic::Boot, Priority::Recovery),
            _ => (Topic::Other, Priority::Recovery),
        };
        let is_running = self
            .side_reads
            .in_flight
            .iter()
            .any(|read| read.topic == topic);
        if is_running
            && matches!(
                topic,
                Topic::Tasks | Topic::Faults | Topic::Power | Topic::Leaks
            )
        {
            return;
        }
        let priority = caller.map_or(priority, |_| Priority::User);
        self.side_reads.in_flight.push(SideRead {
            ticket: self.contact.call(call, priority, out),
            topic,
            caller,
            is_current: true,
        });
    }

    /// Searches for leak detectors if that is due.
    fn search_detectors(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let is_wanted = context.is_owner && safety::checks_leaks(&self.record, context);
        if is_wanted && self.contact.detectors.begin_search(context.now) {
            let (call, limit) = (Call::ReadLeaks, Some(detectors::SEARCH_LIMIT));
            let reads = &mut self.side_reads.in_flight;
            reads.retain(|read| read.topic != Topic::Detectors);
            reads.push(SideRead {
                ticket: self
                    .contact
                    .call_within(call, Priority::Sensors, limit, out),
                topic: Topic::Detectors,
                caller: None,
                is_current: true,
            });
        }
    }

    /// Makes the calls for sensors and tasks that are due. Runs at the end of every
    /// `NodeCore::step`, in any phase.
    pub(super) fn advance_side_reads(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if let Some(call) = self.next_sensor_call(context)
            && self.side_reads.sensors_due <= context.now
        {
            self.side_reads.reset_sensors(context.now + READ_LOST_AFTER);
            self.start_side_read(None, call, out);
        }
        if self
            .contact
            .updates
            .refresh_at()
            .is_some_and(|at| at <= context.now)
        {
            self.contact.updates.observe(context, None);
            if context.is_owner {
                self.start_side_read(None, Call::ReadTasks, out);
            }
        }
        if self.side_reads.in_flight.is_empty() {
            self.side_reads.in_flight.shrink_to_fit();
        }
    }

    /// Tells a new core that no BIOS settings are stored. If the node is verified, a takeover may
    /// have interrupted their read.
    pub fn on_missing_bios(&mut self) {
        let is_verified = !matches!(
            self.record.provision_state,
            ProvisionState::Enroll | ProvisionState::Verifying
        );
        if is_verified && self.record.interfaces.bios == BiosInterface::Redfish {
            self.side_reads.schedule_firmware();
        }
    }

    /// Reads the firmware, the vendor and the leak detectors if they are due. Runs when a read of
    /// the power state matches the record.
    pub(super) fn read_missing_facts(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.search_detectors(context, out);
        let countdown = self.side_reads.firmware_countdown;
        self.side_reads.firmware_countdown = countdown.saturating_sub(1);
        if countdown == 1 && context.is_owner {
            self.query_boot_and_firmware(out);
        }
        self.look_up_vendor(context, out);
    }

    /// Looks the vendor up if that is due.
    fn look_up_vendor(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let is_due = self.side_reads.vendor_due <= context.now;
        if is_due && context.is_owner && PowerDriver::of(&self.record).has_bmc() {
            self.side_reads.reset_vendor(context.now + VENDOR_RETRY);
            self.start_side_read(None, Call::Identify, out);
        }
    }

    /// Proposes the buffered results, or else reads the registry if that is due. Runs when the core
    /// is idle. Returns whether anything was proposed.
    pub(super) fn store_side_reads(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        if self.store_leak(out) || self.store_identity(out) {
            return true;
        }
        let (node, reads) = (&self.record, &mut self.side_reads);
        let boot_state = reads.boot_state.take();
        let mut changes = Vec::from_iter(boot_state.and_then(|state| boot::change(node, state)));
        changes.extend(self.contact.detectors.change(node));
        if let Some(found) = reads.firmware.take() {
            changes.extend(bios::findings(node, *found));
        }
        if let Some(found) = reads.registry.take_if(|_| changes.is_empty()) {
            changes.push(NodeChange::BiosRegistry(*found));
        }
        if !changes.is_empty() {
            self.propose(None, changes, AfterCommit::Idle, out);
            return true;
        }
        if reads.registry_due <= context.now {
            reads.registry_due = NEVER;
            self.start_side_read(None, Call::ReadBiosRegistry, out);
        }
        if vendor_is_urgent(&self.record, context) {
            self.look_up_vendor(context, out);
        }
        false
    }

    pub(super) fn on_side_read(
        &mut self,
        context: Context<'_>,
        read: SideRead,
        result: Result<CallResponse, CallError>,
        out: &mut Vec<Effect>,
    ) {
        let is_current = read.is_current && context.is_owner;
        let is_idle = matches!(self.phase, Phase::Idle) && self.record.intent.is_none();
        let result = self.check_identity(context, result, is_current);
        if let Ok(CallResponse::SensorPart(part)) = &result
            && self.periodic_sensors().is_some()
        {
            self.on_periodic_sensors(context, &part.sensors);
        }
        if let (Ok(CallResponse::Faults(found)), true) = (&result, is_current) {
            self.contact.detectors.observe(&self.record, found);
        }
        let reads = &mut self.side_reads;
        // Ignore a response with the BIOS registry if a newer read of the registry is already
        // scheduled, or if an earlier result is still waiting to be stored.
        let wants_registry = reads.registry_due == NEVER && reads.registry.is_none();
        match (read.topic, &result) {
            (Topic::Sensors, _) => {
                reads.sensors_due = Mono(0);
                let sensing = reads.sensors.get_or_insert_default();
                return sensing.on_response(context, result, out);
            }
            (Topic::Vendor, _) => {
                match vendor::change(&self.record, result.ok()) {
                    None => reads.vendor_due = context.now + VENDOR_RETRY,
                    // The core has become busy, or this conductor no longer manages the node. Drop
                    // the result and repeat the lookup later.
                    Some(_) if !is_idle || !context.is_owner => reads.vendor_due = Mono(0),
                    Some(change) => self.propose_if_unchanged(vec![change], out),
                }
                return;
            }
            (Topic::Firmware, _) if !is_current => reads.schedule_firmware(),
            (Topic::Firmware, Err(error))
                if error.is_transient() || matches!(error, CallError::Postponed(_)) =>
            {
                reads.schedule_firmware()
            }
            _ if !is_current => {}
            (Topic::Leaks, Ok(CallResponse::Faults(found))) => {
                let is_dry = safety::leak(&found.sensors).is_none() && !found.may_lack_detectors;
                self.leak = is_dry.then(|| Box::new(LeakReport::Dry));
            }
            (Topic::Detectors, Ok(CallResponse::Faults(found))) => {
                if !found.has_gaps {
                    self.contact.detectors.end_search(context.now);
                }
                self.on_periodic_sensors(context, &found.sensors);
            }
            (Topic::Tasks, _) => self.contact.record_tasks(context, &result),
            (_, Ok(CallResponse::Faults(found))) => self.on_faults(context, found, is_idle, out),
            (Topic::Power, Ok(CallResponse::Power(read))) if read.power == PowerReading::On => {
                self.end_paused(context, out);
            }
            (_, Ok(CallResponse::Boot(state))) => reads.boot_state = Some(*state),
            (_, Ok(CallResponse::Firmware(found))) => reads.firmware = Some(found.clone().into()),
            (Topic::Registry, Ok(CallResponse::BiosRegistry(Some(found))))
                if wants_registry && self.record.bios_registry != Some(found.id) =>
            {
                reads.registry = Some(found.clone().into());
            }
            (Topic::Registry, Ok(CallResponse::Running(_)) | Err(CallError::Postponed(_)))
                if wants_registry =>
            {
                reads.registry_due = context.now + REGISTRY_RETRY;
            }
            _ => {}
        }
        if is_current {
            self.update_login_status(&result);
        }
        if let Some(caller) = read.caller {
            let response = query::response(result);
            out.push(Effect::Respond { caller, response });
        }
    }

    /// Invalidates and starts the side reads that a change of the record affects. `reconfigured`
    /// says whether the address or the credentials of the BMC have changed.
    pub(super) fn update_side_reads(
        &mut self,
        context: Context<'_>,
        old: &NodeRecord,
        reconfigured: bool,
        out: &mut Vec<Effect>,
    ) {
        let (now, node, reads) = (context.now, &self.record, &mut self.side_reads);
        if old.properties != node.properties {
            reads.schedule_vendor(node, now);
        }
        let sent = old.intent.as_ref().and_then(|intent| intent.write.as_ref());
        if sent.is_some_and(|write| write.command == BmcCommand::ClearLog) {
            reads.reset_sensors(Mono(0));
            reads.sensors.get_or_insert_default().on_log_cleared();
        }
        if let Some(sensing) = &mut reads.sensors {
            sensing.on_record(old, node);
        }
        // A command that sets the boot mode or secure boot has just ended. A read of the boot state
        // that was sent before the command must not overwrite the new value.
        if node.intent.is_none()
            && let Some(IntentKind::Command(command)) = old.intent.as_ref().map(|one| &one.kind)
            && let BmcCommand::SetBootMode(_) | BmcCommand::SetSecureBoot(_) = command
        {
            reads.boot_state = None;
            for read in &mut reads.in_flight {
                read.is_current &= read.topic != Topic::Boot;
            }
        }
        let is_verified = old.provision_state == ProvisionState::Verifying
            && node.provision_state == ProvisionState::Manageable;
        // A deployment has changed the firmware's settings.
        let is_set_up = old.provision_state != ProvisionState::Active
            && node.provision_state == ProvisionState::Active
            && (boot::wants_secure_boot(node) || boot::mode_to_set(node).is_some());
        // A leak can be the cause of the new health.
        let is_worse = node.health() > old.health().max(Some(Health::Ok));
        if reconfigured && fingerprint(old) != fingerprint(node) {
            self.contact.detectors = Default::default();
        } else if is_verified || is_worse {
            self.contact.detectors.search_again(now);
        }
        if is_verified && vendor_is_urgent(node, context) && !vendor::is_named(&node.properties) {
            reads.vendor_due = Mono(0);
        }
        if is_verified || is_set_up {
            (reads.firmware_countdown, reads.firmware_retries) = (0, 0);
            self.query_boot_and_firmware(out);
            self.search_detectors(context, out);
        }
        if old.held != self.record.held || reconfigured {
            self.faults = None;
        }
        if reconfigured {
            let reads = &mut self.side_reads;
            reads.reset_sensors(Mono(0));
            reads.sensors = None;
            for read in &mut reads.in_flight {
                read.is_current &= has_same_login(old, &self.record);
            }
        }
    }
}

/// Whether both records reach the same Redfish system with the same credentials. An enrollment
/// changes the authentication type and stores the machine's UUID while the firmware is being read.
fn has_same_login(old: &NodeRecord, new: &NodeRecord) -> bool {
    let login = |node| match bmc_target(node) {
        Ok(BmcTarget::Redfish(target)) => Some(RedfishTarget {
            auth: None,
            system_uuid: None,
            ..RedfishTarget::clone(&target)
        }),
        _ => None,
    };
    login(old).is_some_and(|old| login(new) == Some(old))
}

#[cfg(test)]
mod tests {
    /// A conductor has one `SideReads` for each of up to a million nodes.
    #[test]
    fn the_state_of_an_idle_node_is_small() {
        assert!(size_of::<super::SideReads>() <= 80);
    }
}
