//! Quirks of simulated BMCs: the ways in which a vendor extends the Redfish standard or deviates
//! from it, described as data. A BMC without quirks has no extra cost.

/// The quirks of one firmware.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedfishQuirks {
    /// The resource in which the boot override is changed, if that is not the system resource.
    pub boot_settings: Option<BootSettings>,
    /// `BootSourceOverrideTarget@Redfish.AllowableValues`.
    pub boot_targets: &'static [&'static str],
    /// The setting that makes the machine boot from its virtual drive.
    pub media_boot: MediaBoot,
    /// If a client sets a boot device without a boot mode (UEFI or legacy), the BMC resets the boot
    /// mode to this value.
    pub mode_default: Option<&'static str>,
    /// The error that the BIOS and secure boot resources return, if the BMC lacks the licence for
    /// them.
    pub unlicensed: Option<VendorErrorResponse>,
    /// The virtual drives.
    pub drives: &'static [Drive],
    /// The parameters that `InsertMedia` requires besides the image URL.
    pub image_needs: &'static [&'static str],
    /// The name of the link from a system to its managers.
    pub managers: &'static str,
    /// Whether every path ends with a slash. Requests without the slash are then redirected.
    pub slashes: bool,
    /// Whether `@Message.ExtendedInfo` of an error is a single object instead of a list.
    pub one_message: bool,
    /// How the BMC updates firmware and shows its jobs.
    pub updates: UpdateStyle,
    /// How passwords are changed.
    pub accounts: Accounts,
    /// How power changes are reported.
    pub events: EventService,
}

/// The event service of a firmware. The settings are those of recorded BMCs. Sources of the message
/// ids: the vendors' registries, Cray-HPE/hms-smd `rfevent.go`, openbmc/x86-power-control. Sources
/// of the rest: ironcore-dev/metal-operator `bmc/redfish.go`, Cray-HPE/hms-hmcollector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventService {
    /// `ServiceEnabled` at the start.
    pub is_enabled: bool,
    /// `ServerSentEventUri` below the service root.
    pub stream: Option<&'static str>,
    /// The `MessageId` for a machine that was switched on.
    pub on: &'static str,
    /// The `MessageId` for a machine that was switched off.
    pub off: &'static str,
    /// `DeliveryRetryIntervalSeconds`.
    pub retry_s: u64,
    /// Whether a destination must use HTTPS.
    pub needs_https: bool,
    /// Whether the `Context` of a subscription is returned.
    pub keeps_context: bool,
    /// The properties that a new subscription must not have.
    pub refused: &'static [&'static str],
}

/// An event service with push subscriptions and the standard messages.
pub const EVENTS: EventService = EventService {
    is_enabled: true,
    stream: None,
    on: "ResourceEvent.1.3.ResourcePoweredOn",
    off: "ResourceEvent.1.3.ResourcePoweredOff",
    retry_s: 60,
    needs_https: false,
    keeps_context: true,
    refused: &[],
};

/// The rules of a firmware for its accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accounts {
    /// `MinPasswordLength` and `MaxPasswordLength`, from a recording of a real BMC. They also apply
    /// to IPMI.
    pub length: (usize, usize),
    /// The paths of the accounts.
    pub ids: AccountIds,
    /// The Redfish sessions of the user that end when the password changes.
    pub ends: EndedSessions,
    /// Whether a change needs the header `If-Match`.
    pub needs_if_match: bool,
}

/// The paths of a firmware's accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountIds {
    /// `AccountService/Accounts/2`.
    Numbers,
    /// `AccountService/Accounts/admin`.
    Names,
    /// `Managers/{id}/Accounts/2`, without a link from `AccountService`.
    NumbersBelowManager,
}

/// The sessions of a user that end when the password changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndedSessions {
    /// All stay open.
    None,
    /// All but the one that has made the change.
    Others,
    /// Also the one that has made the change.
    All,
}

/// Returns the rules of a firmware that only limits the length of passwords.
#[must_use]
pub const fn password_length(shortest: usize, longest: usize) -> Accounts {
    Accounts {
        length: (shortest, longest),
        ids: AccountIds::Numbers,
        ends: EndedSessions::None,
        needs_if_match: false,
    }
}

