//! A web server that simulates correct and faulty image servers.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

/// How the server responds to requests for one path.
#[derive(Clone)]
pub(crate) enum Page {
    /// A file that supports range requests.
    File(Bytes),
    /// A file whose connection closes after this many bytes of each response.
    Breaking(Bytes, usize),
    /// A redirect to this URL.
    Redirect(String),
    /// One byte every 50 ms, forever.
    Trickle,
    /// An endless disk image.
    Endless,
    /// Headers with this `Content-Length`, and then no body.
    Promise(u64),
    /// No response at all.
    Silence,
    /// This status, with this many seconds in `Retry-After`.
    Busy(u16, u32),
    /// A file with this `ETag`, whose connection closes after this many bytes of each response.
    Version(Bytes, &'static str, usize),
    /// A file that is stored compressed. The server sends it with a `Content-Encoding` header, as
    /// if it had compressed the file only for the transfer.
    Encoded(Bytes),
    /// The inner page for requests with this token, and 401 for others.
    Guarded(&'static str, Box<Page>),
    /// The inner page for requests with this token. Others get 401 with these `WWW-Authenticate`
    /// headers.
    Challenging(&'static str, Vec<String>, Box<Page>),
    /// A different page for each request. The last one is repeated.
    Changing(Vec<Page>),
}

/// The parts of a request that the server uses.
#[derive(Default)]
struct ParsedRequest {
    path: String,
    from: usize,
    if_range: String,
    token: String,
}

pub(crate) struct FileServer {
    pub(crate) address: SocketAddr,
    seen: Arc<Mutex<Vec<String>>>,
    _task: AbortOnDropHandle<()>,
}

impl FileServer {
    pub(crate) async fn start(pages: impl IntoIterator<Item = (&'static str, Page)>) -> Self {
        let pages: Arc<BTreeMap<_, _>> = Arc::new(pages.into_iter().collect());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (pages, recorded) = (Arc::clone(&pages), Arc::clone(&recorded));
                tokio::spawn(async move { drop(handle(stream, &pages, &recorded).await) });
            }
        });
        Self {
            address,
            seen,
            _task: AbortOnDropHandle::new(task),
        }
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Returns the paths requested so far.
    pub(crate) fn seen(&self) -> Vec<String> {
        self.seen.lock().unwrap().clone()
    }
}

async fn handle(
    stream: TcpStream,
    pages: &BTreeMap<&str, Page>,
    recorded: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    // Refuse a TLS handshake, as a plain HTTP server does.
    if stream.fill_buf().await?.starts_with(b"\x16") {
        return stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
    }
    let mut request = ParsedRequest::default();
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let line = line.trim_end();
        if request.path.is_empty() {
            request.path = line.split(' ').nth(1).unwrap_or_default().to_owned();
        }
        let (name, value) = line.split_once(": ").unwrap_or_default();
        match name.to_ascii_lowercase().as_str() {
            "range" => {
                let from = value.trim_start_matches("bytes=").trim_end_matches('-');
                request.from = from.parse().unwrap_or_default();
            }
            "if-range" => request.if_range = value.to_owned(),
            "x-auth-token" | "authorization" => request.token = value.to_owned(),
            _ => {}
        }
        if line.is_empty() {
            break;
        }
    }
    let number = {
        let mut paths = recorded.lock().unwrap();
        paths.push(request.path.clone());
        paths.iter().filter(|path| **path == request.path).count() - 1
    };
    let without_query = request.path.split('?').next().unwrap_or_default();
    let page = pages
        .get(&*request.path)
        .or_else(|| pages.get(without_query));
    let mut page = page.cloned();
    loop {
        page = match page {
            Some(Page::Changing(all)) => all.get(number).or(all.last()).cloned(),
            Some(Page::Guarded(token, inner)) => Some(if request.token == token {
                *inner
            } else {
                Page::Busy(401, 0)
            }),
            Some(Page::Challenging(token, _, inner)) if request.token == token => Some(*inner),
            page => break write_page(stream.get_mut(), page, &request).await,
        };
    }
}

async fn write_page(
    stream: &mut TcpStream,
    page: Option<Page>,
    request: &ParsedRequest,
) -> std::io::Result<()> {
    let from = request.from;
    let head = |status: &str, headers: &str| format!("HTTP/1.1 {status}\r\n{headers}\r\n");
    match page {
        None => {
            stream
                .write_all(head("404 Not Found", "Content-Length: 0\r\n").as_bytes())
                .await
        }
        Some(Page::Redirect(to)) => {
            let headers = format!("Location: {to}\r\nContent-Length: 0\r\n");
            stream
                .write_all(head("302 Found", &headers).as_bytes())
                .await
        }
        Some(Page::File(file)) => send(stream, &file, from, usize::MAX, "").await,
        Some(Page::Breaking(file, after)) => send(stream, &file, from, after, "").await,
        Some(Page::Encoded(file)) => {
            send(
                stream,
                &file,
                from,
                usize::MAX,
                "Content-Encoding: x-gzip\r\n",
            )
            .await
        }
        Some(Page::Version(file, version, after)) => {
            let is_other = !request.if_range.is_empty() && request.if_range != version;
            let from = if is_other { 0 } else { from };
            send(stream, &file, from, after, &format!("ETag: {version}\r\n")).await
        }
        Some(Page::Busy(status, seconds)) => {
            let headers = format!("Retry-After: {seconds}\r\nContent-Length: 0\r\n");
            let status = format!("{status} Later");
            stream.write_all(head(&status, &headers).as_bytes()).await
        }
        Some(Page::Challenging(_, challenges, _)) => {
            let challenges = challenges.join("\r\nWWW-Authenticate: ");
            let headers = format!("WWW-Authenticate: {challenges}\r\nContent-Length: 0\r\n");
            stream
                .write_all(head("401 Unauthorized", &headers).as_bytes())
                .await
        }
        Some(Page::Changing(_) | Page::Guarded(..)) => unreachable!("they were opened above"),
        Some(Page::Promise(bytes)) => {
            let headers = format!("Content-Length: {bytes}\r\n");
            stream
                .write_all(head("200 OK", &headers).as_bytes())
                .await?;
            std::future::pending().await
        }
        Some(Page::Silence) => std::future::pending().await,
        Some(Page::Trickle) => {
            stream.write_all(head("200 OK", "").as_bytes()).await?;
            loop {
                stream.write_all(b"x").await?;
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Some(Page::Endless) => {
            stream.write_all(head("200 OK", "").as_bytes()).await?;
            let mut disk = vec![0; 1 << 20];
            disk[510..512].copy_from_slice(b"\x55\xaa");
            loop {
                stream.write_all(&disk).await?;
            }
        }
    }
}

async fn send(
    stream: &mut TcpStream,
    file: &[u8],
    from: usize,
    after: usize,
    headers: &str,
) -> std::io::Result<()> {
    let (rest, all) = (&file[from..], file.len());
    let (status, range) = if from == 0 {
        ("200 OK", String::new())
    } else {
        let range = format!("Content-Range: bytes {from}-{}/{all}\r\n", all - 1);
        ("206 Partial Content", range)
    };
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Length: {}\r\n{headers}{range}\r\n",
        rest.len()
    );
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(&rest[..rest.len().min(after)]).await
}
