//! Clients of the OpenStack services and of Keystone: endpoint selection, tokens, and the
//! interpretation of responses.
//!
//! Implements `model::port::compute::Compute`, `model::port::network::Networks` for Neutron, and
//! `model::port::service::Service` for logins at other services. The retry policy is in
//! `engine::outbox`: this crate attempts each call once, with a timeout, and returns a typed
//! result. The one exception is a 401, after which it gets a fresh token and retries once, because
//! only this crate handles tokens. Secrets never appear in an error, a log line or `Debug` output.
//!
//! The client of RabbitMQ, `model::port::broker::Broker`, is here too.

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
