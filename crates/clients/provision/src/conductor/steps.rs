//! Runs deploy, clean and service steps in the deploy agent. The agent keeps a list of the commands
//! that it has received, which shows the steps that it has started. baton reads that list first, so
//! no step runs twice, even if another conductor takes over the node.

use super::read_only;
use super::system_network::Wanted;
use super::{Inner, agent, erasure};
use crate::agent::{
    Agent, AgentErrorKind, Command, CommandFailure, CommandReport, CommandState, InstallContainer,
    NodeDocument, StepSecrets, WriteImage,
};
use crate::drive_keeper::RECORD_BYTES_MAX;
use crate::image::{AgentImage, Image, ImageError, ImageRequest};
use crate::serve::{Files, Item, StepDrive};
use baton_config::sections::CollectLogs;
use baton_model::authority::authors;
use baton_model::disks::{ERASE_STEP, RaidConfig, Work};
use baton_model::hardware::{DeployInterface, PowerDriver};
use baton_model::json::Json;
use baton_model::machine::{AgentSteps, BootMode, CallResponse, Flow, Inventory, ProvisionError};
use baton_model::nic;
use baton_model::node::boot::{manager, wanted_mode};
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::flow_in_agent;
use baton_model::node::steps::{Progress, name, name_of};
use serde_json::Value;

/// Maximum number of times that a step is started. A step is started again if it fails to download
/// its image, or if the agent reports that its hardware managers have changed. Within each run of
/// the step, the agent itself also tries a download ten times, provided that it can reach the
/// conductor. A rolling restart of three conductors can break three long downloads.
const TRIES_MAX: usize = 4;

/// The step that writes an image.
const WRITE_IMAGE: &str = "deploy.write_image";
/// The step that installs a bootable container.
const INSTALL_CONTAINER: &str = "deploy.execute_bootc_install";

/// The agent's error classes for an incomplete image download. The class depends on what the agent
/// finds at the conductor's address after the download broke off: no server
/// (`CommandExecutionError`), or another conductor that does not have the file
/// (`ImageDownloadFatalError`, since agent version 11.6). See
/// `ironic_python_agent/extensions/standby.py`.
const DOWNLOAD_ERRORS: [&str; 3] = [
    "ImageDownloadError",
    "ImageDownloadFatalError",
    "CommandExecutionError",
];

/// Where an agent gets its image.
pub(super) enum DiskImage {
    /// From the server of the image.
    Direct(AgentImage),
    /// From a conductor.
    Served(Image),
}

/// The next action for a step.
#[derive(Debug, PartialEq)]
enum StepDecision<'a> {
    /// Start the step.
    Begin,
    /// Ask the agent for its list of steps again, because its hardware managers have changed.
    List,
    /// Report the state of this run of the step.
    Report(&'a CommandReport),
    /// The agent's list of commands lacks earlier steps, so the agent was restarted.
    AgentRestarted,
    /// The agent ran a different step at this position in the sequence of steps, because it
    /// received a delayed request from the node's previous conductor.
    Displaced,
}

impl<'a> StepDecision<'a> {
    /// Decides from the agent's `commands` what to do about the step `name`. `number` is the count
    /// of steps that come before this one.
    fn of(commands: &'a [CommandReport], number: u32, name: &str) -> Self {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        let Some(tries) = tries(commands.iter().filter(|one| is_step(one)), number) else {
            return Self::AgentRestarted;
        };
        let Some(last) = tries.last() else {
            return Self::Begin;
        };
        let may_retry = tries.len() < TRIES_MAX;
        let was_listed = commands
            .last()
            .is_some_and(|last| last.name.starts_with("get_") && last.name.ends_with("_steps"));
        match &last.state {
            CommandState::Failed(failure) if may_retry && is_download_failure(name, failure) => {
                Self::Begin
            }
            CommandState::Succeeded(result) if is_of_other_step(name, result) => Self::Displaced,
            CommandState::VersionMismatch if may_retry && was_listed => Self::Begin,
            CommandState::VersionMismatch if may_retry => Self::List,
            _ => Self::Report(last),
        }
    }
}

