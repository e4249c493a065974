//! Takes a machine from any state to `active`, with the requests that an operator would send.
//!
//! Each request is chosen from the node's record, so a second run continues an interrupted one.
//! `instance_info` has a digest of what was asked for. It tells a deployment of this operation from
//! the instance of somebody else.

mod allocation;
mod disk;
pub(crate) mod early_boots;
mod finding;
mod first_boot;
mod fit;
mod hints;
mod keep_data;
mod mirror;
mod network;
mod network_checks;
mod network_file;
mod plan;
mod port_group;
mod preview;
mod raid;
mod site;
#[cfg(test)]
mod tests;

pub use allocation::{allocation_name, allocations, is_in_use};
pub use preview::{preview, twins};
pub use raid::{missing_part, names_controller};
pub use site::{ConductorHosts, outdated_reports};

use crate::backend::Request;
use crate::bulk::Operation;
use crate::kind::{Failure, Kind, Next, Step, View, check_in_service, skip_unless_allowed};
use crate::places::Widening;
use crate::retry::Retries;
use crate::runner::Runner;
use allocation::{has_instance, has_system};
use baton_admin_types::{DeployRequest, FirstBoot, PreviewQuery};
use baton_model::boot_report::{check_port, has_port};
use baton_model::disks::keys::{ARRAYS_ERASED, KEEPS_DATA};
use baton_model::disks::{CleaningSteps, Effect, RaidConfig};
use baton_model::hardware::DeployInterface::{Autodetect, Direct, Fake};
use baton_model::hardware::{InspectInterface, PowerDriver, Provided, Slot, Validation, validate};
use baton_model::ids::NodeId;
use baton_model::image_facts::ImageFacts;
use baton_model::json::Json;
use baton_model::nic;
use baton_model::node::kexec;
use baton_model::node::power::PowerState;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::ramdisk::boots_iso;
use baton_model::node::record::NodeRecord;
use baton_model::node::system::Kexec;
use baton_model::node::verdict::Action;
use baton_model::rollout::DeployStage::{
    self, Booting, Busy, Cleaning, Deploying, Inspecting, Prepared, Undeploying, Verifying,
};
use baton_model::rollout::{Deployment, Stage, Unbootable};
use baton_model::state::ClusterState;
use data_encoding::HEXLOWER;
use plan::Plan;
use raid::Arrays;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The key of the digest in `instance_info`, which an undeployment clears.
const DIGEST: &str = "baton_deploy_digest";

/// Keys of `instance_info` that describe one deployment, and are wrong for any other.
const OF_IMAGE: [&str; 9] = [
    ARRAYS_ERASED,
    KEEPS_DATA,
    "image_checksum",
    "image_os_hash_algo",
    "image_os_hash_value",
    "image_disk_format",
    "image_type",
    "kernel",
    "ramdisk",
];

const NO_PORT: &str = "it has no port: add its MAC address or run `baton enroll` again, and check that no other node is the same machine";

const CHANGED: &str = "somebody else has changed the node meanwhile";

/// The kind.
pub struct Deploy {
    wanted: Arc<Deployment>,
    /// The new keys of `instance_info`.
    info: Map<String, Value>,
    provided: Provided,
    is_dry_run: bool,
    /// Whether the machine tries the image for its model, and with it the boot loader.
    is_canary: bool,
    widening: Option<Arc<Widening>>,
}

