//! Tests with BIOS attribute registries that are large, compressed or broken.

use super::fake::{FakeBmc, json_response};
use super::server::{RecordedRequest, Reply, Server};
use super::{Calls as _, client, target};
use baton_model::machine::{BiosRegistry, Call, CallResponse};
use flate2::{Compression, write::GzEncoder};
use serde_json::json;
use std::io::Write as _;

/// Starts a BMC that serves `file` with this `status` as its BIOS registry, and reads the registry.
/// The BMC also lists another version and another language of the registry, which the client must
/// not choose.
async fn read(status: u16, file: Vec<u8>) -> Option<BiosRegistry> {
    read_named(Some("A43.v2"), status, file).await
}

/// `name` is the registry that the Bios resource names.
async fn read_named(
    name: Option<&'static str>,
    status: u16,
    file: Vec<u8>,
) -> Option<BiosRegistry> {
    let path = format!("/files/{}/", name.unwrap_or("BiosAttributeRegistry"));
    let link = |path: &str| json!({ "@odata.id": path });
    let bmc = FakeBmc::new();
    bmc.state().root = json!({"Registries": link("/files")});
    let server = Server::plain(move |seen: &RecordedRequest| {
        json_response(&match seen.path.as_str() {
            "/redfish/v1/Systems/1" => json!({"PowerState": "On", "Bios": link("/bios")}),
            "/bios" => json!({"AttributeRegistry": name, "Attributes": {"Cores": 8}}),
            "/files" => json!({"Members": [link(&path), link("/files/A43.v1/")]}),
            asked if asked == path => json!({"Location": [{"Language": "ja", "Uri": "/ja"}, {"Language": "en-US", "Uri": "/en"}]}),
            "/en" => {
                let head = format!("HTTP/1.1 {status} So\r\nContent-Length: {}\r\n\r\n", file.len());
                return Reply::Bytes([head.as_bytes(), &file].concat());
            }
            _ => return bmc.respond(seen),
        })
    })
    .await;
    match client()
        .call_once(&target(&server.origin, json!({})), Call::ReadBiosRegistry)
        .await
    {
        Ok(CallResponse::BiosRegistry(found)) => found,
        other => panic!("{other:?}"),
    }
}

fn file(help_bytes: usize) -> Vec<u8> {
    let registry = json!({"RegistryEntries": {"Attributes": [
        {"AttributeName": "Cores", "Type": "Integer", "LowerBound": 1, "UpperBound": 64, "ReadOnly": "odd", "HelpText": "@"},
        {"AttributeName": "OfAnotherModel", "Type": "String"},
    ]}});
    registry
        .to_string()
        .replace('@', &"x".repeat(help_bytes))
        .into()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::fast());
    packer.write_all(bytes).expect("in memory");
    packer.finish().expect("in memory")
}

#[tokio::test]
async fn registries_that_say_the_same_are_the_same() {
    let large = read(200, file(2 << 20)).await.unwrap();
    assert_eq!(
        large.body.text(),
        r#"{"Cores":["Integer",null,1,null,null,null,null,null,64]}"#
    );
    assert_eq!(read(200, gzip(&file(9))).await, Some(large));
}

#[tokio::test]
async fn a_listed_registry_is_found_although_the_bios_does_not_name_it() {
    let named = read(200, file(9)).await.unwrap();
    assert_eq!(read_named(None, 200, file(9)).await, Some(named));
}

#[tokio::test]
async fn a_broken_registry_is_no_error() {
    for status in [401, 403, 404] {
        assert_eq!(read(status, file(9)).await, None);
    }
    let (huge, cut) = (file(9 << 20), gzip(&file(9))[..40].to_vec());
    for broken in [gzip(&huge), huge, cut, b"<html>".to_vec(), b"{}".to_vec()] {
        assert_eq!(read(200, broken).await, None);
    }
}
