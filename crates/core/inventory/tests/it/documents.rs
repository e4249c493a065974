//! JSON and YAML files of other tools.

use crate::{assert_has, fields, machines, messages, refusal, rows, warnings};
use baton_inventory::read;
use serde_json::json;

/// The keys of `bifrost/inventory.py` and of Bifrost's manual.
const BIFROST: &str = "\
# name, bmc, password
---
n2:
  driver: agent_ipmitool
  host_groups: [nova]
  driver_info:
    power: &login
      ipmi_address: 192.0.2.12
      ipmi_username: ADMIN
      ipmi_password: ' 0123'
      ipmi_target_channel: null
    deploy:
      deploy_kernel: http://example.org/kernel
  nics:
    - mac: 00:00:5E:00:53:02
  ipv4_address: 198.51.100.2
  ipv4_subnet_mask: 255.255.255.128
  ipv4_gateway: 198.51.100.1
  ipv4_nameserver: [192.0.2.2, 192.0.2.3]
  ipv4_interface_mac: 00:00:5e:00:53:02
  properties: {cpu_arch: x86_64, ram: '3072', disk_size: '10', cpus: 1, vendor: x}
  instance_info: {image_source: 'http://example.org/image'}
first:
  name: n1
  driver: ipmi
  driver_info:
    <<: *login
    ipmi_address: 192.0.2.11
  ipv4_address: 198.51.100.3
n3:
  driver: idrac
  boot_interface: idrac-redfish-virtual-media
  driver_info:
    redfish_address: https://192.0.2.13
    redfish_system_id: /redfish/v1/Systems/System.Embedded.1
    redfish_username: root
    redfish_password: no
    redfish_verify_ca: false
    ipmi_address: 192.0.2.13
";

#[test]
fn bifrost() {
    assert_eq!(read(BIFROST.as_bytes()).unwrap().format, "Bifrost");
    let expected = [
        "entry 1: n2 Ipmi 192.0.2.12 ADMIN < 0123> 00:00:5e:00:53:02 198.51.100.2/25",
        "entry 2: n1 Ipmi 192.0.2.11 ADMIN < 0123> 198.51.100.3/24",
        "entry 3: n3 Redfish 192.0.2.13 /redfish/v1/Systems/System.Embedded.1 root <no>",
    ];
    assert_eq!(rows(BIFROST), expected);
    assert_eq!(rows(BIFROST.replace('\n', "\r\n")), expected);
    assert_eq!(
        warnings(BIFROST),
        ["these keys are ignored: `host_groups`, `instance_info`"]
    );
    let all = machines(BIFROST);
    let expected = json!({
        "driver_info": {"deploy_kernel": "http://example.org/kernel"},
        "properties": {"cpu_arch": "x86_64", "memory_mb": 3072, "local_gb": 10, "cpus": 1, "vendor": "x"},
    });
    assert_eq!(fields(&all[0]), expected);
    let address = all[0].address.clone().unwrap();
    assert_eq!(address.gateway, Some([198, 51, 100, 1].into()));
    assert_eq!(address.nameservers.len(), 2);
    assert_eq!(address.mac.as_deref(), Some("00:00:5e:00:53:02"));
    let expected = json!({
        "driver": "idrac",
        "boot_interface": "idrac-redfish-virtual-media",
        "driver_info": {"redfish_verify_ca": false, "ipmi_address": "192.0.2.13"},
    });
    assert_eq!(fields(&all[2]), expected);
}

/// The keys of `tripleo_common/utils/nodes.py`.
#[test]
fn instackenv() {
    let nodes = json!([
        {
            "name": "n1", "pm_type": "ipmi", "pm_addr": "192.0.2.11", "pm_user": "admin",
            "pm_password": "x", "pm_port": 6230, "ipmi_cipher_suite": 3,
            "ports": [{"address": "00:00:5e:00:53:01", "physical_network": "ctlplane"}],
            "cpu": "4", "memory": "6144", "disk": "40", "arch": "x86_64",
            "capabilities": {"boot_mode": "uefi", "profile": "compute"},
            "root_device": {"serial": "A1"}, "resource_class": "large", "_comment": "left",
        },
        {
            "pm_type": "pxe_ilo", "pm_addr": "192.0.2.12", "pm_user": "admin", "pm_password": "x",
            "pm_system_id": "redfish/v1/Systems/1", "mac": ["00:00:5e:00:53:02", "00:00:5e:00:53:03"],
            "boot_interface": "ilo-virtual-media",
        },
    ]);
    let file = format!("{:#}", json!({"nodes": nodes}));
    assert_eq!(read(file.as_bytes()).unwrap().format, "instackenv.json");
    let expected = [
        "entry 1: n1 Ipmi 192.0.2.11 port=6230 admin <x> 00:00:5e:00:53:01",
        "entry 2: Redfish 192.0.2.12 /redfish/v1/Systems/1 admin <x> 00:00:5e:00:53:02 00:00:5e:00:53:03",
    ];
    assert_eq!(rows(&file), expected);
    assert_eq!(rows(nodes.to_string()), expected);
    assert_eq!(warnings(&file), ["these keys are ignored: `_comment`"]);
    let all = machines(&file);
    assert_eq!(all[0].ports[0]["physical_network"], "ctlplane");
    let expected = json!({
        "driver_info": {"ipmi_cipher_suite": 3},
        "properties": {
            "cpus": 4, "memory_mb": 6144, "local_gb": 40, "cpu_arch": "x86_64",
            "capabilities": "boot_mode:uefi,profile:compute", "root_device": {"serial": "A1"},
        },
        "resource_class": "large",
    });
    assert_eq!(fields(&all[0]), expected);
    assert_eq!(
        fields(&all[1]),
        json!({"boot_interface": "redfish-virtual-media"})
    );
}

