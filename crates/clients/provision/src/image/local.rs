//! Opens images in the conductor's file system. Only files whose real path is below an allowed path
//! are accepted.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use crate::store::is_store_file;
use rustix::fs::{Mode, OFlags};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Directories that are forbidden regardless of `file_url_allowed_paths`, because they contain
/// either devices or information about the conductor's host.
const NEVER: &[&str] = &["/dev", "/sys", "/proc", "/boot", "/etc", "/run"];

/// Opens an image. The error is the same whether a forbidden file exists or not.
pub(crate) fn open(path: &Path, allowed: &[PathBuf]) -> Result<File, String> {
    let forbidden = || {
        if let Some(never) = NEVER.iter().find(|never| path.starts_with(never)) {
            return format!(
                "baton reads no file below {never}, even if `file_url_allowed_paths` lists it"
            );
        }
        let allowed: Vec<_> = allowed
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        format!(
            "no file below one of the paths that `file_url_allowed_paths` lists ({})",
            allowed.join(", ")
        )
    };
    // A symbolic link may lead out of the allowed path, so check the resolved path.
    let real = path.canonicalize().map_err(|_| forbidden())?;
    let is_allowed = allowed
        .iter()
        .filter_map(|allowed| allowed.canonicalize().ok())
        .any(|allowed| real.starts_with(allowed));
    if !is_allowed || NEVER.iter().any(|never| real.starts_with(never)) || is_store_file(&real) {
        return Err(forbidden());
    }
    let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK | OFlags::NOFOLLOW;
    let file = rustix::fs::open(&real, flags, Mode::empty())
        .map_err(|error| io::Error::from(error).to_string())?;
    let file = File::from(file);
    // Verify which file was opened, because a component of the path could have been replaced by a
    // symbolic link after the check above.
    let opened = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()));
    if opened.is_ok_and(|opened| opened != real) {
        return Err(forbidden());
    }
    let metadata = file.metadata().map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("not a regular file".to_owned());
    }
    Ok(file)
}

pub(crate) fn length(file: &File) -> Option<u64> {
    Some(file.metadata().ok()?.len())
}

/// Returns a fingerprint of the file (device, inode, size and times), so that an unchanged file is
/// imported only once.
pub(crate) fn identity(file: &File) -> io::Result<String> {
    let metadata = file.metadata()?;
    Ok(format!(
        "{} {} {} {}.{} {}.{}",
        metadata.dev(),
        metadata.ino(),
        metadata.size(),
        metadata.mtime(),
        metadata.mtime_nsec(),
        metadata.ctime(),
        metadata.ctime_nsec(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_files_below_allowed_paths_are_opened() {
        let dir = tempfile::tempdir().unwrap();
        let (inside, outside) = (dir.path().join("in"), dir.path().join("out"));
        for path in [&inside, &outside] {
            fs::create_dir(path).unwrap();
            fs::write(path.join("a"), "a").unwrap();
        }
        symlink(outside.join("a"), inside.join("link")).unwrap();
        symlink(inside.join("a"), inside.join("good-link")).unwrap();
        let try_open = |path: &Path| open(path, std::slice::from_ref(&inside)).map(|_| ());
        assert_eq!(try_open(&inside.join("a")), Ok(()));
        assert_eq!(try_open(&inside.join("good-link")), Ok(()));
        let refusal = try_open(&outside.join("a")).unwrap_err();
        for path in [
            inside.join("../out/a"),
            inside.join("link"),
            outside.join("missing"),
        ] {
            assert_eq!(try_open(&path), Err(refusal.clone()), "{}", path.display());
        }
        assert!(try_open(&inside).is_err());
        // A file below `/dev` is refused, even if its folder is listed as allowed. The test creates
        // its own file there.
        let device = tempfile::tempdir_in("/dev/shm").unwrap();
        fs::write(device.path().join("a"), "a").unwrap();
        let allowed = [device.path().to_owned()];
        for name in ["a", "missing"] {
            let refusal = open(&device.path().join(name), &allowed).unwrap_err();
            assert!(refusal.contains("no file below /dev,"), "{refusal}");
        }
    }
}
