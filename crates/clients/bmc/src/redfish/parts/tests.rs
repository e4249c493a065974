//! Tests of the conversion of a machine's resources into an inventory.

use super::*;

#[test]
fn mac_addresses_are_brought_into_one_shape() {
    assert_eq!(
        mac("00-1A-2b-3C-4d-5E").as_deref(),
        Some("00:1a:2b:3c:4d:5e")
    );
    for odd in [
        "",
        "00:11:22:33:44",
        "00:11:22:33:44:5g",
        "001122334455",
        "+0:11:22:33:44:55",
        "00:00:00:00:00:00",
        "ff:ff:ff:ff:ff:ff",
        "01:00:5e:00:00:01",
    ] {
        assert_eq!(mac(odd), None, "{odd}");
    }
}

fn disk(gib: u64) -> Disk {
    Disk::of(&json!({"CapacityBytes": gib << 30, "Name": "d", "MediaType": "SSD"}))
}

fn storage(drives: Vec<Disk>) -> Storage {
    let mut storage = Storage::of(
        &json!({"Id": "RAID.1", "Name": "RAID", "StorageControllers": [
            {"MemberId": "0", "Name": "PERC", "SupportedRAIDTypes": ["RAID0", "RAID1"], "SpeedGbps": 12},
        ]}),
    );
    storage.drives = drives;
    storage
}

#[test]
fn the_disk_is_the_smallest_that_is_one_less_a_gibibyte() {
    let mut parts = Parts {
        storages: vec![storage(vec![disk(2), disk(500)]), storage(vec![disk(100)])],
        ..Parts::default()
    };
    assert_eq!(parts.local_gb(), 99);
    parts.volumes = vec![200 << 30];
    assert_eq!(parts.local_gb(), 199, "a volume is what the system sees");
    parts.devices = vec![disk(50)];
    assert_eq!(parts.local_gb(), 49);
    assert_eq!(Parts::default().local_gb(), 0);
    let document = parts.document().to_map();
    assert_eq!(document["disks"][0]["rotational"], false);
    assert_eq!(document["disks"].as_array().map(Vec::len), Some(4));
    let controller = &document["storage_controllers"][0];
    assert_eq!(controller["id"], "RAID.1");
    assert_eq!(
        controller["storage_controllers"][0]["raid_types"],
        json!(["RAID0", "RAID1"])
    );
    assert_eq!(controller["drives"][1]["size"], 500_u64 << 30);
}

#[test]
fn every_card_with_an_address_makes_a_port_whatever_its_link_does() {
    let interfaces = [
        json!({"Id": "1", "MACAddress": "AA:BB:CC:00:00:01", "Status": {"State": "Enabled"}}),
        json!({"Id": "2", "MACAddress": "AA:BB:CC:00:00:02", "Status": {"State": "Disabled"}}),
        json!({"Id": "3", "MACAddress": "AA:BB:CC:00:00:03", "InterfaceEnabled": false, "LinkStatus": "LinkDown"}),
        json!({"Id": "4", "MACAddress": "00:00:00:00:00:00", "PermanentMACAddress": "AA:BB:CC:00:00:04"}),
        json!({"Id": "5", "MACAddress": ""}),
        json!({"Id": "6", "MACAddress": 5}),
        json!({"Id": "7", "MACAddress": "aa-bb-cc-00-00-01"}),
    ];
    let parts = Parts {
        interfaces: interfaces.iter().filter_map(Interface::of).collect(),
        ..Parts::default()
    };
    let found = parts.inventory();
    let ports: Vec<&str> = found.ports.iter().map(|port| &*port.mac).collect();
    let wanted = [
        "aa:bb:cc:00:00:01",
        "aa:bb:cc:00:00:02",
        "aa:bb:cc:00:00:03",
        "aa:bb:cc:00:00:04",
    ];
    assert_eq!(ports, wanted);
    let shown = found.document.to_map();
    assert_eq!(shown["interfaces"].as_array().map(Vec::len), Some(5));
}

#[test]
fn what_a_machine_does_not_tell_is_left_out() {
    let system = json!({
        "MemorySummary": {"TotalSystemMemoryGiB": 1.5}, "ProcessorSummary": {"Count": 2},
        "Boot": {"BootSourceOverrideMode": "UEFI"}, "Manufacturer": "ACME", "SerialNumber": "S1", "SKU": "TAG1",
    });
    let processors = [
        json!({"ProcessorType": "GPU", "InstructionSet": null, "TotalThreads": 9000, "Model": "a GPU"}),
        json!({"InstructionSet": "x86-64", "TotalThreads": 16, "Model": "a CPU"}),
    ];
    let mut parts = Parts {
        system,
        processors: processors.iter().filter_map(Processor::of).collect(),
        ..Parts::default()
    };
    let found = parts.inventory();
    assert_eq!((found.memory_mb, found.cpus), (Some(1536), Some(16)));
    assert_eq!(found.cpu_arch.as_deref(), Some("x86_64"));
    assert_eq!(found.boot_mode, Some(BootMode::Uefi));
    let shown = found.document.to_map();
    assert_eq!(shown["cpu"]["model_name"], "a CPU");
    assert_eq!(shown["system_vendor"]["serial_number"], "S1");
    parts.serial = Some("SKU");
    assert_eq!(parts.vendor()["serial_number"], "TAG1");

    let odd = Parts {
        system: json!({"MemorySummary": {"TotalSystemMemoryGiB": -1}, "ProcessorSummary": [], "Boot": 3}),
        serial: Some("SKU"),
        ..Parts::default()
    };
    let odd = odd.inventory();
    assert_eq!((odd.memory_mb, odd.cpus, odd.boot_mode), (None, None, None));
    assert_eq!((odd.cpu_arch, odd.ports.len()), (None, 0));
}

#[test]
fn functions_of_pci_devices_are_named_as_the_deploy_agent_names_them() {
    let function = json!({"DeviceClass": "NetworkController", "DeviceId": "0x1593", "VendorId": "0x8086", "RevisionId": null});
    let parts = Parts {
        pci_functions: [function, json!({"Id": "1"})]
            .iter()
            .filter_map(pci_function)
            .collect(),
        ..Parts::default()
    };
    let shown = parts.document().to_map();
    let wanted =
        json!([{"class": "NetworkController", "product_id": "0x1593", "vendor_id": "0x8086"}]);
    assert_eq!(shown["pci_devices"], wanted);
}

#[test]
fn what_is_kept_of_a_resource_is_short() {
    let long = "x".repeat(2000);
    let talkative = json!({
        "Id": long, "Name": long, "MACAddress": "02:00:00:00:00:01", "Status": {"State": long}, "Oem": {"A": long},
        "StorageControllers": vec![json!({"Name": long, "SupportedRAIDTypes": vec![&long; 20]}); 20],
    });
    let kept = Interface::of(&talkative).map(|one| one.shown.to_string().len());
    assert!(kept.is_some_and(|bytes| bytes < 1000), "{kept:?}");
    let disk = Disk::of(&talkative);
    assert!(disk.shown.to_string().len() + disk.part.to_string().len() < 3000);
    let storage = Value::Object(Storage::of(&talkative).shown).to_string();
    assert!(storage.len() < 64 << 10, "{}", storage.len());
}
