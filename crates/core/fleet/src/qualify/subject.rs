//! The node under qualification, and the requests to it. Changes are ordinary work of the node,
//! with its lock and its safety rules.

use super::Qualifier;
use crate::backend::{Request, Response};
use crate::kind::Kind;
use crate::retry::Retries;
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::{BootState, Call, CallResponse, PowerReading};
use baton_model::node::edit::Refused;
use baton_model::node::possible_stop::NOT_STARTED;
use baton_model::node::protection::{Protection, ProtectionKind};
use baton_model::node::record::NodeRecord;
use baton_model::qualification::{Saved, fingerprint};
use baton_model::state::ClusterState;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A little more than the time for which a chassis can contradict its system.
const POWER_OFF_MAX_S: u32 = 17;

/// Enough for one machine of each model. It bounds the memory for transcripts.
const CLAIMS_MAX: usize = 16;

/// The nodes that this conductor qualifies or restores.
#[derive(Default)]
pub struct Claims(Mutex<BTreeSet<NodeId>>);

/// One node of the [`Claims`], until it is dropped.
pub(super) struct Claim(Arc<Claims>, NodeId);

impl Claims {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn claim(self: &Arc<Self>, id: NodeId) -> Result<Claim, &'static str> {
        let mut claims = self.lock();
        if claims.len() >= CLAIMS_MAX {
            return Err("this conductor runs too many qualifications");
        }
        if !claims.insert(id) {
            return Err("another qualification is running");
        }
        Ok(Claim(Arc::clone(self), id))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.lock().remove(&self.1);
    }
}

pub(super) struct Subject {
    pub(super) qualifier: Qualifier,
    claim: Claim,
    /// As in `Saved`.
    pub(super) since: WallMs,
    fingerprint: String,
    /// The log position of the last reboot without a majority that is older than the qualification.
    known_reboot: u64,
    /// Whether this task has started a cleaning, and has not seen its end.
    pub(super) is_cleaning: AtomicBool,
}

pub(super) fn unexpected() -> Refused {
    Refused::new(500, "the node's conductor has sent an unexpected response")
}

impl Subject {
    pub(super) fn new(qualifier: Qualifier, claim: Claim, saved: Saved, known_reboot: u64) -> Self {
        Self {
            qualifier,
            claim,
            since: saved.since,
            fingerprint: saved.fingerprint,
            known_reboot,
            is_cleaning: AtomicBool::new(false),
        }
    }

    pub(super) const fn id(&self) -> NodeId {
        self.claim.1
    }

    /// Returns the record, as long as this conductor manages the node.
    pub(super) fn node(&self) -> Result<Arc<NodeRecord>, Refused> {
        let (id, state) = (self.id(), self.qualifier.backend.state().read());
        let node = state.node(id).ok_or_else(|| Refused::no_such_node(id))?;
        self.check_owner(&state, node).map(|()| Arc::clone(node))
    }

    pub(super) fn check_owner(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
    ) -> Result<(), Refused> {
        if state.owner(node) == Some(self.qualifier.me) {
            return Ok(());
        }
        Err(Refused::new(412, "the node has moved to another conductor"))
    }

    pub(super) fn check_same_machine(&self, node: &NodeRecord) -> Result<(), Refused> {
        if fingerprint(node) == self.fingerprint {
            return Ok(());
        }
        Err(Refused::new(
            412,
            "the BMC address or the driver has changed",
        ))
    }

    /// Fails if somebody else has taken the machine. The qualification's own requests carry the
    /// time `since`, and its failed cleanings set a `fault`.
    pub(super) fn check_undisturbed(&self, node: &NodeRecord) -> Result<(), Refused> {
        let is_new_stop =
            |one: &Protection| one.kind == ProtectionKind::EmergencyStop && one.since >= self.since;
        let cause = if node.has_instance() {
            "the node has got an instance"
        } else if node.maintenance && node.fault.is_none() {
            "the node was set to maintenance"
        } else if node.power_requested_at > self.since || node.protections().iter().any(is_new_stop)
        {
            "somebody else has sent a power or provision request"
        } else {
            return self.check_same_machine(node);
        };
        Err(Refused::new(412, cause))
    }

    /// Fails if the node has a possible stop that is newer than the qualification. The cluster
    /// cannot check that, because each request of a qualification has a new confirmation.
    pub(super) fn check_may_start(&self, node: &NodeRecord) -> Result<(), Refused> {
        match self.qualifier.backend.state().read().possible_stop(node) {
            Some(reboot) if reboot > self.known_reboot => Err(Refused::new(412, NOT_STARTED)),
            _ => Ok(()),
        }
    }

    /// Whether a running cleaning is that of the qualification. The protection keeps older fleet
    /// operations away, whose requests carry an older time.
    pub(super) fn has_own_cleaning(&self, node: &NodeRecord) -> bool {
        self.is_cleaning.load(Relaxed) || node.power_requested_at <= self.since
    }

    pub(super) async fn run(&self, kind: impl Kind) -> Result<(), Refused> {
        let runner = self.qualifier.runner(self.since);
        runner.run(self.id(), &kind).await?;
        // The next step reads the local record.
        Ok(runner.barrier(Retries::RESTART).await?)
    }

    /// Sends a request that changes nothing.
    pub(super) async fn request(&self, request: Request) -> Result<Response, Refused> {
        // A read can time out in the queue behind a slow one, which says nothing about it.
        let runner = self.qualifier.runner(self.since);
        runner.request(self.id(), request, Retries::RESTART).await
    }

    pub(super) async fn ask(&self, call: Call) -> Result<CallResponse, Refused> {
        match self.request(Request::Ask(call)).await? {
            Response::Machine(response) => Ok(*response),
            _ => Err(unexpected()),
        }
    }

    /// Reads the power state, and waits for the end of a power-off. A chassis that stays on can
    /// look like one (ADR 69).
    pub(super) async fn power(&self) -> Result<PowerReading, Refused> {
        for _ in 0..POWER_OFF_MAX_S {
            match self.read_power().await? {
                PowerReading::PoweringOff => tokio::time::sleep(Duration::from_secs(1)).await,
                other => return Ok(other),
            }
        }
        Ok(PowerReading::PoweringOff)
    }

    async fn read_power(&self) -> Result<PowerReading, Refused> {
        match self.ask(Call::ReadPower).await? {
            CallResponse::Power(read) => Ok(read.power),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn boot(&self) -> Result<BootState, Refused> {
        match self.ask(Call::ReadBoot).await? {
            CallResponse::Boot(state) => Ok(state),
            _ => Err(unexpected()),
        }
    }

    /// Returns for each virtual drive whether it has a medium.
    pub(super) async fn drives(&self) -> Result<Vec<bool>, Refused> {
        let CallResponse::Media(drives) = self.ask(Call::ReadMedia).await? else {
            return Err(unexpected());
        };
        let inserted = drives.iter().map(|one| one.to_map().remove("inserted"));
        Ok(inserted.map(|one| one == Some(true.into())).collect())
    }
}
