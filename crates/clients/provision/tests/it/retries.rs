//! Tests which error responses of image servers and object stores are retried, and how often.

use super::file_server::{FileServer, Page};
use super::rig::{FixedClock, Fixture, node, refused, short_timeouts};
use baton_config::Config;
use baton_model::port::provision::Drives as _;
use baton_model::secret::Secret;
use baton_provision::drive_keeper::DriveKeeper;
use baton_provision::web::WebOptions;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

#[tokio::test]
async fn retry_after_cannot_shorten_the_pause_and_a_permanent_refusal_is_not_retried() {
    // The backoffs are 1 s and then 2 s, so only the first retry fits into the `retry_timeout` of 2
    // s.
    for (status, requests_max) in [(503, 2), (501, 1)] {
        let server = FileServer::start([("/disk", Page::Busy(status, 0))]).await;
        let rig = Fixture::new(WebOptions {
            retry_timeout: Duration::from_secs(2),
            ..short_timeouts()
        });
        let info = json!({"image_source": server.url("/disk"), "image_checksum": "0".repeat(64)});
        refused(rig.prepare(info).await, &format!("HTTP {status}"));
        let requests = server.seen().len();
        assert!(requests <= requests_max, "{requests} requests for {status}");
    }
}

/// Accepts one upload, responds with this status and error code, and returns the uploaded content.
async fn respond(store: &TcpListener, status: u16, code: &str) -> Vec<u8> {
    let mut stream = BufReader::new(store.accept().await.unwrap().0);
    let (mut line, mut content) = (String::new(), Vec::new());
    while stream.read_line(&mut line).await.unwrap() > "\r\n".len() {
        if let Some(length) = std::mem::take(&mut line).strip_prefix("content-length: ") {
            content.resize(length.trim().parse().unwrap(), 0);
        }
    }
    stream.read_exact(&mut content).await.unwrap();
    let body = format!("<Error><Code>{code}</Code></Error>");
    let response = format!(
        "HTTP/1.1 {status} \r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    content
}

#[tokio::test]
async fn an_upload_is_repeated_after_slow_down_but_not_after_access_denied() {
    let store = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = Config::default();
    config.deploy.configdrive_use_object_store = true;
    config.s3.bucket_url = Some(format!("http://{}/a", store.local_addr().unwrap()));
    config.s3.access_key_id = Some("id".into());
    config.s3.secret_access_key = Some(Secret::new("secret".into()));
    let keeper = DriveKeeper::new(&config, Arc::new(FixedClock), None).unwrap();
    let keep = || keeper.keep(Arc::new(node(&json!({}))), json!({"user_data": "x"}));

    let (kept, _) = tokio::join!(keep(), respond(&store, 403, "AccessDenied"));
    let error = kept.unwrap_err();
    assert!(error.contains("(AccessDenied); check [s3]"), "{error}");

    let store = tokio::spawn(async move {
        [
            respond(&store, 503, "SlowDown").await,
            respond(&store, 200, "").await,
        ]
    });
    keep().await.unwrap();
    let [first, second] = store.await.unwrap();
    assert!(!first.is_empty() && first == second);
}
