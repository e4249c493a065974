//! Translates each `Call` of the `Machines` trait into one or a few IPMI commands.

use super::IpmiClient;
use super::sensors::SensorCall;
use crate::ipmi::session::{Job, errors::ErrorBuilder};
use crate::ipmi::wire::boot::BootOption;
use crate::ipmi::wire::command::ChassisStatus;
use crate::ipmi::wire::raw::RawCommand;
use crate::{hazards, refusal};
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, PowerAction, PowerRead,
};
use std::sync::Arc;
use std::time::Duration;

impl IpmiClient {
    /// Makes one call to the BMC, and returns within the time limit `budget`.
    ///
    /// # Errors
    /// [`BmcError::Unsupported`] for operations that IPMI lacks. [`BmcError::SessionOver`] if the
    /// call is a command that must be sent in a specific BMC session, and that session has ended.
    /// Otherwise see [`BmcError`].
    pub async fn call(
        &self,
        target: &Arc<IpmiTarget>,
        call: &Call,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let errors = ErrorBuilder {
            target,
            operation: call.operation(),
        };
        match call {
            Call::ReadPower | Call::LogIn => {
                let status = self.query(target, Job::PowerState, ChassisStatus::decode, budget);
                let status = status.await?;
                let ids = self.session_ids(target);
                Ok(CallResponse::Power(PowerRead {
                    health: status.health(),
                    ..PowerRead::new(status.power(), ids.map(|ids| BmcSession::Ipmi(ids.bmc)))
                }))
            }
            Call::ReadFaults => Box::pin(self.read_faults(target, budget)).await,
            Call::Identify => self.identify(target, budget).await.map(CallResponse::Model),
            Call::ReadSystemUuid => self
                .read_uuid(target, budget)
                .await
                .map(CallResponse::SystemUuid),
            Call::ReadLeaks | Call::ReadDetectors(_) => Ok(CallResponse::Faults(Vec::new().into())),
            Call::ReadBoot => self
                .boot_state(target, budget)
                .await
                .map(CallResponse::Boot),
            Call::ReadSensors(source) => {
                let call = SensorCall::new(self, target, budget);
                // The future of `read` is large, so it is boxed. Otherwise it would enlarge the
                // future of this whole function, even for a simple power state read.
                Box::pin(call.read(source))
                    .await
                    .map(CallResponse::SensorPart)
            }
            Call::ReadLog(source) => {
                let call = SensorCall::new(self, target, budget);
                Ok(CallResponse::LogPart(Box::new(
                    Box::pin(call.read_log(source)).await?,
                )))
            }
            Call::ReadFirmware
            | Call::ReadBiosRegistry
            | Call::ReadInventory
            | Call::ReadIndicators
            | Call::ReadSubscriptions
            | Call::ReadFirmwareInventory
            | Call::WatchEvents(_)
            | Call::ReadTask(_)
            | Call::ReadTasks
            | Call::PrepareJob(_)
            | Call::ReadStorage
            | Call::ReadHttpBoot
            | Call::ReadMedia
            | Call::ReadResource(_) => Err(errors.unsupported("IPMI does not tell")),
            Call::Send {
                command,
                session: BmcSession::Ipmi(id),
            } => {
                let sent = self.send(target, command, *id, budget).await;
                sent.map(|()| CallResponse::Done)
            }
            // The command must be sent in a specific BMC session, and that session is not an IPMI
            // session. So the node was reconfigured to use IPMI after the session was opened, and
            // the session does not belong to this BMC.
            Call::Send { .. } => Err(errors.session_over()),
            Call::EndSession(BmcSession::Ipmi(id)) => {
                if self.session_ids(target).is_some_and(|own| own.bmc == *id) {
                    // This client itself still uses the session that is to be ended. That happens
                    // if this process has managed the node before and opened the session then.
                    // Close the session with `forget`, because `close_session_by_id` is only for
                    // the sessions of other clients.
                    self.forget(target).await;
                } else {
                    self.close_session_by_id(target, *id, budget).await?;
                }
                Ok(CallResponse::Done)
            }
            Call::EndSession(other) => {
                Err(errors.unsupported(format!("{other} is not a session of this kind of BMC")))
            }
            Call::Provision(_) => Err(errors.unsupported("this is not a call to the BMC")),
        }
    }

    /// Reads the fault flags of the chassis, and the sensors, because OpenBMC never sets the flags.
    async fn read_faults(
        &self,
        target: &Arc<IpmiTarget>,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let deadline = tokio::time::Instant::now() + budget.min(hazards::READ_WITHIN);
        // A request that reaches its own deadline would end the session, which the start needs.
        let sensors = SensorCall::new(self, target, budget * 2);
        let status = self.query(target, Job::PowerState, ChassisStatus::decode, budget);
        let status = status.await?;
        let mut faults = sensors.read_hazards(deadline).await?;
        faults.sensors.splice(..0, status.faults());
        Ok(CallResponse::Faults(faults))
    }

    /// Sends a power command. A refusal counts as success if the machine has the target state.
    async fn switch(
        &self,
        target: &Arc<IpmiTarget>,
        action: PowerAction,
        session: u32,
        budget: Duration,
    ) -> Result<(), BmcError> {
        let began = tokio::time::Instant::now();
        let result = self
            .power_action_in_session(target, action, session, budget)
            .await;
        let is_refused = matches!(
            result,
            Err(BmcError::Declined { .. } | BmcError::Unsupported { .. })
        );
        if !is_refused || !refusal::has_target_state(action) {
            return result;
        }
        let remaining = budget.saturating_sub(began.elapsed());
        let status = self.query(target, Job::PowerState, ChassisStatus::decode, remaining);
        if refusal::reaches(action, status.await?.power()) {
            return Ok(());
        }
        result
    }

    /// Sends one command, but only in the IPMI session to which the BMC has assigned the id
    /// `session`. Commands that are unsafe to repeat are sent only once.
    async fn send(
        &self,
        target: &Arc<IpmiTarget>,
        command: &BmcCommand,
        session: u32,
        budget: Duration,
    ) -> Result<(), BmcError> {
        let errors = ErrorBuilder {
            target,
            operation: command.operation(),
        };
        let raw = match command {
            BmcCommand::Power(action) => {
                return self.switch(target, *action, session, budget).await;
            }
            BmcCommand::SetBootDevice(order) => {
                return self.boot_from(target, *order, session, budget).await;
            }
            BmcCommand::ClearBootDevice => {
                let clear = Job::SetBoot(BootOption::Flags([0, 0]), Some(session));
                return self.run(target, clear, budget).await.map(drop);
            }
            BmcCommand::ClearLog => {
                return Box::pin(SensorCall::new(self, target, budget).clear_log(session)).await;
            }
            BmcCommand::SetPassword(new) => {
                return Box::pin(self.set_password(target, new, session, budget)).await;
            }
            BmcCommand::ResetBmc { warm: true } => RawCommand::WARM_RESET,
            BmcCommand::ResetBmc { warm: false } => RawCommand::COLD_RESET,
            BmcCommand::SendRaw(bytes) => {
                RawCommand::parse(bytes).map_err(|reason| errors.unsupported(reason))?
            }
            _ => return Err(errors.unsupported("IPMI has no such command")),
        };
        self.run(target, Job::Raw(raw, Some(session)), budget)
            .await
            .map(drop)
    }
}
