//! Read-only calls to the BMC other than power state reads. They do not take the node's lock. They
//! serve a user's request, or keep the record up to date.

use super::{NodeCore, QUEUE_MAX};
use crate::interface::{CallError, CallerId, Context, Effect};
use crate::pool::Priority;
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::ids::Ticket;
use baton_model::machine::{AgentCall, Call, CallResponse};
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use baton_model::node::{bios, boot};
use baton_model::port::node::{NodeError, NodeResponse};

/// A read-only call that is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingQuery {
    ticket: Ticket,
    /// `None` if the call only serves to update the record.
    caller: Option<CallerId>,
    /// Whether the response may still be stored: neither the credentials nor the value being read
    /// have changed since the call was sent.
    is_current: bool,
    /// Whether the call is `ReadBoot`.
    is_boot: bool,
    /// Whether the call is `ReadBiosRegistry`.
    is_registry: bool,
}

/// Checks that users may make this call, and that the node's interfaces support it.
pub(super) fn check(node: &NodeRecord, call: &Call) -> Result<(), Refused> {
    let only_redfish = |operation| match PowerDriver::of(node) {
        PowerDriver::Redfish => Ok(()),
        PowerDriver::Ipmi | PowerDriver::Fake | PowerDriver::None => {
            Err(boot::unsupported(node, operation))
        }
    };
    match call {
        Call::ReadBoot => boot::manager(node, "get_boot_device").map(drop),
        Call::ReadIndicators => {
            boot::manager(node, "get_supported_indicators")?;
            only_redfish("get_supported_indicators")
        }
        Call::ReadFirmware => only_redfish("bios"),
        Call::ReadInventory => only_redfish("inspect"),
        Call::ReadSubscriptions => only_redfish("get_all_subscriptions"),
        Call::ReadMedia => only_redfish("get_virtual_media"),
        Call::ReadResource(_) => only_redfish("get_resource"),
        Call::Agent(AgentCall::FindVif(_)) => Ok(()),
        Call::ReadSensors(_) if PowerDriver::of(node).has_bmc() => Ok(()),
        Call::ReadPower
        | Call::LogIn
        | Call::Identify
        | Call::ReadBiosRegistry
        | Call::ReadTask(_)
        | Call::ReadStorage
        | Call::ReadSensors(_)
        | Call::ReadLog(_)
        | Call::Send { .. }
        | Call::EndSession(_)
        | Call::Agent(_) => Err(boot::unsupported(node, call.operation())),
    }
}

impl NodeCore {
    /// Makes a read-only call for a user, regardless of the current phase and of the lock.
    pub(super) fn query_for_caller(
        &mut self,
        context: Context<'_>,
        caller: CallerId,
        call: Call,
        out: &mut Vec<Effect>,
    ) {
        let response = if !context.is_owner {
            Err(NodeError::NotOwner(None))
        } else if self.queries.len() >= QUEUE_MAX {
            Err(NodeError::Unavailable {
                reason: "too many requests are waiting for the BMC of this node".into(),
                retry_after_s: 1,
            })
        } else {
            match check(&self.record, &call) {
                Ok(()) if matches!(call, Call::ReadSensors(_)) => {
                    let report = Box::new(self.sensor_report(context));
                    Ok(NodeResponse::Machine(Box::new(CallResponse::Sensors(
                        report,
                    ))))
                }
                Ok(()) => {
                    self.start_query(Some(caller), call, Priority::User, out);
                    return;
                }
                Err(refused) => Err(refused.into()),
            }
        };
        out.push(Effect::Respond { caller, response });
    }

    /// Reads the boot state and the firmware data from the BMC in order to store them in the
    /// record, if the node's interfaces support that.
    pub(super) fn query_boot_and_firmware(&mut self, out: &mut Vec<Effect>) {
        if matches!(boot::manager(&self.record, ""), Ok(PowerDriver::Redfish)) {
            self.start_query(None, Call::ReadBoot, Priority::Recovery, out);
        }
        let interfaces = &self.record.interfaces;
        let has_firmware_data =
            &*interfaces.bios == "redfish" || &*interfaces.firmware == "redfish";
        if has_firmware_data && PowerDriver::of(&self.record) == PowerDriver::Redfish {
            self.start_query(None, Call::ReadFirmware, Priority::Recovery, out);
        }
    }

    pub(super) fn start_query(
        &mut self,
        caller: Option<CallerId>,
        call: Call,
        priority: Priority,
        out: &mut Vec<Effect>,
    ) {
        if self.queries.len() >= QUEUE_MAX {
            return;
        }
        let is_boot = call == Call::ReadBoot;
        let is_registry = call == Call::ReadBiosRegistry;
        let ticket = self.contact.call(call, priority, out);
        self.queries.push(PendingQuery {
            ticket,
            caller,
            is_current: true,
            is_boot,
            is_registry,
        });
    }

    /// Discards the boot state that was read or is being read, because a command has just changed
    /// it.
    pub(super) fn invalidate_boot_state(&mut self) {
        self.unsaved_boot_state = None;
        for one in self.queries.iter_mut().filter(|one| one.is_boot) {
            one.is_current = false;
        }
    }

    pub(super) fn is_pending_query(&self, ticket: Ticket) -> bool {
        self.queries.iter().any(|one| one.ticket == ticket)
    }

    pub(super) fn on_query_response(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<CallResponse, CallError>,
        out: &mut Vec<Effect>,
    ) {
        let found = self.queries.iter().position(|one| one.ticket == ticket);
        let Some(query) = found.map(|at| self.queries.remove(at)) else {
            return;
        };
        if query.is_current && context.is_owner {
            self.update_login_status(&result);
            if query.is_registry {
                self.on_registry(context, &result);
            }
            if let Ok(data) = &result {
                self.buffer_query_result(data);
            }
        }
        let Some(caller) = query.caller else { return };
        let response = match result {
            Ok(data) => Ok(NodeResponse::Machine(Box::new(data))),
            Err(CallError::QueueFull(reason)) => Err(NodeError::Unavailable {
                reason,
                retry_after_s: 1,
            }),
            Err(error) => Err(Refused::new(error.status(), error.to_string()).into()),
        };
        out.push(Effect::Respond { caller, response });
    }

    /// Buffers the boot state or firmware data of a response, to be stored once the core is idle.
    fn buffer_query_result(&mut self, response: &CallResponse) {
        match response {
            CallResponse::Boot(state) => self.unsaved_boot_state = Some(*state),
            CallResponse::Firmware(found) => self.unsaved_firmware = Some(Box::new(found.clone())),
            _ => {}
        }
    }

    /// Marks all queries in flight as stale, because the address or the credentials of the BMC have
    /// changed.
    pub(super) fn invalidate_queries(&mut self) {
        for query in &mut self.queries {
            query.is_current = false;
        }
    }

    /// Proposes the buffered boot state and firmware data. Returns whether anything was proposed.
    pub(super) fn store_query_results(&mut self, out: &mut Vec<Effect>) -> bool {
        let boot_state = self.unsaved_boot_state.take();
        let mut changes: Vec<NodeChange> = boot_state
            .and_then(|state| boot::change(&self.record, state))
            .into_iter()
            .collect();
        if let Some(found) = self.unsaved_firmware.take() {
            changes.extend(bios::findings(&self.record, *found));
        }
        if changes.is_empty() {
            return false;
        }
        self.propose(None, changes, super::AfterCommit::Idle, out);
        true
    }
}
