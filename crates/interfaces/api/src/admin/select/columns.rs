//! The columns of `GET /admin/v1/fleet` that a client names by the paths of fields, or by the
//! keys of filters.

use super::FilterKey;
use super::field::{FieldPath, FieldReader, PATHS_MAX};
use crate::admin::error::AdminError;
use baton_model::ids::WallMs;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde_json::Value;
use std::collections::BTreeMap;

/// Half of the largest response that the command line reads. A whole inventory of each node would
/// take gigabytes.
const BYTES_MAX: usize = 8 << 20;

/// A field wins against the filter of the same name.
enum Column {
    Field(FieldPath),
    Filter(FilterKey),
}

pub(in crate::admin) struct FieldColumns {
    reader: FieldReader,
    /// `None` stands for a value that is unknown.
    columns: Vec<(Column, Vec<Option<Value>>)>,
    bytes: usize,
}

impl FieldColumns {
    /// `paths` are separated by commas.
    pub(in crate::admin) fn new(paths: &str, reader: FieldReader) -> Result<Self, AdminError> {
        let mut columns = Vec::new();
        for text in paths.split_terminator(',') {
            let column = match FieldPath::parse(text) {
                Some(path) => reader.check(&path).map(|()| Column::Field(path))?,
                None => FilterKey::of_column(text).map(Column::Filter).ok_or_else(|| {
                    AdminError::bad(format!(
                        "`{text:.80}` is no column, and no path of a field such as `extra/asset`."
                    ))
                })?,
            };
            columns.push((column, Vec::new()));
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

    pub(in crate::admin) fn add_row(
        &mut self,
        state: &ClusterState,
        node: &NodeRecord,
        now: WallMs,
    ) {
        if self.bytes > BYTES_MAX {
            return;
        }
        for (column, values) in &mut self.columns {
            let value = match column {
                Column::Field(path) => self.reader.value(path, state, node),
                Column::Filter(key) => Some(key.shown(state, node, now)),
            };
            self.bytes += value.as_ref().unwrap_or(&Value::Null).to_string().len() + 1;
            values.push(value);
        }
    }

    /// Warns of a path that is probably mistyped.
    pub(in crate::admin) fn warning(&self) -> Option<String> {
        let mut fields = self
            .columns
            .iter()
            .filter_map(|(column, values)| match column {
                Column::Field(path) => Some((path, values)),
                Column::Filter(_) => None,
            });
        let (path, _) = fields.find(|(path, values)| {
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
        let columns = self.columns.into_iter().map(|(column, values)| {
            let name = match column {
                Column::Field(path) => path.to_string(),
                Column::Filter(key) => key.key().to_owned(),
            };
            let values = values.into_iter().map(Option::unwrap_or_default);
            (name, values.collect())
        });
        Ok(columns.collect())
    }
}
