//! Tests the operator procedures from the manual on real processes. Covers every command of
//! `baton cluster`.

use crate::support::namespace::Namespace;
use crate::support::rack::{Conductor, Endpoint, TOKEN};
use crate::support::{eventually, rewrite, succeeds};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

fn conductor(root: &Path, n: usize) -> Conductor {
    let host = format!("c{n}");
    let extra = "voter_lost_after_ms = 2000";
    Conductor::new(&host, Endpoint::loopback(), &root.join(&host), extra)
}

fn status(conductor: &Conductor) -> Option<Value> {
    let output = conductor.cluster(&["status", "--json"]);
    serde_json::from_slice(&output.stdout).ok()
}

/// Returns the host names of the members that are up: first the Raft voters, then the learners.
fn roles(conductor: &Conductor) -> Option<(Vec<String>, Vec<String>)> {
    let status = status(conductor)?;
    let members = status["members"].as_array()?;
    let here = members.iter().filter(|member| member["status"] == "up");
    let (learners, voters): (Vec<&Value>, Vec<&Value>) =
        here.partition(|member| member["role"] == "learner");
    let hosts = |members: Vec<&Value>| {
        let mut hosts: Vec<String> = members
            .iter()
            .filter_map(|member| member["host"].as_str().map(str::to_owned))
            .collect();
        hosts.sort();
        hosts
    };
    Some((hosts(voters), hosts(learners)))
}

fn wait_for_voters(conductor: &Conductor, votes: usize, learns: usize) {
    eventually(&format!("{votes} voters and {learns} learners"), || {
        let (voters, learners) = roles(conductor)?;
        (voters.len() == votes && learners.len() == learns).then_some(())
    });
}

