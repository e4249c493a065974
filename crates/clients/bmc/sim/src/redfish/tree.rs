//! A recording of a real BMC's Redfish resources. It is read from a folder that has the layout of
//! DMTF's mockups: `redfish/v1/…/index.json`. The folder can also have a transcript, and for
//! IPMI has only that.

use super::ROOT;
use baton_model::transcript::{self, Request, Transcript};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum total size of all resources of one recording. The largest of about fifty recordings of
/// real machines has 6 MB.
const BYTES_MAX: u64 = 256 << 20;

/// Maximum nesting of folders. Recorded machines have up to 15 levels.
const DEPTH_MAX: u8 = 32;

/// The first of the Unicode characters that represent invalid bytes. Real BMCs can send bytes that
/// are not valid UTF-8, which a `String` cannot hold. Each such byte is stored as the character
/// `RAW + byte`, in Unicode's last private use area. `body` converts the character back to the
/// byte.
const RAW: u32 = 0x0010_ff00;

/// An error in reading a recording.
#[derive(Debug, thiserror::Error)]
pub enum TreeError {
    /// A file or folder could not be read.
    #[error("cannot read {}", path.display())]
    Read {
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// A file does not contain a JSON object.
    #[error("{} is no JSON object: {reason}", path.display())]
    Json {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The transcript is invalid.
    #[error("{} is no transcript", path.display())]
    Transcript {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: serde_json::Error,
    },
    /// There is no service root, or no system below it.
    #[error(
        "{} has no {missing}; give the folder in which `redfish/v1/index.json` is",
        folder.display()
    )]
    Incomplete {
        /// The folder of the recording.
        folder: PathBuf,
        /// The missing resource.
        missing: &'static str,
    },
    /// The recording exceeds the limit on size or nesting.
    #[error("{} has more than {} MiB, or folders within {DEPTH_MAX} folders", folder.display(), BYTES_MAX >> 20)]
    TooLarge {
        /// The folder of the recording.
        folder: PathBuf,
    },
}

/// The recorded resources, indexed by path. The paths have no trailing slash.
#[derive(Debug)]
pub struct Tree {
    resources: BTreeMap<Box<str>, Value>,
    /// The paths of the systems.
    pub(super) systems: Vec<Box<str>>,
    /// The path of the sessions collection.
    pub(super) sessions: Box<str>,
    pub(crate) transcript: Option<Arc<Transcript>>,
}

/// Normalizes a path for lookup: removes the query, the fragment and trailing slashes.
pub(super) fn key(path: &str) -> &str {
    path.split(['?', '#'])
        .next()
        .unwrap_or(path)
        .trim_end_matches('/')
}

/// Returns the target path of the link at the JSON pointer `pointer`.
pub(super) fn link<'a>(resource: &'a Value, pointer: &str) -> Option<&'a str> {
    let link = resource.pointer(pointer)?.get("@odata.id")?;
    link.as_str().map(key)
}

impl Tree {
    /// Reads a recording from all files named `index.json` below `folder`.
    ///
    /// # Errors
    /// [`TreeError`]
    pub fn read(folder: &Path) -> Result<Self, TreeError> {
        let mut tree = Self {
            resources: BTreeMap::new(),
            systems: Vec::new(),
            transcript: read_transcript(folder)?.map(Arc::new),
            sessions: format!("{ROOT}/SessionService/Sessions").into(),
        };
        let start = folder.join("redfish/v1");
        let mut left = BYTES_MAX;
        if start.is_dir() {
            let fits = tree.collect(&start, ROOT.to_owned(), DEPTH_MAX, &mut left)?;
            if !fits {
                let folder = folder.to_owned();
                return Err(TreeError::TooLarge { folder });
            }
        }
        let incomplete = |missing| TreeError::Incomplete {
            folder: folder.to_owned(),
            missing,
        };
        // The BMC of a transcript may have failed before it showed anything.
        let root = tree
            .get(ROOT)
            .or(tree.transcript.as_ref().map(|_| &Value::Null));
        let root = root.ok_or_else(|| incomplete("Redfish service root"))?;
        let sessions = link(root, "/Links/Sessions").map(Into::into);
        let systems = link(root, "/Systems").and_then(|path| tree.get(path));
        let members = systems.and_then(|systems| systems.get("Members")?.as_array());
        let members = members.into_iter().flatten();
        let members = members.filter_map(|member| link(member, ""));
        tree.systems = members
            .filter(|path| tree.get(path).is_some())
            .map(Into::into)
            .collect();
        tree.sessions = sessions.unwrap_or(tree.sessions);
        if tree.systems.is_empty() && tree.transcript.is_none() {
            return Err(incomplete("system"));
        }
        Ok(tree)
    }

