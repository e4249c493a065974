//! Groups the failures of an operation by their cause.

use crate::kind::Failure;
use baton_admin_types::{BulkSummary, FailureCause};
use baton_model::port::node::LAST_ACTIVITY;
use std::collections::BTreeMap;

/// Returns the words of an error without its last activity.
fn words(error: &str) -> impl Iterator<Item = &str> {
    let shared_part = error.split(LAST_ACTIVITY).next().unwrap_or_default();
    shared_part.split_whitespace()
}

/// Returns the words of an error, with `…` in place of those that differ between machines: the
/// machine's `name`, and each word that contains digits.
#[must_use]
pub fn pattern(error: &str, name: Option<&str>) -> String {
    let varies = |word: &str| Some(word) == name || word.contains(|c: char| c.is_ascii_digit());
    let pattern = words(error).map(|word| if varies(word) { "…" } else { word });
    pattern.collect::<Vec<_>>().join(" ")
}

/// The results so far.
#[derive(Default)]
pub(crate) struct Summary {
    pub(super) done: usize,
    pub(super) failed: usize,
    /// The failures that count towards the limit.
    pub(super) counted: usize,
    /// For each pattern of errors, the cause and the machines.
    causes: BTreeMap<String, (String, Vec<Box<str>>)>,
}

impl Summary {
    /// Adds a failure, and returns its [`pattern`]. A cause keeps the words that the pattern hides
    /// as long as all its machines share them.
    pub(crate) fn fail(&mut self, node: Box<str>, failure: &Failure) -> String {
        self.failed += 1;
        self.counted += usize::from(failure.is_counted);
        let pattern = pattern(&failure.text, Some(&node));
        let entry = self.causes.entry(pattern.clone());
        let (cause, nodes) = entry.or_insert_with(|| (failure.text.clone(), Vec::new()));
        let pairs = cause.split_whitespace().zip(words(&failure.text));
        let shared = pairs.map(|(known, new)| if known == new { known } else { "…" });
        *cause = shared.collect::<Vec<_>>().join(" ");
        nodes.push(node);
        pattern
    }

    pub(crate) fn line(self, total: usize, is_stopped: bool) -> BulkSummary {
        let mut causes: Vec<_> = self.causes.into_values().collect();
        causes.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
        let causes = causes.into_iter().map(|(cause, mut nodes)| {
            nodes.sort();
            FailureCause { cause, nodes }
        });
        BulkSummary {
            total,
            done: self.done,
            failed: self.failed,
            stopped: is_stopped,
            causes: causes.collect(),
            rollout: None,
            cancelled: None,
            stages: Vec::new(),
            erasures: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cause_keeps_the_words_that_its_machines_share() {
        let mut summary = Summary::default();
        for (node, text) in [
            ("one", "the disk is 8 GB"),
            ("b", "10.0.0.2 of b responds with 401"),
            ("a", "10.0.0.1 of a responds with 401"),
        ] {
            summary.fail(node.into(), &text.into());
        }
        let causes = json!([
            {"cause": "… of … responds with 401", "nodes": ["a", "b"]},
            {"cause": "the disk is 8 GB", "nodes": ["one"]},
        ]);
        assert_eq!(json!(summary.line(3, false).causes), causes);
    }
}