/// Checks a request.
///
/// # Errors
/// What is wrong with its keys or its user data.
pub fn parse(request: &DeployRequest) -> Result<Deployment, String> {
    let image = request.image.trim();
    let tool = request
        .first_boot
        .unwrap_or_else(|| first_boot::of_image(image));
    let checksum = request.checksum.as_deref();
    let user_data = request.user_data.as_deref();
    let user_data = user_data.map(|text| first_boot::user_data(text, tool));
    if request.keep_data && request.raid {
        return Err("`raid` replaces all volumes, so it does not go with `keep_data`.".to_owned());
    }
    if request.mirror && (request.keep_data || request.raid) {
        return Err(
            "`mirror` goes with neither `raid` nor `keep_data`, which keeps an existing mirror."
                .to_owned(),
        );
    } else if request.network.is_some() && tool == FirstBoot::Ignition {
        return Err("Ignition reads no network file. Give the nodes a static address, or put the network into the user data. If the image has cloud-init, give `--first-boot cloud-init`.".to_owned());
    }
    let ssh_keys = first_boot::ssh_keys(&request.ssh_keys)?;
    if ssh_keys.is_empty() && request.user_data.is_none() {
        return Err(
            "There is no SSH key and no user data, so nobody could log in to the machines."
                .to_owned(),
        );
    }
    Ok(Deployment {
        image: image.into(),
        checksum: checksum
            .filter(|text| !text.trim().is_empty())
            .map(Into::into),
        ssh_keys,
        has_ignition: tool == FirstBoot::Ignition,
        overwrite: request.overwrite || request.keep_data,
        canary: request.canary,
        user_data: user_data.transpose()?,
        wait_minutes: request.wait_minutes,
        raid: request.raid,
        facts: ImageFacts::default(),
        unbootable: Vec::new(),
        keeps_data: request.keep_data,
        compares_checksum: checksum.and_then(digits).is_some(),
        awaited: BTreeSet::new(),
        allocations: BTreeSet::new(),
        spared_hosts: Vec::new(),
        kexec: request.kexec,
        mirror: request.mirror,
        network: network_file(request.network.as_deref())?,
    })
}

/// Returns what a preview knows of a deployment.
///
/// # Errors
/// What is wrong with its network file.
pub fn parse_preview(query: &PreviewQuery) -> Result<Deployment, String> {
    Ok(Deployment {
        keeps_data: query.keep_data,
        mirror: query.mirror,
        network: network_file(query.network.as_deref())?,
        ..Deployment::default()
    })
}

fn network_file(text: Option<&str>) -> Result<Option<Box<str>>, String> {
    let checked = text.map(baton_inventory::netplan::check).transpose();
    let checked = checked.map_err(|cause| format!("The network file is invalid: {cause}"))?;
    Ok(checked.map(Into::into))
}

/// Returns a checksum in lower case, unless it is the URL of a checksum file.
fn digits(checksum: &str) -> Option<String> {
    let digits = checksum.trim().to_ascii_lowercase();
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(digits)
}

/// Returns the keys of `instance_info` for a deployment.
#[must_use]
pub fn instance_info(wanted: &Deployment) -> Map<String, Value> {
    let mut parts = vec![
        json!(wanted.image),
        json!(wanted.ssh_keys),
        json!(wanted.has_ignition),
    ];
    parts.extend(wanted.user_data.as_deref().map(Value::from));
    parts.extend(wanted.network.as_ref().map(|file| json!({"network": file})));
    parts.extend(wanted.mirror.then(|| json!({"mirror": true})));
    let digest = Sha256::digest(Value::from(parts).to_string());
    let mut info = Map::new();
    info.insert("image_source".to_owned(), json!(wanted.image));
    info.insert(DIGEST.to_owned(), HEXLOWER.encode(&digest[..16]).into());
    if let Some(checksum) = &wanted.checksum {
        info.insert("image_checksum".to_owned(), json!(checksum));
    }
    if wanted.keeps_data {
        info.insert(KEEPS_DATA.to_owned(), true.into());
    }
    info
}

fn cause_of<'a>(causes: &'a Unbootable, node: &NodeRecord) -> Option<&'a str> {
    let found = causes.iter().find(|(_, nodes)| nodes.contains(&node.id));
    found.map(|(cause, _)| cause.as_str())
}

/// Whether a deployment has failed on a machine whose data nobody has given up.
#[must_use]
pub fn has_failed_reinstallation(node: &NodeRecord) -> bool {
    node.provision_state == State::DeployFailed
        && (node.holders().has_run || has_key(node, KEEPS_DATA))
}

