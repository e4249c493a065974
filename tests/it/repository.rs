//! The manual, the README and the scripts of the tests.

mod documents;
pub(crate) mod manual;
mod readme;
mod test_scripts;
