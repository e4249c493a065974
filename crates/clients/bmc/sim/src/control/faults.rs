//! Routes of the BMC simulator's control endpoint that inject and clear faults, for one machine or
//! for many.

use super::{Farm, Machine, Outcome, Problem, Query, each, parse, view, with};
use crate::fault::{Fault, FaultKind};
use axum::body::Bytes;
use axum::extract::{RawQuery, State};
use serde::Deserialize;
use serde_json::{Value, json};

/// One fault or a list of them.
#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    Many(Vec<Value>),
    One(Value),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SetFaultsBody {
    machines: String,
    fraction: Option<f64>,
    faults: OneOrMany,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClearFaultsBody {
    machines: String,
    fraction: Option<f64>,
    kinds: Option<Vec<FaultKind>>,
}

/// Parses the faults one by one, so that an error can name the invalid fault.
fn read_faults(faults: OneOrMany) -> Result<Vec<Fault>, Problem> {
    let values = match faults {
        OneOrMany::Many(values) => values,
        OneOrMany::One(value) => vec![value],
    };
    values
        .into_iter()
        .map(|value| {
            let shown = value.to_string();
            let fault: Fault = serde_json::from_value(value)
                .map_err(|error| Problem::bad(format!("fault {shown}: {error}")))?;
            fault
                .check()
                .map_err(|error| Problem::bad(error.to_string()))?;
            Ok(fault)
        })
        .collect()
}

pub(super) async fn set_faults(machine: Machine, body: Bytes) -> Outcome {
    let faults = read_faults(parse(&body)?)?;
    machine.respond(|bmc, now| {
        for fault in faults {
            bmc.inject(now, fault);
        }
        json!({"faults": view::faults(bmc)})
    })
}

pub(super) async fn set_faults_of(State(farm): Farm, body: Bytes) -> Outcome {
    let body: SetFaultsBody = parse(&body)?;
    let faults = read_faults(body.faults)?;
    each(&farm, &body.machines, body.fraction, |machine| {
        with(&farm, machine, |bmc, now| {
            for fault in &faults {
                bmc.inject(now, *fault);
            }
        })
    })
}

pub(super) async fn clear_faults(machine: Machine, RawQuery(query): RawQuery) -> Outcome {
    let query = Query::parse(query.as_deref(), &["kind"])?;
    let kind = query
        .get("kind")
        .map(|kind| serde_json::from_value(json!(kind)))
        .transpose();
    let kind = kind.map_err(|error| Problem::bad(format!("`kind`: {error}")))?;
    machine.respond(|bmc, _| {
        match kind {
            Some(kind) => bmc.core.faults.clear(kind),
            None => bmc.core.faults.clear_all(),
        }
        json!({"faults": view::faults(bmc)})
    })
}

pub(super) async fn clear_faults_of(State(farm): Farm, body: Bytes) -> Outcome {
    let body: ClearFaultsBody = if body.is_empty() {
        ClearFaultsBody {
            machines: "all".into(),
            fraction: None,
            kinds: None,
        }
    } else {
        parse(&body)?
    };
    each(&farm, &body.machines, body.fraction, |machine| {
        with(&farm, machine, |bmc, _| match &body.kinds {
            Some(kinds) => {
                for kind in kinds {
                    bmc.core.faults.clear(*kind);
                }
            }
            None => bmc.core.faults.clear_all(),
        })
    })
}
