//! The catalog of steps: those that the conductor runs itself, those of the fake interfaces, and
//! those that a BMC runs without the deploy agent.
//!
//! Any other step is left to the deploy agent. Add the steps of vendor interfaces here.

use super::{BiosChange, Flow, Kind, speed_select};
use crate::command::NodeChange;
use crate::hardware;
use crate::ids::NodeId;
use crate::json::Json;
use crate::machine::Job;
use crate::node::bios;
use crate::node::jobs::{self, JobStep, layout};
use crate::node::power::PowerRequest;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::{Ramdisk, boots_from_volume};
use crate::node::record::NodeRecord;
use crate::object::Kind as ObjectKind;
use serde_json::Value;

/// The definition of one step of a hardware interface.
pub(super) struct StepDefinition {
    pub(super) interface: &'static str,
    /// The implementation of the interface that has this step, such as `redfish`.
    pub(super) implementation: &'static str,
    pub(super) step: &'static str,
    pub(super) flows: &'static [Flow],
    /// The priority in automated cleaning and in deployment. A step with 0 only runs on request.
    pub(super) priority: u64,
    pub(super) abortable: bool,
    pub(super) kind: Kind,
}

/// Defines a step of a fake interface.
const fn fake(
    interface: &'static str,
    step: &'static str,
    flows: &'static [Flow],
    priority: u64,
) -> StepDefinition {
    StepDefinition {
        interface,
        implementation: "fake",
        step,
        flows,
        priority,
        abortable: true,
        kind: Kind::Instant,
    }
}

/// Defines a step that changes a real BIOS. It cannot be aborted, because it restarts the machine.
const fn bios(step: &'static str, change: BiosChange) -> StepDefinition {
    StepDefinition {
        implementation: "redfish",
        abortable: false,
        kind: Kind::Bios(change),
        ..fake("bios", step, MANUAL, 0)
    }
}

/// Defines a step that consists of BMC jobs.
const fn job(
    interface: &'static str,
    step: &'static str,
    flows: &'static [Flow],
    jobs: JobStep,
) -> StepDefinition {
    StepDefinition {
        implementation: "redfish",
        abortable: false,
        kind: Kind::Jobs(jobs),
        ..fake(interface, step, flows, 0)
    }
}

/// Defines a management step that consists of a fixed list of BMC jobs, and has no arguments.
const fn fixed(step: &'static str, flows: &'static [Flow], jobs: &'static [Job]) -> StepDefinition {
    job("management", step, flows, JobStep::Fixed(jobs))
}

/// Defines the step that clears the event log, for one implementation of the management interface.
const fn clear_log(implementation: &'static str) -> StepDefinition {
    StepDefinition {
        implementation,
        kind: Kind::ClearLog,
        ..fake("management", "clear_event_log", &[Flow::Clean], 0)
    }
}

/// Defines a step of the deploy interface `direct`, which writes an image.
const fn direct(step: &'static str, priority: u64, kind: Kind) -> StepDefinition {
    StepDefinition {
        implementation: "direct",
        kind,
        ..fake("deploy", step, &[Flow::Deploy], priority)
    }
}

const MANUAL: &[Flow] = &[Flow::Clean, Flow::Deploy, Flow::Service];
const NOT_DEPLOY: &[Flow] = &[Flow::Clean, Flow::Service];
const NOT_SERVICE: &[Flow] = &[Flow::Clean, Flow::Deploy];

