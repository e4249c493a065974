//! The node under qualification, and the requests to it. Changes are ordinary work of the node,
//! with its lock and its safety rules.

use crate::admin::ApiPorts;
use crate::admin::caller::Caller;
use crate::http::error::ApiError;
use baton_fleet::backend::{Backend as _, Request};
use baton_model::command::{Command, EditNode, Reply};
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::{BmcCommand, BootState, Call, CallResponse, PowerReading};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeRequest, NodeResponse};
use baton_model::precondition::Precondition;
use baton_model::qualification::{Saved, fingerprint};
use baton_model::rollout::Guard;
use baton_model::state::ClusterState;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How often the local record is read during a wait. It is the resolution of the reported times.
pub(super) const POLL: Duration = Duration::from_millis(100);
/// How long other work than a cleaning may keep the node, as for `baton power`.
pub(super) const WORK_LIMIT: Duration = Duration::from_mins(15);
/// A node's actor has up to three reads of its own under way, and stores the result of each.
pub(super) const RETRIES: Range<u8> = 0..3;
/// Enough for one machine of each model. It bounds the memory for transcripts.
const CLAIMS_MAX: usize = 16;

pub(super) const SHARES_POWER: &str = "its parent or child nodes would be switched too";

pub(super) fn shares_power(state: &ClusterState, node: &NodeRecord) -> bool {
    let is_supplied = node.parent_node.is_some() && !node.has_own_supply();
    is_supplied || state.children_of(node.id).next().is_some()
}

/// The nodes that this conductor qualifies or restores.
#[derive(Default)]
pub(in crate::admin) struct Claims(Mutex<BTreeSet<NodeId>>);

impl Claims {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Subject {
    pub(super) caller: Caller,
    pub(super) id: NodeId,
    /// As in `Saved`.
    pub(super) since: WallMs,
    fingerprint: String,
    /// Whether this task has started a cleaning, and has not seen its end.
    is_cleaning: AtomicBool,
}

impl Drop for Subject {
    fn drop(&mut self) {
        self.caller.admin.qualifications.lock().remove(&self.id);
    }
}

pub(super) fn failure(text: impl Into<Box<str>>) -> Refused {
    Refused::new(500, text)
}

pub(super) fn unexpected() -> Refused {
    ApiError::unexpected_reply().into()
}

fn refused(error: impl Into<ApiError>) -> Refused {
    error.into().into()
}

impl Subject {
    pub(super) fn claim(caller: Caller, id: NodeId, saved: &Saved) -> Result<Self, &'static str> {
        let mut claims = caller.admin.qualifications.lock();
        if claims.len() >= CLAIMS_MAX {
            return Err("this conductor runs too many qualifications");
        }
        if !claims.insert(id) {
            return Err("another qualification is running");
        }
        drop(claims);
        Ok(Self {
            caller,
            id,
            since: saved.since,
            fingerprint: saved.fingerprint.clone(),
            is_cleaning: AtomicBool::new(false),
        })
    }

    pub(super) fn set_cleaning(&self, is_cleaning: bool) {
        self.is_cleaning.store(is_cleaning, Ordering::Relaxed);
    }

    pub(super) fn ports(&self) -> &ApiPorts {
        &self.caller.admin.ports
    }

