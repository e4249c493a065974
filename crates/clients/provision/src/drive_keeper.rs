//! [`DriveKeeper`]: validates users' config drives and, if configured, uploads them to the object
//! store.
//!
//! After an upload, the node record holds a signed URL of the drive, as if the user had given a
//! URL. Any conductor can fetch the drive from that URL to send it, and there is no other state to
//! keep or clean up.

use crate::background;
use crate::config_drive::{ConfigDrive, ConfigDriveError};
use crate::objects::{self, Container, ServiceLogin};
use crate::signing::sha256_hex;
use crate::web::{Web, WebOptions};
use baton_config::{Config, tls};
use baton_model::causes::with_causes;
use baton_model::env::Clock;
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::node::system::is_marked;
use baton_model::port::BoxFuture;
use baton_model::port::provision::Drives;
use bytes::Bytes;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum total size in KiB of the drives that wait for their upload. The limit exceeds the total
/// size of the request bodies that the API reads at the same time, and is enough for thousands of
/// typical drives.
const WAITING_KIB_MAX: usize = 256 << 10;

/// Number of drives that are validated or compressed concurrently. Each needs a thread and several
/// times its size in memory.
const THREADS_MAX: usize = 2;

/// Maximum size of a drive that is stored in the node record. It equals the cluster's size limit
/// for one change of a record. The cluster would refuse a larger change too, but without a helpful
/// message.
pub(crate) const RECORD_BYTES_MAX: usize = 1 << 20;

/// Implements the `Drives` trait: validates config drives and uploads them to the object store.
pub struct DriveKeeper {
    container: Option<Container>,
    lifetime: Duration,
    clock: Arc<dyn Clock>,
    pending_kib: Semaphore,
    threads: Arc<Semaphore>,
}

impl DriveKeeper {
    /// Creates a keeper without opening a connection.
    ///
    /// # Errors
    /// A message that describes what the operator has to change.
    pub fn new(
        config: &Config,
        clock: Arc<dyn Clock>,
        swift: Option<ServiceLogin>,
    ) -> Result<Self, String> {
        let name = &config.conductor.configdrive_swift_container;
        let container =
            config
                .deploy
                .configdrive_use_object_store
                .then(|| match config.s3.bucket_url {
                    Some(_) => Container::in_s3(&config.s3, name),
                    None => Container::in_swift(swift, name),
                });
        Ok(Self {
            container: container.transpose()?,
            lifetime: config.conductor.configdrive_swift_temp_url_duration,
            clock,
            pending_kib: Semaphore::new(WAITING_KIB_MAX),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        })
    }
}

impl Drives for DriveKeeper {
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>> {
        let is_recorded = self.container.is_none() || is_marked(&drive);
        let check = move || {
            if is_recorded && !fits_in_record(&drive) {
                let reason = "The config drive has more than 1 MiB. Give its URL instead, or have the operator set \
                              `deploy.configdrive_use_object_store`.";
                return Err(reason.into());
            }
            match ConfigDrive::read(&drive) {
                // Ironic accepts any base64 text. Invalid content fails only the deployment that
                // uses it.
                Ok(_) | Err(ConfigDriveError::Content(_)) => Ok(()),
                Err(error) => Err(error.to_string().into()),
            }
        };
        let threads = Arc::clone(&self.threads);
        Box::pin(async { run(threads, check).await? })
    }

    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>> {
        Box::pin(async move {
            // The drive of `baton deploy` is small, and is completed when the agent needs it.
            let Some(container) = self.container.as_ref().filter(|_| !is_marked(&drive)) else {
                return Ok(drive);
            };
            let object = move || object(&node, &drive).ok_or(drive);
            let (name, text) = match run(Arc::clone(&self.threads), object).await? {
                Ok(object) => object,
                Err(as_it_is) => return Ok(as_it_is),
            };
            let kib = u32::try_from(text.len() >> 10).unwrap_or(u32::MAX);
            let _room = self
                .pending_kib
                .try_acquire_many(kib)
                .map_err(|_| "too many others wait for the object store")?;
            let address = container
                .share(&name, text, objects::now(&*self.clock), self.lifetime)
                .await?;
            Ok(address.expose().into())
        })
    }
}

fn fits_in_record(drive: &Value) -> bool {
    // A drive that is far too large consists of one long string, so check that string before
    // serializing the whole drive.
    let text = drive.get("user_data").unwrap_or(drive).as_str();
    text.unwrap_or_default().len() <= RECORD_BYTES_MAX
        && drive.to_string().len() <= RECORD_BYTES_MAX
}

/// Runs `work` on a background thread, after acquiring a permit from `threads`. The thread holds
/// the permit, not the future: if the HTTP client disconnects, the future is dropped but the thread
/// keeps running.
async fn run<T: Send + 'static>(
    threads: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<str>> {
    let permit = threads.acquire_owned().await;
    let done = background::compute(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| error.to_string().into())
}

/// Returns the object name and content for a drive, or `None` if it is a URL or is invalid.
fn object(node: &NodeRecord, drive: &Value) -> Option<(String, Bytes)> {
    let text = match ConfigDrive::read(drive).ok()? {
        ConfigDrive::Address(_) => return None,
        ConfigDrive::Encoded(text) => text,
        ConfigDrive::Files(files) => files.encode(node.id, node.name.as_deref()).ok()?,
    };
    // The object name contains the digest of the content, so an upload never replaces a different
    // drive. Otherwise a request could overwrite the drive of a running deployment, even if that
    // request is refused after its upload.
    let digest = sha256_hex(&text);
    Some((format!("{}-{digest}", prefix(node.id)), text))
}

/// Returns the start of the object name. Ironic uses this text as the whole name.
fn prefix(node: NodeId) -> String {
    format!("configdrive-{node}")
}

/// Returns the client that downloads drives from their URLs. Besides the CAs of image servers, it
/// trusts those of the system and of the object stores.
pub(crate) fn client(config: &Config, options: WebOptions) -> Result<Web, String> {
    let of_servers = config.default.webserver_verify_ca.authorities();
    let Some(mut roots) = of_servers.map_err(|error| with_causes(&error))? else {
        return Ok(Web::new(options));
    };
    roots.extend(tls::system_authorities().roots);
    let of_swift = config.swift_login().and_then(|login| login.cafile);
    for path in of_swift.iter().chain(&config.s3.cafile) {
        roots.extend(
            tls::authorities(path)
                .map_err(|error| with_causes(&error))?
                .roots,
        );
    }
    let tls = Some(Arc::new(tls::trusting(roots).with_no_client_auth()));
    Ok(Web::new(WebOptions { tls, ..options }))
}

/// If baton uploaded the drive, checks that the drive still exists, so that a rebuild does not
/// erase the disk and then fail. URLs from users are not checked, because they could be valid for
/// only one download.
pub(crate) async fn check_stored(
    web: &Web,
    node: NodeId,
    drive: Option<ConfigDrive>,
) -> Result<(), String> {
    match drive {
        Some(ConfigDrive::Address(address)) if address.path().contains(&prefix(node)) => {
            web.get(&address, false).await.map(drop).map_err(|error| {
                format!("the stored config drive cannot be read; if it has expired, send it again with the request: {error}")
            })
        }
        _ => Ok(()),
    }
}
