//! Which texts of a Redfish resource stay in a recording. Vendors put licence keys and the names of
//! people into properties that no list could foresee, so all other texts are removed.

/// The properties with free text that baton reads. The redactor replaces the identifiers in them.
#[rustfmt::skip] // one topic per line
const TEXTS: &[&str] = &[
    "Id", "MemberId", "Name", "FanName", "Manufacturer", "Vendor", "Product", "Model", "PartNumber",
    "Message", "MessageArgs", "MessageId", "message", "code", "AttributeRegistry",
    "Created", "DateTime", "DateTimeLocalOffset", "StartTime", "EndTime", "ReadingUnits",
    "Version", "BiosVersion", "FirmwareVersion", "FirmwarePackageVersion", "RedfishVersion", "Revision",
    "DeviceId", "VendorId", "SubsystemId", "SubsystemVendorId", "RevisionId",
];

/// The endings of the names of enumerations.
#[rustfmt::skip] // one topic per line
const ENUMERATIONS: &[&str] = &[
    "State", "Status", "Health", "HealthRollup", "Severity", "Discovery", "IndicatorLED",
    "Type", "Types", "TypesSupported", "TypesForSubscription", "Class", "Format", "PhysicalContext",
    "Mode", "Enabled", "OverrideTarget", "BootDevice", "BootOnce", "ApplyTime", "ApplyTimes",
    "Protocol", "Protocols", "Method", "Architecture", "InstructionSet", "Capabilities", "UseCase",
    "AllowableValues", "SupportedValues", "Language",
];

/// The longest value of an enumeration in the Redfish schemas has 39 characters.
const WORD_CHARS_MAX: usize = 40;

/// Whether `text` of the property `name` is a link, an annotation, or what baton interprets.
pub(super) fn is_harmless(name: &str, text: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-_ ".contains(&byte);
    let is_word = text.len() <= WORD_CHARS_MAX && text.bytes().all(is_letter);
    text.is_empty()
        || text.starts_with("/redfish/")
        || name.contains("@odata.")
        || TEXTS.contains(&name)
        || is_word && ENUMERATIONS.iter().any(|ending| name.ends_with(ending))
}
