//! Finds damaged values with a daily scan, and gets them again from the other members (ADR 62).
//!
//! A value is identified by its SHA-256, so any member can supply it, whatever its state is. The
//! repair is local: it needs no leader, and changes no record.

use crate::codec::peer::{Purpose, Request, Response};
use crate::kv::Store;
use crate::kv::values::{Digest, Extent, ValueFile, blocking};
use crate::peer::link::Link;
use crate::peer_service::PeerService;
use crate::raft::types::StoredMembership;
use baton_model::deadlines;
use baton_model::large::{self, Content, Large};
use baton_model::port::cluster::DamagedField;
use baton_model::state::{Change, ClusterState, Stored};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The scan reads each value once in this time.
const SCAN_INTERVAL: Duration = Duration::from_hours(24);

/// The first scan leaves the disk to the start and to the takeover of nodes for this long.
const FIRST_SCAN_AFTER: Duration = Duration::from_secs(60);

/// The fewest values that the scan reads in a second. It then needs under two hours for 10,000
/// machines, so that daily restarts do not keep it from its end.
const SCAN_RATE_MIN: usize = 16;

/// The seconds in which a scan of very many values ends: 20 hours.
const SCAN_SECONDS_MAX: usize = 72_000;

/// How often the members are asked again for a value that none has supplied. One may have been
/// down.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The values that are repaired between two flushes, which bounds the memory for their texts.
const VALUES_PER_FLUSH: usize = 16;

/// The damaged fields that a health report names. It has to fit into a small packet.
const FIELDS_REPORTED_MAX: usize = 4;

/// The records that are searched without letting Raft run: about a millisecond.
const RECORDS_PER_STEP: usize = 4096;

/// Runs until the store stops. `members` is the membership until Raft has started.
pub(crate) async fn run(service: Arc<PeerService>, store: Store, members: StoredMembership) {
    let repairer = Repairer {
        service,
        store: store.clone(),
        members,
        unavailable: BTreeSet::new(),
        records: Vec::new(),
    };
    tokio::select! {
        biased;
        _ = repairer.run() => {}
        () = scan(store.values()) => {}
    }
}

async fn scan(values: &ValueFile) {
    sleep(FIRST_SCAN_AFTER).await;
    loop {
        let next_scan = Instant::now() + SCAN_INTERVAL;
        let rate = SCAN_RATE_MIN.max(values.count().div_ceil(SCAN_SECONDS_MAX));
        let (mut last, mut count) = (None, 0_usize);
        // One change of threads for the values of a second costs less than one for each read.
        let mut scan_some = || {
            (0..rate).try_for_each(|_| {
                let extent = values.next_after(last.as_ref())?;
                extent.scan();
                (last, count) = (Some(extent.location.digest), count + 1);
                Some(())
            })
        };
        while blocking(&mut scan_some).is_some() {
            sleep(Duration::from_secs(1)).await;
        }
        tracing::debug!(count, "checked all large fields");
        sleep_until(next_scan).await;
    }
}

struct Repairer {
    service: Arc<PeerService>,
    store: Store,
    members: StoredMembership,
    /// The values that no member has supplied in the last round, and the records that had them.
    unavailable: BTreeSet<Digest>,
    records: Vec<Change>,
}

impl Repairer {
    async fn run(mut self) -> Option<()> {
        let values = self.store.values().clone();
        loop {
            let found = values.damage_found.notified();
            if self.unavailable.is_empty() {
                found.await;
            } else {
                timeout(RETRY_INTERVAL, found).await.ok();
            }
            let unavailable = self.repair_all().await?;
            self.report(unavailable).await;
            values
                .damaged()
                .iter()
                .for_each(|one| self.release_readers(one));
        }
    }

    /// Readers fail only after the report, so that `baton status` can explain their error.
    fn release_readers(&self, extent: &Extent) {
        if self.unavailable.contains(&extent.location.digest) {
            extent.give_up();
        }
    }

