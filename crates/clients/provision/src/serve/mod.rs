//! Serves files to machines and their BMCs: boot media, scripts, kernels and images.
//!
//! Responses do not depend on state that only this conductor has. [`Attempts`] derives them from
//! the node's record, so any conductor can respond, including one that has just taken over the
//! node. A conductor's records can lag, as after a restart or a pause, and a machine does not
//! repeat a request that has found nothing. So the records catch up before a machine gets its
//! script or a 404. A file that is found needs no majority.
//!
//! An attempt is one try to boot and deploy a machine, or the life of a live instance. The URLs of
//! its boot files contain a random access key. Anybody who knows the machine's MAC address can get
//! that key from the iPXE script, so the image has a separate key, which only the deploy agent
//! gets.
//!
//! The progress of each download is reported to the conductor that manages the node, because a
//! download is the first sign that a machine boots at all.
//!
//! This module is only a request handler; the listener is elsewhere.

mod body;
mod drive;
mod firmware;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod loader;
mod media;
mod range;

pub use body::Served;
pub use drive::StepDrive;
pub(crate) use loader::HttpLoader;

use crate::boot::{BootError, BootImage, BootPreparer, FIRST_SCRIPT, NOTHING_TO_BOOT, Parameters};
use crate::config_drive::ConfigDrive;
use crate::flight::Flights;
use crate::image::{Image, ImageError, Images, ORIGINAL_PREFIX};
use crate::iso::Extents;
use crate::need::while_needed;
use crate::store::{Coding, Stored};
use crate::web::Web;
use baton_model::ids::NodeId;
use baton_model::machine::{FirmwareFile, FirmwareSource, ProvisionError, SystemUuid};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::secret::{Secret, is_same};
pub use baton_model::timeline::Item;
use baton_model::url::Url;
use bytes::Bytes;
use flate2::read::GzDecoder;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri};
use media::Media;
use range::RequestedRange;
use serde_json::Value;
use std::io::Read;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Semaphore;

/// Bytes between two progress reports of one transfer: half a minute if 400 machines share
/// 1 Gbit/s. A boot without reports is restarted.
const REPORT_BYTES: u64 = 8 << 20;
/// From this number of running ramdisk downloads on, a machine is sent to the conductor of its
/// node. All machines of a wave come to the conductor whose DHCP server is the quickest. On 10
/// Gbit/s, these downloads take 3 s.
const RAMDISKS_MAX: usize = 8;
/// Maximum number of MAC addresses in one request.
const MACS_MAX: usize = 32;

/// One attempt to boot and deploy a machine, with all files that the machine is allowed to fetch.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The node of the machine.
    pub node: NodeId,
    /// `name` of the node, for the metadata of its config drive.
    pub name: Option<Box<str>>,
    /// The key in the URLs of boot files: at least 128 random bits as letters, digits, hyphens and
    /// underscores.
    pub key: Box<str>,
    /// The key in the URL of the image; `None` except during a deployment.
    pub agent_key: Option<Secret<Box<str>>>,
    /// What to boot.
    pub image: BootImage,
    /// The parameters for its kernel.
    pub parameters: Parameters,
    /// The config drive, if there is one.
    pub config_drive: Option<ConfigDrive>,
}

/// Looks up in the node records which files a machine is allowed to fetch.
pub trait Attempts: Send + Sync {
    /// Waits for a limited time until the records have all committed changes.
    fn catch_up(&self) -> BoxFuture<'_, ()>;
    /// Returns the node's live instance if `key` belongs to it, and otherwise the running attempt
    /// to boot the deploy agent. The caller has to check `key`.
    fn find(&self, node: NodeId, key: &str) -> Option<Attempt>;
    /// Whether `key` still belongs to an attempt of the node. Unlike `find`, this reads no file.
    fn is_current(&self, node: NodeId, key: &str) -> bool;
    /// The record of a node, which names its image.
    fn record(&self, node: NodeId) -> Option<Arc<NodeRecord>>;
    /// Returns the attempt of the node that has a port with one of these MAC addresses
    /// (`aa:bb:cc:dd:ee:ff`), if that node is currently to boot over the network.
    /// `is_arm` and `uuid` are what iPXE says, and decide about a machine without a port.
    fn find_by_macs(
        &self,
        macs: &[Box<str>],
        is_arm: bool,
        uuid: Option<SystemUuid>,
    ) -> Option<Attempt>;
    /// Returns the iPXE script of the node with one of these addresses, if its instance boots from
    /// the network. `Err` has the reason why the script is not available now.
    fn instance_script(&self, macs: &[Box<str>]) -> BoxFuture<'_, Option<Result<String, String>>>;
    /// Returns a future for the network data of the node's VIFs; `None` if it has no VIF in
    /// Neutron.
    fn network_data(&self, _: NodeId) -> Option<NetworkData<'_>> {
        None
    }
    /// Like [`Self::network_data`], for the ramdisk. The future gives `None` if DHCP suffices.
    fn ramdisk_network_data(&self, _: NodeId) -> Option<NetworkData<'_>> {
        None
    }
    /// Tells the conductor of a node why its machine did not get a boot file.
    fn report_failure(&self, _: NodeId, _error: &str) {}
    /// Returns the firmware that the BMC of a node is allowed to fetch with this access key.
    fn firmware(&self, _: NodeId, _key: &str) -> Option<(FirmwareSource, FirmwareFile)> {
        None
    }
}