/// Returns the warning about a node that needs the image, and so was not in the preview.
#[must_use]
pub fn image_warning(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: &Deployment,
    provided: Provided,
) -> Option<String> {
    let plan = || Plan::new(state, node, wanted, Arrays::expected(node, provided));
    let plan = (wanted.overwrite || !has_instance(node, wanted)).then(plan);
    let plan = plan.filter(|plan| plan.refusal().is_none())?;
    plan.warning_after_preview(state, node, wanted)
}

impl Kind for Deploy {
    type Stage = Stage;
    const FIRST: Stage = Stage::Comparing;
    const RETRIES: Retries = Retries::PROVISION;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, last) = match stage {
            Stage::Comparing => (view.node, None),
            Stage::Deploy(last) => (view.node, Some(*last)),
            _ => return Ok(Step::Done),
        };
        if last == Some(Booting) {
            return self.wait_for_system(view);
        }
        let has_deployed = last == Some(Deploying);
        if let Some(activity) = view.activity() {
            return match last {
                _ if self.is_dry_run => Err(Failure::skipped(format!("it is {activity}"))),
                // An earlier run has begun it.
                _ if !has_deployed && self.is_deploying(node) => {
                    Ok(Step::Enter(Stage::Deploy(Deploying)))
                }
                None => Ok(Step::Enter(Stage::Deploy(Busy))),
                Some(_) => view.wait_for(activity),
            };
        }
        let is_awaited = self.wanted.awaited.contains(&node.id);
        let is_done = self.runs_on(node) && (has_deployed || !self.wanted.overwrite);
        if is_done || is_awaited && self.has_image(node) {
            let waits = self.wanted.wait_minutes.is_some() && !self.is_dry_run;
            let (text, stage) = match has_deployed {
                true if waits && node.system.is_some() => ("active", Stage::Deploy(Booting)),
                true => ("active", Stage::Succeeded),
                false if waits && self.is_silent(node) => (
                    "already deployed, but its system has not reported a start",
                    Stage::Deploy(Booting),
                ),
                false => ("already deployed", Stage::Unchanged),
            };
            let mut text = self.result(text, node);
            if let Some((own, verified)) = self.other_checksums(&node.installed_image()) {
                text += &format!(
                    "; it runs an earlier file of this URL ({own:.12}), and other machines get the present one ({verified:.12}); \
                     --overwrite or --keep-data installs that"
                );
            }
            let file = self.wanted.network.as_deref();
            let is_current =
                |file| network::Network::addresses(node, Some(file)) == site::file_addresses(node);
            if !file.is_none_or(is_current) {
                text += "; it keeps its addresses, although its `extra` has changed; --overwrite or --keep-data applies that";
            }
            return Ok(Step::Report(text, stage));
        } else if is_awaited {
            return Err(node.last_error.as_deref().unwrap_or(CHANGED).into());
        }
        let has_port =
            has_port(view.state, node) || self.wanted.keeps_data && needs_no_port(view.state, node);
        let (verb, next) = self.choose(node, has_port, last)?;
        if Some(next) <= last {
            return Err(CHANGED.into());
        }
        // What can fail without the machine fails before the machine is erased.
        let is_first = last <= Some(Busy);
        if (is_first || last == Some(Prepared)) && view.is_too_late() {
            return Err(Failure::skipped(
                "the rollout was halted before this machine could begin",
            ));
        } else if is_first && !self.wanted.overwrite && has_relative_in_use(view) {
            let text = "its parent or child node has an instance, so it needs --overwrite";
            return Err(Failure::skipped(text));
        }
        site::check_host(view.state, node, &self.wanted)?;
        self.check_interfaces(node)?;
        if let Some(cause) = cause_of(&self.wanted.unbootable, node) {
            return Err(cause.into());
        }
        let arrays = match last {
            Some(Prepared) if has_key(node, ARRAYS_ERASED) => Arrays::Erased,
            Some(Undeploying | Cleaning) => Arrays::after_cleaning(node, self.provided),
            _ => Arrays::expected(node, self.provided),
        };
        let plan = Plan::new(view.state, node, &self.wanted, arrays);
        if let Some(refusal) = plan.refusal() {
            return Err(refusal.to_string().into());
        }
        if self.is_dry_run {
            // The API refuses that request. Only the API knows whether a runbook needs the agent.
            if verb == Some(Verb::Delete)
                && self.provided.cleans(node)
                && self.provided.cleaning != CleaningSteps::RUNBOOK
                && node.interfaces.deploy != Fake
            {
                check_port(view.state, node)?;
            }
            let outcome = match self.provided.cleans(node) {
                _ if self.wanted.keeps_data => "would be reinstalled on the disk of its system",
                true => "would be erased and deployed",
                false => "would be deployed without cleaning",
            };
            let obstacle = kexec::obstacle(node, self.provided).filter(|_| self.wanted.kexec);
            let obstacle =
                obstacle.map(|reason| format!("would boot through the firmware, because {reason}"));
            let lines = [outcome.to_owned()].into_iter().chain(obstacle);
            let text = Vec::from_iter(lines.chain(plan.warning_after_preview(
                view.state,
                node,
                &self.wanted,
            )))
            .join("; ");
            return Ok(Step::Report(text, Stage::Unchanged));
        }
        let request = match verb {
            None => Request::SetInstance(self.patch(node, arrays)),
            Some(verb @ (Verb::Deploy | Verb::Rebuild)) => {
                let mut arguments = plan.arguments;
                if self.wanted.kexec && !self.is_canary {
                    arguments.insert(kexec::ARGUMENT.to_owned(), true.into());
                }
                Request::Provision(verb, arguments)
            }
            Some(verb @ (Verb::Delete | Verb::Provide)) => {
                Request::Provision(verb, plan.cleaning_arguments(node, &self.wanted))
            }
            Some(verb) => Request::verb(verb),
        };
        Ok(Step::Send(request, Stage::Deploy(next)))
    }

    fn stored(stage: &Stage) -> Option<Stage> {
        Some(*stage)
    }
}

