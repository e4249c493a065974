//! `GET /admin/v1/fleet`: all or selected nodes, in a columnar format that is compact enough for
//! 100,000 nodes. A client of a larger fleet sets a limit.

use super::error::AdminError;
use super::reported::Reported;
use super::select::{FieldColumns, FieldReader, Matcher};
use super::trouble::{Finding, findings};
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::cluster::scan::blocking;
use crate::http::identity::Identity;
use axum::extract::{Query, State};
use baton_admin_types as wire;
use baton_admin_types::{Impact, Selector};
use baton_fleet::kinds::deploy::outdated_reports;
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::collections::BTreeMap;
use std::sync::Arc;

use wire::FleetQuery;

/// Interns strings that many nodes share, so that each is sent only once.
#[derive(Default)]
pub(super) struct StringTable(BTreeMap<Box<str>, u32>);

impl StringTable {
    pub(super) fn index_of(&mut self, word: &str) -> u32 {
        if let Some(place) = self.0.get(word) {
            return *place;
        }
        let place = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        self.0.insert(word.into(), place);
        place
    }

    fn list(self) -> Vec<Box<str>> {
        let mut all: Vec<(Box<str>, u32)> = self.0.into_iter().collect();
        all.sort_by_key(|(_, place)| *place);
        all.into_iter().map(|(word, _)| word).collect()
    }
}

