//! The status of a cluster as a table.

use super::list;
use serde_json::Value;

const HEADERS: [&str; 10] = [
    "ID", "HOST", "ADDRESS", "VERSION", "LEVEL", "ROLE", "SESSION", "BEHIND", "CONTACT", "NODES",
];

/// The cluster and its members as a table.
pub(super) fn table(status: &Value) -> String {
    let members = list(&status["members"]);
    let mut rows = vec![HEADERS.map(str::to_owned)];
    rows.extend(members.iter().map(|member| {
        let heard_ms = member["heard_ms"].as_u64();
        [
            display_text(&member["id"]),
            display_text(&member["host"]),
            display_text(&member["address"]),
            display_text(&member["version"]),
            display_text(&member["feature_level"]),
            display_text(&member["role"]),
            display_text(&member["status"]),
            display_text(&member["behind"]),
            heard_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms")),
            display_text(&member["nodes"]),
        ]
    }));
    let mut text = String::new();
    let leader = match members.iter().find(|member| member["leader"] == true) {
        Some(leader) => format!("{} ({})", display_text(&leader["host"]), leader["id"]),
        None => "none; the cluster cannot accept changes until a majority of the voting conductors is running"
            .to_owned(),
    };
    let mut line = |line: String| {
        text.push_str(line.trim_end());
        text.push('\n');
    };
    line(format!("cluster   {}", display_text(&status["cluster"])));
    // The feature level is the version of the cluster's data format, which limits the features that
    // the cluster can use. Conductors before version 0.3.0 do not report it.
    if let Some(level) = status["feature_level"].as_u64() {
        line(format!("features  level {level}"));
    }
    line(format!("leader    {leader}, term {}", status["term"]));
    line(format!(
        "log       {} written, {} applied, snapshot up to {}",
        status["last_log"],
        status["applied"],
        display_text(&status["snapshot"])
    ));
    line(format!(
        "disk      {} KiB on conductor {}",
        status["disk_bytes"].as_u64().unwrap_or(0) >> 10,
        status["me"]
    ));
    let without = &status["nodes_without_conductor"];
    if without.as_u64() > Some(0) {
        line(format!("unmanaged {without} nodes have no conductor"));
    }
    line(String::new());
    text + &columns(&rows)
}

/// Formats rows as aligned columns.
pub(super) fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    let widths: [usize; N] = std::array::from_fn(|column| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    });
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

pub(super) fn display_text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.replace('\n', " "),
        other => other.to_string(),
    }
}

/// Formats these fields of an object with [`display_text`].
pub(super) fn fields<const N: usize>(object: &Value, keys: [&str; N]) -> [String; N] {
    keys.map(|key| display_text(&object[key]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cluster_is_told_in_a_table() {
        let status = json!({
            "cluster": "7f", "me": 1, "leader": 1, "term": 4, "last_log": 90, "applied": 88, "snapshot": null,
            "disk_bytes": 3 << 20, "nodes_without_conductor": 0, "feature_level": 2,
            "members": [
                {"id": 1, "host": "c1", "address": "10.0.0.1:6387", "version": "0.3.0", "role": "leader", "leader": true, "status": "up",
                 "feature_level": 3, "behind": 0, "heard_ms": null, "nodes": 40},
                {"id": 99, "host": "c2.rack2", "address": "10.0.0.2:6387", "role": "learner", "leader": false,
                 "status": null, "behind": 7, "heard_ms": 12, "nodes": 0},
            ],
        });
        let expected = "\
cluster   7f
features  level 2
leader    c1 (1), term 4
log       90 written, 88 applied, snapshot up to -
disk      3072 KiB on conductor 1

ID  HOST      ADDRESS        VERSION  LEVEL  ROLE     SESSION  BEHIND  CONTACT  NODES
1   c1        10.0.0.1:6387  0.3.0    3      leader   up       0       -        40
99  c2.rack2  10.0.0.2:6387  -        -      learner  -        7       12 ms    0
";
        assert_eq!(table(&status), expected);
        assert!(table(&json!({"members": []})).contains("leader    none"));
    }
}
