//! The sources of option values: the file and the environment. This module parses them without
//! knowing which options exist or what types they have.

pub(crate) mod env;
pub(crate) mod file;

use crate::option::raw::Raw;
use crate::problem::ConfigLocation;

/// An assignment of an option from one of the sources.
pub(crate) struct OptionAssignment {
    pub(crate) section: String,
    pub(crate) key: String,
    pub(crate) value: Value,
    pub(crate) place: ConfigLocation,
}

/// The assigned value: either a value that already has a TOML type, or plain text that is parsed
/// later, when the option's type is known.
pub(crate) enum Value {
    Typed(Raw),
    Text(String),
}
