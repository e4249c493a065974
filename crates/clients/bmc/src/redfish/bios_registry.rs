//! The attribute registry of a BIOS, which gives the type and limits of each setting. Sources:
//! DSP2046 AttributeRegistry and MessageRegistryFile.
//!
//! Most of a registry is help texts, menus and settings of other models. The parser skips these.

use super::conversation::Conversation;
use super::decode;
use baton_model::json::Json;
use baton_model::machine::{BiosRegistry, BmcError, CallResponse};
use baton_model::object::BODY_BYTES_MAX;
use flate2::read::GzDecoder;
use hyper::Uri;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::io::Read as _;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

/// Maximum size of a registry file, both before and after decompression. It is ten times the size
/// of the registry of an HPE DL325.
const BYTES_MAX: usize = 8 << 20;
/// Maximum number of JSON objects and arrays in a registry. Each of them takes a few hundred bytes
/// of memory after parsing, however short it is in the file.
const NESTED_MAX: usize = 200_000;
/// Maximum registries that a conductor loads at the same time. When many new nodes are enrolled at
/// once, the files then take at most 256 MiB (32 × `BYTES_MAX`).
pub(super) const AT_ONCE_MAX: usize = 32;
/// Time limit for loading a registry. Other calls to the same BMC have to wait meanwhile. A power
/// command waits at most 30 s for its turn, so the limit must be shorter than that.
const TIME_MAX: Duration = Duration::from_secs(20);
/// The registry to look for if the Bios resource names none, as on NVIDIA's GH200 and GB200.
const USUAL_NAME: &str = "BiosAttributeRegistry";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Registry {
    registry_entries: Entries,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entries {
    attributes: Vec<Attribute>,
}

/// The description of one setting. Each field accepts any JSON type, so that one malformed field
/// does not make the whole registry fail to parse.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Attribute {
    attribute_name: Value,
    r#type: Value,
    value: Value,
    lower_bound: Value,
    max_length: Value,
    min_length: Value,
    read_only: Value,
    reset_required: Value,
    is_system_unique_property: Value,
    upper_bound: Value,
}

impl Attribute {
    /// Returns this setting's values for the fields in [`BiosRegistry::FIELDS`], with the JSON
    /// types that API clients expect.
    fn row(&self) -> Value {
        let allowed = self.value.as_array().map(|all| {
            let names = all.iter().filter_map(|one| {
                one["ValueName"]
                    .as_str()
                    .or(one["ValueDisplayName"].as_str())
            });
            names.collect::<Vec<_>>()
        });
        json!([
            self.r#type.as_str(),
            allowed,
            self.lower_bound.as_i64(),
            self.max_length.as_i64(),
            self.min_length.as_i64(),
            self.read_only.as_bool(),
            self.reset_required.as_bool(),
            self.is_system_unique_property.as_bool(),
            self.upper_bound.as_i64(),
        ])
    }
}

/// Extracts the descriptions of `settings` from a registry file. The result is stored as a single
/// object in the cluster's database, where objects are limited to `BODY_BYTES_MAX`. Descriptions
/// that do not fit are left out.
fn describe(file: &[u8], settings: &Value) -> Result<BiosRegistry, String> {
    let mut unpacked = Vec::new();
    // HPE's iLO sends gzip (RFC 1952), regardless of the request's `Accept-Encoding`.
    let file = if file.starts_with(&[0x1F, 0x8B]) {
        let mut reader = GzDecoder::new(file).take(BYTES_MAX as u64 + 1);
        reader
            .read_to_end(&mut unpacked)
            .map_err(|error| error.to_string())?;
        unpacked.as_slice()
    } else {
        file
    };
    if file.len() > BYTES_MAX {
        return Err(format!("it is larger than {BYTES_MAX} bytes"));
    }
    if file.iter().filter(|byte| b"{[".contains(byte)).count() > NESTED_MAX {
        return Err(format!("it has more than {NESTED_MAX} objects and lists"));
    }
    let registry: Registry = serde_json::from_str(&String::from_utf8_lossy(file))
        // The parser's own error message may quote megabytes, so only the position is reported.
        .map_err(|error| {
            format!(
                "it is no attribute registry (line {}, column {})",
                error.line(),
                error.column()
            )
        })?;
    let (mut rows, mut room) = (Map::new(), BODY_BYTES_MAX);
    for attribute in &registry.registry_entries.attributes {
        let name = attribute.attribute_name.as_str();
        let Some(name) = name.filter(|name| settings.get(name).is_some()) else {
            continue;
        };
        let row = attribute.row();
        if let Some(left) = room.checked_sub(json!({ name: row }).to_string().len()) {
            room = left;
            rows.insert(name.to_owned(), row);
        }
    }
    if rows.is_empty() {
        return Err("it describes none of the settings".to_owned());
    }
    let body = Json::from_map(&rows);
    let hash = Sha256::digest(body.text());
    let id = Uuid::from_bytes(std::array::from_fn(|at| hash[at]));
    Ok(BiosRegistry { id, body })
}

