//! A copy of sled's files in memory. sled writes when it opens a store, so this is the only way to
//! read a store on a disk that takes no writes.
//!
//! The content is in anonymous files, which end with the process. Only links to them are in a
//! temporary directory, so a crash leaves no records behind.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs during the start")
)]

use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};

pub(crate) struct MemoryCopy {
    pub(crate) dir: PathBuf,
    files: Vec<File>,
}

impl MemoryCopy {
    /// Copies the files of `store`. `random` makes the name of the directory unpredictable.
    pub(crate) fn of(store: &Path, random: u64) -> io::Result<Self> {
        let create = |parent: &Path| {
            let dir = parent.join(format!("baton-store-{random:016x}"));
            DirBuilder::new().mode(0o700).create(&dir).map(|()| dir)
        };
        // The usual temporary directory is often on the same full disk.
        let dir = create(Path::new("/dev/shm")).or_else(|_| create(&std::env::temp_dir()))?;
        let files = Vec::new();
        let mut copy = Self { dir, files };
        for entry in fs::read_dir(store)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                let mut file = File::from(memfd_create("baton-store", MemfdFlags::CLOEXEC)?);
                io::copy(&mut File::open(entry.path())?, &mut file)?;
                let target = format!("/proc/self/fd/{}", file.as_raw_fd());
                symlink(target, copy.dir.join(entry.file_name()))?;
                copy.files.push(file);
            }
        }
        Ok(copy)
    }
}

impl Drop for MemoryCopy {
    fn drop(&mut self) {
        // What stays after a failure has no records.
        drop(fs::remove_dir_all(&self.dir));
    }
}
