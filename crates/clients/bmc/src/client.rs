//! [`BmcClient`]: the production implementation of the [`Machines`] trait, through which the rest
//! of baton calls BMCs. It passes each call to the IPMI or Redfish client, depending on the node's
//! BMC, and adds the checks that are the same for both.

#[cfg(not(feature = "ssh"))]
use crate::console::no_ssh as ssh;
#[cfg(feature = "ssh")]
use crate::console::ssh;
use crate::console::{logins::ConsoleAttempts, viewer, vnc};
use crate::ipmi::{self, IpmiClient};
use crate::redfish::{RedfishClient, RedfishConfig};
use baton_model::driver::BmcTarget;
use baton_model::driver::console::ConsoleTarget;
use baton_model::machine::{BmcError, BmcSession, Call, CallResponse, Delivery, DiscardCounts};
use baton_model::port::BoxFuture;
use baton_model::port::console::Terminal;
use baton_model::port::machine::{EventStream, Machines, Recording, Service};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The client for all BMCs, IPMI and Redfish.
#[derive(Clone, Debug)]
pub struct BmcClient {
    redfish: RedfishClient,
    redfish_config: Arc<RedfishConfig>,
    ipmi: Arc<IpmiClient>,
    logins: Arc<ConsoleAttempts>,
}

impl BmcClient {
    /// Creates a client that has no connection or BMC session yet.
    #[must_use]
    pub fn new(redfish: RedfishConfig, ipmi: Arc<IpmiClient>) -> Self {
        Self {
            redfish_config: Arc::new(redfish.clone()),
            redfish: RedfishClient::new(redfish),
            ipmi,
            logins: Arc::default(),
        }
    }

    /// Returns the IPMI client, for its counters and sessions.
    #[must_use]
    pub fn ipmi(&self) -> &IpmiClient {
        &self.ipmi
    }

    /// Returns the Redfish client, for its counters.
    #[must_use]
    pub const fn redfish(&self) -> &RedfishClient {
        &self.redfish
    }

    /// Sends a command, and reads a boot device back.
    async fn send(
        &self,
        target: &BmcTarget,
        call: &Call,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let deadline = Instant::now() + budget;
        let left = || deadline.saturating_duration_since(Instant::now());
        let bmc = || target.host().unwrap_or_default().into();
        let response = self.dispatch(target, call, left()).await?;
        // The command has had its effect, so the read must neither fail it nor use up its time.
        if let Call::Send { command, .. } = call
            && let Some(order) = command.boot_order()
            && let Ok(CallResponse::Boot(state)) =
                self.dispatch(target, &Call::ReadBoot, left() / 2).await
            && (state.device != Some(order.device) || state.persistent.is_none())
        {
            let (bmc, device) = (bmc(), order.device);
            return Err(BmcError::BootDeviceNotShown { bmc, device });
        }
        Ok(response)
    }

    /// Ends a session of `other`, and returns whether `other` then had to log in again.
    async fn end_session_of(
        &self,
        other: &Self,
        target: &BmcTarget,
        budget: Duration,
    ) -> Result<Option<bool>, BmcError> {
        let session_of = |response| match response {
            CallResponse::Power(read) => read.session.filter(|one| *one != BmcSession::Unbound),
            _ => None,
        };
        // A BMC can give a new session the id of the one that has ended.
        let login = || match target {
            BmcTarget::Ipmi(target) => (other.ipmi.session_ids(target), 0),
            _ => (None, other.redfish.stats().logins),
        };
        let Some(session) = session_of(other.call(target, &Call::ReadPower, budget).await?) else {
            return Ok(None);
        };
        let first = login();
        self.call(target, &Call::EndSession(session), budget)
            .await?;
        other.call(target, &Call::ReadPower, budget).await?;
        Ok(Some(login() != first))
    }

    /// Passes a call to the client of its protocol.
    fn dispatch<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        match target {
            BmcTarget::Redfish(target) => Box::pin(self.redfish.call(target, call, budget)),
            BmcTarget::Ipmi(target) => Box::pin(self.ipmi.call(target, call, budget)),
            BmcTarget::Fake => Box::pin(async { Err(no_bmc()) }),
        }
    }
}

