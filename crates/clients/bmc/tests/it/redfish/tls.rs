//! Tests of TLS in the Redfish client: certificates, session resumption, and BMCs whose TLS version
//! is too old.

use super::fake::FakeBmc;
use super::server::{Reply, Server};
use super::{BUDGET, client, target};
use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_config::sections::RedfishSection;
use baton_model::driver::redfish::{CERTIFICATE_KEY, RedfishAuth, TlsMinimum};
use baton_model::machine::{BmcError, PowerReading};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

/// A certificate authority and a directory to put files into.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    pub(crate) dir: tempfile::TempDir,
}

/// A server certificate with its key, as PEM.
pub(crate) struct Identity {
    pub(crate) certificate: String,
    pub(crate) key: String,
    der: rustls::pki_types::CertificateDer<'static>,
    key_der: Vec<u8>,
}

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("a CA");
        let dir = tempfile::tempdir().expect("a directory");
        Self { issuer, dir }
    }

    pub(crate) fn issue(&self, name: &str) -> Identity {
        let params = CertificateParams::new([name.to_owned()]).expect("a name");
        let key = KeyPair::generate().expect("a key");
        let certificate = params
            .signed_by(&key, &*self.issuer)
            .expect("a certificate");
        Identity::of(&certificate, &key)
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.write("ca.pem", &self.issuer.pem())
    }

    pub(crate) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        path
    }
}

impl Identity {
    fn of(certificate: &rcgen::Certificate, key: &KeyPair) -> Self {
        Self {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
            der: certificate.der().clone(),
            key_der: key.serialize_der(),
        }
    }

    /// Creates a certificate as a BMC does: self-signed, marked as a CA, and issued for an
    /// unrelated name.
    fn self_signed() -> Self {
        let mut params = CertificateParams::new(["bmc.local".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("a certificate");
        Self::of(&certificate, &key)
    }

    fn acceptor(&self, versions: &[&'static rustls::SupportedProtocolVersion]) -> TlsAcceptor {
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.key_der.clone()));
        let config = baton_config::tls::server_builder(versions)
            .with_no_client_auth()
            .with_single_cert(vec![self.der.clone()], key)
            .expect("a server configuration");
        TlsAcceptor::from(Arc::new(config))
    }
}

const BOTH: &[&rustls::SupportedProtocolVersion] =
    &[&rustls::version::TLS12, &rustls::version::TLS13];

async fn tls_server(identity: &Identity) -> Server {
    Server::tls(identity.acceptor(BOTH), FakeBmc::new().handler()).await
}

#[tokio::test]
async fn checks_the_certificate_as_configured() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let server = tls_server(&authority.issue("127.0.0.1")).await;
    let ca = authority.ca_file();
    let read = async |verify: serde_json::Value| {
        let target = target(&server.origin, json!({ "redfish_verify_ca": verify }));
        client().power_state(&target, BUDGET).await
    };
    assert_eq!(read(json!(ca)).await, Ok(PowerReading::On), "CA file");
    assert_eq!(
        read(json!(authority.dir.path())).await,
        Ok(PowerReading::On),
        "CA directory"
    );
    assert_eq!(read(json!(false)).await, Ok(PowerReading::On), "no check");
    for verify in [json!(true), json!(stranger.ca_file())] {
        let error = read(verify).await.expect_err("not trusted");
        assert!(matches!(error, BmcError::Tls { .. }), "{error}");
        assert!(error.to_string().contains("redfish_verify_ca"), "{error}");
    }
    // The error must not reveal to an API user which files exist.
    let empty = stranger.write("empty.pem", "no certificate");
    for path in ["/nowhere/ca.pem", empty.to_str().expect("UTF-8")] {
        let error = read(json!(path)).await.expect_err("no certificate");
        assert!(matches!(error, BmcError::Misconfigured { .. }), "{error}");
        let message = error.to_string().replace(path, "PATH");
        assert!(
            message.ends_with(
                "redfish_verify_ca PATH is not a readable file or directory with PEM certificates"
            ),
            "{message}"
        );
    }
}

#[tokio::test]
async fn detection_shows_the_certificate_and_sends_no_credentials() {
    let authority = Authority::new();
    let server = tls_server(&authority.issue("127.0.0.1")).await;
    for (ca, is_trusted) in [(authority.ca_file(), true), ("/nowhere".into(), false)] {
        let target = target(&server.origin, json!({"redfish_verify_ca": ca}));
        let service = client().detect(&target, BUDGET).await.expect("Redfish");
        assert!(service.is_confirmed);
        assert_eq!(service.certificate.expect("TLS").is_trusted, is_trusted);
        let requests = server.take_requests();
        assert_eq!(requests.len(), 1);
        assert_eq!(requests[0].line(), "GET /redfish/v1/");
        assert_eq!(requests[0].header("authorization"), None);
    }
}

