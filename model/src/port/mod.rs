//! The traits through which sibling crates meet. Implemented where the technology lives, joined in `src/wiring.rs`.

pub mod agent;
pub mod broker;
pub mod cluster;
pub mod compute;
pub mod console;
pub mod lease;
pub mod machine;
pub mod network;
pub mod node;
pub mod peer;
pub mod power;
pub mod service;
pub mod vital;
pub mod volume;

use std::future::Future;
use std::pin::Pin;

/// A boxed future, so that ports stay object-safe without an async runtime in sight.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
