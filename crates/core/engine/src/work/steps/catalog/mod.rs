//! The catalog of the clean, deploy and service steps. Each step is a file in this folder and a row
//! in [`ALL`]. A step that is not in the catalog is left to the deploy agent. A *flow* is a
//! cleaning, a deployment or a service.

mod agent_step;
mod bios;
mod clear_foreign;
mod clear_log;
mod deploy;
mod fake;
mod firmware;
mod fixed_jobs;
mod kexec;
mod pause;
mod power;
pub(crate) mod raid;
mod set_clock;
mod speed_select;

pub(in crate::work) use fixed_jobs::await_bmc_restart;

use super::step::{AnyStep, RamdiskRole, StepRequest};
use baton_model::hardware::{self, DeployInterface, FAKE, IPMITOOL, PowerDriver, REDFISH, Slot};
use baton_model::machine::Flow::{self, Clean, Deploy, Service};
use baton_model::machine::Job;
use baton_model::node::power::PowerRequest::{Off, On, Reboot};
use baton_model::node::ramdisk::boots_from_volume;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{is_for_children, is_manual, name, string_field};
use bios::ChangeBios;
use fixed_jobs::FixedJobs;
use serde_json::Value;

const ANY_FLOW: &[Flow] = &Flow::ALL;
const DIRECT: &str = DeployInterface::Direct.as_str();
const BOOTC: &str = DeployInterface::Bootc.as_str();
const CUSTOM_AGENT: &str = DeployInterface::CustomAgent.as_str();
const RAMDISK: &str = DeployInterface::Ramdisk.as_str();

/// The steps of the hardware interfaces. Names and priorities are Ironic's.
#[rustfmt::skip]
pub(super) static ALL: &[StepDefinition] = &[
    // Ironic's `switch_to_tenant_network` (priority 30) is a part of `tear_down_agent` here.
    deploy_row("deploy.deploy", 100, RamdiskRole::Boot, &deploy::BootRamdisk),
    row("deploy.write_image", DIRECT, &[Deploy], &agent_step::AgentStep).priority(80).ramdisk(RamdiskRole::AgentStep),
    row("deploy.execute_bootc_install", BOOTC, &[Deploy], &agent_step::AgentStep).priority(80).ramdisk(RamdiskRole::AgentStep),
    deploy_row("deploy.prepare_instance_boot", 60, RamdiskRole::AgentCommands, &deploy::FinishDisk),
    deploy_row("deploy.tear_down_agent", 40, RamdiskRole::ShutDown, &deploy::TearDownAgent),
    deploy_row("deploy.boot_instance", 20, RamdiskRole::Unused, &power::BootInstance),
    row("deploy.deploy", RAMDISK, &[Deploy], &deploy::BootLive).priority(100).ramdisk(RamdiskRole::Replace),
    row("deploy.boot_agent", CUSTOM_AGENT, &[Clean], &deploy::BootRamdisk).ramdisk(RamdiskRole::Boot),

    row("bios.apply_configuration", REDFISH, ANY_FLOW, &ChangeBios::Apply).not_abortable(),
    row("bios.factory_reset", REDFISH, ANY_FLOW, &ChangeBios::FactoryReset).not_abortable(),
    row("management.configure_intel_speedselect", IPMITOOL, &[Deploy], &speed_select::SpeedSelect),
    row("management.clear_event_log", REDFISH, &[Clean], &clear_log::ClearLog).long_limit().only_on_request(),
    row("management.clear_event_log", IPMITOOL, &[Clean], &clear_log::ClearLog).long_limit().only_on_request(),
    row("management.set_bmc_clock", REDFISH, &[Clean], &set_clock::SetClock).long_limit().not_abortable(),

    // Firmware updates are not allowed in a deployment: Nova switches the machine off as soon as a
    // deployment fails, and at that moment the BMC may still be writing firmware.
    job_row("firmware.update", &[Clean, Service], &firmware::UpdateFirmware),
    job_row("management.update_firmware", &[Clean, Service], &firmware::UpdateFirmware),
    job_row("raid.apply_configuration", &[Deploy, Service], &raid::ConfigureRaid),
    job_row("raid.create_configuration", &[Clean], &raid::ConfigureRaid),
    job_row("raid.delete_configuration", ANY_FLOW, &raid::ConfigureRaid),
    job_row("raid.clear_foreign_configuration", &[Clean, Service], &clear_foreign::ClearForeign),
    job_row("management.reset_secure_boot_keys_to_default", &[Clean, Deploy], &FixedJobs(&[Job::ResetKeys])),
    job_row("management.clear_secure_boot_keys", &[Clean, Deploy], &FixedJobs(&[Job::ClearKeys])),
    job_row("management.reset_idrac", &[Clean], &FixedJobs(&[Job::RestartBmc])),
    job_row("management.clear_job_queue", &[Clean], &FixedJobs(&[Job::ClearJobQueue])),
    job_row("management.known_good_state", &[Clean], &FixedJobs(&[Job::RestartBmc, Job::ClearJobQueue])),

    row("deploy.deploy", FAKE, &[Deploy], &fake::Instant).priority(100),
    row("vendor.log_passthrough", FAKE, &[Clean], &fake::Instant).priority(1),
    row("vendor.trigger_servicewait", FAKE, &[Service], &fake::AwaitCallback),
    row("bios.apply_configuration", FAKE, ANY_FLOW, &fake::Instant),
    row("bios.factory_reset", FAKE, ANY_FLOW, &fake::Instant),
    row("bios.cache_bios_settings", FAKE, ANY_FLOW, &fake::Instant),
    row("firmware.update", FAKE, &[Clean, Service], &fake::Instant),
    row("raid.create_configuration", FAKE, ANY_FLOW, &fake::Instant),
    row("raid.delete_configuration", FAKE, ANY_FLOW, &fake::Instant),
];

