//! The state of a node's ramdisk and its deploy agent, stored in `driver_internal_info`. Any
//! conductor can therefore serve the boot files, authenticate the agent, and continue the running
//! operation. A *flow* is a sequence of steps: a cleaning, a deployment or a servicing.
//!
//! `agent_url`, `agent_version`, `agent_verify_ca` and `agent_secret_token` are Ironic's keys.
//! `agent_boot` has the state that Ironic keeps in files and in memory.

use super::provision::ProvisionState;
use super::record::NodeRecord;
use crate::hardware::{BootInterface, DeployInterface, PowerDriver};
use crate::json::{Json, members};
use crate::machine::{BmcCommand, BootDevice, BootMode, Flow, PowerAction};
use crate::secret::is_same;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const URL: &str = "agent_url";
const VERSION: &str = "agent_version";
const CERTIFICATE: &str = "agent_verify_ca";
const TOKEN: &str = "agent_secret_token";
const BOOT: &str = "agent_boot";
const EARLY: &str = "early_mode";

/// The key of the hashed rescue password. It is used in the arguments of a rescue request and, as
/// in Ironic, in `instance_info`.
pub const HASHED_PASSWORD: &str = "hashed_rescue_password";

/// The argument with which an enrollment has the machine switched off after its inspection,
/// whatever the result and the configuration. It stays in `driver_internal_info` until the next
/// inspection.
pub const ENDS_OFF: &str = "inspection_ends_off";

/// Like [`ENDS_OFF`]: the inspection boots its own agent, so that the collectors run, and restarts
/// no machine that runs anything but an agent.
pub const SPARES_SYSTEM: &str = "inspection_spares_system";

/// Like [`ENDS_OFF`]: the node was `available`, and a success makes it so again without a cleaning.
pub const ENDS_AVAILABLE: &str = "inspection_ends_available";

/// Whether the node's last inspection has had this argument.
#[must_use]
pub fn inspection_has(node: &NodeRecord, argument: &str) -> bool {
    crate::json::member(node.driver_internal_info.text(), argument).is_some()
}

/// Whether the node is in an inspection with [`ENDS_OFF`], or that inspection has failed.
#[must_use]
pub fn inspection_ends_off(node: &NodeRecord) -> bool {
    use ProvisionState::{InspectFailed, InspectWait, Inspecting};
    matches!(
        node.provision_state,
        Inspecting | InspectWait | InspectFailed
    ) && inspection_has(node, ENDS_OFF)
}

/// Limit of ramdisk boots for the same purpose: the first, and one retry if no agent calls.
pub const BOOTS_MAX: u32 = 2;

/// Random bits for the secrets of one boot: 128 for the URLs of its boot files, and 256 for the
/// agent's token.
pub type Randomness = [u64; 6];

/// How the ramdisk gets into the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BootMethod {
    /// As an ISO image in a virtual CD drive of the BMC.
    Media,
    /// As an ISO image that the firmware fetches itself (UEFI HTTP boot).
    Http,
    /// By network boot: the machine fetches a boot script that baton generates for it.
    Network,
}

impl BootMethod {
    /// Returns the method of the node's boot interface; `None` if it boots no ramdisk.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        match node.interfaces.boot {
            BootInterface::RedfishVirtualMedia => Some(Self::Media),
            BootInterface::RedfishHttps => Some(Self::Http),
            BootInterface::Ipxe
            | BootInterface::HttpIpxe
            | BootInterface::Pxe
            | BootInterface::Http => Some(Self::Network),
            _ => None,
        }
    }

    /// Returns the boot device for this method.
    #[must_use]
    pub const fn device(self) -> BootDevice {
        match self {
            Self::Media => BootDevice::Cdrom,
            Self::Http => BootDevice::UefiHttp,
            Self::Network => BootDevice::Pxe,
        }
    }
}

/// Whether the instance is on a volume that iPXE boots, so that no image is written (Ironic
/// `storage/cinder.py`, `should_write_image`).
#[must_use]
pub fn boots_from_volume(node: &NodeRecord) -> bool {
    node.interfaces.has_volumes()
        && matches!(
            node.interfaces.deploy,
            DeployInterface::Direct | DeployInterface::Autodetect
        )
        && BootMethod::of(node) == Some(BootMethod::Network)
        && !node
            .instance_info
            .summary_map()
            .contains_key("image_source")
}

