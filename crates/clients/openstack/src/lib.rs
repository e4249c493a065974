//! Clients of the OpenStack services and of Keystone: endpoint selection, tokens, and the
//! interpretation of responses.
//!
//! Implements `model::port::compute::Compute` for Nova, `model::port::network::Networks` for
//! Neutron, and `model::port::service::Service` for logins at other services. The retry policy is
//! in `engine::outbox`: this crate attempts each call once, with a timeout, and returns a typed
//! result. The one exception is HTTP 401. Only this crate handles tokens, so it gets a fresh token
//! itself and retries once. Secrets never appear in an error, a log line or `Debug` output.
//!
//! The crate also has the RabbitMQ client, which implements `model::port::broker::Broker`.

mod auth;
mod catalog;
mod cinder;
mod client;
mod http;
mod identity;
mod login;
mod neutron;
mod nova_response;
mod options;
mod rabbit;
mod rest;

pub use cinder::CinderClient;
pub use client::NovaClient;
pub use login::ServiceLogin;
pub use neutron::NeutronClient;
pub use options::{ComputeOptions, OptionsError};
pub use rabbit::RabbitClient;