/// Returns the runs of the step at position `number`. The first `number` successful commands in
/// `steps` complete the earlier steps. The commands after them, up to and including the next
/// success, are the runs of this step. Returns `None` if fewer than `number` commands have
/// succeeded.
fn tries<'a>(
    steps: impl Iterator<Item = &'a CommandReport>,
    number: usize,
) -> Option<Vec<&'a CommandReport>> {
    let (mut succeeded, mut tries) = (0, Vec::new());
    for report in steps {
        if succeeded == number {
            tries.push(report);
        }
        succeeded += usize::from(matches!(report.state, CommandState::Succeeded(_)));
    }
    (succeeded >= number).then_some(tries)
}

/// Whether a step failed to download its image, for example because the serving conductor died.
fn is_download_failure(name: &str, failure: &CommandFailure) -> bool {
    name == WRITE_IMAGE && DOWNLOAD_ERRORS.contains(&&*failure.kind)
}

/// Whether `result` belongs to a step other than `name`. The agent names the step in the result,
/// under `clean_step` (`ironic_python_agent/extensions/clean.py`), `deploy_step` or `service_step`.
fn is_of_other_step(name: &str, result: &Value) -> bool {
    let keys = Flow::ALL.map(|flow| format!("{}_step", flow.as_str()));
    let mut steps = keys.iter().filter_map(|key| result[key].as_object());
    steps.any(|step| name_of(&Json::from_map(step)) != name)
}

fn is_step(report: &CommandReport) -> bool {
    Flow::ALL
        .iter()
        .any(|flow| *report.name == format!("execute_{}_step", flow.as_str()))
}

fn with_arguments(step: &Json, arguments: &Json) -> Json {
    let mut step = step.to_map();
    step.insert("args".to_owned(), Value::Object(arguments.to_map()));
    Json::from_map(&step)
}

/// Whether a user has given the step its arguments.
fn has_image_source(step: &Json) -> bool {
    !Value::Object(step.to_map())["args"]["image_source"].is_null()
}

/// Puts the config drive into the document, where it is masked otherwise. A site's own deploy
/// steps, such as OpenShift's `install_coreos`, read it from there (Ironic `agent_client.py`,
/// `execute_deploy_step`).
fn add_config_drive(document: &mut NodeDocument, drive: Option<Value>) {
    let mut fields = document.node.to_map();
    if let (Some(drive), Some(info)) = (drive, fields.get_mut("instance_info")) {
        info["configdrive"] = drive;
        document.node = Json::from_map(&fields);
    }
}

/// Whether the step that has installed the instance also makes the disk bootable.
fn is_bootable_already(node: &NodeRecord) -> bool {
    match node.interfaces.deploy {
        DeployInterface::Bootc | DeployInterface::CustomAgent => true,
        DeployInterface::Autodetect => {
            let progress = Progress::of(node, Flow::Deploy);
            let mut begun = progress.split().0.iter();
            begun.any(|step| name(step) == INSTALL_CONTAINER)
        }
        _ => false,
    }
}

/// Returns the mode in which the machine runs. If baton can set the mode, it has done so before the
/// ramdisk booted, and the record still has the former one.
fn boot_mode(node: &NodeRecord) -> BootMode {
    let is_set = manager(node, "").is_ok_and(PowerDriver::has_bmc);
    let known = node.boot_mode.as_deref().and_then(BootMode::parse);
    known
        .filter(|_| !is_set)
        .unwrap_or_else(|| wanted_mode(node))
}

