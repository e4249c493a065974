//! Chooses one of the conductors that a client knows, and fails over to another one.

use baton_http::{HttpRequest, NoResponse, Transport};
use baton_model::url::Url;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use hyper::{Method, Uri};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::timeout;

/// How long a conductor has before the next one is probed too, as in RFC 8305.
const HEAD_START: Duration = Duration::from_millis(250);

/// A conductor needs up to 1.5 s to find that it has no majority.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// The URLs of one site, the preferred one first.
pub(crate) struct Endpoints {
    urls: Vec<String>,
    current: AtomicUsize,
    /// Whether `current` was probed, and has not failed since.
    is_chosen: AtomicBool,
}

/// Whether a URL names this host by a loopback address.
pub(crate) fn is_local(url: &str) -> bool {
    let url: Uri = url.parse().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let ip = host.parse::<IpAddr>().map(|ip| ip.to_canonical());
    // A connection to the unspecified address goes to loopback.
    host.eq_ignore_ascii_case("localhost")
        || ip.is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified())
}

/// Whether this host has the address, so that packets to it pass only the loopback interface. The
/// kernel then has a route from the address to itself. This sends no packet.
pub(crate) fn is_on_this_host(address: SocketAddr) -> bool {
    // With `ip_nonlocal_bind`, any address can be bound. IPv4 then refuses to connect, but IPv6
    // does not, so there the kernel chooses the source.
    let source: IpAddr = match address {
        SocketAddr::V4(_) => address.ip(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let source = UdpSocket::bind((source, 0)).and_then(|socket| {
        socket.connect(address)?;
        socket.local_addr()
    });
    source.is_ok_and(|source| source.ip() == address.ip())
}

/// Splits the value of `--admin` into its addresses.
pub(crate) fn addresses(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';', ' ']).filter(|one| !one.is_empty())
}

/// Returns the URLs for the value of `--admin`, or `None` if it is not valid. Another host gets
/// plain HTTP only with `http://`: after a fallback, whoever can disturb TLS could read the login.
pub(crate) fn admin_urls(list: &str, has_ca: bool) -> Option<Vec<String>> {
    let mut urls = Vec::new();
    for address in addresses(list) {
        let url = Url::split(address);
        let scheme = url.prefix.to_ascii_lowercase();
        let place = address.strip_prefix(url.prefix)?;
        let [tls, plain] =
            ["https", "http"].map(|one| format!("{one}://{}", place.trim_end_matches('/')));
        tls.parse::<Uri>()
            .ok()
            .filter(|_| !place.contains(['@', '?', '#']))?;
        match scheme.as_str() {
            "http://" if !has_ca => urls.push(plain),
            "" if !has_ca && is_local(&plain) => urls.push(plain),
            "" | "http://" | "https://" => urls.push(tls),
            _ => return None,
        }
    }
    (!urls.is_empty()).then_some(urls)
}

impl Endpoints {
    /// Takes at least one valid URL.
    pub(crate) fn new(urls: Vec<String>) -> Self {
        Self {
            urls,
            current: AtomicUsize::new(0),
            is_chosen: AtomicBool::new(false),
        }
    }

    pub(crate) fn current(&self) -> &str {
        &self.urls[self.current.load(Relaxed)]
    }

    /// Makes the next request look for a conductor again.
    pub(crate) fn forget(&self) {
        self.is_chosen.store(false, Relaxed);
    }

    /// Finds a conductor that has a majority, or else one that responds, which can still make an
    /// emergency stop. The probes have no credentials.
    async fn probe(&self, http: &Transport) -> Option<usize> {
        let mut head = HttpRequest::default();
        (*head.method_mut(), *head.uri_mut()) = (Method::HEAD, Uri::from_static("/readyz"));
        let (mut waiting, mut probes) = (0..self.urls.len(), FuturesUnordered::new());
        let mut responding = Vec::new();
        loop {
            if let Some(number) = waiting.next() {
                let response = timeout(
                    PROBE_TIMEOUT,
                    http.exchange(sent_to(&self.urls[number], &head)),
                );
                probes.push(async move { Some((number, response.await.ok()?.ok()?.status)) });
            }
            match timeout(HEAD_START, probes.next()).await {
                Ok(Some(Some((number, 200..300)))) => return Some(number),
                Ok(Some(Some((number, _)))) => responding.push(number),
                Ok(None) => return responding.into_iter().min(),
                Ok(Some(None)) | Err(_) => {}
            }
        }
    }

    async fn choose(&self, http: &Transport) -> &str {
        if self.urls.len() > 1 && !self.is_chosen.load(Relaxed) {
            self.current
                .store(Box::pin(self.probe(http)).await.unwrap_or(0), Relaxed);
            self.is_chosen.store(true, Relaxed);
        }
        self.current()
    }

