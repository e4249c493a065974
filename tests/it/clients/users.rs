//! People and programs log in to a site from `baton setup`, over TLS, from hosts that have no
//! configuration.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod drills;
mod export;
mod revocation;

use crate::provisioning::image_copies::Site;
use crate::support::{BATON, client, eventually, exchange, get, outcome, succeeds};
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

impl Site {
    fn laptop(&self, user: &str, line: &str) -> Command {
        let mut command = self.baton(line);
        command.env("BATON_LOGIN_FILE", format!("{user}/baton/login.json"));
        command.env("OS_CLIENT_CONFIG_FILE", "c1/clouds.yaml");
        command
    }

    fn json(&self, user: &str, line: &str) -> Value {
        let output = self.laptop(user, line).arg("--json").output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn refuses(&self, user: &str, line: &str, cause: &str) {
        let (is_success, printed) = outcome(&mut self.laptop(user, line));
        assert!(!is_success && printed.contains(cause), "{line}: {printed}");
    }

    fn prints(&self, user: &str, line: &str, wanted: &str) -> String {
        let printed = succeeds(&mut self.laptop(user, line));
        assert!(printed.contains(wanted), "{line}: {printed}");
        printed
    }

    fn set_fault(&self, machines: &str, kind: &str) {
        let body = serde_json::json!({"machines": machines, "faults": [{"kind": kind}]});
        exchange(self.port + 4, "PUT", "/v1/faults", &body.to_string()).unwrap();
    }

    fn deployment(&self, arguments: &str) -> String {
        let image = format!("http://127.0.0.1:{}/images/disk.raw", self.port + 4);
        format!("deploy {arguments} --yes --ssh-key key.pub --image {image}")
    }

    /// Adds a user at the first conductor, who logs in at the last. Returns the token.
    fn add(&self, user: &str, role: &str) -> String {
        let token = self.run(&format!(
            "user add {user} --role {role} --config c1/baton.toml"
        ));
        fs::write(self.path("token"), format!("\u{feff}{} \r\n", token.trim())).unwrap();
        let line = format!(
            "login {} --ca-file c1/ca.pem --token-file token",
            self.address()
        );
        eventually("the login", || {
            outcome(&mut self.laptop(user, &line)).0.then_some(())
        });
        token.trim().to_owned()
    }

    fn address(&self) -> String {
        format!("127.0.0.{}:{}", self.conductors.len(), self.port)
    }

    fn status(&self, token: &str, method: &str, path: &str) -> String {
        let mut curl = Command::new("curl");
        curl.args("-s -o /dev/null -w %{http_code} -m 20 --noproxy * --cacert".split(' '));
        curl.arg(self.path("c1/ca.pem")).args(["-X", method]);
        // The body of this response never ends.
        curl.args(path.ends_with("/watch").then_some("--head"));
        if !token.is_empty() {
            curl.args(["-H", &format!("Authorization: Bearer {token}")]);
        }
        succeeds(curl.arg(format!("https://{}{path}", self.address())))
    }

    fn first_machine(&self) -> Value {
        get(self.port + 4, "/v1/machines/0").unwrap()
    }

    fn first_node(&self) -> String {
        let nodes = self.json("root", "nodes --config c1/baton.toml");
        nodes[0]["name"].as_str().unwrap().to_owned()
    }
}

#[test]
#[ignore = "needs programs"]
fn users_have_the_rights_of_their_roles_at_all_conductors_until_they_are_revoked() {
    let mut site = Site::start(3, "");
    let node = site.first_node();
    let tokens = [("ann", "admin"), ("slurm", "power"), ("rita", "reader")].map(|(user, role)| {
        let token = site.add(user, role);
        assert_eq!(site.json(user, "whoami")["role"], role);
        token
    });
    let stored = site.path("ann/baton/login.json").metadata().unwrap();
    assert_eq!(stored.permissions().mode() & 0o777, 0o600);

    assert_eq!(site.json("slurm", &format!("power on {node}"))["done"], 1);
    site.refuses("rita", &format!("power off {node}"), "denied");
    site.refuses("rita", &format!("power off {node} --emergency"), "denied");
    assert_eq!(site.first_machine()["power"], "on");
    for line in ["edit * --set description=x", "release * --erase"] {
        site.refuses("slurm", &format!("{line} --yes"), "denied");
    }
    site.refuses("rita", "release * --erase --dry-run", "denied");
    site.refuses("slurm", "user add eve --role admin", "denied");
    site.refuses("rita", "user list", "role `admin`");

    for (action, power) in [("off", "off"), ("on", "on")] {
        let mut fence = Command::new(BATON);
        fence
            .arg0("fence_baton")
            .args(["--admin", &site.address(), "-n", &node, "-o", action]);
        fence.env("BATON__ADMIN__CA_FILE", site.path("c1/ca.pem"));
        succeeds(fence.env("BATON__ADMIN__TOKEN", &tokens[1]));
        assert_eq!(site.first_machine()["power"], power);
    }

    // The token is also a password for Ironic's client.
    let mut baremetal = Command::new(client());
    baremetal.args(["node", "set", &node, "--extra", "pin=s3cret"]);
    baremetal.envs([
        ("OS_AUTH_TYPE", "http_basic"),
        ("OS_USERNAME", "ann"),
        ("OS_PASSWORD", &tokens[0]),
    ]);
    baremetal.env("OS_ENDPOINT", format!("https://{}", site.address()));
    succeeds(baremetal.env("OS_CACERT", site.path("c1/ca.pem")));
    assert!(!outcome(baremetal.env("OS_USERNAME", "rita")).0);
    let mut sudo = site.baton(&format!("rack set r9 {node} --config c3/baton.toml"));
    succeeds(sudo.env("SUDO_USER", "sam"));

    let history = site.json("rita", &format!("history {node}"));
    for (user, done) in [
        ("slurm", r#"requested "power on""#),
        ("slurm", "set maintenance"),
        ("ann", "changed extra"),
        ("unix:sam", "changed rack"),
    ] {
        let is_wanted =
            |row: &Value| row["user"] == user && row["event"] == format!("{user} {done}.");
        assert!(
            history.as_array().unwrap().iter().any(is_wanted),
            "{done}: {history}"
        );
    }
    assert!(!history.to_string().contains("rita"), "{history}");
    let audit = |host| fs::read_to_string(site.path(&format!("c{host}/data/audit.log"))).unwrap();
    let audit = audit(1) + &audit(3);
    for (user, path, status) in [
        ("unix:sam", "/admin/v1/racks/assign", 200),
        ("slurm", "/admin/v1/users", 403),
    ] {
        let mut calls = audit.lines().map(|line| line.parse::<Value>().unwrap());
        assert!(
            calls.any(|call| call["user"] == user
                && call["path"] == path
                && call["status"] == status),
            "{audit}"
        );
    }
    assert!(!tokens.iter().any(|token| audit.contains(token)));

    site.refuses("ann", "user add rita --role admin", "already exists");
    site.refuses("ann", "user add unix:sam --role admin", "letters");
    site.refuses("ann", "user revoke nobody --yes", "no user nobody");
    site.refuses("ann", "user revoke rita", "--yes");
    site.refuses("ann", "user revoke ann --yes", "last administrator");
    site.refuses(
        "ann",
        "user add ann --role admin --project p --replace",
        "last administrator",
    );
    site.refuses(
        "ann",
        "user add ann --role reader --replace",
        "last administrator",
    );
    assert_eq!(site.json("rita", "whoami")["role"], "reader");
    site.json("ann", "user revoke rita --yes");
    site.json("ann", "user add slurm --role power --replace");

    site.conductors.clear();
    for host in 1..=3 {
        let conductor = site.lab.start(&format!("c{host}"), &[]);
        site.conductors.push(conductor);
    }
    eventually("the restart", || {
        outcome(&mut site.laptop("ann", "user list"))
            .0
            .then_some(())
    });
    for user in ["rita", "slurm"] {
        site.refuses(user, "nodes", "revoked");
    }
}

#[test]
#[ignore = "needs programs"]
fn each_admin_route_needs_a_login_with_its_role() {
    let site = Site::start(1, "");
    let roles = ["reader", "power", "member", "admin"];
    let tokens = roles.map(|role| site.add(&format!("a-{role}"), role));
    let shared = fs::read_to_string(site.path("c1/data/admin.token")).unwrap();
    let document = include_str!("../../../docs/reference/admin-api.openapi.json");
    let document: Value = document.parse().unwrap();
    for (pattern, methods) in document["paths"].as_object().unwrap() {
        let path = pattern.replace("{action}", "off").replace(['{', '}'], "");
        for method in methods
            .as_object()
            .unwrap()
            .keys()
            .map(|name| name.to_uppercase())
        {
            assert_eq!(site.status("", &method, &path), "401", "{method} {path}");
            let needed = match (&*method, path.trim_start_matches("/admin/v1/")) {
                (_, "nodes/node/power/read" | "bulk/off") if method == "POST" => 1,
                (_, "nodes/node/redfish") => 2,
                (_, "logs" | "users") => 3,
                // Users may cancel their own commands. A preview or a check changes nothing.
                ("GET", _)
                | (
                    _,
                    "operations/operation/cancel"
                    | "bulk/off/preview"
                    | "bulk/deploy/user-data"
                    | "fleet"
                    | "baselines",
                ) => 0,
                _ => 3,
            };
            let refusal = format!("needs the role `{}`", roles[needed]);
            for (role, token) in roles.iter().zip(&tokens) {
                if roles[..needed].contains(role) {
                    let line = format!("api -X {method} {path} -f select=*");
                    let (is_accepted, printed) =
                        outcome(&mut site.laptop(&format!("a-{role}"), &line));
                    // A bulk action is refused for each node.
                    let is_refused = !is_accepted || printed.contains(r#""done":0"#);
                    assert!(
                        is_refused && printed.contains(&refusal),
                        "{line}: {printed}"
                    );
                } else {
                    let status = site.status(token, &method, &path);
                    assert_ne!(status, "403", "{role}: {method} {path}");
                }
            }
        }
    }
    assert_eq!(
        site.status(&tokens[3], "GET", "/admin/v1/cluster/backup"),
        "401"
    );
    assert_eq!(
        site.status(&shared, "GET", "/admin/v1/cluster/backup"),
        "400"
    );
    assert_eq!(site.status("", "GET", "/dashboard"), "200");

    site.refuses(
        "carl",
        &format!("login {} --token-file token", site.address()),
        "--ca-file",
    );
    site.refuses("carl", "login --os-cloud other", "it has: baton");
    assert!(!site.path("carl").exists());
    assert_eq!(site.json("carl", "login --os-cloud baton")["user"], "admin");
    succeeds(&mut site.laptop("carl", "logout"));
    site.refuses("carl", "nodes", "could not read carl/baton/login.json");
}

#[test]
#[ignore = "slow"]
fn a_refused_removal_leaves_the_machine_available() {
    let site = Site::start(1, "");
    let node = site.first_node();
    site.add("max", "member");
    site.json("max", &format!("release {node} --yes"));
    site.refuses(
        "max",
        &format!("remove {node} --yes"),
        "baremetal:node:delete",
    );
    assert_eq!(site.json("max", "nodes")[0]["provision_state"], "available");
}

#[test]
#[ignore = "slow"]
fn commands_that_change_something_print_one_json_document() {
    let site = Site::start(1, "");
    site.add("ann", "admin");
    let mut disk = vec![0; 4096];
    disk[510..512].copy_from_slice(&[0x55, 0xaa]);
    fs::write(site.path("c1/images/disk.raw"), disk).unwrap();
    for (line, pointer) in [
        ("enroll machines.csv --dry-run", "/machines/0/action"),
        ("power on * --dry-run", "/names/0"),
        ("power off * --yes", "/done"),
        ("password rotate * --dry-run", "/accounts/0"),
        ("doctor sim-00000", "/0/result"),
        ("node show sim-00000", "/uuid"),
        ("rack set r1 *", "/nodes"),
        ("corrections hold --reason work", "/hold/reason"),
        ("corrections resume", "/names"),
        (
            "deploy * --image c1/images/disk.raw --ssh-key key.pub --detach --yes",
            "/rollout",
        ),
        ("rollout follow 1", "/done"),
        ("cluster backup records --config c1/baton.toml", "/file"),
        ("support-bundle bundle --config c1/baton.toml", "/file"),
        ("cluster undrain c1", "/status"),
    ] {
        let result = site.json("ann", line);
        assert!(result.pointer(pointer).is_some(), "{line}: {result}");
    }
    // A laptop does not have the conductors' files.
    fs::remove_file(site.path("c1/images/disk.raw")).unwrap();
    site.json("ann", "doctor sim-00000");
}
