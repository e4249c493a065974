//! The filter on any field, such as `extra/team=db` or `inventory/disks/count<12`.

use super::findings::Findings;
use super::{FieldPath, FieldReader, Root};
use crate::admin::select::{WORDS_MAX, glob_matches};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::Value;
use std::cmp::Ordering;

/// The value that matches a field that is missing or empty.
const NONE: &str = "none";

const TRUE: [&str; 2] = ["yes", "true"];
const FALSE: [&str; 2] = ["no", "false"];

#[derive(Debug)]
enum Comparison {
    /// One of these patterns, which are in lower case, matches.
    AnyOf(Vec<String>),
    NoneOf(Vec<String>),
    /// The field is less, or greater, than the number.
    Number(Ordering, f64),
}

#[derive(Debug)]
pub(in crate::admin::select) struct FieldFilter {
    pub(in crate::admin::select) path: FieldPath,
    comparison: Comparison,
}

impl FieldFilter {
    /// `condition` is the part of the term after the path, such as `!=db`.
    pub(in crate::admin::select) fn parse(
        path: FieldPath,
        condition: &str,
    ) -> Result<Self, String> {
        let patterns = |list: &str| {
            let patterns = Vec::from_iter(list.split(',').map(str::to_lowercase));
            // With an empty shell variable, `!=` would select all nodes.
            if patterns.len() > WORDS_MAX || patterns.iter().any(String::is_empty) {
                return Err(format!(
                    "`{path}` needs a value, or a few with commas; `{NONE}` matches an empty field"
                ));
            }
            Ok(patterns)
        };
        let number = |text: &str| {
            // As a number, version 7.10 would be less than 7.9.
            if matches!(path.root, Root::Findings(Findings::Firmware)) {
                return Err("versions of firmware have no order; use `=` or `!=`".to_owned());
            }
            number_in(text).ok_or_else(|| format!("`<` and `>` need a number, not '{text}'"))
        };
        let comparison = match condition.split_at_checked(1) {
            Some(("=", list)) => Comparison::AnyOf(patterns(list)?),
            Some(("<", text)) => Comparison::Number(Ordering::Less, number(text)?),
            Some((">", text)) => Comparison::Number(Ordering::Greater, number(text)?),
            _ => match condition.strip_prefix("!=") {
                Some(list) => Comparison::NoneOf(patterns(list)?),
                None => return Err(format!("write `=`, `!=`, `<` or `>` after `{path}`")),
            },
        };
        Ok(Self { path, comparison })
    }

    /// A node whose value is unknown matches no filter, not even a negated one.
    pub(in crate::admin::select) fn fits(
        &self,
        reader: &FieldReader,
        state: &ClusterState,
        node: &NodeRecord,
    ) -> bool {
        let value = reader.value(&self.path, state, node);
        value.is_some_and(|value| match &self.comparison {
            Comparison::AnyOf(patterns) => matches_any(patterns, &value),
            Comparison::NoneOf(patterns) => !matches_any(patterns, &value),
            Comparison::Number(ordering, limit) => has_number(&value, *ordering, *limit),
        })
    }

    /// Returns the excluded values that some node must have, because a mistyped one excludes
    /// nothing. Hardware and firmware are compared with what is wanted, which no machine may have
    /// yet.
    fn excluded(&self) -> Vec<String> {
        let (Comparison::NoneOf(patterns), Root::Node(_) | Root::Fact(_)) =
            (&self.comparison, self.path.root)
        else {
            return Vec::new();
        };
        let is_literal = |pattern: &&String| {
            let word = pattern.as_str();
            let is_keyword = word == NONE || TRUE.contains(&word) || FALSE.contains(&word);
            // People write a model as a pattern, so a `*` shows no intention there.
            !is_keyword && (!word.contains('*') || matches!(self.path.root, Root::Fact(_)))
        };
        patterns.iter().filter(is_literal).cloned().collect()
    }
}

fn number_in(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Clients of Ironic often write a number as a string.
fn has_number(value: &Value, ordering: Ordering, limit: f64) -> bool {
    if let Value::Array(items) = value {
        return items.iter().any(|item| has_number(item, ordering, limit));
    }
    let number = value.as_f64().or_else(|| number_in(value.as_str()?));
    number.is_some_and(|number| number.partial_cmp(&limit) == Some(ordering))
}

/// Whether a pattern matches the value, or an item of a list.
fn matches_any(patterns: &[String], value: &Value) -> bool {
    let has = |text: &str| patterns.iter().any(|pattern| glob_matches(pattern, text));
    match value {
        Value::Array(items) if !items.is_empty() => {
            items.iter().any(|item| matches_any(patterns, item))
        }
        Value::String(text) if !text.is_empty() => {
            let text = text.to_lowercase();
            // A term cannot contain a space.
            has(&text) || has(&text.replace(char::is_whitespace, "-"))
        }
        Value::Object(members) if !members.is_empty() => has(&value.to_string().to_lowercase()),
        Value::Number(number) => has(&number.to_string()),
        Value::Bool(true) => TRUE.into_iter().any(has),
        Value::Bool(false) => FALSE.into_iter().any(has),
        _ => patterns.iter().any(|pattern| pattern == NONE),
    }
}

/// What no node has shown so far of a filter.
struct Unseen<'a> {
    path: &'a FieldPath,
    lacks_path: bool,
    values: Vec<String>,
}

/// Describes a path or an excluded value that no node has, which is probably mistyped.
pub(in crate::admin::select) fn slip(
    filters: &[FieldFilter],
    reader: &FieldReader,
    state: &ClusterState,
) -> Option<String> {
    let mut all = Vec::from_iter(filters.iter().map(|filter| Unseen {
        path: &filter.path,
        lacks_path: !filter.path.is_declared(),
        values: filter.excluded(),
    }));
    let mut nodes = state.nodes();
    loop {
        all.retain(|unseen| unseen.lacks_path || !unseen.values.is_empty());
        let Some(node) = nodes.next().filter(|_| !all.is_empty()) else {
            break;
        };
        for unseen in &mut all {
            let value = reader.value(unseen.path, state, node).unwrap_or_default();
            unseen.lacks_path &= !unseen.path.is_present(&value);
            let is_unseen = |pattern: &String| !matches_any(std::slice::from_ref(pattern), &value);
            unseen.values.retain(is_unseen);
        }
    }
    let unseen = all.first()?;
    let path = unseen.path;
    Some(match unseen.values.first() {
        Some(value) if matches!(path.root, Root::Fact(_)) => {
            format!("no node has '{value}' in `{path}`, so `!=` excludes nothing")
        }
        Some(value) if !unseen.lacks_path => format!(
            "no node has '{value}' in `{path}`, so `!=` excludes nothing; if you mean it, write \
             '{path}!={value}*'"
        ),
        _ => format!("no node has the field `{path}`"),
    })
}
