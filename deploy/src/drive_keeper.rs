//! [`DriveKeeper`]: takes config drives from users, and puts them into the object store if the operator wants that.
//!
//! The record of the node then has a signed address, as if the user had given one. So any conductor can serve the drive, and there is
//! nothing else to remember or to clean up.

use crate::background;
use crate::config_drive::{ConfigDrive, ConfigDriveError};
use crate::objects::{self, Container, Trusted};
use crate::web::{Web, WebOptions};
use baton_config::{Config, tls};
use baton_model::causes::with_causes;
use baton_model::env::Clock;
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::agent::Drives;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// KiB of all drives that wait for the object store: more than the API reads at a time, and thousands of usual drives.
const WAITING_KIB_MAX: usize = 256 << 10;

/// Drives that are checked or packed at a time. Each takes a thread, and several times its size.
const THREADS_MAX: usize = 2;

/// No change of a record can be larger. The cluster would refuse it too, but could not say what to do.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// See the module.
pub struct DriveKeeper {
    container: Option<Container>,
    lifetime: Duration,
    clock: Arc<dyn Clock>,
    room: Semaphore,
    threads: Arc<Semaphore>,
}

impl DriveKeeper {
    /// A keeper; it opens no connection yet.
    ///
    /// # Errors
    /// What an operator has to change.
    pub fn new(
        config: &Config,
        clock: Arc<dyn Clock>,
        swift: Option<Trusted>,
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
            room: Semaphore::new(WAITING_KIB_MAX),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        })
    }
}

impl Drives for DriveKeeper {
    fn check(&self, drive: Value) -> BoxFuture<'static, Result<(), Box<str>>> {
        let is_recorded = self.container.is_none();
        let check = move || {
            if is_recorded && !fits_in_record(&drive) {
                let reason = "The config drive has more than 1 MiB. Give its URL instead, or have the operator set \
                              `deploy.configdrive_use_object_store`.";
                return Err(reason.into());
            }
            match ConfigDrive::read(&drive) {
                // Ironic takes every base64 text. What is in it matters to a machine that gets it, and fails its deployment.
                Ok(_) | Err(ConfigDriveError::Content(_)) => Ok(()),
                Err(error) => Err(error.to_string().into()),
            }
        };
        let threads = Arc::clone(&self.threads);
        Box::pin(async { run(threads, check).await? })
    }

    fn keep(&self, node: Arc<NodeRecord>, drive: Value) -> BoxFuture<'_, Result<Value, Box<str>>> {
        Box::pin(async move {
            let Some(container) = &self.container else {
                return Ok(drive);
            };
            let object = move || object(&node, &drive).ok_or(drive);
            let (name, text) = match run(Arc::clone(&self.threads), object).await? {
                Ok(object) => object,
                Err(as_it_is) => return Ok(as_it_is),
            };
            let kib = u32::try_from(text.len() >> 10).unwrap_or(u32::MAX);
            let _room = self
                .room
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
    // A drive that is far too large has one long text, and need not be copied to see that.
    let text = drive.get("user_data").unwrap_or(drive).as_str();
    text.unwrap_or_default().len() <= RECORD_BYTES_MAX
        && drive.to_string().len() <= RECORD_BYTES_MAX
}

/// Runs `work` in the background. The thread holds the permit, since it outlasts a client that
/// disconnects.
async fn run<T: Send + 'static>(
    threads: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Box<str>> {
    let permit = threads.acquire_owned().await;
    let done = background::run(move || {
        let _permit = permit;
        work()
    });
    done.await.map_err(|error| error.to_string().into())
}

/// Name and content of a drive in the store; `None` for an address, and for what no machine could use.
fn object(node: &NodeRecord, drive: &Value) -> Option<(String, Bytes)> {
    let text = match ConfigDrive::read(drive).ok()? {
        ConfigDrive::Address(_) => return None,
        ConfigDrive::Encoded(text) => text,
        ConfigDrive::Files(files) => files.encode(node.id, node.name.as_deref()).ok()?,
    };
    // Named by its content, so that a request which is then refused does not replace the drive of a running deployment.
    let digest = HEXLOWER.encode(&Sha256::digest(&text));
    Some((format!("{}-{digest}", prefix(node.id)), text))
}

/// Ironic's name for the object.
fn prefix(node: NodeId) -> String {
    format!("configdrive-{node}")
}

/// The client that fetches drives from their addresses. It also trusts the CAs of the object stores.
pub(crate) fn client(config: &Config, options: WebOptions) -> Result<Web, String> {
    let mut roots = tls::system_authorities();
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

/// Whether a drive that was stored is still there: a rebuild must not erase a disk and then miss it. Addresses of users are left
/// alone, since they may work only once.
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
