//! Data and conductors of released versions.

pub(crate) mod released;
pub(crate) mod rolling;
