//! CSV files, as people and other tools write them.

use crate::{assert_has, fields, machines, messages, refusal, rows, warnings};
use baton_inventory::{StaticAddress, read, read_with_repeats, write_csv};
use serde_json::json;

const CLEAN: &str = "name,bmc,username,password,rack,mac\n\
    n1,192.0.2.11,admin,Sécret1,r1,00:00:5e:00:53:01\n\
    n2,192.0.2.12,admin,Sécret2,r1,00:00:5e:00:53:02\n";

/// The result for a file with one machine.
fn one(header: &str, row: &str) -> String {
    let mut rows = rows(format!("{header}\n{row}\n"));
    assert_eq!(rows.len(), 1, "{rows:?}");
    rows.remove(0).strip_prefix("line 2: ").unwrap().into()
}

#[test]
fn a_clean_file_is_read_without_warnings() {
    let expected = [
        "line 2: n1 192.0.2.11 admin <Sécret1> rack=r1 00:00:5e:00:53:01",
        "line 3: n2 192.0.2.12 admin <Sécret2> rack=r1 00:00:5e:00:53:02",
    ];
    assert_eq!(rows(CLEAN), expected);
    assert_eq!(warnings(CLEAN), [""; 0]);
    assert_eq!(read(CLEAN.as_bytes()).unwrap().format, "CSV");
}

#[test]
fn other_ways_to_save_a_file_give_the_same_machines() {
    let header = |titles: &str| format!("{titles}\n{}", CLEAN.split_once('\n').unwrap().1);
    let markdown = CLEAN
        .lines()
        .map(|line| format!("| {} |\n", line.replace(',', " | ")));
    for file in [
        CLEAN.replace(',', ", "),
        CLEAN.replace('\n', ",,\n"),
        CLEAN.replace("1\n", "1,\n").replace("2\n", "2,\n"),
        CLEAN
            .replace(",192", ",\u{a0}192")
            .replace("n1,", "n1\u{200b} ,"),
        CLEAN
            .replace(".11,", ".011/24,")
            .replace(".12,", ".12/255.255.255.0,"),
        CLEAN
            .replace("00:00:5e:00:53:01", "0000.5E00.5301")
            .replace(':', "-"),
        CLEAN
            .replace("00:00:5e:00:53:01", "0:0:5e:0:53:1")
            .replace("00:00:5e:00:53:02", "00005E005302"),
        CLEAN.replace("\nn2", "\n#n3,192.0.2.13,admin,x,r1,\nn2"),
        CLEAN.replace("\nn2", "\nname,bmc,username,password,rack,mac\nn2"),
        CLEAN.replace(
            "\nn2,192.0.2.12",
            "\nBMC,Name,User,Password,Rack,MAC\n192.0.2.12,n2",
        ),
        markdown
            .collect::<String>()
            .replacen('\n', "\n|---|:--|--:|---|---|---|\n", 1),
        format!("sep=:\n{}", CLEAN.replace(':', "-").replace(',', ":")),
        format!("Rack 1:\n{CLEAN}"),
        format!("iDRAC,,,\nName:,Bob,Rack:,r1\n,,,\n{CLEAN}\u{1a}"),
        format!("#{CLEAN}"),
        header("Host Name,BMC IP,IPMI user,pass,Cabinet,MAC 1"),
        header("SERVER,iLO,Login,PWD,Rack #,NIC1 MAC address"),
        header("node_name,iDRAC9 address,iDRAC User Name,Password (iDRAC),rack-id,PXE MAC"),
        header("Device,Mgmt. IP,bmc_username,BMC/IPMI password *,Rack (optional),eth0_mac"),
    ] {
        assert_eq!(machines(&file), machines(CLEAN), "{file}");
    }
}

#[test]
fn no_encoding_is_guessed() {
    let advice =
        "is not text in UTF-8: save the file as UTF-8 (in Excel, as \"CSV UTF-8\"), or as XLSX";
    let windows_1252 = b"bmc;password\r192.0.2.11;\x80\xe9\r";
    assert_eq!(refusal(windows_1252), format!("line 2 {advice}"));
    let text = "bmc;password\r192.0.2.11;€é\r";
    assert_eq!(rows(text), ["line 2: 192.0.2.11 <€é>"]);
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let unmarked: Vec<u8> = CLEAN.encode_utf16().flat_map(unit).collect();
        assert_eq!(refusal(unmarked), format!("line 1 {advice}"));
    }
}

