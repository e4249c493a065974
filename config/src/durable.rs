//! Gives a finished file its name, so that the name survives a power cut.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Renames a file or a directory, and syncs the directory that has the new name.
///
/// # Errors
/// The file cannot be renamed, or the disk fails.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    let to = std::path::absolute(to)?;
    let directory = to.parent().unwrap_or(&to);
    match File::open(directory).and_then(|directory| directory.sync_all()) {
        // A directory for drop-offs cannot be opened, and some network file systems sync none. A
        // sync of the file is then the best that is left.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::InvalidInput | ErrorKind::Unsupported
            ) =>
        {
            drop(File::open(&to).and_then(|file| file.sync_all()));
            Ok(())
        }
        result => result,
    }
}
