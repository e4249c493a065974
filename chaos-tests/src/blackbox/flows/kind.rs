//! The kinds of provisioning operation ("flow") that the tests run, with the provision states in
//! which each can start and end.

/// The kind of a provisioning flow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::blackbox) enum Kind {
    Manage,
    Provide,
    Inspect,
    Clean,
    Firmware,
    Raid,
    Bios,
    Adopt,
    Deploy,
    Rebuild,
    Undeploy,
    Service,
    ServiceFirmware,
    /// The verb `abort` in the state `service failed`. It makes the machine boot its instance
    /// again.
    LeaveService,
    Rescue,
    Unrescue,
}

use Kind::{
    Adopt, Bios, Clean, Deploy, Firmware, Inspect, LeaveService, Manage, Provide, Raid, Rebuild,
    Rescue, Service, ServiceFirmware, Undeploy, Unrescue,
};

impl Kind {
    /// Returns the flows that an operator chooses from in this state.
    pub(super) fn from_state(state: &str) -> &'static [Self] {
        match state {
            // `Provide` and `Deploy` are listed twice to be chosen more often. They lead to a
            // deployed instance, which most other flows need.
            "manageable" => &[
                Provide, Provide, Inspect, Clean, Firmware, Raid, Bios, Adopt,
            ],
            "available" => &[Deploy, Deploy, Manage],
            "active" => &[Rebuild, Undeploy, Service, ServiceFirmware, Rescue],
            "rescue" | "rescue failed" | "unrescue failed" => &[Unrescue, Undeploy],
            "service failed" => &[LeaveService, Service, Undeploy],
            "deploy failed" | "error" => &[Rebuild, Undeploy],
            "clean failed" | "inspect failed" | "adopt failed" => &[Manage],
            _ => &[],
        }
    }

    /// Returns the flow's name in reports, its `target` in the request, and the state that it leads
    /// to.
    const fn row(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Manage => ("manage", "manage", "manageable"),
            Provide => ("provide", "provide", "available"),
            Inspect => ("inspection", "inspect", "manageable"),
            Clean => ("manual cleaning", "clean", "manageable"),
            Firmware => ("firmware", "clean", "manageable"),
            Raid => ("RAID", "clean", "manageable"),
            Bios => ("BIOS", "clean", "manageable"),
            Adopt => ("adoption", "adopt", "active"),
            Deploy => ("deployment", "active", "active"),
            Rebuild => ("rebuild", "rebuild", "active"),
            Undeploy => ("undeployment", "deleted", "available"),
            Service => ("service", "service", "active"),
            ServiceFirmware => ("firmware in service", "service", "active"),
            LeaveService => ("abort of a failed service", "abort", "active"),
            Rescue => ("rescue", "rescue", "rescue"),
            Unrescue => ("unrescue", "unrescue", "active"),
        }
    }

    pub(in crate::blackbox) const fn name(self) -> &'static str {
        self.row().0
    }

    pub(super) const fn verb(self) -> &'static str {
        self.row().1
    }

    pub(in crate::blackbox) const fn target(self) -> &'static str {
        self.row().2
    }

    /// Whether the flow consists of firmware or RAID jobs, which the BMC runs.
    pub(super) const fn has_jobs(self) -> bool {
        matches!(self, Firmware | Raid | ServiceFirmware)
    }

    pub(super) const fn needs_redfish(self) -> bool {
        self.has_jobs() || matches!(self, Bios)
    }

    pub(in crate::blackbox) const fn writes_image(self) -> bool {
        matches!(self, Deploy | Rebuild)
    }
}