/// Gives `network_data.json`, or `None` if no VIF has an address.
pub type NetworkData<'a> = BoxFuture<'a, Result<Option<Value>, ProvisionError>>;

/// The progress of one HTTP request for a file. A BMC makes hundreds of range requests for one boot
/// medium.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The node that the file belongs to.
    pub node: NodeId,
    /// The kind of file.
    pub item: Item,
    /// The address of the client: the machine, its BMC, or a proxy.
    pub peer: IpAddr,
    /// The offset at which the requested range begins.
    pub start: u64,
    /// Bytes of the range that have been sent.
    pub sent: u64,
    /// Size of the whole file as it is sent.
    pub bytes: u64,
    /// Whether the transfer is over, complete or not.
    pub is_over: bool,
}

/// A callback for the progress of downloads. It is called while a response is sent, so it must not
/// block.
pub type FetchObserver = Arc<dyn Fn(Fetch) + Send + Sync>;

/// The access key of an attempt, and whether its agent asks for the qcow2 file.
type PreparationKey = (Box<str>, bool);

/// The handler for the requests of machines and BMCs.
pub struct Files {
    web: Web,
    boots: BootPreparer,
    images: Images,
    attempts: Arc<dyn Attempts>,
    watch: FetchObserver,
    media: Mutex<Media>,
    /// Running image preparations (download, verification, compression), indexed by the access key
    /// of the attempt and not by node. A preparation can outlast its deployment, and the node's
    /// next deployment must not reuse that preparation.
    preparations: Flights<PreparationKey, Option<Result<Image, ImageError>>>,
    checksums: firmware::Checksums,
    /// Each running download of a ramdisk has a clone.
    ramdisks: Arc<()>,
    /// The MiB that further large config drives may take.
    drive_room: Arc<Semaphore>,
}

/// An error response: the status, and a message that may appear on the machine's console.
struct Refusal(StatusCode, String);

fn gone() -> Refusal {
    let message = "no such file, or its machine needs it no more";
    Refusal(StatusCode::NOT_FOUND, message.to_owned())
}

/// A file as it will be sent.
struct Sendable {
    item: Item,
    kind: &'static str,
    /// Size as it is sent.
    bytes: u64,
    encoding: Option<&'static str>,
    /// Whether range requests are supported. They are not supported for compressed files, because
    /// client and server could disagree on whether offsets refer to the compressed or the
    /// uncompressed data.
    supports_ranges: bool,
    /// Opens a reader at the given offset.
    open: Box<dyn FnOnce(u64) -> Box<dyn Read + Send> + Send>,
}

impl Files {
    /// Creates a handler.
    #[must_use]
    pub fn new(
        web: Web,
        boots: BootPreparer,
        images: Images,
        attempts: Arc<dyn Attempts>,
        watch: FetchObserver,
    ) -> Self {
        Self {
            web,
            boots,
            images,
            attempts,
            watch,
            media: Mutex::default(),
            preparations: Flights::default(),
            checksums: firmware::Checksums::default(),
            ramdisks: Arc::default(),
            drive_room: Arc::new(Semaphore::new(drive::LARGE_DRIVES_MIB)),
        }
    }

    /// Returns the path of an attempt's file, to be appended to this conductor's URL. An image is
    /// named by [`Image::key`].
    #[must_use]
    pub fn path(attempt: &Attempt, item: Item, image: Option<&Image>) -> String {
        let Attempt { node, key, .. } = attempt;
        let agent_key = attempt.agent_key.as_ref().map_or("", |key| key.expose());
        match item {
            Item::Script => "/boot.ipxe".to_owned(),
            // Some BMCs accept only addresses that end in `.iso`.
            Item::Medium => format!("/{node}/{key}/boot.iso"),
            Item::Firmware => format!("/{node}/{key}/firmware"),
            Item::Kernel => format!("/{node}/{key}/kernel"),
            Item::Ramdisk => format!("/{node}/{key}/ramdisk"),
            // The agent gets it with its step.
            Item::ConfigDrive => String::new(),
            Item::Image => format!(
                "/{node}/{agent_key}/images/{}",
                image.map(Image::key).unwrap_or_default()
            ),
        }
    }

