//! Sockets and TLS of the listeners.

pub(crate) mod server;
pub(crate) mod tls;