/// Steps of the fake interfaces (Ironic `drivers/modules/fake.py`), and those that need no agent
/// (Ironic `redfish/bios.py`).
pub(super) const ALL: &[StepDefinition] = &[
    fake("deploy", "deploy", &[Flow::Deploy], 100),
    // Ironic `agent.py`. Its `switch_to_tenant_network` (30) is a part of `tear_down_agent` here.
    direct("deploy", 100, Kind::Ramdisk),
    direct("write_image", 80, Kind::Agent),
    direct("prepare_instance_boot", 60, Kind::FinishDisk),
    direct("tear_down_agent", 40, Kind::EndRamdisk),
    direct("boot_instance", 20, Kind::Power(PowerRequest::On)),
    // Ironic `ramdisk.py`.
    StepDefinition {
        implementation: "ramdisk",
        ..direct("deploy", 100, Kind::LiveMedium)
    },
    fake("vendor", "log_passthrough", &[Flow::Clean], 1),
    fake("bios", APPLY, MANUAL, 0),
    fake("bios", "factory_reset", MANUAL, 0),
    fake("bios", "cache_bios_settings", MANUAL, 0),
    fake("firmware", "update", &[Flow::Clean, Flow::Service], 0),
    fake("raid", "create_configuration", MANUAL, 0),
    fake("raid", "delete_configuration", MANUAL, 0),
    StepDefinition {
        kind: Kind::Asynchronous,
        ..fake("vendor", "trigger_servicewait", &[Flow::Service], 0)
    },
    bios(APPLY, BiosChange::Apply),
    bios("factory_reset", BiosChange::Reset),
    StepDefinition {
        implementation: "ipmitool",
        kind: Kind::SpeedSelect,
        ..fake("management", speed_select::STEP, &[Flow::Deploy], 0)
    },
    // Not allowed in a deployment: Nova switches the machine off as soon as a deployment fails,
    // when the BMC may still be writing.
    job("firmware", "update", NOT_DEPLOY, JobStep::Firmware),
    job(
        "management",
        "update_firmware",
        NOT_DEPLOY,
        JobStep::Firmware,
    ),
    job("raid", APPLY, &[Flow::Deploy, Flow::Service], JobStep::Raid),
    job(
        "raid",
        "create_configuration",
        &[Flow::Clean],
        JobStep::Raid,
    ),
    job("raid", "delete_configuration", MANUAL, JobStep::Raid),
    job(
        "raid",
        "clear_foreign_configuration",
        NOT_DEPLOY,
        JobStep::Foreign,
    ),
    fixed(
        "reset_secure_boot_keys_to_default",
        NOT_SERVICE,
        &[Job::ResetKeys],
    ),
    fixed("clear_secure_boot_keys", NOT_SERVICE, &[Job::ClearKeys]),
    clear_log("redfish"),
    clear_log("ipmitool"),
    // Ironic `drac/management.py`.
    fixed("reset_idrac", &[Flow::Clean], &[Job::RestartBmc]),
    fixed("clear_job_queue", &[Flow::Clean], &[Job::ClearJobQueue]),
    fixed(
        "known_good_state",
        &[Flow::Clean],
        &[Job::RestartBmc, Job::ClearJobQueue],
    ),
];

/// Lists each step's name and implementation, once for each flow that allows the step.
pub fn all_steps() -> impl Iterator<Item = (String, &'static str, Flow)> {
    ALL.iter().flat_map(|definition| {
        let name = format!("{}.{}", definition.interface, definition.step);
        let flows = definition.flows.iter();
        flows.map(move |flow| (name.clone(), definition.implementation, *flow))
    })
}

/// The name of the step that applies a BIOS or RAID configuration.
const APPLY: &str = "apply_configuration";

/// Returns the definition of a step for this node's interfaces.
fn find(node: &NodeRecord, step: &Value) -> Option<&'static StepDefinition> {
    let (interface, name) = (string_field(step, "interface"), string_field(step, "step"));
    ALL.iter().find(|definition| {
        definition.interface == interface
            && definition.step == name
            && interface_of(node, interface) == definition.implementation
            && !is_left_to_agent(node, definition.kind, step)
    })
}

/// Whether a step runs in the deploy agent although the catalog has a BMC step of the same name.
/// Most Redfish nodes have the RAID interface `redfish` by default, and the step that deletes their
/// software RAID in automated cleaning must not delete their hardware RAID.
fn is_left_to_agent(node: &NodeRecord, kind: Kind, step: &Value) -> bool {
    let is_automated = Flow::of(node.provision_state) == Some(Flow::Clean)
        && node.target_provision_state != Some(ProvisionState::Manageable);
    let Kind::Jobs(kind) = kind else {
        return is_automated && kind == Kind::ClearLog;
    };
    let has_begun = step.get(jobs::KEY).is_some();
    is_automated || kind == JobStep::Raid && !has_begun && layout::is_software(node, step)
}

/// Returns the implementation that the node uses for an interface.
pub(super) fn interface_of<'a>(node: &'a NodeRecord, kind: &str) -> &'a str {
    let interfaces = &node.interfaces;
    match kind {
        "bios" => &interfaces.bios,
        // Like `ramdisk`, a boot from a volume writes to no local disk.
        "deploy" if boots_from_volume(node) => "ramdisk",
        // Only whole-disk images are supported, so `autodetect` always means `direct`.
        "deploy" if &*interfaces.deploy == "autodetect" => "direct",
        "deploy" => &interfaces.deploy,
        "firmware" => &interfaces.firmware,
        "management" => &interfaces.management,
        "power" => &interfaces.power,
        "raid" => &interfaces.raid,
        "vendor" => &interfaces.vendor,
        _ => "",
    }
}

/// Returns a string field of a step, such as `interface` or `step`; empty if it is missing.
pub(super) fn string_field<'a>(step: &'a Value, key: &str) -> &'a str {
    step.get(key).and_then(Value::as_str).unwrap_or_default()
}

/// Whether the deploy agent cleans and services the node, and deploys it if necessary.
pub(crate) fn uses_agent(node: &NodeRecord) -> bool {
    matches!(interface_of(node, "deploy"), "direct" | "ramdisk")
}

/// Returns the name for messages of a step that is stored as JSON text.
#[must_use]
pub fn name_of(step: &Json) -> String {
    name(&Value::Object(step.to_map()))
}

