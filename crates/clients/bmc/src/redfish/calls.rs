//! Dispatches each `Call` of the `Machines` trait. The Redfish requests for a call are in the
//! module of its subject, such as `boot` or `media`.

use super::conversation::Conversation;
use super::fault_search::Scope;
use super::{CallScope, RedfishClient};
use baton_model::driver::layout::LayoutHint;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{BmcCommand, BmcError, BmcSession, Call, CallResponse, PowerRead};
use std::sync::Arc;
use std::time::Duration;

impl RedfishClient {
    /// Makes one call. If the call is a command that names a BMC session, the command is sent only
    /// in that session. If that session was closed, the BMC refuses the command and this call
    /// fails. This protects against a conductor (baton process) that resumes after a long pause:
    /// another conductor that has taken over the node can close the session, and the first
    /// conductor's command then has no effect.
    ///
    /// # Errors
    /// [`BmcError::SessionOver`] if the BMC session of a command has ended; otherwise see
    /// [`BmcError`].
    pub async fn call(
        &self,
        target: &Arc<RedfishTarget>,
        call: &Call,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let scope = CallScope {
            bound_to: match call {
                Call::Send {
                    session: BmcSession::Redfish(path),
                    ..
                } => Some(path),
                Call::WatchEvents(request) => Some(&request.session),
                _ => None,
            },
            retries_reads: !matches!(
                call,
                Call::ReadPower
                    | Call::LogIn
                    | Call::ReadSensors(_)
                    | Call::ReadLog(_)
                    | Call::WatchEvents(_)
            ),
            tests_password: *call == Call::LogIn,
            ..CallScope::new(target, call.operation(), budget)
        };
        scope
            .within(|| async {
                let mut held = self.hold(target).await;
                let mut conversation = scope.conversation(&self.shared, &mut held);
                let result = match call {
                    Call::ReadPower => conversation.power().await,
                    // The future of the other, rare calls is large, so it is boxed. Otherwise every
                    // read of the power state would need a future of that size too.
                    rare => Box::pin(conversation.dispatch(rare)).await,
                };
                self.release(held);
                result
            })
            .await
    }
}

