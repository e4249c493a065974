//! Sends and handles the requests with which conductors prepare each other for a deployment.
//!
//! A copy takes minutes, and a request must not delay a shutdown. So the sender repeats its request
//! until the work is done, and the receiver cancels work that nobody asks for any more.

use super::Inner;
use crate::image::{Image, Images};
use baton_model::ids::{ConductorId, NodeId};
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;
use baton_model::ownership::ConductorStatus;
use baton_model::port::BoxFuture;
use baton_model::port::provision::{FileHandler, FileRequest, FileResponse, OriginalFile};
use futures_util::future::join_all;
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long a request waits for its work.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);
/// How long a sender tries without a response, and a receiver works without a request. By then, a
/// conductor that has failed has lost its session.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// The pause after a request without a response: the time of a takeover.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum duration of the work: an image of 20 GiB at 25 Mbit/s.
const WORK_TIMEOUT: Duration = Duration::from_secs(2 * 3600);

impl FileHandler for Inner {
    fn handle(self: Arc<Self>, request: FileRequest) -> BoxFuture<'static, FileResponse> {
        if let FileRequest::Name(_)
        | FileRequest::Find(_)
        | FileRequest::Read { .. }
        | FileRequest::FilesUrl = request
        {
            return Box::pin(self.perform(request));
        }
        let begin = || Box::pin(Arc::clone(&self).perform(request.clone())) as _;
        let work = self.requested.join(request.clone(), begin);
        // The caller is a thread of Raft, which must not run the work itself.
        let task = self.runtime.spawn(timeout(SILENCE_MAX, work));
        Box::pin(async {
            match timeout(RESPONSE_WAIT, task).await {
                Ok(Ok(Ok(response))) => response,
                Ok(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                _ => FileResponse::Pending,
            }
        })
    }
}

impl Inner {
    async fn perform(self: Arc<Self>, request: FileRequest) -> FileResponse {
        let images = &self.images;
        let files_url = || FileResponse::FilesUrl(self.records.options.files_url.clone());
        let response = match request {
            FileRequest::Name(key) => Ok(images.offer(&[key], None)),
            FileRequest::Find(file) => Ok(images.offer(&file.keys, Some(&file.source))),
            FileRequest::FilesUrl => Ok(files_url()),
            FileRequest::RamdiskUrl((node, fingerprint)) => {
                let is_same = self.ramdisk_fingerprint(node).await == Some(fingerprint);
                let url = is_same.then(files_url);
                url.ok_or_else(|| "it has another ramdisk".to_owned())
            }
            FileRequest::CopyOriginal(file) => {
                let copied = Box::pin(self.copy_original(*file)).await;
                copied.map(|()| FileResponse::Done)
            }
            FileRequest::Read { key, offset } => {
                let piece = images.read_piece(&key, offset).await;
                piece.map(FileResponse::Bytes)
            }
            FileRequest::Copy { key, from } => {
                let copied = images.copy_from(from, &key).await;
                copied.map(|_| FileResponse::Done)
            }
            FileRequest::Import(url) => {
                let info = Map::from_iter([("image_source".to_owned(), (*url).into())]);
                let node = NodeRecord {
                    instance_info: Json::from_map(&info).into(),
                    ..NodeRecord::default()
                };
                match Box::pin(images.prepare(&node)).await {
                    Ok(image) => Ok(FileResponse::Sha256(image.sha256().into())),
                    Err(error) => Err(error.to_string()),
                }
            }
            FileRequest::PrepareBoot(node) => {
                // The node was deleted, or is so new that its record has not arrived yet.
                let Some(node) = self.records.state.read().node(node).cloned() else {
                    return FileResponse::NotDeploying;
                };
                match Box::pin(self.prepare_boot(&node, self.records.attempt(&node))).await {
                    Ok(()) => Ok(FileResponse::Done),
                    Err(error) => Err(error.text.into()),
                }
            }
        };
        response.unwrap_or_else(|reason| FileResponse::Failed(reason.into()))
    }

    async fn ramdisk_fingerprint(&self, node: NodeId) -> Option<Box<str>> {
        let node = self.records.state.read().node(node).cloned()?;
        let image = self.records.options.ramdisks.of(&node).ok()?;
        self.boots.ramdisk_fingerprint(&image).await
    }

    /// Copies an original, and goes on to get its conversion even if the sender fails.
    async fn copy_original(self: &Arc<Self>, file: OriginalFile) -> Result<(), String> {
        if self.images.find(&[&file.ready_key]).is_none() {
            let stored = self.images.copy_from(file.from, &file.key).await?;
            let image = self.images.adopt(stored, file.ready_key).await?;
            self.complete_later(image, true, BTreeSet::new());
        }
        Ok(())
    }

