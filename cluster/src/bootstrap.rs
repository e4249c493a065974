//! Bootstraps a new cluster. The founders are the conductors listed as initial members. Each
//! founder stores a random number in its data directory ([`Founder::seat`]). The founders create
//! the cluster only after all of them have exchanged these numbers, and derive the cluster id from
//! the numbers.
//!
//! A founder that loses its disk gets a new random number, and therefore no longer counts as a
//! founder. This keeps it from creating the cluster again, and from voting twice in one term. It
//! joins the cluster under a new id instead.

use crate::codec::peer::{
    Founder, FounderInfo, Hello, HelloResponse, Process, Purpose, Refusal, Request, Response,
};
use crate::error::ClusterError;
use crate::join::{Discovered, JoinClient};
use crate::options::{FOUNDING_ID_MAX, FirstMembers};
use crate::peer::server::{Caller, RequestHandler, Server};
use crate::peer::transport::{Listener, Transport};
use crate::raft::types::{Member, RaftId};
use crate::storage::NewIdentity;
use baton_model::port::BoxFuture;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Delay between two rounds of polling the other founders.
const FOUNDERS_PAUSE: Duration = Duration::from_millis(200);

/// The number of polling rounds between two warnings about missing founders; 25 rounds take five
/// seconds. The first warning is delayed by `FIRST_REPORT` rounds (one second), because founders
/// never start at the same moment.
const REPORT_EVERY: u32 = 25;
const FIRST_REPORT: u32 = 5;

/// The UUID namespace for the ids of bootstrapped clusters.
const NAMESPACE: Uuid = Uuid::from_u128(0x6261_746f_6e00_4000_8000_636c_7573_7465);

/// The result of polling all founders: either they create the cluster now, or it already exists
/// without this conductor.
enum BootstrapOutcome {
    Founded(Uuid, BTreeMap<RaftId, Founder>),
    AlreadyExists,
}

/// Derives the cluster id from the ids and `seat` numbers of the founders.
pub(crate) fn cluster_id_of(founders: &BTreeMap<RaftId, Founder>) -> Uuid {
    let names: Vec<String> = founders
        .iter()
        .map(|(id, founder)| format!("{id}:{:016x}", founder.seat))
        .collect();
    Uuid::new_v5(&NAMESPACE, names.join(",").as_bytes())
}

/// Handles peer requests before the cluster exists: responds to `Request::Look` with this founder's
/// `FounderInfo`.
struct BootstrapService(FounderInfo);

impl RequestHandler for BootstrapService {
    fn greet<'a>(&'a self, hello: &'a Hello) -> BoxFuture<'a, HelloResponse> {
        let welcome = if hello.purpose == Purpose::Join {
            HelloResponse::Accepted {
                conductor: 0,
                process: Process::non_member(),
                host: self.0.founder.member.host.clone(),
            }
        } else {
            HelloResponse::Refused {
                reason: "this conductor is a member of no cluster yet".to_owned(),
                refusal: Refusal::Now,
            }
        };
        Box::pin(async move { welcome })
    }

    fn handle(&self, _: Caller, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            if let Request::Look(_) = request {
                Response::Card(self.0.clone())
            } else {
                Response::Failed("this conductor is a member of no cluster yet".to_owned())
            }
        })
    }
}

