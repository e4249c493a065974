//! How a simulated machine loads the ramdisk of the deploy agent: from a virtual CD, or over the
//! network through iPXE scripts.

use baton_http::{HttpResponse, NoResponse, Transport};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request, Uri};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Largest file that a simulated machine loads. The boot files of the tests and of `baton dev` are
/// small.
const FILE_BYTES_MAX: usize = 256 << 20;
/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for the first attempt to fetch the initial iPXE script from a server. The timeout is
/// short so that the next server is tried soon: a server whose process is paused accepts
/// connections and never responds. If all servers fail, each is tried a second time, with
/// `REQUEST_TIMEOUT`.
const FIRST_TRY: Duration = Duration::from_secs(2);
/// Number of attempts to boot from the network. As in baton's iPXE scripts, the pause between them
/// begins at 1 s and grows by 1 s.
const BOOTS_MAX: u64 = 10;

/// The booted kernel.
pub(super) struct Kernel {
    parameters: BTreeMap<String, String>,
    /// Whether its ramdisk has baton's addition for kexec.
    pub(super) has_addition: bool,
}

impl Kernel {
    /// `files` has the ramdisk.
    fn read(line: &str, files: &[u8]) -> Self {
        const MARK: &[u8] = b"opt/baton/baton_kexec.py";
        let words = line.split_ascii_whitespace();
        let pairs = words.filter_map(|one| one.split_once('='));
        Self {
            parameters: pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            has_addition: files.windows(MARK.len()).any(|window| window == MARK),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.parameters.get(key).map(String::as_str)
    }
}

/// Sends an HTTP request, and returns the status and body of the response. If `declares` is true,
/// the request has a JSON `Content-Type` header.
pub(super) async fn send_request(
    method: Method,
    url: &str,
    body: Option<&Value>,
    declares: bool,
) -> Result<(u16, Bytes), String> {
    let response = exchange(method, url, body, declares).await?;
    Ok((response.status, response.body))
}

async fn exchange(
    method: Method,
    url: &str,
    body: Option<&Value>,
    declares: bool,
) -> Result<HttpResponse, String> {
    // Like most BMCs, the machine accepts any certificate.
    let tls = baton_config::tls::client(None, true).map_err(|error| error.to_string())?;
    let client = Transport::new(
        tls.with_no_client_auth(),
        None,
        REQUEST_TIMEOUT,
        FILE_BYTES_MAX,
    );
    let text = body.map_or_else(Bytes::new, |body| body.to_string().into());
    let mut request = Request::builder().method(method).uri(url);
    if declares {
        request = request.header("content-type", "application/json");
    }
    let request = request
        .header("x-openstack-ironic-api-version", "1.68")
        .body(Full::new(text))
        .map_err(|error| format!("{url}: {error}"))?;
    match client.exchange(request).await {
        Ok(response) => Ok(response),
        Err(NoResponse::Timeout(_)) => Err(format!("{url}: no answer")),
        Err(error) => Err(format!("{url}: {error}")),
    }
}

/// Fetches a file, and follows one redirect to an absolute URL.
pub(super) async fn get(url: &str) -> Result<Bytes, String> {
    let mut response = exchange(Method::GET, url, None, true).await?;
    if let Some(Ok(other)) = response.headers.get("location").map(|url| url.to_str()) {
        response = exchange(Method::GET, other, None, true).await?;
    }
    match (response.status, response.body) {
        (200, body) => Ok(body),
        (status, body) => Err(format!(
            "{url}: {status} {}",
            String::from_utf8_lossy(&body)
        )),
    }
}

/// Boots a CD: reads the kernel parameters from the boot loader's configuration in the image. The
/// download waits for a permit of `loading`.
pub(super) async fn from_medium(image: &str, loading: &Semaphore) -> Result<Kernel, String> {
    const MARK: &[u8] = b"ipa-api-url=";
    let _permit = loading.acquire().await;
    let medium = get(image).await?;
    let at = medium.windows(MARK.len()).position(|window| window == MARK);
    let at = at.ok_or_else(|| format!("{image}: no boot medium of a deploy agent"))?;
    let rest = medium.get(at..).unwrap_or_default();
    let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
    // The line is from a GRUB configuration, in which some characters are escaped. Remove the
    // backslashes.
    Ok(Kernel::read(
        &String::from_utf8_lossy(line).replace('\\', ""),
        &medium,
    ))
}

/// What the iPXE script of a machine boots.
enum Target {
    Kernel(Kernel),
    /// The URL of an ISO image.
    Iso(String),
    Nothing,
}

/// Boots as iPXE does: the initial script chains to the machine's own script, which names the
/// kernel and the ramdisk. `query` describes the machine. A failed download is retried.
pub(super) async fn from_network(
    scripts: &[String],
    query: &str,
    loading: &Semaphore,
) -> Result<Kernel, String> {
    let mut attempt = 1;
    loop {
        let permit = loading.acquire().await;
        let target = load(scripts, query).await;
        drop(permit);
        match target {
            Ok(Target::Kernel(kernel)) => return Ok(kernel),
            Ok(Target::Iso(url)) => return from_medium(&url, loading).await,
            Ok(Target::Nothing) => return Err("there is nothing to boot from the network".into()),
            Err(error) if attempt == BOOTS_MAX => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_secs(attempt)).await,
        }
        attempt += 1;
    }
}

