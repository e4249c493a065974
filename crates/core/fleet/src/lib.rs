//! Fleet operations: one thing, done to many machines (ADR 56).
//!
//! | module | job |
//! |---|---|
//! | [`kinds`] | what each operation does next with one machine, as pure functions |
//! | [`runner`] | carries that out, with the precondition, retries and progress |
//! | [`bulk`] | paces an operation that runs for a client, and reports to that client |
//! | [`rollouts`] | paces the operations that the cluster stores |
//! | [`places`] | widens a deployment as it succeeds, for both |
//! | [`qualify`] | tests one machine, with a sequence of kinds |
//! | [`backend`] | the requests, and the trait through which the API serves them |

pub mod backend;
pub mod bulk;
mod differences;
pub mod kind;
pub mod kinds;
pub mod places;
mod preview;
pub mod qualify;
pub mod retry;
pub mod rollouts;
pub mod runner;

pub use differences::erased_by_patch;

/// Returns the state of an empty cluster at the current feature level.
#[cfg(test)]
fn empty_state() -> baton_model::state::ClusterState {
    use baton_model::state::{ClusterState, Stored};
    ClusterState::restore([Stored::Level(baton_model::level::LEVEL)])
}
