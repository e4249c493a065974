//! Tests that baton's log output stays stable for programs that read it. Two things must not
//! change: the values of the field `event`, which stay the same when a message is reworded, and the
//! log targets (logger names) that baton shares with Ironic.

#[path = "../../../tests/contract/kept.rs"]
mod kept;

use crate::tidy::tree::Tree;
use std::collections::BTreeSet;

#[test]
fn events_of_the_log_stay() {
    let tree = Tree::read(&crate::root().expect("a root")).expect("readable");
    let after = |start: &'static str, name: &'static str| {
        let texts = tree
            .production()
            .flat_map(move |(_, code)| code.split(start).skip(1));
        let found = texts.filter_map(|text| text.split('"').next());
        found.map(move |found| format!("{name} {found}"))
    };
    let today: BTreeSet<String> = after("event = \"", "event")
        .chain(after("_LOG: &str = \"", "target"))
        .collect();
    assert!(today.len() > 2, "{today:?}");
    let page = tree
        .get("docs/reference/stability.md")
        .expect("the page for users");
    let undocumented = today.iter().filter(|line| {
        let name = line.split(' ').next_back().unwrap_or_default();
        !page.contains(&format!("`{name}`"))
    });
    assert_eq!(
        undocumented.collect::<Vec<_>>(),
        Vec::<&String>::new(),
        "docs/reference/stability.md lacks them"
    );
    kept::keep("log-events.txt", &today, |line| today.contains(line));
}