/// Waits until all founders are running. Returns the identity (cluster id and conductor id) that
/// `me` has in the new cluster, or `None` if the cluster already exists without `me`. Also returns
/// the listener.
pub(crate) async fn agree(
    transport: Arc<dyn Transport>,
    first: &FirstMembers,
    me: &Member,
    seat: u64,
    join_client: &JoinClient,
    listener: Box<dyn Listener>,
) -> Result<(Option<NewIdentity>, Box<dyn Listener>), ClusterError> {
    check(first, me)?;
    let list: Vec<String> = first
        .addresses
        .iter()
        .map(|(id, address)| format!("{id}@{address}"))
        .collect();
    let card = FounderInfo {
        conductor: first.conductor.0,
        founder: Founder {
            member: me.clone(),
            seat,
        },
        list: u64::from(crc32fast::hash(list.join(",").as_bytes())),
    };
    let (tasks, stop) = (TaskTracker::new(), CancellationToken::new());
    let server = Server {
        transport,
        handler: Arc::new(BootstrapService(card.clone())),
        tasks: tasks.clone(),
        stop: stop.clone(),
        refused: Mutex::default(),
    };
    // The server owns the listener while it runs, and returns the listener when it is stopped.
    let serving = tasks.spawn(server.run(listener));
    let mut rounds = 0_u32;
    let verdict = loop {
        match round(first, &card, join_client).await {
            Ok(verdict) => break verdict,
            Err(missing) => {
                if rounds % REPORT_EVERY == FIRST_REPORT {
                    tracing::warn!(
                        missing,
                        "waiting until all conductors in `cluster.peers` are running; they will then create the cluster"
                    );
                }
            }
        }
        rounds = rounds.wrapping_add(1);
        tokio::time::sleep(FOUNDERS_PAUSE).await;
    };
    stop.cancel();
    let listener = serving.await.map_err(|error| ClusterError::Core {
        attempt: "answer its fellow founders",
        detail: error.to_string(),
    })?;
    tasks.close();
    tasks.wait().await;
    let founded = match verdict {
        BootstrapOutcome::Founded(cluster, founders) => Some(NewIdentity {
            cluster,
            conductor: first.conductor,
            founders,
        }),
        BootstrapOutcome::AlreadyExists => None,
    };
    Ok((founded, listener))
}

/// Polls every other founder once. The error lists the founders that are missing, with the reasons.
async fn round(
    first: &FirstMembers,
    card: &FounderInfo,
    join_client: &JoinClient,
) -> Result<BootstrapOutcome, String> {
    let others = first
        .addresses
        .iter()
        .filter(|(id, _)| **id != first.conductor);
    let looks =
        others.map(async |(id, address)| (id.0, join_client.discover(address, Some(card)).await));
    let mut founders = BTreeMap::from([(card.conductor, card.founder.clone())]);
    let mut missing = Vec::new();
    let mut exists = false;
    for (id, seen) in join_all(looks).await {
        match seen {
            Ok(Discovered::Member(standing)) => {
                if standing.founders.get(&card.conductor) == Some(&card.founder) {
                    return Ok(BootstrapOutcome::Founded(standing.cluster, standing.founders));
                }
                tracing::info!(
                    cluster = %standing.cluster, conductor = standing.conductor,
                    "the cluster already exists and does not contain this data directory; joining it as a new member"
                );
                exists = true;
            }
            Ok(Discovered::Founder(other)) if other.conductor != id => missing.push(format!(
                "conductor {id}: the conductor at this address has the host name {}",
                other.conductor
            )),
            Ok(Discovered::Founder(other)) if other.list != card.list => missing.push(format!(
                "conductor {id} ({}) has a different `cluster.peers`; set the same value on all conductors",
                other.founder.member.host
            )),
            Ok(Discovered::Founder(other)) => {
                let same = founders
                    .values()
                    .find(|one| one.member.host == other.founder.member.host);
                if let Some(same) = same {
                    missing.push(format!(
                        "conductor {id} has the same host name {} as another one; set a different `[DEFAULT] host`",
                        same.member.host
                    ));
                }
                founders.insert(id, other.founder);
            }
            Err(reason) => missing.push(format!("conductor {id}: {reason}")),
        }
    }
    if exists {
        return Ok(BootstrapOutcome::AlreadyExists);
    }
    if missing.is_empty() {
        return Ok(BootstrapOutcome::Founded(
            cluster_id_of(&founders),
            founders,
        ));
    }
    Err(missing.join("; "))
}

fn check(first: &FirstMembers, me: &Member) -> Result<(), ClusterError> {
    let wrong = |detail: String| Err(ClusterError::Options { detail });
    if let Some(id) = first
        .addresses
        .keys()
        .find(|id| !(1..=FOUNDING_ID_MAX).contains(&id.0))
    {
        return wrong(format!(
            "a founding member's id must be from 1 to {FOUNDING_ID_MAX}, not {id}"
        ));
    }
    match first.addresses.get(&first.conductor) {
        None => wrong(format!(
            "`cluster.peers` does not list this conductor, whose `cluster.conductor_id` is {}",
            first.conductor
        )),
        Some(listed) if *listed != me.address => wrong(format!(
            "`cluster.peers` lists this conductor at {listed}, `cluster.advertise` (or `listen`) is {}",
            me.address
        )),
        Some(_) => Ok(()),
    }
}
