//! Tests of reading and writing lists of machines.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod ansible;
mod disks;
mod documents;
mod limits;
mod metal3;
mod properties;
mod tables;
mod workbooks;

use baton_inventory::{Machine, Row, read};

fn machines(file: impl AsRef<[u8]>) -> Vec<Machine> {
    let rows = read(file.as_ref()).unwrap().rows.into_iter();
    rows.map(|row| row.machine.unwrap()).collect()
}

/// One line for each row: its place, and its values or its error.
fn rows(file: impl AsRef<[u8]>) -> Vec<String> {
    read(file.as_ref()).unwrap().rows.iter().map(line).collect()
}

fn line(row: &Row) -> String {
    let machine = match &row.machine {
        Ok(machine) => machine,
        Err(error) => return format!("{}: {error}", row.place),
    };
    let mut words: Vec<String> = machine.name.iter().cloned().collect();
    if let Some(bmc) = &machine.bmc {
        words.extend(bmc.protocol.map(|protocol| format!("{protocol:?}")));
        words.extend(bmc.is_plain_http.then(|| "http".into()));
        words.push(bmc.host.clone());
        words.extend(bmc.port.map(|port| format!("port={port}")));
        words.extend(bmc.system_id.clone());
    }
    words.extend(machine.username.clone());
    words.extend(
        machine
            .password
            .iter()
            .map(|password| format!("<{}>", password.expose())),
    );
    words.extend(machine.rack.iter().map(|rack| format!("rack={rack}")));
    words.extend(
        machine
            .ports
            .iter()
            .map(|port| port["address"].as_str().unwrap().into()),
    );
    words.extend(
        machine
            .address
            .iter()
            .map(|own| format!("{}/{}", own.address, own.prefix)),
    );
    format!("{}: {}", row.place, words.join(" "))
}

fn fields(machine: &Machine) -> serde_json::Value {
    machine.fields.expose().clone().into()
}

fn refusal(file: impl AsRef<[u8]>) -> String {
    read(file.as_ref())
        .map(|inventory| inventory.rows.len())
        .unwrap_err()
        .to_string()
}

fn warnings(file: impl AsRef<[u8]>) -> Vec<String> {
    read(file.as_ref()).unwrap().warnings
}

/// Everything that a user is shown about a file.
fn messages(file: impl AsRef<[u8]>) -> String {
    match read(file.as_ref()) {
        Ok(inventory) => {
            let errors = inventory
                .rows
                .into_iter()
                .filter_map(|row| row.machine.err());
            errors
                .chain(inventory.warnings)
                .collect::<Vec<_>>()
                .join("\n")
        }
        Err(error) => error.to_string(),
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
