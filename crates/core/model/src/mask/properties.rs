//! Property tests with generated texts that contain `password=…` and URLs: secrets are masked at
//! any position.

use super::{Audience, MASK, SECRET_PARTS, mask, mask_pairs, may_hold_secret};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

/// A pattern for URLs. Each secret part has an upper-case letter and no other part has one, so an
/// upper-case letter in the output is a leak.
const URL: &str = "(https?|oci)://([A-Z]{1,3}(:[A-Z][A-Z:@%!]{0,4})?@)?(h|h:80|\\[::1\\])\
                   (/[a-z.@]{0,4}){0,2}(\\?s=[A-Z][A-Z/@&=]{0,4})?";

fn masked(mut value: Value) -> Value {
    mask(&mut value, Audience::Reader);
    value
}

proptest! {
    #[test]
    fn no_secret_of_any_url_in_a_text_survives(parts in vec(("[ \n,;\"(]|: |\",\"", URL), 1..4)) {
        let text: String = parts.into_iter().flat_map(<[String; 2]>::from).collect();
        let shown = masked(json!({"steps": [{"error": text}]})).to_string();
        prop_assert!(!shown.contains(|c: char| c.is_ascii_uppercase()), "{}", shown);
    }

    #[test]
    fn a_text_without_secrets_is_not_changed(
        text in "([a-z ?@]{0,6} (https?|oci)://h(:80)?(/[a-z.@:]{1,4}){0,2} ){0,3}",
    ) {
        prop_assert_eq!(masked(json!(text)), json!(text));
    }

    #[test]
    fn the_value_of_a_secret_key_is_masked_and_nothing_else(
        before in "(http://h/\\?|a=b&)?[a-z ä“:]{0,3}",
        key in select(SECRET_PARTS),
        (quote, value) in prop_oneof![("", "[A-Z=/ä]{1,6}"), ("['\"]", "[A-Z ,&]{1,6}")],
        after in "([ &,;]x=y)?",
    ) {
        let text = |value: &str| format!("{before}{key}={quote}{value}{quote}{after}");
        prop_assert!(may_hold_secret(&text(&value)));
        prop_assert_eq!(mask_pairs(&text(&value)), Some(text(MASK)));
    }
}
