//! The reference implementation for tests: Ironic's policy libraries and rules, installed by
//! `scripts/setup`.

use serde_json::Value;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

/// Runs `tests/policy_referee.py` with JSON input, and returns its output.
pub(super) fn ask(arguments: &[&str], request: &Value) -> Value {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut referee = Command::new(root.join("../../../.venv/bin/python3"))
        .arg(root.join("tests/policy_referee.py"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("run scripts/setup");
    let mut input = referee.stdin.take().expect("piped");
    let request = serde_json::to_vec(request).expect("JSON");
    input.write_all(&request).expect("it reads");
    drop(input);
    let output = referee.wait_with_output().expect("it ends").stdout;
    serde_json::from_slice(&output).expect("JSON")
}
