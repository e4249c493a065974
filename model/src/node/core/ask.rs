//! Read-only calls to the BMC other than power state reads. They do not take the node's lock. They
//! serve a user's request, or keep the record up to date.

use super::{Asker, Context, Effect, NodeCore, QUEUE_MAX, ReadError};
use crate::command::NodeChange;
use crate::hardware::PowerDriver;
use crate::ids::Ticket;
use crate::machine::{AgentCall, Answer, Call};
use crate::node::edit::Refused;
use crate::node::record::NodeRecord;
use crate::node::{bios, boot};
use crate::pool::Priority;
use crate::port::node::{NodeAnswer, NodeError};

/// A read-only call that is in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenQuestion {
    ticket: Ticket,
    /// `None` if the call only serves to update the record.
    asker: Option<Asker>,
    /// Whether the response may still be stored: neither the credentials nor the value being read
    /// have changed since the call was sent.
    current: bool,
    /// Whether the call is `ReadBoot`.
    is_boot: bool,
    /// Whether the call is `ReadBiosRegistry`.
    is_registry: bool,
}

/// Checks that users may make this call, and that the node's interfaces support it.
pub(super) fn check(node: &NodeRecord, call: &Call) -> Result<(), Refused> {
    let only_redfish = |what| match PowerDriver::of(node) {
        PowerDriver::Redfish => Ok(()),
        PowerDriver::Ipmi | PowerDriver::Fake | PowerDriver::None => {
            Err(boot::unsupported(node, what))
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
    pub(super) fn ask_for(
        &mut self,
        context: Context<'_>,
        asker: Asker,
        call: Call,
        out: &mut Vec<Effect>,
    ) {
        let answer = if !context.is_owner {
            Err(NodeError::NotOwner(None))
        } else if self.inquiries.len() >= QUEUE_MAX {
            Err(NodeError::Unavailable {
                reason: "too many requests are waiting for the BMC of this node".into(),
                retry_after_s: 1,
            })
        } else {
            match check(&self.record, &call) {
                Ok(()) if matches!(call, Call::ReadSensors(_)) => {
                    let report = Box::new(self.look_at_sensors(context));
                    Ok(NodeAnswer::Machine(Box::new(Answer::Sensors(report))))
                }
                Ok(()) => {
                    self.inquire(Some(asker), call, Priority::User, out);
                    return;
                }
                Err(refused) => Err(refused.into()),
            }
        };
        out.push(Effect::Answer { asker, answer });
    }

    /// Reads the boot state and the firmware data from the BMC in order to store them in the
    /// record, if the node's interfaces support that.
    pub(super) fn learn(&mut self, out: &mut Vec<Effect>) {
        if matches!(boot::manager(&self.record, ""), Ok(PowerDriver::Redfish)) {
            self.inquire(None, Call::ReadBoot, Priority::Recovery, out);
        }
        let interfaces = &self.record.interfaces;
        let shows = &*interfaces.bios == "redfish" || &*interfaces.firmware == "redfish";
        if shows && PowerDriver::of(&self.record) == PowerDriver::Redfish {
            self.inquire(None, Call::ReadFirmware, Priority::Recovery, out);
        }
    }

    pub(super) fn inquire(
        &mut self,
        asker: Option<Asker>,
        call: Call,
        priority: Priority,
        out: &mut Vec<Effect>,
    ) {
        if self.inquiries.len() >= QUEUE_MAX {
            return;
        }
        let is_boot = call == Call::ReadBoot;
        let is_registry = call == Call::ReadBiosRegistry;
        let ticket = self.contact.call(call, priority, out);
        self.inquiries.push(OpenQuestion {
            ticket,
            asker,
            current: true,
            is_boot,
            is_registry,
        });
    }

    /// Discards the boot state that was read or is being read, because a command has just changed
    /// it.
    pub(super) fn outdate_boots(&mut self) {
        self.boots = None;
        for one in self.inquiries.iter_mut().filter(|one| one.is_boot) {
            one.current = false;
        }
    }

    pub(super) fn is_inquired(&self, ticket: Ticket) -> bool {
        self.inquiries.iter().any(|one| one.ticket == ticket)
    }

    pub(super) fn on_told(
        &mut self,
        context: Context<'_>,
        ticket: Ticket,
        result: Result<Answer, ReadError>,
        out: &mut Vec<Effect>,
    ) {
        let found = self.inquiries.iter().position(|one| one.ticket == ticket);
        let Some(asked) = found.map(|at| self.inquiries.remove(at)) else {
            return;
        };
        if asked.current && context.is_owner {
            self.note_login(&result);
            if asked.is_registry {
                self.on_registry(context, &result);
            }
            if let Ok(told) = &result {
                self.keep(told);
            }
        }
        let Some(asker) = asked.asker else { return };
        let answer = match result {
            Ok(told) => Ok(NodeAnswer::Machine(Box::new(told))),
            Err(ReadError::NoRoom(reason)) => Err(NodeError::Unavailable {
                reason,
                retry_after_s: 1,
            }),
            Err(error) => Err(Refused::new(error.status(), error.to_string()).into()),
        };
        out.push(Effect::Answer { asker, answer });
    }

    /// Buffers the boot state or firmware data of a response, to be stored once the core is idle.
    fn keep(&mut self, told: &Answer) {
        match told {
            Answer::Boot(state) => self.boots = Some(*state),
            Answer::Firmware(found) => self.found = Some(Box::new(found.clone())),
            _ => {}
        }
    }

    /// Marks all queries in flight as stale, because the address or the credentials of the BMC have
    /// changed.
    pub(super) fn outdate_inquiries(&mut self) {
        for asked in &mut self.inquiries {
            asked.current = false;
        }
    }

    /// Proposes the buffered boot state and firmware data. Returns whether anything was proposed.
    pub(super) fn record_learnt(&mut self, out: &mut Vec<Effect>) -> bool {
        let boots = self.boots.take();
        let mut changes: Vec<NodeChange> = boots
            .and_then(|state| boot::change(&self.record, state))
            .into_iter()
            .collect();
        if let Some(found) = self.found.take() {
            changes.extend(bios::findings(&self.record, *found));
        }
        if changes.is_empty() {
            return false;
        }
        self.propose(None, changes, super::Then::Rest, out);
        true
    }
}
