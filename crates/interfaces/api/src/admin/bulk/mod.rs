//! `/admin/v1/bulk/{action}`: runs one action on all nodes that match a selector.
//!
//! `GET` previews the affected nodes. `POST` runs the action, and reports the result for each node
//! in a line of JSON. When the client disconnects, the action is not started on any further node;
//! only an emergency power-off and a fence continue.

mod conductor_hosts;
pub(super) mod deploy;
mod earlier_run;
pub(super) mod erasures;
pub(super) mod passwords;
mod survey;
mod without_majority;

use super::caller::Caller;
use super::digest::{self, Confirmed};
use super::error::AdminError;
use super::fleet::selected_in;
use super::rollouts::create;
use super::{Admin, AdminState, operations};
use crate::admin::typed::{JsonBody, JsonReply, JsonResult, Lines};
use crate::cluster::scan::blocking;
use crate::http::identity::Identity;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use baton_admin_types::{BulkLine, BulkPreview, BulkQuery, BulkRequest, Impact, PreviewQuery};
use baton_fleet::backend::Backend as _;
use baton_fleet::bulk::{Item, Limits};
use baton_fleet::kinds::deploy::ConductorHosts;
use baton_fleet::kinds::{self, ACTIONS, Action, Arguments};
use baton_model::hardware::Provided;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::precondition::Confirmation;
use baton_model::state::ClusterState;
use conductor_hosts::{spare_by_cards, spare_by_ports, spare_in_edit};
use deploy::{Checked, Prepared};
use futures_util::future::OptionFuture;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use without_majority::{NO_MAJORITY, lacks_majority, until_lost};

/// How long an action waits for the newest records: an election. With older ones, it takes a recent
/// intervention for a newer one, and leaves that machine alone.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

/// Each plan of a deployment parses an inventory, as the details of the fleet do.
const PLANS_MAX: usize = 200;

/// Returns the records in which an action selects its nodes.
async fn records(admin: &Admin, action: Action) -> ClusterState {
    if action.is_emergency_stop() {
        return admin.ports.records.newest().await;
    }
    drop(timeout(BARRIER_TIMEOUT, admin.ports.proposer.barrier()).await);
    admin.ports.state.copy()
}

/// Returns the names of the actions.
#[must_use]
pub fn bulk_actions() -> [&'static str; ACTIONS.len()] {
    ACTIONS.map(|(name, _)| name)
}

fn parse(word: &str) -> Result<Action, AdminError> {
    let found = ACTIONS.iter().find(|(name, _)| *name == word);
    found.map(|(_, action)| *action).ok_or_else(|| {
        let names = bulk_actions().join(", ");
        let text = format!("There is no action '{word}'; use one of {names}.");
        AdminError::not_found(text)
    })
}

/// The nodes that an action affects, sorted by name.
struct Plan {
    nodes: Vec<Arc<NodeRecord>>,
    /// Nodes that are left out.
    skipped: usize,
    /// For a deployment, see [`earlier_run::left_out`].
    left_out: Vec<Arc<NodeRecord>>,
    warning: Option<String>,
    confirmed: Confirmation,
    /// See [`kinds::is_mixed_list`].
    is_mixed_list: bool,
}

impl Plan {
    /// Selects the nodes for `action`. A power action skips nodes in maintenance, and a start skips
    /// machines that leak. Such a node is included only if the selector names it explicitly, or in
    /// an emergency power-off. An action that erases or inspects skips the hosts of conductors in
    /// the same way.
    fn new(
        admin: &Admin,
        identity: &Identity,
        records: &ClusterState,
        action: Action,
        select: &str,
        skip_unknown: bool,
    ) -> Result<Self, AdminError> {
        let skips_unknown = skip_unknown && matches!(action, Action::Power(_));
        let (mut nodes, mut warning) = selected_in(
            admin,
            identity,
            records,
            select,
            action.impact(),
            skips_unknown,
        )?;
        let all = nodes.len();
        let mut is_mixed_list = false;
        if let Action::Power(request) = action {
            is_mixed_list = blocking(|| kinds::is_mixed_list(records, select, request));
            let words: HashSet<&str> = select.split_whitespace().collect();
            nodes.retain(|node| match kinds::skip_reason(request, node) {
                Some(reason) if words.contains(&*node.label()) => {
                    let is_listed = is_mixed_list || kinds::leaks_in_list(select, request, node);
                    let skipped = kinds::skip_reason_in_list(node).filter(|_| is_listed);
                    let text = skipped.unwrap_or(reason).text;
                    warning.get_or_insert_with(|| format!("{}: {text}", node.label()));
                    true
                }
                reason => reason.is_none(),
            });
        }
        if action.impact() == Impact::Erases || action == Action::Inspect {
            let mut warnings = Vec::from_iter(warning);
            warnings.extend(spare_by_ports(admin, records, select, &mut nodes));
            warning = (!warnings.is_empty()).then(|| warnings.join("; "));
        }
        let left_out = match action {
            Action::Deploy => earlier_run::left_out(admin, identity, records, select)?,
            _ => Vec::new(),
        };
        Ok(Self {
            left_out,
            skipped: all - nodes.len(),
            confirmed: records.confirm(nodes.iter().map(Arc::as_ref), admin.ports.env.clock.wall()),
            nodes,
            warning,
            is_mixed_list,
        })
    }
}

