//! Generated JSON for the property tests of the parsers.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::Value;

/// Generates any small JSON value. Its strings can be long, and can contain control characters.
pub(super) fn json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "(?s:.){0,10}".prop_map(Value::from),
        "(?s:.){1,3}".prop_map(|text| text.repeat(400).into()),
    ];
    leaf.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            btree_map("[a-z]{1,3}", inner, 0..3).prop_map(Value::from_iter),
        ]
    })
}

/// Takes a valid resource and replaces one to three of its values with arbitrary JSON. A parser
/// rejects wholly arbitrary JSON early, whereas this input reaches deep into the parser.
pub(super) fn damaged(valid: impl Strategy<Value = Value>) -> impl Strategy<Value = Value> {
    (valid, vec((any::<Index>(), json()), 1..4)).prop_map(|(mut resource, changes)| {
        for (place, value) in changes {
            let all = pointers(&resource, "");
            *resource.pointer_mut(place.get::<String>(&all)).unwrap() = value;
        }
        resource
    })
}

/// Returns the JSON pointer `at` of `value`, and the pointers of all values nested in it.
fn pointers(value: &Value, at: &str) -> Vec<String> {
    let mut all = vec![at.to_owned()];
    for (key, inner) in value.as_object().into_iter().flatten() {
        all.extend(pointers(inner, &format!("{at}/{key}")));
    }
    for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
        all.extend(pointers(inner, &format!("{at}/{index}")));
    }
    all
}