/// Whether the instance runs directly from a ramdisk, an ISO image or a volume, so that its
/// deployment needs no agent.
pub fn is_live(node: &NodeRecord) -> bool {
    node.interfaces.deploy == DeployInterface::Ramdisk || boots_from_volume(node)
}

/// Whether the instance needs an iPXE script each time its machine starts.
#[must_use]
pub fn instance_boots_from_network(node: &NodeRecord) -> bool {
    is_live(node) && BootMethod::of(node) == Some(BootMethod::Network)
}

/// Whether the machine could still be running a ramdisk: one was booted, and baton has not shut it
/// down yet.
pub fn may_still_be_running(node: &NodeRecord) -> bool {
    Ramdisk::of(node).is_some() || node.unfinished.ramdisk && PowerDriver::of(node).has_bmc()
}

/// Whether the node's boot interface boots ISO images.
#[must_use]
pub fn boots_iso(node: &NodeRecord) -> bool {
    matches!(
        BootMethod::of(node),
        Some(BootMethod::Media | BootMethod::Http)
    )
}

/// Whether the ramdisk that the node boots now is for a rescue.
#[must_use]
pub const fn boots_rescue_ramdisk(node: &NodeRecord) -> bool {
    matches!(
        node.provision_state,
        ProvisionState::Rescuing | ProvisionState::RescueWait
    )
}

/// Returns the `driver_info` key and the URL of an ISO image with the deploy agent that an operator
/// has provided. Such an image must have the address of the API in its kernel parameters.
///
/// The deploy agent can also perform a rescue, so a rescue uses `deploy_iso` unless separate rescue
/// files are set.
pub(crate) fn named_medium(node: &NodeRecord, is_rescue: bool) -> Option<(&'static str, String)> {
    if !boots_iso(node) || !node.driver_info.text().contains("_iso") {
        return None;
    }
    let info = node.driver_info.to_map();
    let given = |key: &'static str| {
        let url = info.get(key)?.as_str()?;
        (!url.is_empty()).then(|| (key, url.to_owned()))
    };
    if is_rescue
        && given("rescue_iso")
            .or_else(|| given("rescue_kernel").and_then(|_| given("rescue_ramdisk")))
            .is_some()
    {
        return given("rescue_iso");
    }
    given("deploy_iso")
}

/// Returns where the operator's ISO image for the node's current operation can be downloaded.
#[must_use]
pub fn operator_iso_url(node: &NodeRecord) -> Option<String> {
    named_medium(node, boots_rescue_ramdisk(node)).map(|(_, url)| url)
}

/// Returns `driver_info/external_http_url`, the URL at which this node's BMC reaches conductors.
#[must_use]
pub fn external_url(node: &NodeRecord) -> Option<String> {
    let url = node.driver_info.to_map().remove("external_http_url")?;
    let url = url.as_str()?.trim().trim_end_matches('/');
    (!url.is_empty()).then(|| url.to_owned())
}

/// Whether an address is that of an ISO image with the deploy agent which baton serves:
/// `…/NODE/TOKEN/boot.iso`.
#[must_use]
pub fn is_medium_url(url: &str) -> bool {
    let node = url
        .strip_suffix("/boot.iso")
        .and_then(|folder| folder.rsplit('/').nth(1));
    node.is_some_and(|node| uuid::Uuid::try_parse(node).is_ok())
}

/// The content of a deploy agent's heartbeat.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The token that authenticates the agent of this boot.
    pub token: Box<str>,
    /// The URL of the agent's API.
    pub url: Box<str>,
    /// Its version.
    pub version: Box<str>,
    /// The TLS certificate of the agent's API, in PEM format.
    pub certificate: Option<Box<str>>,
}

impl std::fmt::Debug for Heartbeat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Heartbeat")
            .field("url", &self.url)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

/// The state of one ramdisk boot.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
struct Boot {
    /// The unguessable part of the URLs of this boot's files.
    files_token: Box<str>,
    /// Boots for the same purpose, this one included.
    count: u32,
    /// The agent has looked up its token.
    was_looked_up: bool,
    /// Steps that the agent has carried out.
    steps_run: u32,
    /// The flow for which the agent has listed its steps, and the versions of the agent's hardware
    /// managers at that time.
    listed: Option<(Flow, Json)>,
    /// This state was restored from a backup, so the agent may have run more than `steps_run`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_restored: bool,
    /// The machine has booted another ramdisk before this one, so it runs no system.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    follows_ramdisk: bool,
    /// Each unknown machine gets this ramdisk, whatever its UUID.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    serves_any_machine: bool,
    /// A project that has lost the node since may have chosen this ramdisk.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_of_former_project: bool,
    /// The ramdisk has baton's addition for kexec.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_addition: bool,
    /// The boot mode of an [early boot](super::early_boot).
    #[serde(skip_serializing_if = "Option::is_none")]
    early_mode: Option<BootMode>,
}