#[test]
fn operators_make_grow_mend_save_and_restore_a_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut all: Vec<Conductor> = (1..=6).map(|n| conductor(dir.path(), n)).collect();

    // A conductor with an uninitialised data directory does not start a cluster of its own.
    let log = all[0].start_and_fail();
    assert!(log.contains("baton cluster init"), "{log}");
    let made = all[0].cluster_ok(&["init"]);
    assert!(made.contains("with conductor 1 (c1)"), "{made}");
    assert!(all[0].cluster_error(&["init"]).contains("is not empty"));
    all[0].start();
    let via = all[0].endpoint.peer();
    for n in 2..=6 {
        let printed = all[n - 1].cluster_ok(&["join", "--via", &via]);
        assert!(printed.contains("can join cluster"), "{printed}");
        all[n - 1].start();
        let (votes, learns) = match n {
            2 => (1, 1),
            3 => (3, 0),
            4 => (3, 1),
            5 => (5, 0),
            _ => (5, 1),
        };
        wait_for_voters(&all[0], votes, learns);
    }
    // A conductor is a member before its admin endpoint listens.
    eventually("the last conductor to respond", || status(&all[5]));
    let table = all[5].cluster_ok(&["status"]);
    assert!(
        table.contains("c1 (1)") && table.contains("learner"),
        "{table}"
    );

    // A Raft learner manages nodes like any other member, so all six conductors should get some of
    // the 60 nodes. The chance that some conductor gets none is about 6 × (5/6)^60, or 1 in 10,000.
    for n in 0..60 {
        eventually("a write", || {
            all[n % 6].enroll(&format!("n{n}")).then_some(())
        });
    }
    let owned = eventually("every conductor to own something", || {
        let members = status(&all[5])?["members"].as_array()?.clone();
        let owned = members.iter().map(|one| one["nodes"].as_u64().unwrap_or(0));
        let owned: Vec<u64> = owned.collect();
        (owned.iter().all(|count| *count > 0)).then_some(owned)
    });
    assert_eq!(owned.iter().sum::<u64>(), 60);
    let disk = status(&all[5]).expect("it answers")["disk_bytes"].as_u64();
    assert!(disk > Some(30_000), "{disk:?}");

    // A drained conductor has no nodes until its drain is ended.
    let nodes_of = |host: &str| {
        let members = status(&all[0])?["members"].as_array()?.clone();
        members.iter().find(|one| one["host"] == host)?["nodes"].as_u64()
    };
    all[0].cluster_ok(&["drain", "c6"]);
    eventually("c6 to be empty", || (nodes_of("c6")? == 0).then_some(()));
    all[0].cluster_ok(&["undrain", "c6"]);
    eventually("c6 to have nodes again", || {
        (nodes_of("c6")? > 0).then_some(())
    });

    // Any member can request a transfer of leadership.
    let moved = all[4].cluster_ok(&["transfer-leader", "c3"]);
    assert!(moved.contains("is the leader now"), "{moved}");
    let leads = |host: &str| {
        let status = status(&all[5])?;
        let members = status["members"].as_array()?.clone();
        members
            .iter()
            .any(|one| one["host"] == host && one["leader"] == true)
            .then_some(())
    };
    eventually("c3 to lead", || leads("c3"));
    let learner = roles(&all[0]).expect("it answers").1[0].clone();
    let refused = all[0].cluster_error(&["transfer-leader", &learner]);
    assert!(refused.contains("has no vote"), "{refused}");
    assert!(
        all[0]
            .cluster_error(&["transfer-leader", "c9"])
            .contains("c9")
    );

    // A voter leaves the cluster. The learner is promoted to voter in its place. The data directory
    // of the conductor that left is renamed, and that conductor is allowed to join again as a new
    // member.
    let leaver = roles(&all[0])
        .expect("it answers")
        .0
        .iter()
        .position(|host| host != "c1" && host != "c3");
    let leaver = roles(&all[0]).expect("it answers").0[leaver.expect("five vote")].clone();
    let number = all
        .iter()
        .position(|one| one.host == leaver)
        .expect("known");
    all[number].cluster_ok(&["leave"]);
    let mut child = all[number].child.take().expect("it ran");
    let ended = eventually("its end", || child.0.try_wait().expect("a child"));
    assert!(ended.success(), "{}", all[number].log());
    wait_for_voters(&all[0], 5, 0);
    let log = all[number].start_and_fail();
    assert!(log.contains("not a member of a cluster"), "{log}");

    // A dead conductor is removed; a live one is not removed without force.
    let alive = all[0].cluster_error(&["remove", "c3"]);
    assert!(alive.contains("is running"), "{alive}");
    let dead = (1..6)
        .find(|n| *n != number && *n != 2)
        .expect("one of six");
    all[dead].kill();
    let host = all[dead].host.clone();
    eventually("the dead one to be removed", || {
        all[0]
            .cluster(&["remove", &host])
            .status
            .success()
            .then_some(())
    });
    let gone = eventually("a cluster of four", || {
        let members = status(&all[0])?["members"].as_array()?.clone();
        let known = members.iter().any(|one| one["host"] == host.as_str());
        (!known).then_some(members.len())
    });
    assert_eq!(gone, 4);

    // The removed conductor restarts with its old disk, and reports that it was removed.
    let log = all[dead].start_and_fail();
    assert!(log.contains("was removed from the cluster"), "{log}");

    // A backup can be taken from any member of the running cluster. Restoring it creates a separate
    // cluster.
    let file = dir.path().join("backup");
    let path = file.display().to_string();
    let saved = all[0].cluster_ok(&["backup", &path]);
    assert!(saved.contains(" bytes to "), "{saved}");
    assert_private(&file);
    assert_private(&all[0].data());
    assert!(
        all[0]
            .cluster_error(&["backup", &path])
            .contains("already exists")
    );
    let occupied = all[0].cluster_error(&["restore", &path]);
    assert!(occupied.contains("in use by another process"), "{occupied}");
    for conductor in &mut all {
        if conductor.child.is_some() {
            conductor.kill();
        }
    }
    let mut new = conductor(dir.path(), 9);
    let printed = new.cluster_ok(&["restore", &path]);
    assert!(printed.contains("with 60 nodes"), "{printed}");
    assert!(
        new.cluster_error(&["restore", &path])
            .contains("is not empty")
    );
    new.start();
    eventually("the restored conductor to have and own all", || {
        let members = new.admin("/admin/v1/members")?;
        let owns = members["members"][0]["nodes"] == 60;
        (new.nodes()?.len() == 60 && owns).then_some(())
    });
    assert!(new.enroll("after"));
    new.stop();
}