impl Inner {
    pub(super) async fn list(
        &self,
        node: &NodeRecord,
        flow: Flow,
    ) -> Result<AgentSteps, ProvisionError> {
        let agent = agent(node)?;
        let wanted = Wanted::of(node, flow);
        let needs_port = matches!(wanted, Wanted::Port);
        // This comes first, because `StepDecision` expects the list to be the last command. A
        // virtual medium has the token of its node, and cannot boot another machine.
        let needs_check = needs_port || BootMethod::of(node) != Some(BootMethod::Media);
        let found = self.inventory(node, &agent).await?;
        if let Some(found) = found.as_ref().filter(|_| needs_check) {
            self.check_machine(node, found).await?;
        }
        let inventory = self.disks_of(node, found.as_ref(), &agent, &[]).await;
        let remote_disks = self.remote_disks(node, &inventory).await.map(Box::new);
        let boot_mode = found.as_ref().and_then(|found| found.boot_mode);
        let found = found.filter(|_| !matches!(wanted, Wanted::Nothing));
        let hardware = found.map_or(Value::Null, |found| found.document.to_map().into());
        let network = wanted.file_network(node, flow, &hardware)?;
        let port = needs_port
            .then(|| nic::for_system(&self.records.state.copy(), node, &hardware, &agent.url));
        let port = port.flatten().map(Box::new);
        // A site that never cleans can have a hardware manager that fails to list clean steps.
        let of_cleaning = match flow == Flow::Deploy && node.may_erase_in_deployment() {
            true => self.offers(node, &agent, Flow::Clean).await?.map(Box::new),
            false => None,
        };
        let steps = self.offers(node, &agent, flow).await?;
        let steps = steps.map(|steps| AgentSteps {
            port,
            network,
            boot_mode,
            inventory,
            of_cleaning,
            remote_disks,
            ..steps
        });
        steps.ok_or_else(|| ProvisionError::transient("the deploy agent sent no list of steps"))
    }

    async fn offers(
        &self,
        node: &NodeRecord,
        agent: &Agent,
        flow: Flow,
    ) -> Result<Option<AgentSteps>, ProvisionError> {
        let command = Command::GetSteps {
            kind: flow,
            document: self.records.document(node),
        };
        Ok(self.client.run(agent, &command).await?.steps(flow))
    }

    /// Returns the agent's inventory, if it sends one. Only an unreachable agent is an error.
    async fn inventory(
        &self,
        node: &NodeRecord,
        agent: &Agent,
    ) -> Result<Option<Inventory>, ProvisionError> {
        match self.client.run(agent, &Command::GetHardwareInfo).await {
            Ok(report) => Ok(report.inventory()),
            Err(error) if matches!(error.trouble, AgentErrorKind::Unreachable { .. }) => {
                Err(error.into())
            }
            Err(error) => {
                tracing::warn!(node = %node.id, %error, "could not ask the deploy agent for its hardware");
                Ok(None)
            }
        }
    }

