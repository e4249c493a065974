//! Dispatches each `Call` of the `Machines` port. The Redfish requests for a call are in the module
//! of its subject.

use super::conversation::Conversation;
use super::{RedfishClient, Turn};
use baton_model::driver::redfish::RedfishTarget;
use baton_model::machine::{Answer, BmcCommand, BmcError, BmcSession, Call, PowerRead};
use std::sync::Arc;
use std::time::Duration;

impl RedfishClient {
    /// Makes one call. A command that is bound to a session is sent only in that session. If the
    /// session was closed, the BMC refuses the command and this call fails. This fences a caller
    /// that resumes after a long pause.
    ///
    /// # Errors
    /// [`BmcError::SessionOver`] if the BMC session of a command has ended; otherwise see
    /// [`BmcError`].
    pub async fn call(
        &self,
        target: &Arc<RedfishTarget>,
        call: &Call,
        budget: Duration,
    ) -> Result<Answer, BmcError> {
        let turn = Turn {
            bound_to: match call {
                Call::Send {
                    session: BmcSession::Redfish(path),
                    ..
                } => Some(path),
                _ => None,
            },
            is_patient: !matches!(
                call,
                Call::ReadPower | Call::ReadSensors(_) | Call::ReadLog(_)
            ),
            ..Turn::new(target, call.operation(), budget)
        };
        turn.within(async {
            let mut held = self.hold(target).await;
            let mut talk = turn.talk(&self.shared, &mut held);
            let result = match call {
                Call::ReadPower => talk.power().await,
                // Boxed, because otherwise the future of every power state read would be as large
                // as that of the rare calls.
                rare => Box::pin(talk.make(rare)).await,
            };
            self.release(held);
            result
        })
        .await
    }
}

impl Conversation<'_> {
    /// The power state, and the session that is open after the read.
    async fn power(&mut self) -> Result<Answer, BmcError> {
        let (power, health) = self.read_power().await?;
        let path = self.link.session_path();
        let session = path.map_or(BmcSession::Unbound, |path| BmcSession::Redfish(path.into()));
        Ok(Answer::Power(PowerRead {
            power,
            session: Some(session),
            health,
        }))
    }

    async fn make(&mut self, call: &Call) -> Result<Answer, BmcError> {
        match call {
            Call::ReadPower | Call::LogIn => self.power().await,
            Call::Identify => self.identify().await.map(Answer::Identity),
            Call::ReadBoot => self.read_boot().await.map(Answer::Boot),
            Call::ReadFirmware => self.read_findings().await.map(Answer::Firmware),
            Call::ReadBiosRegistry => Box::pin(self.read_bios_registry()).await,
            Call::ReadInventory => {
                let found = self.read_inventory().await?;
                Ok(Answer::Inventory(Box::new(found)))
            }
            Call::ReadIndicators => self.read_indicators().await.map(Answer::Indicators),
            Call::ReadSubscriptions => self.read_subscriptions().await.map(Answer::Subscriptions),
            Call::ReadTask(name) if call.is_about_upload() => {
                self.read_upload(name).await.map(Answer::Task)
            }
            Call::ReadTask(path) => self.read_task(path).await.map(Answer::Task),
            Call::ReadStorage => self.read_storage().await.map(Answer::Storage),
            Call::ReadMedia => self.read_media().await.map(Answer::Media),
            Call::ReadResource(path) => self.read_resource(path).await.map(Answer::Resource),
            Call::ReadLog(source) => Ok(Answer::LogPart(Box::new(self.read_log(source).await?))),
            Call::ReadSensors(source) => self.read_sensors(source).await.map(Answer::SensorPart),
            Call::Send {
                session: BmcSession::Ipmi(_),
                ..
            } => Err(self.session_is_over()),
            Call::Send { command, .. } => self.command(command).await,
            Call::EndSession(BmcSession::Redfish(path)) => {
                self.close_session(path).await.map(|_| Answer::Done)
            }
            Call::EndSession(other) => {
                Err(self.unsupported(&format!("{other} is not a session of this kind of BMC")))
            }
            Call::Agent(_) => Err(self.unsupported("the deploy agent does it, not the BMC")),
        }
    }

    async fn command(&mut self, command: &BmcCommand) -> Result<Answer, BmcError> {
        let done = match command {
            BmcCommand::Job(numbered) => {
                return Box::pin(self.start_job(numbered.0, &numbered.1))
                    .await
                    .map(Answer::Receipt);
            }
            BmcCommand::Power(action) => self.act(*action).await,
            BmcCommand::SetBootDevice(order) => self.boot_from(*order).await,
            BmcCommand::SetHttpBoot(wish) => self.boot_over_http(wish.0, &wish.1).await,
            BmcCommand::SetBootMode(mode) => self.set_boot_mode(*mode).await,
            BmcCommand::SetSecureBoot(on) => self.set_secure_boot(*on).await,
            BmcCommand::ApplyBios(wanted) => self.apply_bios(wanted).await,
            BmcCommand::ResetBios => self.reset_bios().await,
            BmcCommand::ClearLog => self.clear_log().await,
            BmcCommand::SetIndicator(wanted) => self.set_indicator(wanted).await,
            BmcCommand::EjectMedia(kind) => self.eject_media(kind.as_deref()).await,
            BmcCommand::InsertMedia(image) => self.insert_media(image).await,
            BmcCommand::Subscribe(wish) => self.subscribe(wish).await,
            BmcCommand::Unsubscribe(id) => self.unsubscribe(id).await,
            BmcCommand::SendRaw(_) | BmcCommand::ResetBmc { .. } => {
                Err(self.unsupported("baton does it over IPMI only"))
            }
        };
        done.map(|()| Answer::Done)
    }
}
