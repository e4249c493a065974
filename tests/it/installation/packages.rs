//! Tests baton's package and the Ansible role, on hosts in namespaces.

use crate::support::BATON;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "needs programs"]
fn a_program_without_ssh_consoles_or_openssl_is_not_packaged() {
    is_not_packaged("SSH consoles");
    is_not_packaged("OpenSSL");
}

fn is_not_packaged(missing: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let program = folder.path().join("baton");
    let script = format!("#!/bin/sh\necho 'baton 0.3.0 (feature level 3), without {missing}'\n");
    std::fs::write(&program, script).expect("it is written");
    std::fs::set_permissions(&program, Permissions::from_mode(0o700)).expect("it is executable");
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/package");
    let ended = Command::new(package)
        .arg(program)
        .output()
        .expect("it starts");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(
        !ended.status.success() && stderr.contains("--features ssh,openssl"),
        "{stderr}"
    );
}

mod nightly {
    use super::*;

    /// Runs a script of the repository, and returns what it prints.
    fn run(script: &str, argument: &str) -> String {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(script);
        let ended = Command::new(script).arg(argument).output();
        let ended = ended.expect("it starts");
        let stdout = String::from_utf8_lossy(&ended.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.success(), "{stdout}\n{stderr}");
        stdout
    }

    /// Quicker: `options_from_a_file_replace_earlier_ones_and_lose_no_edit`.
    #[test]
    #[ignore = "needs root"]
    fn the_second_run_of_the_playbook_restarts_what_the_first_has_left() {
        run("tests/ansible/second-run", BATON);
    }

    /// Quicker: `a_rolling_upgrade_and_the_way_back`.
    #[test]
    #[ignore = "needs root"]
    fn a_site_from_the_former_role_keeps_its_options_and_keys() {
        run("tests/ansible/former-site", BATON);
    }

    /// Quicker: `a_rolling_upgrade_and_the_way_back`.
    #[test]
    #[ignore = "needs root"]
    fn the_package_and_the_role_make_a_cluster_of_three_hosts() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let made = run("scripts/package", BATON);
        let package = made.lines().find(|line| line.ends_with(".deb"));
        assert!(made.contains(".rpm"), "{made}");
        let package = package.expect("a Debian package");
        // Without the system's CAs, baton in a minimal image trusts no HTTPS server.
        let mut field = Command::new("dpkg-deb");
        let depends = field.arg("--field").arg(root.join(package)).arg("Depends");
        let depends = depends.output().expect("it starts").stdout;
        assert!(String::from_utf8_lossy(&depends).contains("ca-certificates"));
        assert!(String::from_utf8_lossy(&depends).contains("libssl3 (>= 3."));
        let mut list = Command::new("dpkg-deb");
        let files = list.arg("--contents").arg(root.join(package)).output();
        let files = files.expect("it starts").stdout;
        assert!(String::from_utf8_lossy(&files).contains("/usr/sbin/fence_baton -> ../bin/baton"));
        let printed = run("tests/ansible/new-site", package);
        assert!(printed.contains("conductors  2 of 3 up"), "{printed}");
    }
}
