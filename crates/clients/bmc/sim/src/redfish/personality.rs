//! A personality describes, as data, the vendor firmware that a simulated BMC imitates: names,
//! allowed values, limits, quirks and error messages. A new vendor needs a new `Personality`
//! constant.
//!
//! Each personality names a vendor file, which is baton's data about that vendor, in
//! `crates/clients/bmc/vendors`. The simulator takes the limits of BMC sessions from that file.

mod models;
mod raid;

pub(super) use raid::RaidModel;

pub use models::{AMI, CISCO, HUAWEI, IDRAC9_5, IDRAC10, ILO6, ILO7, INTEL, SUPERMICRO_UNLICENSED};

use super::quirks::{AccountIds, Accounts, EVENTS, EndedSessions, EventService, password_length};
use super::quirks::{MediaBoot, RedfishQuirks, STANDARD, UpdateStyle, VendorErrorResponse};

/// The properties and behaviour of one vendor's firmware.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Personality {
    /// The name of this personality in the simulator's configuration and in its HTTP control
    /// endpoint.
    pub name: &'static str,
    /// The name of the vendor file in `crates/clients/bmc/vendors`.
    pub file: &'static str,
    /// `Vendor` of the service root and `Manufacturer` of the system.
    pub vendor: &'static str,
    /// `Model` of the system.
    pub model: &'static str,
    /// Firmware version of the manager.
    pub firmware: &'static str,
    /// IANA enterprise number, the manufacturer id of IPMI's Get Device ID.
    pub iana: u32,
    /// Product id of IPMI's Get Device ID.
    pub product: u16,
    /// Id of the only system.
    pub system: &'static str,
    /// Id of the only manager.
    pub manager: &'static str,
    /// Id of the only chassis.
    pub chassis: &'static str,
    /// Allowed `ResetType`s.
    pub resets: &'static [&'static str],
    /// Whether ETags are weak (`W/"..."`).
    pub etag_weak: bool,
    /// The error for a `ComputerSystem.Reset` that requests the power state that the machine
    /// already has; `None` if such a request succeeds.
    pub already: Option<VendorErrorResponse>,
    /// The error for a `ComputerSystem.Reset` that needs a running machine while the machine is
    /// off.
    pub needs_power: VendorErrorResponse,
    /// The error for a login when all sessions are in use.
    pub session_full: VendorErrorResponse,
    /// The error for any request while the BMC is busy.
    pub busy: VendorErrorResponse,
    /// The deviations from the standard.
    pub quirks: RedfishQuirks,
}

impl Personality {
    /// Whether it imitates bmcweb, x86-power-control and phosphor-net-ipmid.
    pub(crate) fn is_openbmc(&self) -> bool {
        self.file == OPENBMC.file
    }

    /// Whether it responds with D5h to the IPMI power-off of a machine that is off (bmclib issue
    /// 382).
    pub(crate) fn refuses_second_power_off(&self) -> bool {
        self.file == IDRAC.file
    }

    /// Whether its BIOS obeys IPMI's boot flags only while boot option 4 says that it has not
    /// handled them (Ironic bug 2175821).
    pub(crate) fn needs_unhandled_boot_info(&self) -> bool {
        self.file == SUPERMICRO.file
    }

    /// Whether it reports `Off` until a start is complete.
    pub(crate) fn hides_start(&self) -> bool {
        self.name == ILO7.name
    }

    /// Whether it refuses cipher suite 3 as if it had no free session.
    pub(crate) fn refuses_suite_3_as_busy(&self) -> bool {
        self.name == INTEL.name
    }
}

/// Standard Redfish without quirks, as specified by DSP0266 and the Base message registry.
pub const GENERIC: Personality = Personality {
    name: "generic",
    file: "generic",
    vendor: "Baton",
    model: "Simulated Server",
    firmware: "1.0.0",
    iana: 0x00_f0_f0,
    product: 1,
    system: "1",
    manager: "1",
    chassis: "1",
    resets: &[
        "On",
        "ForceOff",
        "GracefulShutdown",
        "GracefulRestart",
        "ForceRestart",
        "PowerCycle",
        "Nmi",
    ],
    etag_weak: false,
    already: None,
    needs_power: VendorErrorResponse {
        status: 409,
        id: "Base.1.8.ResourceInUse",
        text: "The machine is powered off.",
    },
    session_full: VendorErrorResponse {
        status: 503,
        id: "Base.1.8.SessionLimitExceeded",
        text: "The session establishment failed due to the number of simultaneous sessions exceeding the limit of the implementation.",
    },
    busy: VendorErrorResponse {
        status: 503,
        id: "Base.1.8.ServiceTemporarilyUnavailable",
        text: "The service is temporarily unavailable.",
    },
    quirks: STANDARD,
};

