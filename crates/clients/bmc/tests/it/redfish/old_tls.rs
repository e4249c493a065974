//! BMCs with old certificates, cipher suites and TLS versions. Their TLS is the real OpenSSL. A
//! build without the feature `openssl` must name the cause and the feature where it cannot connect.

use super::fake::FakeBmc;
use super::server::Server;
use super::{BUDGET, client, target};
use baton_bmc::HAS_OPENSSL;
use baton_model::driver::redfish::CERTIFICATE_KEY;
use baton_model::machine::PowerReading;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

const CIPHERS: &str = "redfish_tls_ciphers";
const MINIMUM: &str = "redfish_tls_minimum_version";
const VERIFY_CA: &str = "redfish_verify_ca";
const MODERN: &str = "ECDHE+AESGCM";

/// A directory with the files `cert` and `key`.
struct Identity(tempfile::TempDir);

impl Identity {
    /// Makes a certificate for 127.0.0.1. Its issuer is in the file `ca`.
    fn issued(key: &str) -> Self {
        Self::made_by(&format!(
            "openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca-key -out ca && \
             openssl req -x509 -newkey {key} -nodes -subj /CN=bmc -keyout key -out cert -CA ca -CAkey ca-key \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
        ))
    }

    /// OpenSSL 3.2 and later need `-x509v1`, which earlier versions do not know.
    fn version_1() -> Self {
        Self::made_by(
            "new='openssl req -config /dev/null -newkey rsa:2048 -nodes -subj /CN=bmc -keyout key'; \
             $new -x509v1 -out cert || ($new -out request && openssl x509 -req -in request -key key -out cert); \
             openssl x509 -in cert -text | grep 'Version: 1'",
        )
    }

