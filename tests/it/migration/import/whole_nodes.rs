//! Selectors, the parts of a node that Ironic's API cannot set, and edits on the way back.

use super::{Both, forward, response};
use crate::support::get;
use serde_json::{Value, json};

/// Lets the Ironic show an inventory, and a lease that came with the instance. With `is_old`, the
/// conductor does not get them, as in an import by version 0.4.0.
fn show_internal_parts(both: &Both, is_old: bool) {
    let source = both.ironic.dev.api(1);
    both.hook(move |port, line, _| {
        if is_old && line.starts_with("PUT /admin/v1/import/nodes/") {
            return response(200, &json!({"passwords_changed": null}));
        }
        let path = line.strip_prefix("GET ")?;
        if port != source || !path.starts_with("/v1/nodes") {
            return None;
        }
        if path.ends_with("/inventory") {
            return response(
                200,
                &json!({"inventory": {"hostname": "h"}, "plugin_data": {}}),
            );
        }
        let mut shown = get(port, path)?;
        for pointer in ["/driver_internal_info", "/nodes/0/driver_internal_info"] {
            if let Some(info) = shown.pointer_mut(pointer) {
                info["automatic_lessee"] = true.into();
            }
        }
        response(200, &shown)
    });
}

#[test]
fn an_imported_node_has_its_inventory_and_its_lease_ends_with_the_instance() {
    for was_moved_earlier in [false, true] {
        let both = Both::start();
        both.ironic.instance("one", json!({"lessee": "tenant"}));
        let inventory = || get(both.baton.dev.api(1), "/v1/nodes/one/inventory");
        if was_moved_earlier {
            show_internal_parts(&both, true);
            both.import(&["--move"], 0);
            assert_eq!(inventory(), None);
        }
        show_internal_parts(&both, false);
        assert_eq!(
            both.import(&[], 0).contains("the end of its lease"),
            was_moved_earlier
        );
        both.import(&["--move"], 0);
        assert_eq!(inventory().unwrap()["inventory"]["hostname"], "h");
        assert_eq!(both.baton.node("one").unwrap()["lessee"], "tenant");
        both.baton.send(
            "PUT",
            "/v1/nodes/one/states/provision",
            &json!({"target": "deleted"}),
        );
        both.baton
            .send("settle", "/v1/nodes/one", &"available".into());
        assert_eq!(both.baton.node("one").unwrap()["lessee"], Value::Null);
    }
}

#[test]
fn an_undo_saves_history_and_inventory_or_keeps_the_node() {
    let both = Both::start();
    both.ironic.instance("one", json!({}));
    show_internal_parts(&both, false);
    both.import(&["--move"], 0);
    let history = get(both.baton.dev.api(1), "/v1/nodes/one/history?detail=true").unwrap();
    assert!(history["history"][0].is_object());

    let mut unwritable = both.command(&["--undo"]);
    unwritable.current_dir("/proc").env("TMPDIR", "/proc");
    assert_eq!(unwritable.output().unwrap().status.code(), Some(1));
    assert!(both.baton.node("one").is_some());

    let file = |number| {
        both.directory
            .path()
            .join(format!("baton-undo-{number}.jsonl"))
    };
    std::fs::write(file(1), "earlier").unwrap();
    assert!(both.import(&["--undo"], 0).contains("baton-undo-2.jsonl"));
    let saved: Value = serde_json::from_slice(&std::fs::read(file(2)).unwrap()).unwrap();
    assert_eq!(saved["history"], history["history"]);
    assert_eq!(saved["inventory"]["inventory"]["hostname"], "h");
    assert_eq!(std::fs::read(file(1)).unwrap(), b"earlier");
}

#[test]
fn a_selector_chooses_among_the_nodes_of_ironic() {
    let both = Both::start();
    for (name, class, bmc) in [
        ("r1-a", "big", "127.0.1.1"),
        ("r1-b", "small", "127.0.1.2"),
        ("r2-a", "big", "127.0.2.1"),
    ] {
        both.ironic.instance(
            name,
            json!({"resource_class": class, "driver_info": {"ipmi_address": bmc}}),
        );
    }
    let moved = || Vec::from_iter(both.baton.dev.nodes(1).into_keys());
    assert!(both.import(&["--move", "r3-*"], 1).contains("no node"));
    assert!(
        both.import(&["--move", "power=on"], 1)
            .contains("cannot select")
    );
    both.import(&["--move", "r1-*", "class=big"], 0);
    assert_eq!(moved(), ["r1-a"]);
    both.import(&["--move", "rack=127.0.2.0/24"], 0);
    both.import(&["--undo", "r1-*"], 0);
    assert_eq!(moved(), ["r2-a"]);
}

