//! Which disk the deploy agent writes an image to. A disk is an entry of the agent's inventory.
//!
//! Sources: ironic-python-agent `device_hints.py`, and `get_os_install_device` in its
//! `hardware.py`.

use super::{RANGE, check_hints, parse};
use crate::driver::python::{bool_from_str, display};
use crate::text::one_line;
use serde_json::{Map, Value};
use std::cmp::Ordering;

/// The value of `root_device`.
pub type Hints = Map<String, Value>;

/// The smallest disk that Ironic writes an image to.
pub const DISK_BYTES_MIN: u64 = 4 << 30;

/// The longest text for hints, which has to fit into a table.
const HINTS_CHARS_MAX: usize = 96;

const BY_PATH: &str = "/dev/disk/by-path/";

/// The result of [`choose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice<D> {
    /// The agent takes this disk.
    Disk(D),
    /// The agent fails.
    NoDisk,
    /// That depends on something that an inventory lacks.
    Unknown,
}

/// Returns the hints that the agent uses, if there are any.
#[must_use]
pub fn hints_in(instance_info: &Hints, properties: &Hints) -> Option<Hints> {
    let places = [instance_info, properties].into_iter();
    let mut all = places.filter_map(|fields| fields.get("root_device")?.as_object());
    all.find(|hints| !hints.is_empty()).cloned()
}

/// Returns hints as a text for users.
#[must_use]
pub fn describe(hints: &Hints) -> String {
    let pairs = hints.iter().map(|(key, value)| match value.as_str() {
        Some(text) => format!("{key}={text}"),
        None => format!("{key}={value}"),
    });
    one_line(&Vec::from_iter(pairs).join(" "), HINTS_CHARS_MAX)
}

/// Returns the hint for a device file. A link in `/dev/disk/by-id` that has a WWN becomes that WWN,
/// because the agent compares `name` only with the kernel's name of a disk.
#[must_use]
pub fn hint_for_device(device: &str) -> (&'static str, &str) {
    let link = device.strip_prefix("/dev/disk/by-id/").unwrap_or_default();
    let is_hex = |digits: &str| digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    match link.split_at_checked(if link.starts_with("wwn") { 6 } else { 9 }) {
        Some(("wwn-0x", digits)) if is_hex(digits) && digits.len() > 16 => {
            ("wwn_with_extension", &link[4..])
        }
        Some(("wwn-0x", digits)) if is_hex(digits) => ("wwn", &link[4..]),
        Some(("nvme-eui.", digits)) if is_hex(digits) => ("wwn", &link[5..]),
        _ if device.starts_with(BY_PATH) => ("by_path", device),
        _ => ("name", device),
    }
}

/// Returns why no disk of any machine can match the hints, if that is so.
#[must_use]
pub fn impossible(hints: &Hints) -> Option<&'static str> {
    hints.iter().find_map(|(key, hint)| {
        let expression = lower(hint);
        let (operator, value) = parse(&expression)?;
        Some(match (key.as_str(), operator) {
            ("size", RANGE | "<or>") => {
                "the agent cannot match the root device hint `size` with `<range-in>` or `<or>`; use `>=` or `<=`"
            }
            ("name" | "by_path", "" | "s==") if is_partition(value) => {
                "the root device is a partition; name the whole disk"
            }
            ("name", "" | "s==") if value.strip_prefix("/dev/").is_none_or(|name| name.contains('/')) => {
                "the agent matches the root device hint `name` only with a name such as /dev/sda; use the hint `serial`, `wwn` or `by_path`"
            }
            ("by_path", "" | "s==") if !value.starts_with(BY_PATH) => {
                "the root device hint `by_path` must begin with /dev/disk/by-path/"
            }
            _ => return None,
        })
    })
}

fn is_partition(device: &str) -> bool {
    let stem = device.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let is = |kinds: &[&str]| kinds.iter().any(|kind| device.starts_with(kind));
    stem != device
        && (stem.ends_with("-part")
            || is(&["/dev/sd", "/dev/vd", "/dev/xvd", "/dev/hd"])
            || is(&["/dev/nvme", "/dev/mmcblk"]) && stem.ends_with('p'))
}

