//! Property tests of `describe` with generated BIOS attribute registries. The result must describe
//! exactly the BIOS settings that the machine has, and must not depend on anything else in the
//! registry.

use super::*;
use crate::redfish::strategies::json;
use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::collection::{btree_map, btree_set};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use std::io::Write as _;

fn file(attributes: &[Value]) -> Vec<u8> {
    let registry = json!({"RegistryEntries": {"Attributes": attributes}});
    registry.to_string().into_bytes()
}

fn gzip(file: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(file).unwrap();
    packed.finish().unwrap()
}

fn field(registry: &BiosRegistry, setting: &str, name: &str) -> Value {
    let column = BiosRegistry::FIELDS.iter().position(|one| *one == name);
    registry.body.to_map()[setting][column.unwrap()].clone()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn exactly_the_settings_of_the_machine_are_described(
        bounds in btree_map("[a-e]", any::<(i64, i64, bool)>(), 0..5),
        names in btree_set("[a-e]", 0..5),
        help in json(),
        cut in any::<Index>(),
    ) {
        let settings: Value = names.iter().map(|name| (name.clone(), 0)).collect();
        let mut attributes: Vec<Value> = bounds.iter().map(|(name, (lower, upper, read_only))| json!({
            "AttributeName": name, "LowerBound": lower, "UpperBound": upper, "ReadOnly": read_only,
        })).collect();
        let plain = file(&attributes);
        let described = describe(&plain, &settings);
        let wanted: Vec<_> = bounds.iter().filter(|(name, _)| names.contains(*name)).collect();
        prop_assert_eq!(described.as_ref().map_or(0, |one| one.body.to_map().len()), wanted.len());
        for (name, (lower, upper, read_only)) in wanted {
            let row = ["lower_bound", "upper_bound", "read_only"]
                .map(|column| field(described.as_ref().unwrap(), name, column));
            prop_assert_eq!(json!(row), json!([lower, upper, read_only]));
        }

        // Machines of one model share one stored description of their settings. So the id of the
        // description must not depend on the order of the attributes, on help texts or on
        // compression.
        attributes.reverse();
        attributes.iter_mut().for_each(|one| one["HelpText"] = help.clone());
        let packed = gzip(&file(&attributes));
        prop_assert_eq!(describe(&packed, &settings), described);
        for whole in [plain, packed] {
            prop_assert!(describe(&whole[..cut.index(whole.len())], &settings).is_err());
        }
    }

    #[test]
    fn an_odd_field_spoils_no_other(
        key in select(vec!["Type", "Value", "LowerBound", "MaxLength", "ReadOnly", "ResetRequired"]),
        odd in json(),
    ) {
        let attribute = json!({"AttributeName": "a", "UpperBound": 7, key: odd});
        let described = describe(&file(&[attribute]), &json!({"a": 0})).unwrap();
        prop_assert_eq!(field(&described, "a", "upper_bound"), json!(7));
        let lower = field(&described, "a", "lower_bound");
        prop_assert!(lower.is_null() || lower.is_i64());
    }

    #[test]
    fn the_file_with_the_exact_name_wins(
        ids in btree_set("(Bios|BiosA|Base)([._]v[12])?", 1..6),
        which in any::<Index>(),
    ) {
        let path = |id: &String| format!("/Registries/{id}").parse::<Uri>().unwrap();
        let name = ids.iter().nth(which.index(ids.len())).unwrap();
        prop_assert_eq!(file_of(name, ids.iter().map(path).collect()), Some(path(name)));
        prop_assert_eq!(file_of("Other.v1", ids.iter().map(path).collect()), None);
    }
}
