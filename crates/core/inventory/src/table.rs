//! Turns the records of a CSV file or a sheet into machines.

use crate::cell::{Record, is_convertible};
use crate::disk::DiskKeys;
use crate::draft::{Draft, Field};
use crate::layout::{Layout, find_start, has_address};
use crate::list::{FileError, Inventory, List, ROWS_MAX, joined};
use crate::machine::{Machine, Place};
use baton_model::text::one_line;
use baton_model::url::MASK;

/// The header must be among this many records. Titles and notes above it take a few.
pub(crate) const START_RECORDS_MAX: usize = 50;

pub(crate) const NO_HEADER: &str = "found no header: put a line with titles such as \
    `Name,BMC address,Username,Password` above the machines";

/// What a table is stored in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Csv,
    Xlsx,
}

/// Reads a table. `None` if there is no header.
pub(crate) fn read<'a>(
    mut records: impl Iterator<Item = Result<Record<'a>, FileError>>,
    source: Source,
) -> Result<Option<Inventory>, FileError> {
    let first = records.by_ref().take(START_RECORDS_MAX);
    let mut first = first.collect::<Result<Vec<_>, _>>()?;
    let Some(start) = find_start(&first) else {
        return Ok(None);
    };
    let mut list = List::default();
    let above = first.drain(..start.at).filter(has_address);
    let mut skipped: Vec<String> = above.map(|record| record.line.to_string()).collect();
    let mut layout = match start.fixed {
        Some(layout) => layout,
        None => Layout::from_header(&first.remove(0), &mut list)?,
    };
    // Some programs end each row with a separator, but not the header.
    let narrowest = first.iter().map(|record| record.cells.len()).min();
    layout.width = layout
        .width
        .max(narrowest.filter(|_| first.len() > 1).unwrap_or(0));

    for (count, record) in first.into_iter().map(Ok).chain(records).enumerate() {
        let record = record?;
        // Bounds the time for records that do not count as machines.
        if count == 2 * ROWS_MAX {
            return Err(FileError::too_many(count, "rows"));
        }
        if is_rule(&record) {
            continue;
        }
        if layout.is_ended_by(&record) {
            layout = Layout::from_header(&record, &mut list)?;
        } else if is_comment(&record, &layout) {
            skipped.push(record.line.to_string());
        } else {
            let machine = machine(&record, &layout, source, &mut list);
            list.push(Place::Line(record.line), machine)?;
        }
    }
    if !skipped.is_empty() {
        let lines = joined(&skipped);
        list.warn(&format!(
            "these lines are comments or above the header, and ignored: {lines}"
        ));
    }
    let plain = if source == Source::Csv { "CSV" } else { "XLSX" };
    list.finish(layout.format.unwrap_or(plain)).map(Some)
}

/// Whether the record is a line such as `|---|---|`.
fn is_rule(record: &Record<'_>) -> bool {
    let is_line = |text: &str| text.chars().all(|character| "-=:+".contains(character));
    record.fault.is_none() && record.texts().all(is_line)
}

/// `#` begins a comment, except in a column whose values can begin with it.
fn is_comment(record: &Record<'_>, layout: &Layout) -> bool {
    let is_never_value = |field| layout.index_of(field) == Some(0);
    record.text(0).starts_with('#')
        && (record.texts().skip(1).all(str::is_empty)
            || [Field::Name, Field::Bmc, Field::Mac, Field::Protocol]
                .into_iter()
                .any(is_never_value))
}

/// Checks for cells that have moved to the left or to the right. A password would be cut, or be
/// shown as a name or a rack.
fn check_shape(record: &Record<'_>, layout: &Layout, source: Source) -> Result<(), &'static str> {
    let Some(password) = layout.index_of(Field::Password) else {
        return Ok(());
    };
    let is_csv = source == Source::Csv;
    let has_surplus = record
        .texts()
        .skip(layout.titled)
        .any(|text| !text.is_empty());
    let has_gap = layout
        .columns
        .iter()
        .any(|column| column.index <= password && record.text(column.index).is_empty());
    if is_csv && record.cells.len() > layout.width {
        Err("there are more cells than columns: put a cell that contains the separator in quotes")
    } else if is_csv && record.cells.len() <= password {
        Err("there are fewer cells than columns: keep the separators of empty cells")
    } else if has_surplus && has_gap {
        Err("a cell is empty, and one has no title: check that the cells are in the right columns")
    } else {
        Ok(())
    }
}

fn machine(
    record: &Record<'_>,
    layout: &Layout,
    source: Source,
    list: &mut List,
) -> Result<Machine, String> {
    record.fault.map_or(Ok(()), Err)?;
    check_shape(record, layout, source)?;
    if record
        .texts()
        .skip(layout.titled)
        .any(|text| !text.is_empty())
    {
        list.warn("cells after the last title are ignored");
    }
    let mut draft = Draft::default();
    if let Some(protocol) = layout.protocol {
        draft.set(Field::Protocol, protocol)?;
    }
    for column in &layout.columns {
        let Some(cell) = record.cells.get(column.index) else {
            continue;
        };
        let error = |cause| format!("{}: {cause}", column.label);
        let value = match cell.value(column.field, layout.is_padded) {
            // It is only compared, so a number that a spreadsheet has damaged fails no row.
            Err(_) if column.field == Field::Serial => continue,
            value => value.map_err(error)?,
        };
        if !value.is_empty() {
            draft.set(column.field, value).map_err(error)?;
        }
        let is_exposed = source == Source::Csv && cell.marked().is_none();
        if column.field == Field::Password && is_exposed && is_convertible(value) {
            list.warn(
                "some passwords look like numbers or dates: if a spreadsheet saved this file, \
                 check that it has not changed them, for example by removing leading zeros",
            );
        }
    }
    for (index, key) in &layout.extras {
        let cell = record.cells.get(*index);
        let value = cell
            .map(|cell| cell.value(Field::Name, layout.is_padded))
            .transpose();
        let value =
            value.map_err(|cause| format!("column `extra/{}`: {cause}", one_line(key, 40)))?;
        // An export has masked secrets.
        if let Some(value) = value.filter(|value| !value.is_empty() && !value.contains(MASK)) {
            draft.insert_in("extra", key, value);
        }
    }
    let mut disk = DiskKeys::default();
    for (index, title) in &layout.disks {
        disk.read(title, &record.text(*index).into());
    }
    draft.set_disk(disk.finish());
    Ok(draft.finish()?)
}