impl Deploy {
    /// Creates the kind. A dry run checks the nodes, and changes nothing.
    #[must_use]
    pub fn new(wanted: Arc<Deployment>, provided: Provided, is_dry_run: bool) -> Self {
        Self {
            info: instance_info(&wanted),
            wanted,
            provided,
            is_dry_run,
            is_canary: false,
            widening: None,
        }
    }

    /// Makes the kind that of a machine which tries the image for its model.
    #[must_use]
    pub(crate) fn with_canary(self, is_canary: bool) -> Self {
        Self { is_canary, ..self }
    }

    /// Makes `operation` widen as its machines succeed.
    pub fn widen(&mut self, operation: &mut Operation<NodeId>, widening: Widening) {
        operation.widen(Arc::clone(self.widening.insert(Arc::new(widening))));
    }

    /// Boots the machines of a widening `operation` that wait for a place. Run it beside that one.
    pub fn boot_early<'a>(
        &'a self,
        operation: &Operation<NodeId>,
    ) -> impl Future<Output = ()> + use<'a> {
        let (backend, confirmed) = (Arc::clone(&operation.backend), operation.confirmed);
        async move {
            if let Some(widening) = &self.widening {
                early_boots::run(backend, confirmed, self, &**widening).await;
            }
        }
    }

    /// Deploys one machine for a client.
    pub(super) async fn run(&self, runner: &Runner, node: NodeId) -> Result<(), Failure> {
        let enter = |stage: &Stage| self.widening.iter().for_each(|all| all.enter(node, *stage));
        let result = runner.run_observed(node, self, enter).await;
        result.inspect_err(|_| enter(&Stage::Failed))
    }

    /// Whether an earlier run of this deployment has left a machine in progress. An operator gets
    /// past a dead machine by setting maintenance.
    #[must_use]
    pub fn is_in_progress(&self, node: &NodeRecord) -> bool {
        let waits = self.wanted.wait_minutes.is_some();
        let is_deploying = matches!(node.provision_state, State::Deploying | State::WaitCallBack)
            && self.has_source(&node.instance_info.summary_map());
        is_deploying && !node.maintenance || waits && self.is_silent(node)
    }

    fn is_deploying(&self, node: &NodeRecord) -> bool {
        matches!(node.provision_state, State::Deploying | State::WaitCallBack)
            && self.is_same_image(&node.instance_info.summary_map())
    }

    fn runs_on(&self, node: &NodeRecord) -> bool {
        node.provision_state == State::Active && self.is_same_image(&node.installed_image())
    }

    /// Like [`Self::runs_on`], whatever the keys and the user data.
    fn has_image(&self, node: &NodeRecord) -> bool {
        node.provision_state == State::Active && self.has_source(&node.installed_image())
    }

    fn has_source(&self, info: &Map<String, Value>) -> bool {
        info.get("image_source") == self.info.get("image_source")
    }

    /// Whether a machine in service has this image, and its system has not reported its start.
    fn is_silent(&self, node: &NodeRecord) -> bool {
        let system = node.system.as_ref();
        system.is_some_and(|system| system.started.is_none())
            && !node.maintenance
            && self.has_image(node)
    }

    fn is_set_in(&self, node: &NodeRecord) -> bool {
        self.is_same_request(&node.instance_info.summary_map())
    }

    fn is_same_request(&self, info: &Map<String, Value>) -> bool {
        info.get(DIGEST) == self.info.get(DIGEST) && self.has_source(info)
    }

    /// The file behind a URL can change. That makes another deployment only if the operator has
    /// named the new file by its checksum.
    fn is_same_image(&self, info: &Map<String, Value>) -> bool {
        self.is_same_request(info)
            && !(self.wanted.compares_checksum && self.other_checksums(info).is_some())
    }

    /// Returns the checksum in `info` and that of this deployment, if they show different files.
    /// The number of digits stands for the algorithm.
    fn other_checksums(&self, info: &Map<String, Value>) -> Option<(String, String)> {
        let of = |info: &Map<String, Value>| digits(info.get("image_checksum")?.as_str()?);
        let both = of(info).zip(of(&self.info));
        both.filter(|(own, given)| own.len() == given.len() && own != given)
    }

    /// Returns the result of a deployed machine.
    fn result(&self, text: &str, node: &NodeRecord) -> String {
        let mut text = text.to_owned();
        text.extend(mirror::describe(node).filter(|_| self.wanted.mirror));
        match node.kexec.as_deref() {
            Some(Kexec::Started) => text += "; started by kexec",
            Some(Kexec::Refused(reason)) => {
                text += &format!("; booted through the firmware: {reason}")
            }
            Some(Kexec::Wanted | Kexec::Jumping) | None => {}
        }
        with_kept_disks(&text, node)
    }

    /// Waits until the system of an `active` node has reported its start.
    fn wait_for_system(&self, view: &View<'_>) -> Next<Stage> {
        let node = view.node;
        let is_ours = self.is_set_in(node) || self.wanted.awaited.contains(&node.id);
        let system = node.system.as_ref().filter(|_| is_ours);
        let system = system.ok_or(CHANGED)?;
        let minutes = u64::from(self.wanted.wait_minutes.unwrap_or_default());
        if let Some(started) = system.started {
            let text = format!("up at {}", started.address);
            Ok(Step::Report(self.result(&text, node), Stage::Succeeded))
        } else if node.power_state == Some(PowerState::Off) && !node.is_locked() {
            Err("it is active, but was switched off before its system reported a start".into())
        } else if view.elapsed.as_secs() < minutes * 60 {
            Ok(Step::Wait(Some("booting")))
        } else if node.has_untried_boot_loader() {
            Err(format!(
                "it is active, but its system has not reported a start in {minutes} min after kexec. \
                 Look at its console. `baton power reboot` boots it through the firmware"
            )
            .into())
        } else {
            Err(format!(
                "it is active, but its system has not reported a start in {minutes} min. Check on its \
                 console that it boots, has a network, and reaches `http_url` of [deploy]. A second run \
                 waits for it again, unless it is in maintenance"
            )
            .into())
        }
    }

    /// Checks what the deployment will check, which comes too late for the disks.
    fn check_interfaces(&self, node: &NodeRecord) -> Result<(), String> {
        let interface = &node.interfaces.deploy;
        if !matches!(interface, Direct | Autodetect | Fake) {
            let name = Slot::Deploy.implementation(&node.interfaces);
            return Err(format!(
                "its deploy interface `{name}` writes no disk image"
            ));
        }
        let mut node = node.clone();
        // An undeployment clears `instance_info`, which can have a boot mode.
        if has_system(&node) && !self.wanted.keeps_data {
            node.instance_info = Json::EMPTY.into();
        }
        self.provided.check_boot_mode(&node)?;
        node.instance_info = Json::from_map(&self.info).into();
        for slot in [Slot::Power, Slot::Boot, Slot::Deploy] {
            if let Validation::Bad(reason) = validate(&node, slot, self.provided) {
                return Err(reason.into());
            }
        }
        Ok(())
    }

    /// Returns the next verb, or `None` to set the image, and the stage after it.
    fn choose(
        &self,
        node: &NodeRecord,
        has_port: bool,
        last: Option<DeployStage>,
    ) -> Result<(Option<Verb>, DeployStage), Failure> {
        let state = node.provision_state;
        let overwrites = self.wanted.overwrite && last != Some(Deploying);
        // A failure from before the operation is a reason to try again.
        let has_waited = last.is_some_and(|last| last != Prepared);
        if has_waited && (state.is_failed() || state == State::Enroll) {
            let error = node.last_error.as_deref();
            return Err(error.unwrap_or(state.as_str()).into());
        }
        if self.wanted.keeps_data {
            return self.choose_without_cleaning(node, has_port, last);
        }
        let has_data = state == State::DeployFailed && has_key(node, KEEPS_DATA);
        if has_data && !overwrites {
            return Err(Failure::skipped(
                "its reinstallation has failed; --keep-data repeats it, and --overwrite erases its data",
            ));
        }
        let is_retry = state == State::DeployFailed
            && (node.instance_uuid.is_none() || allocation::is_taken(node, &self.wanted))
            && self.is_set_in(node)
            && !has_data
            && !(overwrites && node.holders().has_run);
        let has_instance = has_instance(node, &self.wanted) && !is_retry;
        if has_instance && !has_system(node) {
            return Err(Failure::skipped(
                "an allocation has claimed it, so only its exact name selects it, without other names",
            ));
        } else if has_instance && !overwrites {
            return Err(Failure::skipped(
                "it has an instance, which only --overwrite replaces",
            ));
        }
        check_node(node)?;
        let needs_inspection = !has_port
            && last < Some(Inspecting)
            && node.interfaces.inspect != InspectInterface::NoInspect;
        // Its card may be a port of another node, which is then the same machine.
        if !has_port && !needs_inspection && PowerDriver::of(node).has_bmc() {
            return Err(NO_PORT.into());
        }
        Ok(match state {
            _ if has_instance && state.after(Verb::Delete).is_some() => {
                (Some(Verb::Delete), Undeploying)
            }
            _ if has_instance => {
                let text = format!("it is {state} and belongs to an instance or an allocation");
                return Err(Failure::skipped(text));
            }
            State::Manageable | State::InspectFailed if needs_inspection => {
                (Some(Verb::Inspect), Inspecting)
            }
            State::Enroll | State::InspectFailed | State::CleanFailed => {
                (Some(Verb::Manage), Verifying)
            }
            State::Available if needs_inspection => (Some(Verb::Manage), Verifying),
            State::Manageable => (Some(Verb::Provide), Cleaning),
            State::Available | State::DeployFailed
                if last == Some(Prepared) && self.is_set_in(node) =>
            {
                (Some(Verb::Deploy), Deploying)
            }
            State::Available | State::DeployFailed => (None, Prepared),
            _ => return Err(Failure::skipped(format!("it is in the state {state}"))),
        })
    }

    /// Like [`Self::choose`], for a deployment that keeps the data disks.
    fn choose_without_cleaning(
        &self,
        node: &NodeRecord,
        has_port: bool,
        last: Option<DeployStage>,
    ) -> Result<(Option<Verb>, DeployStage), Failure> {
        check_node(node)?;
        let verb = match node.provision_state {
            State::Active | State::DeployFailed => Verb::Rebuild,
            State::Available if !has_instance(node, &self.wanted) => Verb::Deploy,
            state => {
                let text = format!(
                    "it is {state}, and --keep-data takes only machines that are active, available or deploy failed"
                );
                return Err(Failure::skipped(text));
            }
        };
        if !has_port && PowerDriver::of(node).has_bmc() {
            return Err(NO_PORT.into());
        }
        Ok(match last == Some(Prepared) && self.is_set_in(node) {
            true => (Some(verb), Deploying),
            false => (None, Prepared),
        })
    }

    fn patch(&self, node: &NodeRecord, arrays: Arrays) -> Value {
        let old = node.instance_info.summary_map();
        let path = |key: &str| format!("/instance_info/{key}");
        let stale = OF_IMAGE.into_iter().filter(|key| old.contains_key(*key));
        let removed = stale.map(|key| json!({"op": "remove", "path": path(key)}));
        let mut info = self.info.clone();
        let has_root = RaidConfig::of(&node.target_raid_config).has_software_root();
        if arrays == Arrays::Erased && has_root && self.wanted.raid {
            info.insert(ARRAYS_ERASED.to_owned(), true.into());
        }
        let added = info.iter();
        let added =
            added.map(|(key, value)| json!({"op": "add", "path": path(key), "value": value}));
        removed.chain(added).collect()
    }
}

