//! Personalities (descriptions of the firmware that a simulated BMC imitates) for specific models
//! with their own quirks. Each quirk cites a public source.

use super::{GENERIC, IDRAC, ILO, Personality, SUPERMICRO, VendorErrorResponse};
use crate::redfish::quirks::{AccountIds, Accounts, EVENTS, EventService, password_length};
use crate::redfish::quirks::{BootSettings, CD, Drive, MediaBoot, RedfishQuirks, STANDARD};

/// Dell iDRAC 9 with firmware before 6.00: the boot target `Cd` means the physical drive, so a boot
/// from virtual media must be selected with a Dell attribute (Ironic `redfish/boot.py`,
/// `_validate_vendor`; dell/iDRAC-Redfish-Scripting issue 90).
pub const IDRAC9_5: Personality = Personality {
    name: "dell-idrac9-5",
    firmware: "5.10.30.00",
    quirks: RedfishQuirks {
        media_boot: MediaBoot::Attribute,
        // Source: dell/iDRAC-Redfish-Scripting issue 385.
        accounts: Accounts {
            ids: AccountIds::NumbersBelowManager,
            ..IDRAC.quirks.accounts
        },
        ..IDRAC.quirks
    },
    ..IDRAC
};

/// Dell iDRAC 10. It has the quirks of `IDRAC9_5`. In addition, the boot override is only in the
/// `Settings` resource (ansible-collections/community.general issue 11297;
/// dell/iDRAC-Redfish-Scripting issue 324).
pub const IDRAC10: Personality = Personality {
    name: "dell-idrac10",
    model: "PowerEdge R770",
    firmware: "1.20.50.52",
    quirks: RedfishQuirks {
        boot_settings: Some(BootSettings {
            id: "Settings",
            in_system: false,
            refusal: VendorErrorResponse {
                status: 400,
                id: "Base.1.18.PropertyNotWritable",
                text: "The property Boot is a read-only property and cannot be assigned a value.",
            },
        }),
        accounts: IDRAC.quirks.accounts,
        ..IDRAC9_5.quirks
    },
    ..IDRAC
};

/// HPE iLO 6: every path ends with a slash, and a request without the slash is redirected (HPE,
/// "Adapting from iLO 4", Trailing slashes).
pub const ILO6: Personality = Personality {
    name: "hpe-ilo6",
    model: "ProLiant DL380 Gen11",
    firmware: "iLO 6 v1.55",
    quirks: RedfishQuirks {
        slashes: true,
        ..ILO.quirks
    },
    ..ILO
};

/// Supermicro without the licence for out-of-band management (metal3-io/ironic-image issue 688).
pub const SUPERMICRO_UNLICENSED: Personality = Personality {
    name: "supermicro-unlicensed",
    quirks: RedfishQuirks {
        unlicensed: Some(VendorErrorResponse {
            status: 403,
            id: "SMC.1.0.OemLicenseNotPassed",
            text: "Not licensed to perform this request. The following licenses DCMS were needed",
        }),
        ..SUPERMICRO.quirks
    },
    ..SUPERMICRO
};

/// AMI MegaRAC, as in NVIDIA's DGX and ASRock Rack's boards. The boot override must be changed in
/// the settings resource `Systems/Self/SD` (DMTF/Redfish-Tacklebox issue 144). `InsertMedia`
/// requires more parameters than the image URL (sushy
/// `json_samples/transfer_*_required_error*.json`, bug 2071945).
pub const AMI: Personality = Personality {
    name: "ami",
    file: "ami",
    vendor: "AMI",
    model: "Simulated MegaRAC",
    firmware: "13.4",
    system: "Self",
    manager: "Self",
    chassis: "Self",
    quirks: RedfishQuirks {
        boot_settings: Some(BootSettings {
            id: "SD",
            in_system: true,
            refusal: VendorErrorResponse {
                status: 400,
                id: "Ami.1.0.OperationSupportedInFutureStateURI",
                text: "Support of this Operation for Boot Properties is moved to FutureState URI",
            },
        }),
        drives: &[Drive {
            id: "CD1",
            types: &[],
            ..CD
        }],
        events: EventService {
            on: "PowerStatusChange",
            off: "PowerStatusChange",
            ..EVENTS
        },
        image_needs: &["TransferProtocolType", "TransferMethod", "UserName"],
        // Source: NVIDIA/libredfish, which sends `If-Match` only to AMI.
        accounts: Accounts {
            needs_if_match: true,
            ..password_length(8, 25)
        },
        ..STANDARD
    },
    ..GENERIC
};

/// Cisco UCS X and C845A. Some virtual drives are reserved for the virtual console. Those drives
/// either lack the `InsertMedia` action or refuse it. The usable drives list only the media type
/// `DVD` (Ironic release notes handle-dvd-only-vmedia and cisco-c845a-vmedia-fix).
pub const CISCO: Personality = Personality {
    name: "cisco",
    vendor: "Cisco Systems Inc",
    model: "UCSX-210C-M7",
    firmware: "5.2(2.240053)",
    iana: 5771,
    manager: "CIMC",
    quirks: RedfishQuirks {
        drives: &[
            Drive {
                id: "0",
                has_actions: false,
                ..CD
            },
            Drive {
                refusal: Some(VendorErrorResponse {
                    status: 400,
                    id: "Base.1.4.GeneralError",
                    text: "This drive is used by the virtual console only.",
                }),
                ..CD
            },
            Drive {
                id: "2",
                types: &["DVD"],
                ..CD
            },
        ],
        accounts: password_length(1, 20),
        events: EventService {
            is_enabled: false,
            retry_s: 30,
            ..EVENTS
        },
        ..STANDARD
    },
    ..GENERIC
};

/// Huawei 1288H: a system links to its managers with `Managers` instead of `ManagedBy` (sushy
/// release note retry-on-missing-managedby).
pub const HUAWEI: Personality = Personality {
    name: "huawei",
    vendor: "Huawei",
    model: "1288H V5",
    firmware: "6.33",
    iana: 2011,
    quirks: RedfishQuirks {
        managers: "Managers",
        ..STANDARD
    },
    ..GENERIC
};

/// HPE iLO 7: it checks the firmware before each start, and shows nothing of that (Ironic bug
/// 2191068).
pub const ILO7: Personality = Personality {
    name: "hpe-ilo7",
    model: "ProLiant DL380 Gen12",
    firmware: "iLO 7 v1.20",
    ..ILO6
};

/// Intel S2600WF with recent firmware: it refuses cipher suite 3 with "insufficient resources for
/// session" (siderolabs/sidero issue 926).
pub const INTEL: Personality = Personality {
    name: "intel-s2600wf",
    vendor: "Intel Corporation",
    model: "S2600WFT",
    iana: 343,
    ..GENERIC
};
