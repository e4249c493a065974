//! Gives baton and `curl` the same URLs and the same servers. What `curl` can download, baton can.

use super::rig::short_timeouts;
use baton_config::tls;
use baton_provision::web::{Web, WebAddress, WebOptions};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;

/// Each case starts a `curl`.
const CASES: usize = 150;
const LOGIN: &str = "([a-z]{1,3}(%40[a-z])?(:([a-z!$=+]|%2F|%3A|%25|%C3%A4){0,4})?@)?";
const HOST: &str = "localhost|LocalHost|127\\.0\\.0\\.1";
const PATH: &str = "(/([a-z+,;=@~]{1,2}|\\.|\\.\\.|%2F|%20|%C3%A4|ä)){0,3}/?";
const QUERY: &str = "(\\?([a-z=&/+:?]|%2B|\\.\\.){1,4})?(#[a-z/?]{0,2})?";
/// `HERE` stands for the server itself.
const LOCATION: &str = "(http://HERE/|//HERE/|/|\\./|\\.\\./|[a-z]/\\.\\./)?[a-z]([a-zä/]|%20| [a-z]){0,3}(\\?[a-z=/]{1,3})?";

/// The `Location` for the next request.
type Redirect = Arc<Mutex<Option<String>>>;

/// Responds with what matters about a request. Like some mirrors, it demands a `User-Agent`.
async fn echo(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    redirect: Redirect,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&head);
    let header = |name: &str| {
        let mut all = head.lines().filter_map(|line| line.split_once(": "));
        all.find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    };
    // Encodings differ in their case, and in what is encoded without a need.
    let target = head.split(' ').nth(1).unwrap().replace("%2F", "(slash)");
    let target = percent_encoding::percent_decode_str(&target).decode_utf8_lossy();
    let body = format!("{target} {:?}", header("authorization"));
    let status = match (redirect.lock().unwrap().take(), header("user-agent")) {
        (_, None) => "403 Forbidden".to_owned(),
        (Some(location), _) => format!("302 Found\r\nLocation: {location}"),
        (None, _) => "200 OK".to_owned(),
    };
    let length = body.len();
    let response =
        format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await
}

fn curl(url: &str, cafile: Option<&Path>) -> Option<String> {
    let mut curl = Command::new("curl");
    curl.args(["-q", "-sfLg", "--noproxy", "*", url]);
    curl.args(cafile.iter().flat_map(|file| ["--cacert".as_ref(), *file]));
    let output = curl.output().unwrap();
    output
        .status
        .success()
        .then(|| String::from_utf8(output.stdout).unwrap())
}

async fn baton(url: &str, cafile: Option<&Path>) -> Result<String, String> {
    let trust = |file| {
        Arc::new(
            tls::client(Some(file), false)
                .unwrap()
                .with_no_client_auth(),
        )
    };
    let web = Web::new(WebOptions {
        tls: cafile.map(trust),
        silence_max: Duration::from_secs(20),
        duration_max: Duration::from_secs(60),
        ..short_timeouts()
    });
    let content = Box::pin(web.read(&WebAddress::parse(url)?, 1000)).await;
    Ok(String::from_utf8(content.map_err(|error| error.to_string())?.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_server_gets_the_same_path_and_login_as_from_curl() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, redirect) = (listener.local_addr().unwrap().port(), Redirect::default());
    let next = Arc::clone(&redirect);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            tokio::spawn(echo(tcp, Arc::clone(&next)));
        }
    });
    let cases = (LOGIN, HOST, PATH, QUERY, prop::option::of(LOCATION));
    let mut runner = TestRunner::deterministic();
    for _ in 0..CASES {
        let (login, host, path, query, location) = cases.new_tree(&mut runner).unwrap().current();
        let url = format!("http://{login}{host}:{port}{path}{query}");
        // curl 7.88 takes a `/` or `?` in the fragment for a part of the base of a redirect.
        let fragment = query.split_once('#').unwrap_or_default().1;
        let location = location.filter(|_| !fragment.contains(['/', '?']));
        let location = location.map(|text| text.replace("HERE", &format!("{host}:{port}")));
        redirect.lock().unwrap().clone_from(&location);
        let expected = curl(&url, None).expect(&url);
        redirect.lock().unwrap().clone_from(&location);
        let found = baton(&url, None).await.expect(&url);
        // curl keeps a login only after a relative redirect, and baton as long as the server stays.
        let is_absolute = location
            .as_ref()
            .is_some_and(|text| text.contains(&port.to_string()));
        let expected = expected
            .strip_suffix("None")
            .filter(|_| is_absolute)
            .unwrap_or(&expected);
        assert!(
            found.starts_with(expected),
            "{url} {location:?}: {found}, not {expected}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs programs"]
async fn a_self_signed_server_in_the_ca_file_is_trusted_for_its_own_names() {
    let directory = tempfile::tempdir().unwrap();
    // The command that the manuals of registries give.
    let [(own, key), (other, _)] = ["own", "other"].map(|name| {
        let [certificate, key] = ["pem", "key"].map(|kind| directory.path().join(name).with_extension(kind));
        let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost";
        let mut openssl = Command::new("openssl");
        openssl.args(words.split(' ')).arg("-out").arg(&certificate);
        assert!(openssl.arg("-keyout").arg(&key).output().unwrap().status.success());
        (certificate, key)
    });
    let chain = vec![CertificateDer::from_pem_file(&own).unwrap()];
    let server = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS).with_no_client_auth();
    let server = server.with_single_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(server.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            if let Ok(stream) = acceptor.accept(tcp).await {
                drop(echo(stream, Redirect::default()).await);
            }
        }
    });
    for (host, cafile, is_trusted) in [
        ("localhost", &own, true),
        ("127.0.0.1", &own, false),
        ("localhost", &other, false),
    ] {
        let url = format!("https://{host}:{port}/a");
        let found = baton(&url, Some(cafile)).await;
        assert_eq!(found.is_ok(), is_trusted, "{url} {cafile:?}: {found:?}");
        assert_eq!(found.ok(), curl(&url, Some(cafile)));
    }
}