    /// Handles a request from the client `peer`.
    pub async fn serve<B>(&self, peer: IpAddr, request: &Request<B>) -> Response<Served> {
        let result = match *request.method() {
            Method::GET | Method::HEAD => self.handle(peer, request).await,
            _ => Err(Refusal(
                StatusCode::METHOD_NOT_ALLOWED,
                "only GET and HEAD".to_owned(),
            )),
        };
        result.unwrap_or_else(|Refusal(status, message)| {
            let mut response = Response::new(Served::text(format!("{message}\n")));
            *response.status_mut() = status;
            response
        })
    }

    async fn handle<B>(
        &self,
        peer: IpAddr,
        request: &Request<B>,
    ) -> Result<Response<Served>, Refusal> {
        let path: Vec<&str> = request.uri().path().split('/').skip(1).collect();
        if path == ["boot.ipxe"] {
            return Ok(text(FIRST_SCRIPT));
        }
        if path == ["machine.ipxe"] {
            self.attempts.catch_up().await;
            return self
                .script(peer, request.uri().query().unwrap_or_default())
                .await;
        }
        let [node, key, name @ ..] = &path[..] else {
            return Err(gone());
        };
        let node = NodeId(node.parse().map_err(|_| gone())?);
        let mut counted = None;
        if *name == ["ramdisk"] {
            let is_busy = Arc::strong_count(&self.ramdisks) > RAMDISKS_MAX;
            if is_busy && let Some(redirect) = self.redirect(node, key, request.uri()).await {
                return Ok(redirect);
            }
            counted = Some(Arc::clone(&self.ramdisks));
        }
        let accepts_gzip = accepts_gzip(request.headers());
        let find = || self.file(node, key, name, accepts_gzip);
        let file = match find().await {
            Err(Refusal(StatusCode::NOT_FOUND, _)) => {
                self.attempts.catch_up().await;
                find().await
            }
            found => found,
        };
        let response = self.send(node, peer, request, file?);
        Ok(response.map(|body| body.holding(counted)))
    }

    /// Sends a machine to the conductor of its node for the agent's ramdisk, unless the request
    /// has a query. The query marks a second attempt, or a request that was redirected already.
    async fn redirect(&self, node: NodeId, key: &str, uri: &Uri) -> Option<Response<Served>> {
        let record = self.attempts.record(node)?;
        if uri.query().is_some()
            || !Ramdisk::is_booting(&record)
            || !self.attempts.is_current(node, key)
        {
            return None;
        }
        // The machine has this conductor's kernel, which needs the ramdisk of the same build.
        let image = self.attempts.find(node, key)?.image;
        let ramdisk = self.boots.ramdisk_fingerprint(&image);
        let peers = self.images.peers.get()?;
        let url = peers.files_url_of_owner(&record, ramdisk).await?;
        // Many builds of iPXE have no TLS.
        let url = Url::split(&url)
            .has_scheme("http")
            .then(|| format!("{url}{}?direct", uri.path()))?;
        let mut response = text("");
        *response.status_mut() = StatusCode::FOUND;
        response
            .headers_mut()
            .insert(header::LOCATION, url.try_into().ok()?);
        Some(response)
    }

