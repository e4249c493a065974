//! Damaged large fields, as an operator sees them.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{Monitor, eventually};
use serde_json::{Value, json};
use std::os::unix::fs::FileExt as _;

fn damage(conductor: &Conductor, mark: &str) {
    let path = conductor.data().join("values");
    let bytes = std::fs::read(&path).unwrap();
    let at = bytes
        .windows(mark.len())
        .position(|part| part == mark.as_bytes());
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"?", at.unwrap() as u64).unwrap();
}

fn damaged(conductor: &Conductor) -> Option<Vec<String>> {
    let status = conductor.admin("/admin/v1/attention")?;
    let all = status.as_array()?.iter();
    let all = all.filter_map(|problem| problem["what"].as_str());
    Some(
        all.filter(|what| what.contains("damaged"))
            .map(str::to_owned)
            .collect(),
    )
}

#[test]
#[ignore = "slow"]
fn a_damaged_config_drive_is_repaired_or_named_with_a_remedy_that_works() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::configure(dir.path(), &[(); 3].map(|()| Endpoint::loopback()), None);
    rack.start_all();
    let has_level =
        || (rack.at(1).admin("/admin/v1/members")?["feature_level"].as_u64()? >= 5).then_some(());
    eventually("the feature level", has_level);
    for name in ["once", "everywhere"] {
        let info = json!({"configdrive": format!("<{name}>").repeat(1000)});
        let node = json!({"name": name, "driver": "fake-hardware", "instance_info": info});
        assert_eq!(rack.at(1).api("POST", "/v1/nodes", &node).unwrap().0, 201);
    }
    (1..=3).for_each(|number| rack.write(number));
    let monitor = Monitor::of_rack(&rack);
    rack.stop_all();
    (1..=3).for_each(|number| damage(rack.at(number), "<everywhere>"));
    damage(rack.at(1), "<once>");
    rack.start_all();
    rack.settle();

    let first = rack.at(1);
    let patch = |name: &str, operation: Value| {
        let path = format!("/v1/nodes/{name}");
        first.api("PATCH", &path, &json!([operation])).unwrap()
    };
    let add = |path| json!({"op": "add", "path": path, "value": "x"});
    assert_eq!(patch("once", add("/instance_info/a")).0, 200);
    let (status, error) = patch("everywhere", add("/instance_info/a"));
    assert!(
        status == 503 && error.to_string().contains("config drive is damaged"),
        "{error}"
    );
    assert_eq!(patch("everywhere", add("/extra/a")).0, 200);
    assert_eq!(
        damaged(first).unwrap(),
        ["damaged config drive of node everywhere"]
    );
    monitor.await_alerts(&["BatonDiskDamage", "BatonFieldDamaged"]);

    // Through a pipe, as `baton setup --backup` reads it.
    let backup = first.cluster(&["backup", "/dev/stdout"]);
    let warning = String::from_utf8_lossy(&backup.stderr);
    assert!(
        backup.status.success() && warning.contains("damaged: 1"),
        "{warning}"
    );
    assert!(String::from_utf8_lossy(&backup.stdout).contains(&"<once>".repeat(1000)));

    let remove = json!({"op": "remove", "path": "/instance_info/configdrive"});
    assert_eq!(patch("everywhere", remove).0, 200);
    eventually("an empty report", || damaged(first).filter(Vec::is_empty));
    assert!((1..=3).all(|number| rack.at_mut(number).runs()));
    rack.stop_all();
}
