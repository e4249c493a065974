//! Downloads through an HTTP proxy, which follows RFC 9110 §9.3.6 and RFC 9112 §3.2.2.

use super::file_server::{FileServer, Page};
use super::rig::short_timeouts;
use baton_config::{Config, Environment, tls};
use baton_provision::web::{HostPolicy, Web, WebAddress, WebOptions};
use rustls::pki_types::PrivateKeyDer;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// `user:p/w`
const LOGIN: &str = "Basic dXNlcjpwL3c=";

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    head
}

/// Serves one client. Whatever host it names, the proxy connects to 127.0.0.1.
async fn relay(mut client: TcpStream, seen: Arc<Mutex<Vec<String>>>) -> std::io::Result<()> {
    let head = read_head(&mut client).await;
    let (line, headers) = head.split_once(" HTTP/1.1").unwrap();
    seen.lock().unwrap().push(line.to_owned());
    if !headers.contains(&format!("proxy-authorization: {LOGIN}\r\n")) {
        return client.write_all(b"HTTP/1.1 407 Login\r\n\r\n").await;
    }
    let (method, target) = line.split_once(' ').unwrap();
    let target: hyper::Uri = target.parse().unwrap();
    let mut server = TcpStream::connect(("127.0.0.1", target.port_u16().unwrap())).await?;
    if method == "CONNECT" {
        client
            .write_all(b"HTTP/1.0 200 Connection established\r\n\r\n")
            .await?;
    } else {
        let head = format!("{method} {} HTTP/1.1{headers}", target.path());
        server.write_all(head.as_bytes()).await?;
    }
    tokio::io::copy_bidirectional(&mut client, &mut server)
        .await
        .map(drop)
}

/// Downloads through a new proxy. Returns the content or the error, and the proxy's requests.
async fn download(
    url: &str,
    password: &str,
    settings: &str,
    options: WebOptions,
) -> (String, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&seen);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, Arc::clone(&recorded)));
        }
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = format!("[deploy]\ndownload_proxy = 'http://user:{password}@{address}'\n{settings}");
    std::fs::write(&file, text).unwrap();
    let config = Box::new(Config::load(Some(file.path()), &Environment::empty()).unwrap());
    let web = Web::new(WebOptions {
        proxy: config.deploy.proxy(),
        silence_max: Duration::from_secs(20),
        ..options
    });
    let result = match Box::pin(web.read(&WebAddress::parse(url).unwrap(), 100)).await {
        Ok(content) => String::from_utf8_lossy(&content).into_owned(),
        Err(error) => error.to_string(),
    };
    (result, seen.lock().unwrap().clone())
}

const TRUSTED: &str = "download_proxy_trusted_domains = ['localhost']";

#[tokio::test]
async fn the_proxy_gets_a_name_only_if_its_domain_is_trusted() {
    let server = FileServer::start([("/a", Page::File("content".into()))]).await;
    let named = format!("http://localhost:{}/a?b", server.address.port());
    for (url, settings) in [(&named, TRUSTED), (&server.url("/a"), "")] {
        let found = download(url, "p%2Fw", settings, short_timeouts()).await;
        assert_eq!(found, ("content".into(), vec![format!("GET {url}")]));
    }
    let (content, seen) = download(&named, "p%2Fw", "", short_timeouts()).await;
    assert_eq!(content, "content");
    let target = seen[0].strip_prefix("CONNECT ").unwrap();
    assert!(target.parse::<std::net::SocketAddr>().is_ok(), "{target}");

    let bypassed = "download_no_proxy = ['127.0.0.0/8']";
    let found = download(&server.url("/a"), "p%2Fw", bypassed, short_timeouts()).await;
    assert_eq!(found, ("content".into(), vec![]));

    for settings in ["", TRUSTED] {
        let (error, _) = download(&named, "Hunter2", settings, short_timeouts()).await;
        assert!(
            error.contains("password in the URL of the proxy"),
            "{error}"
        );
        assert!(!error.contains("Hunter2"), "{error}");
    }
}

#[tokio::test]
async fn the_host_policy_holds_behind_the_proxy() {
    let inner = FileServer::start([("/a", Page::File("content".into()))]).await;
    for host in ["localhost", "127.0.0.1"] {
        let url = format!("http://{host}:{}/a", inner.address.port());
        let outer = FileServer::start([("/a", Page::Redirect(url.clone()))]).await;
        for settings in ["", "download_proxy_trusted_domains = ['*']"] {
            let strict = WebOptions {
                reach: HostPolicy::default(),
                ..short_timeouts()
            };
            let (error, seen) = download(&url, "p%2Fw", settings, strict).await;
            assert!(error.contains("is not asked") && seen.is_empty(), "{error}");
            let (error, _) = download(&outer.url("/a"), "p%2Fw", settings, short_timeouts()).await;
            assert!(error.contains("allow_private_redirects"), "{error}");
        }
    }
    assert!(inner.seen().is_empty());
}

#[tokio::test]
async fn tls_ends_at_the_server_which_never_sees_the_login_of_the_proxy() {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let server = baton_config::tls::server_builder(rustls::DEFAULT_VERSIONS).with_no_client_auth();
    let server = server.with_single_cert(vec![own.cert.der().clone()], key);
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(server.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(
        "https://localhost:{}/a",
        listener.local_addr().unwrap().port()
    );
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            if let Ok(mut stream) = acceptor.accept(tcp).await {
                let head = read_head(&mut stream).await;
                assert!(head.starts_with("GET /a ") && !head.contains(LOGIN));
                let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
                stream.write_all(response).await.unwrap();
                drop(stream.shutdown().await);
            }
        }
    });
    let mut roots = rustls::RootCertStore::empty();
    roots.add(own.cert.der().clone()).unwrap();
    let trusting = WebOptions {
        tls: Some(Arc::new(tls::trusting(roots).with_no_client_auth())),
        ..short_timeouts()
    };
    for settings in ["", TRUSTED] {
        let (content, seen) = download(&url, "p%2Fw", settings, trusting.clone()).await;
        assert_eq!(content, "ok");
        assert_eq!(seen[0].contains("localhost"), settings == TRUSTED);
        let (error, _) = download(&url, "p%2Fw", settings, short_timeouts()).await;
        assert!(error.contains("TLS"), "{error}");
    }
}
