//! Property tests of node selectors. Generated selectors are applied to generated nodes, and the
//! results are compared with a simple reference implementation of each selector term.

use super::*;
use crate::http::identity::Identity;
use crate::http::policy::Policy;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::node::power::PowerState;
use baton_model::state::Stored;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use std::sync::Arc;
use uuid::Uuid;

const NOW: WallMs = WallMs(100_000);

/// Reference implementation of `*`, without regard to speed.
fn glob(pattern: &[char], text: &[char]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some(('*', rest)) => (0..=text.len()).any(|skipped| glob(rest, &text[skipped..])),
        Some((first, rest)) => text.first() == Some(first) && glob(rest, &text[1..]),
    }
}

fn matches(pattern: &str, text: &str) -> bool {
    let chars = |text: &str| text.to_lowercase().chars().collect::<Vec<_>>();
    glob(&chars(pattern), &chars(text))
}

/// Generates up to seven nodes, with names that match the regex `name`. The regex should allow only
/// a few different letters, so that generated terms often match.
fn fleet(name: &'static str) -> impl Strategy<Value = ClusterState> {
    let power = select(vec![None, Some(PowerState::On), Some(PowerState::Off)]);
    let node = (name, any::<u128>(), power, "[gh]{0,2}", 0..100_u64);
    vec(node, 1..8).prop_map(|nodes| {
        let records = (1..)
            .zip(nodes)
            .map(|(n, (name, id, power, group, age_s))| {
                let id = NodeId(Uuid::from_u128(id));
                let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(NOW.0 - age_s * 1000));
                node.serial = n;
                node.name = Some(name.into());
                node.power_state = power;
                let properties = serde_json::json!({"group": group, "disks": [{"size": age_s}]});
                node.properties = Json::parse(&properties.to_string()).unwrap();
                node.conductor_group = group.into();
                node.interfaces.power = "ipmitool".into();
                let address = format!(r#"{{"ipmi_address": "10.0.0.1{n}"}}"#);
                node.driver_info = Json::parse(&address).unwrap();
                Stored::Node(Arc::new(node))
            });
        ClusterState::restore(records)
    })
}

fn chosen(state: &ClusterState, text: &str) -> Vec<NodeId> {
    let selector = Matcher {
        reader: FieldReader::new(&Policy::default(), &Identity::Admin(None)),
        ..Matcher::parse(text).unwrap()
    };
    ids(state, |node| selector.matches(state, node, NOW))
}

fn ids(state: &ClusterState, is_wanted: impl Fn(&NodeRecord) -> bool) -> Vec<NodeId> {
    let nodes = state.nodes().filter(|node| is_wanted(node));
    nodes.map(|node| node.id).collect()
}

fn missing(state: &ClusterState, text: &str) -> Option<String> {
    let mut expected = Matcher::parse(text).unwrap().expected();
    state.nodes().for_each(|node| expected.observe(state, node));
    expected.missing()
}

/// A filter term, as opposed to a name.
#[derive(Clone, Debug)]
enum Condition {
    Power(&'static str, bool),
    Group(Vec<String>, bool),
    Older(u64, bool),
    Property(Vec<String>, bool),
    Larger(u64, bool),
}

impl Condition {
    fn any() -> impl Strategy<Value = Self> {
        prop_oneof![
            (select(vec!["on", "off", "unknown"]), any::<bool>())
                .prop_map(|(state, is)| Self::Power(state, is)),
            (vec("[gH*]{0,2}", 1..3), any::<bool>()).prop_map(|(all, is)| Self::Group(all, is)),
            (0..100_u64, any::<bool>()).prop_map(|(seconds, is)| Self::Older(seconds, is)),
            (vec("[gH*]{1,2}|none", 1..3), any::<bool>())
                .prop_map(|(all, is)| Self::Property(all, is)),
            (0..100_u64, any::<bool>()).prop_map(|(size, is)| Self::Larger(size, is)),
        ]
    }

    fn word(&self) -> String {
        let operator = |is: bool| if is { "=" } else { "!=" };
        match self {
            Self::Power(state, is) => format!("power{}{state}", operator(*is)),
            Self::Group(all, is) => format!("group{}{}", operator(*is), all.join(",")),
            Self::Older(seconds, true) => format!("age>{seconds}s"),
            Self::Older(seconds, false) => format!("age<{seconds}s"),
            Self::Property(all, is) => {
                format!("properties/group{}{}", operator(*is), all.join(","))
            }
            Self::Larger(size, true) => format!("properties/disks/size>{size}"),
            Self::Larger(size, false) => format!("properties/disks/size<{size}"),
        }
    }