/// Finds the registry file whose id best matches `name`, which is the registry name given in the
/// Bios resource. An exact match is not required: on Dell BMCs the id has a different version
/// number, and in sushy-tools the id lacks the server model.
fn file_of(name: &str, files: Vec<Uri>) -> Option<Uri> {
    let likeness = |file: &Uri| {
        let id = file.path().trim_end_matches('/').rsplit('/').next()?;
        let stem = id
            .split(['.', '_'])
            .next()
            .filter(|stem| !stem.is_empty())?;
        name.starts_with(stem).then_some((id == name, stem.len()))
    };
    let alike = files.into_iter().filter(|file| likeness(file).is_some());
    alike.max_by_key(|file| likeness(file))
}

/// Returns the path at which the BMC itself serves the registry that `file` (a MessageRegistryFile
/// resource) describes. Prefers the English version.
fn location_of(file: &Value) -> Option<Uri> {
    let places = file["Location"].as_array()?;
    let is_english = |place: &&Value| {
        place["Language"]
            .as_str()
            .is_some_and(|tag| tag.starts_with("en"))
    };
    let mut places = places.iter().filter(is_english).chain(places);
    places.find_map(|place| decode::link(place["Uri"].as_str()?))
}

impl Conversation<'_> {
    /// Reads the registry. A failure to load the registry is only logged, because such a failure
    /// does not mean that the BMC is unhealthy.
    pub(super) async fn read_bios_registry(&mut self) -> Result<CallResponse, BmcError> {
        let (_, bios) = self.bios().await?;
        let shared = self.shared;
        let Ok(_permit) = shared.registry_permits.try_acquire() else {
            return Ok(CallResponse::Running(
                "other registries are being read".into(),
            ));
        };
        let remaining = self.scope.deadline.duration_since(Instant::now());
        let limit = TIME_MAX.min(remaining / 2);
        let result = timeout(limit, self.registry_of(&bios)).await;
        let result = result.unwrap_or_else(|_| Err(self.scope.silent(limit)));
        Ok(CallResponse::BiosRegistry(result.unwrap_or_else(|error| {
            tracing::info!(%error, "could not read the types and limits of BIOS settings");
            None
        })))
    }

    async fn registry_of(&mut self, bios: &Value) -> Result<Option<BiosRegistry>, BmcError> {
        let name = bios["AttributeRegistry"].as_str().unwrap_or(USUAL_NAME);
        let root = self.required(&self.root_path()?).await?;
        let files = self.linked_members(&root, "/Registries").await?;
        let file = file_of(name, files);
        let file =
            file.ok_or_else(|| self.unsupported("it does not list the registry of its BIOS"))?;
        let path = location_of(&self.required(&file).await?);
        let path = path.ok_or_else(|| self.unsupported("it has no copy of the registry"))?;
        self.body_max = BYTES_MAX;
        let response = self.get(&path).await?;
        let described = describe(&response.body, &bios["Attributes"]);
        described.map(Some).map_err(|reason| self.garbled(&reason))
    }
}

#[cfg(test)]
mod properties;
