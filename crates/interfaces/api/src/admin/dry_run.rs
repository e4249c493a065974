//! `POST /admin/v1/nodes/{node}/dry-run`: shows what clean or service steps would change on a
//! machine. The engine plans; this module makes the reads that the engine needs, through the node's
//! conductor.

use super::error::AdminError;
use super::typed::{JsonBody, JsonReply, JsonResult};
use super::{Admin, AdminState};
use crate::http::ident::parse_uuid;
use crate::options::ApiOptions;
use crate::v1::nodes::provision::{check_allowed, check_step_list};
use axum::Extension;
use axum::extract::{Path, State};
use baton_admin_types as wire;
use baton_model::hardware::check_enabled;
use baton_model::json::Json;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, runbook};
use baton_model::port::dry_run::{Change, Plan, PlannedFile, PlannedVolume, Restart, StepPlan};
use baton_model::port::node::{NodeRequest, NodeResponse};
use serde_json::{Map, Value, json};
use std::ops::ControlFlow;
use std::sync::Arc;

/// The provision request that a dry run stands for.
struct Provision {
    verb: Verb,
    arguments: Map<String, Value>,
    /// Why these steps cannot run on this node, if that is known before they are validated.
    error: Option<String>,
}

/// Returns the key of a verb's steps in a provision request.
const fn steps_key(verb: Verb) -> &'static str {
    match verb {
        Verb::Service => "service_steps",
        _ => "clean_steps",
    }
}

impl Provision {
    fn new(verb: Verb, steps: Value, error: Option<String>) -> Self {
        let arguments = Map::from_iter([(steps_key(verb).to_owned(), steps)]);
        Self {
            verb,
            arguments,
            error,
        }
    }

    fn of_steps(verb: Verb, steps: Value) -> Result<Self, AdminError> {
        check_step_list(steps_key(verb), &steps)?;
        Ok(Self::new(verb, steps, None))
    }

    /// A runbook runs as a service on a deployed node, and as a cleaning on any other.
    fn of_runbook(admin: &Admin, node: &NodeRecord, ident: &str) -> Result<Self, AdminError> {
        let state = admin.ports.state.read();
        let found = match parse_uuid(ident) {
            Some(id) => state.objects().get(Kind::Runbook, id).cloned(),
            None => state.objects().by_name(Kind::Runbook, ident).cloned(),
        };
        drop(state);
        let missing = || AdminError::not_found(format!("Runbook {ident:.255} could not be found."));
        let found = found.ok_or_else(missing)?;
        let verb = match node.provision_state.after(Verb::Service) {
            Some(_) => Verb::Service,
            None => Verb::Clean,
        };
        let error = (!runbook::suits(&found, node)).then(|| {
            format!(
                "Runbook {ident} is not approved for this node: the node has neither its name nor \
                 one of its traits as a trait."
            )
        });
        let steps = runbook::steps_to_run(&found);
        Ok(Self::new(verb, steps.into(), error))
    }

    /// Replaces the volumes by `target_raid_config`. Of the ways to create that configuration, this
    /// one deletes the most, so the plan hides no loss of data.
    fn of_target_raid_config(node: &NodeRecord) -> Self {
        let args = json!({"delete_existing": true});
        let step = json!({"interface": "raid", "step": "create_configuration", "args": args});
        let error = "The node has no target_raid_config. Set one, or give steps or a runbook.";
        let error = node.target_raid_config.is_empty().then(|| error.to_owned());
        Self::new(Verb::Clean, json!([step]), error)
    }