#[test]
fn lines_are_numbered_as_in_an_editor() {
    let file =
        "Title\r\n\r\nname,bmc,notes\r\nn1,192.0.2.1,\"two\r\nlines\"\r\n,,\r\nn2,192.0.2.2,\r\n";
    assert_eq!(rows(file), ["line 4: n1 192.0.2.1", "line 7: n2 192.0.2.2"]);
    assert_eq!(warnings(file), ["these columns are ignored: C"]);
}

#[test]
fn few_columns_are_enough() {
    assert_eq!(one("name,password", "n1,x"), "n1 <x>");
    assert_eq!(one("bmc,bmc port", "192.0.2.1,623.0"), "192.0.2.1 port=623");
    assert_eq!(one("bmc,new password", "192.0.2.1,x"), "192.0.2.1 <x>");
    assert_eq!(one("BMC", "bmc1.example.org"), "bmc1.example.org");
    assert_eq!(
        one("bmc,port,password,rack", "192.0.2.1,6230,x"),
        "192.0.2.1 port=6230 <x>"
    );
    assert_eq!(one("name,bmc,mac,os ip,rack", "n1,n/a,-,DHCP,—"), "n1");
}

#[test]
fn addresses_of_bmcs() {
    for (address, expected) in [
        ("BMC-1.Example.org.", "bmc-1.example.org"),
        ("192.0.2.1:6230", "192.0.2.1 port=6230"),
        ("2001:DB8:0::1", "2001:db8::1"),
        ("2001:db8::1/64", "2001:db8::1"),
        ("[2001:db8::1]:8443", "2001:db8::1 port=8443"),
        ("HTTPS://[2001:db8::1]/", "Redfish 2001:db8::1"),
        ("http://bmc1:8000/redfish/v1", "Redfish http bmc1 port=8000"),
        ("ipmi://192.0.2.1:623", "Ipmi 192.0.2.1 port=623"),
        (
            "redfish+http://bmc1/redfish/v1/Systems/1/",
            "Redfish http bmc1 /redfish/v1/Systems/1",
        ),
        ("idrac-virtualmedia://bmc1", "Redfish bmc1"),
    ] {
        assert_eq!(
            one("name,bmc", &format!("n1,{address}")),
            format!("n1 {expected}")
        );
    }
    let media = machines("name,bmc\nn1,ilo5-virtualmedia+https://bmc1");
    assert_eq!(
        fields(&media[0]),
        json!({"boot_interface": "redfish-virtual-media"})
    );
    for (address, cause) in [
        ("192.0.2.256", "not an IP address"),
        ("192.0.2.1O", "not an IP address"),
        ("192.0.2.1-40", "not an IP address"),
        ("192.0.2", "not an IP address"),
        ("[2001:db8::1]x", "not an IP address"),
        ("192000002001", "a number"),
        ("192.0.2.1:65536", "port"),
        ("ssh://192.0.2.1", "neither"),
        ("https://192.0.2.1/login.html", "path"),
        ("https://root:x@192.0.2.1", "login"),
    ] {
        let error = one("name,bmc", &format!("n1,{address}"));
        assert_has(&error, "column `bmc`: ");
        assert_has(&error, cause);
    }
    assert_has(
        &one("bmc,protocol", "ipmi://192.0.2.1,redfish"),
        "another protocol",
    );
    assert_has(&one("bmc,bmc port", "192.0.2.1:1,2"), "another port");
}

#[test]
fn the_mac_address_of_a_bmc_is_no_port() {
    let header = "bmc,password,BMC MAC,MAC 1,MAC 2,PXE MAC";
    let row = "192.0.2.1,x,00005e005300,00005e005301,00005e005302; 00005e005303,00005e005301";
    let expected = "192.0.2.1 <x> 00:00:5e:00:53:01 00:00:5e:00:53:02 00:00:5e:00:53:03";
    assert_eq!(one(header, row), expected);
    assert_eq!(
        warnings(format!("{header}\n{row}")),
        ["these columns are ignored: `BMC MAC`"]
    );
    assert_has(
        &one("bmc,mac", "192.0.2.1,5e005301"),
        "column `mac`: not a MAC address",
    );
}

