//! Selectors, JSON patches and policy rules.

use crate::corpus::text;
use baton_api::fuzz;
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;
use baton_model::state::{ClusterState, Stored};
use std::sync::LazyLock;
use uuid::Uuid;

/// The parsers and their tests.
pub const SOURCES: &[&str] = &[
    "crates/interfaces/api/src/admin/select.rs",
    "crates/interfaces/api/src/admin/select",
    "crates/interfaces/api/src/http/patch.rs",
    "crates/interfaces/api/src/http/policy/file.rs",
    "crates/interfaces/api/src/http/policy/language.rs",
];

static SITE: LazyLock<ClusterState> = LazyLock::new(|| {
    let nodes = (1..)
        .zip(["node01", "Node01", "r1-07", "10.0.0.1"])
        .map(|(number, name)| {
            let id = NodeId(Uuid::from_u128(u128::from(number) << 96));
            let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(1));
            (node.serial, node.name) = (number, Some(name.into()));
            node.interfaces.power = "ipmitool".into();
            node.driver_info =
                Json::parse(&format!(r#"{{"ipmi_address": "10.0.0.{number}"}}"#)).unwrap();
            Stored::Node(node.into())
        });
    ClusterState::restore(nodes.chain([Stored::Level(baton_model::level::LEVEL)]))
});

/// Gives the input to each parser.
pub fn check(input: &[u8]) {
    let text = text(input);
    fuzz::selector(&text, &SITE);
    fuzz::policy(&text);
    fuzz::patch(input);
    fuzz::patch(format!("[{text}]").as_bytes());
}

/// Returns a selector with each kind of term.
#[must_use]
pub fn seeds() -> Vec<Vec<u8>> {
    let names = "node[01-03],r*-07 00000001 10.0.0.0/30 52:54:00:00:00:01";
    vec![
        names.into(),
        "state=enroll rack!=r[1-2] age>10m find=10.0".into(),
    ]
}
