//! Helpers that run external programs to completion.

use anyhow::{Context as _, bail};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// The timeout for a program. It is generous: none takes longer than a second or two, even on a
/// loaded host.
const LIMIT: Duration = Duration::from_secs(60);

/// Runs a command line, which is split at whitespace without quoting. Returns its standard output,
/// or an error if the command fails.
pub(super) async fn run(line: &str) -> anyhow::Result<String> {
    run_with(line, "").await
}

/// Like `run`, with `input` on standard input.
pub(super) async fn run_with(line: &str, input: &str) -> anyhow::Result<String> {
    let mut words = line.split_whitespace();
    let program = words.next().context("an empty command line")?;
    let mut command = Command::new(program);
    command.args(words);
    finish(command, input).await
}

/// Runs a command to its end.
pub(super) async fn finish(mut command: Command, input: &str) -> anyhow::Result<String> {
    let named = format!("{:?}", command.as_std());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("could not start {named}"))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A program may exit without reading its input; its exit status shows whether it failed.
        drop(stdin.write_all(input.as_bytes()).await);
    }
    let output = tokio::time::timeout(LIMIT, child.wait_with_output())
        .await
        .with_context(|| format!("{named} did not end within {} s", LIMIT.as_secs()))??;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        bail!("{named}: {}: {}", output.status, error.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Empties a directory that is a mount point.
pub(super) fn empty(dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        } else {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