/// How a vendor's BMC updates firmware and shows its jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateStyle {
    /// A task for each update, with the messages of the DMTF's registry `Update`.
    Standard,
    /// Each task is also a job in `JobService` and in Dell's queue, and the job outlives the task.
    /// The BIOS and the NIC are written during the next boot. Sources:
    /// dell/iDRAC-Redfish-Scripting, bmc-toolbox/bmclib `providers/dell`.
    Dell,
    /// The update service shows the progress in `Oem.Hpe.State`. Source: HPE's ilorest,
    /// `FirmwareUpdateCommand.py`.
    Hpe,
    /// The task completes when the file has arrived, and names the job that writes it. The BMC does
    /// not restart by itself. Sources: lenovo/python-redfish-lenovo `update_firmware.py`, the XCC's
    /// REST API guide.
    Lenovo,
    /// Only the name of a task says what it does. Source: bmclib `providers/supermicro`.
    Supermicro,
    /// Takes only uploads, and checks them before it responds. A task pauses until the machine
    /// boots, and ids begin at 0 after each restart. Source: bmcweb `update_service.hpp`,
    /// `task.hpp`.
    OpenBmc,
}

impl UpdateStyle {
    /// The path of `SimpleUpdate` below the service root.
    pub(super) const fn download_path(self) -> Option<&'static str> {
        match self {
            Self::OpenBmc => None,
            _ => Some("/UpdateService/Actions/UpdateService.SimpleUpdate"),
        }
    }

    /// `MultipartHttpPushUri` below the service root.
    pub(super) const fn upload_path(self) -> Option<&'static str> {
        match self {
            Self::OpenBmc => Some("/UpdateService/update"),
            Self::Supermicro => Some("/UpdateService/upload"),
            _ => None,
        }
    }

    /// Whether the BMC supports `$expand`.
    pub(super) const fn expands(self) -> bool {
        !matches!(self, Self::Standard | Self::OpenBmc)
    }

    pub(super) const fn has_job_service(self) -> bool {
        matches!(self, Self::Dell | Self::Lenovo)
    }
}

/// The Redfish resource that holds the settings for the next boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootSettings {
    /// The last segment of the resource's path, which is below `Systems/{id}`.
    pub id: &'static str,
    /// Whether the system resource also shows the boot override.
    pub in_system: bool,
    /// The error for an attempt to change the override in the system resource.
    pub refusal: VendorErrorResponse,
}

/// The setting that makes a machine boot from its virtual drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaBoot {
    /// The boot override, with this value of `BootSourceOverrideTarget`. With any other value, the
    /// machine boots from its disk.
    Target(&'static str),
    /// The Dell manager attribute `ServerBoot.1.FirstBootDevice`. On such a BMC, the boot override
    /// `Cd` selects the physical drive instead of the virtual one.
    Attribute,
}

/// A virtual drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drive {
    /// `Id`.
    pub id: &'static str,
    /// `MediaTypes`; empty if the drive lists no media types.
    pub types: &'static [&'static str],
    /// Whether the drive has the insert and eject actions.
    pub has_actions: bool,
    /// The error for `InsertMedia`, if the drive accepts no image.
    pub refusal: Option<VendorErrorResponse>,
}

/// The virtual drive of most BMCs.
pub const CD: Drive = Drive {
    id: "1",
    types: &["CD", "DVD"],
    has_actions: true,
    refusal: None,
};

/// The values for a BMC that follows the standard and has no quirks.
pub const STANDARD: RedfishQuirks = RedfishQuirks {
    boot_settings: None,
    boot_targets: &["None", "Pxe", "Hdd", "Cd", "Usb", "BiosSetup", "UefiHttp"],
    media_boot: MediaBoot::Target("Cd"),
    mode_default: None,
    unlicensed: None,
    drives: &[CD],
    image_needs: &[],
    managers: "ManagedBy",
    slashes: false,
    one_message: false,
    updates: UpdateStyle::Standard,
    accounts: password_length(8, 64),
    events: EVENTS,
};

/// An error response with a vendor's status, id and message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VendorErrorResponse {
    /// HTTP status.
    pub status: u16,
    /// `MessageId` in `@Message.ExtendedInfo`.
    pub id: &'static str,
    /// `Message`.
    pub text: &'static str,
}