#[tokio::test]
async fn a_pinned_certificate_is_the_only_one_that_is_accepted() {
    let own = Identity::self_signed();
    for version in BOTH {
        let handler = FakeBmc::new().handler();
        let server = Server::tls(own.acceptor(&[version]), move |seen| match handler(seen) {
            Reply::Bytes(bytes) => Reply::Last(bytes),
            other => other,
        })
        .await;
        let (client, unpinned) = (client(), target(&server.origin, json!({})));
        let service = client.detect(&unpinned, BUDGET).await.expect("Redfish");
        let sha256 = service.certificate.expect("TLS").sha256;
        let pinned = target(&server.origin, json!({CERTIFICATE_KEY: sha256}));
        let read = client.power_state(&pinned, BUDGET).await;
        assert_eq!(read, Ok(PowerReading::On));
        assert!(client.stats().handshakes_resumed > 0);

        server.take_requests();
        let other = target(&server.origin, json!({CERTIFICATE_KEY: "0".repeat(64)}));
        for _ in 0..2 {
            let error = client.power_state(&other, BUDGET).await.expect_err("other");
            let advice = format!("--trust {sha256}");
            assert!(error.to_string().contains(&advice), "{error}");
        }
        assert_eq!(server.take_lines(), Vec::<String>::new());
    }
}

#[tokio::test]
async fn a_pinned_certificate_needs_its_key() {
    let (own, other) = (Identity::self_signed(), Identity::self_signed());
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(other.key_der));
    let key = rustls::crypto::ring::sign::any_supported_type(&key).expect("a key");
    let mismatched = Arc::new(CertifiedKey::new(vec![own.der], key));
    for version in BOTH {
        let config = baton_config::tls::server_builder(&[version])
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&mismatched))));
        let server = Server::tls(Arc::new(config).into(), FakeBmc::new().handler()).await;
        let (client, unpinned) = (client(), target(&server.origin, json!({})));
        let service = client.detect(&unpinned, BUDGET).await.expect("Redfish");
        let sha256 = service.certificate.expect("TLS").sha256;
        let pinned = target(&server.origin, json!({CERTIFICATE_KEY: sha256}));
        let error = client.power_state(&pinned, BUDGET).await;
        assert!(matches!(error, Err(BmcError::Tls { .. })), "{error:?}");
    }
}

/// After a BMC's CA certificate is removed, the client must stop trusting the BMC. Neither a cached
/// copy of the certificate nor a resumed TLS session must keep the trust alive.
#[tokio::test]
async fn a_ca_that_was_removed_is_trusted_no_more() {
    let (authority, stranger) = (Authority::new(), Authority::new());
    let identity = authority.issue("127.0.0.1");
    let handler = FakeBmc::new().handler();
    let server = Server::tls(identity.acceptor(BOTH), move |seen| match handler(seen) {
        Reply::Bytes(bytes) => Reply::Last(bytes),
        other => other,
    })
    .await;
    let file = authority.ca_file();
    let target = target(&server.origin, json!({ "redfish_verify_ca": file }));
    let client = client();
    let read = async || client.power_state(&target, BUDGET).await;
    let later = async || {
        tokio::time::pause();
        tokio::time::advance(std::time::Duration::from_secs(10)).await;
        tokio::time::resume();
    };
    assert_eq!(read().await, Ok(PowerReading::On));
    later().await;
    let full = client.stats().handshakes_full;
    assert_eq!(read().await, Ok(PowerReading::On));
    assert_eq!(
        client.stats().handshakes_full,
        full,
        "the same CA keeps its tickets"
    );
    std::fs::write(&file, "half a file").expect("written");
    later().await;
    assert_eq!(read().await, Ok(PowerReading::On), "the old file counts");
    std::fs::copy(stranger.ca_file(), &file).expect("replaced");
    later().await;
    let error = read().await.expect_err("not trusted any more");
    assert!(matches!(error, BmcError::Tls { .. }), "{error}");
}

