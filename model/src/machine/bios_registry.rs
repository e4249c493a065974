//! What the BIOS settings of a machine can be: their types, limits and allowed values.

use crate::json::Json;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// What the API shows of an attribute registry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BiosRegistry {
    /// A hash of the body, so equal machines have the same.
    pub id: Uuid,
    /// For the name of each setting, a list with the values of [`Self::FIELDS`].
    pub body: Json,
}

impl BiosRegistry {
    /// The fields of the API. Their order is stored: append only.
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
