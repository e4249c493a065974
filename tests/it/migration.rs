//! The way from Ironic to baton, and the comparison of the two.

mod import;
mod observe;
mod oracle;