#[test]
fn unclear_headers_are_refused_with_the_remedy() {
    for (file, cause) in [
        (
            "BMC IP,iLO address\n192.0.2.1,192.0.2.2",
            "A (`BMC IP`) and B (`iLO address`) mean the same",
        ),
        (
            "bmc,password,Password\n192.0.2.1,a,b",
            "B (`password`) and C (`Password`)",
        ),
        (
            "name,IP,user,password\nn1,192.0.2.1,a,b",
            "rename it to `BMC address` or `OS address`",
        ),
        ("user,password\na,b", "neither `BMC address` nor `Name`"),
        ("n1,192.0.2.1,user,password", "found no header"),
        ("name,bmc\n", "no machines"),
        (" \n", "empty"),
        ("\x7fELF\0\0\0", "line 1 is not text"),
    ] {
        assert_has(&refusal(file), cause);
    }
    assert_eq!(
        one(
            "BMC host name,BMC IP,password,BMC password",
            "b,192.0.2.1,x,y"
        ),
        "192.0.2.1 <y>"
    );
}

#[test]
fn a_password_is_exact_or_an_error() {
    let password = |cell: &str| one("name,password", &format!("n1,{cell}"));
    for (cell, exact) in [
        ("a b", "a b"),
        ("\" a \"", " a "),
        ("\"a,\"\"b\"", "a,\"b"),
        ("a\"b", "a\"b"),
        ("'abc", "'abc"),
        ("n/a", "n/a"),
        ("#abc", "#abc"),
        ("=\"0123\"", "0123"),
        ("\"'1.23E+15\"", "1.23E+15"),
    ] {
        assert_eq!(password(cell), format!("n1 <{exact}>"));
    }
    for (cell, cause) in [
        ("1.23E+15", "format the column as text"),
        ("\"1,23E+15\"", "format the column as text"),
        ("#NAME?", "format the column as text"),
        ("abc ", "space"),
        (" abc", "space"),
        ("\"abc\u{a0}\"", "invisible"),
        ("\"abc\n\"", "line break"),
        ("'0123", "apostrophe"),
        ("\"ab\"cd", "quote"),
        ("ab,cd", "more cells"),
        ("ab,", "more cells"),
        ("192.0.2.1", "right columns"),
    ] {
        assert_has(&password(cell), cause);
    }
    assert_has(&warnings("name,password\nn1,123")[0], "leading zeros");
    assert_has(
        &one("bmc,rack,user,password", "192.0.2.1,admin,x"),
        "fewer cells",
    );
    assert_has(
        &one("bmc,user,password,rack,", "192.0.2.1,,admin,x,r1"),
        "right columns",
    );
}

#[test]
fn an_open_quote_spoils_only_its_row() {
    let rows = rows("name,password\nn1,\"abc\nn2,x\nn3,\"y\"\nn4,\"z");
    assert_has(&rows[0], "line 2: a cell begins with a quote");
    assert_eq!(rows[1..3], ["line 3: n2 <x>", "line 4: n3 <y>"]);
    assert_has(&rows[3], "line 5: a cell begins with a quote");
}

#[test]
fn a_row_that_looks_like_a_header_does_not_show_its_password() {
    let file = "n1,b1.example,ipmi,user,Hunter2\nn2,b2.example,redfish,root,Hunter2";
    assert!(!messages(file).contains("Hunter2"));
}

#[test]
fn a_repeated_value_names_the_other_row() {
    let file = "name,bmc,mac,os address\n\
        n1,192.0.2.1,00005e005301,192.0.2.101/24\n\
        N1,192.0.2.2,,\n\
        n3,https://192.0.2.1:443,,\n\
        n4,192.0.2.4,00-00-5E-00-53-01,\n\
        n5,192.0.2.5,,192.0.2.101/24\n\
        n6,192.0.2.1:6230,,\n\
        n7,https://192.0.2.1/redfish/v1/Systems/2,,\n";
    let expected = [
        "line 3: the name is the same as in line 2",
        "line 4: the BMC is the same as in line 2",
        "line 5: the MAC address is the same as in line 2",
        "line 6: the IP address is the same as in line 2",
        "line 7: n6 192.0.2.1 port=6230",
        "line 8: n7 Redfish 192.0.2.1 /redfish/v1/Systems/2",
    ];
    assert_eq!(rows(file)[1..], expected);
}