impl Conversation<'_> {
    /// Returns the BMC session in which the next command would be sent.
    pub(super) fn open_session(&self) -> BmcSession {
        let path = self.link.session_path();
        path.map_or(BmcSession::Unbound, |path| BmcSession::Redfish(path.into()))
    }

    /// Reads the power state. The result also names the BMC session that is open after the read.
    async fn power(&mut self) -> Result<CallResponse, BmcError> {
        let read = self.read_power().await?;
        Ok(CallResponse::Power(PowerRead {
            session: Some(self.open_session()),
            layout: LayoutHint(self.link.layout.clone()),
            ..read
        }))
    }

    async fn dispatch(&mut self, call: &Call) -> Result<CallResponse, BmcError> {
        match call {
            Call::ReadPower | Call::LogIn => self.power().await,
            Call::Identify => self.identify().await.map(CallResponse::Model),
            Call::ReadSystemUuid => Ok(CallResponse::SystemUuid(self.read_power().await?.uuid)),
            Call::ReadLeaks => {
                let found = Box::pin(self.find_detectors(self.time_left())).await?;
                Ok(CallResponse::Faults(found))
            }
            Call::ReadDetectors(known) => {
                let found = Box::pin(self.read_detectors(known)).await?;
                Ok(CallResponse::Faults(found))
            }
            Call::ReadBoot => self.read_boot().await.map(CallResponse::Boot),
            Call::ReadHttpBoot => self.read_http_boot().await.map(CallResponse::HttpBoot),
            Call::ReadFirmware => self.read_findings().await.map(CallResponse::Firmware),
            Call::ReadBiosRegistry => Box::pin(self.read_bios_registry()).await,
            Call::ReadInventory => {
                let found = self.read_inventory().await?;
                Ok(CallResponse::Inventory(Box::new(found)))
            }
            Call::ReadIndicators => self.read_indicators().await.map(CallResponse::Indicators),
            Call::ReadSubscriptions => self
                .read_subscriptions()
                .await
                .map(CallResponse::Subscriptions),
            Call::WatchEvents(request) => {
                let source = Box::pin(self.watch_events(request)).await?;
                Ok(CallResponse::Events(source))
            }
            Call::ReadTask(name) if call.is_about_upload() => {
                self.read_upload(name).await.map(CallResponse::Task)
            }
            Call::ReadTask(path) => self.read_task(path).await.map(CallResponse::Task),
            Call::PrepareJob(job) => Box::pin(self.prepare_job(job.0, &job.1)).await,
            Call::ReadTasks => Box::pin(self.read_tasks()).await.map(CallResponse::Tasks),
            Call::ReadFirmwareInventory => {
                let found = Box::pin(self.read_firmware_inventory()).await?;
                Ok(CallResponse::FirmwareInventory(Box::new(found)))
            }
            Call::ReadFaults => Box::pin(self.read_faults()).await.map(CallResponse::Faults),
            Call::ReadStorage => self.read_storage().await.map(CallResponse::Storage),
            Call::ReadMedia => self.read_media().await.map(CallResponse::Media),
            Call::ReadResource(path) => self.read_resource(path).await.map(CallResponse::Resource),
            Call::ReadLog(source) => Ok(CallResponse::LogPart(Box::new(
                self.read_log(source).await?,
            ))),
            Call::ReadSensors(source) => self
                .read_sensors(source, Scope::All)
                .await
                .map(CallResponse::SensorPart),
            Call::Send {
                session: BmcSession::Ipmi(_),
                ..
            } => Err(self.session_is_over()),
            Call::Send { command, .. } => self.command(command).await,
            Call::EndSession(BmcSession::Redfish(path)) => {
                self.close_session(path).await.map(|_| CallResponse::Done)
            }
            Call::EndSession(other) => {
                Err(self.unsupported(&format!("{other} is not a session of this kind of BMC")))
            }
            Call::Provision(_) => Err(self.unsupported("this is not a call to the BMC")),
        }
    }

    async fn command(&mut self, command: &BmcCommand) -> Result<CallResponse, BmcError> {
        let done = match command {
            BmcCommand::Job(numbered) => {
                return Box::pin(self.start_job(numbered.0, &numbered.1)).await;
            }
            BmcCommand::Power(action) => self.send_power_action(*action).await,
            BmcCommand::SetBootDevice(order) => self.boot_from(*order).await,
            BmcCommand::ClearBootDevice => self.clear_boot_device().await,
            BmcCommand::SetHttpBoot(boot) => self.boot_over_http(boot.0, &boot.1).await,
            BmcCommand::SetBootMode(mode) => self.set_boot_mode(*mode).await,
            BmcCommand::SetSecureBoot(on) => self.set_secure_boot(*on).await,
            BmcCommand::ApplyBios(wanted) => self.apply_bios(wanted).await,
            BmcCommand::ResetBios => self.reset_bios().await,
            BmcCommand::ClearLog => self.clear_log().await,
            BmcCommand::SetClock(setting) => Box::pin(self.set_clock(setting)).await,
            BmcCommand::SetPassword(new) => self.set_password(new).await,
            BmcCommand::SetIndicator(wanted) => self.set_indicator(wanted).await,
            BmcCommand::EjectMedia(kind) => self.eject_media(kind.as_deref()).await,
            BmcCommand::InsertMedia(image) => self.insert_media(image).await,
            BmcCommand::Subscribe(subscription) => self.subscribe(subscription).await,
            BmcCommand::Unsubscribe(id) => self.unsubscribe(id).await,
            BmcCommand::SendRaw(_) | BmcCommand::ResetBmc { .. } => {
                Err(self.unsupported("baton does it over IPMI only"))
            }
        };
        done.map(|()| CallResponse::Done)
    }
}
