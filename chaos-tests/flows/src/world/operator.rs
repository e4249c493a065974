//! The simulated operator of the node, who sends the requests of a script and retries each one
//! until it is accepted.

use crate::nodes::instance_info;
use crate::requests::{power, verb};
use crate::world::World;
use baton_model::env::Mono;
use baton_model::ids::RequestId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use std::collections::VecDeque;
use std::time::Duration;
use uuid::Uuid;

/// The delay before a request is retried. It is longer than the time for which baton lets a request
/// wait for the node's lock.
const RETRY: Duration = Duration::from_secs(12);

/// One line of a script: `request` is sent when the node is in `state`.
#[derive(Clone, Debug)]
pub struct Line {
    pub state: State,
    pub request: NodeRequest,
    /// Whether the request is sent only after the deploy agent has called back.
    pub awaits_agent: bool,
}

#[derive(Clone, Debug)]
pub struct Operator {
    script: VecDeque<Line>,
    /// The number of requests that were accepted.
    accepted: u32,
    retry_at: Option<Mono>,
    /// When the operator ends a maintenance.
    pub maintenance_ends: Option<Mono>,
    /// Whether the operator also ends a maintenance that baton has set.
    pub ends_maintenance: bool,
    /// Whether the operator ignores the script and brings the node to `available`.
    recovers: bool,
}

impl Operator {
    pub fn new(script: &[Line]) -> Self {
        Self {
            script: script.iter().cloned().collect(),
            accepted: 0,
            retry_at: None,
            maintenance_ends: None,
            ends_maintenance: false,
            recovers: false,
        }
    }

    pub fn is_done(&self) -> bool {
        self.script.is_empty()
    }

    pub fn abandon_script(&mut self) {
        self.script.clear();
        (self.accepted, self.retry_at) = (self.accepted + 1, None);
    }

    pub fn recover(&mut self) {
        self.abandon_script();
        (self.recovers, self.ends_maintenance) = (true, true);
    }

    /// Cancels the retry delay, because the conductor has failed or has requested a retry.
    pub const fn retry_now(&mut self) {
        self.retry_at = None;
    }

    pub fn next_event(&self) -> Option<Mono> {
        self.retry_at.into_iter().chain(self.maintenance_ends).min()
    }

    fn request_id(&self) -> RequestId {
        RequestId(format!("req-{}", self.accepted).into())
    }

    /// The request that is to be sent now.
    fn due(&mut self, node: &NodeRecord, now: Mono) -> Option<NodeRequest> {
        if node.requests.contains(&self.request_id()) {
            self.script.pop_front();
            // On the way back to `available`, pause between requests. Otherwise a series of
            // requests that fail immediately would keep the simulated clock from advancing.
            let pause = self.recovers.then_some(now + Duration::from_secs(1));
            (self.accepted, self.retry_at) = (self.accepted + 1, pause);
        }
        self.retry_at.take_if(|at| *at <= now);
        if self.retry_at.is_some() {
            return None;
        }
        if self.recovers {
            return way_to_available(node.provision_state).map(verb);
        }
        let line = self.script.front()?;
        let has_called = || Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.url.is_some());
        let is_due = line.state == node.provision_state && (!line.awaits_agent || has_called());
        is_due.then(|| line.request.clone())
    }
}

const fn way_to_available(state: State) -> Option<Verb> {
    Some(match state {
        State::Enroll | State::CleanFailed | State::InspectFailed | State::AdoptFailed => {
            Verb::Manage
        }
        State::Manageable => Verb::Provide,
        State::DeployHold | State::CleanHold | State::ServiceHold => Verb::Abort,
        State::DeployFailed | State::Error => Verb::Delete,
        _ if state.is_deployed() => Verb::Delete,
        _ => return None,
    })
}

impl World {
    /// Performs the operator's actions that are due.
    pub fn operate(&mut self) {
        self.end_maintenance();
        let node = self.node().clone();
        let Some(mut request) = self.operator.due(&node, self.now) else {
            return;
        };
        if request == verb(Verb::Deploy) && node.instance_uuid.is_none() {
            let tenant = Uuid::from_u128(u128::from(self.operator.accepted) + 100);
            self.edit(vec![
                NodeEdit::InstanceUuid(Some(tenant)),
                NodeEdit::InstanceInfo(instance_info(&node)),
            ]);
        }
        // Nothing else works until a failed change of an expired password has been repeated.
        let account = self.machine.account.as_ref();
        let is_expired = account.is_some_and(|account| account.is_expired);
        if is_expired || matches!(request, NodeRequest::Password(_)) {
            request = self.store_new_password();
        }
        self.log(|| format!("request {request:?}"));
        self.operator.retry_at = Some(self.now + RETRY);
        // If baton has set maintenance because of a fault, only a recovering operator (`recovers`)
        // continues. Otherwise this request does not keep the test running, so the script ends
        // here.
        if self.operator.recovers || node.fault.is_none() {
            self.keep_busy(Duration::ZERO);
        }
        self.request(self.operator.request_id(), request);
    }

    /// Ends the node's maintenance when that is due. As the manual instructs, the operator first
    /// waits until the BMC runs no job.
    fn end_maintenance(&mut self) {
        let (now, node) = (self.now, self.node().clone());
        if self.operator.ends_maintenance && node.maintenance {
            self.operator.maintenance_ends.get_or_insert(now + RETRY);
        }
        if self.machine.is_writing() {
            return;
        }
        let is_due = self.operator.maintenance_ends.take_if(|at| *at <= now);
        if is_due.is_some() && (node.fault.is_none() || self.operator.ends_maintenance) {
            if node.unfinished.job {
                self.machine.cancel_staged_jobs();
            }
            let (on, reason) = (false, None);
            self.edit(vec![NodeEdit::Maintenance { on, reason }]);
            // The maintenance has made the operator's start fail, for which the work still waits.
            if node.has_power_error() && node.provision_state.is_waiting() {
                let id = RequestId(format!("again-{}", now.0).into());
                self.request(id, power(PowerRequest::On, Caller::Operator));
            }
        }
    }
}
