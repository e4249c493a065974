//! Owns an original, which is a verified qcow2 file, until its conversion is stored.
//!
//! Each conductor that has an original holds room for the conversion. It converts the file or
//! copies the result, and then removes the original.

use super::checksum::{Algorithm, Checksum};
use super::error::ImageError;
use super::format::ImageType;
use super::pipeline::{Keys, identity_of};
use super::progress::Meter;
use super::qcow2::Qcow2;
use super::scope::Scope;
use super::{Image, Images};
use crate::store::{Reservation, Sizes, Stored};
use baton_model::port::BoxFuture;
use std::sync::Arc;

/// The conversion that an [`Image`] still needs.
#[derive(Clone, Debug)]
pub(super) struct Conversion {
    pub(super) keys: Keys,
    /// The keys that all scopes share, if the image has them.
    shared: Option<Keys>,
    room: Arc<Reservation>,
}

impl Images {
    /// Reserves room for the conversion of `image`, or else converts it at once.
    pub(super) async fn reserve_or_convert(
        &self,
        mut image: Image,
        keys: Keys,
        shared: Option<Keys>,
    ) -> Result<Image, ImageError> {
        let room = self.reserve(image.stored()).await?;
        let is_granted = room.is_granted;
        image.conversion = Some(Conversion { keys, shared, room });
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
        let room = self.reserve(Arc::clone(&stored)).await;
        let room = room.map_err(|error| error.to_string())?;
        if !room.is_granted {
            self.discard(source).await;
            return Err("it has no room for the conversion".to_owned());
        }
        let conversion = Conversion {
            keys: Keys { ready, source },
            shared: None,
            room,
        };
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
        let Some(Conversion { keys, shared, room }) = image.conversion.take() else {
            return Ok(image);
        };
        let key = self.conversion_key(&image.stored);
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
        self.discard(keys.source).await;
        if let Some(shared) = shared {
            // Without the link, a further scope only takes longer.
            drop(self.link(&shared.ready, image.stored()).await);
            self.discard(shared.source).await;
        }
        drop(room);
        Ok(image)
    }

    /// Returns the key under which all scopes share the conversion of an original.
    fn conversion_key(&self, original: &Stored) -> Box<str> {
        let checksum = Checksum {
            algorithm: Algorithm::Sha256,
            digits: original.label().sha256.clone(),
        };
        Scope::shared().key(&self.name(identity_of(&checksum), ImageType::WholeDisk))
    }

    async fn reserve(&self, original: Arc<Stored>) -> Result<Arc<Reservation>, ImageError> {
        self.blocking(move |this| {
            let disk = Qcow2::open(Arc::clone(&original).reader(0), this.rules.bytes_max);
            let sizes = Sizes {
                file: original.disk_bytes(),
                // A damaged file gets no room, so its conversion fails before a disk is erased.
                disk: disk.map_or(u64::MAX, |disk| disk.size()),
            };
            let key = this.conversion_key(&original);
            Ok(Arc::new(this.store.reserve(&key, sizes)))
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
