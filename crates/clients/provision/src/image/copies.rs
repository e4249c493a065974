//! Copies images from the stores of other conductors, over their authenticated connections.
//!
//! A copy has the key of the original. That key contains the `Scope`, so a copy gives nobody an
//! image that they could not get from the other conductor.

use super::{Image, Images};
use crate::background;
use crate::file_calls;
use crate::signing::digest_of;
use crate::store::{Coding, Draft, Label};
use baton_model::ids::ConductorId;
use baton_model::level::Feature;
use baton_model::ownership::ConductorStatus;
use baton_model::port::provision::{FilePeers, FileRequest, FileResponse};
use baton_model::state::StateView;
use flate2::read::GzDecoder;
use sha2::Sha256;
use std::io::{self, Read, Write as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The size of one response. Only one is on its way at a time, so on a link of 1 Gbit/s it delays
/// Raft's heartbeats by at most 8 ms.
const PIECE_BYTES: u64 = 1 << 20;
/// Timeout of one request: a piece at 1 Mbit/s, or the wait of a `FileHandler`, with a margin.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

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

    fn running(&self) -> Vec<ConductorId> {
        let state = self.state.read();
        let all = state.conductors().iter();
        all.filter(|(id, one)| **id != self.me && one.status != ConductorStatus::Down)
            .filter(|_| state.has(Feature::ImageCopies))
            .map(|(id, _)| *id)
            .collect()
    }
}

impl Images {
    /// Copies the image with this key from the first conductor that has it.
    pub(super) async fn copy_from_any(&self, key: &str) -> Option<Image> {
        for from in self.peers.get()?.running() {
            match self.copy_from(from, key).await {
                Ok(image) => return Some(image),
                Err(error) => tracing::debug!(conductor = %from, error, "got no copy of an image"),
            }
        }
        None
    }

    /// Copies and verifies the image with this key, unless it is in the store.
    pub(crate) async fn copy_from(&self, from: ConductorId, key: &str) -> Result<Image, String> {
        if let Some(image) = self.find(key) {
            return Ok(image);
        }
        let peers = self.peers.get().ok_or("this conductor is starting")?;
        let lost = || format!("{} does not have it", peers.state.read().host_of(from));
        let label = match peers.request(from, FileRequest::Name(key.into())).await? {
            FileResponse::Name(name) => Label::parse(&name).filter(|label| *label.key == *key),
            _ => None,
        };
        let label = label.ok_or_else(lost)?;
        let _slot = self.download_slots.acquire().await;
        let store = Arc::clone(&self.store);
        let (sender, mut pieces) = mpsc::channel::<Vec<u8>>(1);
        // The draft stays on one thread, because even dropping it is a file call. The store limits
        // its size. An empty piece is the last one.
        let write = background::run(move || {
            let mut draft = store.draft()?;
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
                let key = key.into();
                let piece = match peers
                    .request(from, FileRequest::Read { key, offset })
                    .await?
                {
                    FileResponse::Bytes(piece) => piece,
                    FileResponse::Failed(reason) => return Err(reason.into()),
                    _ => return Err(lost()),
                };
                let is_last = piece.is_empty();
                offset += piece.len() as u64;
                if sender.send(piece).await.is_err() || is_last {
                    return Ok(());
                }
            }
        };
        let write = async { write.await.flatten().map_err(|error| error.to_string()) };
        Ok(Image::new(tokio::try_join!(read, write)?.1))
    }

    /// Responds to [`FileRequest::Name`].
    pub(crate) fn file_name(&self, key: &str) -> Result<Box<str>, String> {
        let stored = self.store.get(key).ok_or(MISSING)?;
        Ok(stored.label().file_name().into())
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
        file_calls::IMAGES
            .run(read)
            .await
            .map_err(|error| error.to_string())
    }
}

const MISSING: &str = "the image has left the store of the other conductor";

/// Compares a copy with the label of the original. A gzip file has its own CRC, which is much
/// faster than SHA-256 over the empty space of a disk. The agent checks the SHA-256 in any case.
fn verify(draft: &Draft, label: &Label) -> io::Result<()> {
    let is_same = match label.coding {
        Coding::Plain => *digest_of::<Sha256>(draft.reader()?)? == *label.sha256,
        Coding::Gzip => {
            let mut content = GzDecoder::new(draft.reader()?).take(label.bytes.saturating_add(1));
            io::copy(&mut content, &mut io::sink())? == label.bytes
        }
    };
    if is_same {
        return Ok(());
    }
    Err(io::Error::other("the copy differs from the verified image"))
}
