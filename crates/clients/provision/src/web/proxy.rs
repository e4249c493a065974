//! Connections through an HTTP proxy.
//!
//! A proxy that gets a host name resolves it again, and may find an address that the host policy
//! forbids. So it gets only names of domains that the operator trusts, and otherwise the checked
//! address. That needs a tunnel even without TLS, because a proxy replaces the `Host` header of a
//! request that it forwards (RFC 9112 §3.2.2).

use super::{ConnectFailure, Web, basic};
use crate::net::{Duplex, Endpoint};
use baton_config::ProxyUrl;
use baton_model::causes::with_causes;
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio_util::task::AbortOnDropHandle;

/// Behind a proxy, DNS queries for public names may get no response. Internal names resolve sooner.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The advice for HTTP 407.
pub(super) const LOGIN_HINT: &str = "; check the user and password in the URL of the proxy";

impl Web {
    /// Connects to a trusted name or an IP address, which the proxy gets as it is. Without TLS, the
    /// connection ends at the proxy, and `request` is changed so that the proxy forwards it.
    pub(super) async fn connect_by_name(
        &self,
        proxy: &ProxyUrl,
        endpoint: &Endpoint,
        redirected: bool,
        request: &mut Request<Full<Bytes>>,
    ) -> Result<Box<dyn Duplex>, ConnectFailure> {
        let (host, port) = (&*endpoint.host, endpoint.port);
        if let Ok(Ok(found)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host((host, port))).await
        {
            for address in found {
                let allowed = self.options.reach.allows(address.ip(), redirected);
                allowed.map_err(ConnectFailure::Forbidden)?;
            }
        }
        let target = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        if endpoint.tls {
            return tunnel(proxy, &target).await;
        }
        let absolute = format!("http://{target}{}", request.uri());
        *request.uri_mut() = absolute.parse::<hyper::Uri>().map_err(failed)?;
        open(proxy, request).await
    }
}

/// Opens a tunnel to `target`, which is `host:port` (RFC 9110 §9.3.6).
pub(super) async fn tunnel(
    proxy: &ProxyUrl,
    target: &str,
) -> Result<Box<dyn Duplex>, ConnectFailure> {
    let request = Request::connect(target)
        .header(header::HOST, target)
        .header(header::USER_AGENT, super::USER_AGENT);
    let mut request = request.body(Full::default()).map_err(failed)?;
    let io = TokioIo::new(open(proxy, &mut request).await?);
    let (mut sender, connection) = http1::handshake(io).await.map_err(failed)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
    let response = sender.send_request(request).await.map_err(failed)?;
    let status = response.status();
    if status.is_success() {
        let tunnel = hyper::upgrade::on(response).await.map_err(failed)?;
        return Ok(Box::new(TokioIo::new(tunnel)));
    }
    let reason = format!("the proxy answers HTTP {status} for a tunnel to {target}");
    Err(match status {
        _ if super::is_busy(status) => ConnectFailure::Failed(reason),
        StatusCode::PROXY_AUTHENTICATION_REQUIRED => ConnectFailure::Proxy(reason + LOGIN_HINT),
        _ => ConnectFailure::Proxy(
            reason + "; check its rules, and `deploy.download_proxy_trusted_domains`",
        ),
    })
}

/// Connects to the proxy, and adds its login to the request that it will get.
async fn open(
    proxy: &ProxyUrl,
    request: &mut Request<Full<Bytes>>,
) -> Result<Box<dyn Duplex>, ConnectFailure> {
    if let Some(login) = proxy.login.as_ref().and_then(|login| basic(login.expose())) {
        request
            .headers_mut()
            .insert(header::PROXY_AUTHORIZATION, login);
    }
    let tcp = baton_http::connect((&*proxy.host, proxy.port)).await;
    Ok(Box::new(tcp.map_err(failed)?))
}

fn failed(error: impl std::error::Error + 'static) -> ConnectFailure {
    ConnectFailure::Failed(format!(
        "no connection through the proxy ({})",
        with_causes(&error)
    ))
}
