//! The declaration of a resource: its table of fields and its metadata.

use super::field::Field;
use super::filter::{Filter, FilterSet};
use super::item::Item;
use crate::cluster::Cluster;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::patch::Patch;
use crate::http::policy::Action;
use serde_json::{Map, Value};

/// What the `detail` parameter means to a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Detail {
    /// The parameter was introduced with 1.43.
    Gated,
    /// The parameter exists in all versions.
    Always,
    /// There is no such parameter: list items always have all fields.
    Whole,
}

/// The policy actions that authorize each operation on a resource.
pub(crate) struct Actions {
    pub(crate) list: Action,
    pub(crate) get: Action,
    pub(crate) create: Action,
    pub(crate) update: Action,
    pub(crate) delete: Action,
}

/// Builds [`Actions`]. `$word` is the resource's part of Ironic's policy names, such as `port` in
/// `baremetal:port:get`. `$list` is the last part of the list action, such as `list_all`.
macro_rules! actions {
    ($word:literal, $list:literal) => {
        $crate::resource::table::Actions {
            list: concat!("baremetal:", $word, ":", $list),
            get: concat!("baremetal:", $word, ":get"),
            create: concat!("baremetal:", $word, ":create"),
            update: concat!("baremetal:", $word, ":update"),
            delete: concat!("baremetal:", $word, ":delete"),
        }
    };
}
pub(crate) use actions;

/// A requested creation or patch of an item, before its values are validated individually.
pub(crate) struct ItemEdit<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) call: &'a Call,
    /// The patch; `None` for a new item.
    pub(crate) patch: Option<&'a Patch>,
    /// The current unmasked values of the affected fields; empty for a new item.
    pub(crate) before: Map<String, Value>,
    /// The stored value of any field, also of one that the patch does not name.
    pub(crate) stored: &'a dyn Fn(&str) -> Option<Value>,
    /// The requested values of the affected fields.
    pub(crate) after: Map<String, Value>,
}

/// Something that clients list, show, and perhaps create, patch and delete.
pub(crate) struct Resource<T: Item> {
    /// The collection's path below `/v1`, without a slash in front.
    /// The last segment is also the key of the items in a list response.
    pub(crate) path: &'static str,
    /// The resource's name in messages such as `Schema error for …`.
    pub(crate) word: &'static str,
    /// The records that its list scans.
    pub(crate) source: T::Source,
    /// Its fields, in the order of the documentation.
    pub(crate) fields: &'static [Field<T>],
    /// The fields that a list shows without `detail` or `fields=`. Empty means all fields.
    pub(crate) summary: &'static [&'static str],
    /// What `detail` means.
    pub(crate) detail: Detail,
    /// The filters of its list.
    pub(crate) filters: &'static [Filter<T>],
    /// Validates rules that span several fields, and may also fill in values.
    pub(crate) check: fn(&mut ItemEdit<'_>) -> Result<(), ApiError>,
    /// Its policies.
    pub(crate) actions: Actions,
}

/// A `check` function that accepts every edit.
pub(crate) fn no_check(_: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    Ok(())
}

impl<T: Item> Resource<T> {
    /// The field of this name.
    pub(crate) fn field(&self, name: &str) -> Option<&'static Field<T>> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// Returns a filter set that matches all items.
    pub(crate) fn all(&self) -> FilterSet<T> {
        FilterSet::all(self.source.clone())
    }

    /// Returns 400 for an invalid value, with the prefix `Schema error for …: ` before `text`.
    pub(crate) fn schema(&self, text: &str) -> ApiError {
        ApiError::bad(format!("Schema error for {}: {text}", self.word))
    }
}
