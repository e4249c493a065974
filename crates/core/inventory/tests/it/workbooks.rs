//! XLSX files: one that openpyxl wrote, and others that no program would write.

use crate::{assert_has, refusal, rows, warnings};
use baton_inventory::read;

/// Has the sheets `Notes`, `Old` (hidden) and `Machines`, and a title above the header. The
/// passwords of `n3` to `n6` are a number, a date, a truth value and a formula, and the rack of
/// `n7` is a date.
pub(crate) const FIXTURE: &[u8] = include_bytes!("machines.xlsx");

/// A ZIP archive without compression (PKWARE's APPNOTE, 4.3).
fn zip(parts: &[(&str, &str)]) -> Vec<u8> {
    let short = |number: usize| u16::try_from(number).unwrap().to_le_bytes();
    let long = |number: usize| u32::try_from(number).unwrap().to_le_bytes();
    let (mut file, mut directory) = (Vec::new(), Vec::new());
    for (name, text) in parts {
        let (crc, size) = (
            crc32fast::hash(text.as_bytes()).to_le_bytes(),
            long(text.len()),
        );
        let start = [20, 0, 0, 0, 0, 0, 0, 0, 33, 0];
        let common = [&start[..], &crc, &size, &size, &short(name.len()), &[0; 2]].concat();
        let offset = long(file.len());
        directory.extend(
            [
                b"PK\x01\x02\x14\0",
                &common[..],
                &[0; 10],
                &offset,
                name.as_bytes(),
            ]
            .concat(),
        );
        file.extend([b"PK\x03\x04", &common[..], name.as_bytes(), text.as_bytes()].concat());
    }
    let (count, size, offset) = (short(parts.len()), long(directory.len()), long(file.len()));
    [
        &file[..],
        &directory,
        b"PK\x05\x06\0\0\0\0",
        &count,
        &count,
        &size,
        &offset,
        &[0; 2],
    ]
    .concat()
}

/// A workbook (ECMA-376, part 1, 12.3) with one shared string, and a header in the first row.
fn workbook(rows: &str, shared: &str, styles: &str) -> Vec<u8> {
    let relation = |kind: &str, target: &str| {
        let kind =
            format!("http://schemas.openxmlformats.org/officeDocument/2006/relationships/{kind}");
        format!(
            r#"<Relationships><Relationship Id="r1" Type="{kind}" Target="{target}"/></Relationships>"#
        )
    };
    let header = text("A1", "name") + &text("B1", "password");
    let sheet = format!(
        r#"<worksheet><dimension ref="A1:XFD1048576"/><sheetData><row>{header}</row>{rows}</sheetData></worksheet>"#
    );
    zip(&[
        (
            "xl/sharedStrings.xml",
            &format!("<sst><si><t>{shared}</t></si></sst>"),
        ),
        (
            "_rels/.rels",
            &relation("officeDocument", "xl/workbook.xml"),
        ),
        (
            "xl/workbook.xml",
            r#"<workbook><sheets><sheet name="S" sheetId="1" r:id="r1"/></sheets></workbook>"#,
        ),
        (
            "xl/_rels/workbook.xml.rels",
            &relation("worksheet", "worksheets/sheet1.xml"),
        ),
        ("xl/worksheets/sheet1.xml", &sheet),
        ("xl/styles.xml", styles),
    ])
}

fn text(place: &str, text: &str) -> String {
    format!(r#"<c r="{place}" t="inlineStr"><is><t>{text}</t></is></c>"#)
}

const STYLES: &str = "<styleSheet/>";

#[test]
fn the_first_visible_sheet_with_a_header_is_read() {
    assert_eq!(read(FIXTURE).unwrap().format, "XLSX");
    let rows = rows(FIXTURE);
    let expected = [
        "line 4: n1 192.0.2.11 admin <0123> rack=12 00:00:5e:00:53:01",
        "line 6: 102 192.0.2.12 admin <Sécret> rack=r1",
    ];
    assert_eq!(rows[..2], expected);
    assert_eq!(rows.len(), 7);
    for (row, column) in rows[2..]
        .iter()
        .zip(["Password", "Password", "Password", "Password", "Rack"])
    {
        assert_has(row, &format!("column `{column}`"));
        assert_has(row, "format the column as text");
    }
    assert_eq!(
        warnings(FIXTURE),
        ["only the sheet `Machines` is read, not `Notes`"]
    );
}

#[test]
fn cells_in_the_far_corner_need_no_grid() {
    let far = text("A1048576", "n1") + &text("XFD1048576", "x");
    assert_eq!(
        rows(workbook(&format!("<row>{far}</row>"), "", STYLES)),
        ["line 1048576: n1"]
    );
}

#[test]
fn styles_are_not_parsed() {
    let row = format!("<row>{}</row>", text("A2", "n1"));
    assert_eq!(
        rows(workbook(&row, "", "<styleSheet><cellXfs>")),
        ["line 2: n1"]
    );
}

#[test]
#[ignore = "slow"]
fn a_long_text_that_many_cells_share_is_refused() {
    let row = r#"<row><c t="s"><v>0</v></c></row>"#;
    let file = workbook(&row.repeat(400), &"a".repeat(100_000), STYLES);
    assert_has(&refusal(file), "more than 32 MiB of text");
}

#[test]
fn a_part_is_limited_by_the_size_that_it_declares() {
    let declaring = |size: u32| {
        let mut file = workbook(&format!("<row>{}</row>", text("A2", "n1")), "a", STYLES);
        let entry = file
            .windows(4)
            .position(|start| start == b"PK\x01\x02")
            .unwrap();
        file[entry + 24..entry + 28].copy_from_slice(&size.to_le_bytes());
        refusal(file)
    };
    assert_has(&declaring(200 << 20), "unpacks to more than 128 MiB");
    assert_has(&declaring(u32::MAX), "unpacks to more than 128 MiB");
    assert_has(&declaring(5), "damaged");
}

#[test]
fn other_workbooks_are_refused_with_the_remedy() {
    let ods = zip(&[("mimetype", "application/vnd.oasis.opendocument.spreadsheet")]);
    for file in [
        &ods[..],
        b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1",
        &FIXTURE[..1000],
    ] {
        assert_has(&refusal(file), "save it as XLSX");
    }
}
