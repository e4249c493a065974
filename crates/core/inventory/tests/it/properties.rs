//! Properties that hold for all files.

use crate::workbooks::FIXTURE;
use crate::{machines, messages};
use baton_inventory::{read, write_csv};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

/// Text with everything that means something in CSV or in a spreadsheet.
const ODD: &str = "[-+=@'\",;|# \t\r\n\u{a0}0-2.Eaé]{1,6}|n/a|TRUE|#NAME\\?|1\\.2E\\+15|192\\.0\\.2\\.1|=\"a\"|name|\\PC{1,20}";

fn passwords(file: impl AsRef<[u8]>) -> Vec<String> {
    let all = machines(file).into_iter();
    all.map(|machine| machine.password.unwrap().expose().clone())
        .collect()
}

proptest! {
    #[test]
    fn written_passwords_are_read_unchanged(written in vec(ODD, 1..4), is_first: bool) {
        let mut header = ["name", "password"];
        let row = |(at, password): (usize, &String)| vec![format!("00{at}"), password.clone()];
        let mut rows: Vec<_> = written.iter().enumerate().map(row).collect();
        if is_first {
            header.reverse();
            rows.iter_mut().for_each(|row| row.reverse());
        }
        let file = write_csv(&header, &rows);
        prop_assert_eq!(passwords(&file), written);
        prop_assert_eq!(machines(&file).remove(0).name.unwrap(), "000");
        for record in csv::Reader::from_reader(file.as_bytes()).records() {
            let record = record.unwrap();
            prop_assert!(record.iter().all(|cell| !cell.starts_with(['=', '+', '-', '@', '\t', '\r'])));
        }
    }

    #[test]
    fn each_way_to_save_a_file_gives_the_same_passwords(
        written in vec("[a-z][a-z,;|\"' é]{0,5}[a-z]", 1..4),
        separator in select(&b",;\t|"[..]),
        end in select(&["\n", "\r\n", "\r", "\n\n"][..]),
        title in select(&["", "Our machines, 2026; hall 2\n\n", "Hall: 2\n"][..]),
        quotes in select(&[csv::QuoteStyle::Always, csv::QuoteStyle::Necessary][..]),
        (mark, encoding) in select(&[("", 0), ("\u{feff}", 0), ("\u{feff}", 1), ("\u{feff}", 2)][..]),
    ) {
        let mut writer = csv::WriterBuilder::new().delimiter(separator).quote_style(quotes).from_writer(Vec::new());
        writer.write_record(["BMC", "Password"]).unwrap();
        for (at, password) in written.iter().enumerate() {
            writer.write_record([&format!("192.0.2.{at}"), password]).unwrap();
        }
        let table = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        let text = format!("{mark}{title}{table}").replace('\n', end);
        let file: Vec<u8> = match encoding {
            0 => text.into_bytes(),
            1 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            _ => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        };
        prop_assert_eq!(passwords(file), written);
    }

    #[test]
    fn no_message_has_a_password_from_any_column(
        cells in Just(vec!["n1", "b.example", "ipmi", "user", "Hunter2", "00005e005301", ""]).prop_shuffle(),
        count in 1..8_usize,
        header in select(&["", "name,bmc,protocol,user,password,mac,ip\n", "bmc,uuid,vlan,ip\n"][..]),
    ) {
        let row = cells[..count].join(",");
        let shown = messages(format!("{header}{row}\n{}\n", row.replace("ipmi", "x")));
        prop_assert!(!shown.to_lowercase().contains("hunter2"), "{}", shown);
    }

    #[test]
    fn no_message_has_a_password_from_a_damaged_file(
        file in select(&[
            "name,bmc,password\nn1,192.0.2.1,Hunter2\n",
            "n1:\n  driver_info:\n    ipmi_address: b\n    ipmi_password: Hunter2\n  nics: []\n",
            r#"{"nodes": [{"pm_addr": "b", "pm_password": "Hunter2", "name": "n1"}]}"#,
        ][..]),
        edits in vec((any::<Index>(), "[,:\"'{}\\[*&! \né]?"), 1..4),
    ) {
        let mut characters: Vec<String> = file.chars().map(String::from).collect();
        for (at, text) in edits {
            *at.get_mut(&mut characters) = text;
        }
        let shown = messages(characters.concat());
        prop_assert!(!shown.contains("Hunter2"), "{}", shown);
    }

    #[test]
    fn any_text_gives_rows_or_a_message(
        start in select(&["", "sep=", "name,bmc,mac,ip,password\n", "- ", "{"][..]),
        rest in "([-a0é€ ,;:./@#'\"\\[\\]{}\r\n\t]|192\\.0\\.2\\.1|https://|::1|00005e){0,40}",
    ) {
        match read(format!("{start}{rest}").as_bytes()) {
            Ok(inventory) => prop_assert!(!inventory.rows.is_empty()),
            Err(error) => prop_assert!(!error.to_string().is_empty()),
        }
    }

    #[test]
    fn a_damaged_workbook_gives_no_other_password(at: Index, byte: u8) {
        let mut file = FIXTURE.to_vec();
        *at.get_mut(&mut file) = byte;
        for row in read(&file).map(|inventory| inventory.rows).unwrap_or_default() {
            if let Some(password) = row.machine.ok().and_then(|machine| machine.password) {
                prop_assert!(["0123", "Sécret"].contains(&password.expose().as_str()));
            }
        }
    }
}
