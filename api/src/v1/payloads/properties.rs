//! Generated texts with URLs: no login and no signature reaches a notification.

use super::mask_settings_and_urls;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

/// Each secret part has an upper-case letter, and nothing else has one.
const URL: &str = "(https?|oci)://([A-Z]{1,3}(:[A-Z][A-Z:@%!]{0,4})?@)?(h|h:80|\\[::1\\])\
                   (/[a-z.@]{0,4}){0,2}(\\?s=[A-Z][A-Z/@&=]{0,4})?";

fn masked(mut value: Value) -> Value {
    mask_settings_and_urls(&mut value);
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
}
