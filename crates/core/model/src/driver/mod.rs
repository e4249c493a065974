//! Parses and validates a node's `driver_info`, with Ironic's error messages and without network
//! access.

pub mod console;
pub mod ipmi;
pub mod layout;
pub mod passwords;
pub mod python;
pub mod redfish;

use crate::machine::SystemUuid;
use crate::url::Url;
use std::net::IpAddr;
use std::sync::Arc;

/// How to reach the BMC of one node. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BmcTarget {
    /// IPMI over LAN.
    Ipmi(Arc<ipmi::IpmiTarget>),
    /// Redfish over HTTP.
    Redfish(Arc<redfish::RedfishTarget>),
    /// `fake-hardware`: no BMC at all.
    Fake,
}

impl BmcTarget {
    /// The address of the BMC, unless it has only a name.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        self.host()?.parse().ok()
    }

    /// Whether both use one protocol on different ports, as BMCs behind port forwarding do.
    #[must_use]
    pub fn has_other_port(&self, other: &Self) -> bool {
        let port = |origin| {
            let port = Url::split(origin).host_and_port().1;
            port.filter(|port| !["80", "443"].contains(port))
        };
        match (self, other) {
            (Self::Ipmi(one), Self::Ipmi(two)) => one.port != two.port,
            (Self::Redfish(one), Self::Redfish(two)) => port(&one.origin) != port(&two.origin),
            _ => false,
        }
    }

    /// The key in `driver_info` for the UUID of the machine. BMCs order its bytes differently in
    /// the two protocols.
    #[must_use]
    pub const fn system_uuid_key(&self) -> &'static str {
        match self {
            Self::Ipmi(_) => ipmi::SYSTEM_UUID_KEY,
            Self::Redfish(_) | Self::Fake => redfish::SYSTEM_UUID_KEY,
        }
    }

    /// The UUID that the machine must have, if one is stored.
    #[must_use]
    pub fn system_uuid(&self) -> Option<SystemUuid> {
        match self {
            Self::Ipmi(ipmi) => ipmi.system_uuid,
            Self::Redfish(redfish) => redfish.system_uuid,
            Self::Fake => None,
        }
    }

    /// The address or the name of the BMC.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::Ipmi(ipmi) => Some(&*ipmi.address),
            Self::Redfish(redfish) => Some(redfish.host_and_port().0),
            Self::Fake => None,
        }
    }
}

/// The description of the keys for the UUID of the machine.
const SYSTEM_UUID_HELP: &str = "UUID of the machine. If the BMC reports another one, it gets no command. \
     `baton enroll` sets it, and a change of the address removes it. Optional.";

fn parse_system_uuid(
    driver_info: &serde_json::Map<String, serde_json::Value>,
    key: &str,
) -> Option<SystemUuid> {
    SystemUuid::parse(driver_info.get(key)?.as_str()?)
}

/// Why a `driver_info` cannot be used. The text is Ironic's, to the letter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DriverInfoError {
    /// A required key is absent (Ironic's `MissingParameterValue`, HTTP 400).
    #[error("{0}")]
    Missing(String),
    /// A key has an unusable value (Ironic's `InvalidParameterValue`, HTTP 400).
    #[error("{0}")]
    Invalid(String),
    /// baton cannot do what the key asks for.
    #[error("{0}")]
    Unsupported(String),
}