    fn holds(&self, node: &NodeRecord) -> bool {
        match self {
            Self::Power(state, is) => {
                let recorded = node.power_state.map_or("power unknown", PowerState::as_str);
                (recorded == format!("power {state}")) == *is
            }
            Self::Group(all, is) => {
                all.iter().any(|one| matches(one, &node.conductor_group)) == *is
            }
            Self::Older(seconds, is) => (NOW.0 - node.created_at.0 > seconds * 1000) == *is,
            // `fleet` copies the group and the age into the properties.
            Self::Property(all, is) => {
                let fits = |pattern: &String| match &*node.conductor_group {
                    "" => pattern == "none",
                    group => matches(pattern, group),
                };
                all.iter().any(fits) == *is
            }
            Self::Larger(size, true) => NOW.0 - node.created_at.0 > size * 1000,
            Self::Larger(size, false) => NOW.0 - node.created_at.0 < size * 1000,
        }
    }
}

proptest! {
    #[test]
    fn a_pattern_matches_as_in_a_shell(pattern in "[aä*]{0,6}", text in "[aä]{0,6}") {
        prop_assert_eq!(glob_matches(&pattern, &text), matches(&pattern, &text));
    }

    #[test]
    fn exactly_the_nodes_with_one_of_the_names_and_all_conditions_are_chosen(
        state in fleet("[xyX]{1,3}"),
        names in vec("[xyY*]{1,3}", 0..3),
        conditions in vec(Condition::any(), 0..3),
        turn in any::<Index>(),
    ) {
        let mut words: Vec<String> = conditions.iter().map(Condition::word).collect();
        words.extend(names.clone());
        let by = turn.index(words.len() + 1);
        words.rotate_left(by);
        let wanted = ids(&state, |node| {
            let own = node.name.as_deref().unwrap();
            let is_exact = |name: &String| state.node_by_name(name).is_some() && matches(name, own);
            // A name in another letter case counts only if no name is exact.
            let is_other = names.iter().any(is_exact) && names.iter().all(|name| name != own);
            let is_named = names.iter().any(|name| matches(name, own) && (name.contains('*') || !is_other));
            (names.is_empty() || is_named) && conditions.iter().all(|one| one.holds(node))
        });
        prop_assert_eq!(chosen(&state, &words.join(" ")), wanted);
    }

    #[test]
    fn a_pattern_that_matches_a_name_chooses_no_node_by_its_uuid(
        state in fleet("[a-c]{1,2}"),
        pattern in "[a-c]?\\*[a-c]?",
    ) {
        let named = ids(&state, |node| matches(&pattern, node.name.as_deref().unwrap()));
        let wanted = if named.is_empty() {
            ids(&state, |node| matches(&pattern, &node.id.to_string()))
        } else {
            named
        };
        prop_assert_eq!(chosen(&state, &pattern), wanted);
    }

    #[test]
    fn a_uuid_or_the_address_of_a_bmc_chooses_one_node(
        state in fleet("[xy]{1,3}"),
        which in any::<Index>(),
        length in 10..=36_usize,
    ) {
        let node = state.nodes().nth(which.index(state.node_count())).unwrap();
        let id = node.id.to_string().to_uppercase();
        let address = format!("10.0.0.1{}", node.serial);
        for word in [id[..length].trim_end_matches('-'), &id[..8], &address] {
            prop_assert_eq!(chosen(&state, word), [node.id], "{}", word);
        }
        // Shorter prefixes must not match.
        for word in [&id[..7], "10.0.0.1"] {
            prop_assert_eq!(chosen(&state, word), [], "{}", word);
        }
    }

    /// Uses node names that look like other identifiers, because some sites name their machines
    /// after a MAC address, an IP address or a serial number.
    #[test]
    fn a_word_is_reported_as_unknown_only_if_it_chooses_nothing(
        state in fleet("[xy]{1,2}|(0[aB]-){5}01|10\\.0\\.0\\.[12]{1,2}|fd00:0*:1|0000000[01]"),
        other in "[xy]{1,2}|(0a:){5}01|10\\.0\\.0\\.[12]{1,2}|fd00::1|0000000[01]",
    ) {
        let names = state.nodes().map(|node| node.name.as_deref().unwrap());
        for word in names.chain([other.as_str()]) {
            let is_unknown = chosen(&state, word).is_empty();
            prop_assert_eq!(missing(&state, word).is_some(), is_unknown, "{}", word);
        }
    }

    #[test]
    fn names_and_uuids_are_found_without_a_scan(
        state in fleet("[xyX]{1,3}|0000000[aA]"),
        names in vec("[xyY]{1,3}|0000000a", 1..3),
        which in any::<Index>(),
        length in select(vec![0, 8, 13, 36]),
    ) {
        // The generator can repeat a name, which `apply` refuses.
        let unique = state.nodes().filter(|node| {
            state.node_by_name(node.name.as_deref().unwrap()) == Some(*node)
        });
        let state = ClusterState::restore(unique.cloned().map(Stored::Node));
        let id = state.nodes().nth(which.index(state.node_count())).unwrap().id.to_string();
        let text = format!("{} {}", names.join(","), &id[..length]);
        let candidates = Matcher::parse(&text).unwrap().candidates(&state);
        prop_assert_eq!(Vec::from_iter(candidates.map(|node| node.id)), chosen(&state, &text));
    }

    /// The parser must never silently drop a word, because the selector would then match more nodes
    /// than intended.
    #[test]
    fn every_word_counts_or_is_refused(word in "(age|power|state|group|owner|x|traits|extra/a?)?[!=<>]{0,2}[^\\s]{1,6}") {
        if let Ok(selector) = Matcher::parse(&word) {
            let names = selector.names.len() + selector.ranges.len() + selector.blocks.len();
            let terms = names + selector.patterns.len() + selector.tests.len() + selector.fields.len();
            prop_assert!(terms == 1 || terms > 1 && word.contains(','));
        }
    }
}
