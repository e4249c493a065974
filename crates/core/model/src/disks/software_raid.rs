//! Records which disks a software RAID has, and finds them again after an erasure (ADR 74).
//!
//! The agent returns the request as its result, and a request without `physical_disks` means all
//! disks of that boot. So baton adds the members before it stores `raid_config`.

use super::count::{arrays, disks, entries, is_known, own};
use super::lsblk;
use super::node::{hints, is_skipped, skip_hints};
use super::record::Disk;
use crate::hardware::root_device::choice::{
    Choice, choose, hints_in, matches, names_one_disk, slot,
};
use crate::json::Json;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

/// What identifies a disk at every boot, best first.
const IDENTIFIERS: [&str; 4] = ["serial", "wwn_with_extension", "wwn", "by_path"];

/// Returns the volumes of a RAID configuration.
#[must_use]
pub fn volumes(config: &Json) -> Vec<Value> {
    match config.to_map().remove("logical_disks") {
        Some(Value::Array(volumes)) => volumes,
        _ => Vec::new(),
    }
}

pub(super) fn is_software(volume: &Value) -> bool {
    volume["controller"] == "software"
}

fn software_volumes(config: &Json) -> Vec<Value> {
    volumes(config).into_iter().filter(is_software).collect()
}

/// Whether a RAID configuration has volumes, and all of them are software RAID.
#[must_use]
pub fn is_software_raid(config: &Json) -> bool {
    let all = volumes(config);
    !all.is_empty() && all.iter().all(is_software)
}

/// Whether a RAID configuration has a software RAID.
#[must_use]
pub fn has_software_raid(config: &Json) -> bool {
    volumes(config).iter().any(is_software)
}

/// Returns a RAID configuration with `software` in place of its software volumes.
#[must_use]
pub fn with_software_raid(config: &Json, software: &[Value]) -> Json {
    let mut all = volumes(config);
    all.retain(|volume| !is_software(volume));
    all.extend_from_slice(software);
    if all.is_empty() {
        return Json::EMPTY;
    }
    let mut config = config.to_map();
    config.insert("logical_disks".to_owned(), all.into());
    Json::from_map(&config)
}

/// Returns the hints in `physical_disks` of a volume.
fn members(volume: &Value) -> &[Value] {
    volume["physical_disks"].as_array().map_or(&[], |all| all)
}

/// Returns the hints in `physical_disks` of all software volumes.
pub(super) fn named_members(config: &Json) -> Vec<Value> {
    let all = software_volumes(config);
    all.iter().flat_map(members).cloned().collect()
}

pub(super) fn may_name(member: &Value, entry: &Value) -> bool {
    let hints = member.as_object();
    hints.is_none_or(|hints| matches(entry, hints) != Some(false))
}

fn names(member: &Value, entry: &Value) -> bool {
    let hints = member.as_object();
    hints.is_some_and(|hints| matches(entry, hints) == Some(true))
}

fn is_identifier(member: &Value) -> bool {
    member.as_object().is_some_and(names_one_disk)
}

fn has_identified_members(volume: &Value) -> bool {
    !members(volume).is_empty() && members(volume).iter().all(is_identifier)
}

/// Returns a hint that fits `disk`, and no other of `disks`. The name is the last resort.
fn identify(disk: &Value, disks: &[&Value]) -> Value {
    let keys = IDENTIFIERS.into_iter();
    let mut hints = keys.map(|key| json!({key: disk[key]}));
    let is_unique = |hint: &Value| disks.iter().filter(|one| names(hint, one)).count() == 1;
    let found = hints.find(|hint| names(hint, disk) && is_unique(hint));
    found.unwrap_or_else(|| json!({"name": disk["name"]}))
}

/// Returns the volume with the members that the agent chooses among `disks`: for each hint the
/// first fit that is left, and without hints all (`raid_utils.py`, `get_block_devices_for_raid`).
/// `all` has the disks from which the members must differ.
fn with_chosen_members(volume: &Value, disks: &[&Value], all: &[&Value]) -> Option<Value> {
    let mut left = disks.to_vec();
    let mut take = |member: &Value| {
        let fits = disks.iter().filter(|disk| names(member, disk)).count();
        if is_identifier(member) && fits <= 1 {
            left.retain(|disk| !names(member, disk));
            return Some(member.clone());
        }
        let first = left.iter().position(|disk| may_name(member, disk))?;
        Some(identify(left.remove(first), all))
    };
    let chosen: Vec<Value> = match members(volume) {
        [] => disks.iter().map(|disk| identify(disk, all)).collect(),
        hints => hints.iter().map(&mut take).collect::<Option<_>>()?,
    };
    let mut volume = volume.clone();
    volume["physical_disks"] = chosen.into();
    (members(&volume).len() >= 2).then_some(volume)
}