/// The steps that every node has, regardless of the interface that the request names.
static BUILT_IN: &[StepDefinition] = &[
    built_in_row("power_on", &power::Switch(On)),
    built_in_row("power_off", &power::Switch(Off)),
    built_in_row("reboot", &power::Switch(Reboot)),
    built_in_row("hold", &pause::Hold),
    built_in_row("wait", &pause::Wait),
];

/// The steps that accept `execute_on_child_nodes`.
static FOR_CHILDREN: &[StepDefinition] = &[
    built_in_row("power_on", &power::SwitchChildren(On)),
    built_in_row("power_off", &power::SwitchChildren(Off)),
    built_in_row("reboot", &power::SwitchChildren(Reboot)),
];

/// The one definition that is used for all steps that only the deploy agent defines.
static AGENT_DEFINED: StepDefinition =
    built_in_row("", &agent_step::AgentStep).ramdisk(RamdiskRole::AgentStep);

/// One row of the catalog.
pub(in crate::work) struct StepDefinition {
    /// `interface.step`, or only the step's own name for a built-in step.
    name: &'static str,
    /// The implementation of the interface that has this step, such as `redfish`.
    implementation: &'static str,
    pub(super) flows: &'static [Flow],
    /// The priority in automated cleaning and in deployment. A step with priority 0 runs only on
    /// request.
    pub(super) priority: u64,
    pub(super) abortable: bool,
    /// Whether work with this step gets the long time limit. The step enforces its own timeouts.
    pub(super) has_long_limit: bool,
    /// If set, automated cleaning does not run this step, but the deploy agent's step of the same
    /// name.
    ///
    /// For example, the agent offers `raid.delete_configuration` to delete software RAID. Most
    /// Redfish nodes have the RAID interface `redfish` by default, which has a step of that name
    /// too. Without this flag, automated cleaning would run the Redfish step and delete the
    /// hardware RAID.
    only_on_request: bool,
    pub(in crate::work) ramdisk: RamdiskRole,
    pub(in crate::work) step: &'static dyn AnyStep,
}