/// The ramdisk of a node. This state exists from just before the machine boots the ramdisk until
/// the ramdisk is no longer needed.
#[derive(Clone, PartialEq, Eq)]
pub struct Ramdisk {
    boot: Boot,
    token: Box<str>,
    /// The URL of the agent, after its first heartbeat.
    pub url: Option<Box<str>>,
    /// The TLS certificate of the agent's API.
    pub certificate: Option<Box<str>>,
}

/// Encodes random numbers as a token.
#[must_use]
pub fn secret(randomness: &[u64]) -> String {
    randomness
        .iter()
        .map(|bits| format!("{bits:016x}"))
        .collect()
}

/// Removes everything about a ramdisk.
pub fn forget(info: &mut Map<String, Value>) {
    for key in [URL, VERSION, CERTIFICATE, TOKEN, BOOT] {
        info.remove(key);
    }
}

/// Takes the ramdisk out of the record.
pub fn leave(node: &mut NodeRecord) {
    let mut info = node.driver_internal_info.to_map();
    forget(&mut info);
    node.driver_internal_info = Json::from_map(&info);
}

/// Records that the state of the node's ramdisk, if there is one, comes from a backup. An early
/// boot ends without a command, because its machine can have been deployed since.
pub(crate) fn mark_restored(node: &mut NodeRecord) {
    if Ramdisk::is_early(node) {
        leave(node);
    }
    edit_boot(node, |boot| boot.is_restored = true);
}

/// Records that a former project may have chosen the node's ramdisk, if there is one.
pub(crate) fn mark_of_former_project(node: &mut NodeRecord) {
    edit_boot(node, |boot| boot.is_of_former_project = true);
}

fn edit_boot(node: &mut NodeRecord, edit: impl FnOnce(&mut Boot)) {
    let Some(Ramdisk { mut boot, .. }) = Ramdisk::of(node) else {
        return;
    };
    let mut info = node.driver_internal_info.to_map();
    edit(&mut boot);
    boot.write(&mut info);
    node.driver_internal_info = Json::from_map(&info);
}

