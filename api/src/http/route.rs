//! What is known about a route before its handler runs: its policy, its gate, and how much of it is there.

use super::policy::Action;
use super::version::Gate;
use axum::http::Method;
use std::collections::HashMap;

/// How much of an endpoint is there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Support {
    /// As Ironic does it.
    Full,
    /// As Ironic does it, but for what the note says.
    Partly(&'static str),
    /// Ironic does not have it.
    Own,
}

/// One route.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    /// Its method.
    pub(crate) method: Method,
    /// Its path pattern below `/v1`.
    pub(crate) path: &'static str,
    /// The policy that guards it.
    pub(crate) action: Action,
    /// The version it came with.
    pub(crate) gate: Option<Gate>,
    /// How much of it is there.
    pub(crate) support: Support,
}

/// Routes by pattern and method.
pub(crate) struct Table(HashMap<&'static str, Vec<Row>>);

impl Table {
    /// A table of these rows.
    pub(crate) fn new(rows: Vec<Row>) -> Self {
        let mut table = HashMap::<_, Vec<Row>>::new();
        for row in rows {
            table.entry(row.path).or_default().push(row);
        }
        Self(table)
    }

    /// The row of a matched route.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Option<&Row> {
        // axum answers HEAD from GET routes; `service` lets it through for discovery only.
        let method = if *method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        self.0.get(path)?.iter().find(|row| row.method == *method)
    }
}
