//! Generated texts with `password=…`: the value is masked wherever the pair stands.

use super::{MASK, SECRET_PARTS, mask_text, may_hold_secret};
use proptest::prelude::*;
use proptest::sample::select;

proptest! {
    #[test]
    fn the_value_of_a_secret_key_is_masked_and_nothing_else(
        before in "(http://h/\\?|a=b&)?[a-z ä“:]{0,3}",
        key in select(SECRET_PARTS),
        (quote, value) in prop_oneof![("", "[A-Z=/ä]{1,6}"), ("['\"]", "[A-Z ,&]{1,6}")],
        after in "([ &,;]x=y)?",
    ) {
        let text = |value: &str| format!("{before}{key}={quote}{value}{quote}{after}");
        prop_assert!(may_hold_secret(&text(&value)));
        prop_assert_eq!(mask_text(&text(&value)), Some(text(MASK)));
    }
}
