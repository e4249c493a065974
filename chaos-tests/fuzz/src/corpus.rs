//! The first inputs and the dictionary of a target.

use regex_lite::Regex;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// libFuzzer ignores longer words in a dictionary.
const WORD_BYTES_MAX: usize = 64;

/// Writes `corpus` and `dictionary` into the folder `BATON_FUZZ_DIR`, if that is set.
pub fn write(seeds: Vec<Vec<u8>>, sources: &[&str]) {
    let Some(folder) = std::env::var_os("BATON_FUZZ_DIR").map(PathBuf::from) else {
        return;
    };
    let code = sources.iter().flat_map(|source| files(source, "rs"));
    let literals = BTreeSet::from_iter(code.flat_map(|code| literals(&text(&code))));
    let words = literals
        .iter()
        .filter(|word| (1..=WORD_BYTES_MAX).contains(&word.len()));
    let escaped =
        |word: &String| String::from_iter(word.bytes().map(|byte| format!("\\x{byte:02x}")));
    let dictionary = String::from_iter(words.map(|word| format!("\"{}\"\n", escaped(word))));
    fs::create_dir_all(folder.join("corpus")).unwrap();
    // libFuzzer refuses an empty file.
    fs::write(folder.join("dictionary"), dictionary + "\n").unwrap();
    for (number, seed) in seeds
        .into_iter()
        .chain(literals.into_iter().map(Vec::from))
        .enumerate()
    {
        fs::write(folder.join(format!("corpus/seed-{number}")), seed).unwrap();
    }
}

/// Returns the content of each file with this extension at or below a path of the repository.
pub(crate) fn files(path: impl AsRef<Path>, extension: &str) -> Vec<Vec<u8>> {
    let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join(path);
    if path.metadata().unwrap().is_dir() {
        let entries = path.read_dir().unwrap().map(|entry| entry.unwrap().path());
        return Vec::from_iter(
            BTreeSet::from_iter(entries)
                .iter()
                .flat_map(|entry| files(entry, extension)),
        );
    }
    let is_wanted = path.extension().is_some_and(|found| found == extension);
    Vec::from_iter(is_wanted.then(|| fs::read(path).unwrap()))
}

/// Returns the input as text, for the parsers that take text.
pub(crate) fn text(input: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(input)
}

/// Returns the strings in Rust code, and the arguments of `json!` that have no variables.
fn literals(code: &str) -> Vec<String> {
    let strings = Regex::new(r##"(?s)//[^\n]*|'\\?"'|r#"(.*?)"#|("(?:[^"\\]|\\.)*")"##).unwrap();
    let continuation = Regex::new(r"\\\n\s*").unwrap();
    let mut found = Vec::from_iter(strings.captures_iter(code).filter_map(|found| {
        let raw = found.get(1).map(|raw| raw.as_str().to_owned());
        raw.or_else(|| {
            let quoted = continuation.replace_all(found.get(2)?.as_str(), "");
            serde_json::from_str(&quoted.replace('\n', "\\n").replace("\\x", "\\u00")).ok()
        })
    }));
    let code = Regex::new(r",(\s*[\]}])").unwrap().replace_all(code, "$1");
    let values = code.split("json!(").skip(1);
    let values = values.filter_map(|rest| {
        serde_json::Deserializer::from_str(rest)
            .into_iter::<Value>()
            .next()?
            .ok()
    });
    found.extend(values.map(|value| value.to_string()));
    found
}