    /// Returns the file `name` of a node, if `key` gives access to it.
    async fn file(
        &self,
        node: NodeId,
        key: &str,
        name: &[&str],
        accepts_gzip: bool,
    ) -> Result<Sendable, Refusal> {
        if let ["firmware", ..] = name {
            let (source, file) = self.attempts.firmware(node, key).ok_or_else(gone)?;
            let file = self.firmware(&source, &file).await?;
            return Ok(stored(Item::Firmware, file, false));
        }
        let attempt = self.attempts.find(node, key).ok_or_else(gone)?;
        let is_boot = is_same(key, &attempt.key);
        let agent_key = attempt.agent_key.as_ref();
        let is_agent = agent_key.is_some_and(|known| is_same(key, known.expose()));
        let report = |error: &BootError| self.attempts.report_failure(node, &error.to_string());
        Ok(match (name, &attempt.image) {
            (["boot.iso" | "live.iso"], _) if is_boot => assembled(
                Item::Medium,
                self.medium(&attempt).await.inspect_err(report)?,
            ),
            (["kernel"], BootImage::Kernel { kernel, .. }) if is_boot => {
                let file = self.boots.file(kernel).await.inspect_err(report)?;
                stored(Item::Kernel, file, accepts_gzip)
            }
            (
                ["ramdisk"],
                BootImage::Kernel {
                    ramdisk,
                    has_addition,
                    ..
                },
            ) if is_boot => {
                let file = self.boots.ramdisk(ramdisk, *has_addition).await;
                assembled(Item::Ramdisk, Extents::of(file.inspect_err(report)?))
            }
            (["images", name], _) if is_agent => {
                let record = self.attempts.record(node).ok_or_else(gone)?;
                let image = self
                    .image(&attempt, record, name.starts_with(ORIGINAL_PREFIX))
                    .await?;
                // The image's name in Glance or its registry tag now refers to a different image
                // than when the agent got this URL. The 404 fails the agent's step that writes the
                // image, and the conductor then starts that step again.
                if image.key() != *name {
                    return Err(gone());
                }
                stored(Item::Image, image.stored(), accepts_gzip)
            }
            _ => return Err(gone()),
        })
    }

    fn send<B>(
        &self,
        node: NodeId,
        peer: IpAddr,
        request: &Request<B>,
        file: Sendable,
    ) -> Response<Served> {
        let range = request
            .headers()
            .get(header::RANGE)
            .and_then(|range| range.to_str().ok());
        let range = range.filter(|_| file.supports_ranges);
        let wanted = range::read(range, file.bytes);
        let mut response = Response::new(Served::text(""));
        let mut put = |name, value: String| {
            let value = HeaderValue::try_from(value).expect("digits and names");
            response.headers_mut().insert(name, value);
        };
        put(header::CONTENT_TYPE, file.kind.to_owned());
        if let Some(encoding) = file.encoding {
            put(header::CONTENT_ENCODING, encoding.to_owned());
        }
        if file.supports_ranges {
            put(header::ACCEPT_RANGES, "bytes".to_owned());
        }
        let all = file.bytes;
        let (status, start, count) = match wanted {
            RequestedRange::Whole => (StatusCode::OK, 0, all),
            RequestedRange::Part(part) => {
                put(
                    header::CONTENT_RANGE,
                    format!("bytes {}-{}/{all}", part.start, part.end - 1),
                );
                (
                    StatusCode::PARTIAL_CONTENT,
                    part.start,
                    part.end - part.start,
                )
            }
            RequestedRange::Unsatisfiable => {
                put(header::CONTENT_RANGE, format!("bytes */{all}"));
                (StatusCode::RANGE_NOT_SATISFIABLE, 0, 0)
            }
        };
        let has_body = request.method() == Method::GET && count > 0;
        let is_chunked = has_body && file.encoding.is_some();
        if !is_chunked {
            put(header::CONTENT_LENGTH, count.to_string());
        }
        *response.status_mut() = status;
        if has_body {
            let fetch = Fetch {
                node,
                item: file.item,
                peer,
                start,
                sent: 0,
                bytes: file.bytes,
                is_over: false,
            };
            let mut served = Served::new((file.open)(start), count);
            if is_chunked {
                served = served.chunked();
            }
            *response.body_mut() = served.with_progress(reporter(fetch, Arc::clone(&self.watch)));
        }
        response
    }

    /// Returns the image of a node. If the conductors share a virtual IP address, the request can
    /// reach a conductor that does not manage the node and has to download the image first. That
    /// download continues if the agent disconnects, because the agent will retry. It ends with the
    /// attempt.
    async fn image(
        &self,
        attempt: &Attempt,
        node: Arc<NodeRecord>,
        is_original: bool,
    ) -> Result<Image, Refusal> {
        let preparation = self
            .preparations
            .spawn((attempt.key.clone(), is_original), || {
                let (images, attempts) = (self.images.clone(), Arc::clone(&self.attempts));
                let key = attempt.key.clone();
                Box::pin(async move {
                    let is_current = || attempts.is_current(node.id, &key);
                    match is_original {
                        true => while_needed(is_current, images.verify(&node)).await,
                        false => while_needed(is_current, images.prepare(&node)).await,
                    }
                })
            });
        let image = preparation.await.ok_or_else(gone)?;
        image.map_err(|error| Refusal(StatusCode::BAD_GATEWAY, error.to_string()))
    }

