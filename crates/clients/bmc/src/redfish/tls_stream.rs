//! A rustls connection that has no buffers while it is idle.
//!
//! That of `tokio-rustls` keeps 4 KiB, which grow and shrink in place with each response. The gaps
//! that this leaves in the heap cost more than the buffer.

use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState};
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most plaintext in a record (RFC 8446 §5.1), and so in one read or write.
const RECORD_BYTES: usize = 16 << 10;
/// Twice the largest handshake message that rustls accepts. Its records stay until it is complete.
const INCOMING_BYTES_MAX: usize = 128 << 10;

pub(super) struct TlsStream<S> {
    socket: S,
    tls: UnbufferedClientConnection,
    /// Records that rustls has not consumed yet.
    incoming: Vec<u8>,
    /// Records that the socket has not taken yet.
    outgoing: Vec<u8>,
    /// What the caller has not read yet.
    plaintext: Vec<u8>,
    has_peer_closed: bool,
    /// After an error, rustls must not see `incoming` again.
    has_failed: bool,
}

/// Removes the first bytes, and frees a buffer that is empty then.
fn consume(buffer: &mut Vec<u8>, count: usize) {
    buffer.drain(..count);
    if buffer.is_empty() {
        *buffer = Vec::new();
    }
}

/// Returns `count` new bytes at the end.
fn append(buffer: &mut Vec<u8>, count: usize) -> &mut [u8] {
    let start = buffer.len();
    buffer.resize(start + count, 0);
    &mut buffer[start..]
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream<S> {
    /// Does the handshake. If rustls has failed it, the error contains a `rustls::Error`.
    pub(super) async fn connect(
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
        socket: S,
    ) -> io::Result<Box<Self>> {
        let mut stream = Box::new(Self {
            socket,
            tls: UnbufferedClientConnection::new(config, name).map_err(invalid)?,
            incoming: Vec::new(),
            outgoing: Vec::new(),
            plaintext: Vec::new(),
            has_peer_closed: false,
            has_failed: false,
        });
        poll_fn(|cx| stream.poll_handshake(cx)).await?;
        Ok(stream)
    }

    pub(super) fn get_ref(&self) -> (&S, &CommonState) {
        (&self.socket, &self.tls)
    }

    fn poll_handshake(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.advance(cx, &[])? {}
            ready!(self.poll_send(cx))?;
            if !self.tls.is_handshaking() {
                return Poll::Ready(Ok(()));
            }
            if ready!(self.poll_receive(cx))? == 0 {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    /// Like `step`, but an error is final, and its alert is sent if the socket takes it at once.
    fn advance(&mut self, cx: &mut Context<'_>, data: &[u8]) -> io::Result<bool> {
        if self.has_failed {
            return Err(ErrorKind::BrokenPipe.into());
        }
        self.step(data).inspect_err(|_| {
            self.has_failed = true;
            while self.tls.wants_write() && self.step(&[]).is_ok() {}
            drop(self.poll_send(cx));
        })
    }

    /// Lets rustls do one thing. If it had nothing to do, encrypts `data` and returns `false`.
    fn step(&mut self, data: &[u8]) -> io::Result<bool> {
        let UnbufferedStatus { mut discard, state } =
            self.tls.process_tls_records(&mut self.incoming);
        let mut has_progressed = true;
        match state.map_err(invalid)? {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record().transpose().map_err(invalid)? {
                    discard += record.discard;
                    self.plaintext.extend_from_slice(record.payload);
                }
            }
            ConnectionState::EncodeTlsData(mut message) => {
                let mut result = message.encode(&mut []);
                if let Err(EncodeError::InsufficientSize(size)) = result {
                    result = message.encode(append(&mut self.outgoing, size.required_size));
                }
                result.map_err(invalid)?;
            }
            ConnectionState::TransmitTlsData(encoded) => encoded.done(),
            ConnectionState::PeerClosed => self.has_peer_closed = true,
            ConnectionState::WriteTraffic(_) | ConnectionState::BlockedHandshake
                if data.is_empty() =>
            {
                has_progressed = false;
            }
            ConnectionState::WriteTraffic(mut traffic) => {
                let mut result = traffic.encrypt(data, &mut []);
                // A key update that the first attempt has scheduled makes the second one longer.
                let start = self.outgoing.len();
                while let Err(EncryptError::InsufficientSize(size)) = result {
                    self.outgoing.truncate(start);
                    result = traffic.encrypt(data, append(&mut self.outgoing, size.required_size));
                }
                self.outgoing.truncate(start + result.map_err(invalid)?);
                has_progressed = false;
            }
            _ => return Err(ErrorKind::BrokenPipe.into()),
        }
        consume(&mut self.incoming, discard);
        Ok(has_progressed)
    }

    /// Returns how many bytes have arrived; 0 if the peer has closed the connection.
    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.has_peer_closed {
            return Poll::Ready(Ok(0));
        }
        if self.incoming.len() > INCOMING_BYTES_MAX {
            return Poll::Ready(Err(invalid("a TLS message is too large")));
        }
        let mut bytes = [MaybeUninit::uninit(); RECORD_BYTES];
        let mut buffer = ReadBuf::uninit(&mut bytes);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
        self.incoming.extend_from_slice(buffer.filled());
        Poll::Ready(Ok(buffer.filled().len()))
    }

    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.outgoing))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => consume(&mut self.outgoing, written),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for TlsStream<S> {
    /// Simple servers close a connection without a `close_notify`. That is a normal end of the
    /// stream, as in Python's `ssl` and curl. A truncated response is still detected, because it is
    /// shorter than announced or its JSON is incomplete.
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.plaintext.is_empty() {
            if !self.advance(cx, &[])? && ready!(self.poll_receive(cx))? == 0 {
                break;
            }
        }
        let count = self.plaintext.len().min(buffer.remaining());
        buffer.put_slice(&self.plaintext[..count]);
        consume(&mut self.plaintext, count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TlsStream<S> {
    /// The record is sent by the next write or flush.
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_send(cx))?;
        let data = bytes.get(..RECORD_BYTES).unwrap_or(bytes);
        while self.advance(cx, data)? {}
        Poll::Ready(Ok(data.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut data = Vec::new();
        for slice in slices {
            data.extend_from_slice(slice.get(..RECORD_BYTES - data.len()).unwrap_or(slice));
        }
        self.poll_write(cx, &data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_send(cx)
    }

    /// Sends no `close_notify`: each request states its length.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::version::{TLS12, TLS13};
    use rustls::{RootCertStore, SupportedProtocolVersion};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
    use tokio_rustls::{TlsAcceptor, server};

    /// Connects through a socket that holds `piece` bytes, to a server that splits its handshake
    /// messages into many records.
    async fn pair(
        version: &'static SupportedProtocolVersion,
        piece: usize,
        name: &'static str,
    ) -> (
        io::Result<Box<TlsStream<DuplexStream>>>,
        io::Result<server::TlsStream<DuplexStream>>,
    ) {
        let made = rcgen::generate_simple_self_signed(["bmc".to_owned()]).unwrap();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        let mut server = baton_config::tls::server_builder(&[version])
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .unwrap();
        (server.max_fragment_size, server.send_tls13_tickets) = (Some(100), 0);
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let client = baton_config::tls::client_builder(rustls::DEFAULT_VERSIONS)
            .with_root_certificates(roots);
        let client = Arc::new(client.with_no_client_auth());
        let (near, far) = tokio::io::duplex(piece);
        tokio::join!(
            TlsStream::connect(client, name.try_into().unwrap(), near),
            TlsAcceptor::from(Arc::new(server)).accept(far)
        )
    }

    #[tokio::test]
    async fn data_survives_any_split_and_key_updates_and_leaves_no_buffer() {
        let sent: Vec<u8> = (0..=250).cycle().take(40_000).collect();
        for (version, piece) in [
            (&TLS12, 7),
            (&TLS13, 7),
            (&TLS12, 1 << 20),
            (&TLS13, 1 << 20),
        ] {
            let (client, server) = pair(version, piece, "bmc").await;
            let (mut client, mut server) = (client.unwrap(), server.unwrap());
            for _ in 0..2 {
                let (mut there, mut back) = (vec![0; sent.len()], vec![0; sent.len()]);
                let request = async {
                    client.write_all(&sent).await?;
                    client.flush().await?;
                    client.read_exact(&mut back).await
                };
                let echo = async {
                    server.read_exact(&mut there).await?;
                    if version == &TLS13 {
                        server.get_mut().1.refresh_traffic_keys().unwrap();
                    }
                    server.write_all(&there).await?;
                    server.flush().await
                };
                tokio::try_join!(request, echo).unwrap();
                assert_eq!(back, sent);
            }
            let buffers = [&client.incoming, &client.outgoing, &client.plaintext];
            assert_eq!(buffers.map(Vec::capacity), [0; 3]);
            let (end, _) = tokio::join!(client.read_u8(), server.shutdown());
            assert_eq!(end.unwrap_err().kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[tokio::test]
    async fn a_forged_record_ends_the_connection_after_the_valid_data() {
        let (client, server) = pair(&TLS13, 1 << 20, "bmc").await;
        let (mut client, mut server) = (client.unwrap(), server.unwrap());
        server.write_all(&[7]).await.unwrap();
        let forged = [&[23, 3, 3, 0, 32][..], &[0; 32]].concat();
        server.get_mut().0.write_all(&forged).await.unwrap();
        server.write_all(&[8]).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 7);
        for kind in [ErrorKind::InvalidData, ErrorKind::BrokenPipe] {
            assert_eq!(client.read_u8().await.unwrap_err().kind(), kind);
        }
        assert!(client.write_all(b"password").await.is_err());
    }

    #[tokio::test]
    async fn a_rejected_server_gets_an_alert() {
        let (client, server) = pair(&TLS13, 1 << 20, "other").await;
        let cause = |error: Option<io::Error>| error.unwrap().downcast().unwrap();
        assert!(matches!(
            cause(client.err()),
            rustls::Error::InvalidCertificate(_)
        ));
        assert!(matches!(
            cause(server.err()),
            rustls::Error::AlertReceived(_)
        ));
    }
}
