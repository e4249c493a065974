//! Reads the text files that operators write, with or without a byte order mark.

use baton_model::text::without_byte_order_mark;
use std::io;
use std::path::Path;

/// Reads a file as text. Use this instead of `std::fs::read_to_string`, which takes a byte order
/// mark for a part of the first line.
///
/// # Errors
/// The file cannot be read, or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    decode(&std::fs::read(path)?)
}

/// Converts the content of a file to text.
///
/// # Errors
/// The content is not text.
pub fn decode(content: &[u8]) -> io::Result<String> {
    String::from_utf8(unmarked(content)?).map_err(|_| not_text())
}

/// Like [`decode`], for formats that allow comments in any encoding, such as PEM.
///
/// # Errors
/// The content is invalid UTF-16.
pub fn unmarked(content: &[u8]) -> io::Result<Vec<u8>> {
    Ok(without_byte_order_mark(content)
        .ok_or_else(not_text)?
        .into())
}

fn not_text() -> io::Error {
    let text = "it is neither UTF-8 nor UTF-16 with a byte order mark";
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use crate::{source, tls};

    #[test]
    fn configuration_and_pem_files_can_have_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pem = |label| format!("-----BEGIN {label}-----\r\nAQID\r\n-----END {label}-----\r\n");
        for is_utf16 in [false, true] {
            let write = |text: &str| {
                let marked = format!("\u{feff}{text}");
                let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
                std::fs::write(&file, if is_utf16 { utf16 } else { marked.into() }).unwrap();
            };
            write("[api]\n");
            assert_eq!(source::file::read(file.path()).unwrap(), "[api]\n");
            write(&pem("CERTIFICATE"));
            assert_eq!(tls::certificates(file.path()).unwrap()[0][..], [1, 2, 3]);
            write(&pem("PRIVATE KEY"));
            assert_eq!(
                tls::private_key(file.path()).unwrap().secret_der(),
                [1, 2, 3]
            );
        }
        std::fs::write(&file, b"caf\xe9").unwrap();
        let error = super::read(file.path()).unwrap_err();
        assert!(error.to_string().contains("neither UTF-8"), "{error}");
    }
}
