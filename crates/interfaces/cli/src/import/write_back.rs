//! Before a node returns to Ironic, writes there what has been edited in baton.
//!
//! baton's records are compared with what an import would make of Ironic's records now. So a value
//! that the import has converted is not taken for an edit.

use super::Move;
use super::plan::PARTS;
use super::records::{Record, differences, fields_to_copy, is_empty, name, text};
use crate::ClientError;
use baton_model::mask::MASK;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The hand-over deals with the first two lines, and Ironic reads the third from the machine.
#[rustfmt::skip] // one topic per line
const NOT_EDITS: [&str; 9] = [
    "/provision_state", "/instance_uuid",
    "/maintenance", "/maintenance_reason", "/protected", "/protected_reason",
    "/boot_mode", "/secure_boot", "/properties/vendor",
];

/// The fields that are compared key by key, because Ironic can have keys that baton has never got.
const MAPS: [&str; 4] = ["driver_info", "instance_info", "properties", "extra"];

/// A request to Ironic, and the names of the fields that it writes.
struct Write {
    what: String,
    method: Method,
    path: String,
    body: Option<Value>,
}

#[derive(Default)]
struct Edits {
    writes: Vec<Write>,
    /// The fields that no request can write.
    stuck: Vec<String>,
}

/// Returns the JSON pointer and the value of each field in which `here` differs from `expected`.
fn changed(expected: &Value, here: &Value, parent: &str) -> Vec<(String, Value)> {
    let keys = [expected, here]
        .into_iter()
        .filter_map(Value::as_object)
        .flat_map(|map| map.keys());
    let mut found = Vec::new();
    for key in BTreeSet::from_iter(keys) {
        let pointer = format!("{parent}/{}", key.replace('~', "~0").replace('/', "~1"));
        let (old, new, path) = (&expected[key], &here[key], &pointer[1..]);
        let is_equal =
            differences(old, new, path).is_empty() && differences(new, old, path).is_empty();
        if parent.is_empty() && MAPS.contains(&key.as_str()) {
            found.extend(changed(old, new, &pointer));
        } else if !is_equal && !NOT_EDITS.contains(&pointer.as_str()) {
            found.push((pointer, new.clone()));
        }
    }
    found
}

impl Edits {
    fn write(&mut self, what: String, method: Method, path: String, body: Option<Value>) {
        self.writes.push(Write {
            what,
            method,
            path,
            body,
        });
    }

    /// Adds the edits of one record. `here` is baton's document, and `there` is Ironic's.
    fn compare(&mut self, expected: &Record, here: &Value, there: &Value) {
        let path = format!("/v1/{}/{}", expected.collection.path, text(there, "uuid"));
        let (mut patch, mut patched) = (Vec::new(), Vec::new());
        for (pointer, value) in changed(&expected.fields, &fields_to_copy(here).into(), "") {
            let (field, root) = (&pointer[1..], pointer.split('/').nth(1).unwrap_or_default());
            let shown = there.pointer(&pointer).unwrap_or(&Value::Null);
            // Either side can lack a field that the other one has.
            if there.get(root).is_none() || here.get(root).is_none() || *shown == value {
                continue;
            }
            // A vendor's driver in Ironic can read other keys.
            let is_converted =
                root == "driver_info" && expected.fields["driver"] != there["driver"];
            let (route, body) = match root {
                "traits" => ("traits", json!({"traits": value})),
                "target_raid_config" => ("states/raid", value),
                "console_enabled" => ("states/console", json!({"enabled": value})),
                _ if is_converted
                    || expected.collection.indirect.contains(&root)
                    || value.to_string().contains(MASK) =>
                {
                    self.stuck.push(expected.about(field));
                    continue;
                }
                _ => {
                    patch.push(match value {
                        Value::Null => json!({"op": "remove", "path": pointer}),
                        _ => json!({"op": "add", "path": pointer, "value": value}),
                    });
                    patched.push(expected.about(field));
                    continue;
                }
            };
            self.write(
                field.to_owned(),
                Method::PUT,
                format!("{path}/{route}"),
                Some(body),
            );
        }
        // One patch, because Ironic accepts a new driver only together with its interfaces.
        if !patch.is_empty() {
            self.write(patched.join(", "), Method::PATCH, path, Some(patch.into()));
        }
    }

