//! Writes `flows.log`, which lists each provisioning operation ("flow") of a test round, with the
//! events that the simulators observed during it.

use crate::blackbox::history::Seconds;
use crate::blackbox::round::Round;
use std::fmt::Write as _;

pub(super) fn write(round: &Round) -> anyhow::Result<()> {
    let mut text = String::new();
    let mut flows: Vec<_> = round.records.flows.iter().collect();
    flows.sort_by_key(|flow| (&flow.name, flow.start));
    for flow in flows {
        let (node, journal) = (&flow.node, &flow.journal);
        writeln!(
            text,
            "{flow}; networks {:?}, maintenance {}, last_error {}",
            flow.networks, node["maintenance"], node["last_error"]
        )?;
        let events = journal.events(flow.since);
        let mut lines: Vec<_> = events
            .map(|(at, event)| (at, format!("{event:?}")))
            .collect();
        for entry in journal.power.iter().filter(|one| one.at >= flow.since) {
            let by = entry
                .by
                .map_or("the agent".to_owned(), |by| format!("c{by}"));
            lines.push((entry.at, format!("{:?} by {by}", entry.event)));
        }
        lines.sort_by_key(|(at, _)| *at);
        for (at, line) in lines {
            let at = Seconds((at + flow.start).saturating_sub(flow.began));
            writeln!(text, "    {at} {line}")?;
        }
    }
    for fault in &round.records.injections {
        let (start, end) = (Seconds(fault.start), Seconds(fault.end));
        let (name, members, detail) = (fault.name, &fault.members, &fault.detail);
        writeln!(
            text,
            "{start}–{end} s, {name} {members:?} {detail}: {:?}",
            fault.outcome
        )?;
    }
    for change in &round.last.networks {
        writeln!(text, "{change:?}")?;
    }
    Ok(std::fs::write(round.plan.dir.join("flows.log"), text)?)
}