/// The error for a node with `fake-hardware`. The conductor answers the calls for such a node
/// without this client.
fn no_bmc() -> BmcError {
    BmcError::Misconfigured {
        bmc: "fake-hardware".into(),
        reason: "the driver of the node does not use a BMC".into(),
    }
}

impl Machines for BmcClient {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        match (call, target) {
            (Call::Send { .. }, _) => Box::pin(self.send(target, call, budget)),
            (Call::ReadPower | Call::LogIn, BmcTarget::Ipmi(ipmi)) => {
                Box::pin(self.ipmi.read_power_and_uuid(ipmi, budget))
            }
            _ => self.dispatch(target, call, budget),
        }
    }

    fn detect<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Service, BmcError>> {
        match target {
            BmcTarget::Redfish(target) => Box::pin(self.redfish.detect(target, budget)),
            BmcTarget::Ipmi(target) => Box::pin(async move {
                ipmi::detect(target, budget).await?;
                Ok(Service {
                    is_confirmed: true,
                    ..Service::default()
                })
            }),
            BmcTarget::Fake => Box::pin(async { Err(no_bmc()) }),
        }
    }

    fn may_have_power<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, bool> {
        match target {
            BmcTarget::Redfish(target) => Box::pin(self.redfish.may_have_power(target, budget)),
            // IPMI reports the power of the chassis.
            BmcTarget::Ipmi(_) | BmcTarget::Fake => Box::pin(async { false }),
        }
    }

    fn addresses<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, Vec<IpAddr>> {
        Box::pin(baton_http::addresses_of(target.host().unwrap_or_default()))
    }

    fn discarded(&self) -> DiscardCounts {
        self.ipmi.stats().discarded
    }

    fn console<'a>(
        &'a self,
        target: &'a ConsoleTarget,
        terminal: &'a dyn Terminal,
    ) -> BoxFuture<'a, ()> {
        match target {
            ConsoleTarget::Ipmi(target) => Box::pin(self.ipmi.console(target, terminal)),
            ConsoleTarget::Graphical(bmc, _) => Box::pin(async {
                // Failed logins are counted per `ConsoleTarget`, and the target includes the
                // VNC settings. Finding the viewer needs only a Redfish login, so use a target
                // without those settings. Then failures from a wrong VNC password are counted
                // separately, and do not block the Redfish login.
                let target = ConsoleTarget::Graphical(bmc.clone(), None);
                viewer::find(&self.redfish, bmc, self.logins.of(&target), terminal).await;
            }),
            ConsoleTarget::Ssh(ssh) => Box::pin(ssh::console(
                &self.redfish,
                ssh,
                self.logins.of(target),
                terminal,
            )),
        }
    }

    fn vnc<'a>(
        &'a self,
        target: &'a ConsoleTarget,
        client: std::net::TcpStream,
    ) -> BoxFuture<'a, Result<(), BmcError>> {
        let ConsoleTarget::Graphical(bmc, Some(server)) = target else {
            return Box::pin(async { Ok(()) });
        };
        Box::pin(vnc::relay(bmc, server, self.logins.of(target), client))
    }

    fn events<'a>(
        &'a self,
        target: &'a BmcTarget,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn EventStream>, Box<str>>> {
        let BmcTarget::Redfish(target) = target else {
            return Box::pin(async { Err("only Redfish has event streams".into()) });
        };
        Box::pin(self.redfish.events(target, path))
    }

    fn record(&self, target: &BmcTarget) -> Option<Box<dyn Recording>> {
        Some(crate::transcript::start(target))
    }

    fn end_second_session<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Option<bool>, BmcError>> {
        Box::pin(async move {
            let ipmi = self.ipmi.another().map_err(|error| BmcError::Unreachable {
                bmc: target.host().unwrap_or_default().into(),
                reason: error.to_string().into(),
                delivery: Delivery::Unknown,
            })?;
            let other = Self::new((*self.redfish_config).clone(), Arc::new(ipmi));
            let result = self.end_session_of(&other, target, budget).await;
            other.close(budget).await;
            result
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        match target {
            BmcTarget::Redfish(target) => Box::pin(self.redfish.forget(target)),
            BmcTarget::Ipmi(target) => Box::pin(self.ipmi.forget(target)),
            BmcTarget::Fake => Box::pin(async {}),
        }
    }

    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            tokio::join!(self.redfish.close(budget), self.ipmi.close(budget));
        })
    }
}
