//! The BMC of the fake machine: login sessions, reads and commands.

use super::{Event, Machine, agent};
use baton_model::json::Json;
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, BootState, Call, CallResponse, Delivery, Faults,
    Findings, FirmwareInventory, Health, PowerRead, Sensor, SensorKind,
};
use serde_json::{Map, json};
use std::time::Duration;

/// The name of the BMC in errors.
pub(super) const NAME: &str = "fake";

impl Machine {
    /// Handles a BMC call. `session` is the caller's open BMC session; a power read opens a session
    /// if there is none.
    ///
    /// # Errors
    /// The BMC refuses the call.
    pub fn call_bmc(
        &mut self,
        session: &mut Option<u32>,
        call: &Call,
    ) -> Result<CallResponse, BmcError> {
        let (bmc, operation) = (NAME.into(), call.operation());
        if self.is_silent() {
            if call.reads_faults() {
                self.record(Event::DetectorUnread);
            }
            return Err(BmcError::Silent {
                bmc,
                operation,
                within: Duration::ZERO,
                attempts: 1,
                cause: Default::default(),
                delivery: Delivery::Unknown,
            });
        }
        if self.now < self.foreign.restarts_until {
            let (reason, retry_after) = ("it restarts".into(), None);
            return Err(BmcError::Busy {
                bmc,
                reason,
                retry_after,
            });
        }
        Ok(match call {
            Call::ReadPower | Call::LogIn => {
                if let Some(id) = session.take_if(|_| *call == Call::LogIn) {
                    self.sessions.remove(&id);
                }
                let open = session.filter(|id| self.sessions.contains(id));
                let id = *session.insert(open.unwrap_or_else(|| self.open_session()));
                if self.account.as_ref().is_some_and(|one| one.is_expired) {
                    let (account, session) = (None, BmcSession::Ipmi(id));
                    return Err(BmcError::PasswordChangeRequired {
                        bmc,
                        account,
                        session,
                    });
                }
                let session = if self.has_sessions {
                    BmcSession::Ipmi(id)
                } else {
                    BmcSession::Unbound
                };
                CallResponse::Power(PowerRead {
                    uuid: self.uuid,
                    ..PowerRead::new(self.reading(), Some(session))
                })
            }
            Call::EndSession(ended) => {
                self.sessions.retain(|id| BmcSession::Ipmi(*id) != *ended);
                CallResponse::Done
            }
            Call::Send { command, session } => match session {
                BmcSession::Ipmi(id) if !self.sessions.contains(id) => {
                    return Err(BmcError::SessionOver { bmc, operation });
                }
                _ => self.execute(command)?,
            },
            Call::PrepareJob(_) => CallResponse::Done,
            Call::Identify => CallResponse::Model(BmcModel::default()),
            Call::ReadBoot => CallResponse::Boot(BootState::default()),
            Call::ReadFirmware => CallResponse::Firmware(self.findings()),
            Call::ReadBiosRegistry => CallResponse::BiosRegistry(None),
            Call::ReadInventory => agent::inventory(),
            Call::ReadTask(path) => CallResponse::Task(self.jobs.task(path)),
            Call::ReadTasks => CallResponse::Tasks(Some(self.list_tasks())),
            Call::ReadFirmwareInventory => {
                CallResponse::FirmwareInventory(Box::new(FirmwareInventory {
                    findings: self.findings(),
                    ..FirmwareInventory::default()
                }))
            }
            _ if call.reads_faults() => CallResponse::Faults(Faults {
                detectors: ["/LeakDetectors/1".into()].into_iter().collect(),
                ..self.faults(call).into()
            }),
            Call::ReadStorage => CallResponse::Storage(self.jobs.controllers(self.is_on)),
            _ => {
                return Err(BmcError::Unsupported {
                    bmc,
                    operation,
                    reason: "the fake machine does not have it".into(),
                });
            }
        })
    }

    /// Refuses a call permanently, like a BMC that lacks a licence or a privilege.
    pub fn decline(&mut self, call: &Call) -> BmcError {
        if let Call::Send {
            command: BmcCommand::EjectMedia(_),
            ..
        } = call
        {
            self.record(Event::EjectRefused);
        }
        declined(call.operation(), "insufficient privilege")
    }

    fn faults(&mut self, call: &Call) -> Vec<Sensor> {
        if !self.leaks {
            self.record(Event::DryReported);
            return Vec::new();
        }
        if *call == Call::ReadFaults {
            self.record(Event::LeakReported);
        }
        let health = Some(Health::Critical);
        vec![Sensor::of_part(SensorKind::Leak, "Cold plate", health)]
    }

    /// Ends the sessions of two BMCs that exchange their addresses. Neither will accept a session
    /// of the other.
    pub fn swap_addresses(&mut self, other: &mut Self) {
        let last = self.last_session.max(other.last_session);
        for machine in [self, other] {
            machine.sessions.clear();
            machine.last_session = last;
        }
    }

    /// Whether this session is open.
    #[must_use]
    pub fn has_session(&self, id: u32) -> bool {
        self.sessions.contains(&id)
    }

    fn open_session(&mut self) -> u32 {
        self.last_session += 1;
        self.sessions.insert(self.last_session);
        self.last_session
    }

    fn execute(&mut self, command: &BmcCommand) -> Result<CallResponse, BmcError> {
        if !self.receive(command)? {
            return Ok(CallResponse::Done);
        }
        match command {
            BmcCommand::Power(action) => self
                .power(*action)
                .map_err(|reason| declined(command.operation(), reason))?,
            BmcCommand::SetBootDevice(order) => self.boot_order = Some(*order),
            BmcCommand::SetHttpBoot(boot) => {
                (self.boot_order, self.http_boot) = (Some(boot.0), Some(boot.1.clone()));
            }
            BmcCommand::InsertMedia(url) => self.medium = Some(url.clone()),
            BmcCommand::EjectMedia(_) => self.medium = None,
            BmcCommand::ApplyBios(settings) => {
                let next = self.next_bios.get_or_insert_with(|| self.bios.clone());
                next.extend(settings.to_map());
            }
            BmcCommand::SetPassword(new) => self.set_password(new)?,
            BmcCommand::SetClock(_) => self.is_clock_set = true,
            BmcCommand::ResetBios => self.next_bios = Some(Map::new()),
            BmcCommand::Job(job) => {
                // The other jobs are the remedy for a foreign task that hangs.
                let was_writing =
                    self.jobs.next_event().is_some() || job.1.writes() && self.is_known_to_write();
                let (description, receipt) = self.jobs.accept(&job.1, self.now);
                self.record(Event::Job(description));
                if was_writing {
                    self.record(Event::JobDuringJob);
                }
                return Ok(CallResponse::Receipt(receipt));
            }
            _ => {}
        }
        Ok(CallResponse::Done)
    }

    fn findings(&self) -> Findings {
        let bios = self.bios.iter();
        let bios = bios.map(|(name, value)| (name.clone(), json!({"value": value})));
        Findings {
            bios: Some(Json::from_map(&bios.collect())),
            reset_pending: self.next_bios.as_ref().is_some_and(Map::is_empty),
            firmware: Some(self.jobs.versions()),
        }
    }
}

pub(super) fn declined(operation: &'static str, reason: &str) -> BmcError {
    BmcError::Declined {
        bmc: NAME.into(),
        operation,
        reason: reason.into(),
    }
}
