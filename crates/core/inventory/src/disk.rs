//! The keys and columns by which other tools name the disk of the operating system, such as
//! `install_disk`. They were not written for baton, so none of their values is an error.

use crate::draft::{Field, is_blank, is_placeholder};
use crate::machine::NamedDisk;
use crate::title;
use baton_model::hardware::root_device::check_hints;
use baton_model::hardware::root_device::choice::{Hints, hint_for_device, impossible};
use baton_model::text::one_line;
use serde_json::Value;

/// What a title begins with if it means the disk of the system.
const PURPOSES: [&str; 8] = [
    "install",
    "installation",
    "coreosinstall",
    "os",
    "boot",
    "system",
    "root",
    "instanceinforoot",
];

const DISK_WORDS: [&str; 4] = ["disk", "drive", "device", "dev"];

/// The longest link in `/dev/disk` has a name of this length.
const VALUE_BYTES_MAX: usize = 255;

/// What the title of a column, or a key, says about the disk of the system.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// The value is its device file, or a map of root device hints.
    Device,
    /// The value is this root device hint.
    Hint(&'static str),
    /// It can also mean another disk, or the disk of other hosts: `disk`, `worker_install_disk`.
    Vague,
}

impl Meaning {
    pub(crate) fn of(title: &str) -> Option<Self> {
        let key = title::key(title);
        let (purpose, detail) = DISK_WORDS.iter().find_map(|word| key.split_once(word))?;
        let meaning = match detail {
            "" | "name" | "path" | "bypath" | "id" | "hint" | "hints" => Self::Device,
            "serial" | "serialnumber" => Self::Hint("serial"),
            "wwn" => Self::Hint("wwn"),
            _ => return None,
        };
        // A boot device is mostly `pxe` or `disk`.
        if PURPOSES.contains(&purpose) && !key.starts_with("bootdev") {
            return Some(meaning);
        }
        let is_vague = ["", "target", "primary"].contains(&purpose)
            || PURPOSES.iter().any(|word| purpose.ends_with(word));
        is_vague.then_some(Self::Vague)
    }
}

/// What the keys of one machine say about its disk.
#[derive(Default)]
pub(crate) struct DiskKeys {
    clear: Option<NamedDisk>,
    vague: Option<NamedDisk>,
}

impl DiskKeys {
    /// Looks at a key that has no other meaning. Returns false if the key still counts as ignored.
    pub(crate) fn read(&mut self, title: &str, value: &Value) -> bool {
        let Some(meaning) = Meaning::of(title) else {
            return false;
        };
        let text = value.as_str().map(|text| text.trim_matches(is_blank));
        let named = |hints| NamedDisk {
            key: one_line(title, 40),
            hints,
        };
        if meaning == Meaning::Vague {
            if text.and_then(device_file).is_some() {
                self.vague = Some(named(None));
            }
            return false;
        }
        if text.is_some_and(|text| text.is_empty() || is_placeholder(Field::RootDevice, text)) {
            return true;
        }
        let hints = match text {
            Some(text) => hint_in(text, meaning),
            None => hints_in(value),
        };
        let hints = hints.filter(|hints| !hints.is_empty() && impossible(hints).is_none());
        match &mut self.clear {
            Some(first) => first.hints = first.hints.take().zip(hints).and_then(merged),
            None => self.clear = Some(named(hints)),
        }
        true
    }

    pub(crate) fn finish(self) -> Option<NamedDisk> {
        self.clear.or(self.vague)
    }
}

/// Returns the path in a text such as `/dev/sda`. The installer of CoreOS also takes `sda`.
fn device_file(text: &str) -> Option<String> {
    if text.starts_with("/dev/") {
        return Some(text.to_owned());
    }
    let letters = text.strip_prefix("sd").or(text.strip_prefix("vd"));
    let is_scsi = letters.is_some_and(|letters| matches!(letters.as_bytes(), [b'a'..=b'z']));
    let numbers = text
        .strip_prefix("nvme")
        .and_then(|rest| rest.split_once('n'));
    let is_nvme = numbers.is_some_and(|(controller, namespace)| {
        controller.parse::<u8>().is_ok() && namespace.parse::<u8>().is_ok()
    });
    (is_scsi || is_nvme).then(|| format!("/dev/{text}"))
}

fn hint_in(text: &str, meaning: Meaning) -> Option<Hints> {
    // Anything else is a list, a template or a description.
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.:".contains(&byte);
    if text.len() > VALUE_BYTES_MAX || !text.bytes().all(is_plain) {
        return None;
    }
    let hint = |name: &str, value: &str| Hints::from_iter([(name.to_owned(), value.into())]);
    if let Meaning::Hint(name) = meaning {
        return Some(hint(name, text));
    }
    let device = device_file(text)?;
    let (name, value) = hint_for_device(&device);
    Some(hint(name, value))
}

/// Reads a map with the hints of Ironic, unless it has a template.
fn hints_in(value: &Value) -> Option<Hints> {
    let map = value.as_object()?;
    let is_template = |hint: &Value| hint.as_str().is_some_and(|text| text.contains('{'));
    (check_hints(value).is_ok() && !map.values().any(is_template)).then(|| map.clone())
}

/// Returns the hints of two keys; `None` if they contradict each other.
fn merged((mut first, second): (Hints, Hints)) -> Option<Hints> {
    for (name, value) in second {
        if *first.entry(name).or_insert_with(|| value.clone()) != value {
            return None;
        }
    }
    Some(first)
}
