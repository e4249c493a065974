//! The simulated operator of one machine. The operator chooses a provisioning operation (a "flow"),
//! starts it, perhaps interrupts it, and waits for its end.
//!
//! The operator repairs nothing that baton promises to repair itself, and does only what the manual
//! says: wait for a running BMC job before touching a failed node, and take the node out of
//! maintenance.

mod interrupt;
mod prepare;

use super::fleet::Node;
use super::{Flow, Journal, Kind, REPAIR_LIMIT_MS, evidence, is_failed, is_idle, state};
use crate::blackbox::checks;
use crate::blackbox::clients::ClientState;
use crate::blackbox::history::Ms;
use crate::blackbox::http::{HttpResult, NoResponse};
use crate::blackbox::member::Member;
use crate::blackbox::services::compute_control;
use crate::blackbox::world::{World, pause};
use baton_flows::rng::Rng;
use serde_json::{Value, json};
use std::time::Duration;

/// The interval between two reads of the node.
const POLL_MS: Ms = 250;
/// The timeout of a request. It is longer than the longest pause that the test injects into a
/// conductor.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);
/// The time limit of a flow. Without faults, a flow takes less than 10 s. Faults can add 40 s for
/// two boots after which no agent calls back, and 125 s in which baton waits for a BMC session that
/// it cannot end.
const FLOW_LIMIT_MS: Ms = 180_000;
/// If a request got no response, the operator waits this long to see whether it takes effect on the
/// node.
const UNKNOWN_MS: Ms = 10_000;
/// After baton reports a flow as completed, the machine has this long to reach the matching state.
/// A reset takes 300 ms, and the simulator detects the boot 100 ms later, or still later on a
/// loaded host.
const BOOT_MS: Ms = 5000;

struct Operator<'a> {
    world: &'a World,
    node: &'a Node,
    rng: Rng,
    /// The member that receives the operator's requests, until that member fails to respond.
    via: usize,
    /// The index in [`Node::vifs`] of the VIF that the operator attached last.
    vif: Option<usize>,
    /// The number of flows prepared so far. It makes each firmware version and BIOS setting unique.
    count: u64,
    /// When the operator's last flow ended, on the BMC simulator's clock.
    since: Ms,
}

/// Runs flows on one node until `work` is stopped, and finishes the last one.
pub(in crate::blackbox) async fn run(
    world: &World,
    work: &ClientState,
    node: &Node,
    rng: Rng,
) -> anyhow::Result<()> {
    let mut operator = Operator {
        world,
        node,
        rng,
        via: 1,
        vif: None,
        count: 0,
        since: 0,
    };
    while !work.is_stopped() {
        pause(operator.rng.between(50, 500)).await;
        operator.change_member();
        let Some(flow) = operator.start().await? else {
            continue;
        };
        let flow = operator.finish(flow).await?;
        // Stop after a flow that ended wrongly: later flows would only repeat the violation.
        let is_wrong = !is_idle(&flow.node) || checks::is_unsettled(&flow);
        operator.since = flow.journal.now;
        world.records().flows.push(flow);
        if is_wrong {
            break;
        }
    }
    Ok(())
}