const fn row(
    name: &'static str,
    implementation: &'static str,
    flows: &'static [Flow],
    step: &'static dyn AnyStep,
) -> StepDefinition {
    StepDefinition {
        name,
        implementation,
        flows,
        priority: 0,
        abortable: true,
        has_long_limit: false,
        only_on_request: false,
        ramdisk: RamdiskRole::Unused,
        step,
    }
}

const fn built_in_row(name: &'static str, step: &'static dyn AnyStep) -> StepDefinition {
    row(name, "", ANY_FLOW, step)
}

/// Defines a step of the deploy interface `custom-agent`. As in Ironic, `direct` and `bootc` have
/// these steps too.
const fn deploy_row(
    name: &'static str,
    priority: u64,
    role: RamdiskRole,
    step: &'static dyn AnyStep,
) -> StepDefinition {
    let row = row(name, CUSTOM_AGENT, &[Deploy], step);
    row.priority(priority).ramdisk(role)
}

/// Defines a step that runs jobs on a Redfish BMC.
const fn job_row(
    name: &'static str,
    flows: &'static [Flow],
    step: &'static dyn AnyStep,
) -> StepDefinition {
    let row = row(name, REDFISH, flows, step);
    row.long_limit().not_abortable().only_on_request()
}

impl StepDefinition {
    const fn priority(self, priority: u64) -> Self {
        Self { priority, ..self }
    }

    const fn long_limit(self) -> Self {
        Self {
            has_long_limit: true,
            ..self
        }
    }

    const fn ramdisk(self, ramdisk: RamdiskRole) -> Self {
        Self { ramdisk, ..self }
    }

    const fn not_abortable(mut self) -> Self {
        self.abortable = false;
        self
    }

    const fn only_on_request(mut self) -> Self {
        self.only_on_request = true;
        self
    }

    /// Splits the name into the values of the keys `interface` and `step` in Ironic's JSON form of
    /// a step.
    pub(super) fn name_parts(&self) -> (&'static str, &'static str) {
        self.name.split_once('.').unwrap_or(("", self.name))
    }

    /// Whether the node uses the implementation that has this step.
    pub(super) fn is_offered_by(&self, node: &NodeRecord) -> bool {
        let used = interface_of(node, self.name_parts().0);
        used == self.implementation
            || self.implementation == CUSTOM_AGENT && matches!(used, DIRECT | BOOTC)
    }
}

/// Lists each step's name and implementation, once for each flow that allows the step.
pub fn all_steps() -> impl Iterator<Item = (String, &'static str, Flow)> {
    ALL.iter().flat_map(|row| {
        let flows = row.flows.iter();
        flows.map(|flow| (row.name.to_owned(), row.implementation, *flow))
    })
}

/// Returns all rows that have the name of this step, whichever implementation they belong to.
pub(super) fn rows_named(step: &Value) -> impl Iterator<Item = &'static StepDefinition> {
    let parts = (string_field(step, "interface"), string_field(step, "step"));
    ALL.iter().filter(move |row| row.name_parts() == parts)
}

/// Returns the JSON keys under which steps save their progress.
pub(super) fn progress_keys() -> impl Iterator<Item = &'static str> {
    ALL.iter().filter_map(|row| row.step.progress_key())
}

fn built_in(step: &Value) -> Option<&'static StepDefinition> {
    let rows = if is_for_children(step) {
        FOR_CHILDREN
    } else {
        BUILT_IN
    };
    let name = string_field(step, "step");
    rows.iter().find(|row| row.name == name)
}

