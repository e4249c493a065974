//! The arguments of firmware steps (Ironic `redfish/firmware_utils.py`), and the check of an update
//! against the firmware versions.

use crate::json::Json;
use crate::machine::{Findings, FirmwareSource};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of files in one step. A server has about a dozen components with firmware.
const FILES_MAX: usize = 32;
/// The longest `wait`, in seconds: several times the boot time of a server.
const WAIT_S_MAX: u64 = 3600;
/// The longest file name that is sent to a BMC. Some accept only 255 characters for the whole URL.
const NAME_MAX: usize = 100;

/// Versions by component.
pub(in crate::node) type Versions = BTreeMap<String, String>;

/// One file of a step.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::node) struct Update {
    #[serde(flatten)]
    pub(in crate::node) source: FirmwareSource,
    pub(in crate::node) component: Option<Box<str>>,
    /// Seconds to wait after the BMC's task for this file has finished.
    pub(in crate::node) wait: Option<u64>,
    pub(in crate::node) targets: Option<Vec<Box<str>>>,
}

/// Parses the files of a step. An error is the rest of a sentence that begins with the name of the
/// step.
pub(in crate::node) fn parse_args(step: &Value) -> Result<Vec<Update>, String> {
    let (key, needed) = if step["interface"] == "firmware" {
        ("settings", "component")
    } else {
        ("firmware_images", "checksum")
    };
    let shape =
        || format!("needs args.{key}, a list of 1 to {FILES_MAX} objects with url and {needed}.");
    let list = step["args"][key].as_array();
    let list = list.filter(|list| (1..=FILES_MAX).contains(&list.len()));
    let read = |item: &Value| {
        let given = item.as_object().filter(|_| item[needed].is_string());
        let known = ["url", "component", "checksum", "wait", "source", "targets"];
        if let Some(other) = given
            .ok_or_else(shape)?
            .keys()
            .find(|key| !known.contains(&key.as_str()))
        {
            return Err(format!("does not know '{other:.40}' in args.{key}."));
        }
        let update = Update::deserialize(item).map_err(|_| shape())?;
        update.check()?;
        Ok(update)
    };
    let all: Vec<Update> = list
        .ok_or_else(shape)?
        .iter()
        .map(read)
        .collect::<Result<_, _>>()?;
    let different: BTreeSet<_> = all
        .iter()
        .map(|one| (&one.source.url, &one.targets))
        .collect();
    if different.len() < all.len() {
        return Err("names a file twice. The BMC updates all parts that it fits, so name one of them, or set targets.".to_owned());
    }
    Ok(all)
}

/// Extracts the firmware versions from the data of a BMC.
pub(in crate::node) fn versions(found: &Findings) -> Versions {
    let components = found.firmware.iter().flat_map(Json::to_map);
    components
        .filter_map(|(name, known)| Some((name, known["current_version"].as_str()?.to_owned())))
        .collect()
}

impl Update {
    fn check(&self) -> Result<(), String> {
        let is_checksum = |text: &str| {
            matches!(text.len(), 40 | 64 | 128) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        };
        let is_component = |name: &str| matches!(name, "bios" | "bmc") || name.starts_with("nic:");
        if !matches!(
            self.source.url.split_once("://"),
            Some(("http" | "https" | "file", _))
        ) {
            Err("needs a url that begins with http://, https:// or file://.".to_owned())
        } else if !self.source.checksum.as_deref().is_none_or(is_checksum) {
            Err("needs a SHA-1, SHA-256 or SHA-512 checksum.".to_owned())
        } else if !self.component.as_deref().is_none_or(is_component) {
            Err("knows the components bios, bmc and nic:ID.".to_owned())
        } else if self
            .wait
            .is_some_and(|wait| !(1..=WAIT_S_MAX).contains(&wait))
        {
            Err(format!("may wait between 1 and {WAIT_S_MAX} seconds."))
        } else if self
            .targets
            .iter()
            .flatten()
            .any(|path| !path.starts_with('/'))
        {
            Err("needs Redfish paths in targets.".to_owned())
        } else {
            Ok(())
        }
    }

    pub(in crate::node) fn is_for_bmc(&self) -> bool {
        self.component.as_deref() == Some("bmc")
    }

    /// Returns the sanitized file name. BMCs detect the kind of firmware by its extension.
    pub(in crate::node) fn name(&self) -> String {
        let path = self.source.url.split(['?', '#']).next().unwrap_or_default();
        let mut name = path
            .split('/')
            .skip(3)
            .last()
            .unwrap_or_default()
            .to_owned();
        name.retain(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
        match name[name.len().saturating_sub(NAME_MAX)..].trim_start_matches('.') {
            "" => "firmware.bin".to_owned(),
            name => name.to_owned(),
        }
    }

    /// Returns the component and its version before the update, if the BMC has reported one.
    pub(in crate::node) fn previous_version<'a>(
        &self,
        before: &'a Versions,
    ) -> Option<(&'a String, &'a String)> {
        before.get_key_value(self.component.as_deref()?)
    }

    /// Returns an error if the BMC lists network cards but not the one that this file is for,
    /// because the update could not be verified.
    pub(in crate::node) fn unknown_card(&self, shown: &Versions) -> Option<String> {
        let is_card = |name: &&str| name.starts_with("nic:");
        let name = self.component.as_deref().filter(is_card)?;
        let cards: Vec<_> = shown.keys().map(String::as_str).filter(is_card).collect();
        (!cards.is_empty() && !cards.contains(&name))
            .then(|| format!("the machine has no {name}, but {}", cards.join(", ")))
    }

    /// Checks that the update is installed, by comparing the versions. `is_confirmed` is set if the
    /// BMC's task has succeeded.
    pub(in crate::node) fn check_installed(
        &self,
        before: &Versions,
        now: &Versions,
        is_confirmed: bool,
    ) -> Result<(), String> {
        let has_changed =
            |(name, old): (&String, &String)| now.get(name).is_some_and(|new| new != old);
        match self.previous_version(before) {
            Some(previous) if has_changed(previous) => Ok(()),
            Some((name, old)) => Err(format!("{name} still has version {old}")),
            None if is_confirmed || self.component.is_none() && before.iter().any(has_changed) => {
                Ok(())
            }
            None => Err(format!("nothing shows that {} is installed", self.name())),
        }
    }
}
