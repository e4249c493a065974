//! Output that is safe for a terminal, although it contains text from users and machines.

mod filter;
pub mod output;

pub use filter::Filter;