/// Adds the remote disks that the agent's last boot has kept to the result of an operation.
pub(crate) fn with_kept_disks(text: &str, node: &NodeRecord) -> String {
    let kept = node.describe_kept_disks();
    kept.map_or_else(|| text.to_owned(), |kept| format!("{text}; {kept}"))
}

/// Whether a node without a port boots from a medium, which tells the agent its node. If one of its
/// cards is a port of another node, that is the same machine. A static address needs the MAC
/// address of a port.
fn needs_no_port(state: &ClusterState, node: &NodeRecord) -> bool {
    let cards = nic::inspected_macs(state, node.id);
    boots_iso(node)
        && nic::extra(node)["static_address"].is_null()
        && cards.iter().all(|mac| nic::node_of(state, mac).is_none())
}

fn has_key(node: &NodeRecord, key: &str) -> bool {
    node.instance_info.summary_map().contains_key(key)
}

/// Describes what a deployment does to the disks of a node, for a preview.
pub(crate) fn effect(
    state: &ClusterState,
    node: &NodeRecord,
    provided: Provided,
    wanted: &Deployment,
) -> String {
    let allocation = allocation::describe(state, node).unwrap_or_default();
    if wanted.keeps_data {
        return allocation + keep_data::EFFECT;
    }
    let condition = has_system(node).then_some("if its instance is destroyed, ");
    let raid = raid::wanted(node, Arrays::expected(node, provided)).map(
        |_| "; but --raid destroys the data of the disks that it uses, and of any software RAID",
    );
    let raid = if wanted.mirror {
        Some("; --mirror destroys the data of the two smallest disks")
    } else {
        raid
    };
    let effect = Effect::of_deployment(node, provided);
    let retry = (node.provision_state == State::DeployFailed && !has_failed_reinstallation(node))
        .then_some("; but a retry with the same image and keys runs no cleaning");
    format!(
        "{allocation}{}{effect}{}{}",
        condition.unwrap_or_default(),
        retry.unwrap_or_default(),
        raid.unwrap_or_default()
    )
}

/// Leaves a machine alone that no option lets a deployment take.
pub(crate) fn check_node(node: &NodeRecord) -> Result<(), Failure> {
    if node.protected {
        return Err(Failure::skipped("it is protected"));
    } else if node.retired {
        return Err(Failure::skipped("it is retired"));
    }
    check_in_service(node)?;
    skip_unless_allowed(node, Action::Provision(Verb::Deploy))
}

/// Whether the parent or a child of a node has an instance, whose power can depend on it.
fn has_relative_in_use(View { state, node, .. }: &View<'_>) -> bool {
    let parent = node.parent_node.and_then(|parent| state.node(parent));
    let mut relatives = state.children_of(node.id).chain(parent);
    relatives.any(|relative| relative.has_instance())
}
