//! Checks that the documentation of `driver_info` lists every key that the code reads from that
//! field.
//!
//! The sources are searched as text. If a function reads `driver_info`, every `snake_case` string
//! in the function is assumed to be a key. So is the value of a constant of the same file that the
//! function uses. A key that is built at run time, or passed in by another function, is not
//! detected.

use super::Finding;
use super::tree::Tree;
use crate::driver_info;

/// Code patterns that mark a function as a reader of `driver_info`.
const READS: &[&str] = &["driver_info.to_map()", "driver_info[", "driver_info]"];

/// The folder of the `driver_info` parsers. All functions in it count as readers.
const PARSERS: &str = "crates/core/model/src/driver/";

/// Strings that occur in functions that read `driver_info`, but are not keys of `driver_info`.
const NOT_KEYS: &[&str] = &[
    "agent_secret_token",
    "driver_info",
    "instance_info",
    "ipmi_",
    "ramdisk_kernel_arguments",
    "redfish_",
    "resource_class",
    "static_address",
    "vnc_host",
    "vnc_port",
];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let documented = driver_info::keys();
    let sources = tree.production();
    let sources = sources.filter(|(path, _)| !path.starts_with("scripts/"));
    sources
        .flat_map(|(path, code)| keys_read(path, code).map(move |key| (path, key)))
        .filter(|(_, key)| !documented.contains(key) && !NOT_KEYS.contains(key))
        .map(|(path, key)| {
            let text = format!(
                "`{key}` looks like a key of driver_info: add it to the driver properties or to \
                 scripts/xtask/src/driver_info.rs, or else to NOT_KEYS in tidy/driver_keys.rs"
            );
            Finding::file(path, text)
        })
        .collect()
}

fn keys_read<'a>(path: &'a str, code: &'a str) -> impl Iterator<Item = &'a str> {
    let readers = code.split("fn ").filter(|function| {
        path.starts_with(PARSERS) || READS.iter().any(|read| function.contains(read))
    });
    readers
        .flat_map(move |function| {
            let used = constants(code).filter(|(name, _)| function.contains(name));
            function.split('"').chain(used.map(|(_, value)| value))
        })
        .filter(|text| {
            text.contains('_')
                && text.starts_with(|c: char| c.is_ascii_lowercase())
                && text
                    .chars()
                    .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
        })
}

/// Names and values of the string constants.
fn constants(code: &str) -> impl Iterator<Item = (&str, &str)> {
    code.lines().filter_map(|line| {
        let (name, value) = line.split_once("const ")?.1.split_once(": &str = \"")?;
        Some((name, value.strip_suffix("\";")?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_the_page_lacks_are_found() {
        let code = r#"
            const KEY: &str = "by_constant";
            fn reads() { let info = node.driver_info.to_map(); info.get("by_literal"); }
            fn reads_too() { flag(&node.driver_info.to_map(), KEY) }
            fn documented() { node.driver_info.to_map().get("ipmi_address") }
            fn unrelated() { node.properties.to_map().get("cpu_arch") }
        "#;
        let tree = Tree::of(&[
            ("crates/clients/provision/src/a.rs", code),
            (
                "crates/core/model/src/driver/b.rs",
                r#"fn parse() { get("ipmi_new") }"#,
            ),
        ]);
        let findings = check(&tree);
        let keys = findings.iter().filter_map(|one| one.text.split('`').nth(1));
        assert_eq!(
            keys.collect::<Vec<_>>(),
            ["by_literal", "by_constant", "ipmi_new"]
        );
    }
}