    /// Sends a request, whose URI is a path, with `attempt`. Another conductor gets the request
    /// only if it changes nothing, or has certainly not reached the first one.
    pub(crate) async fn send<T, F: Future<Output = Result<T, NoResponse>>>(
        &self,
        http: &Transport,
        request: HttpRequest,
        attempt: impl Fn(HttpRequest) -> F,
    ) -> Result<T, NoResponse> {
        let first = self.choose(http).await;
        let error = match attempt(sent_to(first, &request)).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        self.forget();
        if request.method().is_safe() || matches!(error, NoResponse::Connect(_)) {
            let next = self.choose(http).await;
            if next != first {
                return attempt(sent_to(next, &request)).await;
            }
        }
        Err(error)
    }
}

fn sent_to(url: &str, request: &HttpRequest) -> HttpRequest {
    let mut request = request.clone();
    // The transport refuses a path without a host.
    *request.uri_mut() = format!("{url}{}", request.uri())
        .parse()
        .unwrap_or_default();
    request
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Starts a server, and returns its URL and its count of requests other than probes.
    async fn conductor(readiness: u16, dies_in_request: bool) -> (String, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let count = Arc::new(AtomicUsize::new(0));
        let requests = Arc::clone(&count);
        tokio::spawn(async move {
            loop {
                let (mut stream, mut bytes) = (listener.accept().await.unwrap().0, [0; 4096]);
                let is_request = stream.read(&mut bytes).await.is_ok_and(|read| read > 0)
                    && !bytes.starts_with(b"HEAD");
                requests.fetch_add(is_request.into(), Relaxed);
                if is_request && dies_in_request {
                    return;
                }
                drop(
                    stream
                        .write_all(format!("HTTP/1.0 {readiness} -\r\n\r\n").as_bytes())
                        .await,
                );
            }
        });
        (url, count)
    }

    async fn status(endpoints: &Endpoints, method: Method) -> Option<u16> {
        let (http, mut request) = (
            Transport::plain(Duration::from_secs(600), 100),
            HttpRequest::default(),
        );
        *request.method_mut() = method;
        let response = endpoints.send(&http, request, |one| http.exchange(one));
        response.await.ok().map(|response| response.status)
    }

    #[tokio::test]
    async fn a_change_that_may_have_been_made_is_not_repeated() {
        for (method, repeats) in [
            (Method::GET, true),
            (Method::POST, false),
            (Method::PUT, false),
        ] {
            let ((first, _), (second, requests)) =
                (conductor(200, true).await, conductor(503, false).await);
            let endpoints = Endpoints::new(vec![first, second]);
            assert_eq!(status(&endpoints, method.clone()).await.is_some(), repeats);
            assert_eq!(requests.load(Relaxed), usize::from(repeats));
            assert_eq!(status(&endpoints, method).await, Some(503));
        }
    }

    #[tokio::test]
    async fn a_conductor_that_hangs_or_has_no_majority_is_passed_over() {
        let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut urls = vec![format!("http://{}", hung.local_addr().unwrap())];
        urls.extend([conductor(503, false).await.0, conductor(200, false).await.0]);
        assert_eq!(status(&Endpoints::new(urls), Method::POST).await, Some(200));
    }

    #[test]
    fn another_host_gets_plain_http_only_on_request() {
        let urls = |list, has_ca| admin_urls(list, has_ca).map(|all| all.join(" "));
        assert_eq!(
            urls("c1:1, [::1]:2/ http://c2:1 localhost.example:1", false).unwrap(),
            "https://c1:1 http://[::1]:2 http://c2:1 https://localhost.example:1"
        );
        for own in [
            "LocalHost:1",
            "127.0.0.2:1",
            "0.0.0.0:1",
            "[::ffff:127.0.0.1]:1",
        ] {
            assert_eq!(urls(own, false).unwrap(), format!("http://{own}"));
        }
        assert_eq!(
            urls("c1:1;http://c2:1", true).unwrap(),
            "https://c1:1 https://c2:1"
        );
        assert_eq!(
            ["", "a:b:c", "ftp://a"].map(|list| urls(list, false)),
            [None, None, None]
        );
    }

    #[test]
    fn a_scheme_can_be_written_in_any_case() {
        assert_eq!(
            admin_urls("HTTP://c1:1 Https://c2:1", false).unwrap(),
            ["http://c1:1", "https://c2:1"]
        );
    }

    proptest::proptest! {
        #[test]
        fn each_accepted_address_makes_a_url(list in r"(https?://)?[a-c0-9:/@?#%\[\] .,ä]{0,16}") {
            for url in admin_urls(&list, false).unwrap_or_default() {
                assert!(sent_to(&url, &HttpRequest::default()).uri().host().is_some());
            }
        }
    }
}