/// The structure of `doc/source/user/create_command.rst` in python-ironicclient.
#[test]
fn baremetal_create() {
    let file = json!({
        "chassis": [{"description": "row 23", "nodes": [{
            "name": "n1", "driver": "ilo", "traits": ["CUSTOM_GPU"], "extra": {"a": 1},
            "driver_info": {"ilo_address": "192.0.2.11", "ilo_username": "u", "ilo_password": "x"},
            "portgroups": [{"name": "bond0", "ports": [{"address": "00:00:5e:00:53:01"}]}],
            "ports": [{"address": "00:00:5e:00:53:02", "pxe_enabled": false}],
        }]}],
        "nodes": [{"name": "n2", "driver": "fake-hardware"}, {"name": "n3", "driver": "snmp"}, 7],
    })
    .to_string();
    assert_eq!(read(file.as_bytes()).unwrap().format, "baremetal create");
    let expected = [
        "entry 1: n1 Redfish 192.0.2.11 u <x> 00:00:5e:00:53:01 00:00:5e:00:53:02",
        "entry 2: n2",
        "entry 3: `driver`: neither Redfish nor IPMI",
        "entry 4: the entry is not a map of keys and values",
    ];
    assert_eq!(rows(&file), expected);
    let expected = [
        "chassis are not created, only their nodes",
        "port groups are not created, only their ports",
    ];
    assert_eq!(warnings(&file), expected);
    let first = read(file.as_bytes())
        .unwrap()
        .rows
        .remove(0)
        .machine
        .unwrap();
    assert_eq!(
        fields(&first),
        json!({"traits": ["CUSTOM_GPU"], "extra": {"a": 1}})
    );
}

#[test]
fn a_password_that_yaml_does_not_read_as_text_is_an_error_of_its_row() {
    let huge = "1234567890".repeat(4);
    for password in [
        "123",
        "0123",
        "0x1f",
        "1_000",
        "1e5",
        "12e999",
        "1.10",
        "true",
        "[a]",
        &huge[..25],
        &huge,
    ] {
        let file = format!("- name: n1\n  pm_password: {password}\n- name: n2\n");
        let rows = rows(file);
        assert_has(&rows[0], "entry 1: `pm_password`: ");
        assert_has(&rows[0], "put the value in quotes");
        assert_eq!(rows[1], "entry 2: n2");
    }
    assert_has(
        &rows("- {name: n1, pm_password: ab,Cd}")[0],
        "password with a comma",
    );
    assert_has(
        &rows("- name: n1\n  pm_password: |\n    ab\n")[0],
        "line break",
    );
}

#[test]
fn errors_of_syntax_name_the_line_and_quote_nothing() {
    for password in [
        "*Hunter2",
        "!Hunter2",
        "@Hunter2",
        "Hunter2: x",
        "!!int Hunter2",
        "'a'Hunter2",
    ] {
        let error = refusal(format!("- name: n1\n  pm_password: {password}\n"));
        assert_has(&error, "line 2: not valid YAML");
        assert!(!error.contains("Hunter2"), "{error}");
    }
    let error = refusal("[{\"name\": \"n1\",\n\"pm_password\": \"a\"Hunter2\"}]");
    assert_has(&error, "not valid JSON");
    assert_has(&error, "line 2");
    assert!(!error.contains("Hunter2"), "{error}");
}

#[test]
fn json_may_have_a_comma_at_the_end_of_a_list() {
    assert_eq!(rows(r#"{"nodes": [{"name": "n1"},]}"#), ["entry 1: n1"]);
}

#[test]
fn repeated_keys_are_reported() {
    let expected = ["entry 1: n1", "entry 2: the name is the same as in entry 1"];
    assert_eq!(
        rows(r#"{"n1": {"driver": "ipmi"}, "n1": {"driver": "ipmi"}}"#),
        expected
    );
    assert_eq!(rows("n1:\n  driver: ipmi\nn1:\n  driver: ipmi\n"), expected);
    assert_has(
        &refusal(r#"[{"pm_password": "a", "pm_password": "b"}]"#),
        "given twice",
    );
    assert_has(
        &refusal("- pm_password: a\n  pm_password: b\n"),
        "given twice",
    );
}

#[test]
fn other_documents_are_refused() {
    assert_has(
        &messages("apiVersion: v1\nspec:\n  bmc:\n    address: a.example\n"),
        "neither a list",
    );
    assert_has(&refusal("nodes: []\n"), "no machines");
    assert_has(
        &refusal("nodes: []\n---\nnodes: []\n"),
        "second YAML document",
    );
}
