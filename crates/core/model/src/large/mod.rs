//! Which data is large and rarely read, so that the store keeps it on disk (ADR 62).
//!
//! A record has at most one such field. Its *summary* stays in memory, and has what `apply`, lists
//! and requests without a login need.

mod value;

pub use value::{Large, Preloading, StoredText};

use crate::command::Command;
use crate::host_interface::is_host_interface;
use crate::json::{Json, member, parse_members};
use crate::node::edit::Refused;
use crate::node::record::NodeRecord;
use crate::node::system::{MARKER, is_marked};
use crate::object::{Kind, Object, ObjectCommand, history_page};
use crate::state::{ClusterState, Stored};
use crate::url::MASK;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::fmt;
use std::sync::Arc;

/// A smaller text would fill less than half of its disk block.
const BYTES_MIN: usize = 2048;

const DRIVE: &str = "configdrive";

/// What a large field contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Content {
    /// In `instance_info`.
    ConfigDrive,
    /// Of the last inspection.
    Inventory,
    /// As last read from the BMC.
    BiosSettings,
    /// The descriptions of the BIOS settings, which nodes of one model share.
    BiosRegistry,
    /// Ten rows of a node's history.
    History,
}

impl Content {
    /// Returns the content of the large field of `record`; `None` if it never has one.
    #[must_use]
    pub fn of(record: &Stored) -> Option<Self> {
        match record {
            Stored::Node(_) => Some(Self::ConfigDrive),
            Stored::Object(object) => Self::of_kind(object.kind),
            _ => None,
        }
    }

    const fn of_kind(kind: Kind) -> Option<Self> {
        match kind {
            Kind::Inventory => Some(Self::Inventory),
            Kind::Bios => Some(Self::BiosSettings),
            Kind::BiosRegistry => Some(Self::BiosRegistry),
            Kind::HistoryPage => Some(Self::History),
            _ => None,
        }
    }
}

impl fmt::Display for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ConfigDrive => "config drive",
            Self::Inventory => "inventory",
            Self::BiosSettings => "list of BIOS settings",
            Self::BiosRegistry => "BIOS attribute registry",
            Self::History => "part of the history",
        })
    }
}

/// A large field is damaged on disk, and no other conductor has supplied it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "The node's {0} is damaged on disk, and no other conductor has supplied a good copy. `baton status` shows what to do."
)]
pub struct Unreadable(pub Content);

impl From<Unreadable> for Refused {
    fn from(error: Unreadable) -> Self {
        Self::new(503, error.to_string())
    }
}

impl NodeRecord {
    /// Returns `configdrive` of `instance_info`. This can read the disk.
    ///
    /// # Errors
    /// If the config drive is damaged.
    pub fn load_config_drive(&self) -> Result<Option<Value>, Unreadable> {
        let drive = self.instance_info.summary_map().remove(DRIVE);
        if drive.is_none() || self.instance_info.as_offloaded().is_none() {
            return Ok(drive);
        }
        let info = self.instance_info.load();
        let info = info.ok_or(Unreadable(Content::ConfigDrive))?;
        Ok(info.to_map().remove(DRIVE))
    }

    /// Turns an edited summary of `instance_info` into a value that can be stored. If `info` still
    /// has the placeholder of the config drive, this reads the drive from disk.
    ///
    /// # Errors
    /// If the config drive is needed, and damaged.
    pub fn complete_instance_info(&self, mut info: Map<String, Value>) -> Result<Json, Unreadable> {
        if let Some((summary, _)) = self.instance_info.as_offloaded()
            && info.get(DRIVE) == summary.to_map().get(DRIVE)
            && let Some(drive) = self.load_config_drive()?
        {
            info.insert(DRIVE.to_owned(), drive);
        }
        Ok(info.into())
    }

    /// Whether the config drive has the [`MARKER`].
    #[must_use]
    pub fn has_marked_drive(&self) -> bool {
        let info = &self.instance_info;
        let is_placeholder = |drive: &Value| info.as_offloaded().is_some() && drive == MARKER;
        // Other drives can be large, and are not parsed.
        info.summary().text().contains(MARKER)
            && (info.summary_map().get(DRIVE))
                .is_some_and(|drive| is_marked(drive) || is_placeholder(drive))
    }
}