/// Returns the definition that runs a step on this node; `None` if the node has no such step.
pub(in crate::work) fn resolve(
    node: &NodeRecord,
    flow: Flow,
    step: &Value,
) -> Option<&'static StepDefinition> {
    let built_in = built_in(step);
    if built_in.is_some() || is_for_children(step) {
        return built_in;
    }
    let is_automated = Flow::of(node.provision_state) == Some(Clean) && !is_manual(node);
    let row = rows_named(step).find(|row| row.is_offered_by(node));
    let row = row.filter(|row| {
        let is_left_out = is_automated && row.only_on_request;
        !is_left_out && !baton_model::disks::keys::is_added(step)
    });
    match row.filter(|row| !row.step.is_left_to_agent(node, step)) {
        Some(row) => row.flows.contains(&flow).then_some(row),
        // Assume that the deploy agent has this step. That can be checked only after the agent has
        // listed its steps.
        None => (uses_agent(node) && !string_field(step, "interface").is_empty())
            .then_some(&AGENT_DEFINED),
    }
}

/// Whether the step is not in the catalog, and is defined only by the deploy agent.
pub(super) fn is_agent_defined(node: &NodeRecord, flow: Flow, step: &Value) -> bool {
    resolve(node, flow, step).is_some_and(|row| std::ptr::eq(row, &AGENT_DEFINED))
}

/// Returns the `Slot` (kind of hardware interface) that the `interface` of a step names, if that
/// kind of interface can have steps.
fn slot_named(kind: &str) -> Option<Slot> {
    use Slot::{Bios, Deploy, Firmware, Management, Power, Raid, Vendor};
    let slots = [Bios, Deploy, Firmware, Management, Power, Raid, Vendor];
    slots.into_iter().find(|slot| slot.as_str() == kind)
}

/// Returns the implementation that the node uses for an interface.
pub(super) fn interface_of<'a>(node: &'a NodeRecord, kind: &str) -> &'a str {
    match slot_named(kind) {
        // A boot from a volume writes to no local disk, so it uses the steps of the deploy
        // interface `ramdisk`.
        Some(Slot::Deploy) if boots_from_volume(node) => RAMDISK,
        // If the image turns out to be a container, `AgentStep` replaces `write_image`.
        Some(Slot::Deploy) if node.interfaces.deploy == DeployInterface::Autodetect => DIRECT,
        Some(slot) => slot.implementation(&node.interfaces),
        None => "",
    }
}

/// Whether the node's deploy interface uses the deploy agent. `ramdisk` uses it only for cleaning
/// and service.
pub(in crate::work) fn uses_agent(node: &NodeRecord) -> bool {
    let used = interface_of(node, "deploy");
    matches!(used, DIRECT | BOOTC | CUSTOM_AGENT | RAMDISK)
}

/// Returns the injected error if the fake interface that has this step is configured to fail.
pub(in crate::work) fn fake_failure(node: &NodeRecord, step: &Value) -> Option<String> {
    let slot = slot_named(string_field(step, "interface"))?;
    hardware::fake::failure(node, slot, &name(step)).filter(|_| built_in(step).is_none())
}

/// Refuses a Redfish step for a node whose BMC is reached over another protocol.
fn require_redfish(request: StepRequest<'_>) -> Result<(), String> {
    if PowerDriver::of(request.node) == PowerDriver::Redfish {
        return Ok(());
    }
    Err("needs the power interface redfish, which reaches the same BMC.".to_owned())
}

/// Refuses a step whose BMC job may need a restart, if the machine must not be switched off.
fn require_power_off(request: StepRequest<'_>) -> Result<(), String> {
    if !request.node.disable_power_off {
        return Ok(());
    }
    Err("may have to switch the machine off, and disable_power_off is set.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_names_an_interface_of_its_slot() {
        for row in ALL {
            let slot = slot_named(row.name_parts().0).expect(row.name);
            let known = hardware::known_interface(slot, row.implementation);
            assert!(known.is_some(), "{} of {}", row.name, row.implementation);
        }
    }
}
