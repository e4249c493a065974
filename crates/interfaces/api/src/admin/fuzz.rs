//! A check of the parser of selectors, for the fuzzer in `chaos-tests/fuzz`.

use super::select::Matcher;
use baton_model::ids::WallMs;
use baton_model::state::ClusterState;

/// The indexes find each node that a selector matches, and a further filter adds no node.
pub fn selector(text: &str, state: &ClusterState) {
    let Ok(selector) = Matcher::parse(text) else {
        return;
    };
    let narrower = Matcher::parse(&format!("{text} maintenance=no")).ok();
    let candidates = Vec::from_iter(selector.candidates(state).map(|node| node.id));
    let (mut expected, now) = (selector.expected(), WallMs(1 << 40));
    for node in state.nodes() {
        expected.observe(state, node);
        if selector.matches(state, node, now) {
            assert!(candidates.contains(&node.id));
            drop(selector.ambiguous_case(state, node));
            drop(selector.chance_match(state, node));
        } else if let Some(narrower) = &narrower {
            assert!(!narrower.matches(state, node, now));
        }
    }
    drop(expected.missing());
    drop(selector.unused_term(state));
}
