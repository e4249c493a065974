//! Data and conductors of released versions.

mod released;
pub(crate) mod rolling;