    /// Adds a port or another record that only baton has.
    fn create(&mut self, record: &Record) {
        let mut body = record.fields.as_object().cloned().unwrap_or_default();
        // An older Ironic refuses the fields that it lacks, even if they are not set.
        body.retain(|key, value| {
            (value.is_boolean() || !is_empty(value))
                && !record.collection.indirect.contains(&key.as_str())
        });
        if record.fields.to_string().contains(MASK) || !is_empty(&record.fields["internal_info"]) {
            self.stuck.push(record.about("new"));
        } else {
            let path = format!("/v1/{}", record.collection.path);
            self.write(record.about("new"), Method::POST, path, Some(body.into()));
        }
    }
}

impl Move<'_> {
    async fn edits(&self, here: &Value, there: &Value) -> Result<Edits, ClientError> {
        let (plan, mut edits) = (self.plan_without_passwords(there).await?, Edits::default());
        match self.have_passwords_changed(there).await? {
            Some(true) => edits.stuck.push("the BMC password".to_owned()),
            None if here["driver_info"].to_string().contains(MASK) => {
                let text = "an earlier version has moved it; if its BMC password has changed since, set that in Ironic now";
                (self.warn)(&format!("{}: {text}", name(there)));
            }
            Some(false) | None => {}
        }
        let (query, mut present) = (
            format!("node={}&detail=true", text(there, "uuid")),
            Vec::new(),
        );
        for collection in &PARTS {
            let documents = self.baton.list_all(collection.path, &query).await?;
            present.extend(documents.into_iter().map(|document| (collection, document)));
        }
        let path_of = |part: &Record| {
            format!(
                "/v1/{}/{}",
                part.collection.path,
                text(&part.fields, "uuid")
            )
        };
        // Deletions come first, because a new port can have the address of a deleted one.
        for part in plan.parts.iter().rev() {
            if present
                .iter()
                .all(|(_, document)| document["uuid"] != part.fields["uuid"])
            {
                edits.write(part.about("deleted"), Method::DELETE, path_of(part), None);
            }
        }
        edits.compare(&plan.node, here, there);
        for (collection, document) in &present {
            match plan
                .parts
                .iter()
                .find(|part| part.fields["uuid"] == document["uuid"])
            {
                Some(part) => {
                    edits.compare(part, document, &self.ironic.get(&path_of(part)).await?)
                }
                None => edits.create(&Record::of(collection, document)),
            }
        }
        Ok(edits)
    }

    /// Makes Ironic's records of a node (`there`) equal to baton's (`here`), and returns notes
    /// about that. Fails if a difference stays, unless `--force` was given.
    pub(super) async fn write_back(
        &self,
        here: &Value,
        there: &Value,
    ) -> Result<Vec<String>, ClientError> {
        let Edits { writes, mut stuck } =
            self.edits(here, there).await.unwrap_or_else(|error| Edits {
                writes: Vec::new(),
                stuck: vec![format!("any edits, which could not be read ({error})")],
            });
        let mut written = Vec::new();
        for Write {
            what,
            method,
            path,
            body,
        } in writes
        {
            if !stuck.is_empty() && !self.is_forced {
                break;
            }
            match self.ironic.request(method, &path, body).await {
                Ok(_) => written.push(what),
                Err(error) => stuck.push(format!("{what} ({error})")),
            }
        }
        if !stuck.is_empty() && !self.is_forced {
            return Err(ClientError::new(format!(
                "baton cannot write this change to Ironic: {}. Make the change there, and repeat the command with --force",
                stuck.join(", ")
            )));
        }
        let lists = [("written back", written), ("not written back", stuck)].into_iter();
        Ok(lists
            .filter(|(_, all)| !all.is_empty())
            .map(|(title, all)| format!("{title}: {}", all.join(", ")))
            .collect())
    }
}
