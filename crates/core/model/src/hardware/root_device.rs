//! Validates root device hints, by which the deploy agent chooses the disk for the image. The agent
//! would refuse invalid hints too, but only after the machine has booted it.
//!
//! Sources: ironic-python-agent `device_hints.py`, oslo.utils `specs_matcher.py`.

pub mod choice;

use super::DeployInterface;
use crate::driver::python::{bool_from_str, display, is_truthy};
use crate::node::ramdisk::boots_from_volume;
use crate::node::record::NodeRecord;
use crate::text::one_line;
use serde_json::Value;

pub(crate) const NAMES: [&str; 12] = [
    "size",
    "model",
    "wwn",
    "serial",
    "vendor",
    "wwn_with_extension",
    "wwn_vendor_extension",
    "name",
    "rotational",
    "hctl",
    "by_path",
    "tran",
];

const RANGE: &str = "<range-in>";

/// Each operator comes before those that are a prefix of it.
const OPERATORS: [&str; 17] = [
    "<or>", "<all-in>", RANGE, "<in>", "==", "=", "!=", ">=", "<=", ">", "<", "s==", "s!=", "s<=",
    "s<", "s>=", "s>",
];

/// The longest part of a wrong hint that a message repeats; a `by_path` fits.
const SHOWN_CHARS_MAX: usize = 120;

/// Checks the hints that a deployment would use: those in `instance_info`, or else those in
/// `properties`.
pub(super) fn check(node: &NodeRecord) -> Result<(), String> {
    if node.interfaces.deploy == DeployInterface::Ramdisk || boots_from_volume(node) {
        return Ok(());
    }
    for (field, fields) in [
        ("instance_info", node.instance_info.summary()),
        ("properties", &node.properties),
    ] {
        if let Some(hints) = fields
            .to_map()
            .get("root_device")
            .filter(|hints| is_truthy(hints))
        {
            return check_hints(hints).map_err(|reason| {
                format!(
                    "Failed to validate the root device hints (from the node's {field}) for node {}: {reason}",
                    node.id
                )
            });
        }
    }
    Ok(())
}

/// Checks the value of `root_device`.
///
/// # Errors
/// What is wrong, with the value.
pub fn check_hints(hints: &Value) -> Result<(), String> {
    let hints = hints.as_object();
    let hints = hints.ok_or(r#"root_device must be an object, such as {"name": "/dev/sda"}"#)?;
    for (name, value) in hints {
        if !NAMES.contains(&name.as_str()) {
            return Err(format!(
                "The hint \"{}\" is invalid. Valid hints are: {}",
                one_line(name, SHOWN_CHARS_MAX),
                NAMES.join(", ")
            ));
        }
        check_hint(name, value).map_err(|reason| {
            let shown = one_line(&display(value), SHOWN_CHARS_MAX);
            format!("Root device hint \"{name}\" {reason}. Current value: {shown}")
        })?;
    }
    Ok(())
}

fn check_hint(name: &str, value: &Value) -> Result<(), &'static str> {
    let expression = display(value).trim().to_lowercase();
    let (operator, operands) = parse(&expression).ok_or("lacks a value")?;
    match name {
        "rotational" => bool_from_str(&expression)
            .map(drop)
            .ok_or("is not a Boolean value"),
        // Ironic leaves this check to the agent.
        "size" if operator == RANGE => is_range(operands)
            .then_some(())
            .ok_or("is not a range such as `<range-in> [ 400 500 ]`"),
        "size" if operator.is_empty() => check_size(operands),
        "size" => operands.split(operator).try_for_each(check_size),
        _ if value.is_string() => Ok(()),
        _ => Err("is not a string value"),
    }
}

/// Splits an expression into its operator, which can be empty, and the rest. Returns `None` if the
/// rest does not begin with a value.
fn parse(expression: &str) -> Option<(&'static str, &str)> {
    let operator_of = |text: &str| {
        OPERATORS
            .into_iter()
            .find(|operator| text.starts_with(operator))
    };
    let operator = operator_of(expression).unwrap_or_default();
    let rest = expression[operator.len()..].trim_start();
    (!rest.is_empty() && operator_of(rest).is_none()).then_some((operator, rest))
}

fn check_size(text: &str) -> Result<(), &'static str> {
    // Python allows an underscore between digits.
    let groups: Vec<&str> = text.trim().split('_').collect();
    match groups.concat().parse::<i128>() {
        Ok(size) if size <= 0 => Err("should be a positive integer"),
        Ok(_) if !groups.contains(&"") => Ok(()),
        _ => Err("is not an integer value (a number of GiB, without a unit)"),
    }
}

