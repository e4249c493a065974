//! Takes back commands and logins while they are in use.

use crate::provisioning::image_copies::Site;
use crate::support::{Running, eventually, outcome};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, read_to_string};
use std::process::Stdio;

impl Site {
    fn started_machines(&self) -> usize {
        let journals = self.machines("journal").into_iter();
        journals
            .filter(|journal| !journal["entries"][0].is_null())
            .count()
    }

    /// Starts a release of all machines, one at a time, whose first machine never boots.
    fn begin_release(&self, user: &str) -> Running {
        self.set_fault("all", "no-boot");
        let mut release = self.laptop(user, "release * --yes --at-once 1");
        let release = Running(release.stderr(Stdio::piped()).spawn().unwrap());
        eventually("the first machine", || {
            (self.started_machines() == 1).then_some(())
        });
        release
    }

    /// Waits for a cleaning that can be aborted. Its machine is started before that.
    fn await_clean_wait(&self) {
        eventually("a cleaning that waits", || {
            let nodes = self.json("", "nodes --config c1/baton.toml");
            let waits = |node: &Value| node["provision_state"] == "clean wait";
            nodes.as_array()?.iter().any(waits).then_some(())
        });
    }

    fn assert_ends_with_first_machine(&self, mut release: Running, cause: &str) {
        self.await_clean_wait();
        self.run("abort state=clean-wait --config c1/baton.toml");
        let status = eventually("the end", || release.0.try_wait().unwrap());
        let printed = read_to_string(release.0.stderr.take().unwrap()).unwrap();
        assert!(!status.success() && printed.contains(cause), "{printed}");
        assert_eq!(self.started_machines(), 1);
    }
}

#[test]
#[ignore = "slow"]
fn a_command_is_cancelled_at_another_conductor() {
    let site = Site::start(3, "");
    site.add("max", "member");
    site.add("mia", "member");
    let release = site.begin_release("max");
    let listed = site.json("", "rollout --config c1/baton.toml");
    let one = &listed["operations"][0];
    assert!(one["user"] == "max" && one["conductor"] == "c3", "{listed}");
    let cancel = format!("rollout cancel {}", one["id"].as_str().unwrap());
    site.refuses("mia", &cancel, "role `admin`");
    site.run(&format!("{cancel} --config c1/baton.toml"));
    site.assert_ends_with_first_machine(release, "cancelled by");
}

#[test]
#[ignore = "slow"]
fn a_revocation_ends_commands_and_streams_and_pauses_rollouts() {
    let site = Site::start(1, "");
    site.add("max", "member");
    let mut watch = site.laptop("max", "api /admin/v1/watch");
    let mut watch = Running(watch.stdout(Stdio::piped()).spawn().unwrap());
    let release = site.begin_release("max");
    let mut events = BufReader::new(watch.0.stdout.take().unwrap()).lines();
    assert!(events.next().is_some());
    site.run("user revoke max --yes --config c1/baton.toml");
    site.assert_ends_with_first_machine(release, "revoked");
    eventually("the end of the stream", || watch.0.try_wait().unwrap());

    // The user of `baton setup` is like any other.
    site.add("ann", "admin");
    site.json("first", "login --os-cloud baton");
    assert_eq!(
        site.json("ann", "user list")["file_users"][0]["name"],
        "admin"
    );
    site.json(
        "first",
        &site.deployment("state=manageable --detach --at-once 1"),
    );
    eventually("the rollout", || {
        (site.started_machines() == 2).then_some(())
    });
    site.prints("ann", "user revoke admin --yes", "paused rollout 1");
    site.refuses("first", "api nodes", "revoked");
    site.await_clean_wait();
    site.json("ann", "abort state=clean-wait");
    eventually("the pause", || {
        (site.json("ann", "rollout show 1")["running"] == 0).then_some(())
    });
    assert_eq!(site.started_machines(), 2);
    site.json("ann", "rollout resume 1");
    eventually("the next machine", || {
        (site.started_machines() == 3).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_token_expires() {
    let site = Site::start(1, "");
    site.add("ann", "admin --expires 1d");
    site.add("guest", "reader --expires 10s");
    eventually("the expiry", || {
        outcome(&mut site.laptop("guest", "nodes"))
            .1
            .contains("has expired")
            .then_some(())
    });
    assert_ne!(
        site.json("ann", "user list")["users"][0]["expires_at"],
        Value::Null
    );
}
