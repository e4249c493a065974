//! A file with space in reserve, for pending power-offs that their usual file cannot take. It has
//! one line of JSON for each power-off, and then zeros. A write replaces only zeros, so it needs no
//! free block, and a crash cannot damage earlier lines. All functions block.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use baton_model::ids::NodeId;
use baton_model::port::emergency::PendingOff;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Room for over 10,000 machines. Further lines need free space.
const RESERVE_BYTES: usize = 1 << 20;

pub(super) struct Spare(PathBuf);

impl Spare {
    pub(super) fn in_directory(directory: &Path) -> Self {
        Self(directory.join("emergency-off.spare"))
    }

    pub(super) fn exists(&self) -> bool {
        self.0.exists()
    }

    /// Creates the file, or extends it to its full size.
    pub(super) fn reserve(&self) -> io::Result<()> {
        let (file, size) = (self.open()?, fs::metadata(&self.0)?.len());
        let lacking = RESERVE_BYTES.saturating_sub(size.try_into().unwrap_or(usize::MAX));
        file.write_all_at(&vec![0; lacking], size)
    }

    pub(super) fn load(&self) -> io::Result<Vec<PendingOff>> {
        Ok(parse(&self.text()?).into_values().collect())
    }

    /// Durably adds those of `offs` that the file lacks.
    pub(super) fn add(&self, offs: &[PendingOff]) -> io::Result<()> {
        let text = self.text()?;
        let (known, mut lines) = (parse(&text), Vec::new());
        for off in offs.iter().filter(|off| known.get(&off.node) != Some(off)) {
            lines.push(b'\n');
            serde_json::to_writer(&mut lines, off)?;
        }
        self.write(&lines, text.len())
    }

    pub(super) fn clear(&self) -> io::Result<()> {
        match self.text()?.len() {
            0 => Ok(()),
            used => self.write(&vec![0; used], 0),
        }
    }

    fn text(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match File::open(&self.0) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(bytes),
            file => BufReader::new(file?).read_until(0, &mut bytes)?,
        };
        bytes.pop_if(|byte| *byte == 0);
        Ok(bytes)
    }

    fn open(&self) -> io::Result<File> {
        (File::options().write(true).create(true).truncate(false)).open(&self.0)
    }

    /// The zero at the end hides what an interrupted write has left there.
    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()> {
        let file = self.open()?;
        file.write_all_at(&[bytes, &[0]].concat(), offset as u64)?;
        file.sync_all()
    }
}

/// Returns the newest power-off of each node. An incomplete line is skipped.
fn parse(text: &[u8]) -> BTreeMap<NodeId, PendingOff> {
    let lines = text.split(|byte| *byte == b'\n');
    let offs = lines.filter_map(|line| serde_json::from_slice::<PendingOff>(line).ok());
    offs.map(|off| (off.node, off)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::WallMs;

    #[test]
    fn an_interrupted_write_loses_no_other_power_off() {
        let directory = tempfile::tempdir().unwrap();
        let spare = Spare::in_directory(directory.path());
        let [first, second] = [1, 2].map(|number| PendingOff {
            node: NodeId(uuid::Uuid::from_u128(number)),
            at: WallMs(2),
            seen: WallMs(1),
        });
        spare.reserve().unwrap();
        spare.add(&[first]).unwrap();
        spare
            .write(b"\n{\"node", spare.text().unwrap().len())
            .unwrap();
        spare.reserve().unwrap();
        spare.add(&[second]).unwrap();
        assert_eq!(spare.load().unwrap(), [first, second]);
        spare.clear().unwrap();
        assert_eq!(fs::read(&spare.0).unwrap(), vec![0; RESERVE_BYTES]);
    }

    #[test]
    fn an_unreadable_file_does_not_count_as_empty() {
        let directory = tempfile::tempdir().unwrap();
        let spare = Spare::in_directory(directory.path());
        assert_eq!(spare.load().unwrap(), []);
        fs::create_dir(&spare.0).unwrap();
        assert!(spare.load().is_err());
    }
}
