//! The fake deploy agent. baton's provisioning code calls it through `ProvisionCall`.
//!
//! Like ironic-python-agent, the agent remembers only the steps that it has run since the machine
//! booted. It accepts only commands that carry its token, and stops responding after a rescue or a
//! lockdown.

use super::{Event, Machine, System};
use baton_model::env::Mono;
use baton_model::json::Json;
use baton_model::machine::{
    AgentCall, AgentSteps, CallResponse, Flow, Inventory, ProvisionCall, ProvisionError,
};
use baton_model::node::ramdisk::{Heartbeat, Ramdisk};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::name_of;
use serde_json::json;

/// The step that erases the data of a tenant.
pub const ERASE_STEP: &str = "deploy.erase_devices";

/// The step that takes software RAID apart. Without it, [`ERASE_STEP`] skips the RAID's disks.
pub const DELETE_RAID_STEP: &str = "raid.delete_configuration";

/// The steps that install an operating system.
pub const INSTALL_STEPS: [&str; 3] = [
    "deploy.write_image",
    "deploy.execute_bootc_install",
    "deploy.install_coreos",
];

/// For each step of the agent: its name, its priority in cleaning, and whether it can be aborted.
const STEPS: [(&str, u32, bool); 8] = [
    ("erase_devices_metadata", 99, true),
    ("erase_devices", 10, true),
    ("write_image", 0, true),
    ("execute_bootc_install", 0, true),
    ("install_coreos", 0, true),
    ("burnin_cpu", 0, true),
    ("flash_controller", 0, false),
    ("delete_configuration", 0, true),
];

#[derive(Clone, Debug)]
pub(super) struct Agent {
    token: Box<str>,
    next_heartbeat: Mono,
    is_serving: bool,
    /// Whether each finished step succeeded, in the order in which the steps ran.
    ended: Vec<bool>,
    /// The step that runs, and when it ends.
    running: Option<(String, Mono)>,
}

impl Agent {
    pub(super) fn new(token: &str, now: Mono) -> Self {
        Self {
            token: token.into(),
            next_heartbeat: now,
            is_serving: true,
            ended: Vec::new(),
            running: None,
        }
    }

    pub(super) fn next_event(&self) -> Option<Mono> {
        let step = self.running.as_ref().map(|(_, end)| *end);
        let heartbeat = self.is_serving.then_some(self.next_heartbeat);
        step.into_iter().chain(heartbeat).min()
    }

    fn run(&mut self, number: u32, step: &Json, end: Mono) -> Result<CallResponse, ProvisionError> {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        match self.ended.get(number) {
            Some(true) if name_of(step) == ERASE_STEP => Ok(CallResponse::Erased(Box::default())),
            Some(true) => Ok(CallResponse::Done),
            Some(false) => Err(ProvisionError::permanent("the disk is broken")),
            None if number > self.ended.len() => {
                Err(ProvisionError::permanent("the agent was restarted"))
            }
            None => {
                self.running.get_or_insert((name_of(step), end));
                Ok(CallResponse::Running("the deploy agent to finish".into()))
            }
        }
    }
}

fn steps(flow: Flow) -> AgentSteps {
    let describe = |(name, priority, abortable): (&str, u32, bool)| {
        let priority = if flow == Flow::Clean { priority } else { 0 };
        let interface = if DELETE_RAID_STEP.ends_with(name) {
            "raid"
        } else {
            "deploy"
        };
        let step = json!({"interface": interface, "step": name, "priority": priority, "abortable": abortable});
        step.as_object().map_or(Json::EMPTY, Json::from_map)
    };
    AgentSteps {
        steps: STEPS.map(describe).into(),
        version: Json::EMPTY,
        port: None,
        network: baton_model::nic::cards::FromFile::default(),
        boot_mode: None,
        of_cleaning: (flow == Flow::Deploy).then(|| Box::new(steps(Flow::Clean))),
        remote_disks: None,
        inventory: baton_model::disks::DiskInventory::default(),
        has_own_raid_steps: false,
    }
}