/// Returns the name of a step for messages: `interface.step`.
pub(crate) fn name(step: &Value) -> String {
    let (interface, step) = (string_field(step, "interface"), string_field(step, "step"));
    if interface.is_empty() {
        step.to_owned()
    } else {
        format!("{interface}.{step}")
    }
}

/// Returns the kind of a step for this node; `None` if the node has no such step.
pub(crate) fn kind(node: &NodeRecord, flow: Flow, step: &Value) -> Option<Kind> {
    let reserved = match string_field(step, "step") {
        "power_on" => Some(Kind::Power(PowerRequest::On)),
        "power_off" => Some(Kind::Power(PowerRequest::Off)),
        "reboot" => Some(Kind::Power(PowerRequest::Reboot)),
        "hold" => Some(Kind::Hold),
        "wait" => {
            let seconds = step
                .get("args")
                .and_then(|args| args.get("seconds"))
                .and_then(Value::as_u64)
                .and_then(|seconds| u32::try_from(seconds).ok());
            Some(Kind::Wait(seconds.unwrap_or(0)))
        }
        _ => None,
    };
    if is_for_children(step) {
        return match reserved {
            Some(Kind::Power(request)) => Some(Kind::Children(request)),
            _ => None,
        };
    }
    if reserved.is_some() {
        return reserved;
    }
    match find(node, step) {
        Some(definition) => definition.flows.contains(&flow).then_some(definition.kind),
        // Whether the agent has this step is only known once it has listed its steps.
        None => {
            (uses_agent(node) && !string_field(step, "interface").is_empty()).then_some(Kind::Agent)
        }
    }
}

/// Whether a step runs on the node's child nodes instead of the node itself.
#[must_use]
pub fn is_for_children(step: &Value) -> bool {
    step["execute_on_child_nodes"] == true
}

/// Returns the child nodes that a step is limited to.
#[must_use]
pub fn named_children(step: &Value) -> Option<Vec<NodeId>> {
    let named = step["limit_child_node_execution"].as_array()?;
    let ids = named.iter().filter_map(|id| id.as_str()?.parse().ok());
    Some(ids.map(NodeId).collect())
}

/// Returns an error message if the arguments of a step are invalid.
pub(super) fn argument_error(step: &Value) -> Option<&'static str> {
    if step.get(jobs::KEY).is_some() {
        return Some("has the key bmc_jobs, which only baton writes.");
    }
    if string_field(step, "step") == speed_select::STEP {
        return speed_select::commands(step).err();
    }
    let applies = string_field(step, "interface") == "bios" && string_field(step, "step") == APPLY;
    applies.then(|| bios::wanted(step).err()).flatten()
}

/// Returns the BIOS settings that a step of the fake BIOS interface stores for the node.
pub(crate) fn fake_findings(node: &NodeRecord, step: &Value) -> Option<NodeChange> {
    let definition = find(node, step)
        .filter(|known| (known.interface, known.implementation) == ("bios", "fake"))?;
    let body = match definition.step {
        APPLY => bios::fake_table(&bios::wanted(step).unwrap_or_default()),
        "factory_reset" => Json::EMPTY,
        _ => return None,
    };
    let kind = ObjectKind::Bios;
    Some(NodeChange::Findings { kind, body })
}

/// Returns the injected error if the fake interface that runs this step is configured to fail.
pub(crate) fn fake_failure(node: &NodeRecord, step: &Value) -> Option<String> {
    let interface = match kind(node, Flow::Service, step) {
        Some(Kind::Power(_)) => {
            return hardware::fake::failure(node, &node.interfaces.power, "power");
        }
        Some(Kind::Hold | Kind::Wait(_) | Kind::Children(_)) => return None,
        Some(
            Kind::Ramdisk
            | Kind::LiveMedium
            | Kind::Agent
            | Kind::FinishDisk
            | Kind::EndRamdisk
            | Kind::SpeedSelect
            | Kind::Instant
            | Kind::Asynchronous
            | Kind::Jobs(_)
            | Kind::ClearLog
            | Kind::Bios(_),
        )
        | None => string_field(step, "interface"),
    };
    hardware::fake::failure(node, interface_of(node, interface), &name(step))
}

/// Whether a user may abort while the step waits.
pub(super) fn is_abortable(node: &NodeRecord, flow: Flow, step: &Value) -> bool {
    if is_agent_defined(node, flow, step) {
        // The step gets its `abortable` flag when the agent lists its steps. Until then it has not
        // begun, so it can be aborted.
        let has_listed = Ramdisk::of(node).is_some_and(|boot| boot.listed(flow).is_some());
        return step["abortable"] == true || !has_listed;
    }
    find(node, step).is_none_or(|definition| definition.abortable)
}

/// Whether the step is not in the catalog, and is defined only by the deploy agent.
pub(super) fn is_agent_defined(node: &NodeRecord, flow: Flow, step: &Value) -> bool {
    find(node, step).is_none() && kind(node, flow, step) == Some(Kind::Agent)
}
