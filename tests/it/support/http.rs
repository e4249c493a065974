//! Plain HTTP requests to conductors and simulators.

use super::wait;
use serde_json::Value;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Sends a GET request; returns `None` unless it succeeds.
pub(crate) fn get(port: u16, path: &str) -> Option<Value> {
    exchange(port, "GET", path, "")
}

/// Sends a request to a local port. Returns the JSON body of a 2xx response, and otherwise `None`.
pub(crate) fn exchange(port: u16, method: &str, path: &str, body: &str) -> Option<Value> {
    let (address, line) = (([127, 0, 0, 1], port).into(), format!("{method} {path}"));
    let headers = "host: 127.0.0.1\r\nx-openstack-ironic-api-version: 1.115";
    let (status, body) = request(address, &line, headers, body, Duration::from_secs(20))?;
    (status / 100 == 2).then_some(body)
}

/// Sends a request, such as `GET /v1`, over a new connection. Returns the status of the response,
/// and its body if that is JSON.
pub(crate) fn request(
    address: SocketAddr,
    line: &str,
    headers: &str,
    body: &str,
    timeout: Duration,
) -> Option<(u16, Value)> {
    // With HTTP/1.0, the response has no chunks.
    let request = format!(
        "{line} HTTP/1.0\r\n{headers}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let send = || -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(request.as_bytes())?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response)?;
        Ok(response)
    };
    let response =
        send().inspect_err(|error| wait::note(format_args!("{line} at {address}: {error}")));
    let response = String::from_utf8_lossy(&response.ok()?).into_owned();
    wait::note(format_args!("{line} at {address}: {response}"));
    let (head, body) = response.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    Some((status, serde_json::from_str(body).unwrap_or(Value::Null)))
}
