//! Reads the `BareMetalHost` manifests of Metal3 with their Secrets, and `install-config.yaml` of
//! OpenShift, whose hosts have the same keys.

use crate::disk::DiskKeys;
use crate::draft::{Draft, Field};
use crate::entry::{self, Entries, Object, object};
use crate::list::{FileError, Inventory, List, joined};
use crate::machine::{Machine, Place};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::hardware::root_device::choice::hint_for_device;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const INSTALL_CONFIG_HOSTS: &str = "/platform/baremetal/hosts";

const LOGIN: [(&str, Field); 2] = [("username", Field::Username), ("password", Field::Password)];

/// Each root device hint with its name in Ironic, and the operator that Metal3 applies
/// (`devicehints.go` in baremetal-operator).
const HINTS: [(&str, &str, &str); 8] = [
    ("deviceName", "name", "s=="),
    ("hctl", "hctl", "s=="),
    ("model", "model", "<in>"),
    ("vendor", "vendor", "<in>"),
    ("serialNumber", "serial", "s=="),
    ("wwn", "wwn", "s=="),
    ("wwnWithExtension", "wwn_with_extension", "s=="),
    ("wwnVendorExtension", "wwn_vendor_extension", "s=="),
];

/// The checked user and password of a Secret, or why it cannot be used.
type Login = Result<Vec<(Field, String)>, String>;

pub(crate) fn is_manifest(value: &Value) -> bool {
    value["apiVersion"].is_string()
}

#[derive(Default)]
struct Reader {
    list: List,
    entries: Entries,
    /// By name and namespace.
    secrets: BTreeMap<String, BTreeMap<String, Login>>,
    /// The places of the hosts whose Secret is not in the file.
    without_secret: Vec<String>,
}

pub(crate) fn read(documents: Vec<Value>) -> Result<Inventory, FileError> {
    let (mut reader, mut hosts, mut format) = (Reader::default(), Vec::new(), "BareMetalHost");
    // `kubectl get` puts its results into a list.
    let manifests = documents.into_iter().flat_map(|mut one| {
        let items = one.get_mut("items").map(Value::take);
        entry::list(items.unwrap_or(one))
    });
    for mut manifest in manifests {
        if manifest["kind"] == "BareMetalHost" {
            hosts.push((manifest["metadata"].take(), manifest["spec"].take()));
        } else if manifest["kind"] == "Secret" {
            let [name, namespace] =
                ["name", "namespace"].map(|key| text(&manifest["metadata"][key]).to_owned());
            reader
                .secrets
                .entry(name)
                .or_default()
                .insert(namespace, login(manifest));
        } else if let Some(own) = manifest.pointer_mut(INSTALL_CONFIG_HOSTS) {
            format = "install-config.yaml";
            hosts.extend(
                entry::list(own.take())
                    .into_iter()
                    .map(|host| (Value::Null, host)),
            );
        } else {
            reader
                .list
                .warn("manifests other than BareMetalHost and Secret are ignored");
        }
    }
    if hosts.is_empty() {
        return Err(FileError::new(
            "the file has neither a BareMetalHost nor `platform.baremetal.hosts`",
        ));
    }
    for (at, (metadata, spec)) in hosts.into_iter().enumerate() {
        let place = Place::Entry(at + 1);
        let machine = reader.machine(&place, &metadata, spec);
        reader.list.push(place, machine)?;
    }
    if !reader.without_secret.is_empty() {
        reader.list.warn(&format!(
            "the Secret in `credentialsName` is not in the file, so these have no login: {}",
            joined(&reader.without_secret)
        ));
    }
    reader.entries.warn(&mut reader.list);
    reader.list.finish(format)
}

impl Reader {
    fn machine(&mut self, place: &Place, metadata: &Value, spec: Value) -> Result<Machine, String> {
        let (mut draft, mut spec) = (Draft::default(), object("the host", spec)?);
        let mut bmc = object("`bmc`", spec.remove("bmc").unwrap_or_else(|| json!({})))?;
        if let Some(name) = metadata.get("name") {
            spec.insert("name".into(), name.clone());
        }
        if !spec.contains_key("name") {
            self.list.warn("a host has no `name`");
        }
        let plain = [
            ("name", Field::Name),
            ("bootMACAddress", Field::Mac),
            ("architecture", Field::Architecture),
        ];
        take(&mut draft, &mut spec, &plain)?;
        // In Metal3, an address without a scheme means IPMI.
        if bmc
            .get("address")
            .is_some_and(|address| !text(address).contains('/'))
        {
            draft.set(Field::Protocol, "ipmi")?;
        }
        take(&mut draft, &mut bmc, &[("address", Field::Bmc)])?;
        take(&mut draft, &mut bmc, &LOGIN)?;
        if let Some(name) = bmc.remove("credentialsName") {
            match self.secret(text(&name), text(&metadata["namespace"])) {
                Some(login) => {
                    for (field, value) in login.map_err(|cause| format!("its Secret: {cause}"))? {
                        draft.set(field, &value)?;
                    }
                }
                None => self.without_secret.push(place.to_string()),
            }
        }
        self.take_settings(&mut draft, &mut spec)?;
        for key in ["labels", "annotations"] {
            if metadata.get(key).is_some() {
                self.entries.ignore(key);
            }
        }
        let mut disk = DiskKeys::default();
        spec.retain(|key, value| !disk.read(key, value));
        draft.set_disk(disk.finish());
        self.entries.ignore_camel_case(&spec);
        self.entries.ignore_camel_case(&bmc);
        Ok(draft.finish()?)
    }

