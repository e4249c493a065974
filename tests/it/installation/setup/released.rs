//! Tests that the files which a released version has written for a site keep working: the
//! configuration, invitations, backups, tokens and logins.

use super::{Lab, RAMDISK, fails, succeeds};
use crate::support::{BATON, eventually};
use crate::upgrades::rolling::{
    FIFTH_RELEASE, FOURTH_RELEASE, LAST_RELEASE, SIXTH_RELEASE, THIRD_RELEASE, released,
};
use std::fs;
use std::process::Command;

const NODE: &str = r#"--json {"driver":"ipmi","name":"n1"}"#;

impl Lab {
    fn of_release(version: &str) -> Self {
        Self {
            program: released(version).display().to_string(),
            ..Self::new()
        }
    }

    /// A command on the computer of `user`, which has a login file and no configuration.
    fn laptop(&self, user: &str, line: &str) -> Command {
        let mut command = self.baton(line);
        command.env("BATON_LOGIN_FILE", self.path(&format!("{user}/login.json")));
        command
    }

    /// Adds a user at c1, and writes the token to the file `USER.token`.
    fn add_user(&self, user: &str, role: &str) {
        let line = format!("user add {user} --role {role} --config c1/baton.toml");
        // A new cluster refuses users until its feature level has risen.
        let token = eventually("the token", || {
            let output = self.baton(&line).output().unwrap();
            output.status.success().then_some(output.stdout)
        });
        fs::write(self.path(&format!("{user}.token")), token).unwrap();
    }

    fn log_in(&self, user: &str) -> Command {
        let options = format!("--ca-file c1/ca.pem --token-file {user}.token");
        self.laptop(user, &format!("login 127.0.0.1:{} {options}", self.port))
    }
}

#[test]
#[ignore = "needs history"]
fn tokens_and_login_files_of_the_last_release_keep_their_rights() {
    keep_logins(LAST_RELEASE);
}

fn keep_logins(version: &str) {
    let mut lab = Lab::of_release(version);
    succeeds(&mut lab.first("c1"));
    let old = lab.run("c1", 1);
    for (user, role) in [("ann", "admin"), ("rita", "reader"), ("rob", "admin")] {
        lab.add_user(user, role);
        succeeds(&mut lab.log_in(user));
    }
    succeeds(&mut lab.laptop("ann", "user revoke rob --yes"));
    let mut with_password = lab.laptop("admin", "login --os-cloud baton");
    succeeds(with_password.env("OS_CLIENT_CONFIG_FILE", "c1/clouds.yaml"));
    let check_rights = |lab: &Lab| {
        for user in ["admin", "ann"] {
            assert!(succeeds(&mut lab.laptop(user, "user list")).contains("rita"));
        }
        assert!(succeeds(&mut lab.laptop("rita", "whoami")).contains("reader"));
        fails(&mut lab.laptop("rita", "user list"), "administrators");
        fails(&mut lab.laptop("rob", "nodes"), "revoked");
    };

    // Laptops and conductors are upgraded in any order.
    let old_program = std::mem::replace(&mut lab.program, BATON.to_owned());
    check_rights(&lab);
    drop(old);
    let _new = lab.run("c1", 1);
    check_rights(&lab);
    succeeds(&mut lab.log_in("ann"));
    lab.program = old_program;
    check_rights(&lab);
}

#[test]
#[ignore = "needs history"]
fn a_site_backup_of_the_last_release_restores_the_site() {
    restore_site(LAST_RELEASE);
}

fn restore_site(version: &str) {
    let mut lab = Lab::of_release(version);
    succeeds(&mut lab.first("c1"));
    let (old, password) = (lab.run("c1", 1), lab.password("c1"));
    assert!(lab.api("c1", 1, &password, "nodes", NODE).ends_with("201"));
    lab.add_user("ann", "admin");
    succeeds(&mut lab.log_in("ann"));
    fs::copy(lab.back_up("c1"), lab.path("saved")).unwrap();
    fs::copy(lab.path("c1/backup.key"), lab.path("key")).unwrap();
    drop(old);
    fs::remove_dir_all(lab.path("c1")).unwrap();

    lab.program = BATON.to_owned();
    succeeds(&mut lab.setup("c1 --restore saved --key key"));
    let _restored = lab.run("c1", 1);
    assert_eq!(lab.read("c1/images/agent.initramfs"), RAMDISK);
    assert!(succeeds(&mut lab.laptop("ann", "nodes")).contains("n1"));
    // An invitation needs the key of the certificate authority.
    let _second = lab.add("c1", 2);
    assert!(lab.has_node("c2", 2, &password));
}

#[test]
#[ignore = "needs history"]
fn a_site_and_the_invitations_of_the_last_release_keep_working() {
    upgrade_site(LAST_RELEASE);
}

