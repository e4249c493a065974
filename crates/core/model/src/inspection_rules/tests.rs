//! Tests that apply inspection rules to a sample node, one operator or action at a time.

use super::*;
use crate::hardware::{Interfaces, compose};
use crate::ids::{NodeId, WallMs};
use uuid::Uuid;

fn rule(number: u128, body: Value) -> Arc<Object> {
    let mut rule = Object::new(Kind::InspectionRule, Uuid::from_u128(number), WallMs(0));
    rule.body = Json::from_map(body.as_object().expect("an object")).into();
    Arc::new(rule)
}

fn node() -> NodeRecord {
    let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
    let json = |value: Value| Json::from_map(value.as_object().expect("an object"));
    node.driver_info = json(json!({"redfish_password": "s3cret", "redfish_address": "old"}));
    node.properties = json(json!({"memory_mb": 65_536}));
    node.interfaces =
        compose("redfish", None, &Interfaces::default(), &Enabled::default()).expect("enabled");
    node
}

fn inventory() -> Json {
    let inventory = json!({
        "cpu": {"count": 32}, "bmc_address": "10.1.2.3", "memory": {"physical_mb": 65_536},
        "system_vendor": {"manufacturer": "ACME Inc.", "serial_number": "S{7}"},
        "disks": [{"name": "/dev/sda", "size": 100}, {"name": "/dev/sdb", "size": 200}],
    });
    Json::from_map(inventory.as_object().expect("an object"))
}

fn applied(rules: &[Value]) -> Result<Outcome, String> {
    let rules = rules.iter().zip(1..).map(|(body, n)| rule(n, body.clone()));
    apply(
        &rules.collect::<Vec<_>>(),
        &node(),
        &inventory(),
        Map::new(),
        Ports::default(),
        &Enabled::default(),
    )
}

/// Evaluates one condition.
fn evaluate(condition: Value) -> Result<bool, String> {
    let rule = json!({"conditions": [condition], "actions": [{"op": "fail", "args": {"msg": "it holds"}}]});
    match applied(&[rule]) {
        Ok(_) => Ok(false),
        Err(error) if error.ends_with("it holds") => Ok(true),
        Err(error) => Err(error),
    }
}

