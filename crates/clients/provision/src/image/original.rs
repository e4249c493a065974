//! An original is a verified qcow2 file. A machine with enough memory gets it as it is, and all
//! others get its conversion (ADR 79).
//!
//! A conductor holds room for the conversion while it uses an original. It converts the file or
//! copies the result, and removes the original only if it serves none.

use super::checksum::{Algorithm, Checksum};
use super::error::ImageError;
use super::format::ImageType;
use super::pipeline::{Keys, identity_of};
use super::progress::Meter;
use super::qcow2::Qcow2;
use super::scope::Scope;
use super::{Image, Images, Peers};
use crate::store::{Reservation, Sizes, Stored};
use baton_model::level::Feature;
use baton_model::port::BoxFuture;
use std::sync::Arc;

/// The ramdisk's files can take half of the memory. With these two, the file and the ramdisk
/// itself fill at most half of that.
const MEMORY_FACTOR: u64 = 4;
const MEMORY_FOR_RAMDISK: u64 = 4 << 30;

/// The conversion that an [`Image`] can get.
#[derive(Clone, Debug)]
pub(super) struct Conversion {
    pub(super) keys: Keys,
    /// The keys that all scopes share, if the image has them.
    shared: Option<Keys>,
    room: Arc<Reservation>,
    /// Whether the agent can convert the file too. It refuses one with subclusters.
    suits_agent: bool,
}

impl Images {
    /// Whether machines can get an original. A conductor of 0.9.0 would not serve it after a
    /// takeover.
    pub(super) fn serves_originals(&self) -> bool {
        let has_feature = |peers: &Peers| peers.state.read().has(Feature::OriginalImages);
        !self.rules.force_raw && self.peers.get().is_none_or(has_feature)
    }

    /// Whether a machine with this many MiB of memory, if that is known, needs a conversion.
    #[must_use]
    pub fn needs_conversion(&self, image: &Image, memory_mb: Option<u64>) -> bool {
        let needed = image
            .bytes()
            .saturating_mul(MEMORY_FACTOR)
            .saturating_add(MEMORY_FOR_RAMDISK);
        let fits = self.serves_originals() && memory_mb >= Some(needed.div_ceil(1 << 20));
        let conversion = image.conversion.as_ref();
        conversion.is_some_and(|conversion| !(fits && conversion.suits_agent))
    }

    /// Reserves room for the conversion of `image`, or else converts it at once.
    pub(super) async fn reserve_or_convert(
        &self,
        mut image: Image,
        keys: Keys,
        shared: Option<Keys>,
    ) -> Result<Image, ImageError> {
        let conversion = self.reserve(image.stored(), keys).await?;
        let is_granted = conversion.room.is_granted;
        image.conversion = Some(Conversion {
            shared,
            ..conversion
        });
        if is_granted {
            return Ok(image);
        }
        Box::pin(self.complete(image)).await
    }

    /// Reserves room for the conversion of an original that another conductor has sent.
    pub(crate) async fn adopt(
        &self,
        stored: Arc<Stored>,
        ready: Box<str>,
    ) -> Result<Image, String> {
        let source = stored.label().key.clone();
        let keys = Keys { ready, source };
        let conversion = self.reserve(Arc::clone(&stored), keys).await;
        let conversion = conversion.map_err(|error| error.to_string())?;
        if !conversion.room.is_granted {
            self.discard(conversion.keys.source).await;
            return Err("it has no room for the conversion".to_owned());
        }
        Ok(Image {
            stored,
            name: "".into(),
            layout: None,
            conversion: Some(conversion),
        })
    }

    /// Converts an image that [`Images::verify`] has returned, unless it is ready.
    ///
    /// # Errors
    /// The store cannot take the result.
    pub async fn complete(&self, mut image: Image) -> Result<Image, ImageError> {
        let Some(Conversion {
            keys,
            shared,
            room,
            suits_agent,
        }) = image.conversion.take()
        else {
            return Ok(image);
        };
        let key = Self::conversion_key(&image.stored);
        let convert = |this: Self, meter: Arc<Meter>| -> BoxFuture<'static, _> {
            let (original, key) = (image.stored(), key.clone());
            Box::pin(async move {
                if let Some(copied) = this.copy_or_claim(&[&key], "", &meter).await {
                    return Ok(copied);
                }
                let (import, _running) = this.begin_import(key, meter).await;
                this.blocking(move |_| import.convert(original.reader(0)))
                    .await
            })
        };
        let converted = self.join(&[&key, &keys.ready], "", None, convert).await?;
        image.stored = self.link(&keys.ready, converted).await?;
        if let Some(shared) = &shared {
            // Without the link, a further scope only takes longer.
            drop(self.link(&shared.ready, image.stored()).await);
        }
        if !(self.serves_originals() && suits_agent && room.is_granted) {
            for keys in [keys].into_iter().chain(shared) {
                self.discard(keys.source).await;
            }
        }
        drop(room);
        Ok(image)
    }

    /// Returns the key under which all scopes share the conversion of an original.
    fn conversion_key(original: &Stored) -> Box<str> {
        let checksum = Checksum {
            algorithm: Algorithm::Sha256,
            digits: original.label().sha256.clone(),
        };
        Scope::shared().key(&Self::name(identity_of(&checksum), ImageType::WholeDisk))
    }

    async fn reserve(&self, original: Arc<Stored>, keys: Keys) -> Result<Conversion, ImageError> {
        self.blocking(move |this| {
            let disk = Qcow2::open(Arc::clone(&original).reader(0), this.rules.bytes_max);
            let suits_agent = disk.as_ref().is_ok_and(|disk| !disk.header.is_extended);
            let sizes = Sizes {
                file: original.disk_bytes(),
                // A damaged file gets no room, so its conversion fails before a disk is erased.
                disk: disk.map_or(u64::MAX, |disk| disk.size()),
            };
            let key = Self::conversion_key(&original);
            let room = Arc::new(this.store.reserve(&key, sizes));
            Ok(Conversion {
                keys,
                shared: None,
                room,
                suits_agent,
            })
        })
        .await
    }

    async fn discard(&self, key: Box<str>) {
        let discard = move |this: &Self| {
            this.store.discard(&key);
            Ok(())
        };
        // After a failure, the file is evicted like any other.
        drop(self.blocking(discard).await);
    }
}
