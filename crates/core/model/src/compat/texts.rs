//! Recognises messages that have no kind: below feature level 4, records have only the text. No
//! other module may search baton's own messages, which `xtask tidy` checks.
//!
//! The texts are those of the released versions, so they never change.

use crate::node::error_info::{ErrorInfo, ErrorKind};

/// The `maintenance_reason` of a fenced node. Like the next two texts, it is a fixed value that all
/// versions write, and is only compared as a whole.
pub const FENCED: &str = "fenced by fence_baton";

/// The `maintenance_reason` of a node whose power state differs from a restored backup. Maintenance
/// is used because Nova, Metal3 and allocations all skip such a node.
pub(crate) const RESTORED: &str = "The power state of this free machine differs from the backup that \
    the cluster was restored from, so it may be in use. Check it. If it is free, run \
    `baton corrections accept NAME`; if not, adopt it first.";

/// Why a disk with the RAID configuration of another controller is unfit for a volume.
pub(crate) const FOREIGN_DISK: &str = "has a foreign configuration";

pub(crate) fn is_fenced(maintenance_reason: Option<&str>) -> bool {
    maintenance_reason == Some(FENCED)
}

pub(crate) fn is_restored(maintenance_reason: Option<&str>) -> bool {
    maintenance_reason == Some(RESTORED)
}

/// Whether the fault of a hold is a leak.
pub(crate) fn is_leak(fault: &str) -> bool {
    fault.ends_with("reports a leak")
}

pub(crate) fn is_foreign_disk(unfit: Option<&str>) -> bool {
    unfit == Some(FOREIGN_DISK)
}

/// Returns the status in a BMC's error, such as `HTTP 500 Internal error`.
pub(crate) fn http_status(error: &str) -> Option<u16> {
    error.strip_prefix("HTTP ")?.get(..3)?.parse().ok()
}

/// Analyses a `last_error`.
pub(crate) fn error_info(error: &str) -> ErrorInfo {
    const CAUSE: &str = " Error: ";
    const NOT_CLEANED_UP: &str =
        "The machine may still have its former networks and volumes; baton keeps trying: ";
    let info = if error.starts_with("Failed to change power state") {
        ErrorKind::Power.into()
    } else if error.starts_with("Failed to check the BMC password: ")
        || error.starts_with("Failed to change the BMC password: ")
    {
        ErrorKind::Password.into()
    } else if error.starts_with("During sync_power_state")
        && let Some(at) = error.find(CAUSE)
    {
        ErrorInfo::with_cause_at(at + CAUSE.len())
    } else {
        ErrorInfo::default()
    };
    let parts = error.split_once(NOT_CLEANED_UP);
    info.with_clean_up_at(parts.map(|(first, _)| first.trim_end().len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_text_survives_parsing(text in "(HTTP |During sync_power_state|: | Error: |.){0,9}") {
            prop_assert!(text.ends_with(error_info(&text).cause(&text)));
            prop_assert!(http_status(&text).is_none_or(|status| status < 1000));
        }
    }
}