impl Operator<'_> {
    fn member(&self) -> &Member {
        self.world.member(self.via)
    }

    fn change_member(&mut self) {
        let drawn = self.rng.between(1, self.world.members.len() as u64);
        self.via = usize::try_from(drawn).unwrap_or(1);
    }

    async fn read(&mut self) -> Option<Value> {
        let node = self.member().get_json(&self.node.path("")).await;
        if node.is_none() {
            self.change_member();
        }
        node
    }

    /// Polls the node until `is_wanted` holds; returns `None` after the timeout `limit`.
    async fn wait(&mut self, limit: Ms, is_wanted: impl Fn(&Value) -> bool) -> Option<Value> {
        let deadline = self.world.now() + limit;
        while self.world.now() < deadline {
            if let Some(node) = self.read().await.filter(&is_wanted) {
                return Some(node);
            }
            pause(POLL_MS).await;
        }
        None
    }

    async fn send(&self, method: &str, below: &str, body: &Value) -> HttpResult {
        let path = self.node.path(below);
        self.member()
            .api(method, &path, body, REQUEST_TIMEOUT)
            .await
    }

    async fn journal(&self) -> anyhow::Result<Journal> {
        Journal::read(self.node.machine.number).await
    }

    /// Whether the simulated Neutron is delaying a request that concerns this machine.
    fn has_late_request(&self) -> bool {
        let late = self.world.fleet.late();
        late.as_ref()
            .is_some_and(|late| late.host == self.node.uuid)
    }

    /// Chooses the next flow. Usually that is the kind that has run least often, so that even a
    /// short test covers all kinds.
    fn choose(&mut self, state: &str) -> Option<Kind> {
        let kinds = Kind::from_state(state).iter().copied();
        let kinds: Vec<Kind> = kinds
            .filter(|kind| self.node.is_redfish() || !kind.needs_redfish())
            .filter(|kind| *kind != Kind::Raid || !self.node.is_openbmc())
            // A firmware or RAID job might have to power the machine off, so baton refuses such
            // jobs for a node with `disable_power_off`.
            .filter(|kind| !self.node.stays_on() || !kind.has_jobs())
            .collect();
        if self.has_late_request() {
            // A delayed Neutron request does most harm if the machine has a new tenant. So choose
            // the flows that lead there fastest.
            let onward = [Kind::Undeploy, Kind::Deploy, Kind::Provide];
            if let Some(kind) = onward.into_iter().find(|kind| kinds.contains(kind)) {
                return Some(kind);
            }
        }
        let mut started = self.world.fleet.started();
        let least = kinds.iter().min_by_key(|kind| started.get(*kind).copied());
        let any = self.rng.pick(&kinds);
        let kind = *if self.rng.chance(60) { least } else { any }?;
        *started.entry(kind).or_default() += 1;
        Some(kind)
    }

    /// Starts a flow; returns `None` if a fault or a lock prevented that.
    async fn start(&mut self) -> anyhow::Result<Option<Flow>> {
        let Some(before) = self.read().await.filter(is_idle) else {
            return Ok(None);
        };
        if before["maintenance"] == true {
            drop(self.send("DELETE", "/maintenance", &Value::Null).await);
            return Ok(None);
        }
        let Some(kind) = self.choose(state(&before)) else {
            return Ok(None);
        };
        let Some(request) = self.prepare(kind).await? else {
            return Ok(None);
        };
        let (journal, start) = (self.journal().await?, self.world.now());
        let has_started = match self.send("PUT", "/states/provision", &request).await {
            Ok((202, _)) => true,
            Ok((400, refusal)) => {
                let (name, from) = (&self.node.name, state(&before));
                let text = format!("{} of {name} in `{from}`: {refusal}", kind.name());
                self.world.records().refusals.push((start, text));
                false
            }
            Ok((401..=499, _)) | Err(NoResponse::NotSent) => false,
            Ok(_) | Err(NoResponse::Unknown(_)) => {
                let keys = ["provision_state", "provision_updated_at"];
                let has_moved = |node: &Value| keys.iter().any(|key| node[*key] != before[*key]);
                self.wait(UNKNOWN_MS, has_moved).await.is_some()
            }
        };
        Ok(has_started.then(|| Flow {
            name: self.node.name.clone(),
            kind,
            start,
            end: start,
            interruption: None,
            node: Value::Null,
            fast_track: self.world.fleet.fast_track,
            since: self.since,
            began: journal.now,
            journal,
            tenant: None,
            networks: Vec::new(),
            is_token_valid: false,
            repaired_after: None,
        }))
    }

    /// Polls the node until the flow has ended, and collects the simulators' observations.
    async fn finish(&mut self, mut flow: Flow) -> anyhow::Result<Flow> {
        let mut plan = self.plan(flow.kind);
        while self.world.now() < flow.start + FLOW_LIMIT_MS {
            if let Some(node) = self.read().await {
                flow.node = node;
                if is_idle(&flow.node) && !flow.awaits_instance() {
                    break;
                }
                self.interfere(&mut flow, &mut plan).await?;
            }
            pause(POLL_MS).await;
        }
        flow.end = self.world.now();
        if !is_idle(&flow.node) {
            self.observe(&mut flow).await?;
            return Ok(flow);
        }
        if flow.kind == Kind::Adopt && flow.is_completed() {
            // Adoption connects no networks, so attach a VIF to connect the machine.
            while !self.attach_next_vif().await && self.world.now() < flow.end + FLOW_LIMIT_MS {
                self.change_member();
                pause(POLL_MS).await;
            }
        }
        self.settle(&mut flow).await?;
        if self.await_late_request(&flow).await? {
            let released = self.world.now();
            self.settle(&mut flow).await?;
            let is_repaired = !checks::is_unsettled(&flow);
            flow.repaired_after = is_repaired.then(|| self.world.now() - released);
        }
        Ok(flow)
    }

    /// Waits for baton's clean-up or repair after a flow, and for a job that is still running.
    async fn settle(&mut self, flow: &mut Flow) -> anyhow::Result<()> {
        let begun = self.world.now();
        // After a flow that ended early, baton still has to clean up. After a completed flow, baton
        // at most has to repair the machine's networks.
        let is_done = flow.is_completed() && flow.kind != Kind::LeaveService;
        loop {
            self.observe(flow).await?;
            let waited = self.world.now() - begun;
            let is_settled = !flow.journal.has_job() && !checks::is_unsettled(flow);
            let is_too_late = is_done && waited > BOOT_MS && checks::is_not_active(flow);
            if is_settled || is_too_late || waited > REPAIR_LIMIT_MS {
                return Ok(());
            }
            pause(POLL_MS).await;
        }
    }

    async fn observe(&mut self, flow: &mut Flow) -> anyhow::Result<()> {
        flow.journal = self.journal().await?;
        flow.networks = evidence::networks(&self.node.uuid).await?;
        flow.tenant = self.vif.map(|vif| self.node.vifs[vif].0.clone());
        let has_ended = flow.state() == "active" || is_failed(flow.state());
        if let Some((token, url)) = flow.journal.agent().filter(|_| has_ended) {
            let heartbeat =
                json!({"callback_url": url, "agent_token": token, "agent_version": "13.0.0"});
            let deadline = self.world.now() + REPAIR_LIMIT_MS;
            flow.is_token_valid = loop {
                match self.member().heartbeat(&self.node.uuid, &heartbeat).await {
                    Ok((202, _)) => break true,
                    Ok((400..=499, _)) => break false,
                    other => anyhow::ensure!(
                        self.world.now() < deadline,
                        "no member answers heartbeats for {}: {other:?}",
                        self.node.name
                    ),
                }
                self.change_member();
                pause(POLL_MS).await;
            };
        }
        Ok(())
    }

    /// If Neutron is delaying a request that would now change the machine's networks, asks the
    /// fault injector to release that request. The operator leaves the node alone meanwhile, so
    /// that only baton's own repair can restore the networks. Returns whether the request was
    /// released.
    async fn await_late_request(&mut self, flow: &Flow) -> anyhow::Result<bool> {
        if !self.has_late_request() {
            return Ok(false);
        }
        let effect = compute_control("/hold").await?["effect"].take();
        let is_of_tenant = effect["network"] == json!(flow.tenant);
        // A request for the previous tenant's port does most harm after the next tenant has got the
        // machine. So sometimes keep delaying the request until then.
        let can_be_worse = is_of_tenant && flow.state() == "available" && self.rng.chance(50);
        if effect.is_null() || can_be_worse || checks::is_unsettled(flow) {
            return Ok(false);
        }
        if let Some(late) = self.world.fleet.late().as_mut() {
            late.is_due = true;
        }
        // The fault injector (`nemesis`) sees `is_due` and releases the request immediately. It
        // also has a deadline of its own, so this loop ends.
        while self.has_late_request() {
            pause(50).await;
        }
        Ok(true)
    }
}