/// Dell iDRAC. The sources of the error responses are:
/// - `PSU501` with status 409: dell/dellemc-openmanage-ansible-modules#132.
/// - `RAC0218` with status 503: stmcginnis/gofish#75.
/// - `SYS518`, which means that the BMC is busy: sushy's `connector.py`, which retries such a
///   request.
pub const IDRAC: Personality = Personality {
    name: "idrac",
    file: "idrac",
    vendor: "Dell",
    model: "PowerEdge R650",
    firmware: "6.10.30.00",
    iana: 674,
    product: 0x0100,
    system: "System.Embedded.1",
    manager: "iDRAC.Embedded.1",
    chassis: "System.Embedded.1",
    resets: &[
        "On",
        "ForceOff",
        "ForceRestart",
        "GracefulRestart",
        "GracefulShutdown",
        "PushPowerButton",
        "Nmi",
        "PowerCycle",
    ],
    etag_weak: true,
    already: Some(VendorErrorResponse {
        status: 409,
        id: "IDRAC.2.8.PSU501",
        text: "Server is already in the requested power state.",
    }),
    needs_power: VendorErrorResponse {
        status: 409,
        id: "IDRAC.2.8.PSU502",
        text: "Server is already powered OFF.",
    },
    session_full: VendorErrorResponse {
        status: 503,
        id: "IDRAC.2.8.RAC0218",
        text: "The maximum number of user sessions is reached.",
    },
    busy: VendorErrorResponse {
        status: 503,
        id: "IDRAC.2.8.SYS518",
        text: "iDRAC is not ready to take the request.",
    },
    // The iDRAC sends `@Message.ExtendedInfo` as one object instead of a list. Source: sushy's
    // release note fix-extended-info-error-handling.
    quirks: RedfishQuirks {
        one_message: true,
        updates: UpdateStyle::Dell,
        events: EventService {
            is_enabled: false,
            stream: Some("/SSE"),
            on: "SYS1000",
            off: "SYS1001",
            needs_https: true,
            refused: &["RegistryPrefixes", "ResourceTypes"],
            ..EVENTS
        },
        // Source: dell/iDRAC-Redfish-Scripting `ChangeIdracUserPasswordREDFISH.py`.
        accounts: Accounts {
            ends: EndedSessions::All,
            ..password_length(0, 64)
        },
        ..STANDARD
    },
};

/// HPE iLO. The source for the error `InvalidOperationForSystemState` with status 400 is
/// goldyfruit/ansible-ilo#1.
pub const ILO: Personality = Personality {
    name: "ilo",
    file: "ilo",
    vendor: "HPE",
    model: "ProLiant DL360 Gen10",
    firmware: "iLO 5 v2.72",
    iana: 47_196,
    product: 0x2020,
    system: "1",
    manager: "1",
    chassis: "1",
    resets: &[
        "On",
        "ForceOff",
        "GracefulShutdown",
        "ForceRestart",
        "Nmi",
        "PushPowerButton",
        "GracefulRestart",
    ],
    etag_weak: true,
    already: Some(VendorErrorResponse {
        status: 400,
        id: "iLO.2.14.InvalidOperationForSystemState",
        text: "The operation was not successful due to the current power state.",
    }),
    needs_power: VendorErrorResponse {
        status: 400,
        id: "iLO.2.14.InvalidOperationForSystemState",
        text: "The operation was not successful due to the current power state: Power is off.",
    },
    session_full: VendorErrorResponse {
        status: 400,
        id: "iLO.2.14.CreateLimitReachedForResource",
        text: "No more resources can be created. The resource limit has been reached.",
    },
    busy: VendorErrorResponse {
        status: 503,
        id: "iLO.2.14.ServiceTemporarilyUnavailable",
        text: "The service is temporarily unavailable.",
    },
    quirks: RedfishQuirks {
        updates: UpdateStyle::Hpe,
        events: EventService {
            on: "iLOEvents.2.1.ServerPoweredOn",
            off: "iLOEvents.2.1.ServerPoweredOff",
            retry_s: 30,
            needs_https: true,
            keeps_context: false,
            refused: &["DeliveryRetryPolicy"],
            ..EVENTS
        },
        accounts: password_length(8, 39),
        ..STANDARD
    },
};

