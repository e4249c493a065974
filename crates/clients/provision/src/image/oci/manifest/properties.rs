//! Property tests of choosing a disk image from an OCI image index: the chosen image is the best
//! one that suits the machine.

use super::{Manifest, choose};
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;
use std::collections::BTreeSet;

/// Architecture names, each with a number. Names with the same number mean the same architecture.
const ARCHITECTURES: &[(&str, u8)] = &[
    ("amd64", 1),
    ("x86_64", 1),
    ("arm64", 2),
    ("aarch64", 2),
    ("ppc64le", 3),
];

/// Values of the annotation `disktype`, the best first. baton cannot write disks of the last type,
/// `hyperv`.
const KINDS: [Option<&str>; 6] = [
    Some("qcow2"),
    Some("qemu"),
    Some("raw"),
    Some("applehv"),
    None,
    Some("hyperv"),
];

proptest! {
    #[test]
    fn the_best_disk_for_the_architecture_is_chosen(
        entries in vec((of(select(ARCHITECTURES)), 0..KINDS.len()), 0..6),
        machine in of(select(ARCHITECTURES)),
    ) {
        let attestation = json!({"digest": "attestation", "platform": {"architecture": "unknown"}});
        let mut manifests = vec![attestation];
        manifests.extend(entries.iter().enumerate().map(|(n, (architecture, kind))| json!({
            "digest": n.to_string(),
            "platform": architecture.map(|(name, _)| json!({"architecture": name})),
            "annotations": KINDS[*kind].map(|kind| json!({"disktype": kind})),
        })));
        let index: Manifest = serde_json::from_value(json!({"manifests": manifests})).unwrap();
        let manifests = index.manifests.unwrap();
        let chosen = choose(&manifests, machine.map(|(name, _)| name)).ok();

        let disks = || entries.iter().enumerate().filter(|(_, (_, kind))| *kind < KINDS.len() - 1);
        let offered: BTreeSet<u8> = disks().filter_map(|(_, (its, _))| Some((*its)?.1)).collect();
        let best = disks()
            .filter(|(_, (its, _))| match (its, machine) {
                (_, None) => offered.len() <= 1,
                (Some(its), Some(machine)) => its.1 == machine.1,
                (None, Some(_)) => true,
            })
            .min_by_key(|(_, (_, kind))| *kind);
        let chosen = chosen.map(|one| one.digest.to_string());
        prop_assert_eq!(chosen, best.map(|(n, _)| n.to_string()));
    }
}
