//! Tests that the files which a released version has written for a site keep working: the
//! configuration, invitations, backups, tokens and logins.

use super::{Lab, fails, succeeds};
use crate::support::{BATON, eventually};
use crate::upgrades::released::versions;
use crate::upgrades::rolling::last_release;
use std::fs;
use std::process::Command;

const NODE: &str = r#"--json {"driver":"ipmi","name":"n1"}"#;

/// The API port in the files of `tests/released/site.sh`.
const STORED_PORT: u16 = 17_485;

impl Lab {
    fn of_last_release() -> Self {
        Self {
            program: last_release().display().to_string(),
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
        let token = succeeds(&mut self.baton(&line));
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
    let mut lab = Lab::of_last_release();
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
#[ignore = "needs programs"]
fn the_site_backup_and_the_login_files_of_each_release_restore_the_site() {
    let archives = versions().into_iter().map(|one| one.join("site.tar.gz"));
    let archives = Vec::from_iter(archives.filter(|archive| archive.exists()));
    // Releases before 0.4.0 have neither.
    assert_eq!(archives.len(), versions().len() - 3);
    for archive in archives {
        let lab = Lab {
            port: STORED_PORT,
            ..Lab::empty(tempfile::tempdir().unwrap())
        };
        succeeds(lab.command("tar", "-xzf").arg(archive));
        succeeds(&mut lab.setup("c1 --restore site.backup --key backup.key"));
        // The stored certificate expires after five years.
        succeeds(&mut lab.setup("c1 --renew"));
        let _restored = lab.run("c1", 1);
        assert_eq!(lab.read("c1/images/agent.initramfs"), "a ramdisk\n");
        for user in ["admin", "admin-with-token"] {
            let users = succeeds(&mut lab.laptop(user, "user list"));
            assert!(users.contains("reader-with-token"), "{users}");
        }
        let reader = |line| lab.laptop("reader-with-token", line);
        assert!(succeeds(&mut reader("nodes")).contains("n1"));
        fails(&mut reader("user list"), "administrators");
        // An invitation needs the key of the certificate authority.
        let _second = lab.add("c1", 2);
        assert!(lab.has_node("c2", 2, &lab.password("c1")));
    }
}

#[test]
#[ignore = "needs history"]
fn a_site_and_the_invitations_of_the_last_release_keep_working() {
    let mut lab = Lab::of_last_release();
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