fn is_range(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let ["[" | "(", low, high, "]" | ")", ..] = words[..] else {
        return false;
    };
    matches!((low.parse::<f64>(), high.parse::<f64>()), (Ok(low), Ok(high)) if low <= high)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hardware::{Provided, Slot, Validation, validate};
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn hints_have_ironics_names_types_and_operators() {
        for valid in [
            json!({"size": 480, "rotational": false, "name": "/dev/sda", "hctl": "1:0:0:0"}),
            json!({"size": ">= 100", "rotational": "No", "model": "<in> PERC H7"}),
            json!({"size": "<or> 480 <or> 960", "rotational": 1, "vendor": "ACME Inc."}),
            json!({"size": "<range-in> ( 400 500.5 ]", "serial": "S== 12345678"}),
            json!({"tran": "nvme"}),
            json!({"size": "=1_000", "by_path": "s== /dev/disk/by-path/pci-0000:00:17.0-ata-2"}),
        ] {
            assert_eq!(check_hints(&valid), Ok(()), "{valid}");
        }
        for (hints, error) in [
            (json!("/dev/sda"), "must be an object"),
            (json!({"deviceName": "/dev/sda"}), "Valid hints are: size"),
            (json!({"size": "480GB"}), "not an integer"),
            (json!({"size": 4.5}), "not an integer"),
            (json!({"size": true}), "not an integer"),
            (json!({"size": "> 100 < 200"}), "not an integer"),
            (json!({"size": "<or> 480 <or>"}), "not an integer"),
            (json!({"size": 0}), "positive"),
            (json!({"size": "<range-in> [400 500]"}), "not a range"),
            (json!({"size": "<range-in> [ 500 400 ]"}), "not a range"),
            (json!({"serial": 12_345_678}), "not a string"),
            (json!({"name": null}), "not a string"),
            (json!({"name": " "}), "lacks a value"),
            (json!({"name": "s=="}), "lacks a value"),
            (json!({"size": "=> 100"}), "lacks a value"),
            (json!({"rotational": "ssd"}), "not a Boolean"),
            (json!({"rotational": "== true"}), "not a Boolean"),
        ] {
            let found = check_hints(&hints).expect_err("invalid");
            assert!(found.contains(error), "{hints}: {found}");
        }
    }

    #[test]
    fn a_deployment_needs_valid_capabilities_and_the_hints_that_it_uses() {
        let reason = |deploy: &str, properties: Value, mut instance: Value| {
            let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
            node.interfaces.deploy = deploy.into();
            instance["image_source"] = json!("file:///image");
            node.properties = Json::parse(&properties.to_string()).unwrap();
            node.instance_info = Json::parse(&instance.to_string()).unwrap().into();
            match validate(&node, Slot::Deploy, Provided::default()) {
                Validation::Good => String::new(),
                Validation::Bad(reason) => reason.into(),
            }
        };
        let hints = |size: &str| json!({"root_device": {"size": size}});
        let no_hints = || json!({"root_device": {}});
        assert!(reason("direct", hints("1G"), no_hints()).contains("node's properties"));
        assert!(reason("direct", hints("1"), hints("1G")).contains("node's instance_info"));
        assert_eq!(reason("direct", hints("1G"), hints("1")), "");
        assert_eq!(reason("fake", hints("1G"), no_hints()), "");
        let capabilities = json!({"capabilities": "{"});
        assert!(reason("direct", no_hints(), capabilities).contains("parsing capabilities"));
    }

    proptest! {
        #[test]
        fn a_size_is_valid_with_each_operator_and_not_with_a_unit(
            operator in "(=|==|!=|<|<=|>|>=|<or>)? {0,2}",
            size in 1..u64::MAX,
            unit in " ?[GTä]i?B?",
        ) {
            prop_assert_eq!(check_hint("size", &json!(format!("{operator}{size}"))), Ok(()));
            let with_unit = json!(format!("{operator}{size}{unit}"));
            prop_assert!(check_hint("size", &with_unit).is_err());
        }

        #[test]
        fn any_hint_gets_a_short_message(name in "size|name|rotational|.{0,200}", value in "[<>=s!İ 1_orin-]{0,200}") {
            let error = check_hints(&json!({ name: value })).err().unwrap_or_default();
            prop_assert!(error.chars().count() < 300, "{}", error);
        }
    }
}
