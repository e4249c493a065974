//! Finds and mends faults from a laptop whose first conductor is down.

use crate::provisioning::image_copies::Site;
use crate::support::{BATON, eventually, exchange, outcome, succeeds};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::{Duration, Instant};

const LOGIN: &str = "ann/baton/login.json";

/// Returns a site at whose first conductor `ann` had logged in, and the names of its nodes.
fn site_without_first_conductor() -> (Site, [String; 6]) {
    let mut site = Site::start(3, "");
    site.add("ann", "admin");
    eventually("the URLs of all conductors", || {
        site.json(
            "ann",
            &format!(
                "login 127.0.0.1:{} --ca-file c1/ca.pem --token-file token",
                site.port
            ),
        );
        let login = fs::read_to_string(site.path(LOGIN)).unwrap();
        (login.contains("127.0.0.2") && login.contains("127.0.0.3")).then_some(())
    });
    site.conductors.remove(0);
    let nodes = eventually("the takeover", || {
        let nodes = site.json("ann", "nodes");
        nodes
            .as_array()?
            .iter()
            .all(|one| one["conductor"] == "c2" || one["conductor"] == "c3")
            .then_some(nodes)
    });
    (
        site,
        std::array::from_fn(|at| nodes[at]["name"].as_str().unwrap().to_owned()),
    )
}

impl Site {
    /// Waits until `baton status` names this cause, with a selector for exactly these nodes. A boot
    /// is overdue after five minutes.
    #[expect(clippy::disallowed_methods, reason = "waits in real time")]
    fn finds(&self, cause: &str, nodes: &[&str]) {
        let deadline = Instant::now() + Duration::from_secs(400);
        loop {
            let problems = self.json("ann", "status")["attention"].take();
            let is_it = |one: &&Value| {
                one["what"].to_string().contains(cause) && one["names"] == json!(nodes)
            };
            if let Some(found) = problems.as_array().unwrap().iter().find(is_it) {
                let taken = self.json(
                    "ann",
                    &format!("nodes {}", found["select"].as_str().unwrap()),
                );
                return assert!(
                    taken
                        .as_array()
                        .unwrap()
                        .iter()
                        .map(|one| &one["name"])
                        .eq(nodes),
                    "{taken}"
                );
            }
            assert!(Instant::now() < deadline, "{cause}: {problems:#}");
            std::thread::sleep(Duration::from_secs(2));
        }
    }

    fn provision(&self, node: &str, target: &str) {
        self.prints(
            "ann",
            &format!("api -X put nodes/{node}/states/provision -f target={target}"),
            "",
        );
    }
}

#[test]
#[ignore = "slow"]
fn all_clients_fail_over_even_to_a_conductor_without_a_majority() {
    let (mut site, [node, ..]) = site_without_first_conductor();
    for action in ["on", "off"] {
        let mut fence = Command::new(BATON);
        fence.arg0("fence_baton").args(["-n", &node, "-o", action]);
        succeeds(fence.arg("--login-file").arg(site.path(LOGIN)));
        assert_eq!(site.first_machine()["power"], action);
    }
    let both = format!("--admin 127.0.0.1:{0},127.0.0.2:{0}", site.port + 1);
    site.prints("", &format!("nodes {both}"), &node);
    site.refuses("", &format!("cluster leave {both}"), "one conductor");

    site.json("ann", &format!("maintenance off {node}"));
    site.json("ann", &format!("power on {node}"));
    site.conductors.remove(0);
    let stop = format!("power off {node} --emergency --without-majority --yes");
    eventually("the stop", || {
        outcome(&mut site.laptop("ann", &stop)).0.then_some(())
    });
    assert_eq!(site.first_machine()["power"], "off");

    site.conductors.clear();
    site.refuses("ann", "support-bundle bundle", "could collect nothing");
    assert!(!site.path("bundle").exists());
}

