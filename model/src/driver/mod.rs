//! What a node's `driver_info` means: parsed once, checked with Ironic's texts, never touching the network.

pub mod console;
pub mod ipmi;
pub mod python;
pub mod redfish;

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
        let host = match self {
            Self::Ipmi(ipmi) => ipmi.address.to_string(),
            Self::Redfish(redfish) => {
                let host = redfish.origin.split("://").nth(1)?;
                let six = host.strip_prefix('[').and_then(|six| six.split(']').next());
                six.or_else(|| host.split(':').next())?.to_owned()
            }
            Self::Fake => return None,
        };
        host.parse().ok()
    }
}

/// Each password of a `driver_info`, with the keys that say where it is sent, or what is run with it.
pub const PASSWORDS: [(&str, &[&str]); 3] = [
    (
        "redfish_vnc_password",
        &["redfish_address", "redfish_vnc_port"],
    ),
    ("ipmi_password", &["ipmi_address", "ipmi_port"]),
    (
        "redfish_password",
        &["redfish_address", "redfish_ssh_port", "redfish_ssh_command"],
    ),
];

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
