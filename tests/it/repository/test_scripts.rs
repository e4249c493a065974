//! Tests the cache and the order of the nightly tests, on which `scripts/test` relies.

use crate::support::outcome;
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs a shell command in `dir`, which also has the cache.
fn shell(dir: &Path, line: &str) -> (bool, String) {
    let mut shell = Command::new("sh");
    shell.env("SCRIPTS", concat!(env!("CARGO_MANIFEST_DIR"), "/scripts"));
    outcome(
        shell
            .env("BATON_CACHE", "a cache")
            .args(["-c", line])
            .current_dir(dir),
    )
}

#[test]
#[ignore = "needs programs"]
fn the_cache_keeps_the_last_three_folders_of_a_name_and_deletes_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let cache = |input: u8, arguments: &str| {
        let line = format!(r#"sleep 0.02; echo {input} | "$SCRIPTS/cache" {arguments}"#);
        let (is_success, printed) = shell(dir.path(), &line);
        assert!(is_success, "{printed}");
        Path::new(printed.trim_end()).to_owned()
    };
    let other = cache(1, "a-b");
    let folders = [1, 2, 3, 1, 4].map(|input| cache(input, "a link"));
    assert_eq!(
        folders.each_ref().map(|one| one.exists()),
        [true, false, true, true, true]
    );
    assert_eq!(fs::read_link(dir.path().join("link")).unwrap(), folders[4]);
    assert!(other.exists());

    let own = dir.path().join("own");
    fs::create_dir(&own).unwrap();
    assert_eq!(cache(1, "a own"), own.canonicalize().unwrap());
    assert!(!own.is_symlink());
}

#[test]
#[ignore = "needs programs"]
fn the_test_that_has_waited_longest_runs_first_and_failures_are_remembered() {
    let dir = tempfile::tempdir().unwrap();
    let run = |tests: &str, minutes: u8| {
        let command = r#"sh -c 'sleep 0.02; echo "${0#*& }" | tee -a order | grep -qv bad'"#;
        let script = r#"python3 "$SCRIPTS/nightly.py""#;
        shell(
            dir.path(),
            &format!("printf 'bin/it %s\\n' {tests} | {script} . {minutes} {command}"),
        )
    };
    assert!(run("good", 1).0);
    assert!(!run("bad", 1).0);
    let (_, report) = run("bad good new", 0);
    let lists = "never passed on this computer: 2\n    bin/it new\n    bin/it bad\n\
        failed or were interrupted in their last run: 1\n    bin/it bad\n";
    assert_eq!(
        report,
        format!("{lists}nightly: 0 passed, 0 failed, 3 skipped\n")
    );
    run("bad good new", 1);
    let order = ["good", "bad", "new", "good", "bad"].map(|name| format!("test(={name})\n"));
    assert_eq!(
        fs::read_to_string(dir.path().join("order")).unwrap(),
        order.concat()
    );
}
