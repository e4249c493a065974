//! `GET /admin/v1/baselines`: reports where machines differ from their baselines. A baseline is a
//! runbook with `extra.baseline`, and specifies BIOS settings and firmware versions. The report
//! compares stored records and calls no BMC; the module `read` refreshes the records.

pub(super) mod read;
mod wanted;

use self::wanted::BaselineValue;
use super::error::AdminError;
use super::select::{FieldReader, Matcher};
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::scan::blocking;
use crate::http::identity::Identity;
use axum::extract::{Query, State};
use baton_admin_types as wire;
use baton_fleet::backend::Comparison;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object, runbook};
use baton_model::state::ClusterState;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of baselines in a response: a few for each model of a large fleet.
const BASELINES_MAX: usize = 200;
/// Maximum number of differences listed per baseline, the most common first.
const DIFFERENCES_MAX: usize = 200;
/// Maximum number of distinct values listed per setting. Some settings, such as an asset tag,
/// differ on every machine.
const VALUES_MAX: usize = 10;
/// Maximum number of node names in a row of the report. `CHARS_MAX` limits the characters of a
/// value.
const NAMES_MAX: usize = 8;
const CHARS_MAX: usize = 100;

/// A node with its recorded BIOS settings and firmware versions.
type Machine = (Arc<NodeRecord>, [Option<Arc<Object>>; 2]);

fn add(group: &mut wire::NodeGroup, node: &NodeRecord, names_max: usize) {
    group.count += 1;
    if group.names.len() < names_max {
        group.names.push(node.label());
    }
}

fn short(text: &str) -> String {
    text.chars().take(CHARS_MAX).collect()
}

fn machine(state: &ClusterState, node: Arc<NodeRecord>) -> Machine {
    let table = |kind| state.objects().get(kind, node.id.0).cloned();
    let tables = [Kind::Bios, Kind::Firmware].map(table);
    (node, tables)
}

/// Returns the parsed body of a runbook that is a baseline. Only runbooks without an owning project
/// count. A project can edit its own runbooks, and must not be able to choose what an operator runs
/// on the machines of other projects.
fn body_of_baseline(runbook: &Object) -> Option<Value> {
    let body = Value::Object(runbook.fields());
    let is_marked = !matches!(body["extra"]["baseline"], Value::Null | Value::Bool(false));
    (is_marked && body["owner"].is_null()).then_some(body)
}

/// Returns the baseline with this name.
pub(super) fn named(admin: &Admin, name: &str) -> Result<Arc<Object>, AdminError> {
    let found = {
        let state = admin.ports.state.read();
        state.objects().by_name(Kind::Runbook, name).cloned()
    };
    let found = found.filter(|runbook| body_of_baseline(runbook).is_some());
    found.ok_or_else(|| {
        AdminError::not_found(format!(
            "There is no baseline {}. A baseline is a runbook with extra.baseline and without an owner.",
            short(name)
        ))
    })
}

/// Compares the recorded values of one node with the baseline `name`.
pub(super) fn compare_node(
    admin: &Admin,
    name: &str,
    node: Arc<NodeRecord>,
) -> Result<Comparison, AdminError> {
    let runbook = named(admin, name)?;
    let machine = machine(&admin.ports.state.read(), node);
    let body = Value::Object(runbook.fields());
    let report = compare(&runbook, &body, &[machine], 0);
    Ok(if report.matching.count == 1 {
        Comparison::Matching
    } else if report.differing.count == 1 {
        Comparison::Differing
    } else {
        Comparison::Unknown
    })
}