/// Chooses among `disks`. `skipped` is the node's property `skip_block_devices`.
#[must_use]
pub fn choose<'a>(
    disks: impl IntoIterator<Item = &'a Value>,
    hints: Option<&Hints>,
    skipped: &Value,
) -> Choice<&'a Value> {
    let mut left = Vec::from_iter(disks);
    for skip in skipped.as_array().into_iter().flatten() {
        // Invalid hints include `volume_name`, which names a software RAID and its disks.
        let skip = skip.as_object().filter(|_| check_hints(skip).is_ok());
        // A hint that cannot be evaluated can make the agent fail, whatever the other hints say.
        let kept = left.iter().map(|disk| {
            let results = results(disk, skip?).collect::<Option<Vec<bool>>>()?;
            Some(results.contains(&false).then_some(*disk))
        });
        match kept.collect::<Option<Vec<_>>>() {
            Some(kept) => left = kept.into_iter().flatten().collect(),
            None => return Choice::Unknown,
        }
    }
    let Some(hints) = hints else {
        left.retain(|disk| disk["size"].as_u64() >= Some(DISK_BYTES_MIN));
        let order = |disk: &&'a Value| (disk["size"].as_u64(), disk["name"].as_str());
        return left
            .into_iter()
            .min_by_key(order)
            .map_or(Choice::NoDisk, Choice::Disk);
    };
    let mut found = left
        .into_iter()
        .filter_map(|disk| match matches(disk, hints) {
            Some(is_match) => is_match.then_some(Choice::Disk(disk)),
            None => Some(Choice::Unknown),
        });
    found.next().unwrap_or(Choice::NoDisk)
}

/// Whether the hints name one disk or one slot, and so can name the replacement of a disk.
pub(crate) fn names_one_disk(hints: &Hints) -> bool {
    let keys = ["serial", "wwn", "wwn_with_extension", "by_path"].into_iter();
    let mut hints = keys.filter_map(|key| hints.get(key)).map(lower);
    hints.any(|hint| matches!(parse(&hint), Some(("" | "s==", _))))
}

/// Whether a disk matches all hints; `None` if that is unknown.
pub(crate) fn matches(disk: &Value, hints: &Hints) -> Option<bool> {
    let results = Vec::from_iter(results(disk, hints));
    if results.contains(&Some(false)) {
        return Some(false);
    }
    results.iter().all(Option::is_some).then_some(true)
}

fn results(disk: &Value, hints: &Hints) -> impl Iterator<Item = Option<bool>> {
    hints
        .iter()
        .map(|(key, hint)| matches_one(disk, key, &lower(hint)))
}

fn matches_one(disk: &Value, key: &str, expression: &str) -> Option<bool> {
    let (operator, rest) = parse(expression)?;
    if key == "rotational" {
        return Some(disk[key].as_bool() == Some(bool_from_str(expression)?));
    } else if key == "size" {
        // The agent does not round, so `447` does not match a disk of 447.1 GiB.
        let wanted = rest.parse::<u128>().ok()?.checked_mul(1 << 30)?;
        let operator = if operator.is_empty() { "==" } else { operator };
        return holds(operator, u128::from(disk[key].as_u64()?).cmp(&wanted));
    }
    let values: Vec<String> = match operator {
        "<or>" => rest.split(operator).map(quoted).collect(),
        _ => vec![quoted(rest)],
    };
    let own = quoted(&lower(&disk[key]));
    let is_equality = matches!(operator, "" | "s==" | "<or>");
    let is_match = match operator {
        _ if is_equality && key == "by_path" => values.iter().any(|one| slot(one) == slot(&own)),
        _ if is_equality => values.contains(&own),
        "<in>" => own.contains(&values[0]),
        _ => holds(operator.strip_prefix('s')?, own.cmp(&values[0]))?,
    };
    if !matches!(key, "serial" | "wwn") {
        return Some(is_match && !own.is_empty());
    }
    // At a deployment, the agent also compares the forms of udev: a serial number with the model
    // before it or made from the WWN, and a WWN without its extension.
    let known = ["serial", "wwn"].map(|key| disk[key].as_str().unwrap_or_default().to_lowercase());
    let [serial, wwn] = known.each_ref().map(|text| text.trim_start_matches("0x"));
    let is_other_form = |value: &String| {
        let short = value.trim_start_matches("0x");
        let is_part = |own: &str| value.contains(own) || key == "wwn" && own.starts_with(short);
        // `disk10` is no form of `disk1`.
        let mut rests = value.split(serial).skip(1);
        let is_word = key == "wwn" || rests.any(|rest| !rest.starts_with(char::is_alphanumeric));
        !serial.is_empty() && is_part(serial) && is_word || !wwn.is_empty() && is_part(wwn)
    };
    match is_match && disk[key].is_string() && !own.is_empty() {
        true => Some(true),
        false => (is_equality && !values.iter().any(is_other_form)).then_some(false),
    }
}

