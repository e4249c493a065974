//! The transport of a cluster that has one member for good.

use super::transport::{BoxStream, Listener, Transport};
use baton_model::port::BoxFuture;
use std::io;

/// Opens no port, so that no other process can join and get the records.
pub struct Isolated;

impl Transport for Isolated {
    fn connect<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }

    fn listen<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Ok(Box::new(Self) as _) })
    }
}

impl Listener for Isolated {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, String)>> {
        Box::pin(std::future::pending())
    }
}
