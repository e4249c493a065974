//! Parses and validates a node's `driver_info`, with Ironic's error messages and without network
//! access.

pub mod console;
pub mod ipmi;
pub mod passwords;
pub mod python;
pub mod redfish;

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

    /// The address or the name of the BMC.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::Ipmi(ipmi) => Some(&*ipmi.address),
            Self::Redfish(redfish) => Some(Url::split(&redfish.origin).host_and_port().0),
            Self::Fake => None,
        }
    }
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
