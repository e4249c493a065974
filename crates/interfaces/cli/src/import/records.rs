//! Copies single records and compares them afterwards. Also imports the records that belong to no
//! node.
//!
//! There is no list of the fields to copy. Every field that Ironic shows is sent, unless it is
//! listed here as an exception, and baton's API says which ones it does not know. So a field that
//! either side adds is copied or reported, but never lost in silence.

use super::Move;
use crate::{AdminClient, ClientError, list};
use baton_model::mask::MASK;
use serde_json::{Map, Value, json};

/// Fields that are neither copied nor compared: links, times, and what a conductor has found out or
/// notes for itself.
#[rustfmt::skip] // one topic per line
const SERVER_FIELDS: &[&str] = &[
    "links", "nodes", "portgroups", "ports", "states", "volume",
    "created_at", "updated_at", "provision_updated_at", "inspection_started_at", "inspection_finished_at",
    "power_state", "health", "raid_config", "fault", "last_error",
    "conductor", "reservation", "target_power_state", "target_provision_state",
    "clean_step", "deploy_step", "service_step", "driver_internal_info",
];

/// Fields that are copied but not compared, because baton reads them from the machine again.
const READ_AGAIN: [&str; 2] = ["boot_mode", "secure_boot"];

/// A kind of record.
#[derive(Debug)]
pub(super) struct Collection {
    /// The path below `/v1`.
    pub(super) path: &'static str,
    /// The name for messages.
    pub(super) word: &'static str,
    /// Fields that are compared, but not sent when the record is created, because other requests
    /// set them.
    pub(super) indirect: &'static [&'static str],
}

impl Collection {
    pub(super) const fn new(path: &'static str, word: &'static str) -> Self {
        Self {
            path,
            word,
            indirect: &[],
        }
    }

    pub(super) const fn indirect(mut self, fields: &'static [&'static str]) -> Self {
        self.indirect = fields;
        self
    }
}

/// The collections whose records belong to no node, each with the API version that has added it.
static SHARED: [(Collection, u16); 4] = [
    (Collection::new("chassis", "chassis"), 1),
    (Collection::new("deploy_templates", "deploy template"), 55),
    (Collection::new("runbooks", "runbook"), 92),
    (Collection::new("inspection_rules", "inspection rule"), 96),
];

/// Returns a text field; empty if the field is missing or null.
pub(super) fn text<'a>(document: &'a Value, key: &str) -> &'a str {
    document[key].as_str().unwrap_or_default()
}

/// Returns the name of a record, or else its UUID.
pub(super) fn name(record: &Value) -> &str {
    record["name"]
        .as_str()
        .unwrap_or_else(|| text(record, "uuid"))
}

/// Returns the fields of Ironic's `document` that baton should have afterwards.
pub(super) fn fields_to_copy(document: &Value) -> Map<String, Value> {
    let mut fields = document.as_object().cloned().unwrap_or_default();
    fields.retain(|key, value| !value.is_null() && !SERVER_FIELDS.contains(&key.as_str()));
    fields
}

/// Whether the value says no more than a missing field does.
pub(super) fn is_empty(value: &Value) -> bool {
    [json!(null), json!(false), json!(""), json!([]), json!({})].contains(value)
}

/// Removes the values that Ironic has masked from the field `key`, and returns their paths.
pub(super) fn remove_masked(record: &mut Value, key: &str) -> Vec<String> {
    fn remove(value: &mut Value, path: &str, found: &mut Vec<String>) {
        match value {
            Value::Object(map) => map.retain(|key, value| {
                let path = format!("{path}/{key}");
                remove(value, &path, found);
                let is_masked = is_masked(value) || key == "redacted_contents";
                found.extend(is_masked.then_some(path));
                !is_masked
            }),
            Value::Array(items) => {
                for (at, item) in items.iter_mut().enumerate() {
                    remove(item, &format!("{path}/{at}"), found);
                }
            }
            _ => {}
        }
    }
    let mut found = Vec::new();
    if let Some(value) = record.get_mut(key) {
        remove(value, key, &mut found);
    }
    found
}

pub(super) fn is_masked(value: &Value) -> bool {
    value.as_str().is_some_and(|text| text.contains(MASK))
}

