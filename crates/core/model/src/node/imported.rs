//! What `baton import` stores beside the fields that Ironic's API can set.

use super::boot::{IPMI, IPMI_NEXT, REDFISH};
use super::steps::LESSEE_IS_AUTOMATIC;

/// The keys of Ironic's `driver_internal_info` that baton reads while no work runs.
pub const INTERNAL_KEYS: [&str; 4] = [LESSEE_IS_AUTOMATIC, REDFISH, IPMI, IPMI_NEXT];

/// The key of `instance_info` which says that the import has left the instance's config drive out.
/// The API would mask a key with `configdrive` in its name.
pub const LACKS_DRIVE: &str = "baton_lacks_config_drive";
