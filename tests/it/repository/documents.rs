//! Checks that the manual has no dead link in the package and in the web site. Both contain only a
//! part of the repository, so a link that `tidy` accepts can be dead there.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use std::path::Path;
use std::process::Command;

/// Runs a script of the repository at `root`. The error is what the script has printed.
fn run(root: &Path, script: &str, arguments: &[&Path]) -> Result<(), String> {
    // Through bash: a script that was just copied may still be open in a child of another test.
    let mut command = Command::new("bash");
    let output = command.arg(root.join(script)).args(arguments).output();
    let output = output.expect("bash runs");
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

#[test]
#[ignore = "needs programs"]
fn the_documents_of_the_package_have_no_dead_link() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = tempfile::tempdir().expect("a directory");
    let (copy, script) = (folder.path().join("copy"), "scripts/documents");
    assert_eq!(run(root, script, &[copy.as_path()]), Ok(()));

    // The copy now stands for a repository whose README links to a file outside the documents.
    std::fs::copy(root.join(script), copy.join(script)).expect("it is copied");
    std::fs::write(copy.join("justfile"), "").expect("it is written");
    std::fs::write(copy.join("README.md"), "[commands](justfile)\n").expect("it is written");
    let second = folder.path().join("second");
    let error = run(&copy, script, &[second.as_path()]).expect_err("the link is dead");
    assert!(
        error.contains("README.md:1: dead link to justfile"),
        "{error}"
    );
}

#[test]
#[ignore = "needs programs"]
fn the_web_manual_has_no_dead_link() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(run(root, "scripts/site", &[]), Ok(()));
}
