//! Before a node is deleted in baton, saves what Ironic's API cannot take: the history, the
//! inventory and the former firmware versions. The file has one line of JSON for each node.

use super::Move;
use super::records::text;
use crate::ClientError;
use crate::password::create_private;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The names that are tried in one directory: enough to return a large fleet node by node.
const FILES_MAX: u32 = 100_000;

fn create_in(directory: &Path) -> io::Result<(PathBuf, File)> {
    for number in 1..=FILES_MAX {
        let path = directory.join(format!("baton-undo-{number}.jsonl"));
        match create_private(&path, "") {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => return Ok((path, created?)),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

impl Move<'_> {
    /// Saves these parts of baton's `node` durably.
    pub(super) async fn archive(&self, node: &Value) -> Result<(), ClientError> {
        let path = format!("nodes/{}", text(node, "uuid"));
        let line = json!({
            "node": node,
            "history": self.baton.list_all(&format!("{path}/history"), "detail=true").await?,
            "inventory": self.baton.find(&path, "inventory").await?,
            "firmware": self.baton.find(&path, "firmware").await?,
        });
        self.append(&line)
            .map_err(ClientError::because("could not write to this directory"))
    }

    /// After a failed write, the next node gets a new file, so that its line is whole.
    fn append(&self, line: &Value) -> io::Result<()> {
        let mut file = self.archive.take().map_or_else(|| self.new_archive(), Ok)?;
        file.write_all(format!("{line}\n").as_bytes())?;
        file.sync_data()?;
        self.archive.set(Some(file));
        Ok(())
    }

    fn new_archive(&self) -> io::Result<File> {
        let (path, file) = create_in(Path::new("."))
            .or_else(|error| create_in(&std::env::temp_dir()).map_err(|_| error))?;
        (self.warn)(&format!(
            "Ironic cannot take baton's history and inventories, so they are saved in {}",
            path.display()
        ));
        Ok(file)
    }
}
