//! baton with the real, unmodified Nova, Glance, Neutron, Cinder, Placement and Keystone.
//!
//! Quicker: `the_compute_service_hears_of_every_change`.

use crate::support::Dev;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
#[ignore = "needs programs"]
fn a_real_nova_creates_uses_and_deletes_servers() {
    run(None, &[]);
}

#[test]
#[ignore = "needs programs"]
fn the_disks_are_overwritten_between_two_tenants_of_a_real_nova() {
    // As after `baton setup`, cleaning overwrites the disks only between projects.
    let options = [
        ("automated_clean = false\n", ""),
        ("[DEFAULT]\n", "[DEFAULT]\nsite_defaults = true\n"),
        (
            "[deploy]\n",
            "[deploy]\nerase_devices_priority = 0\nfast_track = false\n",
        ),
    ];
    run(Some("erased_for_the_next_tenant"), &options);
}

/// Runs one `scenario`, or the usual ones. `options` has replacements for each configuration.
#[expect(clippy::expect_used, reason = "a test of real processes")]
fn run(scenario: Option<&str>, options: &[(&str, &str)]) {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start(1, &data.path().join("baton"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let python = root.join("target/openstack/bin/python");
    let mut cloud = Command::new(python)
        .arg(root.join("tests/openstack/servers.py"))
        .arg(data.path().join("openstack"))
        .arg(format!("http://127.0.0.1:{}", dev.api(1)))
        .arg(format!("http://127.0.0.1:{}", dev.control()))
        .envs(scenario.map(|name| ("SCENARIOS", name)))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("run `scripts/setup nightly`");
    let mut keystone = String::new();
    let mut stdout = BufReader::new(cloud.stdout.take().expect("piped"));
    stdout.read_line(&mut keystone).expect("it speaks");
    let keystone = keystone.trim();
    assert!(keystone.starts_with("http"), "the services did not start");

    // `baton dev` has enrolled the machine without authentication and with a simulated Nova. Now
    // reconfigure the conductors for the real services.
    let sections = format!(
        "[neutron]\nprovisioning_network = \"deploy\"\ncleaning_network = \"deploy\"\n\
         [keystone_authtoken]\nauth_url = \"{keystone}\"\n\
         [nova]\nauth_type = \"password\"\nauth_url = \"{keystone}\"\n\
         username = \"baton\"\npassword = \"s3cret\"\nproject_name = \"service\"\nregion_name = \"one\"\n\
         user_domain_name = \"Default\"\nproject_domain_name = \"Default\"\n"
    );
    // There is only one machine, so the brake has to stop the first correction. The manual's setup
    // has no read-back.
    for conductor in dev.conductors() {
        let text = std::fs::read_to_string(dev.config(conductor)).expect("readable");
        let text = text.replace("[conductor]\n", "[conductor]\npower_corrections_max = 0\n");
        assert!(text.contains("read_back_after = 2\n"));
        let mut text = text.replace("read_back_after = 2\n", "");
        for (old, new) in options {
            assert!(text.contains(old), "{old}");
            text = text.replace(old, new);
        }
        std::fs::write(dev.config(conductor), text).expect("writable");
    }
    dev.join_cloud("auth_strategy = \"keystone\"", &sections);
    let mut input = cloud.stdin.take().expect("piped");
    writeln!(input).expect("it reads");
    let has_passed = cloud.wait().expect("it ends").success();
    let logs = dev.logs();
    let is_problem = |line: &&str| line.contains("WARN") || line.contains("ERROR");
    let problems: Vec<_> = logs.lines().filter(is_problem).collect();
    assert!(
        has_passed,
        "the conductors have logged:\n{}",
        problems.join("\n")
    );
    // `Dev::stop` cannot be used here, because it calls the API without a Keystone token.
    drop(dev);
}
