//! Builds the binaries for a run of the black-box tests: `baton` from this tree, a `baton` that
//! simulates the next release, the fault injection library, and the program that delays packets.
//!
//! The binaries are copied into the run's output directory, so that a later build does not affect a
//! run in progress.

use super::{Arguments, Programs};
use anyhow::{Context as _, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The cargo feature of a build with deliberate bugs, which the checks should detect.
const PLANTED: &str = "planted-bugs";
/// The cargo feature that lets a test block a conductor's power commands right before they are
/// sent.
const HOLDABLE: &str = "baton-actors/testkit";
/// The cargo feature of a build that simulates the next version.
const NEXT: &str = "next-version";

/// Returns the cargo output directory that contains this program.
pub(super) fn target() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe().context("could not find this program")?;
    let profile = program
        .parent()
        .context("this program is in no directory")?;
    Ok(profile.to_owned())
}

/// Returns the paths of the binaries that [`programs`] has put into `out`.
pub(super) fn built(out: &Path) -> Programs {
    let next = out.join("bin/baton-next");
    Programs {
        baton: out.join("bin/baton"),
        next: next.exists().then_some(next),
        faults: out.join("bin/libfaults.so"),
        delay: out.join("bin/delay"),
    }
}

/// Copies the binaries into `out`. A binary whose path is not given in `arguments` is built first.
pub(super) fn programs(arguments: &Arguments, out: &Path) -> anyhow::Result<()> {
    let bin = out.join("bin");
    drop(std::fs::remove_dir_all(&bin));
    std::fs::create_dir_all(&bin).with_context(|| format!("could not make {}", bin.display()))?;
    let Programs { faults, delay, .. } = built(out);
    compile(
        include_str!("faults.c"),
        &faults,
        &["-shared", "-fPIC", "-ldl"],
    )?;
    compile(include_str!("delay.c"), &delay, &[])?;
    let put = |from: &Path, name: &str| {
        let copied = std::fs::copy(from, bin.join(name));
        copied.with_context(|| format!("could not copy {}", from.display()))
    };
    let planted = arguments.plant.as_ref().map(|_| PLANTED);
    if let Some(next) = &arguments.next {
        put(next, "baton-next")?;
    } else if arguments.baton.is_none() && features()?.iter().any(|name| name == NEXT) {
        put(&build(&[Some(NEXT), planted])?, "baton-next")?;
    }
    match &arguments.baton {
        Some(baton) => put(baton, "baton")?,
        // Build this binary last, so that the `baton` left in cargo's target directory is not the
        // next-version build.
        None => put(&build(&[planted])?, "baton")?,
    };
    Ok(())
}

fn cargo() -> Command {
    let mut command = Command::new("cargo");
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    // These describe this program. Build scripts of libraries would run again because of them.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Builds `baton` with these features, in the cargo profile that this program was built with.
fn build(features: &[Option<&str>]) -> anyhow::Result<PathBuf> {
    let features = features.iter().flatten().copied();
    let features: Vec<&str> = features.chain([HOLDABLE, "ssh"]).collect();
    let mut command = cargo();
    command.args(["build", "--quiet", "-p", "baton", "--bin", "baton"]);
    command.args(["--features", &features.join(",")]);
    let target = target()?;
    if target.ends_with("release") {
        command.arg("--release");
    } else {
        command.args(["-p", "baton-features", "--config", ".cargo/optimized.toml"]);
    }
    let status = command.status().context("could not run cargo")?;
    if !status.success() {
        bail!("baton could not be built with the features {features:?}");
    }
    Ok(target.join("baton"))
}

/// The cargo features of `baton`.
fn features() -> anyhow::Result<Vec<String>> {
    let output = cargo()
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .output()
        .context("could not run cargo")?;
    let metadata: Value = serde_json::from_slice(&output.stdout)
        .context("could not read what `cargo metadata` printed")?;
    let packages = metadata["packages"].as_array().cloned().unwrap_or_default();
    let baton = packages.iter().find(|package| package["name"] == "baton");
    let features = baton.and_then(|baton| baton["features"].as_object());
    Ok(features.map_or_else(Vec::new, |all| all.keys().cloned().collect()))
}

/// Compiles C code.
fn compile(code: &str, output: &Path, options: &[&str]) -> anyhow::Result<()> {
    let source = output.with_extension("c");
    std::fs::write(&source, code)?;
    let status = Command::new("cc")
        .args(["-O1", "-o"])
        .args([output, &source])
        .args(options)
        .status()
        .context("could not run the C compiler, `cc`")?;
    if !status.success() {
        bail!("{} could not be compiled", source.display());
    }
    Ok(())
}