#[test]
#[ignore = "slow"]
fn a_bundle_explains_a_failed_deployment_without_secrets() {
    let (site, [node, running, ..]) = site_without_first_conductor();
    fs::write(site.path("data"), "#cloud-config\nusers: [{name: s3cret}]").unwrap();
    site.json("ann", &format!("edit {node} --set extra/api_token=s3cret"));
    site.prints(
        "ann",
        &site.deployment(&format!("{node} --user-data data")),
        "lacks `default`",
    );
    // The agent fails in this step, which cannot read such a config drive.
    let steps =
        json!([{"interface": "deploy", "step": "install_coreos", "priority": 90, "args": {}}]);
    site.provision(
        &node,
        &format!(
            "rebuild -f deploy_steps:={steps} -f configdrive=http://127.0.0.1:{}/?s3cret",
            site.port + 4
        ),
    );
    site.finds("deploy failed", &[&node]);
    site.json("ann", "support-bundle bundle");
    let text = fs::read_to_string(site.path("bundle")).unwrap();
    assert!(!text.contains("s3cret") && !text.contains(r#"_password": "password"#));
    let found = text.parse::<Value>().unwrap()["nodes"][&node].take();
    for (part, wanted) in [
        ("record", "install_coreos"),
        ("history", "ann requested"),
        ("logs", "provision state changed"),
        ("logs", "ipa-agent-token=******"),
    ] {
        assert!(
            found[part].to_string().contains(wanted),
            "{wanted}: {:#}",
            found[part]
        );
    }

    site.json("ann", &format!("adopt {running}"));
    site.prints("ann", &format!("nodes {running}"), "active");
    assert_eq!(site.machines("journal")[1]["entries"], json!([]));
}

mod nightly {
    use super::*;

    /// Quicker: `a_bundle_explains_a_failed_deployment`.
    #[test]
    #[ignore = "slow"]
    fn each_fault_takes_one_command_to_its_cause_and_one_to_the_way_out() {
        let (mut site, [no_boot, rescued, cut_off, locked, silent, changed]) =
            site_without_first_conductor();
        // An agent that boots from a virtual CD calls an address where nothing listens.
        site.conductors.clear();
        let url = format!("http://127.0.0.9:{}", site.port);
        let variables = [("BATON__DEPLOY__EXTERNAL_CALLBACK_URL", url.as_str())];
        site.conductors
            .extend(["c2", "c3"].map(|name| site.lab.start(name, &variables)));
        eventually("the restart", || {
            outcome(&mut site.laptop("ann", "power off * --yes"))
                .0
                .then_some(())
        });
        let prints = |line: String, wanted| site.prints("ann", &line, wanted);

        let wrong = site.deployment(&format!("{rescued} --checksum {}", "0".repeat(64)));
        site.refuses("ann", &wrong, "checksum");
        site.refuses(
            "ann",
            &format!("edit {rescued} --set conductor_group=none"),
            "conductor",
        );

        // The installed system configures a card that the machine lacks.
        let network = json!({
            "links": [{"id": "a", "type": "phy", "ethernet_mac_address": "00:00:5e:00:53:01"}],
            "networks": [{"id": "n", "network_id": "n", "type": "ipv4_dhcp", "link": "a"}], "services": [],
        });
        prints(format!("edit {rescued} --set network_data:={network}"), "");
        prints(site.deployment(&rescued), "");
        prints(format!("node {rescued}"), "has not reported a start");
        prints(format!("edit {rescued} --unset network_data"), "");
        prints(
            site.deployment(&format!("{rescued} --overwrite --wait")),
            "1 of 1",
        );

        site.set_fault("0,1,3", "no-boot");
        prints(
            format!("edit {cut_off} --set boot_interface=redfish-virtual-media"),
            "",
        );
        site.provision(&rescued, "rescue -f rescue_password=s3cret");
        for node in [&no_boot, &cut_off, &locked] {
            site.provision(node, "provide");
        }
        site.set_fault("4", "silent");
        let login = r#"{"username": "admin", "password": "changed"}"#;
        exchange(site.port + 4, "PUT", "/v1/machines/5/credentials", login).unwrap();
        exchange(site.port + 4, "DELETE", "/v1/machines/5/sessions", "");

        prints(format!("node {locked}"), "operation");
        prints(
            format!("lock break {locked} --reason drill"),
            "no longer locked",
        );
        site.finds("unresponsive", &[&silent]);
        exchange(site.port + 4, "DELETE", "/v1/machines/4/faults", "");
        site.finds("login", &[&changed]);
        fs::write(
            site.path("new.csv"),
            format!("Name,Password\n{changed},changed\n"),
        )
        .unwrap();
        prints("password set new.csv".into(), "1 of 1");
        for (node, cause, end) in [
            (&no_boot, "clean wait", "clean failed"),
            (&rescued, "rescue wait", "rescue failed"),
            (&cut_off, "has not called", "clean failed"),
        ] {
            site.finds(cause, &[node]);
            prints(format!("abort {node}"), end);
        }
        prints(format!("power on {silent} {changed} --yes"), "2 of 2");
    }
}