    fn made_by(script: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut shell = std::process::Command::new("sh");
        let output = shell
            .args(["-c", script])
            .current_dir(&dir)
            .output()
            .expect("it starts");
        assert!(output.status.success(), "{output:?}");
        Self(dir)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn certificate(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(self.file("cert")).expect("a certificate")
    }

    fn pin(&self) -> String {
        let hash = <sha2::Sha256 as sha2::Digest>::digest(self.certificate());
        hash.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

struct Bmc {
    origin: String,
    server: Server,
    _proxy: Option<Child>,
}

impl Bmc {
    async fn start(identity: &Identity, version: &str, ciphers: &str) -> Self {
        let server = Server::plain(FakeBmc::new().handler()).await;
        let (_, port) = server.origin.rsplit_once(':').expect("a port");
        let mut proxy = Command::new("python3")
            .args([
                "-Wignore",
                "-c",
                include_str!("tls_proxy.py"),
                port,
                version,
                ciphers,
            ])
            .current_dir(&identity.0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("python3 is missing: run scripts/setup");
        let mut lines = BufReader::new(proxy.stdout.take().expect("a pipe")).lines();
        let port = lines.next_line().await.expect("a line").expect("a port");
        Self {
            origin: format!("https://127.0.0.1:{port}"),
            server,
            _proxy: Some(proxy),
        }
    }

    async fn is_read(&self, info: Value) {
        let target = target(&self.origin, info);
        let read = client().power_state(&target, BUDGET).await;
        assert_eq!(read, Ok(PowerReading::On), "{target:?}");
        let service = client().detect(&target, BUDGET).await.expect("Redfish");
        assert!(service.certificate.expect("TLS").is_trusted);
        self.server.take_requests();
    }

    async fn is_read_with_openssl(&self, info: Value) {
        if HAS_OPENSSL {
            self.is_read(info).await;
        } else {
            self.gets_no_request(info, "").await;
        }
    }

    /// `cause` is expected in the error of a build with OpenSSL.
    async fn gets_no_request(&self, info: Value, cause: &str) {
        let expected = if HAS_OPENSSL {
            cause
        } else {
            "--features openssl"
        };
        let error = self.error(info).await;
        assert!(error.contains(expected), "{error}");
    }

    async fn error(&self, info: Value) -> String {
        let read = client()
            .power_state(&target(&self.origin, info), BUDGET)
            .await;
        assert_eq!(self.server.take_lines(), Vec::<String>::new());
        read.expect_err("no connection").to_string()
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_pinned_certificate_may_have_version_1() {
    let identity = Identity::version_1();
    for version in ["TLSv1_2", "TLSv1_3"] {
        let bmc = Bmc::start(&identity, version, MODERN).await;
        bmc.is_read(json!({CERTIFICATE_KEY: identity.pin()})).await;
        bmc.is_read(json!({VERIFY_CA: identity.file("cert")})).await;
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_pinned_certificate_may_have_any_key_size() {
    for (key, version) in [
        ("rsa:512", "TLSv1_2"),
        ("rsa:1024", "TLSv1_2"),
        ("rsa:1024", "TLSv1_3"),
        ("ec -pkeyopt ec_paramgen_curve:P-521", "TLSv1_2"),
        ("ec -pkeyopt ec_paramgen_curve:P-521", "TLSv1_3"),
    ] {
        let identity = Identity::issued(key);
        let bmc = Bmc::start(&identity, version, MODERN).await;
        bmc.is_read_with_openssl(json!({CERTIFICATE_KEY: identity.pin()}))
            .await;
        bmc.is_read_with_openssl(json!({VERIFY_CA: identity.file("cert")}))
            .await;
        bmc.gets_no_request(json!({CERTIFICATE_KEY: "0".repeat(64)}), "has changed")
            .await;
        if let Some(bits) = key.strip_prefix("rsa:") {
            let error = bmc.error(json!({VERIFY_CA: identity.file("ca")})).await;
            assert!(error.contains(&format!("{bits}-bit RSA key")), "{error}");
        }
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn a_copy_of_an_old_certificate_is_refused_without_its_key() {
    let key =
        PrivateKeyDer::from_pem_file(Identity::issued("rsa:2048").file("key")).expect("a key");
    let key = rustls::crypto::ring::sign::any_supported_type(&key).expect("a key");
    for identity in [Identity::version_1(), Identity::issued("rsa:1024")] {
        for version in rustls::ALL_VERSIONS {
            let copy = CertifiedKey::new(vec![identity.certificate()], Arc::clone(&key));
            let config = baton_config::tls::server_builder(&[version])
                .with_no_client_auth()
                .with_cert_resolver(Arc::new(SingleCertAndKey::from(copy)));
            let server = Server::tls(Arc::new(config).into(), FakeBmc::new().handler()).await;
            let bmc = Bmc {
                origin: server.origin.clone(),
                server,
                _proxy: None,
            };
            for ciphers in [None, Some("ALL")] {
                let error = bmc
                    .error(json!({CERTIFICATE_KEY: identity.pin(), CIPHERS: ciphers}))
                    .await;
                assert!(
                    !HAS_OPENSSL || error.to_lowercase().contains("signature"),
                    "{error}"
                );
            }
        }
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn rsa_key_exchange_and_cbc_need_the_cipher_list_of_the_node() {
    let identity = Identity::issued("rsa:2048");
    let (pin, ca) = (identity.pin(), identity.file("ca"));
    for suite in ["AES256-GCM-SHA384", "ECDHE-RSA-AES256-SHA"] {
        let bmc = Bmc::start(&identity, "TLSv1_2", suite).await;
        let advice = format!("set {CIPHERS} to {suite},");
        for mut info in [
            json!({VERIFY_CA: false}),
            json!({VERIFY_CA: ca}),
            json!({CERTIFICATE_KEY: pin}),
        ] {
            bmc.gets_no_request(info.clone(), &advice).await;
            info[CIPHERS] = suite.into();
            bmc.is_read_with_openssl(info).await;
        }
        for (info, cause) in [
            (json!({CIPHERS: suite}), "was not issued by"),
            (
                json!({CIPHERS: suite, CERTIFICATE_KEY: "0".repeat(64)}),
                "has changed",
            ),
            (json!({CIPHERS: suite, MINIMUM: "1.3"}), "at most TLS 1.2"),
            (json!({CIPHERS: "AES257"}), "selects no usable cipher suite"),
        ] {
            bmc.gets_no_request(info, cause).await;
        }
    }
    let bmc = Bmc::start(&identity, "TLSv1_2", "aNULL:eNULL").await;
    let info = json!({VERIFY_CA: false, CIPHERS: "ALL:eNULL:@SECLEVEL=0"});
    bmc.gets_no_request(info, "none of the offered cipher suites")
        .await;
}

#[tokio::test]
#[ignore = "needs programs"]
async fn tls_1_1_needs_the_minimum_version_of_the_node() {
    let identity = Identity::issued("rsa:1024");
    let allowed = json!({CERTIFICATE_KEY: identity.pin(), MINIMUM: "1.1"});
    let bmc = Bmc::start(&identity, "TLSv1_1", "DEFAULT").await;
    bmc.is_read_with_openssl(allowed.clone()).await;
    for ciphers in [None, Some("ALL:@SECLEVEL=0")] {
        bmc.gets_no_request(
            json!({VERIFY_CA: false, CIPHERS: ciphers}),
            "at most TLS 1.1",
        )
        .await;
    }
    let bmc = Bmc::start(&identity, "TLSv1", "DEFAULT").await;
    bmc.gets_no_request(allowed, "only TLS 1.0;").await;
}
