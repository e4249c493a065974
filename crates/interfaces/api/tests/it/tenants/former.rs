//! Tests which values end with the tenure of the project that has written them.

use super::{ADMIN, BLUE, Machine, RED, Site, TO_AVAILABLE};
use crate::policies::world_at_level;
use baton_model::authority::authors::is_extra_of_former_project;
use baton_model::command::{Command, EditNode, NodeChange};
use baton_model::json::Json;
use baton_model::nic;
use baton_model::node::edit::NodeEdit;
use baton_model::node::kept::Kept;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::Ramdisk;
use serde_json::{Value, json};

/// Returns an available machine that `red` owns and `blue` leases.
async fn leased(site: &Site) -> Machine {
    let node = site.machine(1, "owner", "red").await;
    set(site, ADMIN, &node, "lessee", json!("blue")).await;
    site.advance(&node, &TO_AVAILABLE);
    node
}

async fn set(site: &Site, who: &str, node: &Machine, path: &str, value: Value) {
    site.set(who, &node.path, path, value).await.expect(200);
}

fn address() -> Value {
    json!({"address": "192.0.2.50/24", "gateway": "192.0.2.1"})
}

#[tokio::test]
async fn only_the_address_of_a_lessee_ends() {
    for (author, stays) in [(BLUE, false), (RED, true), (ADMIN, true)] {
        let site = Site::new().await;
        let node = leased(&site).await;
        let extra = json!({"static_address": address(), "primary_mac": "none", "note": "a"});
        set(&site, author, &node, "extra", extra.clone()).await;
        set(&site, ADMIN, &node, "owner", json!("green")).await;
        assert_eq!(nic::extra(&site.record(&node)), extra, "the lessee stays");
        set(&site, ADMIN, &node, "lessee", json!("green")).await;
        let expected = if stays { extra } else { json!({"note": "a"}) };
        assert_eq!(nic::extra(&site.record(&node)), expected, "{author}");
        let is_in_no_network_file = is_extra_of_former_project(&site.record(&node), "note");
        assert_eq!(is_in_no_network_file, !stays, "{author}");
    }
}

/// Before feature level 8, the authors of addresses were not stored.
#[tokio::test]
async fn an_address_without_an_author_stays() {
    let site = Site::new().await;
    let node = leased(&site).await;
    let extra = json!({"static_address": address()});
    let kept = Kept::field("extra", &extra);
    site.0.cluster.apply(Command::NodeEdit(EditNode {
        node: node.id,
        expect: None,
        edits: vec![NodeEdit::Keep(kept)],
    }));
    set(&site, ADMIN, &node, "lessee", json!("green")).await;
    assert_eq!(nic::extra(&site.record(&node)), extra);
}

#[tokio::test]
async fn the_name_server_of_a_lessee_ends_with_the_instance_and_the_operators_address_stays() {
    let site = Site::new().await;
    let node = leased(&site).await;
    set(&site, ADMIN, &node, "extra/static_address", address()).await;
    site.advance(&node, &[Verb::Deploy, Verb::Done]);
    let path = "extra/static_address/nameservers";
    set(&site, BLUE, &node, path, json!(["192.0.2.67"])).await;
    let stored = || nic::extra(&site.record(&node))["static_address"].clone();
    // An undeployment ends an automatic lease with this change.
    let end = NodeChange::Edit(NodeEdit::Lessee(None));
    site.0.cluster.act(node.id, vec![end]);
    assert_eq!(stored()["nameservers"], json!(["192.0.2.67"]));
    site.advance(&node, &[Verb::Delete, Verb::Clean]);
    assert_eq!(stored(), address());
}

#[tokio::test]
async fn the_boot_settings_of_an_owner_end_and_its_disk_hints_stay() {
    for (author, lessee, stays) in [
        (RED, "blue", false),
        (RED, "red", true),
        (ADMIN, "blue", true),
    ] {
        let site = Site::new().await;
        let node = leased(&site).await;
        let keys = ["kernel_append_params", "external_http_url"];
        for key in keys {
            let path = format!("driver_info/{key}");
            set(&site, author, &node, &path, json!("http://a.test")).await;
        }
        set(
            &site,
            author,
            &node,
            "properties/root_device",
            json!({"serial": "a"}),
        )
        .await;
        set(&site, ADMIN, &node, "lessee", json!(lessee)).await;
        set(&site, ADMIN, &node, "owner", json!("green")).await;
        let record = site.record(&node);
        let info = record.driver_info.to_map();
        assert_eq!(
            keys.map(|key| info.contains_key(key)),
            [stays; 2],
            "{author} {lessee}"
        );
        assert!(info.contains_key("ipmi_address"));
        assert!(record.properties.to_map().contains_key("root_device"));
    }
}