    /// Makes the checks of the Bare Metal API that depend on the configuration, and then plans.
    async fn plan(
        &self,
        admin: &Admin,
        options: &ApiOptions,
        node: &NodeRecord,
    ) -> Result<Plan, String> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        check_allowed(options, &self.arguments).map_err(|error| error.text)?;
        check_enabled(node, &options.enabled).map_err(|refused| refused.text)?;
        // The operation could be changing what the dry run reads.
        if node.is_locked() {
            return Err("The node is locked; try again when its operation has finished.".into());
        }
        let (rules, mut readings) = (admin.ports.rules, Vec::new());
        // The loop ends, because the engine needs each of a few calls only once.
        let mut plan = loop {
            let call = match rules.dry_run(node, self.verb, &self.arguments, &readings) {
                ControlFlow::Break(plan) => break plan,
                ControlFlow::Continue(call) => call,
            };
            // The node's conductor refuses an `Ask` for any call that could change the machine.
            let result = match admin.request(node.id, NodeRequest::Ask(call.clone())).await {
                Ok(NodeResponse::Machine(response)) => Ok(*response),
                Ok(_) => Err("unexpected response from the conductor of the node".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            readings.push((call, result));
        };
        // A node that is `available` or in maintenance has a valid plan, for later.
        let request = NodeRequest::Provision {
            verb: self.verb,
            arguments: Json::from_map(&self.arguments),
        };
        let allows_unmanaged = options.inspection.allows_unmanaged;
        if plan.error.is_none()
            && let Err(refused) =
                rules.check_request(node, &request, options.provided, allows_unmanaged)
        {
            let warning = format!("The request would be refused now: {}", refused.text);
            plan.warnings.push(warning);
        }
        Ok(plan)
    }
}

/// Responds with an error status only if the request is wrong for any node. Whatever concerns this
/// node or its BMC is the `error` of its plan.
pub(super) async fn run(
    State(admin): AdminState,
    Path(ident): Path<String>,
    options: Option<Extension<Arc<ApiOptions>>>,
    body: JsonBody<wire::DryRunRequest>,
) -> JsonResult<wire::DryRun> {
    let request = if body.is_empty() {
        wire::DryRunRequest::default()
    } else {
        body.parse(r#""clean_steps", "service_steps" or "runbook""#)?
    };
    let node = admin.node(&ident)?;
    let Extension(options) = options.ok_or_else(AdminError::no_api)?;
    let provision = match (request.clean_steps, request.service_steps, request.runbook) {
        (Some(steps), None, None) => Provision::of_steps(Verb::Clean, steps)?,
        (None, Some(steps), None) => Provision::of_steps(Verb::Service, steps)?,
        (None, None, Some(ident)) => Provision::of_runbook(&admin, &node, &ident)?,
        (None, None, None) => Provision::of_target_raid_config(&node),
        _ => {
            let text = r#"Send only one of "clean_steps", "service_steps" and "runbook"."#;
            return Err(AdminError::bad(text));
        }
    };
    let plan = provision.plan(&admin, &options, &node).await;
    let plan = plan.unwrap_or_else(|error| Plan {
        error: Some(error),
        ..Plan::default()
    });
    Ok(JsonReply::of(&wire::DryRun {
        node: node.id.0,
        name: node.label(),
        valid: plan.error.is_none(),
        steps: plan.steps.into_iter().map(step).collect(),
        error: plan.error,
        warnings: plan.warnings,
    }))
}

fn step(StepPlan { step, preview }: StepPlan) -> wire::StepPlan {
    let preview = preview.map(|preview| wire::StepPreview {
        changes: preview.changes.into_iter().map(change).collect(),
        restart: match preview.restart {
            Restart::No => wire::Restart::No,
            Restart::Possible => wire::Restart::Possible,
            Restart::Yes => wire::Restart::Yes,
        },
    });
    wire::StepPlan { step, preview }
}

fn change(change: Change) -> wire::Change {
    let disks = |controller, physical_disks| wire::Disks {
        controller,
        physical_disks,
    };
    let volume = |volume: PlannedVolume| wire::Volume {
        id: volume.id,
        name: volume.name,
        raid_level: volume.raid_level,
        size_gb: volume.size_gb,
        is_root_volume: volume.is_root_volume,
        disks: disks(volume.controller, volume.physical_disks),
    };
    let file = |file: PlannedFile| wire::FirmwareFile {
        component: file.component,
        current_version: file.current_version,
        version: file.version,
        url: file.url,
    };
    match change {
        Change::DeleteVolume(one) => wire::Change::DeleteVolume(volume(one)),
        Change::CreateVolume(one) => wire::Change::CreateVolume(volume(one)),
        Change::ClearForeign {
            controller,
            physical_disks,
        } => wire::Change::ClearForeign(disks(controller, physical_disks)),
        Change::UpdateFirmware(one) => wire::Change::UpdateFirmware(file(one)),
        Change::SkipFirmware(one) => wire::Change::SkipFirmware(file(one)),
    }
}