#[test]
fn a_start_tells_what_a_check_of_the_configuration_would() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = conductor(dir.path(), 1);
    let text = std::fs::read_to_string(one.config()).expect("readable");
    let text = format!("{text}[redfish]\nboot_mode_config_timeout = 1\n");
    std::fs::write(one.config(), text).expect("writable");
    let log = one.start_and_fail();
    assert!(
        log.contains("`redfish.boot_mode_config_timeout` is accepted but has no effect"),
        "{log}"
    );
}

#[test]
fn a_bulk_action_has_a_line_in_the_audit_log_for_each_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = conductor(dir.path(), 1);
    let log = dir.path().join("audit.log");
    let text = std::fs::read_to_string(one.config()).expect("readable");
    let text = format!("{text}audit_file = \"{}\"\n", log.display());
    std::fs::write(one.config(), text).expect("writable");
    one.cluster_ok(&["init"]);
    one.start();
    for name in ["n1", "n2"] {
        eventually("the node", || one.enroll(name).then_some(()));
    }
    // Without a terminal the command needs no confirmation, as scripts expect.
    let output = std::process::Command::new(crate::support::BATON)
        .args(["power", "on", "n[1-2]", "--config"])
        .arg(one.config())
        .output()
        .expect("baton runs");
    assert!(output.status.success(), "{output:?}");
    let lines = std::fs::read_to_string(log).expect("a log");
    assert_eq!(lines.matches("/admin/v1/bulk/on").count(), 1, "{lines}");
    assert_eq!(lines.matches("/states/power").count(), 2, "{lines}");
    one.stop();
}

#[test]
#[ignore = "needs programs"]
fn an_api_with_tls_1_3_only_logs_who_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = conductor(dir.path(), 1);
    let path = |name: &str| dir.path().join(name).display().to_string();
    one.cluster_ok(&["init"]);
    let mut certs = std::process::Command::new(crate::support::BATON);
    certs.args(["cluster", "certs", "c1", "--out", &path("certs")]);
    assert!(certs.status().expect("baton runs").success());
    std::fs::write(
        path("users"),
        "me:$2b$04$p8Lv1mQ7IpaejVgD7OsuZ.Up4z.0OvsrQ41IV7Tz3CKkgbLoorwDi",
    )
    .expect("writable");
    let (chain, key, log) = (
        path("certs/c1.pem"),
        path("certs/c1.key"),
        path("audit.log"),
    );
    let api = format!(
        "[api]\ncert_file = {chain:?}\nkey_file = {key:?}\nserver_tls_minimum_version = \"1.3\"\n"
    );
    let users = format!(
        "[DEFAULT]\nauth_strategy = \"http_basic\"\nhttp_basic_auth_user_file = {:?}\n",
        path("users")
    );
    let text = std::fs::read_to_string(one.config()).expect("readable");
    let text = text.replace("[api]\n", &api).replace("[DEFAULT]\n", &users);
    std::fs::write(
        one.config(),
        format!("{text}audit_file = {log:?}\naudit_reads = true\n"),
    )
    .expect("writable");
    one.start();
    let url = format!("https://{}:{}/v1/nodes", one.endpoint.ip, one.endpoint.port);
    let reads = |version: &str| {
        let mut curl = std::process::Command::new("curl");
        curl.args([
            "-fsk",
            "--noproxy",
            "*",
            "-ume:sesame",
            "--tls-max",
            version,
            &url,
        ]);
        curl.output().expect("curl runs").status.success()
    };
    eventually("the API", || reads("1.3").then_some(()));
    assert!(!reads("1.2"));
    let lines = std::fs::read_to_string(log).expect("a log");
    let last: Value = serde_json::from_str(lines.lines().last().expect("a line")).expect("JSON");
    assert_eq!(
        [&last["method"], &last["path"], &last["user"]],
        ["GET", "/v1/nodes", "me"]
    );
    one.stop();
}

