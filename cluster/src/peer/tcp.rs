//! Streams between conductors over TCP, with mutual TLS if certificates are configured.

use super::tls::Tls;
use super::transport::{BoxStream, Listener, Proof, Transport};
use baton_model::port::BoxFuture;
use std::io;
use tokio::net::{TcpListener, TcpStream};

/// TCP, with mutual TLS if certificates are configured.
#[derive(Default)]
pub struct Tcp {
    tls: Option<Tls>,
}

impl Tcp {
    /// Plain TCP, or TLS over it.
    #[must_use]
    pub const fn new(tls: Option<Tls>) -> Self {
        Self { tls }
    }
}

impl Transport for Tcp {
    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        Box::pin(async move { Ok(self.dial(address).await?.0) })
    }

    fn check_reachable<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move { TcpStream::connect(address).await.map(drop) })
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<(BoxStream, Proof)>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            // Raft messages are small and latency-sensitive.
            stream.set_nodelay(true)?;
            match &self.tls {
                None => Ok((Box::new(stream) as BoxStream, Proof::None)),
                Some(tls) => tls.connect(address, stream).await,
            }
        })
    }

    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let listener = TcpListener::bind(address).await?;
            Ok(Box::new(TcpAcceptor(listener)) as Box<dyn Listener>)
        })
    }

    fn admit<'a>(
        &'a self,
        from: &'a str,
        stream: BoxStream,
    ) -> BoxFuture<'a, io::Result<(BoxStream, Proof)>> {
        Box::pin(async move {
            match &self.tls {
                None => Ok((stream, Proof::None)),
                Some(tls) => tls.accept(from, stream).await,
            }
        })
    }
}

struct TcpAcceptor(TcpListener);

impl Listener for TcpAcceptor {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(BoxStream, String)>> {
        Box::pin(async move {
            let (stream, from) = self.0.accept().await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as BoxStream, from.to_string()))
        })
    }
}
