//! Reads the stored logs of a deploy agent. The machine has written the archive, so it can be
//! anything.

use crate::file_calls;
use baton_model::ids::NodeId;
use baton_model::port::admin::LogLines;
use flate2::read::GzDecoder;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The files that explain most failures. The others can have any data of the machine. A ramdisk
/// without systemd has the last two in place of `journal`.
const WANTED: [&str; 5] = [
    "journal",
    "lsblk",
    "ip_addr",
    "dmesg",
    "ironic-python-agent.log",
];

/// Limits the unpacked archive. A journal with debug lines has a few MiB.
const ARCHIVE_BYTES_MAX: u64 = 64 << 20;
/// The end of a log has the failure.
const LINES_MAX: usize = 2000;
/// Half of what another conductor waits for the response.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the logs in the node's newest archive, named `ARCHIVE/FILE`. They can contain secrets.
pub async fn newest(directory: PathBuf, node: NodeId) -> LogLines {
    let read = file_calls::AGENT_LOGS.run(move || read(&directory, node));
    let result = tokio::time::timeout(READ_TIMEOUT, read).await;
    match result.map_err(io::Error::from).flatten() {
        Err(error) if error.kind() != io::ErrorKind::NotFound => [(
            "agent".to_owned(),
            vec![format!("could not be read: {error}")],
        )]
        .into(),
        result => result.unwrap_or_default(),
    }
}

#[cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]
fn read(directory: &Path, node: NodeId) -> io::Result<LogLines> {
    let names = directory
        .read_dir()?
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let own = names.filter(|name| name.starts_with(&node.to_string()) && name.ends_with(".tar.gz"));
    // A name ends with the time.
    let name = own.max_by_key(|name| name.rsplit('_').next().map(str::to_owned));
    let name = name.ok_or(io::ErrorKind::NotFound)?;
    let files = unpack(std::fs::File::open(directory.join(&name))?, &WANTED)?;
    let end = |(file, text): (&str, String)| {
        let mut lines = Vec::from_iter(text.lines().rev().take(LINES_MAX).map(str::to_owned));
        lines.reverse();
        (format!("{name}/{file}"), lines)
    };
    Ok(files.into_iter().map(end).collect())
}

/// Returns the text of the `wanted` files of an agent's `archive`, by their names.
pub(crate) fn unpack(
    archive: impl Read,
    wanted: &[&'static str],
) -> io::Result<BTreeMap<&'static str, String>> {
    let (unpacked, mut files) = (GzDecoder::new(archive), BTreeMap::new());
    for entry in tar::Archive::new(unpacked.take(ARCHIVE_BYTES_MAX)).entries()? {
        let (entry, mut bytes) = (entry?, Vec::new());
        let path = entry.path()?.into_owned();
        if let Some(file) = wanted.iter().find(|file| path.ends_with(file)) {
            // A sparse file is larger than its archive.
            entry.take(ARCHIVE_BYTES_MAX).read_to_end(&mut bytes)?;
            files.insert(*file, String::from_utf8_lossy(&bytes).into_owned());
        }
    }
    Ok(files)
}