/// Returns the RAID configuration that an agent with this `inventory` has just created, with the
/// members of its software volumes.
#[must_use]
pub fn with_members(config: &Json, inventory: &Value) -> Json {
    let disks = Vec::from_iter(disks(inventory));
    let all = software_volumes(config).into_iter();
    let all = all.map(|volume| with_chosen_members(&volume, &disks, &disks));
    match all.collect::<Option<Vec<_>>>() {
        Some(all) if !all.is_empty() => with_software_raid(config, &all),
        _ => config.clone(),
    }
}

/// Returns the volumes of a record that does not identify their members. These are among the disks
/// that the machine is known to have had, whatever was added since.
fn with_known_members(node: &NodeRecord, wanted: &[Value], today: &[&Value]) -> Option<Vec<Value>> {
    let (mut left, mut then, mut all) = (today.to_vec(), Vec::new(), Vec::new());
    for known in node.known_disks() {
        let Disk { model, serial, .. } = known;
        let mut entry = match left.iter().position(|one| known.is_same(&Disk::of(one))) {
            Some(at) => left.remove(at).clone(),
            None if serial.is_empty() => return None,
            None => json!({"model": model, "serial": serial, "size": known.size, "wwn": known.wwn}),
        };
        // A hint with a name has meant the name of that time.
        if !serial.is_empty() && today.iter().filter(|one| one["serial"] == **serial).count() < 2 {
            entry["name"] = (*known.name).into();
        }
        then.push(entry);
    }
    all.extend(then.iter().chain(left));
    // A machine with two disks leaves no choice.
    let disks = match node.known_disks() {
        [] if today.len() == 2 => today.to_vec(),
        _ => Vec::from_iter(&then),
    };
    let identified = |volume: &Value| match has_identified_members(volume) {
        true => Some(volume.clone()),
        false => with_chosen_members(volume, &disks, &all),
    };
    wanted.iter().map(identified).collect()
}

/// Returns the disks of the running arrays that have one of the `named` members. If all of these
/// were replaced, the only array with the size of the system's counts.
fn joined_disks<'a>(node: &NodeRecord, named: &[Value], inventory: &'a Value) -> Vec<&'a Value> {
    let is_named = |disk: &&Value| named.iter().any(|member| names(member, disk));
    let of_arrays = arrays(inventory).filter_map(|array| lsblk::members(inventory, array));
    let joined = Vec::from_iter(of_arrays.filter(|all| all.iter().any(is_named)).flatten());
    let has_system = |array: &&Value| node.system_array_bytes() == Some(Disk::of(array).size);
    let systems = Vec::from_iter(arrays(inventory).filter(has_system));
    match systems[..] {
        [only] if !disks(inventory).any(|disk| is_named(&disk)) => {
            let members = lsblk::members(inventory, only).unwrap_or_default();
            // Its disks have data, unless they have come since.
            Vec::from_iter(members.into_iter().filter(|disk| !is_known(node, disk)))
        }
        _ => joined,
    }
}