    /// Starts the step with this `number` in the agent unless it was already started, and returns
    /// its state.
    pub(super) async fn step(
        &self,
        node: &NodeRecord,
        flow: Flow,
        number: u32,
        step: Json,
        version: Json,
    ) -> Result<CallResponse, ProvisionError> {
        let agent = agent(node)?;
        let name = name_of(&step);
        let is_running =
            || CallResponse::Running(format!("the deploy agent to finish {name}").into());
        if self
            .running_steps
            .still_runs(&self.client, node.id, &agent)
            .await
        {
            return Ok(is_running());
        }
        let commands = self.client.commands(&agent).await?;
        self.running_steps.note(node.id, &commands);
        let kind = flow_in_agent(node, flow, &step.to_map().into());
        let decision = match StepDecision::of(&commands, number, &name) {
            StepDecision::Report(report) if read_only::is_retried(node, &commands, report) => {
                StepDecision::Begin
            }
            decision => decision,
        };
        let report = match decision {
            StepDecision::AgentRestarted => {
                return Err(ProvisionError::permanent(
                    "the machine was restarted while the deploy agent worked in it, so it is not known what was done",
                ));
            }
            StepDecision::Displaced => {
                return Err(ProvisionError::permanent(format!(
                    "the deploy agent has run a late request of a former conductor instead of {name}"
                )));
            }
            StepDecision::List => return self.list(node, flow).await.map(CallResponse::Steps),
            StepDecision::Begin => {
                let mut document = self.records.document(node);
                let work = (flow, self.disk_work(node, flow, &name, &commands).await?);
                self.plan_disks(node, work, &agent, &commands, &mut document)
                    .await?;
                // Declared here, because it must live until the step is sent.
                let mut drive: StepDrive;
                let (step, secrets) = match (&*name, &node.interfaces.deploy) {
                    (WRITE_IMAGE, deploy) if *deploy != DeployInterface::CustomAgent => {
                        let Some(arguments) = self.write_arguments(node, &commands).await? else {
                            return Ok(CallResponse::Container);
                        };
                        drive = self.config_drive(node, &mut document).await?;
                        (
                            with_arguments(&step, &arguments),
                            WriteImage::secrets(drive.text.take()),
                        )
                    }
                    (INSTALL_CONTAINER, DeployInterface::Bootc | DeployInterface::Autodetect)
                        if !has_image_source(&step) =>
                    {
                        let install = self.container(node).await?;
                        drive = self.config_drive(node, &mut document).await?;
                        (
                            with_arguments(&step, &install.args()),
                            install.secrets(drive.text.take()),
                        )
                    }
                    _ if kind == Flow::Deploy => {
                        let drive = node.load_config_drive();
                        let drive =
                            drive.map_err(|error| ProvisionError::permanent(error.to_string()))?;
                        add_config_drive(&mut document, drive);
                        (step, StepSecrets::default())
                    }
                    _ => {
                        erasure::add_raid_target(&mut document, node, &step);
                        if name == ERASE_STEP && node.has_added_erasure() {
                            self.pass_read_only(node, flow, &agent, &commands, &mut document)
                                .await;
                        }
                        (step, StepSecrets::default())
                    }
                };
                let command = Command::ExecuteStep {
                    kind,
                    step,
                    secrets,
                    version,
                    document,
                };
                return match self.client.run(&agent, &command).await {
                    Ok(_) => Ok(is_running()),
                    // The next call of this method sees in the agent's list of commands whether the
                    // step was started.
                    Err(error) if error.is_unsure() || error.is_busy() => {
                        Err(ProvisionError::transient(error.to_string()))
                    }
                    Err(error) => Err(error.into()),
                };
            }
            StepDecision::Report(report) => report,
        };
        match &report.state {
            CommandState::Running => Ok(is_running()),
            CommandState::Succeeded(result) => {
                let has_erased = (kind, &*name) == (Flow::Clean, ERASE_STEP);
                let has_installed = [WRITE_IMAGE, INSTALL_CONTAINER].contains(&&*name);
                let done = match has_erased {
                    true => {
                        CallResponse::Erased(self.erasure(node, &agent, &commands, result).await?)
                    }
                    false if has_installed => CallResponse::Installed(
                        self.written_disk(node, &agent, &commands, result).await,
                    ),
                    false => CallResponse::Done,
                };
                self.save_logs_at_the_end(node, flow, &agent).await;
                match &*name {
                    "raid.delete_configuration" => Ok(CallResponse::Raid(Json::EMPTY)),
                    "raid.create_configuration" | "raid.apply_configuration" => {
                        let made = result[format!("{}_result", kind.as_str())].as_object();
                        let made = made.filter(|made| !made.is_empty()).ok_or_else(|| {
                            ProvisionError::permanent("the deploy agent has made no RAID volumes; does the node have a target_raid_config?")
                        })?;
                        let made = self.with_members(Json::from_map(made), &agent, &commands);
                        Ok(CallResponse::Raid(made.await))
                    }
                    _ => Ok(done),
                }
            }
            CommandState::Failed(failure) => {
                if self.records.options.collect != CollectLogs::Never {
                    self.save_logs(node, &agent).await;
                }
                erasure::after_failure(&step, failure)
            }
            CommandState::VersionMismatch => Err(ProvisionError::permanent(
                "the hardware managers of the deploy agent change each time it lists its steps",
            )),
        }
    }

