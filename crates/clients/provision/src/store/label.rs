//! [`Label`]: the metadata of a file in the store (the conductor's cache of images). The metadata
//! is encoded in the file's name.

/// How the content is encoded on disk and in responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coding {
    /// Uncompressed.
    Plain,
    /// Compressed with gzip.
    Gzip,
}

/// The metadata of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Label {
    /// The lookup key: letters, digits and hyphens.
    pub(crate) key: Box<str>,
    /// SHA-256 of the content, before it was compressed.
    pub(crate) sha256: Box<str>,
    /// Size of the content.
    pub(crate) bytes: u64,
    /// The format of the original file, such as `qcow2`. Only letters and digits.
    pub(crate) kind: Box<str>,
    pub(crate) coding: Coding,
}

impl Label {
    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        (&self.sha256, self.bytes, self.coding) == (&other.sha256, other.bytes, other.coding)
    }

    pub(crate) fn file_name(&self) -> String {
        let coding = match self.coding {
            Coding::Plain => "plain",
            Coding::Gzip => "gz",
        };
        let (key, sha256, kind) = (&self.key, &self.sha256, &self.kind);
        format!("{key}.{sha256}.{}.{kind}.{coding}", self.bytes)
    }

    /// Parses a file name. Returns `None` for files that do not belong to the store.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let parts: Vec<&str> = name.split('.').collect();
        let [key, sha256, bytes, kind, coding] = parts[..] else {
            return None;
        };
        let label = Self {
            key: key.into(),
            sha256: sha256.into(),
            bytes: bytes.parse().ok()?,
            kind: kind.into(),
            coding: match coding {
                "plain" => Coding::Plain,
                "gz" => Coding::Gzip,
                _ => return None,
            },
        };
        (label.file_name() == name && sha256.len() == 64 && !name.contains('/')).then_some(label)
    }
}
