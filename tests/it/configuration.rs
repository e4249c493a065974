//! `baton config`: checking and showing a configuration without starting a conductor.

use crate::support::{BATON, on_path};
use std::path::Path;
use std::process::Command;

/// A Python script that prints a configuration file with every option that Ironic has.
const ALL_OF_IRONIC: &str = r#"
from ironic.conf import CONF
for name, options in {"DEFAULT": CONF._opts, **{name: group._opts for name, group in CONF._groups.items()}}.items():
    print(f"[{name}]", *(f'{key} = ""' for key in sorted({one["opt"].dest for one in options.values()})), sep="\n")
"#;

#[test]
fn each_option_of_ironic_is_taken_or_has_a_reason() {
    let ironic = on_path(Path::new("ironic")).expect("run scripts/setup");
    let printed = Command::new(ironic.with_file_name("python3"))
        .args(["-c", ALL_OF_IRONIC])
        .output()
        .expect("Ironic is installed");
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), &printed.stdout).expect("written");
    let checked = Command::new(BATON)
        .args(["config", "check"])
        .arg(file.path())
        .output()
        .expect("baton runs");
    let stderr = String::from_utf8_lossy(&checked.stderr);
    // These codes report invalid TOML and unknown options.
    let unknown = stderr
        .lines()
        .filter(|line| line.contains("[CFG-102]") || line.contains("[CFG-103]"));
    assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&str>::new());
    assert!(
        stderr.contains("`DEFAULT.rpc_transport` exists in Ironic"),
        "{stderr}"
    );
}

#[test]
fn a_file_is_checked_and_shown() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("baton.toml");
    let run = |what: &str, text: &str| {
        std::fs::write(&file, text).expect("written");
        let output = Command::new(BATON)
            .args(["config", what])
            .arg(&file)
            .output();
        let output = output.expect("baton runs");
        let printed = [output.stdout, output.stderr].concat();
        (
            output.status.code(),
            String::from_utf8_lossy(&printed).into_owned(),
        )
    };
    let sound = "[DEFAULT]\npin_release_version = \"2025.2\"\n";
    let (code, printed) = run("check", sound);
    assert_eq!(code, Some(0), "{printed}");
    assert!(
        printed.contains(": valid\nwarning: `DEFAULT.pin_release_version`"),
        "{printed}"
    );
    let (_, shown) = run("show", sound);
    assert!(
        shown.contains("pin_release_version = \"2025.2\""),
        "{shown}"
    );

    let (code, printed) = run("check", "[nova]\nauth_type = \"kerberos\"\n");
    assert_eq!(code, Some(78));
    assert!(printed.contains("auth_type = \"kerberos\""), "{printed}");
    let (code, printed) = run("check", "[nova]\nusrname = \"baton\"\n");
    assert_eq!(code, Some(78));
    assert!(printed.contains("did you mean `username`?"), "{printed}");
}

#[test]
fn each_command_finds_the_configuration_of_its_computer() {
    for command in ["run", "cluster init", "config show", "policy", "status"] {
        let line = format!(
            "mount -t tmpfs etc /etc && mkdir /etc/baton && echo '[mistyped]\na = 1' >/etc/baton/baton.toml && exec timeout 20 {BATON} {command}"
        );
        let ended = Command::new("unshare")
            .args(["--mount", "--net", "sh", "-c", &line])
            .output()
            .expect("unshare");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        if stderr.starts_with("unshare:") {
            return crate::support::without_rights(&stderr);
        }
        assert!(
            stderr.contains("/etc/baton/baton.toml"),
            "{command}: {stderr}"
        );
    }
}