/// Returns the paths of the values in `wanted` that `shown` lacks or has differently. A masked
/// value equals any other. The values are left out, because they can be secrets.
pub(super) fn differences(wanted: &Value, shown: &Value, path: &str) -> Vec<String> {
    let below = |key: &dyn std::fmt::Display| match path {
        "" => key.to_string(),
        _ => format!("{path}/{key}"),
    };
    let is_equal = match (wanted, shown) {
        _ if READ_AGAIN.contains(&path) => true,
        _ if is_masked(wanted) || is_masked(shown) => !shown.is_null(),
        // baton lacks some fields of a newer Ironic, which is no loss if they are not set.
        (_, Value::Null) if !path.contains('/') => is_empty(wanted),
        (Value::Object(wanted), Value::Object(_)) => {
            let each = wanted.iter();
            return each
                .flat_map(|(key, value)| differences(value, &shown[key], &below(key)))
                .collect();
        }
        // baton sorts traits.
        (Value::Array(wanted), Value::Array(shown)) if path == "traits" => {
            wanted.iter().all(|one| shown.contains(one))
        }
        (Value::Array(wanted), Value::Array(shown)) if wanted.len() == shown.len() => {
            let each = wanted.iter().zip(shown).enumerate();
            return each
                .flat_map(|(at, (wanted, shown))| differences(wanted, shown, &below(&at)))
                .collect();
        }
        _ => wanted == shown,
    };
    Vec::from_iter((!is_equal).then(|| path.to_owned()))
}

/// What the operator is told about a node or another record that was, or would be, copied.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Changes that the import makes on purpose, and that the preview has announced.
    pub(super) notes: Vec<String>,
    /// The fields that baton does not have as Ironic has them.
    pub(super) differences: Vec<String>,
}

impl Outcome {
    pub(super) fn note(text: &str) -> Self {
        Self {
            notes: vec![text.to_owned()],
            differences: Vec::new(),
        }
    }

    /// Formats the outcome after `summary`; as an error if there are differences.
    pub(super) fn report(&self, summary: &str, is_trial: bool) -> Result<String, String> {
        let notes: String = self.notes.iter().map(|note| format!("; {note}")).collect();
        let fields = self.differences.join(", ");
        match (fields.is_empty(), is_trial) {
            (true, _) => Ok(format!("{summary}{notes}")),
            (false, true) => Err(format!("{summary}{notes}; would differ in {fields}")),
            (false, false) => Err(format!("{summary}{notes}; copied, but differs in {fields}")),
        }
    }
}

/// A record as baton should have it.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) collection: &'static Collection,
    pub(super) fields: Value,
}

/// Makes baton validate a new record without storing it.
const DRY_RUN: &str = "?dry_run=true";

impl Record {
    pub(super) fn of(collection: &'static Collection, document: &Value) -> Self {
        let fields = fields_to_copy(document).into();
        Self { collection, fields }
    }

    /// Names a field or a problem of this record in a message about its node.
    pub(super) fn about(&self, what: &str) -> String {
        match self.collection.path {
            "nodes" => what.to_owned(),
            _ => format!("{} {}: {what}", self.collection.word, name(&self.fields)),
        }
    }

    /// Posts the record, without the fields that baton does not know. Returns the names of those
    /// that were set.
    async fn post(&self, baton: &AdminClient, query: &str) -> Result<Vec<String>, ClientError> {
        let mut body = self.fields.as_object().cloned().unwrap_or_default();
        body.retain(|key, _| !self.collection.indirect.contains(&key.as_str()));
        let path = format!("/v1/{}{query}", self.collection.path);
        let mut lost = Vec::new();
        // Each round removes a field or ends the loop.
        loop {
            let error = match baton.post(&path, body.clone().into()).await {
                Ok(_) => return Ok(lost),
                Err(error) => error.to_string(),
            };
            let is_unknown = |key: &&String| error.contains(&format!("('{key}' was unexpected)"));
            let Some(key) = body.keys().find(is_unknown).cloned() else {
                return Err(ClientError::new(self.about(&error)));
            };
            if body.remove(&key).is_some_and(|value| !is_empty(&value)) {
                lost.push(self.about(&key));
            }
        }
    }

    /// Creates the record in baton. [`Self::compare`] finds the fields that baton has not taken.
    pub(super) async fn create(&self, baton: &AdminClient) -> Result<(), ClientError> {
        self.post(baton, "").await.map(drop)
    }

    /// Fails if baton would refuse to create the record. Returns the fields that would be lost.
    pub(super) async fn preview(&self, baton: &AdminClient) -> Result<Vec<String>, ClientError> {
        let lost = self.post(baton, DRY_RUN).await?;
        self.check_unique(baton).await?;
        Ok(lost)
    }

    /// Fails if baton has another record with a value that must be unique.
    pub(super) async fn check_unique(&self, baton: &AdminClient) -> Result<(), ClientError> {
        let Collection { path, word, .. } = self.collection;
        for key in ["uuid", "name", "address", "instance_uuid"] {
            let Some(value) = self.fields[key].as_str() else {
                continue;
            };
            let encoded: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
            let is_taken = match key {
                "uuid" | "name" => baton.find(path, &encoded).await?.is_some(),
                _ => !baton
                    .list_all(path, &format!("{key}={encoded}"))
                    .await?
                    .is_empty(),
            };
            if is_taken {
                let text = format!("baton has another {word} with the {key} {value}");
                return Err(ClientError::new(text));
            }
        }
        Ok(())
    }

