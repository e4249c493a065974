//! Queries: read-only BMC calls that do not take the node's lock. They serve a user's request, or
//! update the stored boot state and firmware data.

use super::NodeCore;
use crate::interface::{CallError, CallerId, Context, Effect};
use baton_model::hardware::{BiosInterface, FirmwareInterface, PowerDriver};
use baton_model::machine::{Call, CallResponse, ProvisionCall};
use baton_model::node::boot;
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeError, NodeResponse};

/// Checks that users are allowed to make this call, and that the node's interfaces support it.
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
        Call::ReadStorage => only_redfish("raid"),
        Call::ReadInventory => only_redfish("inspect"),
        Call::ReadSubscriptions => only_redfish("get_all_subscriptions"),
        Call::ReadMedia => only_redfish("get_virtual_media"),
        Call::ReadResource(_) => only_redfish("get_resource"),
        Call::Provision(ProvisionCall::FindVif(_)) => Ok(()),
        Call::ReadPower | Call::Identify | Call::ReadSystemUuid | Call::ReadSensors(_)
            if PowerDriver::of(node).has_bmc() =>
        {
            Ok(())
        }
        Call::ReadPower
        | Call::LogIn
        | Call::Identify
        | Call::ReadSystemUuid
        | Call::ReadBiosRegistry
        | Call::ReadFirmwareInventory
        | Call::WatchEvents(_)
        | Call::ReadTask(_)
        | Call::ReadTasks
        | Call::PrepareJob(_)
        | Call::ReadFaults
        | Call::ReadLeaks
        | Call::ReadDetectors(_)
        | Call::ReadHttpBoot
        | Call::ReadSensors(_)
        | Call::ReadLog(_)
        | Call::Send { .. }
        | Call::EndSession(_)
        | Call::Provision(_) => Err(boot::unsupported(node, call.operation())),
    }
}

/// Converts the result of a query to the response for its caller.
pub(super) fn response(result: Result<CallResponse, CallError>) -> Result<NodeResponse, NodeError> {
    match result {
        Ok(data) => Ok(NodeResponse::Machine(Box::new(data))),
        Err(CallError::Postponed(reason)) => Err(NodeError::unavailable(reason)),
        Err(error) => Err(Refused::new(error.status(), error.to_string()).into()),
    }
}

impl NodeCore {
    /// Makes a read-only call for a user, even if the node is locked or `NodeCore` is busy with
    /// something else.
    pub(super) fn query_for_caller(
        &mut self,
        context: Context<'_>,
        caller: CallerId,
        call: Call,
        out: &mut Vec<Effect>,
    ) {
        let response = if !context.is_owner {
            Err(NodeError::NotOwner(None))
        } else if self.side_reads.is_full() {
            Err(NodeError::unavailable(
                "too many requests are waiting for the BMC of this node",
            ))
        } else {
            match check(&self.record, &call) {
                Ok(()) if matches!(call, Call::ReadSensors(_)) => response(Ok(
                    CallResponse::Sensors(self.sensor_report(context).into()),
                )),
                Ok(()) => return self.start_side_read(Some(caller), call, out),
                Err(refused) => Err(refused.into()),
            }
        };
        out.push(Effect::Respond { caller, response });
    }

    /// Reads the boot state and the firmware data from the BMC in order to store them in the
    /// record, if the node's interfaces support that.
    pub(super) fn query_boot_and_firmware(&mut self, out: &mut Vec<Effect>) {
        if matches!(boot::manager(&self.record, ""), Ok(PowerDriver::Redfish)) {
            self.start_side_read(None, Call::ReadBoot, out);
        }
        let interfaces = &self.record.interfaces;
        let has_firmware_data = interfaces.bios == BiosInterface::Redfish
            || interfaces.firmware == FirmwareInterface::Redfish;
        if has_firmware_data && PowerDriver::of(&self.record) == PowerDriver::Redfish {
            self.start_side_read(None, Call::ReadFirmware, out);
        }
    }
}
