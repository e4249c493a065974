//! Connects one conductor process to the farm (the simulated machines and their BMCs).

use super::{BmcRequest, BmcResponse, Farm, ProcessId};
use crate::plant::Plant;
use crate::world::net::Host;
use baton_model::driver::BmcTarget;
use baton_model::ids::{Epoch, NodeId};
use baton_model::machine::{
    BmcCommand, BmcError, BmcModel, BmcSession, Call, CallResponse as Heard, Delivery, PowerAction,
    PowerRead, Sensor, SensorKind,
};
use baton_model::port::BoxFuture;
use baton_model::port::machine::Machines;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The BMC client of one conductor process, which sends its calls to the farm.
pub struct FarmPort {
    farm: Farm,
    me: ProcessId,
    /// For each node, its epoch (a number that increases with each takeover of the node) when this
    /// conductor last checked its lease. The lease is the conductor's right to act, and is checked
    /// right before each command.
    checked: Mutex<BTreeMap<NodeId, Epoch>>,
    /// The open session with each BMC.
    sessions: Mutex<BTreeMap<Box<str>, Session>>,
    plant: Plant,
    reads: Mutex<u64>,
}

/// The number of a session, and the password with which it was opened.
type Session = (u32, Box<str>);

/// Whether this BMC uses login sessions. Every third BMC does not, like Redfish with basic
/// authentication. On such a BMC, a new conductor cannot block a delayed command by ending the
/// sender's session.
fn has_sessions(address: &str) -> bool {
    let last = address.rsplit('.').next();
    last.and_then(|last| last.parse::<u32>().ok())
        .is_none_or(|number| number % 3 != 0)
}

/// With the deliberate bug `Plant::StrayCommand`, one in this many power reads also sends a
/// power-off that nobody requested.
const STRAY_ONE_IN: u64 = 20;

/// As long as the longest timeout of an ordinary call.
const RETRANSMIT_AFTER: Duration = Duration::from_secs(4);

impl FarmPort {
    /// Creates the client for a conductor process. `boot` counts the starts of the conductor on
    /// `host`.
    #[must_use]
    pub const fn new(farm: Farm, host: Host, boot: u64, plant: Plant) -> Self {
        Self {
            farm,
            me: ProcessId { host, boot },
            checked: Mutex::new(BTreeMap::new()),
            sessions: Mutex::new(BTreeMap::new()),
            plant,
            reads: Mutex::new(0),
        }
    }

    /// Records that the conductor has just checked its lease for a command to `node`, and that the
    /// node had this `epoch`.
    pub fn about_to_write(&self, node: NodeId, epoch: Epoch) {
        self.checked
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(node, epoch);
    }

    fn checked_epoch(&self, address: &str) -> Option<Epoch> {
        let node = self.farm.node_at(address)?;
        let checked = self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        checked.get(&node).copied()
    }

    fn known_session(&self, address: &str, password: &str) -> Option<u32> {
        let sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        let (session, opened_with) = sessions.get(address)?;
        (**opened_with == *password).then_some(*session)
    }

    fn set_session(&self, address: &str, session: Option<Session>) {
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        match session {
            Some(session) => sessions.insert(address.into(), session),
            None => sessions.remove(address),
        };
    }

    /// Implements `Plant::StrayCommand`: occasionally sends a power-off that nobody requested.
    fn stray(&self, address: &str) {
        let mut reads = self.reads.lock().unwrap_or_else(PoisonError::into_inner);
        *reads += 1;
        if self.plant == Plant::StrayCommand && reads.is_multiple_of(STRAY_ONE_IN) {
            let request = BmcRequest::Act {
                action: PowerAction::Off,
                epoch: self.checked_epoch(address),
                session: None,
            };
            drop(self.farm.request(self.me, address, request));
        }
    }

    async fn exchange(
        &self,
        address: &str,
        request: BmcRequest,
        operation: &'static str,
        budget: Duration,
    ) -> Result<BmcResponse, BmcError> {
        let deadline = tokio::time::Instant::now() + budget;
        let receiver = self.farm.request(self.me, address, request);
        if let Ok(Ok(response)) = tokio::time::timeout_at(deadline, receiver).await {
            return Ok(response);
        }
        // A caller cannot distinguish a lost packet from a slow BMC, so wait for the full timeout.
        tokio::time::sleep_until(deadline).await;
        Err(silent(address, operation, budget))
    }
}

