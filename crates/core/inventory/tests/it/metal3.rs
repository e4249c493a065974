//! Manifests of Metal3, and `install-config.yaml`.

use crate::{assert_has, fields, machines, messages, refusal, rows};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::json;

const SECRET: &str = "\
apiVersion: v1
kind: Secret
metadata: {name: login, namespace: a}
data:
  username: YWRtaW4=
  password: SHVudGVyMgo=
";

const HOST: &str = "\
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: n1, namespace: a}
spec:
  online: true
  bootMACAddress: 00:00:5E:00:53:01
  bootMode: legacy
  automatedCleaningMode: disabled
  rootDeviceHints: {deviceName: /dev/disk/by-path/p, model: X, minSizeGigabytes: 9}
  bmc:
    address: 192.0.2.11:6230
    credentialsName: login
    disableCertificateVerification: true
";

const INSTALL_CONFIG: &str = "\
apiVersion: v1
platform:
  baremetal:
    hosts:
      - name: n1
        networkConfig: {interfaces: []}
        bmc:
          address: idrac-virtualmedia://192.0.2.11/redfish/v1/Systems/1
          username: admin
          password: Hunter2
pullSecret: '{}'
";

#[test]
fn settings_are_used_or_named() {
    let file = format!("{SECRET}---\n{HOST}");
    let expected = json!({"automated_clean": false, "properties": {
        "capabilities": "boot_mode:bios",
        "root_device": {"by_path": "s== /dev/disk/by-path/p", "model": "<in> X", "size": ">= 9"},
    }});
    assert_eq!(fields(&machines(&file)[0]), expected);
    assert_eq!(
        messages(&file),
        "these keys are ignored: `disableCertificateVerification`, `online`"
    );
    for (from, to, expected) in [
        ("SHVudGVyMgo=", "Hunter2!", "`password`: not text in base64"),
        ("SHVudGVyMgo=", "${PASSWORD}", "`password`: a placeholder"),
        ("SHVudGVyMgo=", "ENC[AES256_GCM,data:a]", "SOPS"),
        (
            "login, namespace: a",
            "login, namespace: b",
            "no login: entry 1",
        ),
        ("model: X", "modle: X", "a hint is unknown"),
        ("model: X", "wwn: 0x50", "`wwn`: not text"),
        ("name: n1, ", "", "no `name`"),
        ("legacy", "@", "line 14: not valid YAML"),
        ("legacy", "{{ .Values.mode }}", "template"),
        ("---\n", "", "put a line `---`"),
    ] {
        assert_has(&messages(file.replace(from, to)), expected);
    }
    assert_has(&refusal(SECRET), "neither a BareMetalHost");
}

#[test]
fn a_list_of_kubectl() {
    let file = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"kind": "BareMetalHost", "metadata": {"name": "n1"}, "spec": {"bmc": {"address": "ipmi://b", "credentialsName": "s"}}},
        {"kind": "Secret", "metadata": {"name": "s"}, "data": {"username": "dQ==", "password": "dQ=="}, "stringData": {"password": "x"}},
    ]});
    for file in [format!("{file}"), format!("{file:#}")] {
        assert_eq!(rows(file), ["entry 1: n1 Ipmi b u <x>"]);
    }
}

#[test]
fn install_config() {
    assert_eq!(
        rows(INSTALL_CONFIG),
        ["entry 1: n1 Redfish 192.0.2.11 /redfish/v1/Systems/1 admin <Hunter2>"]
    );
    assert_has(&messages(INSTALL_CONFIG), "`networkConfig`");
    assert_has(
        &messages(INSTALL_CONFIG.replace("Hunter2", "<password>")),
        "placeholder",
    );
}

proptest! {
    #[test]
    fn each_way_to_join_manifests_gives_the_same_machine(
        parts in Just(vec![SECRET, HOST, "", "# Source: a.yaml\n"]).prop_shuffle(),
        marker in select(&["---\n", "--- # next\n", "\n---  \n\n"][..]),
        end in select(&["\n", "\r\n", "\r"][..]),
        mark in select(&["", "\u{feff}"][..]),
    ) {
        let file = format!("{mark}{}", parts.join(marker)).replace('\n', end);
        prop_assert_eq!(rows(file), ["entry 1: n1 Ipmi 192.0.2.11 port=6230 admin <Hunter2> 00:00:5e:00:53:01"]);
    }

    #[test]
    fn no_message_has_a_password_of_a_damaged_manifest(at: Index, text in "[-,:\"'{}\\[*&!% \né]{0,3}") {
        let mut file = [SECRET, HOST, INSTALL_CONFIG].join("---\n");
        let at = at.index(file.len());
        file.replace_range(at..=at, &text);
        let shown = messages(file);
        prop_assert!(!shown.contains("Hunter2") && !shown.contains("SHVud"), "{}", shown);
    }
}
