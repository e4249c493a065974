//! The test fixture: the deployment code of a conductor, without a cluster. The image cache is in a
//! temporary folder. Each test defines its own `Attempt`, which describes the files that a machine
//! is allowed to fetch.

use baton_config::sections::OciSection;
use baton_model::env::{Clock, Mono};
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::machine::{ProvisionError, SystemUuid};
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_provision::boot::{BootPreparer, Loaders};
use baton_provision::image::{
    AgentImage, Algorithm, Checksum, Glance, Image, ImageError, ImageRules, Images, Registries,
};
use baton_provision::serve::{Attempt, Attempts, Fetch, Files, NetworkData};
use baton_provision::store::{Store, StoreOptions};
use baton_provision::web::{HostPolicy, Web, WebOptions};
use data_encoding::HEXLOWER;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

/// The machine of every test.
pub(crate) const NODE: NodeId = NodeId(Uuid::from_u128(7));

/// A clock that does not advance.
pub(crate) struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> Mono {
        Mono(0)
    }

    fn wall(&self) -> WallMs {
        WallMs(1_800_000_000_000)
    }
}

pub(crate) struct Fixture {
    pub(crate) web: Web,
    pub(crate) images: Images,
    pub(crate) store: Arc<Store>,
    pub(crate) dir: TempDir,
    /// The options for boot loaders.
    pub(crate) config: baton_config::Config,
    /// The node whose image was prepared last.
    pub(crate) record: Arc<Mutex<Arc<NodeRecord>>>,
    /// If the node has VIFs: when Neutron begins to respond, and their network data.
    pub(crate) neutron: Option<(Instant, Value)>,
}

/// Returns HTTP client options that have short timeouts, make no retries, and allow servers on
/// loopback.
pub(crate) fn short_timeouts() -> WebOptions {
    WebOptions {
        silence_max: Duration::from_millis(500),
        duration_max: Duration::from_secs(3),
        retry_timeout: Duration::ZERO,
        reach: HostPolicy {
            loopback: true,
            private_redirects: false,
        },
        ..WebOptions::default()
    }
}

impl Fixture {
    pub(crate) fn new(web: WebOptions) -> Self {
        Self::with(web, None)
    }

    /// Like `new`, but with Glance.
    pub(crate) fn with(web: WebOptions, glance: Option<Glance>) -> Self {
        Self::with_registries(web, glance, &OciSection::default())
    }

    pub(crate) fn with_registries(
        web: WebOptions,
        glance: Option<Glance>,
        oci: &OciSection,
    ) -> Self {
        Self::in_directory(tempfile::tempdir().unwrap(), web, glance, oci)
    }

    pub(crate) fn in_directory(
        dir: TempDir,
        web: WebOptions,
        glance: Option<Glance>,
        oci: &OciSection,
    ) -> Self {
        let registries = Registries::new(oci, web.clone()).unwrap();
        let options = StoreOptions {
            reserve: 0,
            ..StoreOptions::new(dir.path().join("store"))
        };
        let store = Store::open(options, Arc::new(FixedClock)).unwrap();
        let rules = ImageRules {
            allowed_paths: vec![dir.path().to_owned()],
            bytes_max: 16 << 20,
            ..ImageRules::default()
        };
        let web = Web::new(web);
        let images = Images::new(web.clone(), glance, registries, Arc::clone(&store), rules);
        Self {
            web,
            images,
            store,
            dir,
            config: baton_config::Config::default(),
            record: Arc::new(Mutex::new(Arc::new(node(&serde_json::json!({}))))),
            neutron: None,
        }
    }

    /// Prepares the image of this `instance_info`.
    pub(crate) async fn prepare(&self, info: Value) -> Result<Image, ImageError> {
        *self.record.lock().unwrap() = Arc::new(node(&info));
        self.images.prepare(&node(&info)).await
    }

