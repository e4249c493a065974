//! Reads the text files that operators write, with or without a byte order mark.

use baton_model::text;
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
    let text = text::decode(content).map(Into::into);
    text.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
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
    }

    #[test]
    fn only_a_pem_file_can_have_a_comment_in_another_encoding() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pem = b"\n# caf\xe9\n-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";
        std::fs::write(&file, pem).unwrap();
        assert_eq!(tls::certificates(file.path()).unwrap()[0][..], [1, 2, 3]);
        assert_eq!(
            super::read(file.path()).unwrap_err().to_string(),
            "line 2 is not text in UTF-8: save the file as UTF-8"
        );
    }
}
