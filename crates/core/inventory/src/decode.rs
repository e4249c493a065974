//! Finds the encoding of a text file.

use crate::list::FileError;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::borrow::Cow;

/// The text of a file.
pub(crate) struct Decoded<'a> {
    pub(crate) text: Cow<'a, str>,
    /// The file is not Unicode, and was assumed to be Windows-1252.
    pub(crate) is_guess: bool,
}

pub(crate) fn decode(file: &[u8]) -> Result<Decoded<'_>, FileError> {
    // In UTF-16, every second byte of ASCII text is zero.
    let pairs = file.as_chunks::<2>().0.iter().take(256);
    let is_mostly_zero = |at: usize| {
        let zeros = pairs.clone().filter(|pair| pair[at] == 0).count();
        2 * zeros > pairs.len()
    };
    let (encoding, mark) = match Encoding::for_bom(file) {
        Some(marked) => marked,
        None if is_mostly_zero(1) => (UTF_16LE, 0),
        None if is_mostly_zero(0) => (UTF_16BE, 0),
        None if str::from_utf8(file).is_ok() => (UTF_8, 0),
        None => (WINDOWS_1252, 0),
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(&file[mark..]);
    let text = text.filter(|text| !text.contains('\0')).ok_or_else(|| {
        FileError::new(
            "the file is damaged, or is neither XLSX nor text in UTF-8, UTF-16 or Windows-1252",
        )
    })?;
    let is_guess = encoding == WINDOWS_1252;
    Ok(Decoded { text, is_guess })
}
