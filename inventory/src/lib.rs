//! Reads and writes lists of machines: spreadsheets, and the inventory files of other tools.

mod machine;

pub use machine::{Bmc, Machine, Place, Protocol, Row, StaticAddress};

/// Maximum size of a file.
pub const FILE_BYTES_MAX: usize = 32 << 20;

/// Maximum number of machines in a file: as many as one cluster manages.
pub const ROWS_MAX: usize = 100_000;

/// The content of a file.
#[derive(Debug, PartialEq)]
pub struct Inventory {
    /// The name of the recognized format, such as `CSV` or `instackenv.json`.
    pub format: &'static str,
    /// One entry for each machine, in the order of the file.
    pub rows: Vec<Row>,
    /// Remarks on the whole file, such as columns that were ignored.
    pub warnings: Vec<String>,
}

/// Why a whole file cannot be read. The message never contains a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FileError(String);

/// Reads a file, whose format is recognized by its content. A large file takes up to a few seconds,
/// so call this only where blocking is allowed.
///
/// # Errors
/// The file is too large, damaged, or no list of machines.
pub fn read(_file: &[u8]) -> Result<Inventory, FileError> {
    Err(FileError("to be written".into()))
}

/// Writes CSV in which every cell stays text in a spreadsheet, and which [`read`] reads unchanged.
#[must_use]
pub fn write_csv(_header: &[&str], _rows: &[Vec<String>]) -> String {
    String::new()
}