    /// Serves the files of one attempt on `address`.
    pub(crate) async fn serve(&self, address: &str, attempt: Attempt) -> Serving {
        let loaders = Loaders::read(&self.config).unwrap();
        let allowed = vec![self.dir.path().to_owned()];
        let boots = BootPreparer::new(
            self.web.clone(),
            self.images.clone(),
            Arc::clone(&self.store),
            loaders,
            allowed,
        );
        let fetches: Arc<Mutex<Vec<Fetch>>> = Arc::default();
        let recorded = Arc::clone(&fetches);
        let lags: Arc<AtomicBool> = Arc::default();
        let files = Arc::new(Files::new(
            self.web.clone(),
            boots,
            self.images.clone(),
            Arc::new(SingleNode {
                attempt,
                record: Arc::clone(&self.record),
                lags: Arc::clone(&lags),
                neutron: self.neutron.clone(),
            }),
            Arc::new(move |fetch: Fetch| recorded.lock().unwrap().push(fetch)),
        ));
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let served = Arc::clone(&files);
        let task = tokio::spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                let files = Arc::clone(&served);
                tokio::spawn(async move {
                    let service = service_fn(|request| {
                        let files = Arc::clone(&files);
                        async move { Ok::<_, hyper::Error>(files.serve(peer.ip(), &request).await) }
                    });
                    let server = hyper::server::conn::http1::Builder::new();
                    drop(server.serve_connection(TokioIo::new(stream), service).await);
                });
            }
        });
        Serving {
            address,
            files,
            fetches,
            lags,
            _task: AbortOnDropHandle::new(task),
        }
    }
}

pub(crate) struct Serving {
    pub(crate) address: SocketAddr,
    pub(crate) files: Arc<Files>,
    pub(crate) fetches: Arc<Mutex<Vec<Fetch>>>,
    /// Whether the records lack the attempt until they catch up.
    pub(crate) lags: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl Serving {
    /// Waits until the last download has ended, and returns its final progress report.
    pub(crate) async fn last_fetch(&self) -> Fetch {
        for _ in 0..200 {
            let last = self.fetches.lock().unwrap().last().cloned();
            if let Some(last) = last.filter(|last| last.is_over) {
                return last;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("no fetch has ended");
    }
}

/// Replaces the records of a cluster. There is one bare-metal node, whose port has the MAC address
/// `52:54:00:00:00:01`.
struct SingleNode {
    attempt: Attempt,
    record: Arc<Mutex<Arc<NodeRecord>>>,
    lags: Arc<AtomicBool>,
    neutron: Option<(Instant, Value)>,
}

impl SingleNode {
    fn attempt_if(&self, is_found: bool) -> Option<Attempt> {
        (is_found && !self.lags.load(SeqCst)).then(|| self.attempt.clone())
    }
}

impl Attempts for SingleNode {
    fn catch_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.lags.store(false, SeqCst) })
    }

    fn instance_script(&self, _: &[Box<str>]) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(async { None })
    }

    fn find(&self, node: NodeId, _: &str) -> Option<Attempt> {
        self.attempt_if(node == self.attempt.node)
    }

    fn is_current(&self, node: NodeId, _: &str) -> bool {
        node == self.attempt.node
    }

    fn record(&self, _: NodeId) -> Option<Arc<NodeRecord>> {
        Some(Arc::clone(&self.record.lock().unwrap()))
    }

    fn network_data(&self, _: NodeId) -> Option<NetworkData<'_>> {
        let (up_at, data) = self.neutron.as_ref()?;
        Some(Box::pin(async move {
            match Instant::now() < *up_at {
                true => Err(ProvisionError::transient("Neutron is down")),
                false => Ok(Some(data.clone())),
            }
        }))
    }

    fn find_by_macs(&self, macs: &[Box<str>], _: bool, _: Option<SystemUuid>) -> Option<Attempt> {
        self.attempt_if(macs.iter().any(|mac| **mac == *"52:54:00:00:00:01"))
    }
}

pub(crate) fn object(value: &Value) -> Json {
    Json::from_map(value.as_object().unwrap())
}

/// A node with this `instance_info`.
pub(crate) fn node(info: &Value) -> NodeRecord {
    let mut node = NodeRecord::new(NODE, "redfish".into(), WallMs(0));
    node.instance_info = object(info).into();
    node
}

#[track_caller]
pub(crate) fn refused(image: Result<Image, ImageError>, expected: &str) {
    let error = image.unwrap_err().to_string();
    assert!(error.contains(expected), "{expected}: {error}");
}

/// Runs a script that must succeed, and returns its standard output.
pub(crate) fn sh(dir: &Path, script: &str) -> Vec<u8> {
    let output = Command::new("sh")
        .args(["-c", script])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    output.stdout
}

/// A child process that is killed on drop.
pub(crate) struct ChildGuard(pub(crate) Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

/// A raw image at `url`, with a checksum that no image has.
pub(crate) fn unknown_image(url: &str) -> AgentImage {
    AgentImage {
        url: url.into(),
        disk_format: "raw",
        checksum: Checksum {
            algorithm: Algorithm::Sha256,
            digits: "ab".repeat(32).into(),
        },
        layout: None,
    }
}
