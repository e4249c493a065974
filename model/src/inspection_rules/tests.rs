//! Tests that apply inspection rules to a sample node, one operator or action at a time.

use super::*;
use crate::ids::{NodeId, WallMs};
use uuid::Uuid;

fn rule(number: u128, body: Value) -> Arc<Object> {
    let mut rule = Object::new(Kind::InspectionRule, Uuid::from_u128(number), WallMs(0));
    rule.body = Json::from_map(body.as_object().expect("an object"));
    Arc::new(rule)
}

fn node() -> NodeRecord {
    let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
    let json = |value: Value| Json::from_map(value.as_object().expect("an object"));
    node.driver_info = json(json!({"redfish_password": "s3cret", "redfish_address": "old"}));
    node.properties = json(json!({"memory_mb": 65_536}));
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