#[tokio::test]
async fn the_configured_ca_stands_in_for_true() {
    let authority = Authority::new();
    let server = tls_server(&authority.issue("127.0.0.1")).await;
    let ca = authority.ca_file().to_str().expect("a path").to_owned();
    let client = RedfishClient::new(RedfishConfig {
        verify_ca: Some(ca.into()),
        ..RedfishConfig::default()
    });
    let target = target(&server.origin, json!({}));
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
async fn a_certificate_for_another_name_is_refused_unless_it_is_the_configured_one() {
    let authority = Authority::new();
    let other = authority.issue("other.example");
    let server = tls_server(&other).await;
    let against_ca = target(
        &server.origin,
        json!({"redfish_verify_ca": authority.ca_file()}),
    );
    let error = client()
        .power_state(&against_ca, BUDGET)
        .await
        .expect_err("wrong name");
    assert!(error.to_string().contains("other.example"), "{error}");

    let homemade = Identity::self_signed();
    let server = tls_server(&homemade).await;
    let file = authority.write("bmc.pem", &homemade.certificate);
    let pinned = target(&server.origin, json!({ "redfish_verify_ca": file }));
    assert_eq!(
        client().power_state(&pinned, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
async fn a_changed_certificate_is_an_error_until_the_file_follows() {
    let authority = Authority::new();
    let (old, new) = (Identity::self_signed(), Identity::self_signed());
    let server = tls_server(&new).await;
    let file = authority.write("bmc.pem", &old.certificate);
    let (client, target) = (
        client(),
        target(&server.origin, json!({ "redfish_verify_ca": file })),
    );
    let error = client
        .power_state(&target, BUDGET)
        .await
        .expect_err("changed");
    assert!(matches!(error, BmcError::Tls { .. }), "{error}");
    authority.write("bmc.pem", &new.certificate);
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::On)
    );
}

#[tokio::test]
async fn reconnects_resume_the_tls_session() {
    let authority = Authority::new();
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let identity = authority.issue("127.0.0.1");
        let handler = FakeBmc::new().handler();
        let server = Server::tls(identity.acceptor(&[version]), move |seen| {
            match handler(seen) {
                Reply::Bytes(bytes) => Reply::Last(bytes),
                other => other,
            }
        })
        .await;
        let target = target(
            &server.origin,
            json!({"redfish_verify_ca": authority.ca_file()}),
        );
        let client = client();
        for _ in 0..4 {
            assert_eq!(
                client.power_state(&target, BUDGET).await,
                Ok(PowerReading::On)
            );
        }
        let stats = client.stats();
        assert_eq!(stats.handshakes_full, 1, "{version:?}");
        assert_eq!(stats.handshakes_resumed, 6, "{version:?}");
    }
}

/// Simple servers close the connection without a TLS `close_notify`. The client must accept such a
/// close as the end of a response without `Content-Length`, but must reject truncated JSON.
#[tokio::test]
async fn an_answer_may_end_with_its_connection_and_half_of_one_is_none() {
    let identity = Identity::self_signed();
    let (whole, half) = ("{\"PowerState\": \"On\"}", "{\"PowerState\": \"O");
    // A cipher list selects OpenSSL.
    for (body, ciphers) in [(whole, ""), (half, ""), (whole, "HIGH"), (half, "HIGH")] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.expect("a free port");
        let origin = format!("https://{}", listener.local_addr().expect("bound"));
        let acceptor = identity.acceptor(BOTH);
        tokio::spawn(async move {
            let (tcp, _) = listener.accept().await.expect("the client");
            let mut tls = acceptor.accept(tcp).await.expect("TLS");
            tls.read_u8().await.expect("a request");
            let answer = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}");
            tls.write_all(answer.as_bytes()).await.expect("sent");
            tls.flush().await.expect("sent");
            let (mut tcp, _) = tls.into_inner();
            tcp.shutdown().await.expect("the end");
            // Read the rest of the request, because closing a socket with unread data would send a
            // TCP reset.
            drop(tcp.read_to_end(&mut Vec::new()).await);
        });
        let extra = json!({
            "redfish_username": null, "redfish_system_id": "/s", "redfish_verify_ca": false,
            "redfish_tls_ciphers": ciphers,
        });
        let read = client().power_state(&target(&origin, extra), BUDGET).await;
        assert_eq!(read.is_ok(), body == whole, "{read:?}");
    }
}