/// Supermicro X11 and later. The BMC accepts a request for the power state that the machine already
/// has. The boot target for virtual media is `UsbCd` (sushy `resources/system/system.py`). Setting
/// a boot device without a boot mode resets the boot mode to `Legacy` (DMTF/Redfishtool pull
/// request 106).
pub const SUPERMICRO: Personality = Personality {
    name: "supermicro",
    file: "supermicro",
    vendor: "Supermicro",
    model: "SYS-1029P",
    firmware: "01.73.11",
    iana: 10_876,
    product: 0x0970,
    resets: &[
        "On",
        "ForceOff",
        "GracefulShutdown",
        "GracefulRestart",
        "ForceRestart",
        "Nmi",
        "ForceOn",
    ],
    quirks: RedfishQuirks {
        boot_targets: &["None", "Pxe", "Hdd", "Cd", "UsbCd", "BiosSetup", "UefiHttp"],
        media_boot: MediaBoot::Target("UsbCd"),
        mode_default: Some("Legacy"),
        updates: UpdateStyle::Supermicro,
        accounts: password_length(8, 20),
        ..STANDARD
    },
    ..GENERIC
};

/// Lenovo XCC. No vendor-specific error messages are known, so it uses the standard ones.
pub const XCC: Personality = Personality {
    name: "xcc",
    file: "xcc",
    vendor: "Lenovo",
    model: "ThinkSystem SR650",
    firmware: "8.88",
    iana: 19_046,
    product: 0x0100,
    quirks: RedfishQuirks {
        updates: UpdateStyle::Lenovo,
        events: EventService {
            stream: Some("/EventService/ServerSentEvent"),
            on: "FQXSPPW2008I",
            off: "FQXSPPW0008I",
            ..EVENTS
        },
        accounts: password_length(0, 32),
        ..STANDARD
    },
    ..GENERIC
};

/// OpenBMC's bmcweb: its resource ids are names instead of numbers, and it accepts a request for
/// the power state that the machine already has.
pub const OPENBMC: Personality = Personality {
    name: "openbmc",
    file: "openbmc",
    vendor: "Acme",
    model: "Simulated OpenBMC",
    firmware: "2.14.0",
    iana: 49_871,
    product: 0x0001,
    system: "system",
    manager: "bmc",
    chassis: "chassis",
    resets: &[
        "ForceOff",
        "ForceOn",
        "ForceRestart",
        "GracefulRestart",
        "GracefulShutdown",
        "Nmi",
        "On",
        "PowerCycle",
    ],
    quirks: RedfishQuirks {
        updates: UpdateStyle::OpenBmc,
        events: EventService {
            stream: Some("/EventService/SSE"),
            on: "OpenBMC.0.1.DCPowerOn",
            off: "OpenBMC.0.1.DCPowerOff",
            retry_s: 30,
            ..EVENTS
        },
        // Source: bmcweb `account_service.hpp`.
        accounts: Accounts {
            ids: AccountIds::Names,
            ends: EndedSessions::Others,
            ..password_length(8, 20)
        },
        ..STANDARD
    },
    ..GENERIC
};

/// Every personality.
pub const ALL: &[&Personality] = &[
    &GENERIC,
    &IDRAC,
    &ILO,
    &SUPERMICRO,
    &XCC,
    &OPENBMC,
    &IDRAC9_5,
    &IDRAC10,
    &ILO6,
    &SUPERMICRO_UNLICENSED,
    &AMI,
    &CISCO,
    &HUAWEI,
    &ILO7,
    &INTEL,
];

/// The personality of this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Personality> {
    ALL.iter().find(|one| one.name == name).copied()
}
