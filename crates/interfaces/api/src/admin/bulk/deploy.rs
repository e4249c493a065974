//! Checks the request for a deployment. No machine is touched before the image is verified.

use super::conductor_hosts::spare_by_cards;
use super::survey::ask;
use super::{Plan, blocking};
use crate::admin::caller::Caller;
use crate::admin::error::AdminError;
use crate::admin::rollouts::create;
use crate::admin::typed::{JsonBody, JsonReply, JsonResult};
use axum::http::StatusCode;
use baton_admin_types::{BulkQuery, BulkRequest, UserData, UserDataWarnings};
use baton_fleet::backend::Backend as _;
use baton_fleet::bulk::{AT_ONCE_MAX, Operation};
use baton_fleet::kinds::deploy::{self, ConductorHosts, Deploy};
use baton_fleet::kinds::selector_names_only;
use baton_fleet::places::{Widening, take_turns};
use baton_inventory::distribution::Distribution;
use baton_inventory::user_data;
use baton_model::boot_report::has_port;
use baton_model::hardware::PowerDriver;
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::level::Feature;
use baton_model::machine::{BmcModel, Call, CallResponse};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::provision::{ImageCheck, Targets};
use baton_model::rollout::{Deployment, Selected, Settings};
use baton_model::state::ClusterState;
use std::collections::BTreeMap;
use std::sync::Arc;

const PROVISION: &str = "baremetal:node:set_provision_state";

const NEEDS_PXE_SERVER: &str =
    "warning: unless your own PXE server boots it, correct its deploy_kernel and deploy_ramdisk";

/// The size of a deployment's image, keys and user data, which each of its nodes stores.
pub(super) const REQUEST_BYTES_MAX: usize = 64 << 10;