    /// Responds with the iPXE script of the machine whose MAC addresses are in `query`.
    async fn script(&self, peer: IpAddr, query: &str) -> Result<Response<Served>, Refusal> {
        let macs: Vec<Box<str>> = query
            .split('&')
            .filter_map(|pair| pair.strip_prefix("mac="))
            .filter(|mac| mac.len() == 17)
            .take(MACS_MAX)
            .map(|mac| mac.to_ascii_lowercase().replace('-', ":").into())
            .collect();
        let is_arm = query.split('&').any(|pair| pair == "arch=arm64");
        let uuid = query.split('&').find_map(|pair| pair.strip_prefix("uuid="));
        let uuid = uuid.and_then(SystemUuid::parse);
        let Some(attempt) = self.attempts.find_by_macs(&macs, is_arm, uuid) else {
            return match self.attempts.instance_script(&macs).await {
                None => Ok(text(NOTHING_TO_BOOT)),
                Some(Ok(script)) => Ok(text(script)),
                // After this error, the iPXE script `FIRST_SCRIPT` on the machine retries the
                // request.
                Some(Err(why)) => Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, why)),
            };
        };
        let folder = format!("{}/{}", attempt.node, attempt.key);
        let script = BootPreparer::script(&folder, &attempt.image, &attempt.parameters)
            .inspect_err(|error| {
                self.attempts
                    .report_failure(attempt.node, &error.to_string())
            })?;
        let bytes = script.len() as u64;
        let fetch = Fetch {
            node: attempt.node,
            item: Item::Script,
            peer,
            start: 0,
            sent: 0,
            bytes,
            is_over: false,
        };
        let report = reporter(fetch, Arc::clone(&self.watch));
        Ok(text(script).map(|body| body.with_progress(report)))
    }

    /// Returns the boot medium of an attempt. The medium is built at the first request and then
    /// cached, so it stays the same while a BMC reads it, even if the kernel or ramdisk changes at
    /// its source.
    async fn medium(&self, attempt: &Attempt) -> Result<Extents, BootError> {
        let name = (attempt.node, attempt.key.clone());
        if let Some(medium) = self.media().get(&name) {
            return Ok(medium);
        }
        let parameters = self.medium_parameters(attempt).await;
        let medium = self.boots.medium(&attempt.image, &parameters).await?;
        let mut media = self.media();
        media.sweep(|(node, key)| self.attempts.is_current(*node, key));
        Ok(media.insert(name, medium))
    }

    fn media(&self) -> MutexGuard<'_, Media> {
        self.media.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl From<BootError> for Refusal {
    fn from(error: BootError) -> Self {
        Self(StatusCode::BAD_GATEWAY, error.to_string())
    }
}

fn text(text: impl Into<Bytes>) -> Response<Served> {
    let text = text.into();
    let bytes = text.len();
    let mut response = Response::new(Served::text(text));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(header::CONTENT_LENGTH, bytes.into());
    response
}

fn assembled(item: Item, extents: Extents) -> Sendable {
    Sendable {
        item,
        kind: "application/octet-stream",
        bytes: extents.bytes(),
        encoding: None,
        supports_ranges: true,
        open: Box::new(move |start| Box::new(extents.reader(start))),
    }
}

/// Prepares a file of the image cache for sending. A compressed file is sent compressed if the
/// client accepts gzip. The deploy agent is such a client.
fn stored(item: Item, stored: Arc<Stored>, accepts_gzip: bool) -> Sendable {
    let is_packed = stored.label().coding == Coding::Gzip;
    let unpack = is_packed && !accepts_gzip;
    Sendable {
        item,
        kind: "application/octet-stream",
        bytes: if unpack {
            stored.label().bytes
        } else {
            stored.disk_bytes()
        },
        encoding: (is_packed && !unpack).then_some("gzip"),
        supports_ranges: !is_packed,
        open: Box::new(move |start| {
            let file = stored.reader(start);
            if unpack {
                Box::new(GzDecoder::new(file))
            } else {
                Box::new(file)
            }
        }),
    }
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT_ENCODING).iter();
    let mut accepted = accepted
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    accepted.any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        name.trim().eq_ignore_ascii_case("gzip") && !matches!(weight.trim(), "q=0" | "q=0.0")
    })
}

/// Returns a callback that reports a download at its first bytes, every `REPORT_BYTES`, and at its
/// end.
fn reporter(mut fetch: Fetch, watch: FetchObserver) -> impl FnMut(u64, bool) + Send + 'static {
    let mut next = 0;
    move |sent, is_over| {
        if sent >= next || is_over {
            next = sent + REPORT_BYTES;
            (fetch.sent, fetch.is_over) = (sent, is_over);
            watch(fetch.clone());
        }
    }
}