pub(crate) fn address(target: &BmcTarget) -> &str {
    match target {
        BmcTarget::Ipmi(ipmi) => &ipmi.address,
        BmcTarget::Redfish(redfish) => &redfish.origin,
        BmcTarget::Fake => "fake",
    }
}

pub(crate) fn password(target: &BmcTarget) -> &str {
    match target {
        BmcTarget::Ipmi(ipmi) => ipmi.password.expose(),
        BmcTarget::Redfish(redfish) => redfish.password.expose(),
        BmcTarget::Fake => "",
    }
}

pub(crate) fn silent(address: &str, operation: &'static str, within: Duration) -> BmcError {
    BmcError::Silent {
        bmc: address.into(),
        operation,
        within,
        attempts: 1,
        cause: Default::default(),
        delivery: Delivery::Unknown,
    }
}

impl FarmPort {
    async fn read(&self, target: &BmcTarget, budget: Duration) -> Result<Heard, BmcError> {
        let (address, password) = (address(target), password(target));
        let session = self
            .known_session(address, password)
            .filter(|_| has_sessions(address));
        self.stray(address);
        let request = BmcRequest::Read {
            session,
            password: password.into(),
        };
        let response = self
            .exchange(address, request, "power status", budget)
            .await?;
        let BmcResponse::Reading {
            reading,
            session,
            health,
        } = response
        else {
            return Err(BmcError::Refused {
                bmc: address.into(),
                username: "admin".into(),
                reason: "wrong password".into(),
            });
        };
        self.set_session(address, Some((session, password.into())));
        let session = if has_sessions(address) {
            BmcSession::Ipmi(session)
        } else {
            BmcSession::Unbound
        };
        Ok(Heard::Power(PowerRead {
            health,
            ..PowerRead::new(reading, Some(session))
        }))
    }

    /// A read with a budget of minutes. As in the real clients, a lost packet is sent again.
    async fn read_patiently(
        &self,
        target: &BmcTarget,
        mut left: Duration,
    ) -> Result<Heard, BmcError> {
        loop {
            match self.read(target, left.min(RETRANSMIT_AFTER)).await {
                Err(BmcError::Silent { .. }) if left > RETRANSMIT_AFTER => {
                    left = left.saturating_sub(RETRANSMIT_AFTER);
                }
                result => return result,
            }
        }
    }

    async fn send(
        &self,
        address: &str,
        action: PowerAction,
        session: &BmcSession,
        budget: Duration,
    ) -> Result<Heard, BmcError> {
        let request = BmcRequest::Act {
            action,
            epoch: self.checked_epoch(address),
            session: match session {
                BmcSession::Ipmi(session) => Some(*session),
                BmcSession::Redfish(_) | BmcSession::Unbound => None,
            },
        };
        let operation = "power command";
        match self.exchange(address, request, operation, budget).await? {
            BmcResponse::SessionOver => {
                self.set_session(address, None);
                Err(BmcError::SessionOver {
                    bmc: address.into(),
                    operation,
                })
            }
            BmcResponse::Done | BmcResponse::Reading { .. } | BmcResponse::Refused => {
                Ok(Heard::Done)
            }
        }
    }
}

impl Machines for FarmPort {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Heard, BmcError>> {
        Box::pin(async move {
            let address = address(target);
            match call {
                Call::ReadPower | Call::LogIn => self.read(target, budget).await,
                _ if call.reads_faults() => match self.read_patiently(target, budget).await? {
                    Heard::Power(read) => Ok(Heard::Faults(
                        vec![Sensor::of_part(SensorKind::Fan, "Cooling", read.health)].into(),
                    )),
                    other => Ok(other),
                },
                Call::Identify => Ok(Heard::Model(BmcModel::default())),
                Call::Send {
                    command: BmcCommand::Power(action),
                    session,
                } => self.send(address, *action, session, budget).await,
                Call::EndSession(BmcSession::Ipmi(session)) => {
                    let request = BmcRequest::End { session: *session };
                    let ended = self.exchange(address, request, "session end", budget);
                    ended.await.map(|_| Heard::Done)
                }
                Call::EndSession(_) => Ok(Heard::Done),
                other => Err(BmcError::Unsupported {
                    bmc: address.into(),
                    operation: other.operation(),
                    reason: "the simulation has nothing of the kind".into(),
                }),
            }
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        let address = address(target);
        if self.known_session(address, password(target)).is_some() {
            self.set_session(address, None);
        }
        Box::pin(async {})
    }

    fn close<'a>(&'a self, _: Duration) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}
