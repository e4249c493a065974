//! The traits that connect the other crates: the "ports" of a ports-and-adapters design. Each is
//! implemented in the crate that has the necessary I/O, and they are wired together in
//! `src/wiring.rs`.

pub mod admin;
pub mod broker;
pub mod cluster;
pub mod compute;
pub mod console;
pub mod dry_run;
pub mod emergency;
pub mod freshness;
pub mod lease;
pub mod machine;
pub mod network;
pub mod node;
pub mod peer;
pub mod power;
pub mod provision;
pub mod service;
pub mod vital;
pub mod volume;
pub mod work;

use std::future::Future;
use std::pin::Pin;

/// A boxed future, which keeps the ports object-safe without a dependency on an async runtime.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