    /// Returns the URL at which the agent fetches the image from a conductor.
    fn image_url(&self, node: &NodeRecord, image: &Image) -> Result<Box<str>, ProvisionError> {
        let attempt = self.records.attempt(node);
        let attempt = attempt.map_err(ProvisionError::permanent)?;
        let url = self.records.options.agent_files_url(node);
        Ok(format!("{url}{}", Files::path(&attempt, Item::Image, Some(image))).into())
    }

    /// Returns the config drive for the step that installs the system. As with Ironic, the
    /// `document` has it too, unless it is too large for a node.
    async fn config_drive(
        &self,
        node: &NodeRecord,
        document: &mut NodeDocument,
    ) -> Result<StepDrive, ProvisionError> {
        let attempt = self.records.attempt(node);
        let attempt = attempt.map_err(ProvisionError::permanent)?;
        let drive = Box::pin(self.files.config_drive_for_step(&attempt)).await;
        let drive = drive.map_err(ProvisionError::permanent)?;
        let small = drive
            .text
            .as_deref()
            .filter(|text| text.len() <= RECORD_BYTES_MAX);
        add_config_drive(document, small.map(Value::from));
        Ok(drive)
    }

    /// Checks the image of a node, and fetches it if a conductor serves it. Returns `None` for a
    /// container that `autodetect` leaves to `bootc`.
    pub(super) async fn find_image(
        &self,
        node: &NodeRecord,
    ) -> Result<Option<DiskImage>, ProvisionError> {
        if let Some(image) = self.direct.find(node).await? {
            return Ok(Some(DiskImage::Direct(image)));
        }
        let detects_bootc = self.records.options.detects_bootc
            && node.interfaces.deploy == DeployInterface::Autodetect;
        match self.images_for(node.id).verify(node).await {
            Ok(image) => Ok(Some(DiskImage::Served(image))),
            Err(ImageError::Container { .. }) if detects_bootc => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Converts the image, unless the inventory among the agent's `commands` shows enough memory.
    async fn for_machine(
        &self,
        node: &NodeRecord,
        image: Image,
        commands: &[CommandReport],
    ) -> Result<Image, ImageError> {
        let report = commands
            .iter()
            .rfind(|one| &*one.name == "get_hardware_info");
        let inventory = report.and_then(CommandReport::inventory);
        let memory_mb = inventory.and_then(|found| found.memory_mb);
        if !self.images.needs_conversion(&image, memory_mb) {
            return Ok(image);
        }
        Box::pin(self.images_for(node.id).complete(image)).await
    }

    /// Returns what the flow writes. It has the needs of the image if the next `step` or an erasure
    /// would destroy the former system for it.
    async fn disk_work(
        &self,
        node: &NodeRecord,
        flow: Flow,
        step: &str,
        commands: &[CommandReport],
    ) -> Result<Work, ProvisionError> {
        let mut work = Work::of(node, flow);
        let writes_image = matches!(
            node.interfaces.deploy,
            DeployInterface::Direct | DeployInterface::Autodetect
        );
        if writes_image
            && (work.erases_first || (flow, step) == (Flow::Deploy, WRITE_IMAGE))
            && let Some(DiskImage::Served(image)) = Box::pin(self.find_image(node)).await?
        {
            let image = self.for_machine(node, image, commands).await?;
            // Only a system that the work would destroy is worth reading the image's partitions.
            if node.has_had_instance()
                && let Ok(mut facts) = Box::pin(self.images_for(node.id).facts(&image)).await
            {
                let has_drive = node.instance_info.summary_map().contains_key("configdrive");
                facts.partitions_end.take_if(|_| !has_drive);
                work.needs = (&facts).into();
            }
            if work.needs.bytes.is_none() {
                work.needs.bytes = Some(self.images.disk_bytes(&image).await?);
            }
        }
        Ok(work)
    }

    /// Returns the arguments of the step `deploy.write_image`, once the image is ready; `None` like
    /// [`Self::find_image`].
    async fn write_arguments(
        &self,
        node: &NodeRecord,
        commands: &[CommandReport],
    ) -> Result<Option<Json>, ProvisionError> {
        let image = match self.find_image(node).await? {
            None => return Ok(None),
            Some(DiskImage::Direct(image)) => image,
            Some(DiskImage::Served(image)) => {
                let image = self.for_machine(node, image, commands).await?;
                image.served_at(self.image_url(node, &image)?)
            }
        };
        let write = WriteImage {
            id: node.id.to_string().into(),
            image,
        };
        Ok(Some(write.args(&node.id.to_string())))
    }

    /// Returns what the step `deploy.execute_bootc_install` installs.
    pub(super) async fn container(
        &self,
        node: &NodeRecord,
    ) -> Result<InstallContainer, ProvisionError> {
        if !authors::may_run_container(node) {
            return Err(ProvisionError::permanent(
                "a container runs as root in the deploy ramdisk, so only an operator or the owner \
                 of the node can set one as image_source",
            ));
        }
        let ImageRequest::Registry(image, _) = self.image_request(node)? else {
            return Err(ProvisionError::permanent(
                "image_source is not an oci:// address",
            ));
        };
        let source = node.instance_info.summary_map().remove("image_source");
        let source = source.as_ref().and_then(Value::as_str).unwrap_or_default();
        let login = self.images.registries().login_for_agent(&image, node).await;
        Ok(InstallContainer {
            source: source.trim().into(),
            login: login.map_err(ProvisionError::permanent)?,
        })
    }

    /// Makes the written disk bootable, and flushes it.
    pub(super) async fn finish_disk(
        &self,
        node: &NodeRecord,
    ) -> Result<CallResponse, ProvisionError> {
        const NAME: &str = "install_bootloader";
        let agent = agent(node)?;
        let running = || CallResponse::Running("the deploy agent to make the disk bootable".into());
        let commands = self.client.commands(&agent).await?;
        let last = commands.iter().rfind(|one| &*one.name == NAME);
        match last.map(|one| &one.state) {
            None => {
                if let Some(command) = self.boot_loader(node, &agent).await? {
                    self.client.run(&agent, &command).await?;
                    return Ok(running());
                }
            }
            Some(CommandState::Running) => return Ok(running()),
            Some(CommandState::Failed(failure)) => {
                let hint = if failure.details.contains("enable_bios_bootloader_install") {
                    "; if you trust the image, set `agent.enable_bios_bootloader_install`"
                } else {
                    ""
                };
                let text = format!("Failed to install a bootloader: {failure}{hint}");
                return Err(ProvisionError::permanent(text));
            }
            Some(CommandState::Succeeded(_) | CommandState::VersionMismatch) => {}
        }
        self.client.run(&agent, &Command::Sync).await?;
        self.save_logs_at_the_end(node, Flow::Deploy, &agent).await;
        Ok(CallResponse::Done)
    }

    /// Returns the command that makes the disk bootable, if one is needed. A partition image has no
    /// boot loader, UEFI needs a boot entry, and with BIOS a software RAID needs a boot loader on
    /// each of its disks.
    async fn boot_loader(
        &self,
        node: &NodeRecord,
        agent: &Agent,
    ) -> Result<Option<Command>, ProvisionError> {
        if is_bootable_already(node) {
            return Ok(None);
        }
        let mode = boot_mode(node);
        // Ask the agent which partitions it wrote instead of looking up the image again, because
        // the image's name or tag could refer to another image by now.
        if node.instance_info.summary_map().contains_key("root_gb") {
            let uuids = self.client.run(agent, &Command::GetPartitionUuids).await?;
            let uuids = uuids.partition_uuids().unwrap_or_default();
            if let Some(command) =
                Command::boot_partitions(&uuids, mode).map_err(ProvisionError::permanent)?
            {
                return Ok(Some(command));
            }
        }
        if mode == BootMode::Bios && !RaidConfig::of(&node.target_raid_config).has_software() {
            return Ok(None);
        }
        Ok(Some(Command::InstallBootloader {
            root_uuid: self.root(node, mode, agent).await?,
            efi_system_part_uuid: None,
            prep_boot_part_uuid: None,
            target_boot_mode: mode.as_str().into(),
        }))
    }

    /// Returns the UUID of the root file system for the boot loader. For a software RAID, Ironic
    /// takes the UUID from the user or from Glance (`agent.py`, `configure_local_boot`). The agent
    /// itself knows only the identifier of the disk, and with that identifier it would install no
    /// boot loader.
    async fn root(
        &self,
        node: &NodeRecord,
        mode: BootMode,
        agent: &Agent,
    ) -> Result<Box<str>, ProvisionError> {
        let info = node.instance_info.summary_map();
        let given = info.get("image_rootfs_uuid").and_then(Value::as_str);
        if let Some(given) = given {
            return Ok(given.into());
        }
        if RaidConfig::of(&node.target_raid_config).has_software()
            && let ImageRequest::Glance(image, _) = self.image_request(node)?
            && let Ok(found) = self.images.find_for_node(&image, node).await
            && let Some(root) = found.root
        {
            return Ok(root);
        }
        if mode == BootMode::Bios {
            return Err(ProvisionError::permanent(
                "BIOS cannot boot this software RAID, since its root file system is not known; set image_rootfs_uuid in \
                 instance_info, or rootfs_uuid at the image in Glance",
            ));
        }
        let uuids = self.client.run(agent, &Command::GetPartitionUuids).await?;
        let uuids = uuids.partition_uuids().unwrap_or_default();
        let root = uuids.get("root uuid").and_then(Value::as_str);
        Ok(root.unwrap_or_default().into())
    }

    /// Saves the agent's logs after a successful operation, if configured. The logs are collected
    /// only once, when the agent is no longer needed. They are the result of a command, so the
    /// agent would send them again whenever baton reads the list of commands.
    async fn save_logs_at_the_end(&self, node: &NodeRecord, flow: Flow, agent: &Agent) {
        if self.records.options.collect == CollectLogs::Always
            && !self.work_rules.needs_agent_again(node, flow)
        {
            self.save_logs(node, agent).await;
        }
    }

    /// Saves the agent's logs. A failure is logged and does not fail the deployment.
    async fn save_logs(&self, node: &NodeRecord, agent: &Agent) {
        let saved = async {
            let report = self.client.run(agent, &Command::CollectSystemLogs).await;
            let report = report.map_err(|error| error.to_string())?;
            let archive = report.system_logs().ok_or("it sent none")?.into();
            self.logs.save(node.id, node.instance_uuid, archive).await
        };
        match saved.await {
            Ok(file) => {
                tracing::info!(node = %node.id, file = %file.display(), "saved the logs of the deploy agent")
            }
            Err(error) => {
                tracing::warn!(node = %node.id, error, "could not save the logs of the deploy agent")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &str, state: CommandState) -> CommandReport {
        CommandReport {
            id: "1".into(),
            name: name.into(),
            state,
        }
    }

    fn run(state: CommandState) -> CommandReport {
        command("execute_deploy_step", state)
    }

    fn failed(kind: &str) -> CommandReport {
        run(CommandState::Failed(CommandFailure {
            kind: kind.into(),
            message: "".into(),
            details: "".into(),
        }))
    }

    fn done() -> CommandReport {
        run(CommandState::Succeeded(Value::Null))
    }

    #[test]
    fn a_step_whose_image_broke_off_is_run_again_in_its_place() {
        for kind in DOWNLOAD_ERRORS {
            let broken = [done(), failed(kind)];
            assert_eq!(
                StepDecision::of(&broken, 1, WRITE_IMAGE),
                StepDecision::Begin,
                "{kind}"
            );
            // Steps other than `WRITE_IMAGE` can fail with the same errors, but are not retried,
            // because they could already have changed something.
            let other = StepDecision::of(&broken, 1, "deploy.inject_files");
            assert_eq!(other, StepDecision::Report(&broken[1]));
            let often = [
                done(),
                failed(kind),
                failed(kind),
                failed(kind),
                failed(kind),
            ];
            assert_eq!(
                StepDecision::of(&often[..4], 1, WRITE_IMAGE),
                StepDecision::Begin
            );
            assert_eq!(
                StepDecision::of(&often, 1, WRITE_IMAGE),
                StepDecision::Report(&often[4])
            );
        }
        let checksum = [failed("ImageChecksumError")];
        let decision = StepDecision::of(&checksum, 0, WRITE_IMAGE);
        assert_eq!(decision, StepDecision::Report(&checksum[0]));

        let runs = [
            done(),
            failed("ImageDownloadError"),
            done(),
            run(CommandState::Running),
        ];
        assert_eq!(
            StepDecision::of(&runs, 0, "a"),
            StepDecision::Report(&runs[0])
        );
        assert_eq!(
            StepDecision::of(&runs, 1, "a"),
            StepDecision::Report(&runs[2])
        );
        assert_eq!(
            StepDecision::of(&runs, 2, "a"),
            StepDecision::Report(&runs[3])
        );
        // After a restart of the machine, the agent lists fewer successful steps than were
        // completed.
        assert_eq!(
            StepDecision::of(&runs, 3, "a"),
            StepDecision::AgentRestarted
        );
    }

    #[test]
    fn the_boot_loader_is_for_the_mode_that_baton_has_set() {
        for (management, expected) in [("redfish", BootMode::Uefi), ("noop", BootMode::Bios)] {
            let mut node = NodeRecord::default();
            (node.interfaces.management, node.boot_mode) = (management.into(), Some("bios".into()));
            node.interfaces.power = "redfish".into();
            node.properties = Json::parse(r#"{"capabilities": "boot_mode:uefi"}"#).unwrap();
            assert_eq!(boot_mode(&node), expected, "{management}");
        }
    }

    #[test]
    fn the_result_of_a_late_request_does_not_count_for_the_next_step() {
        let step = serde_json::json!({"interface": "deploy", "step": "erase_devices_metadata"});
        let metadata = || {
            run(CommandState::Succeeded(
                serde_json::json!({"clean_step": step}),
            ))
        };
        let twice = [metadata(), metadata()];
        let first = StepDecision::of(&twice, 0, "deploy.erase_devices_metadata");
        assert_eq!(first, StepDecision::Report(&twice[0]));
        assert_eq!(
            StepDecision::of(&twice, 1, "deploy.erase_devices"),
            StepDecision::Displaced
        );
    }

    #[test]
    fn a_step_of_other_hardware_managers_is_begun_after_they_have_listed_theirs() {
        let mismatch = || run(CommandState::VersionMismatch);
        let list = || command("get_clean_steps", CommandState::Succeeded(Value::Null));
        let mut commands = vec![list(), mismatch()];
        assert_eq!(StepDecision::of(&commands, 0, "a"), StepDecision::List);
        commands.push(list());
        assert_eq!(StepDecision::of(&commands, 0, "a"), StepDecision::Begin);
        commands.extend([mismatch(), list(), mismatch(), list(), mismatch()]);
        assert_eq!(
            StepDecision::of(&commands, 0, "a"),
            StepDecision::Report(&commands[7])
        );
    }
}
