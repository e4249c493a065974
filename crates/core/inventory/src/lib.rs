//! Reads and writes lists of machines: spreadsheets, and the inventory files of other tools.
//!
//! A table (`delimited`, `xlsx`) goes through `layout` and `table`; JSON and YAML go through
//! `tree`, `document` and `entry`. Both hand single values to `draft`, and machines to `list`.
//!
//! No message quotes a value of the file, because any cell may be a password in the wrong place.

mod address;
mod ansible;
mod cell;
mod delimited;
mod disk;
pub mod distribution;
mod document;
mod draft;
mod entry;
mod layout;
mod list;
mod machine;
mod metal3;
pub mod netplan;
pub mod ssh_key;
mod table;
mod title;
mod tree;
pub mod user_data;
mod xlsx;

pub use delimited::{cell, write_csv, write_csv_with_numbers};
pub use entry::{exported_node_fields, exported_port_fields, is_setting, write_node, write_port};
pub use list::{FILE_BYTES_MAX, FileError, Inventory, ROWS_MAX};
pub use machine::{Bmc, Machine, NamedDisk, Place, Protocol, Row, StaticAddress};

use delimited::{Records, SEPARATORS};
use table::{NO_HEADER, START_RECORDS_MAX, Source};

/// The separator is chosen by this much of a file, which is more than its first 50 lines.
const START_BYTES_MAX: usize = 256 << 10;

/// Reads a file, whose format is recognized by its content. A large file takes up to a few seconds,
/// so call this only where blocking is allowed.
///
/// # Errors
/// The file is too large, damaged, or no list of machines.
pub fn read(file: &[u8]) -> Result<Inventory, FileError> {
    let mut inventory = read_with_repeats(file)?;
    list::reject_repeats(&mut inventory.rows);
    Ok(inventory)
}

/// Like [`read`], but rows may repeat each other. In a file of passwords, the blades of a chassis
/// have the same BMC.
///
/// # Errors
/// As for [`read`].
pub fn read_with_repeats(file: &[u8]) -> Result<Inventory, FileError> {
    match file {
        _ if file.len() > FILE_BYTES_MAX => Err(FileError::too_many(FILE_BYTES_MAX >> 20, "MiB")),
        [b'P', b'K', 3, 4, ..] => xlsx::read(file),
        // calamine reads XLS and ODS only as a whole grid, whose size a small file can dictate.
        [0xd0, 0xcf, 0x11, 0xe0, ..] => Err(FileError::new(
            "this is an XLS file or an encrypted workbook: save it as XLSX without a password, or \
             as CSV",
        )),
        _ => {
            let text = baton_model::text::decode(file).map_err(|error| {
                FileError::new(format!("{error} (in Excel, as \"CSV UTF-8\"), or as XLSX"))
            })?;
            // Programs from DOS end a file with Ctrl-Z.
            read_text(text.trim_end_matches('\u{1a}'))
        }
    }
}

fn read_text(text: &str) -> Result<Inventory, FileError> {
    if text.trim().is_empty() {
        return Err(FileError::new("the file is empty"));
    }
    if text.starts_with(ansible::VAULT) {
        return Err(FileError::new(
            "the file is encrypted with Ansible Vault: decrypt it first",
        ));
    }
    let start = &text[..text.floor_char_boundary(START_BYTES_MAX)];
    let declared = delimited::declared_separator(start);
    let separators = declared.into_iter().chain(SEPARATORS);
    // Of equal ones, `max_by_key` returns the last.
    let best = separators.rev().filter_map(|separator| {
        let first: Vec<_> = Records::new(start, separator)
            .take(START_RECORDS_MAX)
            .collect();
        let found = layout::find_start(&first)?;
        let is_markup = first[found.at].text(0).starts_with(['#', '-', '{', '[']);
        Some((separator, found.known, is_markup))
    });
    match best.max_by_key(|(_, known, _)| *known) {
        None if ansible::ini::is_likely(start) => ansible::ini::read(text),
        // A table can have the title `[rack1]`, and a group or a comment can look like a header.
        Some((_, 1, _) | (_, _, true)) if start.contains('=') && ansible::ini::is_likely(start) => {
            ansible::ini::read(text)
        }
        // A title such as `Rack 1:` looks like YAML, and a key or a comment of YAML like a header.
        None | Some((_, 1, _) | (_, _, true)) if tree::is_likely(start) => {
            match tree::parse(text) {
                Ok(tree) => document::read(tree),
                Err(error) => ansible::read_with_vault(text).unwrap_or(Err(error)),
            }
        }
        Some((separator, ..)) => table::read(Records::new(text, separator).map(Ok), Source::Csv)?
            .ok_or_else(|| FileError::new(NO_HEADER)),
        None => Err(FileError::new(NO_HEADER)),
    }
}
