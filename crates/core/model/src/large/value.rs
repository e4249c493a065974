//! [`Large`]: a JSON object whose text the store can *offload* to its disk.

use crate::json::Json;
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

/// The future of [`StoredText::preload`].
pub type Preloading = Pin<Box<dyn Future<Output = Option<Arc<str>>> + Send>>;

/// A text on disk.
pub trait StoredText: Send + Sync {
    /// Reads the text. If it is damaged, this waits for a few seconds while the store gets a copy
    /// from another conductor. `None` if there is none.
    fn read(&self) -> Option<String>;

    /// Like [`Self::read`], but on another thread. While the result is held, `read` does not block.
    fn preload(self: Arc<Self>) -> Preloading;

    /// Returns its length in bytes.
    fn size(&self) -> usize;

    /// Returns its SHA-256.
    fn digest(&self) -> &[u8; 32];

    /// Compares it with `text`, without reading it.
    fn equals(&self, text: &str) -> bool;
}

/// A JSON object that can be on disk. Only [`Self::load`] and serialization read the disk, and both
/// can fail.
#[derive(Clone, Default)]
pub struct Large {
    /// The whole object, unless it is offloaded.
    summary: Json,
    text: Option<Arc<Arc<dyn StoredText>>>,
}

impl Large {
    /// The empty object.
    pub const EMPTY: Self = Self {
        summary: Json::EMPTY,
        text: None,
    };

    /// Refers to the text of an object on disk. Only `summary` stays in memory.
    #[must_use]
    pub fn offloaded(summary: Json, text: Arc<dyn StoredText>) -> Self {
        // The second `Arc` makes the pointer thin, which saves 8 bytes in each record.
        let text = Some(Arc::new(text));
        Self { summary, text }
    }

    /// Returns the arguments of [`Self::offloaded`], if the text is on disk.
    #[must_use]
    pub fn as_offloaded(&self) -> Option<(&Json, &dyn StoredText)> {
        Some((&self.summary, &***self.text.as_ref()?))
    }

    /// Returns the whole object; `None` if it is damaged on disk.
    #[must_use]
    pub fn load(&self) -> Option<Json> {
        match &self.text {
            Some(text) => text.read().map(Json::from_stored),
            None => Some(self.summary.clone()),
        }
    }

    /// See [`StoredText::preload`]. `None` if the whole object is in memory.
    #[must_use]
    pub fn preload(&self) -> Option<Preloading> {
        Some(Arc::clone(self.text.as_deref()?).preload())
    }

    /// What is in memory: the whole object, or at least [`super::summary`]. Conductors differ in
    /// that, so rely on nothing else, and never store what is made from it.
    #[must_use]
    pub const fn summary(&self) -> &Json {
        &self.summary
    }

    /// The parsed [`Self::summary`].
    #[must_use]
    pub fn summary_map(&self) -> Map<String, Value> {
        self.summary.to_map()
    }

    /// The length of the whole text in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        let size = self.text.as_ref().map(|text| text.size());
        size.unwrap_or_else(|| self.summary.len())
    }

    /// Whether the object has no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.text.is_none() && self.summary.is_empty()
    }
}

impl From<Json> for Large {
    fn from(summary: Json) -> Self {
        let text = None;
        Self { summary, text }
    }
}

impl From<Map<String, Value>> for Large {
    fn from(map: Map<String, Value>) -> Self {
        Json::from(map).into()
    }
}

/// `apply` compares objects, so this never reads the disk.
impl PartialEq<Json> for Large {
    fn eq(&self, other: &Json) -> bool {
        match &self.text {
            Some(text) => text.equals(other.text()),
            None => self.summary == *other,
        }
    }
}

impl PartialEq for Large {
    fn eq(&self, other: &Self) -> bool {
        match (&self.text, &other.text) {
            (Some(one), Some(other)) => one.digest() == other.digest(),
            (_, None) => *self == other.summary,
            (None, _) => *other == self.summary,
        }
    }
}

impl Eq for Large {}

/// The content may hold credentials, so only its size is shown.
impl fmt::Debug for Large {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Json({} bytes)", self.len())
    }
}

impl Serialize for Large {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.text.is_none() {
            return self.summary.serialize(serializer);
        }
        let damaged = || S::Error::custom("a large field is damaged on disk");
        self.load().ok_or_else(damaged)?.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Large {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Json::deserialize(deserializer).map(Self::from)
    }
}
