//! The fleet as one conductor process sees it: BMCs, deploy agents, Neutron and Cinder.

use super::{Breakpoint, Fleet, Request};
use crate::farm::{FarmPort, ProcessId, address, silent};
use crate::plant::Plant;
use baton_flows::machine::ERASE_STEP;
use baton_model::driver::BmcTarget;
use baton_model::machine::{
    AgentCall, BmcCommand, BmcError, Call, CallResponse, ProvisionCall, ProvisionError,
};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use baton_model::port::BoxFuture;
use baton_model::port::machine::Machines;
use baton_model::port::provision::Provisioner;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// The timeout of a call to an agent or a service: as long as that of the slowest BMC command.
const AGENT_TIMEOUT: Duration = Duration::from_secs(4);

/// How long an `AgentCall::Connect` takes. It consists of several requests, and only the last one
/// changes the machine. A conductor that is paused or loses its lock during this time sends that
/// last request late.
const CONNECT_TAKES: Duration = Duration::from_millis(500);

/// The BMC and agent client of one conductor process. Calls for machines that run no flows go to
/// the farm.
pub struct FleetPort {
    /// The machines that run flows.
    pub fleet: Fleet,
    /// The machines that are only switched.
    pub farm: Arc<FarmPort>,
    /// This process.
    pub me: ProcessId,
    /// The bug that was planted, if any.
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
            let (reply, receiver) = oneshot::channel();
            let request = Request::Bmc(call.clone(), reply);
            self.fleet.send(self.me, node, request);
            if let Call::Send {
                command: BmcCommand::Job(_),
                ..
            } = call
            {
                self.fleet.reach(Breakpoint::AfterJob, self.me.host, node);
            }
            let result = response(receiver, budget).await;
            result.unwrap_or_else(|| Err(silent(address, call.operation(), budget)))
        })
    }

    fn forget<'a>(&'a self, target: &'a BmcTarget) -> BoxFuture<'a, ()> {
        self.farm.forget(target)
    }

    fn close<'a>(&'a self, budget: Duration) -> BoxFuture<'a, ()> {
        self.farm.close(budget)
    }
}

impl FleetPort {
    /// The call as it is sent: a planted bug may change it, or drop it.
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
        // Repairs get no breakpoint, because a delayed repair would rarely change anything.
        if is_connect && node.provision_state.is_working() {
            fleet.reach(Breakpoint::BeforeConnect, me.host, node.id);
        }
        let (reply, receiver) = oneshot::channel();
        // A task of its own sends it, even if the actor of the node has stopped meanwhile.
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
