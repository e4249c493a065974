//! Ironic options that baton refuses, each with a text that says what to use instead.
//!
//! They are listed in `config/ironic-options.txt`. The first lines of that file explain its format.

use crate::config::Config;

const TABLE: &str = include_str!("../ironic-options.txt");

/// Returns the groups of refused options. Each group has a text that says what to use instead, and
/// the names of its options: `section.key`, or `[section]` for a whole section.
pub fn refused() -> impl Iterator<Item = (&'static str, impl Iterator<Item = &'static str>)> {
    TABLE
        .split("\n\n")
        .filter(|group| !group.starts_with('#'))
        .filter_map(|group| group.trim().split_once('\n'))
        .map(|(text, names)| (text, names.split_whitespace()))
}

/// Returns the text that says what to use instead of this Ironic option. `None` if the option is
/// not refused, because Ironic does not have it or because baton supports it.
pub(crate) fn instead_of(section: &str, key: &str) -> Option<&'static str> {
    let text_of = |wanted: String| {
        refused().find_map(|(text, mut names)| names.any(|name| name == wanted).then_some(text))
    };
    text_of(format!("{section}.{key}")).or_else(|| text_of(format!("[{section}]")))
}

/// Names the right section for an option that is in another of baton's sections by mistake.
pub(crate) fn misplaced(config: &Config, section: &str, key: &str) -> Option<String> {
    let name = format!("{section}.{key}");
    if refused().any(|(_, mut names)| names.any(|one| one == name))
        || config.spec(section, key).is_some()
        || !config.specs().any(|spec| spec.section == section)
    {
        return None;
    }
    let specs = config.specs().filter(|spec| spec.key == key);
    let homes: Vec<_> = specs.map(|spec| format!("`[{}]`", spec.section)).collect();
    // Ironic can have a common name, such as `username`, in this section too.
    let is_ambiguous = homes.len() > 1 && instead_of(section, key).is_some();
    (!homes.is_empty() && !is_ambiguous).then(|| format!("it belongs to {}", homes.join(" or ")))
}