#[test]
fn nodes_may_share_a_bmc_in_a_file_of_passwords() {
    let file = "name,bmc,password\nn1,192.0.2.1,x\nn2,192.0.2.1,x";
    let rows = read_with_repeats(file.as_bytes()).unwrap().rows;
    let is_ok: Vec<bool> = rows.iter().map(|row| row.machine.is_ok()).collect();
    assert_eq!(is_ok, [true, true]);
}

#[test]
fn static_addresses() {
    let address = |cells: &str| one("bmc,ip,netmask,gateway", &format!("b.example,{cells}"));
    assert_eq!(address("192.0.2.9,/25,"), "b.example 192.0.2.9/25");
    assert_eq!(
        address("2001:db8::9,,2001:db8::1"),
        "b.example 2001:db8::9/64"
    );
    assert_has(&address("192.0.2.9/24,255.255.0.0,"), "differs");
    assert_has(&address("192.0.2.9,255.0.255.0,"), "column `netmask`");
    assert_has(&address("192.0.2.9/33,,"), "above 32");
    assert_has(&address("192.0.2.9/24,,2001:db8::1"), "both");
    let bare = machines("bmc,ip\nb.example,192.0.2.9").remove(0);
    assert!(!bare.address.unwrap().has_prefix);
}

/// The columns of `pkg/providers/tinkerbell/hardware/machine.go`.
#[test]
fn eks_anywhere() {
    let file = "hostname,bmc_ip,bmc_username,bmc_password,mac,ip_address,netmask,gateway,nameservers,labels,disk,vlan_id\n\
        cp1,192.0.2.11,root,x,CC:48:3A:00:00:01,198.51.100.9,255.255.254.0,198.51.100.1,192.0.2.2|192.0.2.3,type=cp,/dev/sda,200\n";
    assert_eq!(read(file.as_bytes()).unwrap().format, "EKS Anywhere");
    assert_eq!(
        rows(file),
        ["line 2: cp1 192.0.2.11 root <x> cc:48:3a:00:00:01 198.51.100.9/23"]
    );
    let machine = machines(file).remove(0);
    assert_eq!(
        fields(&machine),
        json!({"properties": {"root_device": {"name": "/dev/sda"}}})
    );
    let expected = StaticAddress {
        address: [198, 51, 100, 9].into(),
        prefix: 23,
        gateway: Some([198, 51, 100, 1].into()),
        nameservers: vec![[192, 0, 2, 2].into(), [192, 0, 2, 3].into()],
        mac: None,
        vlan: Some(200),
        has_prefix: true,
        is_untagged: false,
    };
    assert_eq!(machine.address, Some(expected));
    assert_eq!(warnings(file), ["these columns are ignored: `labels`"]);
}

/// The labels of `netbox/dcim/tables/devices.py`.
#[test]
fn netbox() {
    let view = "Name,Status,Tenant,Site,Location,Rack,Role,Manufacturer,Type,IP Address";
    let device = "n1,Active,,DC 1,,R 1,Server,Dell,R650,2001:db8::9/64";
    let file = format!(
        "{view},IPv4 Address,IPv6 Address,OOB IP\n{device},198.51.100.9/25,2001:db8::9/64,192.0.2.11/24"
    );
    assert_eq!(read(file.as_bytes()).unwrap().format, "NetBox");
    assert_eq!(
        rows(&file),
        ["line 2: n1 192.0.2.11 rack=R 1 198.51.100.9/25"]
    );
    assert_has(&warnings(&file)[0], "`Status`, `Tenant`");
    assert_has(
        &refusal(format!("{view}\n{device}")),
        "add the column `OOB IP`",
    );
}

/// The order of `_process_baremetal_csv` in `bifrost/inventory.py`.
#[test]
fn bifrost_without_a_header() {
    let file = "00:00:5e:00:53:01,user,pass,192.0.2.11,16,65536,480,NA,NA,A8CB6624-0d9f-c882-affc-046ebb96ec01,n1,192.0.2.101\n\
        00:00:5e:00:53:02,user,pass,192.0.2.12,,,,NA,NA,,n2,,7,0x72,,,agent_ipmitool\n\
        00:00:5e:00:53:03,user,pass,192.0.2.12,,,,NA,NA,,n3,,7,0x74,0,0x82\n";
    assert_eq!(read(file.as_bytes()).unwrap().format, "Bifrost CSV");
    assert_eq!(
        rows(file)[0],
        "line 1: n1 Ipmi 192.0.2.11 user <pass> 00:00:5e:00:53:01 192.0.2.101/24"
    );
    let all = machines(file);
    let properties = json!({"cpus": 16, "memory_mb": 65536, "local_gb": 480});
    let uuid = "a8cb6624-0d9f-c882-affc-046ebb96ec01";
    assert_eq!(
        fields(&all[0]),
        json!({"uuid": uuid, "properties": properties})
    );
    let info = json!({"ipmi_bridging": "single", "ipmi_target_channel": "7", "ipmi_target_address": "0x72"});
    assert_eq!(fields(&all[1]), json!({"driver_info": info}));
    assert_eq!(fields(&all[2])["driver_info"]["ipmi_bridging"], "dual");
}