#[tokio::test]
async fn the_kernel_parameters_of_a_former_lessee_end_with_the_reservation() {
    let site = Site::new().await;
    let node = leased(&site).await;
    set(
        &site,
        ADMIN,
        &node,
        "instance_info/image_source",
        json!("a"),
    )
    .await;
    set(
        &site,
        BLUE,
        &node,
        "instance_info/kernel_append_params",
        json!("b"),
    )
    .await;
    set(&site, ADMIN, &node, "instance_uuid", json!(node.id)).await;
    set(&site, ADMIN, &node, "lessee", json!("green")).await;
    let stored = || Value::Object(site.record(&node).instance_info.summary_map());
    assert_eq!(stored()["kernel_append_params"], "b");
    site.0.cluster.apply(Command::NodeEdit(EditNode {
        node: node.id,
        expect: None,
        edits: vec![NodeEdit::InstanceUuid(None)],
    }));
    assert_eq!(stored(), json!({"image_source": "a"}));
}

const GLANCE_ID: &str = "00000000-0000-4000-8000-000000000003";

const IMAGES: [&str; 6] = [
    "deploy_kernel",
    "deploy_ramdisk",
    "deploy_iso",
    "rescue_kernel",
    "rescue_ramdisk",
    "rescue_iso",
];

fn has_images(site: &Site, node: &Machine) -> [bool; 6] {
    let info = site.record(node).driver_info.to_map();
    IMAGES.map(|key| info.contains_key(key))
}

#[tokio::test]
async fn the_ramdisk_images_of_an_owner_end_also_under_an_instance() {
    for (author, lessee, is_active, stays) in [
        (RED, "blue", false, false),
        (RED, "blue", true, false),
        (RED, "red", false, true),
        (ADMIN, "blue", false, true),
    ] {
        let site = Site::new().await;
        let node = leased(&site).await;
        for key in IMAGES {
            let path = format!("driver_info/{key}");
            set(&site, author, &node, &path, json!(GLANCE_ID)).await;
        }
        if is_active {
            site.advance(&node, &[Verb::Deploy, Verb::Done]);
        }
        set(&site, ADMIN, &node, "lessee", json!(lessee)).await;
        assert_eq!(has_images(&site, &node), [true; 6]);
        set(&site, ADMIN, &node, "owner", json!("green")).await;
        assert_eq!(has_images(&site, &node), [stays; 6], "{author} {lessee}");
    }
}

#[tokio::test]
async fn the_running_agent_of_a_former_owner_gets_no_further_work() {
    for (field, is_reusable) in [("owner", false), ("lessee", true)] {
        let site = Site::new().await;
        let node = leased(&site).await;
        let boot = Json::parse(r#"{"agent_secret_token": "a", "agent_boot": {}}"#);
        let boot = NodeChange::InternalInfo(boot.expect("an object"));
        site.0.cluster.act(node.id, vec![boot]);
        set(&site, ADMIN, &node, field, json!("green")).await;
        let ramdisk = Ramdisk::of(&site.record(&node)).expect("it still runs");
        assert_eq!(ramdisk.is_reusable(), is_reusable, "{field}");
    }
}

#[tokio::test]
async fn images_that_level_8_has_kept_end_when_work_begins() {
    let world = world_at_level(8, "{}", |options| {
        (options.provided.networks, options.provided.images) = (true, true);
    });
    let site = Site(world.await);
    let node = leased(&site).await;
    for key in IMAGES {
        let path = format!("driver_info/{key}");
        // Level 8 has stored no author for rescue images, as for those of an operator.
        let author = if key.starts_with("rescue") {
            ADMIN
        } else {
            RED
        };
        set(&site, author, &node, &path, json!(GLANCE_ID)).await;
    }
    set(&site, ADMIN, &node, "owner", json!("green")).await;
    assert_eq!(has_images(&site, &node), [true; 6]);
    site.0.cluster.apply(Command::RaiseLevel(9));
    site.advance(&node, &[Verb::Deploy]);
    let expected = IMAGES.map(|key| key.starts_with("rescue"));
    assert_eq!(has_images(&site, &node), expected);
}
