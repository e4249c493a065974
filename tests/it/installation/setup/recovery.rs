//! Tests that a site survives the loss of its first conductor or of all, and reports what would
//! prevent that.

use super::{Lab, RAMDISK, fails, outcome, succeeds};
use crate::support::{BATON, eventually};
use serde_json::Value;
use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

const NODE: &str =
    r#"--json {"driver":"ipmi","name":"n1","driver_info":{"ipmi_password":"s3cret-of-bmc"}}"#;

impl Lab {
    /// Waits until `baton status` on c1 has exactly these problems.
    fn reports(&self, expected: &[&str]) {
        eventually(&format!("{expected:?}"), || {
            let printed = succeeds(&mut self.baton("status --json --config c1/baton.toml"));
            let status: Value = serde_json::from_str(&printed).unwrap();
            let problems = status["attention"].as_array()?.iter();
            let found =
                problems.map(|one| format!("{} {}", one["names"], one["what"]).replace('"', ""));
            let found: Vec<_> = found.collect();
            eprintln!("{found:?}");
            (found == expected).then_some(())
        });
    }
}

#[test]
#[ignore = "needs programs"]
fn the_others_renew_and_invite_without_the_first_conductor() {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    let (first, password) = (lab.run("c1", 1), lab.password("c1"));
    let [_second, third] = [2, 3].map(|host| lab.add("c1", host));
    lab.wait_for_three_voters();
    assert!(lab.api("c1", 1, &password, "nodes", NODE).ends_with("201"));
    drop(first);
    fs::remove_dir_all(lab.path("c1")).unwrap();

    let old = lab.read("c2/conductor.pem");
    succeeds(&mut lab.setup("c2 --renew"));
    let new = lab.read("c2/conductor.pem");
    assert_ne!(old, new);
    eventually("the new certificate", || {
        let line = format!("s_client -connect 127.0.0.2:{}", lab.port);
        outcome(&mut lab.command("openssl", &line))
            .1
            .contains(&new)
            .then_some(())
    });
    // c2 was invited before c3, and must not give away its position.
    succeeds(&mut lab.setup("c2 --invite c4=127.0.0.4"));
    assert!(lab.read("c4.invitation").contains(r#""position":3"#));
    let first = lab.add("c2", 1);
    assert!(lab.has_node("c1", 1, &password));
    lab.wait_for_three_voters();

    drop((first, third));
    fails(&mut lab.setup("c2 --backup"), "--stale");
    succeeds(&mut lab.setup("c2 --backup --stale"));
}

#[test]
fn a_renewal_or_a_second_invitation_destroys_nothing() {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    succeeds(&mut lab.setup("c1 --invite c2=127.0.0.2"));
    succeeds(&mut lab.setup("c2 --join c2.invitation --keep-backups 30"));
    let own = succeeds(&mut lab.baton("cluster key"));
    fs::write(lab.path("c2/backup.key"), &own).unwrap();
    succeeds(&mut lab.setup("c2 --join c2.invitation"));
    assert_eq!(lab.read("c2/backup.key"), lab.read("c1/backup.key") + &own);
    assert!(lab.read("c2/setup.json").contains(r#""backups": 30"#));

    succeeds(&mut lab.baton("cluster certs c1 --out new"));
    fs::copy(lab.path("new/ca.pem"), lab.path("c1/ca.pem")).unwrap();
    let before = lab.files("c1");
    fails(&mut lab.setup("c1 --renew"), "would refuse");
    assert_eq!(lab.files("c1"), before);
}

#[test]
#[ignore = "needs programs"]
fn a_backup_and_its_key_restore_the_site_and_nothing_else_does() {
    let lab = Lab::new();
    succeeds(lab.first("c1").args(["--keep-backups", "2"]));
    fs::create_dir(lab.path("c1/private")).unwrap();
    fs::write(
        lab.path("c1/private/keys"),
        succeeds(&mut lab.baton("cluster key")),
    )
    .unwrap();
    let keys = format!(
        "[cluster]\nencryption_key_file = {:?}",
        lab.path("c1/private/keys")
    );
    lab.edit("c1/baton.toml", "[cluster]", &keys);
    lab.edit("c1/baton.toml", "[conductor]", "[conductor]\nrack = 'r1'");
    let (first, password) = (lab.run("c1", 1), lab.password("c1"));
    assert!(lab.api("c1", 1, &password, "nodes", NODE).ends_with("201"));
    fs::write(lab.path("c1/backups/0.backup"), "the operator's").unwrap();
    let made = [(); 3].map(|()| lab.back_up("c1"));
    let kept = || made.each_ref().map(|path| lab.path(path).exists());
    assert_eq!(kept(), [false, true, true]);
    assert!(lab.path("c1/backups/0.backup").exists());
    let whole = fs::read(&made[2]).unwrap();
    for secret in ["s3cret-of-bmc", "PRIVATE KEY", &password] {
        assert!(!String::from_utf8_lossy(&whole).contains(secret));
    }
    fs::write(lab.path("saved"), &whole).unwrap();
    fs::write(lab.path("cut"), &whole[..whole.len() - 1]).unwrap();
    fs::copy(lab.path("c1/backup.key"), lab.path("key")).unwrap();
    succeeds(&mut lab.baton("cluster backup plain --config c1/baton.toml"));

    succeeds(&mut lab.first("other"));
    fs::remove_dir_all(lab.path("other/data")).unwrap();
    for (name, options, cause) in [
        ("new", "saved", "with --key"),
        ("new", "cut --key key", "damaged or incomplete"),
        ("new", "plain --key key", "needs `baton cluster restore`"),
        ("new", "saved --key other/backup.key", "of another site"),
        ("new", "saved --key key", "c1 still runs"),
        ("other", "saved", "of another site"),
        ("other", "saved --key key", "of another site"),
        ("c1", "saved", "still has records"),
    ] {
        let before = lab.files(name);
        fails(
            &mut lab.setup(&format!("{name} --restore {options}")),
            cause,
        );
        assert_eq!(lab.files(name), before);
        assert_eq!(lab.path(name).join("data/store").exists(), name == "c1");
    }
    drop(first);
    assert!(!outcome(&mut lab.setup("c1 --backup")).0);
    assert_eq!(kept(), [false, true, true]);

    let ca = lab.read("c1/ca.pem");
    for (lost, options, host) in [
        ("c1/data", "", 1),
        ("c1", "--key key", 1),
        ("c1", "--key key --name c5 --address 127.0.0.5", 5),
    ] {
        fs::remove_dir_all(lab.path(lost)).unwrap();
        let restore = || lab.setup(&format!("c1 --restore saved {options}"));
        // A restore that fails halfway must not end as an empty cluster.
        fails(restore().env("BATON__API__KEY_FILE", "missing"), "missing");
        fails(&mut lab.setup("c1"), "a restore was interrupted");
        succeeds(&mut restore());
        let _restored = lab.run("c1", host);
        assert!(lab.has_node("c1", host, &password));
        assert_eq!(lab.read("c1/ca.pem"), ca);
        assert_eq!(lab.read("c1/images/agent.initramfs"), RAMDISK);
        assert_eq!(lab.read("c1/baton.toml").contains("\nrack ="), host == 1);
        assert!(
            lab.read("c1/clouds.yaml")
                .contains(&format!("//127.0.0.{host}:"))
        );
        if host == 5 {
            let _second = lab.add("c1", 2);
            assert!(lab.has_node("c2", 2, &password));
        }
    }
}

#[test]
#[ignore = "needs programs"]
fn status_and_doctor_report_what_a_conductor_lacks_until_it_is_corrected() {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    let _others = [lab.run("c1", 1), lab.add("c1", 2)];
    drop(lab.add("c1", 3));
    let watched = format!("[cluster]\nbackup_directory = {:?}", lab.path("c3/backups"));
    lab.edit("c3/baton.toml", "[cluster]", &watched);
    let option = "[conductor]\nsync_power_state_interval = 77";
    lab.edit("c3/baton.toml", "[conductor]", option);
    fs::write(lab.path("c3/images/agent.initramfs"), "another").unwrap();
    succeeds(&mut lab.baton("cluster certs c3 --also 127.0.0.3 --days 9 --out c3/authority"));
    for kind in ["pem", "key"] {
        let [from, to] =
            ["authority/c3", "conductor"].map(|name| lab.path(&format!("c3/{name}.{kind}")));
        fs::rename(from, to).unwrap();
    }
    let third = lab.run("c3", 3);
    let backup = File::open(lab.back_up("c3")).unwrap();
    let made = backup.metadata().unwrap().modified().unwrap();
    backup
        .set_modified(made - Duration::from_secs(80 * 3600))
        .unwrap();
    lab.reports(&[
        "[c3] certificate expires within 9 days",
        "[c3] no backup for 3 days",
        "[c3] deploy agent differs between conductors",
        "[c3] options in [conductor] differ between conductors",
    ]);
    succeeds(&mut lab.setup("c3 --renew --update-agent"));
    lab.back_up("c3");
    lab.edit("c3/baton.toml", option, "[conductor]");
    let pid = rustix::process::Pid::from_child(&third.0);
    rustix::process::kill_process(pid, rustix::process::Signal::HUP).unwrap();
    lab.reports(&[]);

    let (doctor, kernel) = (
        || lab.baton("doctor --config c3/baton.toml"),
        lab.path("c3/images/agent.kernel"),
    );
    assert_eq!(
        outcome(&mut doctor())
            .1
            .matches("ok     deploy agent")
            .count(),
        2
    );
    fs::write(&kernel, "").unwrap();
    fails(&mut doctor(), "it is empty");
    fs::remove_file(&kernel).unwrap();
    fails(&mut doctor(), "WRONG  deploy agent");
    lab.reports(&["[c3] deploy agent cannot be read"]);
    std::os::unix::fs::symlink(lab.path("kernel"), kernel).unwrap();
    fails(&mut doctor(), "not below `file_url_allowed_paths`");
}

#[test]
#[ignore = "needs programs"]
fn backups_and_restores_destroy_nothing_newer_or_foreign() {
    let lab = Lab::new();
    succeeds(lab.first("c1").args(["--keep-backups", "1"]));
    lab.edit(
        "c1/baton.toml",
        "[api]",
        "[api]\npublic_endpoint = 'https://127.0.0.1:443'",
    );
    let first = lab.run("c1", 1);
    let foreign = lab.back_up("c1");
    fs::write(
        lab.path("c1/backup.key"),
        succeeds(&mut lab.baton("cluster key")),
    )
    .unwrap();
    fs::copy(lab.back_up("c1"), lab.path("saved")).unwrap();
    assert!(lab.path(&foreign).exists());

    succeeds(&mut lab.setup("c1 --renew"));
    let renewed = lab.read("c1/conductor.key");
    drop(first);
    fs::remove_dir_all(lab.path("c1/data")).unwrap();
    succeeds(&mut lab.setup("c1 --restore saved"));
    assert_eq!(lab.read("c1/conductor.key"), renewed);
    let moved = "c5 --restore saved --key c1/backup.key --name c5 --address 127.0.0.5";
    assert!(succeeds(&mut lab.setup(moved)).contains("public_endpoint` still names c1"));

    succeeds(&mut lab.setup("c1 --invite c2=127.0.0.2"));
    succeeds(&mut lab.setup("c2 --join c2.invitation"));
    fs::remove_file(lab.path("c2/backup.key")).unwrap();
    fails(&mut lab.setup("c2"), "Copy it from another conductor");
}

mod nightly {
    use super::*;

    const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/systemd/run");

    /// Quicker: `a_backup_and_its_key_restore_the_site`.
    #[test]
    #[ignore = "needs root"]
    fn under_systemd_a_site_survives_the_loss_of_one_host_and_of_all() {
        succeeds(Command::new(SCRIPT).arg(BATON));
    }

    /// Quicker: `a_backup_and_its_key_restore_the_site`.
    #[test]
    #[ignore = "needs root"]
    fn on_debian_13_a_site_survives_the_loss_of_one_host_and_of_all() {
        succeeds(
            Command::new(SCRIPT)
                .arg(BATON)
                .env("DEBIAN_RELEASE", "trixie"),
        );
    }
}
