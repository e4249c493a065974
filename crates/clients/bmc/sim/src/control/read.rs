//! Read-only routes of the BMC simulator's control endpoint: machines, their power journals, power
//! edges (actual changes of a machine's power), disks, counters, the CA certificate and images.

use super::{Farm, Machine, Outcome, Problem, Query, ok, view, with};
use crate::core::Contacts;
use crate::images;
use axum::extract::{Path, RawQuery, State};
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use serde_json::json;

pub(super) async fn list(State(farm): Farm, RawQuery(query): RawQuery) -> Outcome {
    let (offset, page) = Query::page(query.as_deref(), farm.total())?;
    let machines: Vec<_> = page
        .filter_map(|machine| view::summary(&farm, machine))
        .collect();
    ok(&json!({"total": farm.total(), "offset": offset, "machines": machines}))
}

pub(super) async fn show(machine: Machine) -> Outcome {
    machine.show(view::details)
}

pub(super) async fn journal(machine: Machine, RawQuery(query): RawQuery) -> Outcome {
    let after = Query::parse(query.as_deref(), &["after"])?.number("after", 0)?;
    machine.respond(|bmc, now| {
        let journal = bmc.core.machine.journal(now);
        json!({
            "now_ms": now.0, "written": journal.written(),
            "edges": journal.edges(), "commands": journal.commands(),
            "entries": journal.after(after).map(view::entry).collect::<Vec<_>>(),
        })
    })
}

pub(super) async fn activity(machine: Machine, RawQuery(query): RawQuery) -> Outcome {
    let after = Query::parse(query.as_deref(), &["after"])?.number("after", 0)?;
    machine.respond(|bmc, now| {
        bmc.settle(now);
        let activity = &bmc.core.activity;
        json!({
            "now_ms": now.0, "written": activity.written(),
            "entries": activity.after(after).collect::<Vec<_>>(),
        })
    })
}

pub(super) async fn disk(machine: Machine) -> Outcome {
    machine.respond(|bmc, now| {
        let (mut shown, hardware) = (bmc.disk.to_json(), bmc.core.hardware);
        let mac = hardware.cabled_mac(bmc.core.number);
        let runs = bmc.disk.has_system && bmc.disk.is_booted && bmc.core.machine.is_on(now);
        let address = crate::installed::address(&shown["config_drive"], &mac, hardware.cabled == 1);
        shown["network"] = json!({"cabled_port": mac, "address": address.filter(|_| runs)});
        shown
    })
}

pub(super) async fn image(Path(name): Path<String>) -> Outcome {
    let missing = || {
        let text = "there are ipa.kernel, ipa.initramfs and disk.raw, each with NAME.sha256";
        Problem::new(StatusCode::NOT_FOUND, "no-such-image", text)
    };
    Ok(images::content(&name).ok_or_else(missing)?.into_response())
}

pub(super) async fn edges(State(farm): Farm, RawQuery(query): RawQuery) -> Outcome {
    let (offset, page) = Query::page(query.as_deref(), farm.total())?;
    let mut all = Vec::new();
    let mut ever = 0;
    for machine in page {
        with(&farm, machine, |bmc, now| {
            let journal = bmc.core.machine.journal(now);
            ever += journal.edges();
            all.extend(journal.kept_edges().map(|(entry, _)| {
                let mut edge = view::entry(entry);
                edge["machine"] = machine.into();
                edge
            }));
        })?;
    }
    ok(&json!({
        "total": farm.total(), "offset": offset, "now_ms": farm.now().0,
        "ever": ever, "edges": all,
    }))
}

pub(super) async fn counters(State(farm): Farm) -> Outcome {
    let (sum, edges, commands) = farm.totals();
    ok(&json!({"machines": farm.total(), "now_ms": farm.now().0,
        "edges": edges, "commands": commands, "counters": sum}))
}

pub(super) async fn reset_counters(State(farm): Farm) -> Outcome {
    let now = farm.now();
    for machine in 0..farm.total() {
        with(&farm, machine, |bmc, _| {
            bmc.core.counters = Default::default();
            bmc.core.contacts = Default::default();
        })?;
    }
    ok(&json!({"reset": farm.total(), "now_ms": now.0}))
}

/// Returns two times for each machine: when its BMC first received a power read or power command,
/// and when it last received one. Each row is an array instead of an object to keep the response
/// small, because a benchmark requests the rows of all machines.
pub(super) async fn contacts(State(farm): Farm, RawQuery(query): RawQuery) -> Outcome {
    let (offset, page) = Query::page(query.as_deref(), farm.total())?;
    let mut rows = Vec::new();
    for machine in page {
        let Contacts { first, last } = with(&farm, machine, |bmc, _| bmc.core.contacts)?;
        rows.push(json!([machine, first.map(|at| at.0), last.map(|at| at.0)]));
    }
    ok(&json!({
        "total": farm.total(), "offset": offset, "now_ms": farm.now().0,
        "columns": ["machine", "first_ms", "last_ms"], "contacts": rows,
    }))
}

pub(super) async fn ca(State(farm): Farm) -> Outcome {
    match farm.ca_pem() {
        Some(pem) => Ok(pem.to_owned().into_response()),
        None => {
            let text = "this farm has no Redfish BMC with a certificate from a CA";
            Err(Problem::new(StatusCode::NOT_FOUND, "no-tls", text))
        }
    }
}
