//! Runs each recipe of the manual as it is written, on one site, and looks at the machines.

mod running_service;

use super::{CONFIG, Example, Rehearsal, page};
use crate::support::{BATON, get};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

struct Site {
    rehearsal: Rehearsal,
    /// The `export` commands so far.
    exports: String,
    token: String,
}

impl Site {
    /// Makes `baton` a command for this site, also in scripts.
    fn new(rehearsal: Rehearsal) -> Self {
        let site = Self {
            rehearsal,
            exports: String::new(),
            token: String::new(),
        };
        site.write_program("bin/baton", &format!(r#"exec '{BATON}' "$@" {CONFIG}"#));
        site
    }

    fn write_program(&self, name: &str, script: &str) {
        let path = self.rehearsal.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Runs a line with the values of this site in place of those of the manual.
    fn run(&self, line: &str) -> (bool, String) {
        let (port, control) = (self.rehearsal.port, self.rehearsal.control());
        let line = format!("{}{line}", self.exports)
            .replace(
                "https://images.example",
                &format!("http://127.0.0.1:{control}/images"),
            )
            .replace("192.0.2.1:6385", &format!("127.0.0.1:{port}"))
            .replace("=ca.pem", "=site/ca.pem")
            .replace("TOKEN", &self.token);
        assert!(
            !line.contains(".example") && !line.contains("192.0.2."),
            "{line}"
        );
        self.rehearsal.run(&format!("PATH=$PWD/bin:$PATH; {line}"))
    }

    #[track_caller]
    fn prints(&self, line: &str, succeeds: bool, text: &str) {
        let (has_succeeded, printed) = self.run(line);
        assert!(
            has_succeeded == succeeds && printed.contains(text),
            "`{line}`: {printed}"
        );
    }

    fn follow(&mut self, examples: &[Example]) {
        for example in examples {
            if example.command.starts_with("export ") {
                // A command in it runs only once.
                let (_, printed) = self.run(&format!("{} && export -p > exports", example.command));
                assert!(!printed.contains("error"), "{printed}");
                ". ./exports; ".clone_into(&mut self.exports);
                continue;
            }
            let (has_succeeded, printed) = self.run(&example.command);
            assert!(
                has_succeeded && example.matches(&printed),
                "`{}`",
                example.command
            );
            if let Some(token) = printed.lines().find(|line| line.starts_with("baton_")) {
                token.trim().clone_into(&mut self.token);
            }
        }
    }

    /// Returns the device and the number of images that a machine has got.
    fn disk(&self, number: usize) -> Value {
        let disk = self.rehearsal.machine(number, "/disk");
        json!([disk["device"], disk["writes"]])
    }

    fn erasures(&self) -> usize {
        let journal = |number| self.rehearsal.machine(number, "/activity").to_string();
        (0..2)
            .map(|number| journal(number).matches("erase_devices").count())
            .sum()
    }

    fn write_list(&self, file: &str, bmcs: [&str; 2], password: &str) {
        let [first, second] = bmcs;
        let list = format!(
            "name,bmc,username,password,rack\nr1-07,{first},admin,{password},r1\nr1-08,{second},admin,{password},r1\n"
        );
        fs::write(self.rehearsal.dir.path().join(file), list).unwrap();
    }

    /// Returns the status of a request with the token of the project's user.
    fn status(&self, port: u16, method: &str, path: &str, body: &str) -> String {
        let scheme = if port == self.rehearsal.port {
            "https"
        } else {
            "http"
        };
        let mut curl = Command::new("curl");
        curl.args([
            "-s",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            "--cacert",
            "site/ca.pem",
            "-X",
            method,
            "-d",
            body,
        ])
        .args([
            "-H",
            "content-type: application/json",
            "-H",
            "x-openstack-ironic-api-version: latest",
        ])
        .args([
            "--oauth2-bearer",
            &self.token,
            &format!("{scheme}://127.0.0.1:{port}{path}"),
        ]);
        String::from_utf8(
            curl.current_dir(self.rehearsal.dir.path())
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap()
    }
}

fn recipe(title: &str) -> Vec<Example> {
    let page = page("how-to/recipes.md");
    let section = page.split("\n## ").find(|one| one.starts_with(title));
    Example::all(section.expect("the recipe"))
}

/// Returns a second address of a BMC, which responds until `is_closed` is set.
fn forward(bmc: String, is_closed: &'static AtomicBool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&bmc) else {
                return;
            };
            let reverse = (server.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, server), reverse] {
                std::thread::spawn(move || {
                    let mut buffer = [0; 16384];
                    while let Ok(count @ 1..) = from.read(&mut buffer)
                        && !is_closed.load(Relaxed)
                        && to.write_all(&buffer[..count]).is_ok()
                    {}
                    drop(to.shutdown(Shutdown::Both));
                });
            }
        }
    });
    address
}

