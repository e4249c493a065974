//! Serves firmware files to BMCs. The conductor downloads a firmware file with the same code as a
//! ramdisk's kernel, so the same rules restrict where the file can come from. A BMC gets exactly
//! the bytes that were verified, or an error.

use super::{Files, Refusal, Served};
use crate::background;
use crate::boot::{BootError, BootFile};
use crate::signing::digest_of;
use crate::store::Stored;
use baton_model::ids::NodeId;
use baton_model::machine::{FirmwareFile, FirmwareSource, ProvisionError};
use hyper::StatusCode;
use sha2::Digest;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::OnceCell;

/// Maximum number of cached checksums: enough for a dozen firmware files for each of twenty server
/// models.
const CHECKSUMS_MAX: usize = 256;

/// The key of a cached checksum: the SHA-256 that identifies the file, and the number of digits of
/// the requested checksum, which identifies the algorithm.
type ChecksumKey = (Box<str>, usize);

/// A cache of checksums, so that a firmware file is hashed only once even if a thousand machines
/// are updated with it.
#[derive(Default)]
pub(super) struct Checksums(Mutex<BTreeMap<ChecksumKey, Arc<OnceCell<String>>>>);

impl Checksums {
    async fn of(&self, stored: &Arc<Stored>, digits: usize) -> Result<String, String> {
        let cell = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if all.len() > CHECKSUMS_MAX {
                all.clear();
            }
            Arc::clone(
                all.entry((stored.label().sha256.clone(), digits))
                    .or_default(),
            )
        };
        let made = cell.get_or_try_init(|| checksum(Arc::clone(stored), digits));
        made.await.cloned()
    }
}

fn digest<D: Digest>(stored: Arc<Stored>) -> io::Result<String> {
    digest_of::<D>(stored.reader(0))
}

/// Computes the checksum whose length is `digits`: SHA-1, SHA-512, or else SHA-256.
async fn checksum(stored: Arc<Stored>, digits: usize) -> Result<String, String> {
    let make = match digits {
        40 => digest::<sha1::Sha1>,
        128 => digest::<sha2::Sha512>,
        _ => return Ok(stored.label().sha256.to_string()),
    };
    let made = background::run(move || make(stored)).await;
    made.map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())
}

/// Says whether a failed download is retried. A web server that restarts, or is overloaded by a
/// rollout, must not fail each machine.
fn download_error(error: &BootError) -> ProvisionError {
    match error {
        BootError::Web(web)
            if web.is_interrupted || matches!(web.status, Some(429 | 502..=504)) =>
        {
            ProvisionError::transient(error.to_string())
        }
        _ => ProvisionError::permanent(error.to_string()),
    }
}

impl Files {
    async fn fetch_firmware(&self, url: &str) -> Result<Arc<Stored>, ProvisionError> {
        let file = BootFile::parse(url)
            .map_err(|why| ProvisionError::permanent(format!("url of the firmware: {why}")))?;
        let stored = self.boots.file(&file).await;
        stored.map_err(|error| download_error(&error))
    }

    /// Fetches firmware and checks it.
    pub(crate) async fn prepare_firmware(
        &self,
        source: &FirmwareSource,
    ) -> Result<FirmwareFile, ProvisionError> {
        let stored = self.fetch_firmware(&source.url).await?;
        if let Some(expected) = &source.checksum {
            let found = self
                .checksums
                .of(&stored, expected.len())
                .await
                .map_err(ProvisionError::permanent)?;
            if !found.eq_ignore_ascii_case(expected) {
                return Err(ProvisionError::permanent(format!(
                    "the firmware file does not have the checksum {expected}"
                )));
            }
        }
        let label = stored.label();
        Ok(FirmwareFile {
            stored_as: label.key.clone(),
            sha256: label.sha256.clone(),
        })
    }

    /// Opens the firmware file that is served at `address`.
    pub(crate) async fn open_firmware(&self, address: &str) -> Result<Served, String> {
        let offered = || {
            let mut parts = address.rsplit('/').skip(2);
            let (key, node) = (parts.next()?, parts.next()?.parse().ok()?);
            self.attempts.firmware(NodeId(node), key)
        };
        let (source, file) = offered().ok_or("the update has ended")?;
        let stored = self
            .firmware(&source, &file)
            .await
            .map_err(|refusal| refusal.1)?;
        let bytes = stored.label().bytes;
        Ok(Served::new(Box::new(stored.reader(0)), bytes))
    }

    /// Returns the firmware file that this or another conductor has verified. Downloads the file
    /// again if it is not in this conductor's cache.
    pub(super) async fn firmware(
        &self,
        source: &FirmwareSource,
        file: &FirmwareFile,
    ) -> Result<Arc<Stored>, Refusal> {
        let is_right = |stored: &Arc<Stored>| stored.label().sha256 == file.sha256;
        let kept = self.images.find(&[&file.stored_as]);
        if let Some(stored) = kept.filter(is_right) {
            return Ok(stored);
        }
        let why = match self.fetch_firmware(&source.url).await {
            Ok(stored) if is_right(&stored) => return Ok(stored),
            Ok(_) => "the firmware file has changed since it was checked".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Refusal(StatusCode::BAD_GATEWAY, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::web::WebError;

    #[test]
    fn a_busy_web_server_is_asked_again_and_a_missing_file_is_not() {
        for (status, is_final) in [(503, false), (429, false), (404, true)] {
            let error = BootError::Web(WebError {
                address: "http://files.example/bios.exe".into(),
                reason: "an error".into(),
                is_interrupted: false,
                status: Some(status),
                challenge: None,
                is_tls: false,
            });
            assert_eq!(download_error(&error).is_final, is_final, "{status}");
        }
    }
}