/// Returns what the two links that udev makes for a virtio or an ATA disk have in common. The agent
/// reports either one at each boot, and matches hints only with that one.
pub(crate) fn slot(link: &str) -> String {
    let link = link.replacen("/virtio-pci-", "/pci-", 1);
    let port = link.strip_suffix(".0").filter(|_| link.contains("-ata-"));
    port.unwrap_or(&link).to_owned()
}

/// Whether the hints match a disk, but the agent would miss it, because it reports the other link
/// of the disk's slot.
pub(crate) fn has_other_link(disk: &Value, hints: &Hints) -> bool {
    hints.get("by_path").is_some_and(|hint| {
        let link = lower(&disk["by_path"]);
        let is_literal = lower(hint).split_whitespace().any(|word| word == link);
        !is_literal && lower(hint).contains(BY_PATH) && matches(disk, hints) == Some(true)
    })
}

fn holds(operator: &str, order: Ordering) -> Option<bool> {
    Some(match operator {
        "==" => order.is_eq(),
        "!=" => order.is_ne(),
        "=" | ">=" => order.is_ge(),
        ">" => order.is_gt(),
        "<=" => order.is_le(),
        "<" => order.is_lt(),
        _ => return None,
    })
}

fn lower(value: &Value) -> String {
    display(value).trim().to_lowercase()
}

/// The agent compares texts in the form of Python's `urllib.parse.quote`.
fn quoted(text: &str) -> String {
    let quote = |byte: u8| match byte {
        _ if byte.is_ascii_alphanumeric() || b"_.-~/".contains(&byte) => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    };
    text.trim().bytes().map(quote).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_longer_serial_number_is_no_form_of_a_shorter_one() {
        let disk = serde_json::json!({"serial": "disk1"});
        for (hint, expected) in [
            ("disk10", Some(false)),
            ("QEMU_HARDDISK_disk1", None),
            ("Vendor_Stick_disk1-0:0", None),
        ] {
            let hints = Hints::from_iter([("serial".to_owned(), hint.into())]);
            assert_eq!(matches(&disk, &hints), expected, "{hint}");
        }
    }

    #[test]
    fn a_device_becomes_a_hint_that_can_match_or_is_called_impossible() {
        for (device, key, is_possible) in [
            ("/dev/sdb", "name", true),
            ("/dev/nvme0n1", "name", true),
            ("/dev/md127", "name", true),
            ("/dev/disk/by-path/pci-0000:3b:00.0-ata-1", "by_path", true),
            ("/dev/disk/by-id/wwn-0x5000c500a1b2c3d4", "wwn", true),
            (
                "/dev/disk/by-id/wwn-0x600508b1001c4d41a1b2c3d4e5f60718",
                "wwn_with_extension",
                true,
            ),
            ("/dev/disk/by-id/nvme-eui.0025388b71b2c3d4", "wwn", true),
            (
                "/dev/disk/by-id/wwn-0x5000c500a1b2c3d4-part1",
                "name",
                false,
            ),
            ("/dev/disk/by-id/nvme-EXAMPLE_960GB_S3X001", "name", false),
            (
                "/dev/disk/by-path/pci-0000:3b:00.0-ata-1-part2",
                "by_path",
                false,
            ),
            ("/dev/mapper/mpatha", "name", false),
            ("/dev/sda1", "name", false),
            ("/dev/nvme0n1p1", "name", false),
            ("sda", "name", false),
        ] {
            let (found, value) = hint_for_device(device);
            let hints = Hints::from_iter([(found.to_owned(), json!(value))]);
            assert_eq!(
                (found, impossible(&hints).is_none()),
                (key, is_possible),
                "{device}"
            );
            assert!(
                device.ends_with(value) && !value.starts_with('-'),
                "{value}"
            );
        }
    }
}
