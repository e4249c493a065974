//! Calls that do not go to the BMC: to the deploy agent, switches, Neutron, Cinder and web servers.

use super::agent::AgentCall;
use super::job::FirmwareSource;
use crate::level::Since;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// An operation inside a machine, or on its behalf. The calls are idempotent: repeating one does
/// not start it again, but returns its progress. A conductor that takes over the node can therefore
/// continue where the previous one stopped.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum ProvisionCall {
    /// Send a request to the deploy agent.
    Agent(AgentCall),
    /// Make the instance's image ready for the deployment, before anything is done to the machine.
    PrepareImage,
    /// Fetch the files that `instance_info` names for a live instance, or only check that they
    /// exist if conductors are not going to serve them.
    PrepareLive {
        /// Whether conductors are going to serve the files.
        is_served: bool,
    },
    /// Fetch the files of the running live instance, unless another conductor serves them at this
    /// base URL.
    PrepareMedium(Option<Box<str>>),
    /// Fetch the files with the deploy agent, before the machine is stopped to boot them.
    PrepareRamdisk,
    /// Connect the machine to other networks, and to the volumes of its instance.
    Connect(Network),
    /// Return the physical networks in which this VIF can be used, if the tenant may use it.
    /// Changes nothing.
    FindVif(Box<(Box<str>, Tenant)>),
    /// Fetch and check firmware, so that the BMC can get it from this conductor.
    PrepareFirmware(FirmwareSource),
    /// Send the request of an inspection rule. Unlike the other calls, this one is not idempotent.
    CallWeb(Box<WebCall>),
}

impl ProvisionCall {
    /// Returns the name of the operation, for errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::Agent(call) => call.operation(),
            Self::PrepareImage | Self::PrepareLive { .. } | Self::PrepareMedium(_) => {
                "prepare image"
            }
            Self::PrepareRamdisk => "prepare ramdisk",
            Self::Connect(_) => "connect to networks",
            Self::FindVif(_) => "look up a VIF",
            Self::PrepareFirmware(_) => "fetch and check firmware",
            Self::CallWeb(_) => "api-call of an inspection rule",
        }
    }
}

/// The enum variant index with which `FindVif` is encoded. It must match the index in released
/// versions of baton. `FindVif` is the only `ProvisionCall` that is sent between conductors.
const FIND_VIF: u32 = 7;

impl Serialize for ProvisionCall {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::FindVif(query) => Since::<2>::variant(&(FIND_VIF, query), serializer),
            _ => Err(ser::Error::custom("only a node's owner makes this call")),
        }
    }
}

impl<'de> Deserialize<'de> for ProvisionCall {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Deserialize::deserialize(deserializer)? {
            (FIND_VIF, query) => Ok(Self::FindVif(query)),
            _ => Err(de::Error::custom("only a node's owner makes this call")),
        }
    }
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
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Network {
    /// The network in which the deploy agent runs during the node's current operation, such as the
    /// cleaning network.
    Ramdisk,
    /// The networks of the instance.
    Instance,
    /// No network.
    Nothing,
}

/// The error of a [`ProvisionCall`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ProvisionError {
    /// For `last_error`.
    pub text: Box<str>,
    /// Whether a retry would fail the same way.
    pub is_final: bool,
    /// Whether the deploy agent of this boot is not at its address.
    pub is_agent_gone: bool,
}

impl ProvisionError {
    /// Creates a failure of anything but a vanished agent.
    pub fn new(text: impl Into<Box<str>>, is_final: bool) -> Self {
        Self {
            text: text.into(),
            is_final,
            is_agent_gone: false,
        }
    }

    /// Creates a transient failure: a retry may succeed.
    pub fn transient(text: impl Into<Box<str>>) -> Self {
        Self::new(text, false)
    }

    /// Creates a permanent failure: a retry would fail the same way.
    pub fn permanent(text: impl Into<Box<str>>) -> Self {
        Self::new(text, true)
    }
}

/// The projects whose images, ports or volumes baton may use for a request; empty means all
/// projects. The restriction is needed because baton's own service credentials give access to all
/// projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tenant(pub Vec<Box<str>>);

impl Tenant {
    /// Returns a tenant that may use only public resources. An empty list would allow all projects,
    /// so the list has one empty id, which matches no project.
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