/// Asserts that only the file's owner has access to `path`. If `path` is a directory, the same must
/// hold for everything below it.
fn assert_private(path: &Path) {
    let metadata = std::fs::metadata(path).expect("it is there");
    let mode = metadata.permissions().mode();
    assert_eq!(mode & 0o077, 0, "{} has mode {mode:o}", path.display());
    if metadata.is_dir() {
        for entry in std::fs::read_dir(path).expect("a directory") {
            assert_private(&entry.expect("an entry").path());
        }
    }
}

/// Two of three conductors are lost with their disks. A backup is taken from the third with
/// `--stale`, which needs no Raft majority, and is restored as a new cluster.
#[test]
#[ignore = "slow"]
fn a_lost_majority_is_replaced_by_what_the_last_one_knows() {
    let dir = tempfile::tempdir().expect("a directory");
    let places: Vec<Endpoint> = (0..3).map(|_| Endpoint::loopback()).collect();
    let mut rack = crate::support::rack::Rack::configure(dir.path(), &places, None);
    rack.start_all();
    rack.write(1);
    rack.write(2);
    rack.settle();
    rack.at_mut(1).kill();
    rack.at_mut(2).kill();
    let last = rack.at(3);
    let path = dir.path().join("backup").display().to_string();
    let refused = eventually("the last one to notice that it is alone", || {
        let output = last.cluster(&["backup", &path]);
        (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
    });
    assert!(refused.contains("--stale"), "{refused}");
    last.cluster_ok(&["backup", "--stale", &path]);
    eventually("the status to say that nobody leads", || {
        let table = last.cluster_ok(&["status"]);
        table.contains("leader    none").then_some(())
    });
    rack.at_mut(3).kill();
    let last = rack.at_mut(3);
    std::fs::rename(last.data(), last.dir.join("old")).expect("moved");
    last.configure("");
    let printed = last.cluster_ok(&["restore", &path]);
    assert!(printed.contains("with 2 nodes"), "{printed}");
    last.start();
    eventually("the new cluster to have all", || {
        (last.nodes()?.len() == 2 && last.enroll("after")).then_some(())
    });
    last.stop();
}

#[test]
fn with_passwords_a_change_needs_the_token_in_the_data_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = conductor(dir.path(), 1);
    let users = dir.path().join("users");
    let user = "me:$2b$04$p8Lv1mQ7IpaejVgD7OsuZ.Up4z.0OvsrQ41IV7Tz3CKkgbLoorwDi";
    std::fs::write(&users, user).expect("writable");
    let passwords = format!(
        "[DEFAULT]\nauth_strategy = \"http_basic\"\nhttp_basic_auth_user_file = {users:?}\n"
    );
    rewrite(&one.config(), "[DEFAULT]\n", &passwords);
    // The retired option is still accepted, and opens nothing.
    let token = format!("token = \"{TOKEN}\"");
    rewrite(&one.config(), &token, "require_login = false");
    one.cluster_ok(&["init"]);
    one.start();
    eventually("a change", || {
        let output = one.cluster(&["undrain", "c1"]);
        output.status.success().then_some(())
    });
    let own = one.endpoint.admin();
    one.cluster_ok(&["undrain", "c1", "--admin", &own]);
    let by_name = own.replace("127.0.0.1", "localhost");
    one.cluster_ok(&["undrain", "c1", "--admin", &by_name]);
    // A list can lead to another conductor, which must not get the token.
    let other = format!("{own},127.0.0.2:1");
    one.cluster_ok(&["status", "--admin", &other]);
    let refused = one.cluster_error(&["undrain", "c1", "--admin", &other]);
    assert!(refused.contains("baton login"), "{refused}");
    one.stop();
}

