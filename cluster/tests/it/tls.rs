//! Tests of mutual TLS: members with valid certificates, and callers with a wrong certificate or
//! none.

use crate::support::*;
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::tcp::Tcp;
use baton_cluster::peer::tls::{Tls, TlsFiles};
use baton_cluster::peer::transport::Transport;
use baton_cluster::{ClusterError, Compaction, Storage};
use baton_config::tls::CertificateError;
use baton_model::ids::ConductorId;
use baton_model::port::cluster::ClusterStatus;
use baton_model::port::peer::{PeerCallError, Peers};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Creates a new certificate authority and a certificate for `names` signed by that authority.
/// Writes them to files in `dir`.
fn certificates(dir: &Path, names: &[&str]) -> TlsFiles {
    let authority_key = KeyPair::generate().unwrap();
    let mut authority = CertificateParams::new(Vec::new()).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority_certificate = authority.self_signed(&authority_key).unwrap();
    let issuer = Issuer::new(authority, authority_key);
    let key = KeyPair::generate().unwrap();
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let certificate = CertificateParams::new(names)
        .unwrap()
        .signed_by(&key, &issuer)
        .unwrap();
    fs::create_dir_all(dir).unwrap();
    let files = TlsFiles {
        certificate: dir.join("certificate.pem"),
        key: dir.join("key.pem"),
        authority: dir.join("authority.pem"),
    };
    fs::write(&files.certificate, certificate.pem()).unwrap();
    fs::write(&files.key, key.serialize_pem()).unwrap();
    fs::write(&files.authority, authority_certificate.pem()).unwrap();
    files
}

fn secured(files: &TlsFiles) -> Arc<dyn Transport> {
    Arc::new(Tcp::new(Some(Tls::load(files).unwrap())))
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_certificates_agree_and_strangers_are_not_heard() {
    let dir = tempfile::tempdir().unwrap();
    let ours = secured(&certificates(
        &dir.path().join("ours"),
        &["c1", "c2", "c3", "friend"],
    ));
    let disks = std::array::from_fn::<_, 3, _>(|_| MemDisk::default());
    let founders = Founders::start_with(
        3,
        memory(&disks),
        Compaction::default(),
        ours.clone(),
        ENDLESS,
    )
    .await;
    founders.get(1).propose(change(1)).await.unwrap();
    founders.get(3).linearizable().await.unwrap();
    assert!(has(founders.get(3), 1));

    let via = vec![founders.addresses[&ConductorId(1)].clone()];
    let foreign = secured(&certificates(
        &dir.path().join("foreign"),
        &["stranger", "c1"],
    ));
    let plain: Arc<dyn Transport> = Arc::new(Tcp::default());
    // Three cases: a certificate from another authority, no certificate, and a valid certificate
    // for other host names.
    for (transport, expected) in [
        (foreign, "invalid peer certificate"),
        (plain, ""),
        (ours.clone(), "certificate has a different name"),
    ] {
        let storage = Storage::Memory(MemDisk::default());
        let mut options = options("stranger", storage, &address());
        options.transport = transport;
        options.entry.via = via.clone();
        options.entry.join_timeout = Duration::ZERO;
        let refused = start(options, 9).await.err().unwrap();
        assert!(
            matches!(refused, ClusterError::Unconfirmed { .. }),
            "{refused}"
        );
        assert!(refused.to_string().contains(expected), "{refused}");
        assert_eq!(founders.get(1).report().members.len(), 3);
    }
    let storage = Storage::Memory(MemDisk::default());
    let mut options = options("friend", storage, &address());
    options.transport = ours;
    options.entry.via = via;
    let friend = start(options, 9).await.unwrap();
    friend.linearizable().await.unwrap();
    assert!(has(&friend, 1));
    friend.shutdown().await;
    founders.stop_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_of_one_member_is_no_other_member() {
    let dir = tempfile::tempdir().unwrap();
    let all = certificates(&dir.path().join("all"), &["c1", "c2", "spy"]);
    let founders = Founders::start_with(
        2,
        directories(dir.path()),
        Compaction::default(),
        secured(&all),
        ENDLESS,
    )
    .await;
    founders.leader().await;
    // The impostor has the data and the id of conductor 2. But it presents the host name `spy`, for
    // which its certificate is valid, instead of `c2`.
    let data = dir.path().join("spy");
    copy(&dir.path().join("c2"), &data);
    let member = data.join("member.json");
    let known = fs::read_to_string(&member).unwrap();
    let forged = known.replace(r#""host_name": "c2""#, r#""host_name": "spy""#);
    assert_ne!(forged, known);
    fs::write(&member, forged).unwrap();
    let mut options = options("spy", Storage::Directory(data), &address());
    options.transport = secured(&all);
    options.request_timeout = Duration::from_millis(300);
    let spy = start(options, 5).await.unwrap();
    let called = spy.power_report(ConductorId(1), 1, DEADLINE).await;
    let Err(PeerCallError::NotSent { reason }) = called else {
        panic!("an impostor was heard: {called:?}");
    };
    assert!(
        reason.contains("conductor 2 is c2, the caller is spy"),
        "{reason}"
    );
    assert!(spy.linearizable().await.is_err());
    assert!(spy.propose(change(9)).await.is_err());
    founders.get(1).propose(change(1)).await.unwrap();
    assert!(!has(founders.get(1), 9));
    spy.shutdown().await;
    founders.stop_all().await;
}

#[test]
fn a_missing_certificate_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let mut files = certificates(dir.path(), &["c1"]);
    files.key = dir.path().join("nowhere.pem");
    let error = Tls::load(&files).err().unwrap();
    assert!(matches!(error, CertificateError::File { .. }));
    assert!(error.to_string().contains("nowhere.pem"), "{error}");
}
