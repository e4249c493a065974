//! Keeps a page of the manual equal to the text that a test generates from the code.

use std::path::Path;

/// Fails if `page`, a path from the root of the repository, differs from `text`. With
/// `UPDATE_DOCS` in the environment, writes the page instead.
pub(crate) fn check(page: &str, text: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .find(|folder| folder.join("Cargo.lock").is_file())
        .expect("the root of the workspace");
    let path = root.join(page);
    if std::env::vars_os().any(|(name, _)| name == "UPDATE_DOCS") {
        std::fs::write(&path, text).expect("the page is writable");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|stored| stored == text),
        "{page} is outdated; run this test with UPDATE_DOCS=1"
    );
}
