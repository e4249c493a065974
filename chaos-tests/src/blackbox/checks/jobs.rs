//! Checks that a firmware or RAID job is sent to the BMC at most once, that no conductor
//! changes the power while a job runs, and that the simulated BMC has recorded no other harm.
//!
//! No provisioning operation (`Flow`) of the test asks for the same job twice, so a repeated job is
//! a violation. As an exception, baton is allowed to resend a job whose file the BMC could not
//! fetch.

use crate::blackbox::flows::Flow;
use crate::blackbox::services::PowerActivity;
use baton_bmc_sim::activity::Event;
use std::collections::BTreeSet;

pub(super) fn check(flow: &Flow) -> Option<String> {
    sent_twice(flow)
        .or_else(|| switched(flow))
        .or_else(|| harmed(flow))
}

fn harmed(flow: &Flow) -> Option<String> {
    flow.journal
        .events(flow.since)
        .find_map(|(_, event)| match event {
            Event::Harm { harm, job } => {
                Some(format!("the BMC recorded {harm:?} for the job `{job}`"))
            }
            _ => None,
        })
}

fn sent_twice(flow: &Flow) -> Option<String> {
    let mut sent = BTreeSet::new();
    for (_, event) in flow.journal.events(flow.since) {
        match event {
            Event::JobReceived { job, .. } if !sent.insert(job) => {
                return Some(format!("the BMC got the job `{job}` twice"));
            }
            Event::JobNotFetched { job } => drop(sent.remove(job)),
            _ => {}
        }
    }
    None
}

fn switched(flow: &Flow) -> Option<String> {
    let mut entries = flow.journal.power.iter().filter(|one| one.at >= flow.since);
    entries.find_map(|entry| {
        let by = entry.by?;
        let what = match &entry.event {
            PowerActivity::Command(_, outcome) if outcome != "started" => return None,
            PowerActivity::Command(what, _) | PowerActivity::Edge(what) => what,
        };
        let mut jobs = flow.journal.jobs();
        let (job, runs) = jobs.find(|(_, runs)| runs.start < entry.at && entry.at < runs.end)?;
        let after = entry.at - runs.start;
        Some(format!(
            "c{by} switched the machine ({what}) {after} ms into the job `{job}`"
        ))
    })
}