/// Returns the node's attention level: 0 none, 1 locked, 2 in maintenance, 3 needs attention.
pub(super) fn attention_level(node: &NodeRecord, findings: &[Finding<'_>]) -> u8 {
    if !findings.is_empty() {
        3
    } else if node.maintenance {
        2
    } else {
        u8::from(node.is_locked())
    }
}

/// Visits the nodes that match the selector `select` (a filter expression). Returns the total
/// number of nodes, matching or not, and a warning about the selector. Call it in [`blocking`].
fn each_selected(
    admin: &Admin,
    caller: &Identity,
    state: &ClusterState,
    select: &str,
    (impact, skips_unknown): (Impact, bool),
    mut visit: impl FnMut(&ClusterState, &Arc<NodeRecord>),
) -> Result<(usize, Option<String>), AdminError> {
    let reader = FieldReader::new(&admin.ports.policy, caller);
    let selector = Matcher::of_request(select, state, reader)?;
    let unknown_field = selector.check_fields(state, impact)?;
    // Clients warn of their own arguments.
    Selector::new([select])
        .check(impact)
        .map_err(AdminError::of_select)?;
    let (now, mut slip) = (admin.ports.env.clock.wall(), None);
    let mut expected = selector.expected();
    for node in selector.candidates(state) {
        expected.observe(state, node);
        if selector.matches(state, node, now) {
            slip = slip.or_else(|| selector.chance_match(state, node));
            slip = slip.or_else(|| selector.ambiguous_case(state, node));
            visit(state, node);
        }
    }
    let skipped = skips_unknown.then(|| expected.skip_names()).flatten();
    if let Some(text) = expected.missing() {
        return Err(AdminError::not_found(format!("select: {text}")));
    }
    let warning = impact.judge(slip).map_err(AdminError::of_select)?;
    Ok((
        state.node_count(),
        skipped
            .or(unknown_field)
            .or(warning)
            .or_else(|| selector.unused_term(state)),
    ))
}

/// Returns the nodes that match `select`, sorted by name, and a warning about the selector. This is
/// for requests that change nodes, so an empty selector is an error. Their route must need the
/// right `ADMIN`, because the selector can compare any field.
pub(super) fn selected(
    admin: &Admin,
    select: &str,
) -> Result<(Vec<Arc<NodeRecord>>, Option<String>), AdminError> {
    selected_in(
        admin,
        &Identity::Admin(None),
        &admin.ports.state.copy(),
        select,
        Impact::Changes,
        false,
    )
}

/// Like [`selected`], in a copy of the state that the caller has. With `skips_unknown`, a name that
/// no node has is only a warning.
pub(super) fn selected_in(
    admin: &Admin,
    caller: &Identity,
    state: &ClusterState,
    select: &str,
    impact: Impact,
    skips_unknown: bool,
) -> Result<(Vec<Arc<NodeRecord>>, Option<String>), AdminError> {
    blocking(|| {
        let mut nodes = Vec::new();
        let (_, warning) = each_selected(
            admin,
            caller,
            state,
            select,
            (impact, skips_unknown),
            |_, node| nodes.push(Arc::clone(node)),
        )?;
        nodes.sort_by_cached_key(|node| node.label());
        Ok((nodes, warning))
    })
}

/// `GET /admin/v1/fleet?select=state=active`.
pub(super) async fn list(
    State(admin): AdminState,
    caller: Identity,
    Query(query): Query<FleetQuery>,
) -> JsonResult<wire::Fleet> {
    let reported = Reported::recent(&admin).await;
    blocking(|| Ok(JsonReply::of(&columns(&admin, &caller, &reported, &query)?)))
}

/// `POST /admin/v1/fleet`
pub(super) async fn list_by_body(
    admin: AdminState,
    caller: Identity,
    body: JsonBody<FleetQuery>,
) -> JsonResult<wire::Fleet> {
    let query = body.parse(r#"{"select": "<selector>"}"#)?;
    list(admin, caller, Query(query)).await
}

fn columns(
    admin: &Admin,
    caller: &Identity,
    reported: &Reported,
    query: &FleetQuery,
) -> Result<wire::Fleet, AdminError> {
    let (mut fleet, mut matching) = (wire::Fleet::default(), 0);
    let [mut states, mut conductors, mut groups, mut racks] = <[StringTable; 4]>::default();
    let (state, now) = (admin.ports.state.copy(), admin.ports.env.clock.wall());
    let reader = FieldReader::new(&admin.ports.policy, caller);
    let mut fields = FieldColumns::new(&query.fields, reader)?;
    let (outdated, mut without_address) = (outdated_reports(&state), Vec::new());
    let (total, warning) = each_selected(
        admin,
        caller,
        &state,
        &query.select,
        (Impact::Reads, false),
        |state, node| {
            matching += 1;
            if query.limit.is_some_and(|limit| matching > limit) {
                return;
            }
            if node.maintenance {
                fleet.in_maintenance.push(fleet.name.len());
            }
            if node.protected {
                fleet.protected.push(fleet.name.len());
            }
            let started = node.deployed_system().map(|system| system.started);
            if started == Some(None) && super::trouble::can_report_start(node) {
                fleet.silent.push(fleet.name.len());
            }
            let mut address = started.flatten().map(|started| started.address.to_string());
            if outdated.contains(&node.id) {
                without_address.extend(address.take().map(|address| (node.label(), address)));
            }
            fleet.address.push(address);
            fleet.name.push(node.label());
            fields.add_row(state, node, now);
            let provision = node.provision_state.as_str();
            fleet.state.push(states.index_of(provision));
            let conductor = state.owner(node).map(|conductor| state.host_of(conductor));
            let conductor = conductor.as_deref().unwrap_or_default();
            fleet.conductor.push(conductors.index_of(conductor));
            fleet.group.push(groups.index_of(&node.conductor_group));
            fleet.rack.push(racks.index_of(&node.rack()));
            fleet.power.push(match node.power_state {
                Some(PowerState::On) => 2,
                Some(PowerState::Off) => 1,
                _ => 0,
            });
            let found = findings(state, node, reported, now);
            fleet.care.push(attention_level(node, &found));
        },
    )?;
    fleet.total = total;
    fleet.matching = matching;
    fleet.states = states.list();
    let of_addresses = without_address.first().map(|(name, address)| {
        let count = without_address.len();
        format!("machines without their address, because another machine has reported it since: {count}, such as {name} with {address}")
    });
    fleet.warning = warning.or_else(|| fields.warning()).or(of_addresses);
    fleet.fields = fields.finish()?;
    fleet.conductors = conductors.list();
    fleet.groups = groups.list();
    fleet.racks = racks.list();
    Ok(fleet)
}
