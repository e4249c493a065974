//! A rolling upgrade keeps config drives and old history.

use super::last_release;
use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{BATON, eventually, rewrite};
use serde_json::{Value, json};

fn request(by: &Conductor, method: &str, path: &str, body: &Value) -> Value {
    eventually(&format!("{method} {path}"), || {
        let (status, body) = by.api(method, &format!("/v1/nodes/one{path}"), body)?;
        (status < 300).then_some(body)
    })
}

fn provision(by: &Conductor, body: &Value) {
    request(by, "PUT", "/states/provision", body);
    eventually("the end of the operation", || {
        request(by, "GET", "", &Value::Null)["target_provision_state"].as_null()
    });
}

/// Returns the rows from their own paths, without the links to the conductor.
fn history(by: &Conductor) -> Vec<Value> {
    let list = request(by, "GET", "/history", &Value::Null);
    let row = |row: &Value| {
        let path = format!("/history/{}", row["uuid"].as_str().unwrap());
        let mut row = request(by, "GET", &path, &Value::Null);
        row["links"].take();
        row
    };
    list["history"]
        .as_array()
        .unwrap()
        .iter()
        .map(row)
        .collect()
}

#[test]
#[ignore = "needs history"]
fn large_records_stay_whole_in_a_rolling_upgrade() {
    let dir = tempfile::tempdir().unwrap();
    let old = last_release().display().to_string();
    let mut rack = Rack::configure(dir.path(), &[(); 3].map(|()| Endpoint::loopback()), None);
    for one in &mut rack.conductors {
        let fake = "enabled_boot_interfaces = ['fake']\nenabled_deploy_interfaces = ['fake']\n\
            enabled_network_interfaces = ['noop']\n[conductor]";
        rewrite(&one.config(), "[conductor]", fake);
        one.start_program(&old);
    }
    rack.settle();
    assert!(rack.at(1).enroll("one"));
    for target in ["manage", "provide"].repeat(12) {
        provision(rack.at(1), &json!({"target": target}));
    }
    let text = "user data ".repeat(3000);
    provision(
        rack.at(1),
        &json!({"target": "active", "configdrive": {"user_data": text}}),
    );
    let rows = history(rack.at(1));
    assert!(rows.len() > 24);
    let has_drive =
        |path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(&text);

    for (number, program) in [(1, BATON), (2, BATON), (2, &old), (2, BATON), (3, BATON)] {
        rack.at_mut(number).stop();
        rack.at_mut(number).start_program(program);
        assert_eq!(history(rack.at(number)), rows);
    }
    for number in 1..=3 {
        let values = rack.at(number).data().join("values");
        eventually("the value file", || has_drive(values.clone()).then_some(()));
        rack.at_mut(number).kill();
        rack.at_mut(number).start();
        assert_eq!(history(rack.at(number)), rows);
    }

    // Clients see only a mask in place of the drive, which a patch must not store.
    let patch = json!([{"op": "add", "path": "/instance_info/a", "value": 1}]);
    let node = request(rack.at(1), "PATCH", "", &patch);
    assert_eq!(node["instance_info"]["configdrive"], "******");
    let backup = dir.path().join("backup");
    rack.at(2)
        .cluster_ok(&["backup", &backup.display().to_string()]);
    assert!(has_drive(backup));
    // A new row packs the older ones into pages.
    provision(rack.at(1), &json!({"target": "deleted"}));
    assert_eq!(history(rack.at(3))[..rows.len()], rows);
    rack.stop_all();
}
