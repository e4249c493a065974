//! The result of reading a file: its rows, checked against each other and against the limits.

use crate::machine::{Machine, Place, Row};
use serde_json::Value;
use std::collections::HashMap;
use std::net::IpAddr;

/// Maximum size of a file: over 300 bytes for each of [`ROWS_MAX`] machines.
pub const FILE_BYTES_MAX: usize = 32 << 20;

/// Maximum number of machines in a file: as many as one cluster manages.
pub const ROWS_MAX: usize = 100_000;

/// A MAC address takes 13 bytes in a file, but about 800 in memory.
const PORTS_MAX: usize = 4 * ROWS_MAX;

/// Nobody reads more.
const WARNINGS_MAX: usize = 20;

/// The content of a file.
#[derive(Debug, PartialEq)]
pub struct Inventory {
    /// The name of the recognized format, such as `CSV` or `instackenv.json`.
    pub format: &'static str,
    /// One entry for each machine, in the order of the file.
    pub rows: Vec<Row>,
    /// Remarks on the whole file, such as columns that were ignored.
    pub warnings: Vec<String>,
}

/// Why a whole file cannot be read. The message never contains a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FileError(String);

impl FileError {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self(message.into())
    }

    pub(crate) fn too_many(limit: usize, what: &str) -> Self {
        Self(format!("the file has more than {limit} {what}: split it"))
    }
}

/// Something that no two machines share.
#[derive(PartialEq, Eq, Hash)]
enum Identity {
    Name(String),
    Uuid(String),
    /// The host, the port, and what tells the machines behind one BMC apart.
    Bmc(String, Option<u16>, String),
    Mac(String),
    Address(IpAddr, Option<u16>),
}

/// The identities of a machine, each with its name for messages.
fn identities(machine: &Machine) -> Vec<(Identity, &'static str)> {
    let fields = machine.fields.expose();
    let mut all = Vec::new();
    if let Some(name) = &machine.name {
        all.push((Identity::Name(name.to_ascii_lowercase()), "name"));
    }
    if let Some(uuid) = fields.get("uuid") {
        all.push((Identity::Uuid(uuid.to_string()), "UUID"));
    }
    if let Some(bmc) = &machine.bmc {
        let port = bmc.port.filter(|port| ![80, 443, 623].contains(port));
        let mut system = bmc.system_id.clone().unwrap_or_default();
        let info = fields.get("driver_info").and_then(Value::as_object);
        for (key, value) in info.into_iter().flatten() {
            if key.starts_with("ipmi_target") || key.starts_with("ipmi_transit") {
                system.push_str(&format!(" {value}"));
            }
        }
        all.push((Identity::Bmc(bmc.host.clone(), port, system), "BMC"));
    }
    for mac in machine.ports.iter().filter_map(|port| port.get("address")) {
        all.push((Identity::Mac(mac.to_string()), "MAC address"));
    }
    if let Some(own) = &machine.address {
        all.push((Identity::Address(own.address, own.vlan), "IP address"));
    }
    all
}

/// Turns each row that repeats something of an earlier one into an error.
pub(crate) fn reject_repeats(rows: &mut [Row]) {
    let mut seen = HashMap::<Identity, Place>::new();
    for row in rows {
        let Ok(machine) = &row.machine else {
            continue;
        };
        let own = identities(machine);
        match own
            .iter()
            .find_map(|(identity, what)| Some((what, seen.get(identity)?)))
        {
            Some((what, other)) => {
                row.machine = Err(format!("the {what} is the same as in {other}"))
            }
            None => seen.extend(
                own.into_iter()
                    .map(|(identity, _)| (identity, row.place.clone())),
            ),
        }
    }
}

/// Collects the rows of a file.
#[derive(Default)]
pub(crate) struct List {
    rows: Vec<Row>,
    warnings: Vec<String>,
    ports: usize,
}

impl List {
    pub(crate) fn push(
        &mut self,
        place: Place,
        machine: Result<Machine, String>,
    ) -> Result<(), FileError> {
        if self.rows.len() == ROWS_MAX {
            return Err(FileError::too_many(ROWS_MAX, "machines"));
        }
        self.ports += machine.as_ref().map_or(0, |machine| machine.ports.len());
        if self.ports > PORTS_MAX {
            return Err(FileError::too_many(PORTS_MAX, "MAC addresses"));
        }
        self.rows.push(Row { place, machine });
        Ok(())
    }

    /// Adds a warning, unless it is there already.
    pub(crate) fn warn(&mut self, warning: &str) {
        if self.warnings.len() < WARNINGS_MAX && !self.warnings.iter().any(|old| old == warning) {
            self.warnings.push(warning.to_owned());
        }
    }

    pub(crate) fn finish(self, format: &'static str) -> Result<Inventory, FileError> {
        if self.rows.is_empty() {
            return Err(FileError::new("the file lists no machines"));
        }
        Ok(Inventory {
            format,
            rows: self.rows,
            warnings: self.warnings,
        })
    }
}

/// Joins names for a message, and shortens a long list.
pub(crate) fn joined(names: &[String]) -> String {
    /// More than the columns of a usual export.
    const SHOWN_MAX: usize = 30;
    match names.split_at_checked(SHOWN_MAX) {
        Some((shown, [_, ..])) => format!("{} and more", shown.join(", ")),
        _ => names.join(", "),
    }
}
