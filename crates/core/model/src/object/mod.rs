//! Objects: all API resources other than nodes, in one representation.
//!
//! Ports, chassis, allocations, templates and the like differ in their fields and in a few rules.
//! The API interprets the fields ([`Object::body`] holds them by name). [`rules`] checks
//! uniqueness, references and when an object may change. Those checks run in `apply`, which
//! executes Raft log entries and so sees a consistent state. The API has further checks
//! that run before a change is proposed to the log.

pub mod allocation;
pub mod history;
pub(crate) mod history_page;
pub mod removal;
pub mod revocation;
pub mod rules;
pub mod runbook;
mod store;
pub mod user;
pub mod vif;
pub mod volume;

#[cfg(test)]
mod tests;

use crate::ids::{NodeId, Revision, WallMs};
use crate::large::Large;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::fmt;
use uuid::{Builder, Uuid};

pub use store::Objects;

/// The maximum size of an object's body. It is large enough for a runbook of a thousand steps, and
/// small enough that sixty such objects fit into one chunk of a Raft snapshot.
pub const BODY_BYTES_MAX: usize = 256 << 10;

/// Most objects of one kind on one node. The largest machines have some forty network ports; this
/// is six times that.
pub const PER_NODE_MAX: usize = 256;

/// The number of low bits of an object's `serial` that number the objects created by one command.
/// The high bits are the position of that command in the Raft log. Six bits allow 64 objects. An
/// inspection creates the most objects: two history rows, three objects with its findings and about
/// forty ports.
pub(crate) const SERIAL_BITS: u32 = 6;

/// The type of an object. Persisted: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum Kind {
    /// A network port of a node.
    Port,
    /// Several ports of a node used as one.
    Portgroup,
    /// A grouping of nodes.
    Chassis,
    /// How a node reaches storage.
    VolumeConnector,
    /// A remote volume of a node.
    VolumeTarget,
    /// A claim for a node.
    Allocation,
    /// Deploy steps under a name.
    DeployTemplate,
    /// Clean and service steps under a name.
    Runbook,
    /// A rule that processes the findings of an inspection.
    InspectionRule,
    /// One row of a node's history.
    History,
    /// What an inspection found on a node. The object has the same id as the node.
    Inventory,
    /// The BIOS settings of a node by name, as its BMC reported them. The object has the same id as
    /// the node.
    Bios,
    /// The firmware components of a node by name. The object has the same id as the node.
    Firmware,
    /// The data that the running inspection of a node has stored so far. The object has the same id
    /// as the node.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    Report,
    /// A BIOS attribute registry, shared by all nodes with the same `bios_registry`.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    BiosRegistry,
    /// A person or program that logs in with a token.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    User,
    /// Several older rows of a node's history.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    HistoryPage,
    /// The end of an access that a file grants.
    #[serde(serialize_with = "Since::<5>::unit_variant")]
    Revocation,
    /// The deletion of a node. The object has the id that the node had.
    #[serde(serialize_with = "Since::<7>::unit_variant")]
    Removal,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Self; 19] = [
        Self::Port,
        Self::Portgroup,
        Self::Chassis,
        Self::VolumeConnector,
        Self::VolumeTarget,
        Self::Allocation,
        Self::DeployTemplate,
        Self::Runbook,
        Self::InspectionRule,
        Self::History,
        Self::Inventory,
        Self::Bios,
        Self::Firmware,
        Self::Report,
        Self::BiosRegistry,
        Self::User,
        Self::HistoryPage,
        Self::Revocation,
        Self::Removal,
    ];

    /// The noun of messages, as in `Port X could not be found.`
    #[must_use]
    pub const fn noun(self) -> &'static str {
        match self {
            Self::Port => "Port",
            Self::Portgroup => "Portgroup",
            Self::Chassis => "Chassis",
            Self::VolumeConnector => "Volume connector",
            Self::VolumeTarget => "Volume target",
            Self::Allocation => "Allocation",
            Self::DeployTemplate => "Deploy template",
            Self::Runbook => "Runbook",
            Self::InspectionRule => "Inspection rule",
            Self::History | Self::HistoryPage => "Node history record",
            Self::Inventory => "Node inventory record",
            Self::Bios => "BIOS settings",
            Self::BiosRegistry => "BIOS registry",
            Self::Firmware => "Firmware components",
            Self::Report => "Inspection report",
            Self::User => "User",
            Self::Revocation => "Revocation",
            Self::Removal => "Removal",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.noun())
    }
}

/// One object.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Object {
    /// The type of the object.
    pub kind: Kind,
    /// `uuid`
    pub id: Uuid,
    /// Creation order within its kind; set by `apply`.
    pub serial: u64,
    /// Grows with every change.
    pub revision: Revision,
    /// The node that it belongs to or is bound to.
    pub node: Option<NodeId>,
    /// `name`, unique within its kind.
    pub name: Option<Box<str>>,
    /// Every other field, by its name on the wire.
    pub body: Large,
    /// `created_at`
    pub created_at: WallMs,
    /// `updated_at`
    pub updated_at: Option<WallMs>,
}

impl Object {
    /// Creates an empty object, to be filled in and proposed to the Raft log.
    #[must_use]
    pub const fn new(kind: Kind, id: Uuid, created_at: WallMs) -> Self {
        Self {
            kind,
            id,
            serial: 0,
            revision: Revision(1),
            node: None,
            name: None,
            body: Large::EMPTY,
            created_at,
            updated_at: None,
        }
    }

