//! Tests the renewal of the certificates of `[cluster]` while the conductors run.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Conductor, Endpoint, Rack, tls_options};
use crate::support::{eventually, rewrite};
use baton_cluster::peer::certs::{CertsRequest, make};
use baton_model::ids::WallMs;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use tokio::time::Instant;

/// A time in the year 2001.
const ISSUED: WallMs = WallMs(1_000_000_000_000);
const CENTURY: u16 = 36_500;

/// Creates certificates in the new directory `dir`, signed by the CA in `signer` or by a new one.
fn issue(dir: PathBuf, signer: Option<&Path>, days: u16) -> PathBuf {
    fs::create_dir(&dir).unwrap();
    if let Some(signer) = signer {
        for name in ["ca.pem", "ca.key"] {
            fs::copy(signer.join(name), dir.join(name)).unwrap();
        }
    }
    let request = CertsRequest {
        hosts: ["c1", "c2", "c3"].map(String::from).into(),
        shared: Vec::new(),
        dir: dir.clone(),
        days,
        ca_days: CENTURY,
    };
    make(&request, ISSUED).unwrap();
    dir
}

/// Replaces all files of a conductor by renaming a symbolic link, as Kubernetes does for a secret.
fn mount(conductor: &Conductor, files: &Path) {
    symlink(files, conductor.dir.join("next")).unwrap();
    fs::rename(conductor.dir.join("next"), conductor.dir.join("secret")).unwrap();
}

/// Connects to the conductor, which makes it check its files, until its log has `text`.
fn connect_until_logged(conductor: &Conductor, text: &str) {
    eventually(text, || {
        drop(TcpStream::connect(conductor.endpoint.peer()));
        conductor.log().contains(text).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn renewed_certificates_are_used_without_a_restart_and_expired_ones_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let first = issue(dir.path().join("first"), None, CENTURY);
    let expired = issue(dir.path().join("expired"), Some(&first), 1);
    let second = issue(dir.path().join("second"), None, CENTURY);
    let places = [(); 3].map(|()| Endpoint::loopback());
    let mut rack = Rack::configure(dir.path(), &places, Some(&first));
    for one in &rack.conductors {
        let linked = tls_options(&one.dir.join("secret"), &one.host);
        rewrite(&one.config(), &tls_options(&first, &one.host), &linked);
        mount(one, &first);
    }
    rack.start_all();

    // Both sides name the expiry, once a minute. The conductor recovers without another restart.
    rack.at_mut(3).stop();
    mount(rack.at(3), &expired);
    let began = Instant::now();
    rack.at_mut(3).start();
    let refusals = [
        (
            3,
            "refused the certificate of this one",
            "CertificateExpired",
        ),
        (
            1,
            "refused the certificate of another",
            "certificate expired",
        ),
    ];
    for (number, text, reason) in refusals {
        let is_named = |line: &str| line.contains(text) && line.contains(reason);
        eventually(reason, || {
            let log = rack.at(number).log();
            log.lines().any(is_named).then_some(())
        });
    }
    assert_eq!(rack.at(3).nodes(), None);
    mount(rack.at(3), &first);
    rack.write(3);
    for (number, text, _) in refusals {
        let lines = rack.at(number).log().matches(text).count();
        assert!(
            lines as u64 <= 1 + began.elapsed().as_secs() / 60,
            "{lines}"
        );
    }

    // An expired certificate does not replace one that works.
    mount(rack.at(3), &expired);
    connect_until_logged(rack.at(3), "still using the old ones");
    mount(rack.at(3), &first);

    // With a new certificate and the old key, the old pair stays in use.
    let half = issue(dir.path().join("half"), Some(&first), CENTURY);
    for one in &rack.conductors[..2] {
        let key = format!("{}.key", one.host);
        fs::copy(first.join(&key), half.join(&key)).unwrap();
        mount(one, &half);
        connect_until_logged(one, "still using the old ones");
    }
    rack.at_mut(3).stop();
    rack.at_mut(3).start();
    rack.write(3);

    // A conductor that trusts only a new CA gets in, so the others use all three new files.
    rack.at_mut(3).stop();
    for one in &rack.conductors {
        mount(one, &second);
    }
    rack.at_mut(3).start();
    rack.write(3);
    rack.settle();
}
