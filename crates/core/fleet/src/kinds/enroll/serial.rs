//! Compares the serial numbers of a row with that of its machine. A BMC can report the number of
//! the board or of the chassis, so only the number of another row shows a mistake.

use baton_inventory::{Place, Row};
use baton_model::ids::NodeId;
use baton_model::state::ClusterState;
use baton_model::stored_inventory::inventory_member;
use baton_model::text::one_line;
use std::collections::HashMap;
use std::sync::Arc;

/// Serial numbers have up to 40 characters.
const SERIAL_CHARS_MAX: usize = 48;

/// The serial numbers of one row, and the places of those of all rows.
pub(super) struct Serials {
    own: Vec<String>,
    places: Arc<HashMap<String, Place>>,
}

fn of_row(row: &Row) -> impl Iterator<Item = String> {
    let all = row.machine.iter().flat_map(|machine| &machine.serials);
    all.map(|serial| serial.to_uppercase())
}

impl Serials {
    /// Returns one for each row.
    pub(super) fn of(rows: &[Row]) -> Vec<Self> {
        let with_place =
            |row: &Row| Vec::from_iter(of_row(row).map(|serial| (serial, row.place.clone())));
        let places = Arc::new(HashMap::from_iter(rows.iter().flat_map(with_place)));
        let one = |row| Self {
            own: of_row(row).collect(),
            places: Arc::clone(&places),
        };
        rows.iter().map(one).collect()
    }

    /// Like [`Self::compare`], with the number of a node's last inspection.
    pub(super) fn compare_inspected(
        &self,
        state: &ClusterState,
        node: NodeId,
    ) -> Result<Option<String>, String> {
        if self.places.is_empty() {
            return Ok(None);
        }
        let vendor = inventory_member(state, node, "system_vendor");
        self.compare(vendor["serial_number"].as_str().unwrap_or_default())
    }

    /// Returns a warning if the machine has another number than its row.
    ///
    /// # Errors
    /// It has that of another row.
    fn compare(&self, found: &str) -> Result<Option<String>, String> {
        let found = one_line(found.trim(), SERIAL_CHARS_MAX);
        let key = found.to_uppercase();
        if found.is_empty() || self.own.contains(&key) {
            return Ok(None);
        } else if let Some(place) = self.places.get(&key) {
            return Err(format!(
                "its machine has the serial number {found}, which is that of {place}. Correct the BMC addresses in the file, \
                 delete this node with `baton remove`, and enroll again"
            ));
        }
        let differs =
            |own| format!("its machine has the serial number {found}, and the row has {own}");
        Ok(self.own.first().map(differs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_inventory::Machine;

    #[test]
    fn only_the_number_of_another_row_fails_a_row() {
        let row = |line, serials: &[&str]| Row {
            place: Place::Line(line),
            machine: Ok(Machine {
                serials: serials.iter().map(|it| (*it).to_owned()).collect(),
                ..Machine::default()
            }),
        };
        let all = Serials::of(&[row(2, &["a1", "tag"]), row(3, &["B2", "tag"]), row(4, &[])]);
        for found in ["A1 ", "TAG", ""] {
            assert_eq!(all[0].compare(found), Ok(None), "{found}");
        }
        assert!(all[0].compare("b2").unwrap_err().contains("that of line 3"));
        assert!(
            all[0]
                .compare("board")
                .unwrap()
                .unwrap()
                .contains("the row has A1")
        );
        assert!(all[2].compare("A1").is_err());
        assert_eq!(all[2].compare("board"), Ok(None));
    }
}