#[test]
fn a_row_of_bifrost_can_name_another_driver() {
    let file = "00:00:5e:00:53:01,user,pass,192.0.2.11,1,1,1,,,,n1,,,,,,redfish";
    assert_eq!(
        rows(file),
        ["line 1: n1 Redfish 192.0.2.11 user <pass> 00:00:5e:00:53:01"]
    );
}

/// The order of `parse_env_file` in `tripleoclient/utils.py`.
#[test]
fn tripleo_without_a_header() {
    let file = "ipmi,b1.example,user,pass,\n\
        pxe_ipmitool,192.0.2.12,user,pass,00:00:5e:00:53:02,6230\n\
        pxe_drac,192.0.2.13,user,pass,00:00:5e:00:53:03\n";
    assert_eq!(read(file.as_bytes()).unwrap().format, "TripleO nodes.csv");
    let expected = [
        "line 1: Ipmi b1.example user <pass>",
        "line 2: Ipmi 192.0.2.12 port=6230 user <pass> 00:00:5e:00:53:02",
        "line 3: Redfish 192.0.2.13 user <pass> 00:00:5e:00:53:03",
    ];
    assert_eq!(rows(file), expected);
}

#[test]
fn written_cells_stay_text_in_a_spreadsheet() {
    let written = |cell: &str| write_csv(&["a"], &[vec![cell.into()]]);
    for cell in [
        "=1+1", "+a", "-a", "@a", "\t=a", "0123", "1e5", "1-2", "MAR1", "true", "'=a",
    ] {
        assert_eq!(written(cell), format!("a\n\"'{cell}\"\n"));
    }
    for cell in [
        "n1",
        "192.0.2.1",
        "192.0.2.1:623",
        "00:00:5e:00:53:01",
        "a=b",
        "'a",
    ] {
        assert_eq!(written(cell), format!("a\n{cell}\n"));
    }
}

#[test]
fn the_columns_of_omnia_count_only_in_its_file() {
    let (header, row) = (
        "SERVICE_TAG,HOSTNAME,ADMIN_MAC,ADMIN_IP,BMC_IP",
        "T1,n1,00:00:5e:00:53:01,192.0.2.101,192.0.2.1",
    );
    assert_eq!(
        one(header, row),
        "n1 192.0.2.1 00:00:5e:00:53:01 192.0.2.101/24"
    );
    assert_eq!(
        one(&header.replace("SERVICE_TAG", "Notes"), row),
        "n1 192.0.2.1"
    );
    for (title, value) in [("MAC", "00:00:5e:00:53:02"), ("Address", "192.0.2.7/24")] {
        let read = one(&format!("{header},{title}"), &format!("{row},{value}"));
        assert_eq!(read, format!("n1 192.0.2.1 {value}"));
    }
}

#[test]
fn the_columns_of_the_root_disk_become_one_set_of_hints() {
    let file = "bmc,Root disk serial,Root disk WWN,Root disk size,Root disk model,Root device\n\
        192.0.2.1,S3Z9,0x5002538e,447,MZ7 LH480,/dev/sda\n192.0.2.2,,,>= 400,,\n";
    let hints = machines(file).into_iter();
    let hints = hints.map(|machine| fields(&machine)["properties"]["root_device"].take());
    let all = json!({"serial": "S3Z9", "wwn": "0x5002538e", "size": 447, "model": "MZ7 LH480", "name": "/dev/sda"});
    assert_eq!(Vec::from_iter(hints), [all, json!({"size": ">= 400"})]);
    assert_has(&one("bmc,root disk size", "192.0.2.1,480 GB"), "GiB");
}