/// Puts another disk in the place of each member that is gone: one that has joined the array, else
/// the new one that is nearest in size and large enough. Returns `None` if there are too few.
fn with_replacements(
    node: &NodeRecord,
    mut wanted: Vec<Value>,
    inventory: &Value,
) -> Option<Vec<Value>> {
    let (today, known, skipped) = (
        Vec::from_iter(disks(inventory)),
        node.known_disks(),
        skip_hints(node),
    );
    let named = Vec::from_iter(wanted.iter().flat_map(members).cloned());
    let joined = joined_disks(node, &named, inventory);
    let is_spare = |entry: &&Value| {
        (joined.contains(entry) || !known.is_empty() && !is_known(node, entry))
            && !named.iter().any(|member| may_name(member, entry))
            && is_skipped(&skipped, entry) == Some(false)
    };
    let mut spares = Vec::from_iter(own(inventory).filter(is_spare));
    for member in &named {
        let has_member = |volume: &&Value| members(volume).contains(member);
        let is_present = today.iter().any(|entry| may_name(member, entry));
        let Some(volume) = wanted.iter().find(has_member).filter(|_| !is_present) else {
            continue;
        };
        let is_peer = |entry: &&&Value| members(volume).iter().any(|one| may_name(one, entry));
        let peers = today.iter().filter(is_peer).map(|one| Disk::of(one).size);
        let former = known.iter().find(|one| member["serial"] == *one.serial);
        let size = former.map(|one| one.size).or(peers.min());
        let distance = |spare: &Value| match joined.contains(&spare) {
            true => Some(None),
            // Disks of one nominal size differ by a few percent.
            false => size
                .filter(|size| Disk::of(spare).size >= size - size / 10)
                .map(|size| Some(Disk::of(spare).size.abs_diff(size))),
        };
        let distances = spares.iter().enumerate();
        let (_, nearest) = (distances.filter_map(|(at, one)| Some((distance(one)?, at)))).min()?;
        let spare = identify(spares.remove(nearest), &today);
        let lists = wanted.iter_mut();
        let lists = lists.filter_map(|one| one.get_mut("physical_disks")?.as_array_mut());
        for place in lists.flatten().filter(|place| *place == member) {
            place.clone_from(&spare);
        }
    }
    Some(wanted)
}

/// Gives each member with `by_path` the link of its slot that the agent reports today.
fn with_present_links(mut volumes: Vec<Value>, today: &[&Value]) -> Vec<Value> {
    let slot = |entry: &Value| entry["by_path"].as_str().map(slot);
    let lists = volumes.iter_mut();
    let lists = lists.filter_map(|one| one.get_mut("physical_disks")?.as_array_mut());
    for member in lists.flatten().filter(|member| slot(member).is_some()) {
        if let Some(disk) = today.iter().find(|disk| slot(disk) == slot(member)) {
            member["by_path"] = disk["by_path"].clone();
        }
    }
    volumes
}

/// Returns the software volumes of `raid_config` as an agent with this `inventory` can create them
/// again: on their own members, or on their replacements. A corrected `target_raid_config` names a
/// replacement. Returns `None` if there are no such volumes, or if a member is unknown or gone.
#[must_use]
pub fn software_raid(node: &NodeRecord, inventory: &Value) -> Option<Vec<Value>> {
    let today = Vec::from_iter(disks(inventory));
    let recorded = with_present_links(software_volumes(&node.raid_config), &today);
    let is_identified = |all: &[Value]| !all.is_empty() && all.iter().all(has_identified_members);
    if recorded.is_empty() || !inventory["disks"].is_array() {
        return Some(recorded).filter(|all| is_identified(all));
    }
    let is_complete = |all: &[Value]| {
        let mut named = all.iter().flat_map(members);
        named.all(|member| today.iter().any(|entry| may_name(member, entry)))
    };
    let wanted = match is_identified(&recorded) {
        true => recorded,
        false => with_known_members(node, &recorded, &today)?,
    };
    let target = software_volumes(&node.target_raid_config);
    if !is_complete(&wanted) && is_identified(&target) && is_complete(&target) {
        return Some(target);
    }
    with_replacements(node, wanted, inventory)
}

/// Whether the system has run from an array of this `inventory`, or the next one is meant to.
#[must_use]
pub fn has_root_array(node: &NodeRecord, inventory: &Value) -> bool {
    let properties = node.properties.to_map();
    let hints = hints_in(&node.instance_info.summary_map(), &properties);
    let skipped = properties.get("skip_block_devices").unwrap_or(&Value::Null);
    let disks = Vec::from_iter(entries(inventory).cloned());
    let chosen = choose(&disks, hints.as_ref(), skipped);
    arrays(inventory).any(|array| {
        let written = node.system_array_bytes();
        written.is_some() && array["size"].as_u64() == written
            || chosen == Choice::Disk(array) && (hints.is_some() || node.system_disk().is_none())
    })
}

/// Whether the root device hints name an array that the agent has just created only after another
/// boot. The agent calls it `/dev/md0`, and the kernel counts from `/dev/md127` down.
#[must_use]
pub fn hints_name_assembled_array(node: &NodeRecord) -> bool {
    let name = hints(node).and_then(|mut hints| hints.remove("name"));
    name.is_some_and(|name| name.to_string().contains("/dev/md12"))
}