    /// Returns the keys that must be unique within the object's kind.
    #[must_use]
    pub(crate) fn keys(&self) -> Vec<Key> {
        let mut keys: Vec<Key> = self.name.clone().map(Key::Name).into_iter().collect();
        let needs_body = matches!(
            self.kind,
            Kind::Port | Kind::Portgroup | Kind::VolumeConnector | Kind::VolumeTarget
        );
        if needs_body {
            let body = self.fields();
            keys.extend(self.body_key(&body));
        }
        keys
    }

    /// Returns a key for the switch port in this port's `local_link_connection`. The key ignores
    /// case and the separators in `switch_id`. A `switch_id` of all zeros is a placeholder, so
    /// `switch_info` is used instead.
    fn cable(&self) -> Option<Box<str>> {
        // Searching the raw JSON text for the key is much faster than parsing the body.
        if self.kind != Kind::Port || !self.json().text().contains("\"switch_id\"") {
            return None;
        }
        let link = self.fields().remove("local_link_connection")?;
        let switch = link["switch_id"].as_str()?.replace([':', '-', '.'], "");
        let switch = if switch.bytes().all(|digit| digit == b'0') {
            self.switch_name()?
        } else {
            switch
        };
        let cable = format!("{switch}/{}", link["port_id"].as_str()?);
        (link["network_type"] != "unmanaged").then(|| cable.to_ascii_lowercase().into())
    }

    /// `switch_info` of a port, in lower case.
    fn switch_name(&self) -> Option<String> {
        let link = self.fields().remove("local_link_connection")?;
        let name = link["switch_info"].as_str().filter(|name| !name.is_empty());
        name.map(str::to_ascii_lowercase)
    }

    fn body_key(&self, body: &Map<String, Value>) -> Option<Key> {
        let text = |key: &str| body.get(key).and_then(Value::as_str);
        match self.kind {
            Kind::Port | Kind::Portgroup => Some(Key::Address(text("address")?.into())),
            Kind::VolumeConnector => Some(Key::Connector(
                text("type")?.into(),
                text("connector_id")?.into(),
            )),
            Kind::VolumeTarget => Some(Key::BootIndex(
                self.node?,
                body.get("boot_index").and_then(Value::as_i64)?,
            )),
            Kind::Chassis
            | Kind::Allocation
            | Kind::DeployTemplate
            | Kind::Runbook
            | Kind::InspectionRule
            | Kind::History
            | Kind::HistoryPage
            | Kind::Inventory
            | Kind::Bios
            | Kind::BiosRegistry
            | Kind::Firmware
            | Kind::Report
            | Kind::Revocation
            | Kind::Removal
            | Kind::User => None,
        }
    }
}

/// A value that must be unique among the objects of one kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    /// By name.
    Name(Box<str>),
    /// By MAC address.
    Address(Box<str>),
    /// By type and id of a connector.
    Connector(Box<str>, Box<str>),
    /// By `boot_index` among the volume targets of a node.
    BootIndex(NodeId, i64),
}

/// Derives a deterministic UUID from the node's UUID and the object's serial, which is unique
/// within its kind.
pub(crate) fn derived_id(node: NodeId, serial: u64) -> Uuid {
    /// The multiplier of Fibonacci hashing (2^64 divided by the golden ratio), written twice. It is
    /// odd and its bits are well spread, so consecutive serials give UUIDs that differ throughout.
    const MIX: u128 = 0x9e37_79b9_7f4a_7c15_9e37_79b9_7f4a_7c15;
    let mixed = node.0.as_u128() ^ u128::from(serial).wrapping_mul(MIX);
    Builder::from_random_bytes(mixed.to_be_bytes()).into_uuid()
}

/// Whether `id` is a [`derived_id`] of this node.
pub(crate) fn is_derived_from(id: Uuid, node: NodeId) -> bool {
    /// The inverse of the multiplier modulo 2^64.
    const INVERSE: u64 = 0xf1de_83e1_9937_733d;
    let mixed = id.as_u64_pair().1 ^ node.0.as_u64_pair().1;
    // The variant of the UUID has replaced the two highest bits, which no serial reaches.
    derived_id(node, mixed.wrapping_mul(INVERSE) & (u64::MAX >> 2)) == id
}

/// A change of objects. Persisted in the log: append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ObjectCommand {
    /// A new object.
    Create(Box<Object>),
    /// Node, name and body of an object are replaced.
    Replace {
        /// The new version of the object. The stored serial and times are kept.
        object: Box<Object>,
        /// The revision that the editor read. The command is refused if the object has changed
        /// since.
        expect: Revision,
    },
    /// Deletes an object.
    Delete {
        /// Its kind.
        kind: Kind,
        /// Its id.
        id: Uuid,
    },
    /// Creates an allocation. Its node is chosen when the same Raft log entry is applied.
    Allocate(Box<allocation::Allocate>),
}

impl ObjectCommand {
    /// Returns the name of the command, for logs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "object-create",
            Self::Replace { .. } => "object-replace",
            Self::Delete { .. } => "object-delete",
            Self::Allocate(_) => "allocate",
        }
    }
}