/// Runs the initial script of the first server that responds.
async fn load(scripts: &[String], query: &str) -> Result<Target, String> {
    let mut problem = "no DHCP server names a script".to_owned();
    for limit in [FIRST_TRY, REQUEST_TIMEOUT] {
        for first in scripts {
            match tokio::time::timeout(limit, get(first)).await {
                Ok(Ok(_)) => return chained(first, query).await,
                Ok(Err(error)) => problem = error,
                Err(_) => problem = format!("{first}: no answer"),
            }
        }
    }
    Err(problem)
}

/// Returns the URL of the ISO image that `script` boots with `sanboot`. baton puts the URL into the
/// iPXE setting `iso`, as hexadecimal bytes.
fn iso_of(script: &str) -> Option<String> {
    let mut lines = script.lines();
    let bytes = lines.find_map(|line| line.strip_prefix("set iso:hex "))?;
    let bytes = bytes
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16).ok());
    String::from_utf8(bytes.collect::<Option<_>>()?).ok()
}

async fn chained(first: &str, query: &str) -> Result<Target, String> {
    let folder = first.rsplit_once('/').map_or(first, |(folder, _)| folder);
    let url = format!("{folder}/machine.ipxe?{query}");
    let script = get(&url).await?;
    let script = String::from_utf8_lossy(&script).into_owned();
    if let Some(iso) = iso_of(&script) {
        let is_absolute = iso.contains("://");
        let iso = if is_absolute {
            iso
        } else {
            format!("{folder}/{iso}")
        };
        return Ok(Target::Iso(iso));
    }
    let file = |command: &str| {
        let line = script.lines().find(|line| line.starts_with(command))?;
        // `kernel --name kernel FILE parameters…`
        let mut fields = line.split_ascii_whitespace().skip(3);
        Some((format!("{folder}/{}", fields.next()?), line))
    };
    let Some((kernel, line)) = file("kernel ") else {
        return Ok(Target::Nothing);
    };
    let (ramdisk, _) = file("initrd ").ok_or("the script names no ramdisk")?;
    kernel
        .parse::<Uri>()
        .map_err(|error| format!("{kernel}: {error}"))?;
    get(&kernel).await?;
    let ramdisk = match get(&ramdisk).await {
        Ok(ramdisk) => ramdisk,
        Err(_) => get(&format!("{ramdisk}?direct")).await?,
    };
    Ok(Target::Kernel(Kernel::read(line, &ramdisk)))
}