#[tokio::test]
async fn tls_minimum_is_kept() {
    let authority = Authority::new();
    let identity = authority.issue("127.0.0.1");
    let acceptor = identity.acceptor(&[&rustls::version::TLS12]);
    let server = Server::tls(acceptor, FakeBmc::new().handler()).await;
    let read = async |minimum: &str| {
        let target = target(
            &server.origin,
            json!({"redfish_verify_ca": false, "redfish_tls_minimum_version": minimum}),
        );
        client().power_state(&target, BUDGET).await
    };
    assert_eq!(read("1.2").await, Ok(PowerReading::On));
    assert!(matches!(read("1.3").await, Err(BmcError::Tls { .. })));
}

/// Earlier versions ignored these options, so nodes can have any value in them.
#[tokio::test]
async fn options_for_old_tls_never_lock_out_a_modern_bmc() {
    let acceptor = Identity::self_signed().acceptor(&[&rustls::version::TLS12]);
    let server = Server::tls(acceptor, FakeBmc::new().handler()).await;
    let lists = json!([
        null,
        "",
        "HIGH",
        "AES256-SHA",
        "nonsense",
        "a\0b",
        7,
        ["HIGH"],
        "HIGH:".repeat(9000)
    ]);
    for ciphers in lists.as_array().expect("a list") {
        let info = json!({"redfish_verify_ca": false, "redfish_tls_minimum_version": "1.1", "redfish_tls_ciphers": ciphers});
        let read = client()
            .power_state(&target(&server.origin, info), BUDGET)
            .await;
        assert_eq!(read, Ok(PowerReading::On), "{ciphers}");
    }
}

#[tokio::test]
async fn the_configuration_says_what_nodes_leave_open() {
    let authority = Authority::new();
    let identity = authority.issue("127.0.0.1");
    let acceptor = identity.acceptor(&[&rustls::version::TLS12]);
    let server = Server::tls(acceptor, FakeBmc::new().handler()).await;
    let strict = RedfishSection {
        tls_minimum_version: Some(TlsMinimum::V1_3),
        ..RedfishSection::default()
    };
    let basic = RedfishSection {
        auth_type: RedfishAuth::Basic,
        ..RedfishSection::default()
    };
    let read = async |section: &RedfishSection, mut extra: serde_json::Value| {
        extra["redfish_verify_ca"] = json!(false);
        let client = RedfishClient::new(RedfishConfig::from(section));
        let read = client
            .power_state(&target(&server.origin, extra), BUDGET)
            .await;
        read.map(|_| client.stats().logins)
    };
    let refused = read(&strict, json!({})).await;
    assert!(matches!(refused, Err(BmcError::Tls { .. })), "{refused:?}");
    let own = json!({"redfish_tls_minimum_version": "1.2"});
    assert_eq!(read(&strict, own).await, Ok(1));
    assert_eq!(read(&basic, json!({})).await, Ok(0));
    let own = json!({"redfish_auth_type": "session"});
    assert_eq!(read(&basic, own).await, Ok(1));
}

/// Accepts connections and responds to the first packet of each with these bytes.
async fn answers_with(bytes: &'static [u8]) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a free port");
    let origin = format!("https://{}", listener.local_addr().expect("bound"));
    tokio::spawn(async move {
        while let Ok((mut tcp, _)) = listener.accept().await {
            let mut hello = [0_u8; 2048];
            drop(tcp.read(&mut hello).await);
            drop(tcp.write_all(bytes).await);
            drop(tcp.shutdown().await);
        }
    });
    origin
}

#[tokio::test]
async fn a_bmc_with_old_tls_is_named_as_such() {
    // Two fatal alerts that TLS 1.0 servers send: `protocol_version` (70) and `handshake_failure`
    // (40) (RFC 8446 §6).
    for alert in [
        &b"\x15\x03\x01\x00\x02\x02\x46"[..],
        b"\x15\x03\x01\x00\x02\x02\x28",
    ] {
        let origin = answers_with(alert).await;
        let error = client()
            .power_state(&target(&origin, json!({})), BUDGET)
            .await
            .expect_err("too old");
        assert!(matches!(error, BmcError::Tls { .. }), "{error}");
        assert!(error.to_string().contains("TLS 1.0 or 1.1"), "{error}");
    }
    let origin = answers_with(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    let error = client()
        .power_state(&target(&origin, json!({})), BUDGET)
        .await
        .expect_err("no TLS");
    assert!(
        error.to_string().contains("this port does not use TLS"),
        "{error}"
    );
    let origin = answers_with(b"").await;
    let error = client()
        .power_state(&target(&origin, json!({})), BUDGET)
        .await
        .expect_err("closed");
    assert!(matches!(error, BmcError::Unreachable { .. }), "{error}");
}