impl Ramdisk {
    /// The ramdisk that the node boots or runs.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Option<Self> {
        // Search the raw JSON text first. Most nodes have no ramdisk, and this avoids parsing their
        // `driver_internal_info`.
        if !node.driver_internal_info.text().contains(BOOT) {
            return None;
        }
        // Each step of a node asks, so the lists of steps are not parsed.
        let (mut boot, mut token, mut url, mut certificate) = (None, None, None, None);
        for (key, text) in members(node.driver_internal_info.text()) {
            match &*key {
                BOOT => boot = serde_json::from_str(text).ok(),
                TOKEN => token = serde_json::from_str(text).ok(),
                URL => url = serde_json::from_str(text).ok(),
                CERTIFICATE => certificate = serde_json::from_str(text).ok(),
                _ => {}
            }
        }
        Some(Self {
            boot: boot?,
            token: token?,
            url,
            certificate,
        })
    }

    /// Whether the machine has [booted early](super::early_boot), and no work has taken it yet.
    #[must_use]
    pub fn is_early(node: &NodeRecord) -> bool {
        use ProvisionState::{Available, Manageable};
        matches!(node.provision_state, Available | Manageable)
            && node.driver_internal_info.text().contains(EARLY)
            && Self::of(node).is_some_and(|one| one.early_mode().is_some())
    }

    /// Returns the boot mode, if this was an early boot.
    #[must_use]
    pub const fn early_mode(&self) -> Option<BootMode> {
        self.boot.early_mode
    }

    /// Whether an agent may look the node up.
    #[must_use]
    pub fn is_expected(node: &NodeRecord) -> bool {
        allows_lookup(node.provision_state) || Self::is_early(node)
    }

    /// Whether the node is waiting for the first heartbeat of a ramdisk that its machine boots.
    #[must_use]
    pub fn is_awaited(node: &NodeRecord) -> bool {
        let is_started =
            node.provision_state.is_waiting() || Self::is_early(node) && !node.is_locked();
        is_started && Self::of(node).is_some_and(|boot| boot.url.is_none())
    }

    /// Whether running work has begun a boot whose agent has sent no heartbeat yet. Unlike
    /// [`Self::is_awaited`], this includes the restart of the machine. It parses JSON only for an
    /// early boot, because requests without a login call it for many nodes.
    #[must_use]
    pub fn is_booting(node: &NodeRecord) -> bool {
        let info = node.driver_internal_info.text();
        info.contains(BOOT) && !info.contains(URL) && Self::is_expected(node)
    }

    /// Whether an agent of earlier work can still run in the machine: the boot has begun, but the
    /// machine was neither switched on from off, nor has its restart ended. A new agent repeats a
    /// lookup that is too early.
    #[must_use]
    pub fn may_meet_earlier_agent(node: &NodeRecord) -> bool {
        let write = node
            .intent
            .as_ref()
            .and_then(|intent| intent.write.as_ref());
        let is_started = write.is_some_and(|one| one.command == BmcCommand::Power(PowerAction::On));
        Self::is_booting(node) && !Self::is_awaited(node) && !is_started
    }

    /// Whether a lookup has got the token of this boot.
    #[must_use]
    pub const fn was_looked_up(&self) -> bool {
        self.boot.was_looked_up
    }

    /// Returns the unguessable part of the URLs of this boot's files.
    #[must_use]
    pub fn files_token(&self) -> &str {
        &self.boot.files_token
    }

    /// Returns the token that authenticates the agent.
    #[must_use]
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the agent token for the response to a lookup. Only the first lookup gets it. An
    /// agent on an ISO image that baton has built never gets it, because the image already contains
    /// the token.
    #[must_use]
    pub fn token_to_give(&self, node: &NodeRecord) -> Option<&str> {
        let is_free = !self.boot.was_looked_up && self.url.is_none();
        let has_it = boots_iso(node) && operator_iso_url(node).is_none();
        (is_free && !has_it).then_some(&self.token)
    }

    /// Returns the agent token to embed in an ISO image that baton builds.
    ///
    /// Returns `None` if an agent has already fetched the token by a lookup. Such a machine has
    /// booted from the network, where others can learn the secret part of its file URLs. If the
    /// node's boot interface were then changed to one that boots ISO images, anyone who knows that
    /// secret part could download the image and read the token.
    #[must_use]
    pub fn token_for_medium(&self, node: &NodeRecord) -> Option<&str> {
        (boots_iso(node) && !self.boot.was_looked_up).then_some(&self.token)
    }

    /// Returns the number of boots for the same purpose, including this one.
    pub const fn boots(&self) -> u32 {
        self.boot.count
    }

    /// Steps that the agent has carried out.
    pub const fn steps_run(&self) -> u32 {
        self.boot.steps_run
    }

    /// Whether new work may use this agent. After a restore, the work would take the results of
    /// steps that ran after the backup for its own. A former project's agent must get nothing of
    /// the next project.
    #[must_use]
    pub const fn is_reusable(&self) -> bool {
        !self.boot.is_restored && !self.boot.is_of_former_project
    }

    /// Whether the machine has booted another ramdisk before this one, and so runs no system.
    #[must_use]
    pub const fn follows_ramdisk(&self) -> bool {
        self.boot.follows_ramdisk
    }

    /// Whether each unknown machine gets this ramdisk, because the machine of the node may have
    /// another UUID than its BMC reports.
    #[must_use]
    pub const fn serves_any_machine(&self) -> bool {
        self.boot.serves_any_machine
    }

    /// Whether the ramdisk has baton's addition for kexec. Each conductor serves it accordingly,
    /// whatever its own configuration.
    #[must_use]
    pub const fn has_addition(&self) -> bool {
        self.boot.has_addition
    }

    /// Returns the versions of the agent's hardware managers, if the agent has listed its steps for
    /// `flow`.
    pub fn listed(&self, flow: Flow) -> Option<&Json> {
        let (known, version) = self.boot.listed.as_ref()?;
        (*known == flow).then_some(version)
    }

    /// Stores a new boot in `info`, after `boots` earlier boots for the same purpose.
    pub fn begin(info: &mut Map<String, Value>, randomness: &Randomness, boots: u32) {
        forget(info);
        let (files, token) = randomness.split_at(2);
        info.insert(TOKEN.to_owned(), Value::from(secret(token)));
        let boot = Boot {
            files_token: secret(files).into(),
            count: boots.saturating_add(1),
            ..Boot::default()
        };
        boot.write(info);
    }

    /// Stores in `info` that its boot [follows another ramdisk](Self::follows_ramdisk).
    pub fn record_former_ramdisk(info: &mut Map<String, Value>) {
        Boot::edit(info, |boot| boot.follows_ramdisk = true);
    }

    /// Stores in `info` that its boot [serves any machine](Self::serves_any_machine).
    pub fn serve_any_machine(info: &mut Map<String, Value>) {
        Boot::edit(info, |boot| boot.serves_any_machine = true);
    }

    /// Stores in `info` that its ramdisk [has the addition](Self::has_addition).
    pub fn record_addition(info: &mut Map<String, Value>) {
        Boot::edit(info, |boot| boot.has_addition = true);
    }

    /// Stores in `info` that its boot is [early](Self::is_early).
    pub fn record_early_boot(info: &mut Map<String, Value>, mode: BootMode) {
        Boot::edit(info, |boot| boot.early_mode = Some(mode));
    }

    /// Stores the agent's heartbeat in `info`.
    pub fn record_heartbeat(info: &mut Map<String, Value>, heartbeat: &Heartbeat) {
        info.insert(URL.to_owned(), Value::from(&*heartbeat.url));
        info.insert(VERSION.to_owned(), Value::from(&*heartbeat.version));
        match &heartbeat.certificate {
            Some(pem) => info.insert(CERTIFICATE.to_owned(), Value::from(&**pem)),
            None => info.remove(CERTIFICATE),
        };
    }

    /// Stores in `info` that the agent's steps have been listed.
    pub fn record_list(&self, info: &mut Map<String, Value>, flow: Flow, version: Json) {
        let listed = Some((flow, version));
        let boot = Boot {
            listed,
            ..self.boot.clone()
        };
        boot.write(info);
    }

    /// Clears the list of steps in `info` when a flow ends and the agent stays. The next flow has
    /// to list its own steps.
    pub fn forget_list(&self, info: &mut Map<String, Value>) {
        let boot = Boot {
            listed: None,
            ..self.boot.clone()
        };
        boot.write(info);
    }

    /// Counts in `info` one more step that the agent has run.
    pub fn record_step(&self, info: &mut Map<String, Value>) {
        let boot = Boot {
            steps_run: self.boot.steps_run.saturating_add(1),
            ..self.boot.clone()
        };
        boot.write(info);
    }

    /// Returns the node's `driver_internal_info`, updated to record that the agent has looked up
    /// its token.
    #[must_use]
    pub fn after_lookup(&self, node: &NodeRecord) -> Json {
        let mut info = node.driver_internal_info.to_map();
        let boot = Boot {
            was_looked_up: true,
            ..self.boot.clone()
        };
        boot.write(&mut info);
        Json::from_map(&info)
    }

    /// Whether a heartbeat changes the stored URL or certificate.
    ///
    /// # Errors
    /// Ironic's text if the agent does not belong to this boot.
    pub fn is_changed_by(&self, heartbeat: &Heartbeat) -> Result<bool, &'static str> {
        if !is_same(&heartbeat.token, &self.token) {
            return Err(NO_TOKEN);
        }
        match &self.url {
            None => Ok(true),
            Some(url) if *url != heartbeat.url => {
                Err("Detected change in ramdisk provided \"callback_url\"")
            }
            Some(_) => Ok(self.certificate != heartbeat.certificate),
        }
    }
}

/// The error message for an agent without a valid token.
pub const NO_TOKEN: &str = "Invalid or missing agent token received.";

impl Boot {
    fn edit(info: &mut Map<String, Value>, edit: impl FnOnce(&mut Self)) {
        if let Some(mut boot) = info.get(BOOT).and_then(|boot| Self::deserialize(boot).ok()) {
            edit(&mut boot);
            boot.write(info);
        }
    }

    fn write(&self, info: &mut Map<String, Value>) {
        let value = serde_json::to_value(self).unwrap_or_default();
        info.insert(BOOT.to_owned(), value);
    }
}

/// Whether an agent may look up a node in this state (Ironic `LOOKUP_ALLOWED_STATES`).
#[must_use]
pub const fn allows_lookup(state: ProvisionState) -> bool {
    use ProvisionState::{
        CleanWait, Cleaning, Deploying, InspectWait, Inspecting, RescueWait, Rescuing, ServiceWait,
        Servicing, WaitCallBack,
    };
    matches!(
        state,
        Deploying
            | WaitCallBack
            | Cleaning
            | CleanWait
            | Inspecting
            | InspectWait
            | Rescuing
            | RescueWait
            | Servicing
            | ServiceWait
    )
}