/// Whether the root device hints identify one disk, although a software RAID has a root volume. An
/// agent that has created this volume ignores the hints until it boots again.
#[must_use]
pub fn hints_overrule_root_volume(node: &NodeRecord) -> bool {
    let is_root = |volume: &Value| volume["is_root_volume"] == true;
    software_volumes(&node.raid_config).iter().any(is_root)
        && hints(node).is_some_and(|hints| names_one_disk(&hints))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::counted;

    /// Each letter is a serial number. The disk `S` is smaller than the others, and `L` is larger.
    fn inventory(serials: &str) -> Value {
        let disk = |(serial, name)| {
            let size = 200 - 100 * u64::from(serial == 'S') + 800 * u64::from(serial == 'L');
            json!({"name": format!("/dev/sd{name}"), "serial": serial, "size": size})
        };
        json!({"disks": Vec::from_iter(serials.chars().zip('a'..).map(disk))})
    }

    fn config(members: &Value) -> Json {
        let volume = json!({"controller": "software", "physical_disks": members});
        Json::parse(&json!({"logical_disks": [volume, volume]}).to_string()).unwrap()
    }

    fn mirror(serials: &str) -> Json {
        config(&serials.chars().map(|one| json!({"serial": one})).collect())
    }

    fn again(recorded: &Json, target: &str, known: &str, today: &Value) -> Option<Json> {
        let mut node = NodeRecord::default();
        (node.raid_config, node.target_raid_config) = (recorded.clone(), mirror(target));
        let disks = counted(&node, &inventory(known));
        node.edit_disks(|record| record.known = disks);
        software_raid(&node, today).map(|all| with_software_raid(recorded, &all))
    }

    #[test]
    fn a_member_is_found_by_either_link_of_its_slot() {
        let link = |name: &str| json!({"by_path": format!("/dev/disk/by-path/{name}")});
        for (recorded, today, is_found) in [
            ("pci-0000:00:02.0", "virtio-pci-0000:00:02.0", true),
            ("virtio-pci-0000:00:02.0", "pci-0000:00:02.0", true),
            ("pci-0000:00:17.0-ata-1.0", "pci-0000:00:17.0-ata-1", true),
            ("pci-0000:00:02.0", "virtio-pci-0000:00:03.0", false),
        ] {
            let second = json!({"serial": "B"});
            let volume =
                json!({"controller": "software", "physical_disks": [link(recorded), second]});
            let node = NodeRecord {
                raid_config: with_software_raid(&Json::EMPTY, &[volume]),
                ..NodeRecord::default()
            };
            let disks = [
                json!({"name": "/dev/vda", "by_path": link(today)["by_path"]}),
                json!({"name": "/dev/vdb", "by_path": link("other")["by_path"], "serial": "B"}),
            ];
            let found = software_raid(&node, &json!({"disks": disks}));
            let first = found.map(|all| members(&all[0])[0].clone());
            assert_eq!(first, is_found.then(|| link(today)), "{recorded}");
        }
    }

    #[test]
    fn the_record_names_the_members_that_the_agent_has_chosen() {
        let names = json!([{"name": "/dev/sdc"}, {"name": "/dev/sda"}]);
        for (request, expected) in [(Value::Null, "ABC"), (names, "CA")] {
            let made = with_members(&config(&request), &inventory("ABC"));
            assert_eq!(made, mirror(expected));
        }
        let mut volumes = inventory("AA");
        (volumes["disks"][0]["wwn"], volumes["disks"][1]["wwn"]) = ("0x1".into(), "0x2".into());
        let expected = config(&json!([{"wwn": "0x1"}, {"wwn": "0x2"}]));
        assert_eq!(with_members(&mirror("AA"), &volumes), expected);
        assert_eq!(with_members(&mirror(""), &Value::Null), mirror(""));
    }

    #[test]
    fn a_mirror_returns_only_on_its_members_or_their_replacement() {
        for (target, known, today, expected) in [
            ("AC", "ABC", "CBAN", Some("AB")),
            ("AB", "ABC", "ACN", Some("AN")),
            ("", "ABC", "ALCN", Some("AN")),
            ("", "AB", "NM", Some("NM")),
            ("AC", "ABC", "AC", Some("AC")),
            // A disk that the machine has had before is no replacement.
            ("", "ABC", "AC", None),
            ("", "", "AC", None),
            ("", "AB", "AS", None),
            ("", "AB", "A", None),
        ] {
            let made = again(&mirror("AB"), target, known, &inventory(today));
            assert_eq!(made, expected.map(mirror), "{known} {today}");
        }
        let mut remote = inventory("ABC");
        remote["disks"][1]["tran"] = "fc".into();
        for today in [remote, Value::Null] {
            assert_eq!(again(&mirror("AB"), "", "AC", &today), Some(mirror("AB")));
        }
    }

    #[test]
    fn a_disk_that_has_joined_the_mirror_replaces_its_lost_member() {
        // `baton lift erasure` forgets the known disks, so that no disk is new.
        for (known, today) in [("", "ANM"), ("ANM", "ANM"), ("AB", "ANM"), ("AB", "ANL")] {
            let mut today = inventory(today);
            let third = today["disks"][2]["serial"].as_str().unwrap().to_owned();
            let disks = today["disks"].as_array_mut().unwrap();
            disks.push(json!({"name": "/dev/md127", "size": 199}));
            let lines = ["sda", "sdc"].map(|disk| format!(r#"KNAME="md127" PKNAME="{disk}""#));
            lsblk::add_lsblk(&mut today, &lines.join("\n"));
            let made = again(&mirror("AB"), "", known, &today);
            assert_eq!(made, Some(mirror(&format!("A{third}"))), "{known} {third}");
        }
    }

    #[test]
    fn a_data_mirror_with_the_size_of_the_system_gives_no_replacement() {
        for (today, expected) in [("ACDN", Some("AN")), ("NCDM", Some("NM")), ("ACD", None)] {
            let (mut node, mut today) = (NodeRecord::default(), inventory(today));
            node.raid_config = mirror("AB");
            let known = counted(&node, &inventory("ABCD"));
            node.edit_disks(|disks| (disks.known, disks.system_array_bytes) = (known, Some(199)));
            let disks = today["disks"].as_array_mut().unwrap();
            disks.push(json!({"name": "/dev/md127", "size": 199}));
            let lines = ["sdb", "sdc"].map(|disk| format!(r#"KNAME="md127" PKNAME="{disk}""#));
            lsblk::add_lsblk(&mut today, &lines.join("\n"));
            let made = software_raid(&node, &today);
            let made = made.map(|all| with_software_raid(&node.raid_config, &all));
            assert_eq!(made, expected.map(mirror));
        }
    }

    #[test]
    fn a_volume_with_a_new_wwn_replaces_a_member_that_looked_the_same() {
        let volumes = |wwns: [&str; 3]| {
            let mut all = inventory("VVV");
            for (at, wwn) in wwns.into_iter().enumerate() {
                all["disks"][at]["wwn"] = wwn.into();
            }
            all
        };
        let (before, mut node) = (volumes(["0xa1", "0xb2", "0xc3"]), NodeRecord::default());
        node.raid_config = config(&json!([{"wwn": "0xa1"}, {"wwn": "0xb2"}]));
        let known = counted(&node, &before);
        node.edit_disks(|disks| disks.known = known);
        let made = software_raid(&node, &volumes(["0xc3", "0xd4", "0xb2"])).unwrap();
        assert_eq!(
            members(&made[0]),
            [json!({"wwn": "0xd4"}), json!({"wwn": "0xb2"})]
        );
    }

    #[test]
    fn a_mirror_without_recorded_members_returns_on_the_known_disks() {
        let names = config(&json!([{"name": "/dev/sda"}, {"name": "/dev/sdb"}]));
        for (recorded, known, today, expected) in [
            (mirror(""), "AB", "AB", Some("AB")),
            (mirror(""), "AB", "LABC", Some("AB")),
            (mirror(""), "AB", "AN", Some("AN")),
            (mirror(""), "", "AB", Some("AB")),
            (mirror(""), "", "ABC", None),
            (mirror(""), "AB", "A", None),
            (names, "ABC", "CAB", Some("AB")),
        ] {
            let made = again(&recorded, "", known, &inventory(today));
            assert_eq!(made, expected.map(mirror), "{known} {today}");
        }
        assert_eq!(again(&mirror(""), "", "AB", &Value::Null), None);
    }
}
