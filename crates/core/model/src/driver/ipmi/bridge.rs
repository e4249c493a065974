//! The route to a machine's controller behind a BMC (IPMI 2.0 §6.13). A value that could address
//! another machine is refused.

use super::shown;
use crate::driver::{DriverInfoError, python};
use serde_json::{Map, Value};
use std::fmt;

/// The BMC itself, on its primary bus.
const BMC: Hop = Hop {
    channel: 0,
    address: 0x20,
};

/// A controller, addressed on a bus of the previous controller in the route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Hop {
    /// The bus, 0 to 15.
    pub channel: u8,
    /// The controller's address on that bus.
    pub address: u8,
}

/// The route of bridged requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bridge {
    /// The address that responses are sent to.
    pub local: u8,
    /// The controller in between, with dual bridging.
    pub transit: Option<Hop>,
    /// The controller of the machine.
    pub target: Hop,
}

impl Bridge {
    /// Parses the bridging keys of `driver_info`. Returns `None` if the route leads to the BMC
    /// itself. A node with such a route is then recognised as the same machine as a node without
    /// bridging.
    pub(super) fn parse(
        info: &Map<String, Value>,
        is_dual: bool,
    ) -> Result<Option<Self>, DriverInfoError> {
        let read = |key: &str, expected: &str, fits: fn(&u8) -> bool| {
            let value = info.get(key).unwrap_or(&Value::Null);
            byte(value).filter(fits).ok_or_else(|| {
                DriverInfoError::Invalid(format!("{key} \"{}\" is not {expected}.", shown(value)))
            })
        };
        let hop = |name: &str| -> Result<Hop, DriverInfoError> {
            let (channel, address) = (
                format!("ipmi_{name}_channel"),
                format!("ipmi_{name}_address"),
            );
            Ok(Hop {
                channel: read(&channel, "a channel from 0 to 15", |n| *n <= 15)?,
                // 0 is the broadcast address, and the lowest bit is not part of a bus address.
                address: read(&address, "an even address from 0x02 to 0xfe", |n| {
                    *n != 0 && n.is_multiple_of(2)
                })?,
            })
        };
        let local = if info
            .get("ipmi_local_address")
            .is_some_and(python::is_truthy)
        {
            read("ipmi_local_address", "an address from 0x01 to 0xff", |n| {
                *n != 0
            })?
        } else {
            BMC.address
        };
        let own = Hop {
            address: local,
            ..BMC
        };
        let target = hop("target")?;
        let transit = is_dual
            .then(|| hop("transit"))
            .transpose()?
            .filter(|hop| *hop != own);
        Ok((transit.is_some() || target != own).then_some(Self {
            local,
            transit,
            target,
        }))
    }

    /// The controllers that a request passes after the BMC, the target last.
    pub fn hops(self) -> impl DoubleEndedIterator<Item = Hop> {
        self.transit.into_iter().chain([self.target])
    }
}

impl fmt::Display for Bridge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |hop: Hop| format!("{:#04x} on channel {}", hop.address, hop.channel);
        let names: Vec<String> = self.hops().rev().map(name).collect();
        write!(f, "controller {}", names.join(" behind "))
    }
}

/// A number as `ipmitool` reads it: a leading 0 makes it octal.
fn byte(value: &Value) -> Option<u8> {
    let text = python::display(value).trim().to_ascii_lowercase();
    let (digits, radix) = match text.strip_prefix("0x") {
        Some(digits) => (digits, 16),
        None if text.starts_with('0') => (text.as_str(), 8),
        None => (text.as_str(), 10),
    };
    u8::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with('+'))
}
