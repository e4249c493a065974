//! Tests that a client uses renewed files of certificates without a restart.

use baton_config::tls;
use rcgen::{CertifiedKey, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

fn identity() -> CertifiedKey<KeyPair> {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

async fn trusts(client: &TlsConnector, server: &CertifiedKey<KeyPair>) -> bool {
    let key = PrivateKeyDer::Pkcs8(server.signing_key.serialize_der().into());
    let config = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS).with_no_client_auth();
    let config = config.with_single_cert(vec![server.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let (near, far) = tokio::io::duplex(1 << 16);
    let connect = client.connect("localhost".try_into().unwrap(), near);
    tokio::join!(connect, acceptor.accept(far)).0.is_ok()
}

#[tokio::test]
async fn a_renewed_file_counts_and_a_broken_one_leaves_the_old_one_in_effect() {
    let (dir, old, new) = (tempfile::tempdir().unwrap(), identity(), identity());
    let [ca, broken, own] = ["ca", "broken", "own"].map(|name| dir.path().join(name));
    let pair = |one: &CertifiedKey<KeyPair>| one.cert.pem() + &one.signing_key.serialize_pem();
    for file in [&ca, &broken, &own] {
        fs::write(file, pair(&old)).unwrap();
    }
    let [of_broken, of_ca] = [&broken, &ca].map(|file| {
        let config = tls::client(Some(file), false).unwrap();
        TlsConnector::from(Arc::new(config.with_no_client_auth()))
    });
    let resolver = tls::client_certificate(&own, &own).unwrap();
    assert!(trusts(&of_ca, &old).await && !trusts(&of_ca, &new).await);

    // A bundle whose second certificate is not written yet.
    fs::write(&broken, new.cert.pem() + &old.cert.pem()[..100]).unwrap();
    for file in [&ca, &own] {
        fs::write(file, pair(&new)).unwrap();
    }
    let shows_new = || resolver.resolve(&[], &[]).unwrap().cert[0] == *new.cert.der();
    let renewed = async {
        while !(trusts(&of_ca, &new).await && shows_new()) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(20), renewed).await.unwrap();
    assert!(!trusts(&of_ca, &old).await && trusts(&of_broken, &old).await);
}
