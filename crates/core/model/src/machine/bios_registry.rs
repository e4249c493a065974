//! The registry of BIOS settings: their types, limits and allowed values.

use crate::json::Json;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The part of a Redfish attribute registry that the API shows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BiosRegistry {
    /// A hash of `body`. Machines with identical registries thus share one stored copy.
    pub id: Uuid,
    /// Maps the name of each setting to a list of its values, in the order of [`Self::FIELDS`].
    pub body: Json,
}

impl BiosRegistry {
    /// The fields that the API shows for a setting. Stored registries refer to them by position, so
    /// only append to this list.
    pub const FIELDS: [&str; 9] = [
        "attribute_type",
        "allowable_values",
        "lower_bound",
        "max_length",
        "min_length",
        "read_only",
        "reset_required",
        "unique",
        "upper_bound",
    ];
}