    /// Reads the record from baton, and returns the fields that differ.
    pub(super) async fn compare(&self, baton: &AdminClient) -> Result<Vec<String>, ClientError> {
        let (path, uuid) = (self.collection.path, text(&self.fields, "uuid"));
        let shown = baton.get(&format!("/v1/{path}/{uuid}")).await?;
        let found = differences(&self.fields, &shown, "");
        Ok(found.iter().map(|field| self.about(field)).collect())
    }
}

impl Move<'_> {
    /// Copies the records that belong to no node and that baton lacks. A failure is reported, but
    /// does not stop the import of nodes. Returns whether there was none.
    pub(super) async fn copy_shared_records(&self, version: u16, is_trial: bool) -> bool {
        let mut is_complete = true;
        let mut fail = |text: &str| {
            is_complete = false;
            (self.warn)(text);
        };
        for (collection, _) in SHARED.iter().filter(|(_, since)| *since <= version) {
            let plural = collection.path.replace('_', " ");
            let found = self.ironic.list_all(collection.path, "detail=true").await;
            let found = found.unwrap_or_else(|error| {
                fail(&format!("{plural} cannot be read from Ironic: {error}"));
                Vec::new()
            });
            let mut copied = 0;
            for document in &found {
                match self
                    .copy_shared(Record::of(collection, document), is_trial)
                    .await
                {
                    Ok(None) => {}
                    Ok(Some(differences)) => {
                        copied += 1;
                        let verb = if is_trial { "would differ" } else { "differs" };
                        for field in differences {
                            fail(&format!("{field} {verb} in baton"));
                        }
                    }
                    Err(error) => fail(&format!("cannot be copied: {error}")),
                }
            }
            if copied > 0 {
                let done = if is_trial { "would be" } else { "were" };
                (self.out.print)(&format!("{plural} that {done} copied: {copied}"));
            }
        }
        is_complete
    }

    /// Copies one record, and returns the fields that differ afterwards; `None` if baton has the
    /// record already.
    async fn copy_shared(
        &self,
        mut record: Record,
        is_trial: bool,
    ) -> Result<Option<Vec<String>>, ClientError> {
        let uuid = text(&record.fields, "uuid").to_owned();
        if self
            .baton
            .find(record.collection.path, &uuid)
            .await?
            .is_some()
        {
            // This is no failure, because an operator may have edited the record since.
            for field in record.compare(&self.baton).await? {
                (self.warn)(&format!("{field} differs in baton, and was left as it is"));
            }
            return Ok(None);
        }
        let mut hidden = remove_masked(&mut record.fields, "steps");
        if record.fields["sensitive"] == true && list(&record.fields["actions"]).is_empty() {
            hidden.push("its conditions and actions".to_owned());
        }
        if !hidden.is_empty() {
            let hidden = hidden.join(", ");
            let text = format!("Ironic hides {hidden}; create it in baton with the UUID {uuid}");
            return Err(ClientError::new(record.about(&text)));
        }
        if is_trial {
            return record.preview(&self.baton).await.map(Some);
        }
        record.create(&self.baton).await?;
        record.compare(&self.baton).await.map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_named_by_their_path() {
        let wanted = json!({
            "name": "a", "unknown": 1, "unknown_and_unset": false, "pxe_enabled": false,
            "traits": ["B", "A"], "boot_mode": "bios", "steps": [{"args": {"a": 1}}], "list": [1],
            "driver_info": {"password": "p", "flag": false, "token": "t"}, "properties": {},
        });
        let shown = json!({
            "name": "a", "pxe_enabled": true,
            "traits": ["A", "B"], "boot_mode": "uefi", "steps": [{"args": {"a": 2}}], "list": [1, 1],
            "driver_info": {"password": MASK}, "properties": {"vendor": "added by baton"},
        });
        let mut found = differences(&wanted, &shown, "");
        found.sort();
        let expected = [
            "driver_info/flag",
            "driver_info/token",
            "list",
            "pxe_enabled",
            "steps/0/args/a",
            "unknown",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn masked_values_are_removed_at_any_depth() {
        let mut record = json!({"steps": [{"args": {"a": 1, "password": MASK}}], "extra": MASK});
        assert_eq!(
            remove_masked(&mut record, "steps"),
            ["steps/0/args/password"]
        );
        assert_eq!(
            record,
            json!({"steps": [{"args": {"a": 1}}], "extra": MASK})
        );
    }
}