    /// Returns the record, as long as this conductor manages the node.
    pub(super) fn node(&self) -> Result<Arc<NodeRecord>, Refused> {
        let me = self.ports().cluster.report().me;
        let state = self.ports().state.read();
        match state.node(self.id) {
            Some(node) if state.owner(node) == Some(me) => Ok(Arc::clone(node)),
            Some(_) => Err(Refused::new(412, "the node has moved to another conductor")),
            None => Err(Refused::no_such_node(self.id)),
        }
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

    /// Fails if somebody else has claimed the machine. The qualification's own requests carry the
    /// time `since`, and its failed cleanings set a `fault`.
    pub(super) fn check_undisturbed(&self, node: &NodeRecord) -> Result<(), Refused> {
        let cause = if node.has_instance() {
            "the node has got an instance"
        } else if node.maintenance && node.fault.is_none() {
            "the node was set to maintenance"
        } else if node.power_requested_at > self.since {
            "somebody else has sent a power or provision request"
        } else {
            return self.check_same_machine(node);
        };
        Err(Refused::new(412, cause))
    }

    /// Makes the edits if the record is still `node`.
    pub(super) async fn edit(
        &self,
        node: &NodeRecord,
        edits: Vec<NodeEdit>,
    ) -> Result<(), Refused> {
        let command = Command::NodeEdit(EditNode {
            node: self.id,
            expect: Some(node.revision),
            edits,
        });
        let reply = self.ports().proposer.propose(command).await;
        match reply.map_err(refused)? {
            Reply::Done { .. } => self.caller.barrier().await,
            Reply::Refused(refusal) => Err(ApiError::refused(self.id, refusal).into()),
        }
    }

    /// Makes the edits when the node is idle.
    pub(super) async fn edit_when_idle(
        &self,
        edits: impl Fn(&NodeRecord) -> Result<Vec<NodeEdit>, Refused>,
    ) -> Result<(), Refused> {
        let mut retries = RETRIES;
        loop {
            let node = self.idle().await?;
            let changes = edits(&node)?;
            let result = self.edit(&node, changes).await;
            if result.is_ok() || retries.next().is_none() {
                return result;
            }
        }
    }

    /// Waits until no work runs or is queued.
    pub(super) async fn idle(&self) -> Result<Arc<NodeRecord>, Refused> {
        self.caller.barrier().await?;
        let began = Instant::now();
        while began.elapsed() < WORK_LIMIT {
            let node = self.node()?;
            if !node.is_locked() && node.target_power_state.is_none() {
                return Ok(node);
            }
            sleep(POLL).await;
        }
        Err(failure("the node stays locked; see `baton lock list`"))
    }

    /// Returns a guard against the interventions that are newer than `node`.
    fn guard(&self, node: &NodeRecord, is_power_off: bool) -> Guard {
        let confirmed = self.ports().state.read().confirm([node], self.since);
        Guard {
            precondition: Precondition {
                confirmed,
                is_power_off,
            },
            transition: None,
        }
    }

    /// Sends a request as the user, unless somebody else has claimed the machine. Even then, the
    /// qualification can abort its own cleaning.
    pub(super) async fn send(&self, request: Request) -> Result<(), Refused> {
        let node = self.node()?;
        let is_own =
            self.is_cleaning.load(Ordering::Relaxed) || node.power_requested_at <= self.since;
        if !(is_own && matches!(request, Request::Provision(Verb::Abort, _))) {
            self.check_undisturbed(&node)?;
        }
        let is_power_off = matches!(request, Request::Power(PowerRequest::Off));
        let guard = Some(self.guard(&node, is_power_off));
        let id = self.caller.request_id();
        self.caller.send(self.id, id, guard, request).await?;
        self.caller.barrier().await
    }

    pub(super) async fn request(&self, request: NodeRequest) -> Result<NodeResponse, Refused> {
        let response = self.caller.admin.request(self.id, request).await;
        response.map_err(refused)
    }

    /// Sends a command, unless somebody else has claimed the machine.
    pub(super) async fn command(&self, command: BmcCommand) -> Result<(), Refused> {
        let node = self.idle().await?;
        self.check_undisturbed(&node)?;
        let guarded = (self.guard(&node, false), NodeRequest::Command(command));
        self.request(NodeRequest::Guarded(Box::new(guarded)))
            .await?;
        self.idle().await.map(drop)
    }

    /// Sends a command even after an intervention, which must not leave a boot override behind.
    pub(super) async fn restore_setting(&self, command: BmcCommand) -> Result<(), Refused> {
        let node = self.idle().await?;
        self.check_same_machine(&node)?;
        self.request(NodeRequest::Command(command)).await?;
        self.idle().await.map(drop)
    }

    pub(super) async fn ask(&self, call: Call) -> Result<CallResponse, Refused> {
        // A read can time out in the queue behind a slow one, which says nothing about it.
        let mut retries = RETRIES;
        loop {
            match self.request(NodeRequest::Ask(call.clone())).await {
                Ok(NodeResponse::Machine(response)) => return Ok(*response),
                Err(refused) if refused.status == 503 && retries.next().is_some() => {}
                other => return Err(other.err().unwrap_or_else(unexpected)),
            }
        }
    }

    pub(super) async fn power(&self) -> Result<PowerReading, Refused> {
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

    /// Changes the power, and returns the time until the conductor saw the new state.
    pub(super) async fn switch(&self, request: PowerRequest) -> Result<Duration, Refused> {
        let node = self.idle().await?;
        // The node can have got a parent or a child since the qualification began.
        if shares_power(&self.ports().state.read(), &node) {
            return Err(Refused::new(412, SHARES_POWER));
        }
        let began = Instant::now();
        self.send(Request::Power(request)).await?;
        let (node, took) = (self.idle().await?, began.elapsed());
        self.check_undisturbed(&node)?;
        if let Some(error) = &node.last_error {
            return Err(failure(error.clone()));
        }
        match self.power().await? {
            power if PowerState::from_reading(power) == Some(request.target()) => Ok(took),
            power => Err(failure(format!("the BMC then reports {power:?}"))),
        }
    }
}