fn upgrade_site(version: &str) {
    let mut lab = Lab::of_release(version);
    succeeds(&mut lab.first("c1"));
    let first = lab.run("c1", 1);
    succeeds(&mut lab.baton("setup --dir c1 --invite c2=127.0.0.2 --invite c3=127.0.0.3"));
    succeeds(&mut lab.baton("setup --dir c2 --join c2.invitation"));
    let second = lab.run("c2", 2);
    let password = lab.password("c1");
    assert!(lab.api("c1", 1, &password, "nodes", NODE).ends_with("201"));

    // This version accepts the old invitation, and joins the old conductors.
    lab.program = BATON.to_owned();
    succeeds(&mut lab.baton("setup --dir c3 --join c3.invitation"));
    let _third = lab.run("c3", 3);
    lab.wait_for_three_voters();
    let [_first, mut second] = [("c1", 1, first), ("c2", 2, second)].map(|(name, host, old)| {
        let checked = succeeds(&mut lab.baton(&format!("config check {name}/baton.toml")));
        assert!(!checked.contains("warning"), "{checked}");
        drop(old);
        let running = lab.run(name, host);
        assert!(
            lab.api(name, host, &password, "nodes/n1", "")
                .ends_with("200")
        );
        let before = lab.files(name);
        succeeds(&mut lab.baton(&format!("setup --dir {name}")));
        assert_eq!(lab.files(name), before);
        running
    });
    let node = NODE.replace("n1", "n2");
    assert!(lab.api("c2", 2, &password, "nodes", &node).ends_with("201"));
    let script = format!(
        "-sf --noproxy * http://127.0.0.1:{}/boot.ipxe",
        lab.port + 3
    );
    assert!(succeeds(&mut lab.command("curl", &script)).starts_with("#!ipxe"));
    // These need the admin token and the certificate authority.
    succeeds(&mut lab.baton("cluster backup saved --config c1/baton.toml"));
    succeeds(&mut lab.baton("setup --dir c1 --invite c4=127.0.0.4"));

    if version == THIRD_RELEASE {
        // Its invitations lack the keys, which the others get with a new invitation.
        fails(
            &mut lab.baton("setup --dir c3 --renew"),
            "on a conductor that has it",
        );
        succeeds(&mut lab.baton("setup --dir c1 --keep-backups 7 --invite c3=127.0.0.3"));
        succeeds(&mut lab.baton("setup --dir c3 --join c3.invitation"));
    }
    for options in ["--renew", "--backup"] {
        succeeds(&mut lab.baton(&format!("setup --dir c3 {options}")));
    }
    assert_eq!(lab.read("c3/backup.key"), lab.read("c1/backup.key"));

    // After it has left, a conductor exits with the code at which the unit stops restarting it.
    succeeds(&mut lab.baton("cluster leave --config c2/baton.toml"));
    assert!(second.0.wait().unwrap().success());
    let mut restarted = lab.start("c2", &[]);
    let status = eventually("its end", || restarted.0.try_wait().unwrap());
    assert_eq!(status.code(), Some(78));
    succeeds(&mut lab.baton("setup --dir c2 --join c2.invitation"));
    let _second = lab.run("c2", 2);
    lab.wait_for_three_voters();
}

mod nightly {
    use super::*;

    /// Quicker: `tokens_and_login_files_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn tokens_and_login_files_of_the_fourth_release_keep_their_rights() {
        keep_logins(FOURTH_RELEASE);
    }

    /// Quicker: `tokens_and_login_files_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn tokens_and_login_files_of_the_fifth_release_keep_their_rights() {
        keep_logins(FIFTH_RELEASE);
    }

    /// Quicker: `tokens_and_login_files_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn tokens_and_login_files_of_the_sixth_release_keep_their_rights() {
        keep_logins(SIXTH_RELEASE);
    }

    /// Quicker: `a_site_backup_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_backup_of_the_fourth_release_restores_the_site() {
        restore_site(FOURTH_RELEASE);
    }

    /// Quicker: `a_site_backup_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_backup_of_the_fifth_release_restores_the_site() {
        restore_site(FIFTH_RELEASE);
    }

    /// Quicker: `a_site_backup_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_backup_of_the_sixth_release_restores_the_site() {
        restore_site(SIXTH_RELEASE);
    }

    /// Quicker: `a_site_and_the_invitations_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_and_the_invitations_of_the_third_release_keep_working() {
        upgrade_site(THIRD_RELEASE);
    }

    /// Quicker: `a_site_and_the_invitations_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_and_the_invitations_of_the_fourth_release_keep_working() {
        upgrade_site(FOURTH_RELEASE);
    }

    /// Quicker: `a_site_and_the_invitations_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_and_the_invitations_of_the_fifth_release_keep_working() {
        upgrade_site(FIFTH_RELEASE);
    }

    /// Quicker: `a_site_and_the_invitations_of_the_last_release`.
    #[test]
    #[ignore = "needs history"]
    fn a_site_and_the_invitations_of_the_sixth_release_keep_working() {
        upgrade_site(SIXTH_RELEASE);
    }
}