    /// Adds the resources in a folder, recursively. Returns false if the limit on size or nesting
    /// is exceeded.
    fn collect(
        &mut self,
        folder: &Path,
        path: String,
        depth: u8,
        left: &mut u64,
    ) -> Result<bool, TreeError> {
        let Some(depth) = depth.checked_sub(1) else {
            return Ok(false);
        };
        let cannot = |path: &Path| {
            let path = path.to_owned();
            move |source| TreeError::Read { path, source }
        };
        for entry in std::fs::read_dir(folder).map_err(cannot(folder))? {
            let entry = entry.map_err(cannot(folder))?;
            let entry_path = entry.path();
            // `file_type` does not follow symbolic links, so a link cycle cannot cause endless
            // recursion.
            let kind = entry.file_type().map_err(cannot(&entry_path))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if kind.is_dir() {
                if !self.collect(&entry_path, format!("{path}/{name}"), depth, left)? {
                    return Ok(false);
                }
            } else if kind.is_file() && name == "index.json" {
                let size = entry.metadata().map_err(cannot(&entry_path))?.len();
                match left.checked_sub(size) {
                    Some(rest) => *left = rest,
                    None => return Ok(false),
                }
                let bytes = std::fs::read(&entry_path).map_err(cannot(&entry_path))?;
                let resource = parse(&bytes).map_err(|reason| TreeError::Json {
                    path: entry_path,
                    reason,
                })?;
                self.resources.insert(path.as_str().into(), resource);
            }
        }
        Ok(true)
    }

    /// The resource at a path.
    pub(super) fn get(&self, path: &str) -> Option<&Value> {
        self.resources.get(key(path))
    }

    /// All resources and their paths.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.resources
            .iter()
            .map(|(path, resource)| (&**path, resource))
    }

    /// Whether the BMC was recorded over IPMI.
    #[must_use]
    pub fn is_ipmi(&self) -> bool {
        let mut exchanges = self.transcript.iter().flat_map(|one| &one.exchanges);
        self.resources.is_empty()
            && exchanges.all(|one| matches!(one.request, Request::Ipmi { .. }))
    }

    /// Whether the machine was on when it was recorded.
    #[must_use]
    pub fn is_on(&self) -> bool {
        let mut systems = self.systems.iter().filter_map(|path| self.get(path));
        systems.any(|system| system["PowerState"] == "On")
    }
}

fn read_transcript(folder: &Path) -> Result<Option<Transcript>, TreeError> {
    let (path, mut bytes) = (folder.join(transcript::FILE), Vec::new());
    let file = std::fs::File::open(&path);
    match file.and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(TreeError::Read { path, source }),
        Ok(_) => {}
    }
    let parsed = serde_json::from_slice::<Transcript>(&bytes);
    let mut transcript = parsed.map_err(|source| TreeError::Transcript { path, source })?;
    for exchange in &mut transcript.exchanges {
        crate::replay::normalize(&mut exchange.request);
    }
    Ok(Some(transcript))
}

fn parse(bytes: &[u8]) -> Result<Value, String> {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        let raw = chunk.invalid().iter();
        text.extend(raw.filter_map(|byte| char::from_u32(RAW + u32::from(*byte))));
    }
    let text = text.trim_start_matches('\u{feff}');
    match serde_json::from_str(text) {
        Ok(object @ Value::Object(_)) => Ok(object),
        Ok(_) => Err("it is another kind of value".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Serializes a resource, restoring the invalid UTF-8 bytes of the recording.
pub(super) fn body(resource: &Value) -> Vec<u8> {
    let text = resource.to_string();
    let mut bytes = Vec::with_capacity(text.len());
    let mut buffer = [0; 4];
    for c in text.chars() {
        match u32::from(c).checked_sub(RAW).map(u8::try_from) {
            Some(Ok(byte)) => bytes.push(byte),
            _ => bytes.extend_from_slice(c.encode_utf8(&mut buffer).as_bytes()),
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(folder: &Path, path: &str, bytes: &[u8]) {
        let place = folder.join(path);
        std::fs::create_dir_all(&place).unwrap();
        std::fs::write(place.join("index.json"), bytes).unwrap();
    }

    #[test]
    fn a_folder_is_read_with_all_its_bytes_and_what_is_wrong_with_it_is_told() {
        let folder = tempfile::tempdir().unwrap();
        let read = || Tree::read(folder.path()).map_err(|error| error.to_string());
        assert!(read().unwrap_err().contains("no Redfish service root"));
        let root = br#"{"Systems": {"@odata.id": "/redfish/v1/Systems/"}}"#;
        write(folder.path(), "redfish/v1", root);
        assert!(read().unwrap_err().contains("no system"));
        let systems = "\u{feff}{\"Members\": [{\"@odata.id\": \"/redfish/v1/Systems/1/\"}]}";
        write(folder.path(), "redfish/v1/Systems", systems.as_bytes());
        let system = b"{\"SerialNumber\":\"A\xff\xfe\",\"Name\":\"\xc3\xa4\"}";
        write(folder.path(), "redfish/v1/Systems/1", system);
        let tree = read().unwrap();
        assert_eq!(*tree.systems, ["/redfish/v1/Systems/1".into()]);
        let again = body(tree.get("/redfish/v1/Systems/1/").unwrap());
        let has = |part: &[u8]| again.windows(part.len()).any(|found| found == part);
        assert!(has(b"A\xff\xfe") && has("ä".as_bytes()));
        write(folder.path(), "redfish/v1/Chassis", b"[1]");
        assert!(
            read()
                .unwrap_err()
                .contains("Chassis/index.json is no JSON object")
        );
    }
}