    /// A manifest without a namespace gets one when it is applied, so it can be in any.
    fn secret(&self, name: &str, namespace: &str) -> Option<Login> {
        let all = self.secrets.get(name)?;
        let only = all
            .values()
            .next()
            .filter(|_| namespace.is_empty() && all.len() == 1);
        all.get(namespace).or(all.get("")).or(only).cloned()
    }

    fn take_settings(&mut self, draft: &mut Draft, spec: &mut Object) -> Result<(), String> {
        if let Some(hints) = spec.remove("rootDeviceHints") {
            draft.insert_in("properties", "root_device", root_device(hints)?);
        }
        if let Some(mode) = spec.remove("bootMode") {
            let capability = match text(&mode) {
                "legacy" => "boot_mode:bios",
                "UEFI" => "boot_mode:uefi",
                "UEFISecureBoot" => {
                    self.list.warn("`bootMode: UEFISecureBoot` is read as UEFI: a deployment must ask for Secure Boot");
                    "boot_mode:uefi"
                }
                _ => return Err("`bootMode`: not UEFI, UEFISecureBoot or legacy".into()),
            };
            draft.insert_in("properties", "capabilities", capability);
        }
        match spec.remove("automatedCleaningMode").as_ref().map(text) {
            None | Some("metadata") => {}
            Some("disabled") => {
                draft.fields.insert("automated_clean".into(), false.into());
            }
            Some(_) => return Err("`automatedCleaningMode`: not metadata or disabled".into()),
        }
        for (key, field) in [
            ("description", "description"),
            ("disablePowerOff", "disable_power_off"),
        ] {
            draft
                .fields
                .extend(spec.remove(key).map(|value| (field.to_owned(), value)));
        }
        Ok(())
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Moves the values of these keys from the map to the draft.
fn take(draft: &mut Draft, map: &mut Object, keys: &[(&str, Field)]) -> Result<(), String> {
    for (key, field) in keys {
        if let Some(value) = map.remove(*key) {
            check_rendered(key, &value)?;
            entry::set(draft, *field, key, &value)?;
        }
    }
    Ok(())
}

/// Refuses the placeholders of Helm, envsubst and OpenShift's manual, and values of SOPS.
fn check_rendered(key: &str, value: &Value) -> Result<(), String> {
    let value = text(value).trim();
    let is_in = |start: &str, end: &str| value.starts_with(start) && value.ends_with(end);
    if is_in("ENC[", "]") {
        Err(format!(
            "`{key}`: encrypted with SOPS: decrypt the file first"
        ))
    } else if is_in("{{", "}}") || is_in("${", "}") || is_in("<", ">") {
        Err(format!(
            "`{key}`: a placeholder of a template: put in the value"
        ))
    } else {
        Ok(())
    }
}

fn login(mut secret: Value) -> Login {
    let mut part = |key: &str| match secret[key].take() {
        Value::Null => Ok(Object::new()),
        map => object(&format!("`{key}`"), map),
    };
    let (plain, encoded) = (part("stringData")?, part("data")?);
    let mut login = Vec::new();
    for (key, field) in LOGIN {
        let value = plain.get(key).or(encoded.get(key));
        let value = value.ok_or_else(|| format!("`{key}` is missing"))?;
        check_rendered(key, value)?;
        let value = value.as_str();
        let mut value = value
            .ok_or_else(|| format!("`{key}`: not text: put the value in quotes"))?
            .to_owned();
        if !plain.contains_key(key) {
            let bytes = STANDARD.decode(value.replace(['\r', '\n'], "")).ok();
            let decoded = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            value = decoded.ok_or_else(|| {
                format!("`{key}`: not text in base64: encode it, or use `stringData`")
            })?;
        }
        // Metal3 trims too, because `echo | base64` adds a line break.
        let value = value.trim();
        if value.is_empty() {
            return Err(format!("`{key}` is empty"));
        }
        entry::set(&mut Draft::default(), field, key, &Value::from(value))?;
        login.push((field, value.to_owned()));
    }
    Ok(login)
}

/// A hint that was left out could select another disk, so an unknown one is an error.
pub(crate) fn root_device(hints: Value) -> Result<Object, String> {
    let mut all = Object::new();
    for (key, value) in object("`rootDeviceHints`", hints)? {
        check_rendered("rootDeviceHints", &value)?;
        let known = HINTS.iter().find(|(own, ..)| *own == key.as_str());
        let (name, hint) = match (key.as_str(), &value, known) {
            ("rotational", Value::Bool(is_rotational), _) => ("rotational", json!(is_rotational)),
            ("minSizeGigabytes", Value::Number(size), _) if size.as_u64() == Some(0) => continue,
            ("minSizeGigabytes", Value::Number(size), _) => ("size", json!(format!(">= {size}"))),
            (_, Value::String(hint), Some(_)) if hint.is_empty() => continue,
            (_, Value::String(hint), Some((_, name, operator))) => {
                let (name, hint) = match hint_for_device(hint) {
                    ("name", _) => (*name, hint.as_str()),
                    other => other,
                };
                (name, json!(format!("{operator} {hint}")))
            }
            (_, _, Some(_)) => return Err(format!("`{key}`: not text: put the value in quotes")),
            _ => return Err("`rootDeviceHints`: a hint is unknown, or has the wrong type".into()),
        };
        all.insert(name.to_owned(), hint);
    }
    Ok(all)
}