#[test]
#[ignore = "needs programs"]
fn each_recipe_works_as_it_is_written() {
    let rehearsal =
        Rehearsal::enroll("--ipmi 0 --redfish 2 --personality idrac --step-ms 50 --power-ms 50");
    let machines = get(rehearsal.control(), "/v1/machines").unwrap();
    let bmcs = [0, 1].map(|at| {
        machines["machines"][at]["redfish"]
            .as_str()
            .unwrap()
            .replace("https://", "")
    });
    let mut site = Site::new(rehearsal);
    site.write_list("machines.csv", [&bmcs[0], &bmcs[1]], "password");
    let deploy = |select: &str, options: &str| {
        format!(
            "baton deploy {select} --image https://images.example/old.raw --ssh-key ~/.ssh/id_ed25519.pub {options}"
        )
    };
    // The system is not on the disk that the agent would choose by itself.
    site.prints("baton edit sim-00000 --name r1-07 --set properties/root_device:='{\"name\": \"/dev/sdc\"}'", true, "");
    site.prints("baton edit sim-00001 --name r1-08", true, "");

    let delivery = recipe("Accept a delivery");
    let (inspection, comparison) = delivery.split_at(1);
    site.follow(inspection);
    // Nobody has inspected the third machine of the delivery.
    site.prints("baton api nodes -f name=r1-09 -f driver=redfish", true, "");
    site.prints("baton rack set r1 r1-09", true, "");
    site.follow(comparison);
    let (_, accepted) = site.run("baton nodes traits=CUSTOM_ACCEPTED");
    let is_accepted = ["r1-07", "r1-08", "r1-09"].map(|name| accepted.contains(name));
    assert_eq!(is_accepted, [true, true, false]);
    site.prints("baton remove r1-09", true, "");

    site.prints(&deploy("rack=r1", ""), true, "2 of 2");
    site.prints("baton edit r1-07 --unset properties/root_device", true, "");
    let erasures = site.erasures();
    assert!(erasures > 0);

    site.follow(&recipe("Replace a part"));
    site.follow(&recipe("Reinstall and keep the data"));
    assert_eq!(site.disk(0), json!(["/dev/sdc", 2]));

    // As after an interruption between the edit and the rebuild.
    site.prints(
        "baton edit r1-08 --set instance_info/image_source=https://images.example/debian-13.2.raw",
        true,
        "",
    );
    let rollout = recipe("Roll out an image");
    site.follow(&rollout);
    site.prints(&rollout[0].command, true, "leaves out all 2 machines");
    assert_eq!(
        [site.disk(0), site.disk(1)],
        [json!(["/dev/sdc", 3]), json!(["/dev/sda", 2])]
    );
    assert_eq!(site.erasures(), erasures);

    static NEVER: AtomicBool = AtomicBool::new(false);
    static HAS_MOVED: AtomicBool = AtomicBool::new(false);
    let moved = bmcs.clone().map(|bmc| forward(bmc, &NEVER));
    site.write_list("moved.csv", [&moved[0], &moved[1]], "");
    site.prints(
        "baton enroll moved.csv --yes",
        false,
        "give the row its password",
    );
    site.write_list("moved.csv", [&moved[1], &moved[0]], "password");
    site.prints("baton enroll moved.csv --yes", false, "");
    site.prints("baton nodes r1-07 --columns bmc", true, &bmcs[0]);
    site.write_list("moved.csv", [&moved[0], &moved[1]], "password");
    site.prints("baton enroll moved.csv --yes", false, "still responds");
    // The addresses of the simulator cannot go away, but these can.
    let former = bmcs.clone().map(|bmc| forward(bmc, &HAS_MOVED));
    for (name, bmc) in ["r1-07", "r1-08"].into_iter().zip(&former) {
        let password = "--set driver_info/redfish_password=password";
        site.prints(
            &format!(
                "baton edit {name} --set driver_info/redfish_address=https://{bmc} {password}"
            ),
            true,
            "",
        );
    }
    site.write_list("former.csv", [&former[0], &former[1]], "password");
    site.prints("baton enroll former.csv --yes --check-hardware", true, "");
    HAS_MOVED.store(true, Relaxed);
    site.follow(&recipe("Move a rack"));
    site.prints("baton nodes r1-07 --columns bmc", true, &moved[0]);
    site.prints("baton api nodes/r1-07", true, "redfish_system_uuid");

    let lending = recipe("Lend machines");
    let (lend, take_back) = lending.split_at(lending.len() - 2);
    site.follow(lend);
    site.prints(
        "baton nodes lessee=physics --format csv --columns lessee,disks",
        true,
        "physics,",
    );
    site.prints(
        "baton nodes r1-08 --format csv --columns name,memory-mb | grep -E '^r1-08,[0-9]+'",
        true,
        "",
    );
    site.prints(
        "baton nodes r1-08 --format ansible",
        true,
        r#""serial": "DATA"#,
    );
    let (_, printed) = site.run("baton user add pat --role admin --replace 2>&1");
    assert!(printed.contains("agent_networks"));
    printed
        .lines()
        .last()
        .unwrap()
        .trim()
        .clone_into(&mut site.token);
    let (api, on) = (site.rehearsal.port, r#"{"target": "power on"}"#);
    for (port, method, path, body, status) in [
        (api, "PUT", "/v1/nodes/r1-08/states/power", on, "202"),
        (api, "PUT", "/v1/nodes/r1-07/states/power", on, "404"),
        (api, "DELETE", "/v1/nodes/r1-08", "", "403"),
        (api, "GET", "/admin/v1/fleet", "", "403"),
        (api + 1, "GET", "/admin/v1/whoami", "", "403"),
        (
            api + 1,
            "POST",
            "/admin/v1/bulk/off",
            r#"{"select": "*"}"#,
            "403",
        ),
    ] {
        assert_eq!(
            site.status(port, method, path, body),
            status,
            "{method} {path}"
        );
    }
    site.follow(take_back);
    assert_eq!(site.status(api, "GET", "/v1/nodes/r1-08", ""), "401");

    site.prints(
        "baton edit rack=r1 --set resource_class=baremetal",
        true,
        "",
    );
    let sharing = recipe("Share a pool");
    let (job, release) = sharing.split_at(sharing.len() - 1);
    site.follow(job);
    site.prints(&deploy("claim=job-1", "--overwrite"), true, "1 of 1");
    site.prints("baton api allocations/job-1", true, "active");
    site.follow(release);
    site.prints("baton api allocations/job-1", false, "");

    site.follow(&recipe("Retire a rack"));
    for number in 0..2 {
        assert_eq!(site.rehearsal.machine(number, "")["power"], "off");
    }
    let record = fs::read_to_string(site.rehearsal.dir.path().join("erasures.json")).unwrap();
    let record: Value = serde_json::from_str(&record).unwrap();
    assert_eq!(record["erasures"].as_array().unwrap().len(), 2, "{record}");
    assert_eq!(
        [0, 1].map(|number| site.rehearsal.machine(number, "/disk")["config_drive"].is_null()),
        [true, true]
    );
}

#[test]
#[ignore = "needs programs"]
fn only_a_checksum_that_is_given_tells_two_local_files_apart() {
    let site = Rehearsal::enroll("--ipmi 0 --redfish 1 --step-ms 50 --power-ms 50");
    let file = "site/images/latest.raw";
    let publish = |end: &str| {
        let url = format!("http://127.0.0.1:{}/images/disk.raw", site.control());
        site.succeeds(&format!(
            "(curl -s {url} | head -c -3; printf {end}) > {file}"
        ));
    };
    let deploy = |options: &str| {
        site.run(&format!(
            "baton deploy sim-00000 --image {file} --ssh-key ~/.ssh/id_ed25519.pub {options} {}",
            CONFIG
        ))
    };
    let checksum = |program: &str| format!("--checksum $({program} < {file} | cut -d' ' -f1)");
    publish("old");
    assert!(deploy(&checksum("sha256sum")).0);
    assert!(
        deploy(&checksum("sha256sum"))
            .1
            .contains("already deployed")
    );
    publish("new");
    for options in [String::new(), checksum("sha512sum")] {
        let (has_succeeded, printed) = deploy(&options);
        assert!(
            has_succeeded && printed.contains("already deployed"),
            "{options}"
        );
    }
    let (has_succeeded, printed) = deploy(&checksum("sha256sum"));
    assert!(!has_succeeded && printed.contains("--overwrite"));
    assert_eq!(site.machine(0, "/disk")["writes"], 1);
}
