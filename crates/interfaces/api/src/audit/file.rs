//! The files of the audit log. Each line has the hash of the previous line, so a changed, added or
//! removed line is detected ([`check`]). All functions block.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "has a thread of its own")
)]

use data_encoding::HEXLOWER;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};

/// The file is rotated at this size. A line has about 400 bytes, so 64 MiB are 160,000 calls.
pub(super) const FILE_BYTES_MAX: u64 = 64 << 20;
/// Number of rotated files that are kept besides the current one. At 64 MiB each, they take half a
/// gigabyte.
const OLD_FILES_MAX: u32 = 8;
/// The `previous` hash of the very first line.
const FIRST: &str = "none";

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    hash: String,
}

impl LogFile {
    /// Opens the log for appending, and continues its hash chain.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = append(path)?;
        let mut written = std::fs::read(path)?;
        // Drop the last line if a crash has left it incomplete.
        let whole = written.iter().rposition(|byte| *byte == b'\n');
        written.truncate(whole.map_or(0, |end| end + 1));
        let bytes = written.len() as u64;
        file.set_len(bytes)?;
        let hash = written.rsplit(|byte| *byte == b'\n').find_map(|line| {
            let line: Value = serde_json::from_slice(line).ok()?;
            line["hash"].as_str().map(str::to_owned)
        });
        let hash = hash.unwrap_or_else(|| FIRST.to_owned());
        let path = path.to_owned();
        Ok(Self {
            path,
            file,
            bytes,
            hash,
        })
    }

    pub(super) fn write(&mut self, mut line: Map<String, Value>) -> io::Result<()> {
        if self.bytes >= FILE_BYTES_MAX {
            let old = |number: u32| {
                let mut name = self.path.clone().into_os_string();
                name.push(format!(".{number}"));
                PathBuf::from(name)
            };
            // The file may have been moved away already.
            if self.path.exists() {
                for number in (1..OLD_FILES_MAX).rev() {
                    if old(number).exists() {
                        std::fs::rename(old(number), old(number + 1))?;
                    }
                }
                std::fs::rename(&self.path, old(1))?;
            }
            (self.file, self.bytes) = (append(&self.path)?, 0);
        }
        line.insert("previous".to_owned(), self.hash.as_str().into());
        let hash = hash_of(&line);
        line.insert("hash".to_owned(), hash.as_str().into());
        let mut text = Value::Object(line).to_string();
        text.push('\n');
        if let Err(error) = self.file.write_all(text.as_bytes()) {
            // Removes the partial line, so that the next line starts cleanly.
            self.file.set_len(self.bytes)?;
            return Err(error);
        }
        self.bytes += text.len() as u64;
        self.hash = hash;
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.create(true).append(true).open(path)
}

/// Hashes a line. The JSON keys are sorted, so the same content always gives the same text.
fn hash_of(line: &Map<String, Value>) -> String {
    let text = Value::Object(line.clone()).to_string();
    HEXLOWER.encode(&Sha256::digest(text.as_bytes()))
}

/// The entries whose chain is unbroken. Entries before and after them can be missing.
#[derive(Debug, Default)]
pub struct Verified {
    /// Their number.
    pub entries: u64,
    /// The times of the first and the last.
    pub period: Option<(String, String)>,
}

/// Verifies the files of an audit log, given oldest first.
///
/// # Errors
/// The position where a line was changed, added or removed.
pub fn check(files: &[PathBuf]) -> Result<Verified, String> {
    let (mut verified, mut last) = (Verified::default(), None::<String>);
    for path in files {
        let failed = |error: io::Error| format!("{}: {error}", path.display());
        let lines = BufReader::new(File::open(path).map_err(failed)?).lines();
        for (number, text) in lines.enumerate() {
            let position = format!("{}:{}", path.display(), number + 1);
            let text = text.map_err(failed)?;
            let line = serde_json::from_str::<Map<String, Value>>(&text);
            let mut line = line.map_err(|_| format!("{position}: not an audit log entry"))?;
            let hash = line.remove("hash");
            if hash != Some(hash_of(&line).into()) {
                return Err(format!("{position}: this line was changed"));
            }
            if last.is_some_and(|last| line.get("previous") != Some(&last.into())) {
                return Err(format!(
                    "{position}: lines before this one were removed or added"
                ));
            }
            last = hash.as_ref().and_then(Value::as_str).map(str::to_owned);
            verified.entries += 1;
            let at = line.get("at").and_then(Value::as_str).unwrap_or_default();
            let first = verified
                .period
                .map_or_else(|| at.to_owned(), |(first, _)| first);
            verified.period = Some((first, at.to_owned()));
        }
    }
    Ok(verified)
}
