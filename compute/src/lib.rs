//! The compute service and its identity service, seen from baton: who to ask, with which token, and what an answer means.
//!
//! Implements `model::port::compute::Compute`, `model::port::network::Networks` for Neutron, and `model::port::service::Service` for
//! logins at other services. Retry policy is not here but in `model::outbox`: this crate answers each call once, within a bounded
//! time, with a typed result. The one exception is a 401, after which it gets a fresh token and asks once more, since only it knows
//! tokens. Secrets never reach an error, a log line or a `Debug` text.
//!
//! The client of RabbitMQ, `model::port::broker::Broker`, is here too.

mod answer;
mod auth;
mod catalog;
mod cinder;
mod client;
mod http;
mod identity;
mod login;
mod neutron;
mod options;
mod rabbit;
mod rest;

pub use cinder::CinderClient;
pub use client::NovaClient;
pub use login::ServiceLogin;
pub use neutron::NeutronClient;
pub use options::{ComputeOptions, OptionsError};
pub use rabbit::RabbitClient;
