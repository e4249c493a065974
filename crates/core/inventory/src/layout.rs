//! Finds out what the columns of a table mean: from its header, or from the fixed order that
//! Bifrost and TripleO use.

use crate::address;
use crate::cell::{Kind, Record};
use crate::disk::Meaning;
use crate::draft::{Field, is_placeholder};
use crate::list::{FileError, List, joined};
use crate::title::{self, Rank};
use baton_model::text::one_line;

/// `_process_baremetal_csv` in `bifrost/inventory.py`
const BIFROST: &[(usize, Field, &str)] = &[
    (0, Field::Mac, "MAC address"),
    (1, Field::Username, "user"),
    (2, Field::Password, "password"),
    (3, Field::Bmc, "BMC"),
    (4, Field::Size("cpus"), "CPUs"),
    (5, Field::Size("memory_mb"), "memory"),
    (6, Field::Size("local_gb"), "disk"),
    (9, Field::Uuid, "UUID"),
    (10, Field::Name, "name"),
    (11, Field::Address, "IP address"),
    (12, Field::Bridge("ipmi_target_channel"), "target channel"),
    (13, Field::Bridge("ipmi_target_address"), "target address"),
    (14, Field::Bridge("ipmi_transit_channel"), "transit channel"),
    (15, Field::Bridge("ipmi_transit_address"), "transit address"),
    (16, Field::Protocol, "driver"),
];

/// `parse_env_file` in `tripleoclient/utils.py`
const TRIPLEO: &[(usize, Field, &str)] = &[
    (0, Field::Protocol, "pm_type"),
    (1, Field::Bmc, "pm_addr"),
    (2, Field::Username, "pm_user"),
    (3, Field::Password, "pm_password"),
    (4, Field::Mac, "MAC address"),
    (5, Field::BmcPort, "pm_port"),
];

/// The columns that EKS Anywhere requires, as [`title::key`] writes them.
const EKS: [&str; 6] = [
    "hostname",
    "mac",
    "ipaddress",
    "netmask",
    "gateway",
    "nameservers",
];

/// The columns of Dell Omnia's `pxe_mapping_file.csv`.
const OMNIA: [&str; 4] = ["servicetag", "adminmac", "adminip", "bmcip"];

pub(crate) struct Column {
    pub(crate) index: usize,
    pub(crate) field: Field,
    /// How messages call it.
    pub(crate) label: String,
}

/// The meaning of the columns of a table.
#[derive(Default)]
pub(crate) struct Layout {
    /// The tool whose format this is.
    pub(crate) format: Option<&'static str>,
    pub(crate) columns: Vec<Column>,
    /// The positions and titles of the other columns that may name the disk of the system.
    pub(crate) disks: Vec<(usize, String)>,
    /// The positions of the columns `extra/KEY`, with their keys.
    pub(crate) extras: Vec<(usize, String)>,
    /// The number of columns up to the last title.
    pub(crate) titled: usize,
    /// The number of cells in the header, including empty ones.
    pub(crate) width: usize,
    /// Spaces follow the separators.
    pub(crate) is_padded: bool,
    /// The protocol of rows that name none.
    pub(crate) protocol: Option<&'static str>,
}

/// Whether a record has an address, which no header has.
pub(crate) fn has_address(record: &Record<'_>) -> bool {
    record.texts().any(|text| {
        address::ip_with_prefix(text).is_some()
            || text.contains("://")
            || address::mac(text).is_some()
    })
}

/// The fields that a record would name if it were a header.
fn titles(record: &Record<'_>) -> Vec<Field> {
    if has_address(record) || record.fault.is_some() {
        return Vec::new();
    }
    let meanings = record
        .texts()
        .filter_map(|text| title::meaning(&title::key(text)));
    meanings.map(|(field, _)| field).collect()
}

/// Where a table begins.
pub(crate) struct Start {
    /// The position among the records.
    pub(crate) at: usize,
    /// The number of known columns.
    pub(crate) known: usize,
    /// The layout of a file without a header.
    pub(crate) fixed: Option<Layout>,
}

