//! Connects one conductor process to the simulated machines that run provisioning flows (the
//! fleet): to their BMCs and deploy agents, and to Neutron and Cinder.

use super::{Breakpoint, Fleet, Request};
use crate::farm::{FarmPort, ProcessId, address, password, silent};
use crate::plant::Plant;
use baton_flows::machine::ERASE_STEP;
use baton_model::driver::BmcTarget;
use baton_model::machine::{
    AgentCall, BmcCommand, BmcError, Call, CallResponse, ProvisionCall, ProvisionError,
};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::BoxFuture;
use baton_model::port::machine::{Machines, Service};
use baton_model::port::provision::Provisioner;
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// The timeout of a call to a deploy agent, Neutron or Cinder. It equals the timeout of the slowest
/// BMC command.
const AGENT_TIMEOUT: Duration = Duration::from_secs(4);

/// How long a `ProvisionCall::Connect` takes. The real call consists of several requests, and only
/// the last one changes the machine. If a conductor is paused or loses the node's lock during this
/// time, that last request arrives late.
const CONNECT_TAKES: Duration = Duration::from_millis(500);

/// How long it takes to find out how a BMC wants a job: four reads of 400 ms.
const JOB_READS_TAKE: Duration = Duration::from_millis(1600);

/// The BMC and agent client of one conductor process. Calls for machines that run no flows are
/// passed on to `farm`.
pub struct FleetPort {
    /// The machines that run flows.
    pub fleet: Fleet,
    /// The machines that are only powered on and off.
    pub farm: Arc<FarmPort>,
    /// This process.
    pub me: ProcessId,
    /// The deliberate bug that is enabled to test the checks, if any.
    pub plant: Plant,
}

/// Waits for the response, or returns `None` after `limit`. A lost packet also takes the full
/// timeout.
async fn response<T>(receiver: oneshot::Receiver<T>, limit: Duration) -> Option<T> {
    let deadline = Instant::now() + limit;
    if let Ok(Ok(response)) = timeout_at(deadline, receiver).await {
        return Some(response);
    }
    sleep_until(deadline).await;
    None
}

impl Machines for FleetPort {
    fn call<'a>(
        &'a self,
        target: &'a BmcTarget,
        call: &'a Call,
        budget: Duration,
    ) -> BoxFuture<'a, Result<CallResponse, BmcError>> {
        let address = address(target);
        let Some(node) = self.fleet.node_at(address) else {
            return self.farm.call(target, call, budget);
        };
        Box::pin(async move {
            let is_job = matches!(
                call,
                Call::Send {
                    command: BmcCommand::Job(_),
                    ..
                }
            );
            let prepares = matches!(call, Call::PrepareJob(_));
            let is_prepared = self
                .fleet
                .with(node, |one| replace(&mut one.is_prepared, prepares));
            if prepares || is_job && !is_prepared {
                sleep(JOB_READS_TAKE).await;
            }
            let (reply, receiver) = oneshot::channel();
            let request = Request::Bmc(call.clone(), password(target).into(), reply);
            self.fleet.send(self.me, node, request);
            if is_job {
                self.fleet.reach(Breakpoint::AfterJob, self.me.host, node);
            }
            let result = response(receiver, budget).await;
            result.unwrap_or_else(|| Err(silent(address, call.operation(), budget)))
        })
    }

    fn detect<'a>(
        &'a self,
        _: &'a BmcTarget,
        _: Duration,
    ) -> BoxFuture<'a, Result<Service, BmcError>> {
        Box::pin(async {
            Ok(Service {
                is_confirmed: true,
                ..Service::default()
            })
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        if let Some(node) = self.fleet.node_at(address(target)) {
            self.fleet
                .with(node, |one| one.forget(self.me, password(target)));
        }
        self.farm.forget(target)
    }

    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        self.farm.close(budget)
    }
}

impl FleetPort {
    /// Returns the call to send in place of `call`. A deliberate bug (`plant`) can change the call,
    /// or drop it.
    fn planted(&self, node: &NodeRecord, mut call: ProvisionCall) -> Option<ProvisionCall> {
        match (self.plant, &mut call) {
            (Plant::SkipErase, ProvisionCall::Agent(AgentCall::RunStep { step, .. }))
                if name_of(step) == ERASE_STEP =>
            {
                let harmless = serde_json::json!({"interface": "deploy", "step": "burnin_cpu"});
                *step = baton_flows::requests::object(&harmless);
            }
            (Plant::SkipCleanUp, ProvisionCall::Connect(_))
                if !node.provision_state.is_working() =>
            {
                return None;
            }
            _ => {}
        }
        Some(call)
    }
}

impl Provisioner for FleetPort {
    fn call(
        &self,
        node: Arc<NodeRecord>,
        call: ProvisionCall,
    ) -> BoxFuture<'static, Result<CallResponse, ProvisionError>> {
        let Some(call) = self.planted(&node, call) else {
            return Box::pin(async { Ok(CallResponse::Done) });
        };
        let (fleet, me) = (self.fleet.clone(), self.me);
        let is_connect = matches!(call, ProvisionCall::Connect(_));
        // Pause only during provisioning, and not when baton repairs the machine's networks
        // afterwards. A delayed repair would rarely change anything.
        if is_connect && node.provision_state.is_working() {
            fleet.reach(Breakpoint::BeforeConnect, me.host, node.id);
        }
        let (reply, receiver) = oneshot::channel();
        // Send the call from a separate task, so that it arrives even if the node's actor has
        // stopped meanwhile.
        tokio::spawn(async move {
            if is_connect {
                sleep(CONNECT_TAKES).await;
            }
            fleet.send(me, node.id, Request::Provision(node, call, reply));
        });
        Box::pin(async move {
            let result = response(receiver, AGENT_TIMEOUT).await;
            result.unwrap_or_else(|| Err(ProvisionError::transient("no response")))
        })
    }
}
