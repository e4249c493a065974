//! An edit changes only what was edited.

use super::{PASSWORD, Site, assert_line};
use crate::support::get;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

const MACS: [&str; 3] = [
    "00:00:5e:00:53:01",
    "00:00:5e:00:53:02",
    "00:00:5e:00:53:03",
];
const RAID: &str = r#"target_raid_config:={"logical_disks":[{"size_gb":"MAX","raid_level":"1"}]}"#;
const COLUMNS: &str = "name,state,power,maintenance,retired,conductor,rack,address,mac,macs,model,\
                       serial,cpus,memory-mb,image,resource-class,error";

/// Texts that occur in only one cell of an export, and their replacements.
const EDITS: [(&str, &str); 8] = [
    ("192.0.2.11", "192.0.2.21"),
    ("192.0.2.33", "192.0.2.34"),
    ("192.0.2.53", "192.0.2.54"),
    ("row7", "row8"),
    ("gold", "silver"),
    ("S3Z9", "S4Z9"),
    ("Zürich", "Genève"),
    ("Tag-A", "tag-a"),
];

impl Site {
    /// Enrolls `one` with one port, `two` with two ports, and the Redfish node `red`.
    fn with_nodes() -> Self {
        let site = Self::start(4, "1");
        let row = |name: &str, number, macs: &[&str]| {
            format!(
                "{name},{},admin,{PASSWORD},{}",
                site.bmc(number),
                macs.join(" ")
            )
        };
        let file = site.write(&[
            "name,bmc,user,password,mac".to_owned(),
            row("one", 0, &MACS[..1]),
            row("two", 1, &MACS[1..]),
            row("red", 2, &[]),
        ]);
        site.enroll(1, &file, &["--yes"], 0);
        site
    }

