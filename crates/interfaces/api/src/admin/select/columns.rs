//! The columns of `GET /admin/v1/fleet` that a client names by the paths of fields.

use super::field::{FieldPath, FieldReader, PATHS_MAX};
use crate::admin::error::AdminError;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::Value;
use std::collections::BTreeMap;

/// Half of the largest response that the command line reads. A whole inventory of each node would
/// take gigabytes.
const BYTES_MAX: usize = 8 << 20;

pub(in crate::admin) struct FieldColumns {
    reader: FieldReader,
    /// `None` stands for a value that is unknown.
    columns: Vec<(FieldPath, Vec<Option<Value>>)>,
    bytes: usize,
}

impl FieldColumns {
    /// `paths` are separated by commas.
    pub(in crate::admin) fn new(paths: &str, reader: FieldReader) -> Result<Self, AdminError> {
        let mut columns = Vec::new();
        for text in paths.split_terminator(',') {
            let path = FieldPath::parse(text).ok_or_else(|| {
                AdminError::bad(format!(
                    "`{text:.80}` is no column, and no path of a field such as `extra/asset`."
                ))
            })?;
            reader.check(&path)?;
            columns.push((path, Vec::new()));
            if columns.len() > PATHS_MAX {
                return Err(AdminError::bad(format!("Name at most {PATHS_MAX} fields.")));
            }
        }
        Ok(Self {
            reader,
            columns,
            bytes: 0,
        })
    }

    pub(in crate::admin) fn add_row(&mut self, state: &ClusterState, node: &NodeRecord) {
        if self.bytes > BYTES_MAX {
            return;
        }
        for (path, values) in &mut self.columns {
            let value = self.reader.value(path, state, node);
            self.bytes += value.as_ref().unwrap_or(&Value::Null).to_string().len() + 1;
            values.push(value);
        }
    }

    /// Warns of a path that is probably mistyped.
    pub(in crate::admin) fn warning(&self) -> Option<String> {
        let (path, _) = self.columns.iter().find(|(path, values)| {
            let mut known = values.iter().flatten().peekable();
            let has_known = known.peek().is_some();
            !path.is_declared() && has_known && !known.any(|value| path.is_present(value))
        })?;
        Some(format!("no selected node has the field `{path}`"))
    }

    pub(in crate::admin) fn finish(self) -> Result<BTreeMap<String, Vec<Value>>, AdminError> {
        if self.bytes > BYTES_MAX {
            return Err(AdminError::bad(format!(
                "The fields have more than {} MiB. Select fewer nodes, or smaller fields.",
                BYTES_MAX >> 20
            )));
        }
        let columns = self.columns.into_iter().map(|(path, values)| {
            let values = values.into_iter().map(Option::unwrap_or_default);
            (path.to_string(), values.collect())
        });
        Ok(columns.collect())
    }
}
