//! Requests to the deploy agent, the program in a ramdisk that works inside the machine.

use super::job::FirmwareSource;
use crate::json::Json;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A sequence of steps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Flow {
    /// Clean steps, manual or automated.
    Clean,
    /// Deploy steps.
    Deploy,
    /// Service steps.
    Service,
}

impl Flow {
    /// Every flow.
    pub const ALL: [Self; 3] = [Self::Clean, Self::Deploy, Self::Service];

    /// Returns the name used in field names, messages, and commands of the agent.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Deploy => "deploy",
            Self::Service => "service",
        }
    }
}

/// An operation inside a machine, or on its behalf. The calls are idempotent: repeating one does
/// not start it again, but returns its progress. A new owner can therefore continue where the
/// previous one stopped.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum AgentCall {
    /// Have the image of the instance ready, before the machine is touched.
    PrepareImage,
    /// Return the hardware inventory.
    ReadInventory,
    /// Let a user log in with the rescue password of the node. The agent ends then, and the ramdisk
    /// stays.
    Rescue,
    /// List the available steps.
    ListSteps(Flow),
    /// Carry out a step.
    RunStep {
        /// The flow that the step belongs to.
        flow: Flow,
        /// How many steps the agent has carried out since it was started, without this one.
        number: u32,
        /// The step, as it was listed.
        step: Json,
        /// [`AgentSteps::version`] of the list.
        version: Json,
    },
    /// Write what is in memory to the disks, and make the written disk bootable.
    FinishDisk,
    /// Connect the machine to other networks, and to the volumes of its instance.
    #[serde(serialize_with = "Since::<2>::variant")]
    Connect(Network),
    /// Return the physical networks in which this VIF can be used, if the tenant may use it.
    /// Changes nothing.
    #[serde(serialize_with = "Since::<2>::variant")]
    FindVif(Box<(Box<str>, Tenant)>),
    /// Fetch and check firmware, so that the BMC can get it from this conductor.
    #[serde(serialize_with = "Since::<2>::variant")]
    PrepareFirmware(FirmwareSource),
    /// Send the request of an inspection rule. Unlike the other calls, this one is not idempotent.
    #[serde(serialize_with = "Since::<2>::variant")]
    CallWeb(Box<WebCall>),
    /// End the API of the agent, in a machine that is not switched off before it enters the
    /// networks of its instance. An agent that is gone already is no error.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    LockDown,
}

/// A GET request that an inspection rule asks for. Its address and headers may be secret.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WebCall {
    /// The URL to request.
    pub url: Box<str>,
    /// Its headers.
    pub headers: BTreeMap<String, String>,
    /// The timeout for the response.
    pub timeout: Duration,
}

impl fmt::Debug for WebCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebCall").finish_non_exhaustive()
    }
}

/// The networks that a machine is connected to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Network {
    /// The network of the deploy agent for the node's current work.
    Ramdisk,
    /// The networks of the instance.
    Instance,
    /// No network.
    Nothing,
}

impl AgentCall {
    /// Returns the name of the operation, for errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::PrepareImage => "prepare image",
            Self::ReadInventory => "read inventory from the agent",
            Self::Rescue => "set the rescue password",
            Self::ListSteps(_) => "list steps of the agent",
            Self::RunStep { .. } => "run step in the agent",
            Self::FinishDisk => "make the disk bootable",
            Self::Connect(_) => "connect to networks",
            Self::FindVif(_) => "look up a VIF",
            Self::PrepareFirmware(_) => "fetch and check firmware",
            Self::LockDown => "lock the agent down",
            Self::CallWeb(_) => "api-call of an inspection rule",
        }
    }
}

/// The steps that the agent offers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AgentSteps {
    /// Each as the agent describes it: `interface`, `step`, `priority`, `abortable`, `argsinfo`.
    pub steps: Vec<Json>,
    /// The versions of the agent's hardware managers; sent back with each step.
    pub version: Json,
}

/// The error of an `AgentCall`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct AgentFailure {
    /// For `last_error`.
    pub text: Box<str>,
    /// Whether a retry would fail the same way.
    pub is_final: bool,
}

impl AgentFailure {
    /// Creates a transient failure: a retry may succeed.
    pub fn transient(text: impl Into<Box<str>>) -> Self {
        let (text, is_final) = (text.into(), false);
        Self { text, is_final }
    }

    /// Creates a permanent failure: a retry would fail the same way.
    pub fn permanent(text: impl Into<Box<str>>) -> Self {
        let (text, is_final) = (text.into(), true);
        Self { text, is_final }
    }
}

/// The projects whose images, ports or volumes baton may use for a request; empty means all
/// projects. baton's own login has access to all projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tenant(pub Vec<Box<str>>);

impl Tenant {
    /// Returns a tenant that may use only public resources: no project has an empty id.
    #[must_use]
    pub fn nobody() -> Self {
        Self(vec!["".into()])
    }

    /// Whether this tenant may use the resources of `project`.
    #[must_use]
    pub fn may_use(&self, project: Option<&str>) -> bool {
        let project = project.filter(|project| !project.is_empty());
        self.0.is_empty() || self.0.iter().any(|own| Some(&**own) == project)
    }
}
