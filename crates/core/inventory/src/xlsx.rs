//! Reads XLSX workbooks cell by cell, with limits on what a small file may unpack to.

use crate::cell::{COLUMNS_MAX, Cell, Kind, Record};
use crate::list::{FILE_BYTES_MAX, FileError, Inventory, joined};
use crate::table::{self, NO_HEADER, Source};
use baton_model::text::one_line;
use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx, XlsxCellReader};
use std::io::Cursor;

/// 100,000 rows of 20 columns take about 110 MB of XML.
const UNPACKED_BYTES_MAX: u64 = 128 << 20;

/// The size of the ZIP directory for about 10,000 parts. A workbook has a dozen.
const DIRECTORY_BYTES_MAX: usize = 1 << 20;

/// Further sheets are not searched for a header, because all sheets can refer to one large part.
const SHEETS_MAX: usize = 16;

/// calamine's errors can quote cells, so none is passed on.
fn damaged<E>(_: E) -> FileError {
    FileError::new("the file is damaged, or no XLSX workbook: save it as XLSX or CSV")
}

/// Reads the first visible sheet that has a header.
pub(crate) fn read(file: &[u8]) -> Result<Inventory, FileError> {
    // calamine calculates with numbers from the file without checking all of them.
    std::panic::catch_unwind(|| read_workbook(file)).map_err(damaged)?
}

fn read_workbook(file: &[u8]) -> Result<Inventory, FileError> {
    let mut workbook = Xlsx::new(Cursor::new(prepare(file)?)).map_err(damaged)?;
    let sheets = workbook.sheets_metadata().iter();
    let names: Vec<String> = sheets
        .filter(|sheet| sheet.visible == SheetVisible::Visible && sheet.typ == SheetType::WorkSheet)
        .map(|sheet| sheet.name.clone())
        .collect();
    let shown = |name: &String| format!("`{}`", one_line(name, 40));
    for name in names.iter().take(SHEETS_MAX) {
        let records = Records::new(workbook.worksheet_cells_reader(name).map_err(damaged)?);
        let in_sheet = |error| FileError::new(format!("sheet {}: {error}", shown(name)));
        if let Some(mut inventory) = table::read(records, Source::Xlsx).map_err(in_sheet)? {
            let others: Vec<String> = names
                .iter()
                .filter(|other| *other != name)
                .map(shown)
                .collect();
            if !others.is_empty() {
                let (name, others) = (shown(name), joined(&others));
                inventory
                    .warnings
                    .push(format!("only the sheet {name} is read, not {others}"));
            }
            return Ok(inventory);
        }
    }
    Err(FileError::new(NO_HEADER))
}

/// Checks the sizes in the ZIP directory, which the crate `zip` enforces while it unpacks. Returns
/// a copy of the file in which the styles have another name: calamine would copy a font's name for
/// each style that uses it, which no limit on sizes can bound.
///
/// Everything that looks like an entry of a directory counts, because a file can have several
/// directories. The offsets are from PKWARE's APPNOTE, 4.3.12.
fn prepare(file: &[u8]) -> Result<Vec<u8>, FileError> {
    const STYLES: &[u8] = b"styles.xml";
    let mut copy = file.to_vec();
    let (mut unpacked, mut directory) = (0_u64, 0);
    for (at, entry) in file.array_windows::<46>().enumerate() {
        let [b'P', b'K', 1, 2, _, _, _, _, _, _, 0 | 8, 0, ..] = entry else {
            continue;
        };
        let length = |at: usize| usize::from(u16::from_le_bytes([entry[at], entry[at + 1]]));
        let (start, name, extra) = (at + entry.len(), length(28), length(30));
        let Some(variable) = file.get(start..start + name + extra) else {
            continue;
        };
        let size = u32::from_le_bytes([entry[24], entry[25], entry[26], entry[27]]);
        unpacked = unpacked.saturating_add(unpacked_size(size, &variable[name..]));
        directory += entry.len() + variable.len();
        if unpacked > UNPACKED_BYTES_MAX || directory > DIRECTORY_BYTES_MAX {
            return Err(FileError::new(format!(
                "the workbook unpacks to more than {} MiB: save the sheet with the machines as CSV",
                UNPACKED_BYTES_MAX >> 20
            )));
        }
        // An extra field can hold a second name.
        for (offset, window) in variable.windows(STYLES.len()).enumerate() {
            if window.eq_ignore_ascii_case(STYLES) {
                copy[start + offset] = b'_';
            }
        }
    }
    Ok(copy)
}

/// The size of a part, which a ZIP64 field among its extra fields replaces (APPNOTE 4.5.3).
fn unpacked_size(size: u32, mut extra: &[u8]) -> u64 {
    let is_elsewhere = size == u32::MAX;
    let mut largest = (!is_elsewhere).then_some(u64::from(size));
    while let [id_low, id_high, low, high, rest @ ..] = extra {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        if [*id_low, *id_high] == [1, 0] && (is_elsewhere || length >= 24) {
            largest = largest.max(rest.first_chunk().copied().map(u64::from_le_bytes));
        }
        extra = rest.get(length..).unwrap_or_default();
    }
    largest.unwrap_or(u64::MAX)
}

/// The rows of a sheet that are not empty.
struct Records<'a> {
    /// `None` after the last cell.
    cells: Option<XlsxCellReader<'a, Cursor<Vec<u8>>>>,
    current: Option<Record<'a>>,
    /// All cells can refer to one long text, so the size of the XML does not limit this.
    text_bytes: usize,
}

impl<'a> Records<'a> {
    const fn new(cells: XlsxCellReader<'a, Cursor<Vec<u8>>>) -> Self {
        Self {
            cells: Some(cells),
            current: None,
            text_bytes: 0,
        }
    }

    fn record(&mut self) -> Result<Option<Record<'a>>, FileError> {
        while let Some(cells) = &mut self.cells {
            let Some(found) = cells.next_cell_with_formula_metadata().map_err(damaged)? else {
                self.cells = None;
                break;
            };
            let cell = cell(found.value, found.formula.is_some());
            self.text_bytes += cell.text.len();
            if self.text_bytes > FILE_BYTES_MAX {
                return Err(FileError::too_many(FILE_BYTES_MAX >> 20, "MiB of text"));
            }
            let (line, column) = (found.pos.0 as usize + 1, found.pos.1 as usize);
            if column >= COLUMNS_MAX || cell.kind == Kind::Plain && cell.trimmed().is_empty() {
                continue;
            }
            let finished = self.current.take_if(|record| record.line != line);
            let record = self.current.get_or_insert_with(|| Record {
                line,
                ..Record::default()
            });
            if record.cells.len() <= column {
                record.cells.resize(column + 1, Cell::default());
            }
            record.cells[column] = cell;
            if finished.is_some() {
                return Ok(finished);
            }
        }
        Ok(self.current.take())
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.record().transpose()
    }
}

fn cell(value: DataRef<'_>, is_formula: bool) -> Cell<'_> {
    let (text, kind) = match value {
        DataRef::String(text) => (text.into(), Kind::Plain),
        DataRef::SharedString(text) => (text.into(), Kind::Plain),
        DataRef::Int(number) => (number.to_string().into(), Kind::Number),
        DataRef::Float(number) => (number.to_string().into(), Kind::Number),
        DataRef::Empty if !is_formula => ("".into(), Kind::Plain),
        DataRef::Empty | DataRef::Error(_) => ("?".into(), Kind::Failed),
        _ => ("?".into(), Kind::Converted),
    };
    Cell { text, kind }
}
