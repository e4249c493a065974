//! Property tests of the templates in inspection rules: values that a machine reports are inserted
//! literally and do not affect the surrounding text.

use super::{INSERTED_BYTES_MAX, fill, fill_url};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Map, Value, json};
use std::cell::Cell;

/// A pattern for values that a machine reports, built from the special characters of templates and
/// URLs.
const REPORTED: &str = "(\\{node\\.name\\}|[{}/?&=#%. aä]){0,5}";
/// A pattern for all spellings of the placeholder `{inventory.disks.0}`.
const PLACE: &str = "\\{inventory(\\.disks|\\[disks\\])(\\.0|\\[0\\])\\}";

fn view(reported: &Value) -> Map<String, Value> {
    let view = json!({"inventory": {"disks": [reported]}, "node": {"name": "other"}});
    view.as_object().unwrap().clone()
}

fn filled(text: &str, reported: &Value, bytes_max: usize) -> Result<Value, String> {
    fill(&json!(text), &view(reported), &Cell::new(bytes_max))
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).unwrap());
        bytes.extend(part[2..].bytes());
    }
    String::from_utf8(bytes).unwrap()
}

proptest! {
    #[test]
    fn places_are_filled_once_and_within_the_limit(
        parts in vec(("[a{} ä]{0,4}", PLACE), 0..4),
        reported in REPORTED,
    ) {
        let (mut template, mut wanted) = (String::new(), String::new());
        for (text, place) in &parts {
            template += &(text.replace('{', "{{").replace('}', "}}") + place);
            wanted += &format!("{text}{reported}");
        }
        let bytes = parts.len() * reported.len();
        prop_assert_eq!(filled(&template, &json!(reported), bytes), Ok(json!(wanted)));
        if bytes > 0 {
            prop_assert!(filled(&template, &json!(reported), bytes - 1).is_err());
        }
    }

    #[test]
    fn a_place_alone_keeps_the_type_of_its_value(place in PLACE, numbers in any::<Vec<i64>>()) {
        for value in [json!(numbers), json!(numbers.first())] {
            prop_assert_eq!(filled(&place, &value, INSERTED_BYTES_MAX), Ok(value.clone()));
            let in_text = filled(&format!("{place} "), &value, INSERTED_BYTES_MAX);
            prop_assert_eq!(in_text, Ok(json!(format!("{value} "))));
        }
    }

    #[test]
    fn a_text_without_places_is_not_changed(password in "([{}]?[a.\\[ä]{1,3}){0,4}[{}]?") {
        prop_assert_eq!(filled(&password, &Value::Null, 0), Ok(json!(password)));
    }

    #[test]
    fn a_place_without_a_value_is_an_error(end in "\\[[1-9]\\]|\\.x|\\[0\\]\\.x|\\[-1\\]") {
        let place = format!("a{{inventory.disks{end}}}");
        prop_assert!(filled(&place, &json!("text"), INSERTED_BYTES_MAX).is_err());
    }

    #[test]
    fn a_machine_cannot_change_the_form_of_a_url(place in PLACE, reported in REPORTED) {
        let url = fill_url(&format!("http://h/a/{place}/b?c={place}&d"), &view(&json!(reported))).unwrap();
        let parts: Vec<&str> = url.split(['/', '?', '&', '=', '#', ' ']).collect();
        let ["http:", "", "h", "a", segment, "b", "c", parameter, "d"] = parts[..] else {
            panic!("{url}");
        };
        // Servers remove the segments `.` and `..` (RFC 3986 §5.2.4).
        prop_assert!(segment != "." && segment != "..", "{}", url);
        prop_assert_eq!(percent_decoded(segment), &*reported);
        prop_assert_eq!(percent_decoded(parameter), reported);
    }
}