/// `POST /admin/v1/bulk/deploy/user-data`
pub(in crate::admin) async fn check_user_data(
    body: JsonBody<UserData>,
) -> JsonResult<UserDataWarnings> {
    let request = body.parse(r#""user_data""#)?;
    let found = request.image.as_deref().and_then(Distribution::of);
    let program = found.map(|found| found.program);
    let warnings =
        blocking(|| user_data::warnings(&request.user_data, program, !request.without_keys));
    Ok(JsonReply::of(&UserDataWarnings { warnings }))
}

pub(super) fn too_large(field: &str) -> AdminError {
    let text = format!("`{field}` has more than {} KiB.", REQUEST_BYTES_MAX >> 10);
    AdminError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
}

/// A valid request, whose image is not verified yet.
pub(super) struct Checked {
    wanted: Deployment,
    is_dry_run: bool,
    reports_image: bool,
    images: Arc<dyn ImageCheck>,
    /// A node that has the image.
    sample: Box<NodeRecord>,
    /// The selected nodes, after those that an earlier run has left in progress.
    pub(super) nodes: Vec<Arc<NodeRecord>>,
    select: Box<str>,
    at_once: usize,
    rollout: Option<Settings>,
    /// The limit to which the deployment widens.
    widened: Option<usize>,
}

pub(super) enum Prepared {
    ForClient(Deploy),
    /// The id of the stored deployment.
    Rollout(u32),
}

impl Checked {
    /// Returns `None` if earlier runs have finished all machines.
    pub(super) fn new(
        caller: &Caller,
        records: &ClusterState,
        plan: &Plan,
        bulk: &BulkRequest,
        query: &BulkQuery,
    ) -> Result<Option<Self>, AdminError> {
        let admin = &caller.admin;
        let missing = r#"Send "deploy": {"image": "<URL>", "ssh_keys": ["<key>"]}."#;
        let request = bulk
            .deploy
            .as_ref()
            .ok_or_else(|| AdminError::bad(missing))?;
        if serde_json::to_vec(request).is_ok_and(|json| json.len() > REQUEST_BYTES_MAX) {
            return Err(too_large("deploy"));
        }
        let mut wanted = deploy::parse(request).map_err(AdminError::bad)?;
        if wanted.kexec && !caller.provided().kexec {
            let text = "--kexec needs `kexec = true` in the section [deploy] of each conductor.";
            return Err(AdminError::conflict(text));
        } else if wanted.kexec && !records.has(Feature::Kexec)
            || (wanted.mirror || wanted.network.is_some())
                && !records.has(Feature::RackDescriptions)
        {
            let text = "--kexec, --mirror and --network need feature level 10. Finish the upgrade of all conductors.";
            return Err(AdminError::conflict(text));
        }
        wanted.allocations =
            deploy::allocations(records, &plan.nodes, &bulk.select, wanted.overwrite);
        let may_be_host = |node: &Arc<NodeRecord>| {
            !has_port(records, node) && !selector_names_only(&bulk.select, node)
        };
        if plan.nodes.iter().any(may_be_host)
            && (!request.detach || records.has(Feature::SparedHosts))
        {
            wanted.spared_hosts = ConductorHosts::of(&admin.ports.cluster.report()).mac_addresses();
        }
        let kind = Deploy::new(Arc::new(wanted.clone()), caller.provided(), false);
        let awaited = plan
            .left_out
            .iter()
            .filter(|node| kind.is_in_progress(node));
        wanted.awaited = awaited.clone().map(|node| node.id).collect();
        let mut nodes = Vec::from_iter(awaited.chain(&plan.nodes).cloned());
        if nodes.is_empty() && !plan.left_out.is_empty() {
            super::earlier_run::check_finished(&plan.left_out)?;
            return Ok(None);
        } else if !wanted.overwrite {
            nodes.sort_by_cached_key(|node| !kind.is_in_progress(node));
        }
        let unable = "This conductor does not deploy: run `baton setup`, or set `[deploy] listen`.";
        let images = admin
            .ports
            .images
            .clone()
            .ok_or_else(|| AdminError::conflict(unable))?;
        let first = nodes
            .first()
            .ok_or_else(|| AdminError::bad("The selector matches no node."))?;
        // The download comes before the first request for a node.
        caller.check(PROVISION, first)?;
        let mut sample = NodeRecord::new(first.id, first.driver.clone(), WallMs(0));
        sample.properties = first.properties.clone();
        sample.instance_info = Json::from_map(&deploy::instance_info(&wanted)).into();
        let at_once = bulk.at_once.clamp(1, AT_ONCE_MAX);
        let widens = query.widen && !wanted.overwrite && !request.canary && !request.dry_run;
        let widened = widens.then(|| site_limit(caller, &nodes).max(at_once));
        let mut rollout = None;
        if request.detach {
            let mut settings = create::settings(caller, &nodes, plan.confirmed, bulk)?;
            if let Some(widened) = widened {
                settings.widened = widened;
                settings.per_rack = AT_ONCE_MAX;
            }
            rollout = (!request.dry_run).then_some(settings);
        } else if request.canary {
            return Err(AdminError::bad("`canary` needs `detach`."));
        }
        Ok(Some(Self {
            wanted,
            is_dry_run: request.dry_run,
            reports_image: query.progress,
            images,
            sample: Box::new(sample),
            nodes,
            select: bulk.select.as_str().into(),
            at_once,
            rollout,
            widened,
        }))
    }

    fn nodes_with(&self, is_wanted: impl Fn(&NodeRecord) -> bool) -> Vec<Arc<NodeRecord>> {
        blocking(|| {
            self.nodes
                .iter()
                .filter(|node| is_wanted(node))
                .cloned()
                .collect()
        })
    }

    /// Returns the models that the BMCs report, if the pace of the deployment depends on them.
    async fn models(&self, caller: &Caller) -> BTreeMap<NodeId, BmcModel> {
        let has_waves = self.nodes.len() > self.at_once && !self.wanted.overwrite;
        let matters = (has_waves || self.wanted.canary) && !self.is_dry_run;
        let nodes = self.nodes_with(|node| matters && PowerDriver::of(node).has_bmc());
        let keep = |response| match response {
            CallResponse::Model(model) => Some(model),
            _ => None,
        };
        ask(&caller.admin, nodes, Call::Identify, keep).await
    }

    /// Warns of each RAID target that names a part which its machine lacks.
    async fn check_controllers(&self, caller: &Caller, operation: &Operation<NodeId>) {
        let nodes = self.nodes_with(|node| self.wanted.raid && deploy::names_controller(node));
        let keep = |response| match response {
            CallResponse::Storage(controllers) => Some(controllers),
            _ => None,
        };
        let found = ask(&caller.admin, nodes.clone(), Call::ReadStorage, keep).await;
        for node in &nodes {
            if let Some(warning) = found
                .get(&node.id)
                .and_then(|all| deploy::missing_part(node, all))
            {
                operation.report(node, &warning);
            }
        }
    }

    /// Downloads and verifies the image, which can take minutes. Then stores the rollout, if any.
    pub(super) async fn prepare(
        mut self,
        caller: &Caller,
        operation: &mut Operation<NodeId>,
    ) -> Result<Prepared, String> {
        let targets = Targets {
            nodes: self.nodes.clone(),
            author: caller.author().filter(|_| self.rollout.is_none()),
            is_dry_run: self.is_dry_run,
            on_progress: match self.reports_image {
                true => operation.image_reporter(),
                false => Arc::new(drop),
            },
        };
        let (began, times) = (caller.now(), Arc::clone(&caller.admin.stage_times));
        let survey = async {
            let (models, remaining, ()) = tokio::join!(
                self.models(caller),
                spare_by_cards(&caller.admin, &self.select, &self.nodes, operation),
                self.check_controllers(caller, operation)
            );
            Ok((models, remaining?))
        };
        let check = self.images.check((*self.sample).clone(), targets);
        let checks = Box::pin(async { tokio::try_join!(check, survey) });
        let (image, (models, remaining)) = tokio::select! {
            biased;
            checked = checks => checked?,
            // Dropping the check ends its downloads, unless another deployment needs them.
            () = operation.cancelled() => return Err("cancelled".to_owned()),
        };
        self.nodes = remaining;
        let machines = blocking(|| create::select(&caller.admin, &self.nodes, &models));
        // An operator can rely on the order in which instances are replaced.
        let model_of = |one: &&Selected| if self.wanted.overwrite { 0 } else { one.model };
        let ordered = take_turns(machines.iter(), std::iter::empty(), model_of);
        operation.keep(ordered.iter().map(|one| one.node));
        if !self.is_dry_run {
            let check = times.image_checked(began, self.nodes.len());
            let nodes = self.nodes.iter().map(|node| node.id).collect();
            operation.complete_summary(move |summary| {
                summary.stages = [vec![check], times.summary(&nodes, began..)].concat()
            });
        }
        for (cause, ids) in &image.doubtful {
            for node in self.nodes.iter().filter(|node| ids.contains(&node.id)) {
                operation.report(node, &format!("{NEEDS_PXE_SERVER}: {cause}"));
            }
        }
        // With the digits, all machines get the same image even if its URL changes meanwhile.
        self.wanted.checksum = image.digits.or(self.wanted.checksum);
        self.wanted.facts = image.facts;
        let state = caller.admin.ports.state.copy();
        let bmcs = &*caller.admin.ports.machines;
        self.wanted.unbootable = deploy::twins(&state, bmcs, &self.nodes).await;
        self.wanted.unbootable.extend(image.unbootable);
        let wanted = Arc::new(self.wanted);
        blocking(|| {
            for node in self.nodes.iter().filter(|_| !self.is_dry_run) {
                if let Some(warning) =
                    deploy::image_warning(&state, node, &wanted, caller.provided())
                {
                    operation.report(node, &warning);
                }
            }
        });
        let Some(mut settings) = self.rollout else {
            let mut kind = Deploy::new(wanted, caller.provided(), self.is_dry_run);
            if let Some(widened) = self.widened {
                kind.widen(operation, Widening::new(self.at_once, widened, &ordered));
            }
            return Ok(Prepared::ForClient(kind));
        };
        // Nobody would learn of the rollout.
        if operation.is_cancelled() {
            return Err("cancelled".to_owned());
        }
        settings.deployment = Some(wanted);
        let stored = create::store(&caller.admin, settings, machines).await;
        stored
            .map(|rollout| Prepared::Rollout(rollout.id))
            .map_err(|error| error.text)
    }
}

/// Returns how many of these machines a wave may have. Further ones would wait for a cleaning,
/// which can take longer than a request is retried. A fifth of each limit is left to other clients,
/// which is 50 deployments by default.
fn site_limit(caller: &Caller, nodes: &[Arc<NodeRecord>]) -> usize {
    let limits = caller.cluster.options().limits;
    let is_clean = |node: &Arc<NodeRecord>| {
        node.provision_state == ProvisionState::Available || node.has_instance()
    };
    let unclean = nodes.iter().filter(|node| !is_clean(node)).count();
    let [deploy, clean] =
        [limits.concurrent_deploy, limits.concurrent_clean].map(|max| max as usize * 4 / 5);
    if unclean > clean {
        deploy.min(clean)
    } else {
        deploy
    }
}