#[test]
fn the_admin_endpoint_speaks_tls_to_those_who_know_its_authority() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = conductor(dir.path(), 1);
    let certs = dir.path().join("certs");
    let out = certs.display().to_string();
    let made = std::process::Command::new(crate::support::BATON)
        .args(["cluster", "certs", "c1", "--out", &out])
        .output()
        .expect("baton runs");
    assert!(made.status.success(), "{made:?}");
    let config = std::fs::read_to_string(one.config()).expect("there");
    let options = format!(
        "cert_file = \"{out}/c1.pem\"\nkey_file = \"{out}/c1.key\"\nca_file = \"{out}/ca.pem\""
    );
    let config = config.replace("allow_plain_http = true", &options);
    std::fs::write(one.config(), config).expect("written");
    one.cluster_ok(&["init"]);
    one.start();
    let shown = eventually("it to answer over TLS", || {
        status(&one).filter(|status| status["leader"].is_number())
    });
    assert_eq!(shown["members"][0]["host"], "c1");
    assert_eq!(
        one.admin("/admin/v1/cluster"),
        None,
        "plain HTTP was answered"
    );
    // An address that the certificate does not cover is rejected.
    let address = one.endpoint.admin();
    let refused = one.cluster_error(&["status", "--admin", &address]);
    assert!(refused.contains("certificate"), "{refused}");
    one.stop();
}

#[test]
fn an_https_address_never_gets_the_token_in_plain_text() {
    use std::io::Read as _;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let url = format!("https://{}", listener.local_addr().expect("bound"));
    let mut status = std::process::Command::new(crate::support::BATON);
    status
        .args(["status", "--admin", &url])
        .env("BATON__ADMIN__TOKEN", "open-sesame");
    let _status = crate::support::Running(status.spawn().expect("baton runs"));
    let (mut stream, _) = eventually("a connection", || listener.accept().ok());
    let mut first = [0; 2];
    stream.read_exact(&mut first).expect("a request");
    assert_eq!(first, [22, 3], "a TLS handshake record");
}

/// The conductor has no TLS, so a command that succeeds has sent the token in clear text.
#[test]
#[ignore = "needs root"]
fn another_host_gets_the_token_in_plain_text_only_on_request() {
    let (server, client) = (Arc::new(Namespace::new()), Namespace::new());
    let link = format!(
        "link add near type veth peer name far netns {}",
        client.id()
    );
    server.ip(&[
        &link,
        "address add 192.0.2.3/24 dev near",
        "link set near up",
    ]);
    client.ip(&["address add 192.0.2.2/24 dev far", "link set far up"]);
    // The conductor has a secondary address, and the client can bind any, as with keepalived.
    server.ip(&["address add 192.0.2.1/24 dev near"]);
    let nonlocal = "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind";
    succeeds(client.command("sh").args(["-c", nonlocal]));
    let endpoint = Endpoint {
        ip: [192, 0, 2, 1].into(),
        port: 6385,
        namespace: Some(server),
    };
    let dir = tempfile::tempdir().expect("a directory");
    let mut one = Conductor::new("c1", endpoint, dir.path(), "");
    // Without certificates, conductors reach each other only on loopback.
    rewrite(&one.config(), "192.0.2.1:6387", "127.0.0.1:6387");
    one.cluster_ok(&["init"]);
    one.start();
    eventually("the status on the conductor's own host", || status(&one));

    let from_afar = |arguments: &[&str]| {
        let mut baton = client.command(crate::support::BATON);
        baton.args(["cluster", "status", "--config"]);
        let output = baton.arg(one.config()).args(arguments).output();
        output.expect("baton runs")
    };
    for arguments in [
        &[][..],
        &["--admin", "192.0.2.1:6386"],
        &["--admin", "192.0.2.1:1,192.0.2.1:6386"],
    ] {
        let output = from_afar(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{arguments:?}");
        assert!(error.contains("--admin http://HOST:PORT"), "{error}");
    }
    let output = from_afar(&["--admin", "http://192.0.2.1:6386"]);
    assert!(output.status.success(), "{output:?}");
    one.stop();
}
