//! Copies images from the stores of other conductors, over their authenticated connections.
//!
//! A copy has the key of the original. That key contains the `Scope`, so a copy gives nobody an
//! image that they could not get from the other conductor.

use super::claim::{Claim, Next, Offer};
use super::progress::{Meter, observe};
use super::{Image, Images, sha256_of};
use crate::background;
use crate::file_calls;
use crate::store::{Coding, Draft, Label, Stored};
use baton_model::ids::ConductorId;
use baton_model::node::record::NodeRecord;
use baton_model::ownership::ConductorStatus;
use baton_model::port::provision::PreparationStage::{Copying, Waiting};
use baton_model::port::provision::{FilePeers, FileRequest, FileResponse, WantedFile};
use baton_model::state::StateView;
use flate2::read::GzDecoder;
use futures_util::future::join_all;
use std::io::{self, Read, Write as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The size of one response. Only one is on its way at a time, so on a link of 1 Gbit/s it delays
/// Raft's heartbeats by at most 8 ms.
const PIECE_BYTES: u64 = 1 << 20;
/// Timeout of one request: a piece at 1 Mbit/s, or the wait of a `FileHandler`, with a margin.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of a request without whose response the work only takes longer. A conductor responds
/// from its memory.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a conductor asks whether another has finished a file.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The other conductors.
pub(crate) struct Peers {
    pub(crate) me: ConductorId,
    pub(crate) state: StateView,
    pub(crate) port: Arc<dyn FilePeers>,
}

impl Peers {
    /// Sends a request. An error means that there is no response.
    pub(crate) async fn request(
        &self,
        to: ConductorId,
        request: FileRequest,
    ) -> Result<FileResponse, String> {
        let response = self.port.request_file(to, request, REQUEST_TIMEOUT).await;
        response.map_err(|error| error.to_string())
    }

    async fn try_request(&self, to: ConductorId, request: FileRequest) -> Option<FileResponse> {
        let response = timeout(OPTIONAL_TIMEOUT, self.request(to, request)).await;
        response.ok()?.ok()
    }

    /// Returns the URL at which another conductor that manages `node` serves files, if it gives the
    /// node the ramdisk with this fingerprint.
    pub(crate) async fn files_url_of_owner(
        &self,
        node: &NodeRecord,
        ramdisk: impl Future<Output = Option<Box<str>>>,
    ) -> Option<Box<str>> {
        let owner = self.state.read().owner(node);
        let owner = owner.filter(|owner| *owner != self.me)?;
        let request = FileRequest::RamdiskUrl((node.id, ramdisk.await?));
        let url = async {
            loop {
                match self.request(owner, request.clone()).await.ok()? {
                    // The receiver has waited before this response.
                    FileResponse::Pending => {}
                    FileResponse::FilesUrl(url) => return Some(url),
                    _ => return None,
                }
            }
        };
        timeout(OPTIONAL_TIMEOUT, url).await.ok()?
    }

    /// Returns the base URLs at which the other running conductors serve files.
    pub(crate) async fn files_urls(&self) -> Vec<Box<str>> {
        let running: Vec<ConductorId> = {
            let state = self.state.read();
            let all = state.conductors().iter();
            all.filter(|(id, conductor)| {
                **id != self.me && conductor.status != ConductorStatus::Down
            })
            .map(|(id, _)| *id)
            .collect()
        };
        let urls = running.into_iter().map(|peer| async move {
            match self.try_request(peer, FileRequest::FilesUrl).await? {
                FileResponse::FilesUrl(url) => Some(url),
                _ => None,
            }
        });
        join_all(urls).await.into_iter().flatten().collect()
    }

    /// Asks all running conductors for the first of these files that they have or make.
    async fn offers(&self, keys: &[&str], source: &str) -> Vec<Offer> {
        let running: Vec<_> = {
            let state = self.state.read();
            let group = state.conductor(self.me).map(|own| &own.group);
            let all = state.conductors().iter();
            all.filter(|(id, one)| **id != self.me && one.status != ConductorStatus::Down)
                .map(|(id, one)| (*id, group == Some(&one.group)))
                .collect()
        };
        let offers = running
            .into_iter()
            .map(|(from, is_of_own_group)| async move {
                let key = match self.look_up(from, keys, source).await? {
                    FileResponse::Name(name) => Some(Label::parse(&name)?.key),
                    _ => None,
                };
                Some(Offer {
                    from,
                    is_of_own_group,
                    key,
                })
            });
        join_all(offers).await.into_iter().flatten().collect()
    }

    /// Returns the name of a file, or `Pending`.
    async fn look_up(&self, at: ConductorId, keys: &[&str], source: &str) -> Option<FileResponse> {
        let wanted = WantedFile {
            keys: keys.iter().map(|key| Box::from(*key)).collect(),
            source: source.into(),
        };
        let request = FileRequest::Find(Box::new(wanted));
        let response = self.try_request(at, request).await?;
        matches!(response, FileResponse::Name(_) | FileResponse::Pending).then_some(response)
    }
}

impl Images {
    /// Returns the file of one of these keys, from this store or from any conductor that has it.
    pub(super) async fn copy_from_any(&self, keys: &[&str], meter: &Meter) -> Option<Arc<Stored>> {
        let Some(peers) = self.peers.get() else {
            return self.find(keys);
        };
        let mut claim = Claim::new(peers.me);
        while self.find(keys).is_none()
            && let Next::Copy(from, key) = claim.next(&peers.offers(keys, "").await)
        {
            if let Some(stored) = self.try_copy(from, &key, meter).await {
                return Some(stored);
            }
        }
        self.find(keys)
    }

    /// Like [`Self::copy_from_any`], and waits for a conductor that makes the file. After `None`,
    /// this conductor has to make it. The others wait for as long as `meter` advances, which is
    /// the meter of the first key and of `source`.
    pub(super) async fn copy_or_claim(
        &self,
        keys: &[&str],
        source: &str,
        meter: &Meter,
    ) -> Option<Arc<Stored>> {
        let peers = self.peers.get()?;
        let mut claim = Claim::new(peers.me);
        loop {
            meter.begin(Waiting, None);
            meter.set_claimed(claim.is_claimed);
            if let Some(stored) = self.find(keys) {
                return Some(stored);
            }
            let next = claim.next(&peers.offers(keys, source).await);
            meter.set_claimed(claim.is_claimed);
            match next {
                Next::Copy(from, key) => {
                    if let Some(stored) = self.try_copy(from, &key, meter).await {
                        return Some(stored);
                    }
                }
                Next::Wait => sleep(POLL_INTERVAL).await,
                Next::Ask => {}
                Next::Begin => return None,
            }
        }
    }

    async fn try_copy(&self, from: ConductorId, key: &str, meter: &Meter) -> Option<Arc<Stored>> {
        meter.follow(self.received(key));
        let report = |error: &String| {
            tracing::debug!(conductor = %from, error, "got no copy of an image");
        };
        self.copy_from(from, key).await.inspect_err(report).ok()
    }

    /// Copies and verifies the image with this key, unless its content is in the store.
    pub(crate) async fn copy_from(&self, from: ConductorId, key: &str) -> Copied {
        if let Some(stored) = self.store.get(key) {
            return Ok(stored);
        }
        let peers = self.peers.get().ok_or(STARTING)?;
        let label = match peers.request(from, FileRequest::Name(key.into())).await? {
            FileResponse::Name(name) => Label::parse(&name).filter(|label| *label.key == *key),
            _ => None,
        };
        let label = label.ok_or_else(|| lost(peers, from))?;
        let stored = match self.store.with_content(&label) {
            Some(stored) => stored,
            None => {
                let (this, content) = (self.clone(), (from, label.sha256.clone()));
                let transfer = async move { this.transfer(from, label).await };
                self.transfers.join(content, || Box::pin(transfer)).await?
            }
        };
        let linked = self.link(key, stored).await;
        linked.map_err(|error| error.to_string())
    }

    async fn transfer(&self, from: ConductorId, label: Label) -> Copied {
        let peers = self.peers.get().ok_or(STARTING)?;
        let _slot = self.download_slots.acquire().await;
        let (store, key) = (Arc::clone(&self.store), label.key.clone());
        let meter = self.received(&key);
        meter.begin(Copying, None);
        let (sender, mut pieces) = mpsc::channel::<Vec<u8>>(1);
        // The draft stays on one thread, because even dropping it is a file call. The store limits
        // its size. An empty piece is the last one.
        let write = background::run(move || {
            let mut draft = store.draft(None)?.for_key(&label.key);
            loop {
                match pieces.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)? {
                    piece if piece.is_empty() => break,
                    piece => draft.write_all(&piece)?,
                }
            }
            verify(&draft, &label).and_then(|()| draft.keep(label))
        });
        let read = async {
            let mut offset = 0;
            loop {
                let key = key.clone();
                let piece = match peers
                    .request(from, FileRequest::Read { key, offset })
                    .await?
                {
                    FileResponse::Bytes(piece) => piece,
                    FileResponse::Failed(reason) => return Err(reason.into()),
                    _ => return Err(lost(peers, from)),
                };
                let is_last = piece.is_empty();
                offset += piece.len() as u64;
                meter.advance(piece.len() as u64);
                if sender.send(piece).await.is_err() || is_last {
                    return Ok(());
                }
            }
        };
        let write = async { write.await.flatten().map_err(|error| error.to_string()) };
        Ok(tokio::try_join!(read, write)?.1)
    }

    /// Runs `copies`, in which `count` conductors copy the image, and reports their progress.
    pub(crate) async fn observe_copies<T>(
        &self,
        image: &Image,
        count: u64,
        copies: impl Future<Output = T>,
    ) -> T {
        let meter = self.sent(&image.stored.label().key);
        meter.begin(Copying, Some(count * image.stored.disk_bytes()));
        observe(self.observer.as_ref(), &meter, copies).await
    }

    /// Returns the meter of what other conductors have read of a file.
    fn sent(&self, key: &str) -> Arc<Meter> {
        self.meters.of(&format!("sent {key}"), "")
    }

    /// Returns the meter of this conductor's copy of a file.
    fn received(&self, key: &str) -> Arc<Meter> {
        self.meters.of(&format!("received {key}"), "")
    }

    /// Responds to [`FileRequest::Find`], and without a `source` to [`FileRequest::Name`].
    pub(crate) fn offer(&self, keys: &[Box<str>], source: Option<&str>) -> FileResponse {
        // In this order, because the work stores its file before it ends.
        let first = keys.first();
        let is_pending = first.is_some_and(|key| self.meters.is_worth_waiting(key, source));
        match self.store.first_of(keys) {
            Some(stored) => FileResponse::Name(stored.label().file_name().into()),
            None if is_pending => FileResponse::Pending,
            None => FileResponse::Failed(MISSING.into()),
        }
    }

    /// Responds to [`FileRequest::Read`].
    pub(crate) async fn read_piece(&self, key: &str, offset: u64) -> Result<Vec<u8>, String> {
        let file = self.store.get(key).ok_or(MISSING)?.reader(offset);
        let mut piece = Vec::new();
        let read = move || {
            file.take(PIECE_BYTES)
                .read_to_end(&mut piece)
                .map(|_| piece)
        };
        let piece = file_calls::IMAGES.run(read).await;
        let piece = piece.map_err(|error| error.to_string())?;
        self.sent(key).advance(piece.len() as u64);
        Ok(piece)
    }
}

pub(super) type Copied = Result<Arc<Stored>, String>;

const MISSING: &str = "the image has left the store of the other conductor";
const STARTING: &str = "this conductor is starting";

fn lost(peers: &Peers, from: ConductorId) -> String {
    format!("{} does not have it", peers.state.read().host_of(from))
}

/// Compares a copy with the label of the original. A gzip file has its own CRC, which is much
/// faster than SHA-256 over the empty space of a disk. The agent checks the SHA-256 in any case.
fn verify(draft: &Draft, label: &Label) -> io::Result<()> {
    let is_same = match label.coding {
        Coding::Plain => sha256_of(draft.reader()?)? == label.sha256,
        Coding::Gzip => {
            let content = GzDecoder::new(draft.reader()?).take(label.bytes.saturating_add(1));
            let mut content = io::BufReader::with_capacity(256 << 10, content);
            io::copy(&mut content, &mut io::sink())? == label.bytes
        }
    };
    if is_same {
        return Ok(());
    }
    Err(io::Error::other("the copy differs from the verified image"))
}

#[cfg(test)]
mod tests;
