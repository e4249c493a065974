//! A minimal HTTP client with one connection per request. It distinguishes requests that were never
//! sent from those with an unknown outcome.

use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The bearer token for the admin API.
pub(super) const TOKEN: &str = "open-sesame";

/// The reason why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NoResponse {
    /// The connection failed, so the request was not sent.
    NotSent,
    /// The request was sent, and may or may not have been executed.
    Unknown(String),
}

/// The status and body of a response. A body that is not JSON becomes null.
pub(super) type HttpResult = Result<(u16, Value), NoResponse>;

/// Sends a request. `limit` is the timeout for connecting, and again for the response.
pub(super) async fn request(
    at: SocketAddr,
    method: &str,
    path: &str,
    body: &Value,
    limit: Duration,
) -> HttpResult {
    let connected = timeout(limit, TcpStream::connect(at)).await;
    let Ok(Ok(stream)) = connected else {
        return Err(NoResponse::NotSent);
    };
    match timeout(limit, exchange(stream, at.port(), method, path, body)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err(NoResponse::Unknown(error)),
        Err(_) => Err(NoResponse::Unknown(format!("no answer in {limit:?}"))),
    }
}

async fn exchange(
    mut stream: TcpStream,
    port: u16,
    method: &str,
    path: &str,
    body: &Value,
) -> Result<(u16, Value), String> {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    // HTTP/1.0 has neither chunked encoding nor keep-alive.
    let request = format!(
        "{method} {path} HTTP/1.0\r\nhost: 127.0.0.1:{port}\r\nauthorization: Bearer {TOKEN}\r\n\
         content-type: application/json\r\nx-openstack-ironic-api-version: 1.95\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let written = stream.write_all(request.as_bytes()).await;
    written.map_err(|error| error.to_string())?;
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response).await;
    read.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&response);
    let status = text.get(9..12).and_then(|status| status.parse().ok());
    let (status, (head, body)) = status
        .zip(text.split_once("\r\n\r\n"))
        .ok_or("the connection ended before an answer")?;
    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        let is_length = name.eq_ignore_ascii_case("content-length");
        is_length.then(|| value.trim().parse::<usize>().ok())?
    });
    if length.is_some_and(|length| body.len() < length) {
        return Err("the connection ended in the middle of an answer".to_owned());
    }
    Ok((status, serde_json::from_str(body).unwrap_or(Value::Null)))
}