#[test]
fn rules_change_the_node_in_the_order_of_their_priority() {
    let outcome = applied(&[
        json!({"priority": 1, "actions": [
            {"op": "set-attribute", "args": {"path": "/extra/class", "value": "{node.resource_class}-{inventory[cpu][count]}"}},
            {"op": "set-attribute", "args": {"path": "driver_info.redfish_address", "value": "https://{inventory[bmc_address]}"}},
            {"op": "set-attribute", "args": {"path": "name", "value": "{inventory[system_vendor][serial_number]}"}},
            {"op": "add-trait", "args": {"name": "CUSTOM_BIG"}},
            {"op": "log", "args": {"msg": "done", "level": "info"}},
        ], "description": "second"}),
        json!({"priority": 9, "conditions": [{"op": "gt", "args": ["{inventory[memory][physical_mb]}", 1024]}], "actions": [
            {"op": "set-attribute", "args": {"path": "/resource_class", "value": "big"}},
            {"op": "set-capability", "args": {"name": "memory", "value": "high"}},
        ]}),
        json!({"conditions": [{"op": "eq", "args": {"values": [1, 2]}}], "actions": [{"op": "fail", "args": {"msg": "no"}}]}),
    ])
    .expect("all can be done");
    let mut node = node();
    for edit in outcome.edits {
        edit.apply(&mut node);
    }
    assert_eq!(node.resource_class.as_deref(), Some("big"));
    assert_eq!(node.kept.get("extra"), Some(r#"{"class":"big-32"}"#));
    assert_eq!(
        node.name.as_deref(),
        Some("S{7}"),
        "what is found is not filled again"
    );
    assert_eq!(node.traits, ["CUSTOM_BIG".into()]);
    assert_eq!(node.properties.to_map()["capabilities"], "memory:high");
    let info = node.driver_info.to_map();
    assert_eq!(info["redfish_address"], "https://10.1.2.3");
    assert_eq!(info.get("redfish_password"), None, "it is of the old BMC");
    let log = &outcome.plugin_data["inspection_rules"];
    assert_eq!(log[0]["description"], Value::Null);
    assert_eq!(log[1]["log"], json!(["done"]));
    assert_eq!(log[2], Value::Null);
}

#[test]
fn a_password_goes_to_a_new_address_only_if_a_rule_sets_it() {
    let set = |key: &str, value: &str| json!({"op": "set-attribute", "args": [format!("/driver_info/{key}"), value]});
    let moved = set("redfish_address", "{inventory[bmc_address]}");
    let copied = set("redfish_password", "{node.driver_info[redfish_password]}");
    for (actions, expected) in [
        (json!([set("deploy_kernel", "k")]), Some("s3cret")),
        (json!([moved]), None),
        (json!([moved, copied]), None),
        (
            json!([moved, set("redfish_password", "s3cret")]),
            Some("s3cret"),
        ),
    ] {
        let mut node = node();
        let outcome = applied(&[json!({"actions": actions})]).expect("valid");
        outcome
            .edits
            .into_iter()
            .for_each(|edit| edit.apply(&mut node));
        let info = Value::Object(node.driver_info.to_map());
        assert_eq!(info["redfish_password"].as_str(), expected, "{actions}");
    }
}

#[test]
fn each_operator_says_what_it_does_in_ironic() {
    let cases = [
        (
            json!({"op": "eq", "args": {"values": ["{inventory[cpu][count]}", "32"]}}),
            true,
        ),
        (json!({"op": "!eq", "args": [1, 1]}), false),
        (json!({"op": "lt", "args": {"values": ["9", 10, 11]}}), true),
        (
            json!({"op": "is-empty", "args": {"value": "{inventory[gpu]}"}}),
            true,
        ),
        (
            json!({"op": "is-none", "args": {"value": "{node.owner}"}}),
            true,
        ),
        (
            json!({"op": "in-net", "args": {"address": "{inventory[bmc_address]}", "subnet": "10.1.0.0/16"}}),
            true,
        ),
        (
            json!({"op": "in-net", "args": ["10.2.0.1", "10.1.0.0/16"]}),
            false,
        ),
        (json!({"op": "in-net", "args": ["fd00::1", "::/0"]}), true),
        (
            json!({"op": "matches", "args": {"value": "{inventory[system_vendor][manufacturer]}", "regex": "ACME"}}),
            false,
        ),
        (
            json!({"op": "contains", "args": {"value": "{inventory[system_vendor][manufacturer]}", "regex": "(?i)acme"}}),
            true,
        ),
        (
            json!({"op": "matches", "args": {"value": "{inventory[cpu][count]}", "regex": "[0-9]{2}"}}),
            true,
        ),
        // If the inventory lacks the value, a condition is false, and its negation is true.
        (
            json!({"op": "eq", "args": ["{inventory[gpu][name]}", "H100"]}),
            false,
        ),
        (
            json!({"op": "!eq", "args": ["{inventory[gpu][name]}", "H100"]}),
            true,
        ),
        (
            json!({"op": "gt", "args": ["{inventory[gpu][count]}", 2]}),
            false,
        ),
        (
            json!({"op": "one-of", "args": {"value": "a", "values": ["b", "a"]}}),
            true,
        ),
        (json!({"op": "is-true", "args": {"value": "yes"}}), true),
        (json!({"op": "is-false", "args": {"value": 0}}), true),
        (
            json!({"op": "gt", "args": {"values": ["{item[size]}", 150]}, "loop": "{inventory[disks]}"}),
            true,
        ),
        (
            json!({"op": "gt", "args": {"values": ["{item[size]}", 150]}, "loop": "{inventory[disks]}", "multiple": "all"}),
            false,
        ),
    ];
    for (condition, expected) in cases {
        assert_eq!(check_condition(&condition), Ok(()));
        assert_eq!(evaluate(condition.clone()), Ok(expected), "{condition}");
    }
}

#[test]
fn what_cannot_be_done_fails_with_the_rule_and_the_reason() {
    let set = |path: &str, value: &str| json!({"actions": [{"op": "set-attribute", "args": {"path": path, "value": value}}]});
    let missing = applied(&[set("/extra/gpu", "{inventory[gpu]}")]).expect_err("there is none");
    assert!(
        missing.contains("inspection rule 00000000") && missing.contains("inventory[gpu]"),
        "{missing}"
    );
    assert!(applied(&[set("properties", "text")]).is_err());
    assert!(applied(&[set("/properties/memory_mb/deep", "1")]).is_err());
    // A rule cannot copy a password into another field.
    let extra = |path: &str, value: &str| {
        let mut node = node();
        for edit in applied(&[set(path, value)]).expect("it is a text").edits {
            edit.apply(&mut node);
        }
        node.kept
            .get("extra")
            .map(str::to_owned)
            .expect("it is set")
    };
    let copied = extra("/extra/copy", "{node.driver_info[redfish_password]}");
    assert!(
        copied.contains("copy") && !copied.contains("s3cret"),
        "{copied}"
    );
    // Braces that form no known placeholder are kept, because a password can contain them.
    assert_eq!(
        extra("/extra/word", "pa}s{s}{1}"),
        r#"{"word":"pa}s{s}{1}"}"#
    );
    // Each action doubles the output of the previous one, until the size limit stops the rule.
    let twice = json!({"op": "set-plugin-data", "args": {"path": "a", "value": "{plugin_data[a]}{plugin_data[a]}"}});
    let mut actions =
        vec![json!({"op": "set-plugin-data", "args": {"path": "a", "value": "abcd"}})];
    actions.extend(vec![twice; 40]);
    let large = applied(&[json!({"actions": actions})]).expect_err("it is too much");
    assert!(large.contains("262144 bytes"), "{large}");
    for action in [
        json!({"op": "api-call", "args": {"url": "http://{inventory[hostname]}/"}}),
        json!({"op": "api-call", "args": {"url": "file:///a"}}),
        json!({"op": "api-call", "args": {"url": "http://a.test", "timeout": 61}}),
        json!({"op": "api-call", "args": {"url": "http://a.test", "headers": ["a"]}}),
        json!({"op": "api-call", "args": {"url": "http://a.test", "proxies": {}}}),
        json!({"op": "del-port-attribute", "args": {"port_id": "a", "path": "/address"}}),
        json!({"op": "set-attribute", "args": {"path": "/power_state", "value": "power on"}}),
        json!({"op": "set-attribute", "args": {"path": "/extra/a"}}),
        json!({"op": "fail", "args": {"msg": "", "why": ""}}),
    ] {
        check_action(&action).expect_err("refused when the rule is made");
    }
    check_condition(&json!({"op": "matches", "args": ["a", "("]})).expect_err("no expression");
}

#[test]
fn requests_are_few_and_what_a_machine_says_is_encoded_in_them() {
    let calls = |items: Value| {
        let action = json!({"op": "api-call", "args": ["http://a.test/{item}?a=1"], "loop": items});
        applied(&[json!({"actions": [action]})]).map(|outcome| outcome.calls)
    };
    let one = calls(json!(["a b/c?d"])).expect("a request");
    assert_eq!(&*one[0].url, "http://a.test/a%20b%2Fc%3Fd?a=1");
    assert!(calls(json!(vec![1; 9])).unwrap_err().contains("8 requests"));
    assert!(
        calls(json!(["a".repeat(9000)]))
            .unwrap_err()
            .contains("8192 bytes")
    );
}

fn set(path: &str, value: &str) -> Value {
    json!({"op": "set-attribute", "args": {"path": path, "value": value}})
}

/// Validates and applies the rules, and returns the fields of the node.
fn fields_after(
    mut node: NodeRecord,
    rules: &[Value],
    plugin_data: Value,
) -> Result<Value, String> {
    for rule in rules {
        let list = |name: &str| rule[name].as_array().into_iter().flatten();
        list("conditions").try_for_each(check_condition)?;
        list("actions").try_for_each(check_action)?;
    }
    let rules: Vec<_> = rules
        .iter()
        .zip(1..)
        .map(|(body, n)| rule(n, body.clone()))
        .collect();
    let known = plugin_data.as_object().cloned().unwrap_or_default();
    let outcome = apply(
        &rules,
        &node,
        &inventory(),
        known,
        Ports::default(),
        &Enabled::everything(),
    )?;
    outcome
        .edits
        .into_iter()
        .for_each(|edit| edit.apply(&mut node));
    Ok(fields::of(&node).into())
}

#[test]
fn values_are_compared_as_rules_for_ironic_expect() {
    for (op, args, expected) in [
        ("eq", json!(["007", "7"]), false),
        ("eq", json!(["1.10", "1.1"]), false),
        ("lt", json!(["10", "9"]), true),
        (
            "lt",
            json!({"values": [10, 9], "force_strings": true}),
            true,
        ),
        ("one-of", json!(["1e3", ["1000"]]), false),
        ("eq", json!(["{node.maintenance}", "False"]), true),
        ("eq", json!(["{node.maintenance}", "false"]), true),
        ("matches", json!(["{node.owner}", "None"]), true),
        ("is-empty", json!(["None"]), true),
        ("is-empty", json!([0]), false),
        ("eq", json!(["{node.power_interface}", "redfish"]), true),
        ("eq", json!(["{node.provision_state}", "enroll"]), true),
        ("contains", json!(["S{{7}}", "{[0-9]}\\Z"]), true),
        ("contains", json!(["{inventory[gpu]}", "^{"]), true),
        // Ironic would search the placeholder.
        ("contains", json!(["{inventory[gpu]}", "gpu"]), false),
    ] {
        let condition = json!({"op": op, "args": args});
        assert_eq!(check_condition(&condition), Ok(()));
        assert_eq!(evaluate(condition.clone()), Ok(expected), "{condition}");
    }
    for (makers, expected) in [(["Dell", "AC.E"], true), (["Dell", "item"], false)] {
        let args = ["{inventory[system_vendor][manufacturer]}", "^{item}"];
        let condition = json!({"op": "contains", "args": args, "loop": makers});
        assert_eq!(evaluate(condition), Ok(expected), "{makers:?}");
    }
}

/// The rules have the conditions and actions of Kayobe's eight default rules
/// (`ansible/inventory/group_vars/all/inspector`).
#[test]
fn rules_that_copy_only_the_values_that_a_machine_has() {
    let empty = |op: &str, value: &str| json!({"op": op, "args": {"value": value}});
    let differs = |value: &str, regex: &str| json!({"op": "!matches", "args": {"value": value, "regex": regex}});
    let exists = |place: &str| differs(place, &place.replace('[', "\\[").replace(']', "\\]"));
    let copy = |conditions: Value, path: &str, value: &str| json!({"conditions": conditions, "actions": [set(path, value)]});
    let (serial, mac) = (
        "{plugin_data[root_disk][serial]}",
        "{plugin_data[boot_interface]}",
    );
    let port = "{all_interfaces.eth0.lldp_processed.switch_port_description}";
    let escaped = port
        .replace('{', "\\{")
        .replace('.', "\\.")
        .replace('}', "\\}");
    let no_hint = empty("is-empty", "{node.properties[root_device]}");
    let mut rules = vec![
        copy(
            json!([no_hint, empty("!is-empty", serial)]),
            "/properties/root_device/serial",
            serial,
        ),
        copy(json!([exists(mac)]), "/extra/pxe_interface_mac", mac),
        copy(
            json!([
                differs(port, &escaped),
                differs(port, "^Port-channel ?([0-9/]*)$")
            ]),
            "/name",
            port,
        ),
    ];
    for key in ["deploy_kernel", "deploy_ramdisk"] {
        let is_unset = empty("is-empty", &format!("{{node.driver_info[{key}]}}"));
        rules.push(copy(
            json!([is_unset]),
            &format!("/driver_info/{key}"),
            "http://a.test/",
        ));
    }
    for key in ["manufacturer", "serial_number", "product_name"] {
        let place = format!("{{inventory[system_vendor][{key}]}}");
        let conditions = json!([exists("{inventory[system_vendor]}"), exists(&place)]);
        rules.push(copy(
            conditions,
            &format!("/extra/system_vendor/{key}"),
            &place,
        ));
    }
    let vendor = json!({"manufacturer": "ACME Inc.", "serial_number": "S{7}"});

    let bare = fields_after(node(), &rules, json!({})).expect("missing values are no error");
    assert_eq!(bare["extra"], json!({"system_vendor": vendor}));
    assert_eq!(bare["properties"].get("root_device"), None);
    assert_eq!(bare["driver_info"]["deploy_ramdisk"], "http://a.test/");
    assert_eq!(bare["name"], Value::Null);

    let collected = json!({"root_disk": {"serial": "007"}, "boot_interface": "52:54:00:00:00:01"});
    let full = fields_after(node(), &rules, collected).expect("valid");
    assert_eq!(full["extra"]["pxe_interface_mac"], "52:54:00:00:00:01");
    assert_eq!(full["properties"]["root_device"], json!({"serial": "007"}));
}

#[test]
fn a_dot_is_part_of_a_key_in_a_path_with_slashes() {
    let paths = ["/extra/eth0.100", "extra/a.b/c", "extra.d.e", "/extra.f"];
    let rule = json!({"actions": paths.map(|path| set(path, "x"))});
    let extra = json!({"eth0.100": "x", "a.b": {"c": "x"}, "d": {"e": "x"}, "f": "x"});
    assert_eq!(
        fields_after(node(), &[rule], json!({})).expect("valid")["extra"],
        extra
    );
}

#[test]
fn rules_set_the_driver_the_interfaces_and_the_shard() {
    let after =
        |node, actions: Value| fields_after(node, &[json!({"actions": actions})], json!({}));
    let media = set("/boot_interface", "redfish-virtual-media");
    let mut expected = Value::Object(fields::of(&node()));
    expected["boot_interface"] = json!("redfish-virtual-media");
    expected["shard"] = json!("32");
    let shard = set("/shard", "{inventory[cpu][count]}");
    assert_eq!(after(node(), json!([media, shard])), Ok(expected));

    let mut old = node();
    old.interfaces.boot = "pxe".into();
    let ipmi = after(old, json!([set("/driver", "ipmi")])).expect("valid");
    assert_eq!(
        ["driver", "power_interface", "boot_interface"].map(|field| ipmi[field].as_str()),
        ["ipmi", "ipmitool", "pxe"].map(Some)
    );

    let mut commanded = node();
    commanded.driver_info = Json::parse(r#"{"redfish_ssh_command": "reset"}"#).expect("JSON");
    for (actions, error) in [
        (
            json!([set("/driver", "ipmi"), media]),
            "not supported by hardware type",
        ),
        (json!([set("/driver", "ilo")]), "Could not find"),
        (
            json!([set("/boot_interface", "{inventory[cpu]}")]),
            "must be a text",
        ),
        (json!([set("/shard", &"a".repeat(256))]), "255 characters"),
        (json!([set("/maintenance", "true")]), "cannot change"),
        (json!([set("/{node.driver}", "a")]), "cannot change"),
        (
            json!([set("/console_interface", "redfish-ssh")]),
            "redfish_ssh_command",
        ),
    ] {
        let found = after(commanded.clone(), actions.clone()).expect_err("invalid");
        assert!(found.contains(error), "{actions}: {found}");
    }
}

#[test]
fn a_dot_separates_keys_below_root_device_and_capabilities() {
    let actions = [
        set("/properties/root_device.serial", "007"),
        set("/instance_info/capabilities.boot_mode", "uefi"),
    ];
    let after = fields_after(node(), &[json!({"actions": actions})], json!({})).expect("valid");
    assert_eq!(after["properties"]["root_device"], json!({"serial": "007"}));
    assert_eq!(after["instance_info"]["capabilities"]["boot_mode"], "uefi");
}

#[test]
fn an_enabled_console_keeps_its_driver_and_its_interface() {
    let after = |path: &str, value: &str| {
        let mut node = node();
        node.console_enabled = true;
        fields_after(node, &[json!({"actions": [set(path, value)]})], json!({}))
    };
    for (path, value) in [("/driver", "ipmi"), ("/console_interface", "redfish-ssh")] {
        let error = after(path, value).expect_err("refused");
        assert!(error.contains("console is enabled"), "{path}: {error}");
    }
    after("/driver", "redfish").expect("no change");
    after("/boot_interface", "redfish-virtual-media").expect("another interface");
}

#[test]
fn an_item_cannot_make_a_regular_expression_large() {
    let search =
        |item: &str| evaluate(json!({"op": "contains", "args": ["b", "{item}"], "loop": [item]}));
    assert_eq!(search(&"a".repeat(1000)), Ok(false));
    let large = "(a{{99}}){{999}}";
    let error = search(large).expect_err("too large");
    assert!(error.contains("more than 65536 bytes"), "{error}");
    let written = json!({"op": "contains", "args": ["b", "a{5000}"]});
    assert_eq!(evaluate(written), Ok(false));
}
