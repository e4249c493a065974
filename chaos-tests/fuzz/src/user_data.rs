//! User data for cloud-init, and public SSH keys.

use crate::corpus::text;
use baton_inventory::{ssh_key, user_data};

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/core/inventory/src/user_data.rs",
    "crates/core/fleet/src/kinds/deploy/tests/user_data.rs",
];

/// Normalizing removes only what editors add, and warnings are short lines.
pub fn check(input: &[u8]) {
    let text = text(input);
    let content = |text: &str| text.replace(['\r', '\u{feff}'], "");
    assert_eq!(content(&user_data::normalized(&text)), content(&text));
    for warning in user_data::warnings(&text, None, true) {
        assert!(
            warning.len() < 1000 && !warning.contains(char::is_control),
            "{warning:?}"
        );
    }
    assert!(!ssh_key::is_complete(&text) || text.split_whitespace().count() > 1);
}

/// The tests have all that is needed.
#[must_use]
pub const fn seeds() -> Vec<Vec<u8>> {
    Vec::new()
}