/// `GET /admin/v1/bulk/{action}?select=...`
pub(super) async fn preview(
    State(admin): AdminState,
    Path(action): Path<String>,
    Query(query): Query<PreviewQuery>,
    identity: Identity,
    caller: Result<Caller, AdminError>,
) -> JsonResult<BulkPreview> {
    let action = parse(&action)?;
    let records = records(&admin, action).await;
    // Other previews work without the Bare Metal API.
    let provided = match action {
        Action::Release => caller?.provided(),
        Action::Deploy | Action::Remove => caller.map(|one| one.provided()).unwrap_or_default(),
        _ => Provided::default(),
    };
    blocking(|| describe(&admin, &identity, provided, &records, action, &query))
}

/// `POST /admin/v1/bulk/{action}/preview`
pub(super) async fn preview_by_body(
    admin: AdminState,
    action: Path<String>,
    identity: Identity,
    caller: Result<Caller, AdminError>,
    body: JsonBody<PreviewQuery>,
) -> JsonResult<BulkPreview> {
    let query = body.parse(r#"{"select": "<selector>"}"#)?;
    preview(admin, action, Query(query), identity, caller).await
}

fn describe(
    admin: &Admin,
    identity: &Identity,
    provided: Provided,
    records: &ClusterState,
    action: Action,
    query: &PreviewQuery,
) -> JsonResult<BulkPreview> {
    let plan = Plan::new(
        admin,
        identity,
        records,
        action,
        &query.select,
        query.skip_unknown,
    )?;
    if query
        .network
        .as_ref()
        .is_some_and(|file| file.len() > deploy::REQUEST_BYTES_MAX)
    {
        return Err(deploy::too_large("network"));
    }
    let wanted = kinds::deploy::parse_preview(query).map_err(AdminError::bad)?;
    let limit = query.limit.unwrap_or(usize::MAX);
    let listed = plan.nodes.iter().take(limit);
    let is_active = |node: &&Arc<NodeRecord>| match action {
        Action::Deploy => kinds::deploy::is_in_use(node, &query.select),
        _ => node.provision_state == ProvisionState::Active,
    };
    let is_on: fn(&NodeRecord) -> bool = match action {
        // With fast track, each enrolled machine runs the deploy agent, which is no sign of use.
        Action::Deploy => |node| {
            node.power_state == Some(PowerState::On)
                && (node.has_instance() || Ramdisk::of(node).is_none())
        },
        _ => |node| node.power_state == Some(PowerState::On),
    };
    let count = |is: fn(&NodeRecord) -> bool| plan.nodes.iter().filter(|node| is(node)).count();
    Ok(JsonReply::of(&BulkPreview {
        names: listed.map(|node| node.label()).collect(),
        matching: plan.nodes.len(),
        active: plan.nodes.iter().filter(is_active).count(),
        powered_on: count(is_on),
        protected: count(|node| node.protected),
        in_maintenance: count(|node| node.maintenance),
        locked: count(NodeRecord::is_locked),
        skipped: plan.skipped,
        digest: digest::of_nodes(&plan.nodes),
        deploy: (action == Action::Deploy).then(|| {
            let conductors = ConductorHosts::of(&admin.ports.cluster.report());
            let mut preview = kinds::deploy::preview(
                records,
                &conductors,
                &plan.nodes,
                limit.min(PLANS_MAX),
                provided,
                &wanted,
            );
            preview.left_out_by_image = plan.left_out.len();
            preview
        }),
        effects: action.effects(records, &query.select, &plan.nodes, provided, &wanted),
        refusals: action.refusals(records, &query.select, &plan.nodes, provided),
        warning: plan.warning,
        as_of: plan.confirmed.as_of,
    }))
}

/// Checks the caller's right to the last step of an action that first makes a node `manageable`,
/// which a later refusal would not undo.
fn check_last_step(
    caller: &Caller,
    action: Action,
    nodes: &[Arc<NodeRecord>],
) -> Result<(), AdminError> {
    let rule = match action {
        Action::Remove => "baremetal:node:delete",
        Action::Retire => "baremetal:node:update:retired",
        _ => return Ok(()),
    };
    blocking(|| nodes.iter().try_for_each(|node| caller.check(rule, node)))
}

/// `POST /admin/v1/bulk/{action}`
pub(super) async fn run(
    Path(word): Path<String>,
    Query(query): Query<BulkQuery>,
    identity: Identity,
    caller: Caller,
    body: JsonBody<BulkRequest>,
) -> Result<Lines<BulkLine>, AdminError> {
    let request = body.parse(r#"{"select": "<selector>"}"#)?;
    let (action, admin) = (parse(&word)?, Arc::clone(&caller.admin));
    if request.without_majority && action != Action::EmergencyOff {
        let text = "Only emergency-off works without a majority.";
        return Err(AdminError::bad(text));
    }
    if request.dry_run && (action.is_emergency() || action == Action::Deploy) {
        let text = "This action does not take `dry_run`; a deployment has `deploy.dry_run`.";
        return Err(AdminError::bad(text));
    }
    let caller = if request.dry_run {
        caller.for_dry_run()
    } else {
        caller
    };
    let requested = Instant::now();
    let lacks_majority = action.is_emergency_stop() && lacks_majority(&admin).await?;
    if lacks_majority && !request.without_majority {
        return Err(AdminError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            NO_MAJORITY,
        ));
    }
    let records = records(&admin, action).await;
    let mut plan = blocking(|| {
        Plan::new(
            &admin,
            &identity,
            &records,
            action,
            &request.select,
            request.skip_protected,
        )
    })?;
    blocking(|| Confirmed::new(request.digest.as_deref())?.narrow(&mut plan.nodes))?;
    plan.confirmed = plan.confirmed.with_preview(request.as_of);
    action
        .check(&request, plan.nodes.len())
        .map_err(AdminError::bad)?;
    check_last_step(&caller, action, &plan.nodes)?;
    let limits = match action {
        _ if action.is_emergency() => Limits::EMERGENCY,
        _ if request.dry_run => Limits::NONE,
        _ => Limits::new(request.at_once, request.failures),
    };
    let check = || Checked::new(&caller, &records, &plan, &request, &query);
    let checked = (action == Action::Deploy).then(|| blocking(check));
    let checked = checked.transpose()?.flatten();
    if let Some(checked) = &checked {
        plan.nodes.clone_from(&checked.nodes);
    }
    let check = || create::settings(&caller, &plan.nodes, plan.confirmed, &request);
    let rollout = request.detach.then(|| blocking(check)).transpose()?;
    let items = blocking(|| {
        plan.nodes
            .iter()
            .map(|node| Item::of(node, node.id))
            .collect()
    });
    let (mut operation, response) =
        operations::begin(&caller, &word, plan.confirmed, limits, items)?;
    if matches!(action, Action::Release | Action::Erase) {
        let (state, before) = (admin.ports.state.clone(), plan.nodes.clone());
        operation.complete_summary(move |summary| {
            summary.erasures = erasures::after(&state.copy(), &before);
        });
    }
    blocking(|| spare_in_edit(&caller, &records, &request, &plan.nodes, &mut operation));
    let ids = plan.nodes.iter().map(|node| node.id);
    let may_act_alone = request.without_majority.then(|| ids.collect());
    tokio::spawn(async move {
        let mut deploy = None;
        if let Some(checked) = checked {
            match checked.prepare(&caller, &mut operation).await {
                Ok(Prepared::ForClient(kind)) => deploy = Some(kind),
                Ok(Prepared::Rollout(id)) => return operation.detach(id),
                Err(error) => return operation.fail(&error.into()),
            }
        } else if action.impact() == Impact::Erases {
            match spare_by_cards(&admin, &request.select, &plan.nodes, &operation).await {
                Ok(remaining) => plan.nodes = remaining,
                Err(error) => return operation.fail(&error.into()),
            }
            operation.keep(plan.nodes.iter().map(|node| node.id));
        }
        if let Some(settings) = rollout {
            return erasures::detach(&admin, settings, &plan.nodes, operation).await;
        }
        let (admin, arguments) = (
            &*admin,
            &Arguments {
                request,
                deploy,
                is_for_reboot: query.reboot,
                is_mixed_list: plan.is_mixed_list,
            },
        );
        if let Some(nodes) = may_act_alone {
            let since = (!lacks_majority).then_some(requested);
            return without_majority::run(&caller, operation, nodes, arguments, since).await;
        }
        let early_boots = (arguments.deploy.as_ref()).map(|kind| kind.boot_early(&operation));
        let each = operation.run_each(|node, runner| async move {
            tokio::select! {
                biased;
                result = action.run(&runner, node, arguments) => result,
                () = until_lost(admin), if action.is_emergency_stop() => Err(NO_MAJORITY.into()),
            }
        });
        tokio::join!(biased; each, OptionFuture::from(early_boots));
    });
    Ok(response)
}