/// Searches the first records of a file for the beginning of a table.
pub(crate) fn find_start(records: &[Record<'_>]) -> Option<Start> {
    let mut best: Option<Start> = None;
    for (at, record) in records.iter().enumerate() {
        let has_header = best.as_ref().is_some_and(|best| best.known > 1);
        if let Some(layout) = Layout::fixed(record).filter(|_| !has_header) {
            return Some(Start {
                at,
                known: layout.columns.len(),
                fixed: Some(layout),
            });
        }
        let fields = titles(record);
        let start = Start {
            at,
            known: fields.len(),
            fixed: None,
        };
        let has_bmc = fields.contains(&Field::Bmc);
        if has_bmc && start.known > 1 {
            return Some(start);
        }
        // A lone `BMC` is a header if addresses follow it, and otherwise the title of the file.
        let column = record
            .texts()
            .position(|text| title::meaning(&title::key(text)).is_some());
        let next = records
            .get(at + 1)
            .zip(column)
            .map(|(next, column)| next.text(column));
        let is_list = has_bmc && next.is_some_and(|text| text.contains(['.', ':']));
        if (is_list || start.known > 1) && best.as_ref().is_none_or(|best| start.known > best.known)
        {
            best = Some(start);
        }
    }
    best
}

/// Returns the key in a title such as `extra/asset`. The static address is no text, and has its own
/// columns.
fn extra_key(title: &str) -> Option<&str> {
    let (field, key) = title.split_once('/')?;
    let key = key.trim();
    let is_key = !key.is_empty() && !key.contains('/') && key != "static_address";
    (field.trim().eq_ignore_ascii_case("extra") && is_key).then_some(key)
}

/// The name of a column in a spreadsheet.
pub(crate) fn letters(index: usize) -> String {
    let letter = ('A'..='Z').nth(index % 26).unwrap_or('?');
    let before = (index / 26).checked_sub(1).map(letters);
    format!("{}{letter}", before.unwrap_or_default())
}

impl Layout {
    fn fixed(record: &Record<'_>) -> Option<Self> {
        let is_bmc = |column| {
            let text = record.text(column);
            text.contains(['.', ':']) && address::bmc(text).is_ok()
        };
        let is_size = |column| {
            let text = record.text(column);
            text.is_empty() || address::is_digits(text) || is_placeholder(Field::Size(""), text)
        };
        let is_mac = |column| address::mac(record.text(column)).is_some();
        // A name such as `ipmi-12` is no driver.
        let is_driver =
            |text: &str| address::protocol(text).is_some() && !text.contains(char::is_numeric);
        let (format, columns, titled, protocol) = match record.cells.len() {
            7.. if is_mac(0) && is_bmc(3) && (4..7).all(is_size) => {
                ("Bifrost CSV", BIFROST, 19, Some("ipmi"))
            }
            5.. if is_driver(record.text(0))
                && (is_mac(4) || is_bmc(1) && record.text(4).is_empty()) =>
            {
                ("TripleO nodes.csv", TRIPLEO, TRIPLEO.len(), None)
            }
            _ => return None,
        };
        let column = |&(index, field, name): &(usize, Field, &str)| Column {
            index,
            field,
            label: format!("column {} ({name})", letters(index)),
        };
        Some(Self {
            format: Some(format),
            columns: columns.iter().map(column).collect(),
            disks: Vec::new(),
            extras: Vec::new(),
            titled,
            width: titled,
            is_padded: is_padded(record),
            protocol,
        })
    }

    pub(crate) fn from_header(header: &Record<'_>, list: &mut List) -> Result<Self, FileError> {
        let keys: Vec<String> = header.texts().map(title::key).collect();
        let has = |wanted: &str| keys.iter().any(|key| key == wanted);
        let is_eks = EKS.into_iter().all(has);
        let is_netbox = ["name", "status", "site"].into_iter().all(has) || has("oobip");
        let mut meanings: Vec<_> = keys.iter().map(|key| title::meaning(key)).collect();
        // Elsewhere, `Admin` can mean any network.
        let mut fields = meanings.iter().flatten().map(|(field, _)| field);
        if OMNIA.into_iter().all(has)
            && !fields.any(|one| matches!(one, Field::Mac | Field::Address))
        {
            for (key, meaning) in keys.iter().zip(&mut meanings) {
                match key.as_str() {
                    "adminmac" => *meaning = Some((Field::Mac, Rank::Certain)),
                    "adminip" => *meaning = Some((Field::Address, Rank::Certain)),
                    _ => {}
                }
            }
        }
        for (at, key) in keys.iter().enumerate().skip(1) {
            // Elsewhere, `Port` is that of a switch, and `Disk` a size.
            if key == "port" && matches!(meanings[at - 1], Some((Field::Bmc, _))) {
                meanings[at] = Some((Field::BmcPort, Rank::Vague));
            } else if key == "disk" && is_eks {
                meanings[at] = Some((Field::RootDevice, Rank::Vague));
            }
        }
        let title = |at: usize| format!("`{}`", one_line(header.text(at), 40));
        let error = |cause: &str| FileError::new(format!("line {}: {cause}", header.line));
        title::choose(&mut meanings).map_err(|(one, other)| {
            let [one, other] = [one, other].map(|at| format!("{} ({})", letters(at), title(at)));
            error(&format!(
                "the columns {one} and {other} mean the same: rename or remove one"
            ))
        })?;

        let find = |wanted| {
            let mut fields = meanings.iter().enumerate();
            fields.find_map(|(at, meaning)| {
                meaning
                    .filter(|(field, _)| *field == wanted)
                    .map(|(_, rank)| (at, rank))
            })
        };
        match (find(Field::Bmc), find(Field::Address)) {
            (None, Some(_)) if is_netbox => {
                return Err(error(
                    "this export of NetBox has no BMCs: add the column `OOB IP`",
                ));
            }
            (None, Some((at, rank))) if rank < Rank::Certain && !is_eks => {
                return Err(error(&format!(
                    "the column {} can mean the BMC or the operating system: rename it to \
                     `BMC address` or `OS address`",
                    title(at)
                )));
            }
            (None, _) if find(Field::Name).is_none() => {
                return Err(error("the header has neither `BMC address` nor `Name`"));
            }
            _ => {}
        }
        let (has_address, has_password) = (
            find(Field::Address).is_some(),
            find(Field::Password).is_some(),
        );

        let mut layout = Self {
            format: is_eks
                .then_some("EKS Anywhere")
                .or(is_netbox.then_some("NetBox")),
            width: header.cells.len(),
            is_padded: is_padded(header),
            ..Self::default()
        };
        let mut ignored = Vec::new();
        for (index, meaning) in meanings.into_iter().enumerate() {
            if header.text(index).is_empty() {
                continue;
            }
            layout.titled = index + 1;
            if let Some(key) = extra_key(header.text(index)) {
                layout.extras.push((index, key.to_owned()));
                continue;
            }
            let needs_address = |field: &Field| {
                matches!(
                    field,
                    Field::Netmask | Field::Gateway | Field::Nameservers | Field::Vlan
                )
            };
            let field = meaning.map(|(field, _)| field);
            let disk = Meaning::of(header.text(index)).filter(|_| field.is_none());
            if disk.is_some() {
                layout.disks.push((index, header.text(index).to_owned()));
            }
            match field.filter(|field| has_address || !needs_address(field)) {
                Some(field) => {
                    let label = format!("column {}", title(index));
                    layout.columns.push(Column {
                        index,
                        field,
                        label,
                    });
                }
                None if disk.is_some_and(|disk| disk != Meaning::Vague) => {}
                // If a machine's row was taken for the header, one of its cells is a password.
                None if has_password || layout.format.is_some() => ignored.push(title(index)),
                None => ignored.push(letters(index)),
            }
        }
        if !ignored.is_empty() {
            list.warn(&format!("these columns are ignored: {}", joined(&ignored)));
        }
        Ok(layout)
    }

    pub(crate) fn index_of(&self, field: Field) -> Option<usize> {
        let column = self.columns.iter().find(|column| column.field == field);
        column.map(|column| column.index)
    }

    /// Whether a record is the header of a further table, as in files that were joined.
    pub(crate) fn is_ended_by(&self, record: &Record<'_>) -> bool {
        let known = titles(record).len();
        let main = self.index_of(Field::Bmc).or(self.index_of(Field::Name));
        let is_title = |column| title::meaning(&title::key(record.text(column))).is_some();
        known > 1 && (known >= self.columns.len() || main.is_some_and(is_title))
    }
}

fn is_padded(record: &Record<'_>) -> bool {
    let later = record.cells.iter().skip(1);
    let mut plain = later
        .filter(|cell| cell.kind == Kind::Plain && !cell.text.is_empty())
        .peekable();
    plain.peek().is_some() && plain.all(|cell| cell.text.starts_with(' '))
}
