//! Background tasks of a round (one test of a new cluster under injected faults). One task restarts
//! cluster members that have exited, like a service manager. The others poll the members' status,
//! each simulated machine's journal (its log of power commands and changes), and the power events
//! that the simulated Nova has received.

use super::history::Ms;
use super::services::{CARD, CHASSIS, PowerActivity, compute_control, control, entry, switch};
use super::views;
use super::world::{Event, PowerEvent, Sample, World, pause};
use serde_json::Value;
use std::collections::BTreeMap;

/// The poll interval of the service manager.
const SUPERVISE_MS: Ms = 100;
/// The interval at which each member's cluster status is sampled.
const SAMPLE_MS: Ms = 300;
/// The interval at which each member is asked which conductor manages each node, and which holds
/// its lock.
const VIEW_MS: Ms = 80;
/// The interval at which journals are read. It is short because a simulated machine keeps only 64
/// entries.
const JOURNAL_MS: Ms = 500;

/// Restarts members that have exited.
pub(super) async fn supervise(world: &World) {
    loop {
        for member in &world.members {
            match member.supervise(world.now()) {
                Ok(None) => {}
                Ok(Some(ended)) => {
                    let text = format!("ended, {}: {}", ended.status, ended.last_line);
                    let exit = Event {
                        at: world.now(),
                        member: member.number,
                        text,
                    };
                    let mut records = world.records();
                    records.exits.push(exit.clone());
                    records.events.push(exit);
                }
                Err(error) => world.record_event(member.number, format!("{error:#}")),
            }
        }
        pause(SUPERVISE_MS).await;
    }
}

/// Polls a member's view of the cluster.
pub(super) async fn poll_status(world: &World, number: usize) {
    loop {
        if let Some(sample) = sample(world, number).await {
            world.records().samples.push(sample);
        }
        pause(SAMPLE_MS).await;
    }
}

/// Polls a member for the conductor (owner) and the lock holder of each node. The interval is short
/// because a member that returns after a fault owns its nodes again within 100 ms. With slower
/// polling, a command that the member sends before it owns the node again would look legitimate.
pub(super) async fn view(world: &World, number: usize) {
    loop {
        let start = world.now();
        if let Some(list) = world.member(number).get_json(views::WATCHED).await {
            let views = views::of(&list, start, world.now());
            world.records().views.extend(views);
        }
        pause(VIEW_MS).await;
    }
}

pub(super) async fn sample(world: &World, number: usize) -> Option<Sample> {
    let member = world.member(number);
    let at = world.now();
    let view = member.admin("/admin/v1/members").await?;
    let stale = member.admin("/admin/v1/staleness?worst=1").await;
    let host = |one: &Value| views::member(&one["host"]);
    let members = view["members"].as_array()?;
    let mut owned = BTreeMap::new();
    for one in members {
        if let Some(host) = host(one) {
            *owned.entry(host).or_default() += one["nodes"].as_u64().unwrap_or(0);
        }
    }
    Some(Sample {
        at,
        by: number,
        leader: members
            .iter()
            .find(|one| one["leader"] == true)
            .and_then(host),
        owned,
        unowned: view["nodes_without_conductor"].as_u64().unwrap_or(0),
        stale_ms: stale.and_then(|stale| stale["age_ms"]["max"].as_u64()),
    })
}

/// Collects the machines' journals and the compute service's power events until the end of the
/// round.
pub(super) async fn collect(world: &World) {
    let mut seen = ReadPosition::default();
    loop {
        if let Err(error) = seen.read(world).await {
            world.record_event(0, format!("{error:#}"));
        }
        pause(JOURNAL_MS).await;
    }
}

/// The position up to which journals and power events have been read. The final read at the end of
/// a round continues from this position.
#[derive(Default)]
pub(super) struct ReadPosition {
    journals: BTreeMap<usize, u64>,
    events: u64,
}

impl ReadPosition {
    /// Returns the position after the last entries in the round's records.
    pub(super) fn of(world: &World) -> Self {
        let records = world.records();
        let events = records.power_events.iter().map(|event| event.number).max();
        let mut journals = BTreeMap::new();
        for entry in &records.journal {
            let last: &mut u64 = journals.entry(entry.machine).or_default();
            *last = (*last).max(entry.number);
        }
        Self {
            journals,
            events: events.unwrap_or(0),
        }
    }

    pub(super) async fn read(&mut self, world: &World) -> anyhow::Result<()> {
        for machine in &world.services.machines {
            let after = self.journals.entry(machine.number).or_default();
            let path = format!("/v1/machines/{}/journal?after={after}", machine.number);
            let response = control("GET", &path, &Value::Null).await?;
            let now = world.now();
            let farm_now = response["now_ms"].as_u64().unwrap_or(0);
            let entries = response["entries"].as_array().cloned().unwrap_or_default();
            for shown in entries {
                let number = shown["seq"].as_u64().unwrap_or(0);
                if number > *after + 1 {
                    anyhow::bail!("the journal of machine {} has a gap", machine.number);
                }
                *after = number;
                let ago = farm_now.saturating_sub(shown["at_ms"].as_u64().unwrap_or(0));
                let entry = entry(machine.number, number, now.saturating_sub(ago), &shown);
                if machine.number == CHASSIS && entry.event == PowerActivity::Edge("off".to_owned())
                {
                    // The machine `CARD` gets its power from the machine `CHASSIS`, so power it off
                    // too. Its BMC keeps running.
                    switch(CARD, "off").await?;
                }
                world.records().journal.push(entry);
            }
        }
        let response = compute_control("/events").await?;
        let now = world.now();
        let mut events = response["events"].as_array().cloned().unwrap_or_default();
        events.reverse();
        for event in events {
            let number = event["number"].as_u64().unwrap_or(0);
            if number <= self.events {
                continue;
            }
            self.events = number;
            world.records().power_events.push(PowerEvent {
                number,
                at: now,
                instance: event["server"].as_str().unwrap_or_default().to_owned(),
                on: event["tag"] == "POWER_ON",
            });
        }
        Ok(())
    }
}
