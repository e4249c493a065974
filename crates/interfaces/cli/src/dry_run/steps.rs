//! Reads a list of steps from an argument, a file or standard input.

use crate::ClientError;
use baton_model::text::{decode, decode_lossy};
use serde_json::Value;
use std::fs::File;
use std::io::{self, Read};

/// The maximum size of the input. The admin API takes 64 KiB of compact JSON; indentation and
/// UTF-16 can make the same steps several times as large.
const BYTES_MAX: u64 = 1 << 20;

/// `given` is JSON text, the path of a file, or `-` for standard input.
pub(super) fn load(given: &str) -> Result<Value, ClientError> {
    // `"$(cat FILE)"` keeps a byte order mark.
    if decode_lossy(given.as_bytes())
        .trim_start()
        .starts_with(['[', '{'])
    {
        return read(given.as_bytes(), "the list of steps");
    }
    if given == "-" {
        return read(io::stdin(), "standard input");
    }
    // Text with a typo can contain a password, so the message does not repeat it.
    let what = "the steps are neither a JSON list nor a readable file";
    let file = File::open(given).map_err(ClientError::because(what))?;
    read(file, given)
}

fn read(input: impl Read, source: &str) -> Result<Value, ClientError> {
    let mut bytes = Vec::new();
    let length = input.take(BYTES_MAX + 1).read_to_end(&mut bytes);
    let length = length.map_err(ClientError::because(format!("could not read {source}")))?;
    if length as u64 > BYTES_MAX {
        return Err(ClientError::new(format!("{source} is larger than 1 MiB")));
    }
    let text = &decode(&bytes)
        .map_err(|error| ClientError::new(format!("could not read {source}: {error}")))?;
    let steps = if text.trim_start().starts_with(['[', '{']) {
        serde_json::from_str(text).map_err(ClientError::because(format!("{source} is not JSON")))?
    } else {
        // The parser's message quotes the input, which can contain a password.
        serde_saphyr::from_str(text).map_err(|error| {
            let line = error.location().map(|at| format!(" at line {}", at.line()));
            ClientError::new(format!(
                "{source} is neither JSON nor YAML{}",
                line.unwrap_or_default()
            ))
        })?
    };
    match steps {
        steps @ Value::Array(_) => Ok(steps),
        _ => Err(ClientError::new(format!(
            "{source} is not a JSON list; put the steps between [ and ]"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn load_file(bytes: &[u8]) -> Result<Value, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        load(file.path().to_str().unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let steps = json!([{"step": "wait", "args": {"note": "größer"}}]);
        let plain = format!("{steps:#}\n").replace('\n', "\r\n");
        let marked = format!("\u{feff}{plain}");
        let utf16 = |unit: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(unit));
        for bytes in [
            plain.clone().into_bytes(),
            marked.clone().into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(load_file(&bytes), Ok(steps.clone()));
            // Whichever part of the list is cut off, the rest is refused.
            for length in 0..bytes.len() - 4 {
                assert!(load_file(&bytes[..length]).is_err(), "{length}");
            }
        }
        assert_eq!(load(&format!(" {plain}")).unwrap(), steps);
        let yaml = "- step: wait\r\n  args:\r\n    note: größer\r\n";
        assert_eq!(load_file(yaml.as_bytes()), Ok(steps));
    }

    #[test]
    fn wrong_input_is_refused_with_its_cause() {
        for (bytes, cause) in [
            (b"[step: wait".to_vec(), "is not JSON"),
            (b"- a: b\nc: d".to_vec(), "neither JSON nor YAML at line 2"),
            (br#"{"step": "wait"}"#.to_vec(), "is not a JSON list"),
            (b"[\n\x80".to_vec(), "line 2 is not text in UTF-8"),
            (vec![b' '; 2 << 20], "larger than 1 MiB"),
        ] {
            let error = load_file(&bytes).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        let error = load(r#"'[{"url": "http://a:hunter2@b/c"}]'"#).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the steps are neither a JSON list nor a readable file"
        );
    }
}
