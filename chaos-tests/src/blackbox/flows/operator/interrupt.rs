//! Interruptions of a running provisioning operation (a "flow"). The simulated operator aborts the
//! flow, forcibly releases ("breaks") the node's lock, or sets maintenance.

use super::{FLOW_LIMIT_MS, Operator};
use crate::blackbox::flows::{Flow, Interruption, Kind, is_final, state};
use crate::blackbox::history::Ms;
use crate::blackbox::http::{HttpResult, NoResponse};
use serde_json::{Value, json};

/// The reason that the operator gives when setting maintenance or breaking a lock.
const REASON: &str = "chaos";

#[derive(Clone, Copy)]
enum Action {
    Abort,
    BreakLock,
    Maintenance,
}

/// The pending interruption of a flow.
#[derive(Default)]
pub(super) struct Plan {
    action: Option<Action>,
    /// The earliest time of the interruption. In a flow with firmware or RAID jobs, the operator
    /// also waits until a job is running.
    at: Ms,
    /// When the maintenance is to end.
    maintenance_until: Ms,
}

/// Whether a request was refused or never sent, and so has no effect.
const fn is_refused(response: &HttpResult) -> bool {
    matches!(response, Ok((400..=499, _)) | Err(NoResponse::NotSent))
}

impl Operator<'_> {
    /// Plans the interruption of a flow. A third of the flows are interrupted, but none while the
    /// simulated Neutron is delaying a request for this machine.
    pub(super) fn plan(&mut self, kind: Kind) -> Plan {
        let (actions, delay_max): (&[Action], _) = if kind.has_jobs() {
            // Flows with jobs never enter a waiting state, so they cannot be aborted.
            (
                &[Action::BreakLock, Action::BreakLock, Action::Maintenance],
                0,
            )
        } else {
            (
                &[Action::Abort, Action::BreakLock, Action::Maintenance],
                3000,
            )
        };
        let action = self.rng.pick(actions).copied();
        let is_interrupted = self.rng.chance(33) && !self.has_late_request();
        Plan {
            action: action.filter(|_| is_interrupted),
            at: self.world.now() + self.rng.below(delay_max),
            ..Plan::default()
        }
    }

    /// Performs the actions of `plan` that are due in a running flow.
    pub(super) async fn interfere(
        &mut self,
        flow: &mut Flow,
        plan: &mut Plan,
    ) -> anyhow::Result<()> {
        let now = self.world.now();
        if is_final(flow.state()) {
            return Ok(());
        }
        if flow.node["maintenance_reason"] == REASON && now >= plan.maintenance_until {
            drop(self.send("DELETE", "/maintenance", &Value::Null).await);
        }
        if flow.kind.has_jobs() {
            let journal = self.journal().await?;
            if !journal.jobs().any(|(_, runs)| runs.contains(&journal.now)) {
                return Ok(());
            }
        }
        let Some(action) = plan.action.filter(|_| now >= plan.at) else {
            return Ok(());
        };
        let done = match action {
            Action::Abort => self.abort(flow.state()).await,
            Action::BreakLock => self.break_lock().await,
            Action::Maintenance => {
                plan.maintenance_until = now + self.rng.between(500, 3000);
                let set = self
                    .send("PUT", "/maintenance", &json!({ "reason": REASON }))
                    .await;
                (!is_refused(&set)).then_some(Interruption::Maintenance)
            }
        };
        if done.is_some() {
            (flow.interruption, plan.action) = (done, None);
        }
        Ok(())
    }

    async fn abort(&self, state: &str) -> Option<Interruption> {
        if !state.contains("wait") {
            return None;
        }
        let abort = json!({"target": "abort"});
        let response = self.send("PUT", "/states/provision", &abort).await;
        (!is_refused(&response)).then_some(Interruption::Abort)
    }

    /// Breaks the lock that the flow holds. The request identifies that lock by its ID (`intent`),
    /// so a delayed request cannot break a later lock.
    async fn break_lock(&mut self) -> Option<Interruption> {
        let name = &self.node.name;
        let locks = self.member().admin("/admin/v1/locks").await?;
        let mut locks = locks["locks"].as_array()?.iter();
        let lock = locks.find(|lock| lock["name"] == name.as_str() && !is_final(state(lock)))?;
        let path = format!("/admin/v1/nodes/{name}/lock/break");
        let body = json!({"intent": lock["intent"], "reason": REASON});
        let response = self.member().admin_post(&path, &body).await;
        if is_refused(&response) {
            return None;
        }
        let after = match response {
            Ok((200, _)) => self.wait(FLOW_LIMIT_MS, |_| true).await,
            _ => None,
        };
        Some(Interruption::BrokenLock(
            after.map(|node| state(&node).to_owned()),
        ))
    }
}