    /// Runs a command that must succeed, and returns its output and its warnings.
    fn run(&self, line: &str) -> [String; 2] {
        let output = self.dev.baton(1, &Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}: {output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"))
    }

    /// Returns all that an enrollment can change, without the help of an export.
    fn settings(&self, name: &str) -> String {
        let mut node = self.node(name);
        node.as_object_mut().expect("a node").retain(|key, _| {
            baton_inventory::is_setting(key) || key == "name" || key == "target_raid_config"
        });
        // The conductor stores it in the background.
        node["properties"]["vendor"] = Value::Null;
        let ports = get(self.dev.api(1), &format!("/v1/ports/detail?node={name}"));
        json!([node, ports.expect("a list"), self.admin(name)["rack"]]).to_string()
    }
}

/// Drops a random third of the keys of an object.
fn some_of(rng: &mut StdRng, mut value: Value) -> Value {
    let map = value.as_object_mut().expect("an object");
    map.retain(|key, _| key == "address" || rng.random_ratio(2, 3));
    value
}

#[test]
fn an_export_that_is_read_back_changes_only_the_edited_cell() {
    let site = Site::with_nodes();
    let uuids = ["one", "two", "red"].map(|name| site.node(name)["uuid"].take());
    site.run("edit two --unset name");
    for seed in 0..60_usize {
        let rng = &mut StdRng::seed_from_u64(seed as u64);
        let node = uuids[seed % 3].as_str().unwrap();
        let ports = site.ports(node);
        let [fixed, primary] = [(); 2].map(|()| &ports[rng.random_range(0..ports.len())]);
        let address = json!({
            "address": format!("192.0.2.11/{}", rng.random_range(22..27)), "gateway": "192.0.2.33",
            "nameservers": ["192.0.2.53", "2001:db8::53"], "vlan": 120, "mac": fixed,
        });
        let extra = json!({"static_address": some_of(rng, address), "primary_mac": primary, "asset": "Tag-A"});
        let cpus = if rng.random_bool(0.5) {
            json!("16")
        } else {
            json!(16)
        };
        site.set(
            node,
            &[
                ("/extra", some_of(rng, extra)),
                ("/properties/cpus", cpus),
                (
                    "/properties/root_device",
                    json!({"serial": "S3Z9", "size": 447}),
                ),
                ("/resource_class", json!("gold")),
                ("/description", json!("Zürich")),
            ],
        );
        site.run(&format!("rack set row7 {node}"));

        let mut columns = vec!["uuid", "bmc"];
        for column in COLUMNS.split(',') {
            if rng.random_bool(0.6) {
                columns.insert(rng.random_range(0..=columns.len()), column);
            }
        }
        let mut format = ["csv", "json", "csv", "json", "inventory"][seed % 5].to_owned();
        if seed % 5 < 2 {
            format = format!("{format} --columns {}", columns.join(","));
        }
        let [file, _] = site.run(&format!("nodes {node} --format {format}"));
        let mut edits = EDITS.to_vec();
        edits.retain(|(old, _)| file.contains(*old));
        edits.push(("", ""));
        let (old, new) = edits[rng.random_range(0..edits.len())];
        let expected = site.settings(node).replace(old, new);
        let printed = site.enroll(1, &site.write(&[file.replace(old, new)]), &["--yes"], 0);
        assert_eq!(site.settings(node), expected, "seed {seed}: {file}");
        assert_line(
            &printed,
            &[
                old,
                if old.is_empty() {
                    "1 unchanged"
                } else {
                    " -> "
                },
                new,
            ],
        );
        assert!(!printed.contains("get /24"));
    }
    site.dev.stop();
}

#[test]
fn an_export_keeps_the_choice_of_disks_or_names_what_it_lacks() {
    let site = Site::with_nodes();
    site.set(
        "one",
        &[
            ("/raid_interface", json!("agent")),
            ("/properties/root_device", json!({"serial": "S3Z9"})),
            ("/instance_info/root_device", json!({"size": 447})),
        ],
    );
    site.run(&format!("edit one --set {RAID}"));
    let [_, warnings] = site.run("nodes --format csv");
    for setting in ["properties/root_device", "target_raid_config"] {
        assert_line(&warnings, &["lacks", setting, "such as one"]);
    }
    let [file, warnings] = site.run("nodes one --format inventory");
    assert_line(&warnings, &["lacks", "instance_info/root_device"]);

    let (before, file) = (site.node("one"), site.write(&[file]));
    assert_line(&site.enroll(1, &file, &[], 0), &["1 unchanged"]);
    site.run("remove * --yes");
    let password = site.data.path().join("password");
    std::fs::write(&password, PASSWORD).unwrap();
    site.enroll(
        1,
        &file,
        &["--yes", "--password-file", password.to_str().unwrap()],
        0,
    );
    for path in ["/properties/root_device", "/target_raid_config", "/extra"] {
        assert_eq!(site.node("one").pointer(path), before.pointer(path));
    }
    site.dev.stop();
}

#[test]
fn a_nearly_known_key_gets_a_warning_and_a_preview_has_both_values() {
    let site = Site::with_nodes();
    let edit = "edit red --set driver_info/redfish_pasword=Hidden --set resource_class=gold";
    for options in [" --dry-run --json", ""] {
        let printed = site.run(&format!("{edit}{options}")).concat();
        assert_line(&printed, &["did you mean `redfish_password`"]);
        assert_line(&printed, &["resource_class: ", "baremetal", " -> ", "gold"]);
        assert!(!printed.contains("Hidden"));
    }
    assert!(!site.run("node red").concat().contains("Hidden"));

    let enroll = |entry: Value| {
        let file = site.write(&[json!({"nodes": [entry]}).to_string()]);
        site.enroll(1, &file, &["--yes"], 0)
    };
    let printed = enroll(json!({
        "bmc": site.bmc(0), "address": "192.0.2.9", "mac": MACS[0], "properties": {"root_devices": {}},
    }));
    assert_line(&printed, &["did you mean `root_device`"]);
    assert_line(&printed, &["get /24"]);

    // The static address follows a replaced card, although the row has no address.
    let new = "00:00:5e:00:53:09";
    let printed = enroll(json!({"bmc": site.bmc(0), "mac": new}));
    assert_line(&printed, &["extra/static_address/mac: ", MACS[0], new]);
    site.dev.stop();
}