impl Machine {
    /// Carries out a conductor's provisioning call. `node` is that conductor's copy of the node
    /// record.
    ///
    /// # Errors
    /// The agent cannot be reached, or refuses the call.
    pub fn provision(
        &mut self,
        node: &NodeRecord,
        call: &ProvisionCall,
    ) -> Result<CallResponse, ProvisionError> {
        match call {
            ProvisionCall::Connect(network) => self.connections.connect(node, *network),
            ProvisionCall::PrepareFirmware(_) => {
                return Ok(CallResponse::FirmwareFile(Default::default()));
            }
            ProvisionCall::PrepareImage
            | ProvisionCall::PrepareLive { .. }
            | ProvisionCall::PrepareMedium(_)
            | ProvisionCall::PrepareRamdisk
            | ProvisionCall::FindVif(_)
            | ProvisionCall::CallWeb(_) => {}
            ProvisionCall::Agent(call) => return self.call_agent(node, call),
        }
        Ok(CallResponse::Done)
    }

    fn call_agent(
        &mut self,
        node: &NodeRecord,
        call: &AgentCall,
    ) -> Result<CallResponse, ProvisionError> {
        let step_ends = self.now + self.durations.step;
        match call {
            AgentCall::ListSteps(flow) => {
                return self.agent(node).map(|_| CallResponse::Steps(steps(*flow)));
            }
            AgentCall::RunStep { step, .. }
                if name_of(step) == "deploy.write_image"
                    && node.instance_info.summary().text().contains("oci://") =>
            {
                return self.agent(node).map(|_| CallResponse::Container);
            }
            AgentCall::RunStep { number, step, .. } => {
                return self.agent(node)?.run(*number, step, step_ends);
            }
            AgentCall::ReadInventory => {
                return self.agent(node).map(|_| inventory());
            }
            AgentCall::FinishDisk | AgentCall::LoadKernel => {
                return self.agent(node).map(|_| CallResponse::Done);
            }
            AgentCall::StartKernel => return Ok(self.jump(node)),
            AgentCall::Rescue => self.agent(node)?.is_serving = false,
            AgentCall::LockDown => {
                if let Ok(agent) = self.agent(node) {
                    agent.is_serving = false;
                }
            }
        }
        Ok(CallResponse::Done)
    }

    /// Starts the system on the disk by kexec, if the agent still runs.
    fn jump(&mut self, node: &NodeRecord) -> CallResponse {
        if self.agent(node).is_err() {
            return CallResponse::MayHaveJumped;
        }
        (self.agent, self.system) = (None, System::Disk);
        self.record(Event::Kexec);
        CallResponse::Done
    }

    /// Makes the agent's next heartbeat due now.
    pub const fn hasten_heartbeat(&mut self) {
        if let Some(agent) = &mut self.agent {
            agent.next_heartbeat = self.now;
        }
    }

    /// Whether an agent runs in the machine and responds to requests.
    #[must_use]
    pub fn agent_serves(&self) -> bool {
        self.agent.as_ref().is_some_and(|agent| agent.is_serving)
    }

    fn agent(&mut self, node: &NodeRecord) -> Result<&mut Agent, ProvisionError> {
        let agent = self.agent.as_mut().filter(|agent| agent.is_serving);
        let gone = |text, is_final| ProvisionError {
            is_agent_gone: true,
            ..ProvisionError::new(text, is_final)
        };
        let agent = agent.ok_or_else(|| gone("the agent is unreachable", false))?;
        match Ramdisk::of(node) {
            Some(ramdisk) if *ramdisk.token() == *agent.token => Ok(agent),
            _ => Err(gone("the agent has refused the token", true)),
        }
    }

    pub(super) fn advance_agent(&mut self) -> Option<Heartbeat> {
        let (now, agent) = (self.now, self.agent.as_mut()?);
        if let Some((name, _)) = agent.running.take_if(|(_, end)| *end <= now) {
            let fails = self.failing_step.take_if(|step| *step == name).is_some();
            agent.ended.push(!fails);
            agent.next_heartbeat = now;
            if !fails {
                self.journal.push((now, Event::Step(name)));
            }
        }
        if !agent.is_serving || now < agent.next_heartbeat {
            return None;
        }
        agent.next_heartbeat = now + self.durations.heartbeat;
        Some(Heartbeat {
            token: agent.token.clone(),
            url: "https://192.0.2.200:9999".into(),
            version: "13.0.0".into(),
            certificate: None,
        })
    }
}

pub(super) fn inventory() -> CallResponse {
    CallResponse::Inventory(Box::new(Inventory {
        memory_mb: Some(4096),
        cpu_arch: Some("x86_64".into()),
        ..Inventory::default()
    }))
}
