//! TLS handshakes through OpenSSL, for the versions, cipher suites and keys that rustls lacks.
//!
//! OpenSSL verifies that the BMC has the key of its certificate. The caller must check the
//! certificate before it sends anything, so both libraries trust the same certificates. Sessions
//! are not resumed, because the binding offers that only as an unsafe function.

use super::ConnectError;
use super::tls_error::{HandshakeError, broken};
use baton_model::driver::redfish::{RedfishTarget, TlsMinimum};
use openssl::error::ErrorStack;
use openssl::ssl::{Ssl, SslContext, SslMethod, SslMode, SslOptions, SslVersion};
use rustls::pki_types::{CertificateDer, ServerName};
use std::pin::Pin;
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

/// The cipher suites that rustls offers for TLS 1.2.
const STRICT_CIPHERS: &str = "ECDHE+AESGCM:ECDHE+CHACHA20";
/// The longest cipher list. The names of all cipher suites of OpenSSL have about 4,000 bytes.
const CIPHERS_BYTES_MAX: usize = 8192;
/// `SSL_OP_LEGACY_SERVER_CONNECT`: accepts servers without RFC 5746, as rustls does.
const LEGACY_SERVER_CONNECT: SslOptions = SslOptions::from_bits_retain(1 << 2);

pub(super) struct Connection {
    pub(super) stream: SslStream<TcpStream>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

impl From<ErrorStack> for HandshakeError {
    fn from(stack: ErrorStack) -> Self {
        let reason = stack.errors().last().and_then(|error| error.reason());
        Self::Incompatible(reason.unwrap_or("unknown error").to_owned())
    }
}

/// Does a handshake with the options of a node.
pub(super) async fn connect(
    tcp: TcpStream,
    name: &ServerName<'_>,
    target: &RedfishTarget,
    minimum: TlsMinimum,
) -> Result<Connection, HandshakeError> {
    let (minimum, ciphers) = match minimum {
        // TLS 1.1 has no AEAD cipher suites.
        _ if target.allows_tls_1_1 => (SslVersion::TLS1_1, "DEFAULT"),
        TlsMinimum::V1_2 => (SslVersion::TLS1_2, STRICT_CIPHERS),
        TlsMinimum::V1_3 => (SslVersion::TLS1_3, STRICT_CIPHERS),
    };
    let ciphers = target.tls_ciphers.as_deref().unwrap_or(ciphers);
    handshake(tcp, name, minimum, ciphers).await
}

/// Returns which option the node needs. A BMC that refuses a handshake does not say why, so this
/// offers everything, looks at the BMC's choice, and closes the connection without sending data.
pub(super) async fn diagnose(
    tcp: TcpStream,
    name: &ServerName<'_>,
    target: &RedfishTarget,
    minimum: TlsMinimum,
) -> Option<String> {
    let connection = handshake(tcp, name, SslVersion::TLS1, "ALL").await.ok()?;
    let ssl = connection.stream.ssl();
    let version = match ssl.version2()? {
        SslVersion::TLS1 => {
            return Some("the BMC has only TLS 1.0; update its firmware, or use IPMI".into());
        }
        SslVersion::TLS1_1 if !target.allows_tls_1_1 => "1.1",
        SslVersion::TLS1_2 if minimum == TlsMinimum::V1_3 => "1.2",
        SslVersion::TLS1_3 => return None,
        _ => {
            let cipher = ssl.current_cipher()?.name();
            return Some(format!(
                "the BMC needs another cipher suite; set redfish_tls_ciphers to {cipher}, and append :@SECLEVEL=0 if that fails"
            ));
        }
    };
    Some(format!(
        "the BMC has at most TLS {version}; update its firmware, or set redfish_tls_minimum_version to \"{version}\""
    ))
}

async fn handshake(
    tcp: TcpStream,
    name: &ServerName<'_>,
    minimum: SslVersion,
    ciphers: &str,
) -> Result<Connection, HandshakeError> {
    let context = context(minimum, ciphers)?;
    let mut ssl = Ssl::new(&context)?;
    if let ServerName::DnsName(name) = name {
        ssl.set_hostname(name.as_ref().trim_end_matches('.'))?;
    }
    let mut stream = SslStream::new(ssl, tcp)?;
    if let Err(error) = Pin::new(&mut stream).connect().await {
        return Err(match error.ssl_error() {
            Some(stack) => stack.clone().into(),
            None => broken(&error).into(),
        });
    }
    let chain = stream.ssl().peer_cert_chain().into_iter().flatten();
    let chain = chain
        .map(|one| one.to_der().map(Into::into))
        .collect::<Result<_, _>>()?;
    Ok(Connection { stream, chain })
}

fn context(minimum: SslVersion, ciphers: &str) -> Result<SslContext, HandshakeError> {
    let mut context = SslContext::builder(SslMethod::tls_client())?;
    context.set_min_proto_version(Some(minimum))?;
    // Before TLS 1.2, handshakes are signed with SHA-1, which only level 0 allows. `@SECLEVEL` in
    // the cipher list overrides this.
    context.set_security_level(match minimum {
        SslVersion::TLS1 | SslVersion::TLS1_1 => 0,
        _ => 1,
    });
    // A renegotiation could replace the certificate after it was checked. Simple servers close
    // without a `close_notify`.
    context.set_options(
        SslOptions::ALL
            | SslOptions::NO_RENEGOTIATION
            | LEGACY_SERVER_CONNECT
            | SslOptions::IGNORE_UNEXPECTED_EOF,
    );
    // `AsyncWrite` may repeat a write from another buffer, and idle connections need none.
    context.set_mode(
        SslMode::ACCEPT_MOVING_WRITE_BUFFER
            | SslMode::ENABLE_PARTIAL_WRITE
            | SslMode::RELEASE_BUFFERS,
    );
    // Never without authentication or encryption. The binding panics at a zero byte.
    let list = format!("{}:!aNULL:!eNULL", ciphers.trim());
    if list.len() > CIPHERS_BYTES_MAX
        || list.contains('\0')
        || context.set_cipher_list(&list).is_err()
    {
        let reason = "redfish_tls_ciphers selects no usable cipher suite; `openssl ciphers` lists their names";
        return Err(ConnectError::Misconfigured(reason.into()).into());
    }
    Ok(context.build())
}
