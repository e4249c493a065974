//! [`ReadOnly`]: the gate through which all calls of `baton observe` reach BMCs (ADR 60).
//!
//! Another manager owns these machines. So the gate passes only reads, keeps at most one session
//! with each BMC, and never calls a BMC again that has refused a login.

use crate::client::BmcClient;
use baton_model::driver::BmcTarget;
use baton_model::driver::ipmi::{IpmiTarget, Privilege};
use baton_model::endpoint::{BlockPrefix, BmcKey, Endpoint};
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, Call, CallResponse};
use baton_model::port::BoxFuture;
use baton_model::port::machine::{EventStream, Machines, Service};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long running calls may take at the end. That suffices for a slow login, whose session would
/// stay open if the call were cancelled.
const FINISH_WITHIN: Duration = Duration::from_secs(5);

/// Whether a call changes nothing. There is no `_` arm, so that a new call has to be classified.
#[deny(clippy::wildcard_enum_match_arm)]
const fn is_read(call: &Call) -> bool {
    match call {
        Call::ReadPower
        | Call::LogIn
        | Call::Identify
        | Call::ReadSystemUuid
        | Call::ReadBoot
        | Call::ReadFirmware
        | Call::ReadFirmwareInventory
        | Call::ReadBiosRegistry
        | Call::ReadInventory
        | Call::ReadIndicators
        | Call::ReadSubscriptions
        | Call::ReadResource(_)
        | Call::ReadSensors(_)
        | Call::ReadLog(_)
        | Call::ReadFaults
        | Call::ReadLeaks
        | Call::ReadDetectors(_)
        | Call::ReadTask(_)
        | Call::ReadTasks
        | Call::ReadStorage
        | Call::ReadHttpBoot
        | Call::ReadMedia => true,
        Call::WatchEvents(request) => request.destination.is_none(),
        Call::Send { .. } | Call::PrepareJob(_) | Call::EndSession(_) | Call::Provision(_) => false,
    }
}

/// The sessions and the refused login of one BMC. A call keeps it locked.
#[derive(Default)]
struct Access {
    /// The systems of the BMC for which a session may be open. They all share it.
    targets: Vec<BmcTarget>,
    refusal: Option<BmcError>,
}

/// A client that can only read. It does not forward consoles, nor any method that [`Machines`]
/// gains later.
pub struct ReadOnly {
    client: BmcClient,
    /// One entry for each BMC of the observed list.
    logins: Mutex<HashMap<BmcKey, Arc<AsyncMutex<Access>>>>,
    running: TaskTracker,
    cancel: CancellationToken,
}

impl ReadOnly {
    /// Wraps `client`. A call that is wrongly classified as a read still cannot write: the Redfish
    /// client then sends only `GET`, and IPMI sessions have the privilege level USER.
    #[must_use]
    pub fn new(client: BmcClient) -> Self {
        client.redfish().set_read_only();
        Self {
            client,
            logins: Mutex::default(),
            running: TaskTracker::new(),
            cancel: CancellationToken::new(),
        }
    }

    fn lock(&self, target: &BmcTarget) -> impl Future<Output = OwnedMutexGuard<Access>> + use<> {
        let bmc = Endpoint::of(NodeId::default(), target, BlockPrefix::default()).bmc;
        let mut logins = self.logins.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(logins.entry(bmc).or_default()).lock_owned()
    }

    async fn read(
        &self,
        target: BmcTarget,
        call: &Call,
        budget: Duration,
    ) -> Result<CallResponse, BmcError> {
        let deadline = Instant::now() + budget;
        let turn = timeout_at(deadline, async {
            let mut login = self.lock(&target).await;
            // The client would open a further session, as for another account of this BMC.
            if !login
                .targets
                .iter()
                .all(|former| share_session(former, &target))
            {
                for former in std::mem::take(&mut login.targets) {
                    self.client.forget(&former).await;
                }
            }
            if !login.targets.contains(&target) {
                login.targets.push(target.clone());
            }
            login
        });
        let Ok(mut login) = turn.await else {
            return Err(busy(
                &target,
                "a previous call to this BMC has not finished",
            ));
        };
        if let Some(refusal) = &login.refusal {
            return Err(refusal.clone());
        }
        if self.running.is_closed() {
            return Err(busy(&target, STOPPING));
        }
        let left = deadline.saturating_duration_since(Instant::now());
        let result = self.client.call(&target, call, left).await;
        if let Err(refusal @ (BmcError::Refused { .. } | BmcError::PasswordChangeRequired { .. })) =
            &result
        {
            login.refusal = Some(refusal.clone());
        }
        result
    }
}

const STOPPING: &str = "baton is logging out";

fn busy(target: &BmcTarget, reason: &str) -> BmcError {
    BmcError::ClientBusy {
        bmc: target.host().unwrap_or_default().into(),
        reason: reason.into(),
    }
}

fn share_session(one: &BmcTarget, other: &BmcTarget) -> bool {
    match (one, other) {
        (BmcTarget::Ipmi(one), BmcTarget::Ipmi(other)) => one.shares_session_with(other),
        (BmcTarget::Redfish(one), BmcTarget::Redfish(other)) => one.shares_session_with(other),
        _ => one == other,
    }
}

/// At the level USER, the BMC itself refuses changes. It is also all that a read-only account gets.
fn unprivileged(target: &BmcTarget) -> BmcTarget {
    match target {
        BmcTarget::Ipmi(ipmi) => BmcTarget::Ipmi(Arc::new(IpmiTarget {
            privilege: Privilege::User,
            ..IpmiTarget::clone(ipmi)
        })),
        BmcTarget::Redfish(_) | BmcTarget::Fake => target.clone(),
    }
}

impl Machines for ReadOnly {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        Box::pin(self.running.track_future(async move {
            if !is_read(call) {
                return Err(BmcError::Unsupported {
                    bmc: target.host().unwrap_or_default().into(),
                    operation: call.operation(),
                    reason: crate::redfish::ONLY_READS.into(),
                });
            }
            let read = self.read(unprivileged(target), call, budget);
            let result = self.cancel.run_until_cancelled(read).await;
            result.unwrap_or_else(|| Err(busy(target, STOPPING)))
        }))
    }

    fn detect<'a>(
        &'a self,
        target: &'a BmcTarget,
        budget: Duration,
    ) -> BoxFuture<'a, Result<Service, BmcError>> {
        self.client.detect(target, budget)
    }

    fn events<'a>(
        &'a self,
        target: &'a BmcTarget,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Box<dyn EventStream>, Box<str>>> {
        self.client.events(target, path)
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        Box::pin(self.running.track_future(async move {
            let _login = self.lock(target).await;
            self.client.forget(&unprivileged(target)).await;
        }))
    }

    /// Also refuses all later calls, which would log in again.
    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let finish = FINISH_WITHIN.min(budget / 2);
            self.running.close();
            if timeout(finish, self.running.wait()).await.is_err() {
                self.cancel.cancel();
            }
            let rest = budget - finish;
            let (_logouts, ()) =
                tokio::join!(timeout(rest, self.running.wait()), self.client.close(rest));
        })
    }
}
