//! Reads the versions of all parts whose firmware the BMC can update. Source: DSP2046
//! SoftwareInventory.

use super::conversation::Conversation;
use super::decode;
use super::read_ahead::ReadAhead;
use super::resource::links;
use super::task_lists::{Entries, can_expand};
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, FirmwareInventory};
use hyper::Uri;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum length of the joined versions of the parts with one name. A GB200 gives all its 30 parts
/// the same name, and their versions take 600 bytes.
const VERSIONS_BYTES_MAX: usize = 2048;
/// Maximum number of part names, which are stored in the node record during an update. A
/// Supermicro with eight GPUs has fewer than 100.
const NAMES_MAX: usize = 128;

/// Whether the member is a backup or a staged image. A change there is no update.
fn is_inactive(path: &Uri) -> bool {
    let id = path.path().to_ascii_lowercase();
    Extensions::all(|oem| &oem.jobs.inactive_firmware).any(|word| id.contains(word))
}

fn is_bios(part: &Value) -> bool {
    let is_bios = |path: &Uri| path.path().trim_end_matches('/').ends_with("/Bios");
    part["Updateable"] != false && links(part, "/RelatedItem").iter().any(is_bios)
}

impl Conversation<'_> {
    pub(super) async fn read_firmware_inventory(&mut self) -> Result<FirmwareInventory, BmcError> {
        let findings = self.read_findings().await?;
        let root = self.required(&self.root_path()?).await?;
        let service = self
            .linked(&root, "/UpdateService")
            .await?
            .unwrap_or_default();
        let entries = match decode::link_at(&service, "/FirmwareInventory") {
            Some(list) => self
                .entries(can_expand(&root), &list, &mut ReadAhead::default())
                .await?
                .unwrap_or_default(),
            None => Entries::default(),
        };
        let entries = entries.gap.map_or(Ok(entries.last), Err)?;
        // The parts are keyed by name, because the ids of Dell and OpenBMC change with the version.
        let (mut parts, mut bios) = (BTreeMap::<String, Vec<Box<str>>>::new(), None);
        for (path, entry) in entries.into_iter().filter(|(path, _)| !is_inactive(path)) {
            let part = match self.expanded(&path, entry).await {
                // One broken part must not prevent the update of all others.
                Ok(None) | Err(BmcError::Garbled { .. }) => continue,
                result => result?.unwrap_or_default(),
            };
            if is_bios(&part) {
                bios.get_or_insert_with(|| Box::from(path.path()));
            }
            if let Some(version) = decode::text(&part, "Version") {
                let name = decode::text(&part, "Name").unwrap_or_default();
                parts.entry(name.into()).or_default().push(version);
            }
        }
        let parts = parts
            .into_iter()
            .take(NAMES_MAX)
            .map(|(name, mut versions)| {
                versions.sort();
                let mut versions = versions.join(", ");
                versions.truncate(versions.floor_char_boundary(VERSIONS_BYTES_MAX));
                (name, versions)
            });
        let parts = parts.collect();
        let system = self.read_system().await?;
        let needs_target = !self.default_upload_targets(&system).await?.is_empty();
        Ok(FirmwareInventory {
            findings,
            parts,
            bios_target: bios.filter(|_| needs_target),
        })
    }
}