impl Object {
    /// Returns the body of an object whose kind is never large.
    #[must_use]
    pub fn json(&self) -> &Json {
        debug_assert_eq!(Content::of_kind(self.kind), None, "use `load_body`");
        self.body.summary()
    }

    /// Returns the parsed [`Self::json`].
    #[must_use]
    pub fn fields(&self) -> Map<String, Value> {
        self.json().to_map()
    }

    /// Returns the body of an object of any kind. This can read the disk, so do not hold the lock
    /// of the state.
    ///
    /// # Errors
    /// If the body is damaged.
    pub fn load_body(&self) -> Result<Json, Unreadable> {
        match Content::of_kind(self.kind) {
            Some(content) => self.body.load().ok_or(Unreadable(content)),
            None => Ok(self.json().clone()),
        }
    }
}

/// Returns the field of a record that is offloaded, or should be.
#[must_use]
pub fn field(record: &Stored) -> Option<&Large> {
    let (field, is_rarely_read) = match record {
        Stored::Node(node) => (
            &node.instance_info,
            node.instance_info.summary().text().contains(DRIVE),
        ),
        Stored::Object(object) => (&object.body, Content::of_kind(object.kind).is_some()),
        _ => return None,
    };
    (field.as_offloaded().is_some() || is_rarely_read && field.len() >= BYTES_MIN).then_some(field)
}

/// Returns `record` with its large field in memory.
///
/// # Errors
/// If that field is damaged.
pub fn load(record: Stored) -> Result<Stored, Unreadable> {
    let offloaded = field(&record).filter(|field| field.as_offloaded().is_some());
    let Some((field, content)) = offloaded.zip(Content::of(&record)) else {
        return Ok(record);
    };
    let whole = field.load().ok_or(Unreadable(content))?;
    Ok(map_field(record, |_| whole.into()))
}

/// Returns the record of which `apply` needs more than the summary for `command`.
#[must_use]
pub fn needed_by(state: &ClusterState, command: &Command) -> Option<Stored> {
    let Command::Object(ObjectCommand::Allocate(request)) = command else {
        return None;
    };
    let node = request.edited_node(state)?;
    node.instance_info
        .as_offloaded()
        .map(|_| Stored::Node(node.clone()))
}

/// Replaces the [`field`].
#[must_use]
pub fn map_field(mut record: Stored, change: impl FnOnce(&Large) -> Large) -> Stored {
    let field = match &mut record {
        Stored::Node(node) => &mut Arc::make_mut(node).instance_info,
        Stored::Object(object) => &mut Arc::make_mut(object).body,
        _ => return record,
    };
    *field = change(field);
    record
}

/// Returns the summary of that field, which is in memory. Summaries are stored: one that an earlier
/// version has written lacks whatever is added here.
#[must_use]
pub fn summary(record: &Stored) -> Json {
    match record {
        Stored::Node(node) => {
            let mut info = node.instance_info.summary_map();
            if let Some(drive) = info.get_mut(DRIVE) {
                *drive = if is_marked(drive) { MARKER } else { MASK }.into();
            }
            info.into()
        }
        Stored::Object(object) if object.kind == Kind::Inventory => {
            // A join does this for each node, so only the needed members are parsed.
            let inventory = member(object.body.summary().text(), "inventory").unwrap_or_default();
            let inventory = Value::from(parse_members(inventory, |key| {
                matches!(key, "interfaces" | "system_vendor")
            }));
            let all = inventory["interfaces"].as_array().into_iter().flatten();
            let to_bmc = Vec::from_iter(all.filter(|one| is_host_interface(one)));
            let mut summary = json!({"interfaces": to_bmc});
            if let Some(product) = inventory["system_vendor"].get("product_name") {
                summary["system_vendor"] = json!({"product_name": product});
            }
            Map::from_iter([("inventory".to_owned(), summary)]).into()
        }
        Stored::Object(object) if object.kind == Kind::HistoryPage => {
            history_page::without_rows(object)
        }
        _ => Json::EMPTY,
    }
}
