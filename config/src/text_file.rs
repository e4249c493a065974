//! Reads the text files that operators write, with or without a byte order mark.

use baton_model::text;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// A device or a pipe can be endless. The largest real file has the `driver_info` of a whole fleet:
/// about 50 MB for 100,000 nodes.
const BYTES_MAX: u64 = 128 << 20;

/// Reads a file as text. Use this instead of `std::fs::read_to_string`, which takes a byte order
/// mark for a part of the first line.
///
/// # Errors
/// The file cannot be read, is too large, or is not text.
pub fn read(path: &Path) -> io::Result<String> {
    let mut content = Vec::new();
    let length = File::open(path)?
        .take(BYTES_MAX + 1)
        .read_to_end(&mut content)?;
    if length as u64 > BYTES_MAX {
        let text = format!(
            "it is larger than {} MiB; is it the right file?",
            BYTES_MAX >> 20
        );
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    decode(&content)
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
    use std::io::{self, Write as _};
    use std::os::fd::AsRawFd as _;
    use std::path::Path;

    #[test]
    fn an_endless_file_is_refused_and_a_pipe_is_read() {
        let error = super::read(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"secret\n").unwrap();
        drop(writer);
        let path = format!("/dev/fd/{}", reader.as_raw_fd());
        assert_eq!(super::read(Path::new(&path)).unwrap(), "secret\n");
    }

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
