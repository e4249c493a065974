//! Checks that Nova is told of every power change of an instance, in order. At the end, Nova must
//! have the same power state as the node record.

use crate::blackbox::history::Seconds;
use crate::blackbox::services::{PowerActivity, instance};
use crate::blackbox::world::{Final, Records, World};
use std::collections::BTreeSet;

pub(super) fn check(world: &World, records: &Records, last: &Final) -> Vec<String> {
    let mut wrong = Vec::new();
    for machine in &world.services.machines {
        let Some(instance) = instance(machine.number) else {
            continue;
        };
        let edges = records
            .journal
            .iter()
            .filter(|one| one.machine == machine.number);
        let mut edges = edges.filter_map(|entry| match &entry.event {
            PowerActivity::Edge(edge) if edge == "on" || edge == "off" => Some(edge == "on"),
            PowerActivity::Edge(_) | PowerActivity::Command(..) => None,
        });
        let mut known = None;
        for event in records
            .power_events
            .iter()
            .filter(|event| event.instance == instance)
        {
            if known == Some(event.on) {
                continue; // told again
            }
            // If the first event says "off", it can describe the machine's initial state, so it
            // needs no matching power change.
            let is_first = known.is_none() && !event.on;
            if !is_first && !edges.any(|on| on == event.on) {
                wrong.push(format!(
                    "compute heard at {} s that m{} was switched {}, after it had heard of a later change",
                    Seconds(event.at),
                    machine.number,
                    if event.on { "on" } else { "off" }
                ));
                break;
            }
            known = Some(event.on);
        }
        let node = last
            .nodes
            .values()
            .find_map(|nodes| nodes.get(&format!("m{}", machine.number)));
        let recorded = node.map(|node| node["power_state"] == "power on");
        let reported = last.compute["servers"][&instance]["on"].as_bool();
        // If the node's power state never changed, Nova needs no power event.
        let views = records.views.iter();
        let powers =
            views.filter_map(|view| (view.machine == machine.number).then_some(view.power)?);
        let needs_event = reported.is_some() || powers.collect::<BTreeSet<bool>>().len() > 1;
        if needs_event && recorded.is_some() && recorded != reported {
            wrong.push(format!(
                "m{} is recorded on: {recorded:?}, and compute takes it for on: {reported:?}",
                machine.number
            ));
        }
    }
    let overlaps = &last.compute["overlaps"];
    if *overlaps != 0 {
        wrong.push(format!(
            "{overlaps} times an instance was in two requests at once"
        ));
    }
    wrong
}
