//! The status of a cluster as a table.

use baton_admin_types as wire;
use serde::Serialize;
use serde_json::{Value, json};

const HEADERS: [&str; 10] = [
    "ID", "HOST", "ADDRESS", "VERSION", "LEVEL", "ROLE", "SESSION", "BEHIND", "CONTACT", "NODES",
];

/// Formats each value with [`display_text`].
macro_rules! cells {
    ($($value:expr),+ $(,)?) => { [$($crate::status::display_text(&$value)),+] };
}
pub(super) use cells;

/// The cluster and its members as a table.
pub(super) fn table(status: &wire::Cluster, report: &wire::Members) -> String {
    let members = &report.members;
    let mut rows = vec![HEADERS.map(str::to_owned)];
    rows.extend(members.iter().map(|member| {
        cells![
            member.id,
            member.host,
            member.address,
            member.version,
            member.feature_level,
            member.role,
            member.status,
            member.behind,
            member.heard_ms.map(|ms| format!("{ms} ms")),
            member.nodes
        ]
    }));
    let mut text = String::new();
    let leader = match members.iter().find(|member| member.leader) {
        Some(leader) => format!("{} ({})", display_text(&leader.host), leader.id),
        None => "none; the cluster cannot accept changes until a majority of the voting conductors is running"
            .to_owned(),
    };
    let mut line = |line: String| {
        text.push_str(line.trim_end());
        text.push('\n');
    };
    line(format!("cluster   {}", display_text(&status.cluster)));
    line(format!("features  level {}", report.feature_level));
    line(format!("leader    {leader}, term {}", status.term));
    line(format!(
        "log       {} written, {} applied, snapshot up to {}",
        status.last_log,
        status.applied,
        display_text(&status.snapshot)
    ));
    line(format!(
        "disk      {} KiB on conductor {}",
        status.disk_bytes.unwrap_or(0) >> 10,
        status.me
    ));
    if let without @ 1.. = report.nodes_without_conductor {
        line(format!("unmanaged {without} nodes have no conductor"));
    }
    line(String::new());
    text + &columns(&rows)
}

/// A longer cell pads no other row: two such columns fill a wide terminal.
const COLUMN_CHARS_MAX: usize = 120;

/// Formats rows as aligned columns.
pub(super) fn columns(rows: &[impl AsRef<[String]>]) -> String {
    let rows = rows.iter().map(AsRef::as_ref);
    let width = |column| {
        let cells = rows.clone().filter_map(|row| row.get(column));
        cells
            .map(|cell: &String| cell.chars().count())
            .filter(|chars| *chars <= COLUMN_CHARS_MAX)
            .max()
            .unwrap_or(0)
    };
    let count = rows.clone().next().map_or(0, <[_]>::len);
    let widths: Vec<usize> = (0..count).map(width).collect();
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths);
        let line: String = cells
            .map(|(cell, width)| format!("{cell:<width$}  "))
            .collect();
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

/// Formats a value as its JSON, in one line and without quotes. `None` is `-`.
pub(super) fn display_text(value: &impl Serialize) -> String {
    match json!(value) {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.replace('\n', " "),
        other => other.to_string(),
    }
}

/// Formats these fields of a response of the Ironic API with [`display_text`].
pub(super) fn fields<const N: usize>(object: &Value, keys: [&str; N]) -> [String; N] {
    keys.map(|key| display_text(&object[key]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::with_defaults;

    #[test]
    fn a_cluster_is_told_in_a_table() {
        let status = json!({
            "me": 1, "leader": 1, "term": 4, "last_log": 90, "applied": 88, "snapshot": null,
            "disk_bytes": 3 << 20, "nodes_without_conductor": 0, "feature_level": 2,
            "members": [
                {"id": 1, "host": "c1", "address": "10.0.0.1:6387", "version": "0.3.0", "role": "leader", "leader": true, "status": "up",
                 "feature_level": 3, "behind": 0, "heard_ms": null, "nodes": 40, "drivers": []},
                {"id": 99, "host": "c2.rack2", "address": "10.0.0.2:6387", "role": "learner", "leader": false,
                 "status": null, "behind": 7, "heard_ms": 12, "nodes": 0, "drivers": []},
            ],
        });
        let cluster = with_defaults(&status);
        let expected = "\
cluster   00000000-0000-0000-0000-000000000000
features  level 2
leader    c1 (1), term 4
log       90 written, 88 applied, snapshot up to -
disk      3072 KiB on conductor 1

ID  HOST      ADDRESS        VERSION  LEVEL  ROLE     SESSION  BEHIND  CONTACT  NODES
1   c1        10.0.0.1:6387  0.3.0    3      leader   up       0       -        40
99  c2.rack2  10.0.0.2:6387  -        -      learner  -        7       12 ms    0
";
        assert_eq!(table(&cluster, &with_defaults(&status)), expected);
        assert!(table(&cluster, &wire::Members::default()).contains("leader    none"));
    }

    #[test]
    fn a_long_cell_is_shown_whole_and_pads_no_other_row() {
        let long = "x".repeat(70_000);
        let rows = [[long.clone(), "1".into()], ["short".into(), "2".into()]];
        assert_eq!(columns(&rows), format!("{long}  1\nshort  2\n"));
    }
}
