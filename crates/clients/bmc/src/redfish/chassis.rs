//! Decides which chassis belong to the managed system, and so have its sensors. Source: DSP2046,
//! `Links` of Chassis and ComputerSystem.
//!
//! The links of a system are often incomplete: an NVIDIA GB200 names only the chassis of its BMC,
//! and a Cisco S3260 only the enclosure. So all chassis of the BMC are checked for a link back to
//! the system. A BMC can manage several machines, so a chassis without any link is not read.

use super::decode::{self, last_segment};
use super::resource::links;
use crate::vendor::Extensions;
use baton_model::machine::SensorSource;
use hyper::Uri;
use serde_json::Value;

/// Maximum members of the BMC's chassis collection that are checked, at one request each. An NVIDIA
/// DGX H100 lists 47.
const LISTED_MAX: usize = 128;

/// The systems that a chassis names in `Links.ComputerSystems`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owners {
    /// No system.
    Unknown,
    /// Only the managed system, or baseboards that are a part of it.
    Own,
    /// The managed system and another one, as the enclosure of several machines does.
    Shared,
    /// Only other systems.
    Other,
}

impl Owners {
    /// `system` is the path of the managed system. Only ids are compared, because BMCs and
    /// operators spell the rest of a path in different ways.
    pub(super) fn of(chassis: &Value, system: &str) -> Self {
        let is_own = |named: &Uri| {
            let mut own = Extensions::all(|oem| &oem.baseboards);
            let id = last_segment(named.path());
            id.eq_ignore_ascii_case(last_segment(system)) || own.any(|known| id == known)
        };
        let named = links(chassis, "/Links/ComputerSystems");
        match (named.iter().any(is_own), named.iter().all(is_own)) {
            (false, true) => Self::Unknown,
            (true, true) => Self::Own,
            (true, false) => Self::Shared,
            (false, false) => Self::Other,
        }
    }

    /// Whether the sensors of a chassis that the system does not name are those of the system.
    pub(super) const fn include_system(self, is_contained: bool) -> bool {
        match self {
            Self::Own | Self::Shared => true,
            Self::Unknown => is_contained,
            Self::Other => false,
        }
    }
}

fn candidate(path: &Uri, is_contained: bool) -> SensorSource {
    SensorSource::Chassis {
        path: path.to_string().into(),
        is_contained,
    }
}

/// Returns the members of the BMC's chassis collection.
pub(super) fn listed(members: &[Uri]) -> Vec<SensorSource> {
    let members = members.iter().take(LISTED_MAX);
    members.map(|path| candidate(path, false)).collect()
}

/// Returns the chassis within `chassis` that can have further sensors of `system`.
///
/// A BMC with the newer resources (`ThermalSubsystem`, `Sensors`) shows each circuit board as a
/// chassis with its own sensors. `Thermal` already has those of the boards. The content of a shared
/// enclosure can be another machine.
pub(super) fn contained(chassis: &Value, system: &str) -> Vec<SensorSource> {
    let is_shared = matches!(Owners::of(chassis, system), Owners::Shared | Owners::Other);
    if is_shared || decode::link_at(chassis, "/Thermal").is_some() {
        return Vec::new();
    }
    let boards = links(chassis, "/Links/Contains");
    boards.iter().map(|path| candidate(path, true)).collect()
}
