//! Lists of machines: CSV, JSON, YAML, Ansible's INI and XLSX.

use crate::corpus::{files, text};
use baton_inventory::{read, write_csv};
use regex_lite::{Captures, Regex};
use std::sync::LazyLock;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &["crates/core/inventory"];

/// A range such as `n[0:99999]` is meant to cost more than its bytes. Other tests check its limit.
const HOSTS_MAX: u64 = 1000;

/// Returns an upper bound of the hosts that Ansible's ranges in a text stand for.
fn hosts_of_ranges(text: &str) -> u64 {
    static END: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\[[^\[\]:]*:\+?(\d+|\w\b)").unwrap());
    let hosts = |found: Captures<'_>| {
        found[1]
            .parse()
            .map_or(52, |end: u64| end.saturating_add(1))
    };
    END.captures_iter(text)
        .map(hosts)
        .fold(1, u64::saturating_mul)
}

/// Reads a file. The input is also written as a password, and read back unchanged.
pub fn check(input: &[u8]) {
    let text = text(input);
    if hosts_of_ranges(&text) > HOSTS_MAX {
        return;
    }
    if let Ok(inventory) = read(input) {
        assert!(!inventory.rows.is_empty());
    }
    let password = text.into_owned();
    if (1..100).contains(&password.len()) {
        let file = write_csv(&["name", "password"], &[vec!["a".into(), password.clone()]]);
        let row = read(file.as_bytes())
            .ok()
            .map(|mut file| file.rows.remove(0));
        if let Some(Ok(machine)) = row.map(|row| row.machine) {
            assert_eq!(machine.password.unwrap().expose(), &password);
        }
    }
}

/// Returns the workbook of the tests.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    files("crates/core/inventory", "xlsx")
}