    /// Returns the values that stay damaged; `None` if the store has stopped.
    async fn repair_all(&self) -> Option<BTreeSet<Digest>> {
        let (mut links, mut unavailable) = (self.links(), BTreeSet::new());
        let flush = || self.store.write_records(Vec::new(), Vec::new());
        // A request can have supplied a text.
        flush().await.ok()?;
        for extents in self.store.values().damaged().chunks(VALUES_PER_FLUSH) {
            for extent in extents {
                // The failure of the read may have passed.
                let own = extent.try_read();
                if own.is_ok_and(|text| extent.offer(&text)) || fetch(extent, &mut links).await {
                    let offset = extent.location.offset;
                    tracing::info!(event = "value_repaired", offset, "repaired a large field");
                    self.service
                        .health
                        .update_storage(|storage| storage.repaired += 1);
                } else {
                    unavailable.insert(extent.location.digest);
                }
            }
            flush().await.ok()?;
            self.store.drained().await;
        }
        Some(unavailable)
    }

    fn links(&self) -> Vec<Link> {
        let PeerService {
            raft, peers, local, ..
        } = &*self.service;
        let current = raft
            .get()
            .map(|raft| raft.metrics().borrow().membership_config.clone());
        let members = current.as_deref().unwrap_or(&self.members).nodes();
        let others = members.filter(|(id, _)| **id != local.id);
        others
            .map(|(id, member)| peers.link(*id, &member.address, Purpose::Files))
            .collect()
    }

    /// Names the fields that stay damaged in this member's health report.
    async fn report(&mut self, unavailable: BTreeSet<Digest>) {
        let state = self.service.sessions.view().copy();
        let has_new = !unavailable.is_subset(&self.unavailable);
        // The values of a snapshot arrive before its records count.
        if has_new || self.records.len() < unavailable.len() {
            self.records = find_records(&state, &unavailable).await;
        }
        if has_new {
            tracing::error!(
                event = "value_unavailable",
                count = unavailable.len(),
                "large fields are damaged, and no other conductor has supplied them; see `baton status`"
            );
        }
        let records = self.records.iter().filter_map(|key| state.stored(*key));
        let damaged = records.filter(|record| has_any(record, &unavailable));
        let mut fields = Vec::from_iter(damaged.filter_map(|record| describe(&record)));
        self.service.health.update_storage(|storage| {
            storage.damaged = fields.len() as u64;
            fields.truncate(FIELDS_REPORTED_MAX);
            storage.damaged_fields = fields;
        });
        self.unavailable = unavailable;
    }
}

/// Asks all `links` at once for the text of `extent`, and returns whether one has supplied it. A
/// link that fails is removed, so that a member that hangs delays a round only once.
async fn fetch(extent: &Extent, links: &mut Vec<Link>) -> bool {
    let request = &Request::Value(extent.location.digest);
    let ask =
        |link: Link| async move { (link.peer(), link.request(request, deadlines::VALUE).await) };
    let mut responses = FuturesUnordered::from_iter(links.clone().into_iter().map(ask));
    while let Some((peer, response)) = responses.next().await {
        match response {
            Ok(Response::Value(None)) => {}
            Ok(Response::Value(Some(text)))
                if str::from_utf8(&text.0).is_ok_and(|text| extent.offer(text)) =>
            {
                return true;
            }
            Ok(_) | Err(_) => links.retain(|link| link.peer() != peer),
        }
    }
    false
}

fn has_any(record: &Stored, digests: &BTreeSet<Digest>) -> bool {
    let field = large::field(record).and_then(Large::as_offloaded);
    field.is_some_and(|(_, text)| digests.contains(text.digest()))
}

async fn find_records(state: &ClusterState, digests: &BTreeSet<Digest>) -> Vec<Change> {
    let mut found = Vec::new();
    for (number, record) in (1_usize..).zip(state.all_stored()) {
        found.extend(has_any(&record, digests).then(|| record.key()));
        if number.is_multiple_of(RECORDS_PER_STEP) {
            tokio::task::yield_now().await;
        }
    }
    found
}

fn describe(record: &Stored) -> Option<DamagedField> {
    let node = match record {
        Stored::Node(node) => Some(node.id),
        Stored::Object(object) => object.node,
        _ => None,
    };
    let content = Content::of(record)?;
    Some(DamagedField { node, content })
}