    /// Has these conductors copy an image. If it `converts`, they reserve room for the conversion
    /// of an original, and get that too. The error describes a failure.
    pub(super) async fn distribute(
        self: &Arc<Self>,
        images: &Images,
        image: &Image,
        converts: bool,
        to: &BTreeSet<ConductorId>,
    ) -> Result<(), String> {
        let Some(from) = images.peers.get().map(|peers| peers.me) else {
            return Ok(());
        };
        let key = image.stored().label().key.clone();
        let others: BTreeSet<_> = to.iter().copied().filter(|to| *to != from).collect();
        let request = if converts && image.is_original() {
            let ready_key = image.ready_key().into();
            FileRequest::CopyOriginal(Box::new(OriginalFile {
                key,
                ready_key,
                from,
            }))
        } else {
            FileRequest::Copy { key, from }
        };
        let copies = self.request_all(&others, &request);
        let responses = images.observe_copies(image, others.len() as u64, copies);
        failure(&responses.await, "get the image").map_or(Ok(()), Err)
    }

    /// Whether the image is converted before the agent of a node has reported its memory. Unless
    /// the records show enough, the conversion begins before an erasure, and overlaps the boot.
    pub(super) fn converts_in_advance(&self, image: &Image, node: &NodeRecord) -> bool {
        let properties = node.properties.to_map();
        let memory_mb = properties.get("memory_mb").and_then(Value::as_u64);
        self.images.needs_conversion(image, memory_mb)
    }

    /// Has these conductors copy a verified image in the background, so that a takeover needs no
    /// download. If it `converts`, they get the conversion.
    pub(super) fn complete_later(
        self: &Arc<Self>,
        image: Image,
        converts: bool,
        to: BTreeSet<ConductorId>,
    ) {
        let stored = image.stored();
        let result_key = if converts {
            image.ready_key()
        } else {
            &stored.label().key
        };
        let (this, key) = (Arc::clone(self), (result_key.into(), to.clone()));
        let work = async move {
            let image = match converts {
                true => Box::pin(this.images.complete(image)).await,
                false => Ok(image),
            };
            let result = match image {
                Ok(image) => this.distribute(&this.images, &image, false, &to).await,
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = result {
                tracing::warn!(error, "could not prepare an image in advance");
            }
        };
        drop(self.completions.spawn(key, || Box::pin(work)));
    }

    /// Returns the final responses of conductors, with their host names. Conductors that deploy no
    /// machines, or have given up their nodes meanwhile, are left out.
    pub(super) async fn request_all(
        self: &Arc<Self>,
        to: &BTreeSet<ConductorId>,
        request: &FileRequest,
    ) -> Vec<(Box<str>, FileResponse)> {
        let requests = to.iter().map(|to| async move {
            let late = |_| FileResponse::Failed("it has not finished in time".into());
            let response = timeout(WORK_TIMEOUT, self.repeat(*to, request)).await;
            (
                self.records.state.read().host_of(*to),
                response.unwrap_or_else(late),
            )
        });
        let mut responses = join_all(requests).await;
        responses.retain(|(_, response)| *response != FileResponse::NotDeploying);
        responses
    }

    async fn repeat(self: &Arc<Self>, to: ConductorId, request: &FileRequest) -> FileResponse {
        let is_up = || {
            let state = self.records.state.read();
            state
                .conductor(to)
                .is_some_and(|one| one.status == ConductorStatus::Up)
        };
        let mut responded = Instant::now();
        while is_up() {
            let response = match self.images.peers.get().filter(|peers| peers.me != to) {
                Some(peers) => peers.request(to, request.clone()).await,
                None => Ok(Arc::clone(self).handle(request.clone()).await),
            };
            match response {
                Ok(FileResponse::Pending) => responded = Instant::now(),
                Ok(response) => return response,
                Err(_) if responded.elapsed() < SILENCE_MAX => sleep(RETRY_DELAY).await,
                Err(error) => return FileResponse::Failed(error.into()),
            }
        }
        FileResponse::NotDeploying
    }
}

/// Describes the first failure among the responses, with the names of all conductors that failed.
pub(super) fn failure(responses: &[(Box<str>, FileResponse)], action: &str) -> Option<String> {
    let failed = responses
        .iter()
        .filter_map(|(host, response)| match response {
            FileResponse::Failed(reason) => Some((&**host, reason)),
            _ => None,
        });
    let (hosts, reasons): (Vec<_>, Vec<_>) = failed.unzip();
    let (hosts, reason) = (hosts.join(" and "), reasons.first()?);
    Some(format!("conductor {hosts} cannot {action}: {reason}"))
}
