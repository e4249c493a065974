//! Checks that a node in the state `active` is really deployed: the image is written, the virtual
//! medium is ejected, the agent's token is invalid, and the machine runs from its disk. An adopted
//! machine is already running from its disk, and the adoption must change nothing.

use crate::blackbox::flows::{Flow, Kind};
use baton_bmc_sim::activity::{Device, Event};

pub(super) fn check(flow: &Flow) -> Option<String> {
    if flow.state() != "active" {
        return None;
    }
    let journal = &flow.journal;
    let overwritten = journal.last(|event| {
        matches!(event, Event::StepStarted { step } if step == "write_image" || step.starts_with("erase"))
    });
    let written = journal.finished("write_image");
    let has_image = if flow.kind.writes_image() {
        written >= Some(flow.began) && written >= overwritten
    } else {
        overwritten < Some(flow.began)
    };
    let was_switched = journal.edges(flow.began).next().is_some();
    let has_token =
        flow.is_token_valid || !flow.node["driver_internal_info"]["agent_secret_token"].is_null();
    let from = journal.runs_from();
    let problems = [
        (!has_image, "its disk does not have the image"),
        (journal.has_medium(), "a medium is in its drive"),
        (has_token, "the token of its agent is valid"),
        (from.is_none(), "the machine is off"),
        (
            from.is_some_and(|from| from != Device::Disk),
            "the machine runs the ramdisk",
        ),
        (
            flow.kind == Kind::Adopt && was_switched,
            "the machine was switched",
        ),
    ];
    let found = problems.iter().filter(|(is_so, _)| *is_so);
    let found: Vec<&str> = found.map(|(_, problem)| *problem).collect();
    (!found.is_empty()).then(|| found.join(", and "))
}
