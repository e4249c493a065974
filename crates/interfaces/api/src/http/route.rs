//! Route metadata: policy action, minimum microversion, and level of support.

use super::policy::Action;
use super::version::VersionGate;
use axum::http::Method;
use std::collections::HashMap;

/// How completely an endpoint implements Ironic's behaviour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Support {
    /// As Ironic does it.
    Full,
    /// Like Ironic, except as described in the text.
    Partly(&'static str),
    /// Ironic does not have it.
    Own,
}

/// One route.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) method: Method,
    /// Its path pattern below `/v1`.
    pub(crate) path: &'static str,
    /// The policy that guards it.
    pub(crate) action: Action,
    /// The microversion that introduced the route.
    pub(crate) gate: Option<VersionGate>,
    pub(crate) support: Support,
}

/// Routes by pattern and method.
pub(crate) struct Table(HashMap<&'static str, Vec<Row>>);

impl Table {
    pub(crate) fn new(rows: Vec<Row>) -> Self {
        let mut table = HashMap::<_, Vec<Row>>::new();
        for row in rows {
            table.entry(row.path).or_default().push(row);
        }
        Self(table)
    }

    /// The row of a matched route.
    pub(crate) fn find(&self, method: &Method, path: &str) -> Option<&Row> {
        // axum serves HEAD from the GET routes, so HEAD uses the GET row. `service.rs` allows HEAD
        // only for version discovery.
        let method = if *method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        self.0.get(path)?.iter().find(|row| row.method == *method)
    }
}