/// Builds the report for one baseline. `body` is the parsed body of `runbook`.
fn compare(
    runbook: &Object,
    body: &Value,
    machines: &[Machine],
    names_max: usize,
) -> wire::Baseline {
    let steps = runbook::steps(runbook);
    let read = BaselineValue::all(&body["extra"]["baseline"], &steps);
    let problem = read.as_ref().err().copied();
    let (mut wanted, passwords) = read.unwrap_or_default();
    let traits = runbook::traits(runbook);
    let [mut matching, mut differing, mut unknown] = <[wire::NodeGroup; 3]>::default();
    let mut values: Vec<BTreeMap<Option<String>, wire::NodeGroup>> =
        wanted.iter().map(|_| BTreeMap::new()).collect();
    let mut truncated = false;
    // The settings are on disk.
    let needs_bios = wanted.iter().any(|one| !one.is_firmware);
    for (node, [bios, firmware]) in machines {
        if problem.is_some() || !node.traits.iter().any(|one| traits.contains(one)) {
            continue;
        }
        let [bios, firmware] = &[bios.as_ref().filter(|_| needs_bios), firmware.as_ref()]
            .map(|table| table?.load_body().ok());
        let table = |one: &BaselineValue| if one.is_firmware { firmware } else { bios };
        let (mut differs, mut is_known) = (false, true);
        for (one, values) in wanted.iter_mut().zip(&mut values) {
            let Some(table) = table(one) else {
                is_known = false;
                continue;
            };
            let found = one.found_in(table.text());
            if found.as_deref().is_some_and(|found| one.matches(found)) {
                continue;
            }
            differs = true;
            // A missing version counts as unknown, so that it never leads to a firmware update.
            is_known &= found.is_some() || !one.is_firmware;
            let found = found.as_deref().map(short);
            if values.len() < VALUES_MAX || values.contains_key(&found) {
                add(values.entry(found).or_default(), node, NAMES_MAX);
            } else {
                truncated = true;
            }
        }
        match (is_known, differs) {
            (false, _) => add(&mut unknown, node, names_max),
            (true, true) => add(&mut differing, node, names_max),
            (true, false) => add(&mut matching, node, names_max),
        }
    }
    let rows = wanted.iter().zip(values);
    let mut rows: Vec<_> = rows
        .flat_map(|(one, values)| values.into_iter().map(move |row| (one, row)))
        .collect();
    rows.sort_by_key(|(_, (_, nodes))| Reverse(nodes.count));
    truncated |= rows.len() > DIFFERENCES_MAX;
    let rows = rows
        .into_iter()
        .take(DIFFERENCES_MAX)
        .map(|(one, (found, nodes))| {
            let kind = if one.is_firmware {
                "firmware"
            } else {
                "setting"
            };
            wire::Difference {
                kind: kind.into(),
                name: short(&one.name),
                wanted: short(&one.value),
                found,
                nodes,
            }
        });
    let steps = steps.iter().map(|step| {
        ["interface", "step"]
            .map(|key| step[key].as_str().unwrap_or_default())
            .join(".")
    });
    wire::Baseline {
        runbook: runbook.name.clone().unwrap_or_default(),
        revision: runbook.revision.0,
        problem: problem.map(Into::into),
        steps: steps.collect(),
        not_compared: Vec::from_iter(passwords),
        matching,
        differing,
        unknown,
        differences: rows.collect(),
        truncated,
    }
}

/// Handles `GET /admin/v1/baselines`.
pub(super) async fn list(
    State(admin): AdminState,
    caller: Identity,
    Query(query): Query<wire::BaselineQuery>,
) -> JsonResult<wire::Baselines> {
    blocking(|| report(&admin, &caller, query))
}

/// `POST /admin/v1/baselines`
pub(super) async fn list_by_body(
    admin: AdminState,
    caller: Identity,
    body: JsonBody<wire::BaselineQuery>,
) -> JsonResult<wire::Baselines> {
    let query = body.parse(r#"{"select": "<selector>"}"#)?;
    list(admin, caller, Query(query)).await
}

fn report(
    admin: &Admin,
    caller: &Identity,
    query: wire::BaselineQuery,
) -> JsonResult<wire::Baselines> {
    let state = &admin.ports.state.copy();
    let reader = FieldReader::new(&admin.ports.policy, caller);
    let selector = Matcher::of_request(&query.select, state, reader)?;
    let runbooks: Vec<_> = match &query.runbook {
        Some(name) => vec![named(admin, name)?],
        None => {
            let all = state.objects().after(Kind::Runbook, None);
            all.cloned().collect()
        }
    };
    let marked: Vec<_> = runbooks
        .iter()
        .filter_map(|runbook| Some((runbook, body_of_baseline(runbook)?)))
        .collect();
    let now = admin.ports.env.clock.wall();
    let machines = selector
        .candidates(state)
        .take_while(|_| !marked.is_empty())
        .filter(|node| !node.traits.is_empty() && selector.matches(state, node, now))
        .map(|node| machine(state, Arc::clone(node)));
    let mut machines: Vec<Machine> = machines.collect();
    machines.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
    let names_max = query.runbook.map_or(NAMES_MAX, |_| machines.len());
    let mut baselines = Vec::new();
    for (runbook, body) in marked.iter().take(BASELINES_MAX) {
        baselines.push(compare(runbook, body, &machines, names_max));
    }
    let confirmed = state.confirm(machines.iter().map(|(node, _)| &**node), now);
    Ok(JsonReply::of(&wire::Baselines {
        as_of: confirmed.as_of,
        total: marked.len(),
        baselines,
    }))
}
