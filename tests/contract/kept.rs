//! What programs rely on stands in the files beside this one, a line for each thing. A test of each
//! kind reads them from the code and calls [`keep`]: what works in the last release keeps working.
//! A line may go if users gain by the break, with a step in "Before you upgrade" in the changelog.
//! CONTRIBUTING.md says what to do when such a test fails.

use std::collections::BTreeSet;
use std::path::Path;

/// Fails if a line of `file` does not work any more, or if something new has no line yet.
///
/// `today` is all that there is, and `works` tells whether a line of the last release still holds.
pub(crate) fn keep(file: &str, today: &BTreeSet<String>, works: impl Fn(&str) -> bool) {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = here
        .ancestors()
        .map(|folder| folder.join("tests/contract").join(file))
        .find(|path| path.is_file())
        .unwrap_or_else(|| panic!("there is no tests/contract/{file}"));
    let text = std::fs::read_to_string(&path).expect("readable");
    let (about, kept): (Vec<&str>, Vec<&str>) =
        text.lines().partition(|line| line.starts_with('#'));
    let broken: Vec<&str> = kept.iter().copied().filter(|line| !works(line)).collect();
    assert!(
        broken.is_empty(),
        "programs rely on this, and it does not work any more:\n\n{}\n\nKeep it working beside what is new. If users gain \
         by the break, delete the line from tests/contract/{file}, and add a step to \"Before you upgrade\" in the changelog. See \
         \"Backward compatibility\" in CONTRIBUTING.md.",
        broken.join("\n")
    );
    let kept: BTreeSet<&str> = kept.into_iter().collect();
    let new: Vec<&str> = today
        .iter()
        .map(String::as_str)
        .filter(|line| !kept.contains(line))
        .collect();
    if new.is_empty() {
        return;
    }
    let wants_update = std::env::vars_os().any(|(name, _)| name == "UPDATE_CONTRACT");
    assert!(
        wants_update,
        "this is new:\n\n{}\n\nPrograms will rely on it. Are the names right? Then add them to tests/contract/{file}: \
         UPDATE_CONTRACT=1 cargo nextest run -p {} contract",
        new.join("\n"),
        env!("CARGO_PKG_NAME")
    );
    let lines: BTreeSet<&str> = kept.into_iter().chain(new).collect();
    let lines = about.into_iter().chain(lines);
    let text: String = lines.map(|line| format!("{line}\n")).collect();
    std::fs::write(&path, text).expect("writable");
}