#[test]
fn an_undo_writes_edits_back_or_keeps_the_node() {
    let both = Both::start();
    both.ironic
        .instance("one", json!({"extra": {"old": 1, "kept": 2}}));
    let node = both.ironic.node("one").unwrap()["uuid"].clone();
    let port = |address: &str| json!({"node_uuid": node, "address": address});
    both.ironic
        .send("POST", "/v1/ports", &port("52:54:00:00:02:01"));
    both.import(&["--move"], 0);
    both.baton
        .set("one", "/extra", json!({"kept": 2, "a/b": [3]}));
    both.baton.set("one", "/description", "new board".into());
    both.baton.send(
        "PUT",
        "/v1/nodes/one/traits",
        &json!({"traits": ["CUSTOM_GPU"]}),
    );
    both.baton
        .send("POST", "/v1/ports", &port("52:54:00:00:02:02"));
    let edited = both.baton.records();
    assert!(both.import(&["--undo"], 0).contains("written back"));
    both.ironic.assert_has(&edited);

    both.import(&["--move"], 0);
    both.baton
        .set("one", "/driver_info/ipmi_password", "s3cret".into());
    let output = both.import(&["--undo"], 1);
    assert!(
        output.contains("the BMC password") && !output.contains("s3cret"),
        "{output}"
    );
    assert!(both.baton.node("one").is_some());
    assert!(
        both.import(&["--undo", "--force"], 0)
            .contains("not written back")
    );
    both.ironic.assert_has(&edited);
}

#[test]
fn a_rebuild_needs_a_config_drive_if_the_import_has_left_one_out() {
    let both = Both::start();
    let drive = json!({"meta_data": {"hostname": "h"}});
    for name in ["resent", "waived"] {
        let info = json!({"configdrive": "http://192.0.2.1/drive"});
        both.ironic.instance(name, json!({"instance_info": info}));
    }
    both.ironic.instance("plain", json!({}));
    both.import(&["--move"], 0);
    let rebuild = |name: &str, mut body: Value| {
        let node = format!("/v1/nodes/{name}");
        both.baton.send("settle", &node, &"active".into());
        body["target"] = "rebuild".into();
        let line = format!("PUT {node}/states/provision");
        forward(both.baton.dev.api(1), &line, &body.to_string()).unwrap()
    };
    for body in [json!({}), json!({"configdrive": {}})] {
        assert!(rebuild("resent", body).contains("had a config drive"));
    }
    let patch = json!([{"op": "remove", "path": "/instance_info/baton_lacks_config_drive"}]);
    both.baton.send("PATCH", "/v1/nodes/waived", &patch);
    for (name, body) in [
        ("plain", json!({})),
        ("waived", json!({})),
        ("resent", json!({"configdrive": drive})),
        ("resent", json!({})),
    ] {
        let response = rebuild(name, body);
        assert!(response[9..].starts_with("202"), "{name}: {response}");
    }
}

#[test]
fn a_node_gets_another_network_interface_only_with_consent() {
    let both = Both::start();
    both.ironic.instance("switched", json!({}));
    both.ironic.instance("plain", json!({}));
    let source = both.ironic.dev.api(1);
    both.hook(move |port, line, _| {
        let path = line.strip_prefix("GET ").filter(|_| port == source)?;
        let mut shown = get(port, path)?;
        for pointer in ["", "/nodes/0", "/nodes/1"] {
            if let Some(node) = shown.pointer_mut(pointer)
                && node["name"] == "switched"
            {
                node["network_interface"] = "of-a-vendor".into();
            }
        }
        response(200, &shown)
    });
    let told = both.import(&["--move"], 1);
    assert!(told.contains("`of-a-vendor` is not enabled"), "{told}");
    assert!(both.baton.node("plain").is_some() && both.baton.node("switched").is_none());
    assert_eq!(both.ironic.node("switched").unwrap()["maintenance"], false);
    both.import(&["--move", "--yes"], 0);
    assert!(both.baton.node("switched").is_some());
}
