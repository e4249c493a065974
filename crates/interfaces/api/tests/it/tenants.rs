//! Tenant isolation, tested with two Keystone projects named `red` and `blue`. Neither project can
//! use what belongs to the other, no matter which values it writes.
//!
//! The name of a resource in another OpenStack service starts with the project that owns the
//! resource, as in `blue-image`.

mod former;
mod properties;

use crate::policies::{ADMIN, request_as, world_with_policy_and_options};
use crate::world::{TestResponse, World};
use axum::http::Method;
use baton_model::authority::authors;
use baton_model::authority::cables::other_user;
use baton_model::command::{Command, EditNode, NodeChange};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::Tenant;
use baton_model::node::edit::NodeEdit;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::volume::targets;
use baton_model::object::{Kind, Object};
use baton_model::settings::CleaningRunbooks;
use serde_json::{Value, json};
use std::sync::Arc;

const RED: &str = "admin,manager,member,reader@red";
const BLUE: &str = "admin,manager,member,reader@blue";
const NOVA: &str = "service@service";

/// A cluster with Keystone and Neutron.
struct Site(World);

fn cable(number: u8) -> Value {
    json!({"switch_id": "00:53:00:00:00:01", "port_id": format!("Ethernet{number}")})
}

fn vlan(number: u8) -> Value {
    json!({"mode": "access", "native_vlan": 100 + u16::from(number)})
}

fn bmc(number: u8) -> String {
    format!("192.0.2.{number}")
}

fn mac(number: u8) -> String {
    format!("52:54:00:00:00:{number:02x}")
}

fn project(name: &str) -> Tenant {
    Tenant(vec![name.into()])
}

impl Site {
    async fn with(rules: &str) -> Self {
        let world = world_with_policy_and_options(rules, |options| {
            options.provided.networks = true;
            options.provided.images = true;
        });
        Self(world.await)
    }

    async fn new() -> Self {
        Self::with("{}").await
    }

    async fn post(&self, who: &str, path: &str, body: Value) -> TestResponse {
        request_as(&self.0, who, Method::POST, &format!("/v1/{path}"), body).await
    }

    async fn create(&self, who: &str, path: &str, body: Value) -> String {
        let made = self.post(who, path, body).await.expect(201).json();
        made["uuid"].as_str().expect("a uuid").to_owned()
    }

    async fn set(&self, who: &str, item: &str, path: &str, value: Value) -> TestResponse {
        let patch = json!([{"op": "add", "path": format!("/{path}"), "value": value}]);
        request_as(&self.0, who, Method::PATCH, &format!("/v1/{item}"), patch).await
    }

    async fn provision(&self, who: &str, node: &Machine, body: Value) -> TestResponse {
        let path = format!("/v1/{}/states/provision", node.path);
        request_as(&self.0, who, Method::PUT, &path, body).await
    }

    /// Enrolls a machine as the operator, with its BMC address, switch port and VLAN. `field` is
    /// `owner` or `lessee`, and is set to `project`.
    async fn machine(&self, number: u8, field: &str, project: &str) -> Machine {
        let node = json!({
            "driver": "fake-hardware", "power_interface": "ipmitool", "network_interface": "neutron",
            "driver_info": {"ipmi_address": bmc(number)}, field: project,
        });
        let id = self.create(ADMIN, "nodes", node).await;
        let port = json!({
            "node_uuid": id, "address": mac(number), "local_link_connection": cable(number),
            "extra": {"switchport": vlan(number)},
        });
        Machine {
            id: NodeId(id.parse().expect("a uuid")),
            path: format!("nodes/{id}"),
            port: format!("ports/{}", self.create(ADMIN, "ports", port).await),
        }
    }

    /// Applies provision verbs to the node directly, as a conductor does during an operation.
    fn advance(&self, node: &Machine, verbs: &[Verb]) {
        let step = |&verb: &Verb| NodeChange::Provision { verb, target: None };
        self.0
            .cluster
            .act(node.id, verbs.iter().map(step).collect());
    }

    fn record(&self, node: &Machine) -> Arc<NodeRecord> {
        Arc::clone(self.0.cluster.state.read().node(node.id).expect("exists"))
    }

    fn objects(&self, node: NodeId, kind: Kind) -> Vec<Arc<Object>> {
        let state = self.0.cluster.state.read();
        state.objects().of_node(node, kind, None).cloned().collect()
    }
}

struct Machine {
    id: NodeId,
    path: String,
    port: String,
}

fn target(node: NodeId, volume: &str, index: u8) -> Value {
    json!({"node_uuid": node, "volume_type": "iscsi", "volume_id": volume, "boot_index": index})
}

#[tokio::test]
async fn a_dry_run_refuses_what_the_caller_may_not_create() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    let path = "ports?dry_run=true";
    let mut port = json!({"node_uuid": node.id, "address": mac(2)});
    site.post(RED, path, port.clone()).await.expect(204);
    site.post(BLUE, path, port.clone()).await.expect(404);
    port["local_link_connection"] = cable(2);
    site.post(RED, path, port.clone()).await.expect(403);
    site.post(ADMIN, path, port).await.expect(204);
}

#[tokio::test]
async fn a_value_has_the_authority_of_its_author() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    let set = async |who, path, value| site.set(who, &node.path, path, value).await.expect(200);
    let authority = || {
        let record = site.record(&node);
        let network = authors::of_driver_info(&record, "cleaning_network");
        [authors::of_image(&record), network]
    };
    for (who, name, expected) in [
        (NOVA, "a", Tenant::default()),
        (RED, "b", project("red")),
        (ADMIN, "c", Tenant::default()),
        (RED, "d", project("red")),
    ] {
        set(who, "instance_info/image_source", json!(name)).await;
        set(who, "driver_info/cleaning_network", json!(name)).await;
        assert_eq!(authority(), [expected.clone(), expected], "{who}");
    }
    set(RED, "lessee", json!("blue")).await;
    // An operator's tool writes back all of `instance_info` with the same image. The image must
    // still count as chosen by `red`.
    let info = json!({"image_source": "d", "root_gb": 1});
    let shown = set(ADMIN, "instance_info", info).await;
    assert_eq!(authority(), [project("red"), project("red")]);
    assert!(shown.json().get("authors").is_none());
    // An older version of baton can change the node's owner and leave the image and the network
    // in the record. baton must then use them on behalf of no project, not on behalf of the new
    // owner.
    site.0.cluster.apply(Command::NodeEdit(EditNode {
        node: node.id,
        expect: None,
        edits: vec![NodeEdit::Owner(Some("green".into()))],
    }));
    assert_eq!(authority(), [Tenant::nobody(), Tenant::nobody()]);
}

#[tokio::test]
async fn a_value_of_an_older_version_is_used_as_that_version_uses_it() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    let image = "instance_info/image_source";
    site.set(ADMIN, &node.path, image, json!("a"))
        .await
        .expect(200);
    let info = Json::parse(r#"{"image_source": "b"}"#).expect("JSON");
    site.0.cluster.apply(Command::NodeEdit(EditNode {
        node: node.id,
        expect: None,
        edits: vec![NodeEdit::InstanceInfo(info)],
    }));
    assert_eq!(authors::of_image(&site.record(&node)), project("red"));
}

#[tokio::test]
async fn vifs_and_volumes_are_those_of_the_caller_and_not_of_the_lessee() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    site.set(RED, &node.path, "lessee", json!("blue"))
        .await
        .expect(200);
    let vifs = format!("{}/vifs", node.path);
    site.post(RED, &vifs, json!({"id": "blue-vif"}))
        .await
        .expect(400);
    site.post(NOVA, &vifs, json!({"id": "blue-vif"}))
        .await
        .expect(204);

    let of_nova = site
        .create(NOVA, "volume/targets", target(node.id, "a", 0))
        .await;
    site.create(RED, "volume/targets", target(node.id, "b", 1))
        .await;
    let authority = |node: &Machine| {
        let record = site.record(node);
        let all = targets(&site.0.cluster.state.read(), &record);
        Vec::from_iter(all.into_iter().map(|target| target.tenant))
    };
    assert_eq!(authority(&node), [Tenant::default(), project("red")]);
    let other = site.machine(2, "owner", "red").await;
    for id in [node.id, other.id] {
        site.0.power(id, baton_model::node::power::PowerState::Off);
    }
    let of_nova = format!("volume/targets/{of_nova}");
    site.set(RED, &of_nova, "node_uuid", json!(other.id))
        .await
        .expect(200);
    assert_eq!(authority(&other), [project("red")]);
}

#[tokio::test]
async fn a_project_that_names_a_registry_gets_no_secret_of_others_sent_there() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    for (who, path, value, is_sent) in [
        (ADMIN, "driver_info/image_pull_secret", "a:b", true),
        (ADMIN, "instance_info/image_source", "oci://a.test/a", true),
        (RED, "instance_info/image_source", "oci://b.test/a", false),
        (RED, "driver_info/image_pull_secret", "c:d", true),
    ] {
        site.set(who, &node.path, path, json!(value))
            .await
            .expect(200);
        let may = authors::may_send_pull_secret(&site.record(&node), "driver_info");
        assert_eq!(may, is_sent, "{path} = {value}");
    }
}

#[tokio::test]
async fn a_project_cleans_with_no_runbook_of_another_one() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    let runbooks = CleaningRunbooks {
        from_node: true,
        ..CleaningRunbooks::default()
    };
    for (who, name, is_found) in [(BLUE, "CUSTOM_BLUE", false), (RED, "CUSTOM_RED", true)] {
        let steps = json!([{"interface": "bios", "step": "factory_reset", "args": {}, "order": 1}]);
        site.create(who, "runbooks", json!({"name": name, "steps": steps}))
            .await;
        let key = "driver_info/cleaning_runbook";
        site.set(RED, &node.path, key, json!(name))
            .await
            .expect(200);
        let record = site.record(&node);
        let found = runbooks.find(site.0.cluster.state.read().objects(), &record);
        assert_eq!(found.is_some(), is_found, "{name}");
    }
}

#[tokio::test]
async fn what_belongs_to_no_project_is_reserved_unless_the_policy_allows_it() {
    let allowing = ["switch", "conductor", "uuid"]
        .map(|name| format!("baremetal:reserved:{name}: rule:owner_manager\n"));
    for (rules, may) in [("{}".to_owned(), false), (allowing.concat(), true)] {
        let site = Site::with(&rules).await;
        let Machine { id, path, port } = &site.machine(1, "owner", "red").await;
        let check = |response: TestResponse, what: &str| {
            let expected = if may { 200..=202 } else { 403..=403 };
            assert!(
                expected.contains(&response.status.as_u16()),
                "{what}: {response:?}"
            );
        };
        let uuid = |last: u8| json!(format!("00000000-0000-4000-8000-00000000000{last}"));
        for (item, key, value) in [
            (
                path,
                "driver_info/idle_network",
                json!("access/native_vlan=102"),
            ),
            (
                path,
                "driver_info/rescuing_network",
                json!("trunk/allowed_vlans=102"),
            ),
            (
                path,
                "driver_info/deploy_kernel",
                json!("http://intranet.test/page"),
            ),
            (
                path,
                "driver_info/rescue_ramdisk",
                json!("file:///var/lib/ironic/a"),
            ),
            (
                path,
                "driver_info/deploy_iso",
                json!("http://intranet.test/page"),
            ),
            (path, "driver_info/ipmi_terminal_port", json!(8023)),
            (
                path,
                "instance_info/image_source",
                json!(" FILE:///var/lib/ironic/a"),
            ),
            (path, "instance_uuid", uuid(1)),
            (port, "extra/switchport", vlan(2)),
            (port, "local_link_connection", cable(2)),
            (port, "local_link_connection", json!({})),
        ] {
            check(site.set(RED, item, key, value).await, key);
        }
        let firmware = |url: &str, checksum: Option<String>| {
            let mut file = json!({"component": "bmc", "url": url});
            if let Some(checksum) = checksum {
                file["checksum"] = checksum.into();
            }
            json!([{"interface": "firmware", "step": "update", "args": {"settings": [file]}, "order": 1}])
        };
        let page = firmware("http://intranet.test/page", None);
        let file = firmware("file:///var/lib/ironic/a", Some("0".repeat(64)));
        for (collection, body) in [
            ("nodes", json!({"driver": "fake-hardware", "uuid": uuid(2)})),
            (
                "nodes",
                json!({"driver": "fake-hardware", "driver_info": {"idle_network": "x"}}),
            ),
            (
                "ports",
                json!({"node_uuid": id, "address": mac(9), "local_link_connection": cable(9)}),
            ),
            ("runbooks", json!({"name": "CUSTOM_A", "steps": page})),
            ("runbooks", json!({"name": "CUSTOM_B", "steps": file})),
        ] {
            let what = body.to_string();
            check(site.post(RED, collection, body).await, &what);
        }
        // The operator has set values that only operators are allowed to set. Those values do not
        // block the project from changing other values.
        site.set(RED, port, "extra/note", json!("a"))
            .await
            .expect(200);
        site.set(RED, path, "driver_info/deploy_ramdisk", uuid(3))
            .await
            .expect(200);
    }
}

#[tokio::test]
async fn a_project_has_no_url_fetched_for_it_as_firmware() {
    let site = Site::new().await;
    let node = site.machine(1, "owner", "red").await;
    let settings = json!([{"component": "bmc", "url": "http://intranet.test/page"}]);
    let steps =
        json!([{"interface": "firmware", "step": "update", "args": {"settings": settings}}]);
    let body = json!({"target": "clean", "clean_steps": steps});
    let refusal = site.provision(RED, &node, body).await.expect(403).fault();
    assert!(
        refusal.contains("baremetal:reserved:conductor"),
        "{refusal}"
    );
}

#[tokio::test]
async fn a_project_cannot_name_the_machine_of_another_one() {
    let site = Site::new().await;
    let red = site.machine(1, "owner", "red").await;
    site.machine(2, "lessee", "blue").await;
    let address = "driver_info/ipmi_address";
    site.set(RED, &red.path, address, json!(bmc(2)))
        .await
        .expect(409);
    site.set(RED, &red.path, address, json!(bmc(3)))
        .await
        .expect(200);
    let group = |number| json!({"node_uuid": red.id, "address": mac(number)});
    site.post(RED, "portgroups", group(2)).await.expect(409);
    site.post(RED, "portgroups", group(1)).await.expect(201);
}

#[tokio::test]
async fn an_inspection_is_not_trusted_if_a_project_starts_it_or_chooses_the_bmc() {
    let site = Site::new().await;
    let body = json!({"driver": "fake-hardware", "owner": "red"});
    let id = site.create(ADMIN, "nodes", body).await;
    let node = Machine {
        id: NodeId(id.parse().expect("a uuid")),
        path: format!("nodes/{id}"),
        port: String::new(),
    };
    let is_trusted = || !authors::project_controls_inspection(&site.record(&node));
    for (who, verb, expected) in [
        (RED, "manage", true),
        (RED, "inspect", false),
        (ADMIN, "inspect", true),
    ] {
        site.provision(who, &node, json!({"target": verb}))
            .await
            .expect(202);
        assert_eq!(is_trusted(), expected, "{who} {verb}");
    }
    let address = "driver_info/redfish_address";
    site.set(RED, &node.path, address, json!(bmc(9)))
        .await
        .expect(200);
    assert!(!is_trusted());
}

#[tokio::test]
async fn the_next_project_gets_no_vlan_vif_or_volume_of_the_former_one() {
    for field in ["owner", "lessee"] {
        let site = Site::new().await;
        let node = site.machine(1, field, "blue").await;
        let vifs = format!("{}/vifs", node.path);
        site.post(BLUE, &vifs, json!({"id": "blue-vif"}))
            .await
            .expect(204);
        site.create(BLUE, "volume/targets", target(node.id, "blue-volume", 0))
            .await;
        let left = || {
            let port = site.objects(node.id, Kind::Port).remove(0);
            let has = |text| port.json().text().contains(text);
            let targets = site.objects(node.id, Kind::VolumeTarget);
            [has("native_vlan"), has("blue-vif"), !targets.is_empty()]
        };
        site.set(ADMIN, &node.path, "description", json!("a"))
            .await
            .expect(200);
        assert_eq!(left(), [true; 3]);
        site.set(ADMIN, &node.path, field, json!("red"))
            .await
            .expect(200);
        assert_eq!(left(), [false; 3], "{field}");
    }
}

#[tokio::test]
async fn a_switch_port_belongs_to_the_node_that_is_in_use() {
    let site = Site::new().await;
    let running = site.machine(1, "lessee", "blue").await;
    let other = site.machine(2, "owner", "red").await;
    let link = json!({"switch_id": "00-53-00-00-00-01", "port_id": "ethernet1"});
    site.set(ADMIN, &other.port, "local_link_connection", link)
        .await
        .expect(200);
    let user = |node: &Machine| {
        let (record, port) = (
            site.record(node),
            site.objects(node.id, Kind::Port).remove(0),
        );
        other_user(&site.0.cluster.state.read(), &record, &port)
    };
    assert_eq!([user(&running), user(&other)], [None, None]);
    for verb in ["manage", "provide", "active"] {
        site.provision(ADMIN, &running, json!({"target": verb}))
            .await
            .expect(202);
    }
    assert_eq!([user(&running), user(&other)], [None, Some(running.id)]);
    site.set(ADMIN, &other.port, "local_link_connection", cable(2))
        .await
        .expect(200);
    assert_eq!(user(&other), None);
}

const TO_AVAILABLE: [Verb; 4] = [Verb::Manage, Verb::Done, Verb::Provide, Verb::Done];

#[tokio::test]
async fn a_lease_that_ends_after_a_failure_leaves_nothing_to_the_next_project() {
    use Verb::{Clean, Deploy, Done, Fail, Inspect, Manage};
    for (verbs, is_reserved, stays) in [
        (&[][..], false, false),
        (&[Deploy, Fail], false, false),
        (&[Deploy, Fail], true, false),
        (&[Manage, Clean, Fail], false, false),
        (&[Manage, Inspect, Fail], false, false),
        (&[], true, true),
        (&[Deploy, Done], false, true),
    ] {
        let site = Site::new().await;
        let node = site.machine(1, "lessee", "blue").await;
        site.advance(&node, &TO_AVAILABLE);
        let set = async |who, path, value| site.set(who, &node.path, path, value).await.expect(200);
        let vifs = format!("{}/vifs", node.path);
        site.post(BLUE, &vifs, json!({"id": "blue-vif"}))
            .await
            .expect(204);
        site.create(BLUE, "volume/targets", target(node.id, "blue-volume", 0))
            .await;
        let connector = json!({"node_uuid": node.id, "type": "iqn", "connector_id": "iqn.blue"});
        site.create(BLUE, "volume/connectors", connector).await;
        let info = json!({"image_source": "http://blue:secret@a.test/a", "configdrive": "blue"});
        set(BLUE, "instance_info", info).await;
        if is_reserved {
            set(ADMIN, "instance_uuid", json!(node.id)).await;
        }
        if !verbs.is_empty() {
            site.advance(&node, verbs);
        }
        set(ADMIN, "lessee", json!("red")).await;
        let port = site.objects(node.id, Kind::Port).remove(0);
        let left = [
            port.json().text().contains("blue-vif"),
            !site.objects(node.id, Kind::VolumeTarget).is_empty(),
            !site.record(&node).instance_info.summary_map().is_empty(),
        ];
        assert_eq!(left, [stays; 3], "{verbs:?} {is_reserved}");
        let connectors = site.objects(node.id, Kind::VolumeConnector);
        assert_eq!(
            connectors.len(),
            usize::from(verbs.contains(&Done)),
            "{verbs:?}"
        );
    }
}

#[tokio::test]
async fn the_next_project_gets_the_image_of_the_operator_but_no_config_drive() {
    for (author, expected) in [
        (ADMIN, json!({"image_source": "a", "root_gb": 2})),
        (BLUE, json!({"root_gb": 2})),
    ] {
        let site = Site::new().await;
        let node = site.machine(1, "lessee", "blue").await;
        for (who, path) in [
            (author, "instance_info/image_source"),
            (BLUE, "instance_info/configdrive"),
        ] {
            site.set(who, &node.path, path, json!("a"))
                .await
                .expect(200);
        }
        let patch = json!([
            {"op": "add", "path": "/lessee", "value": "red"},
            {"op": "add", "path": "/instance_info/root_gb", "value": 2},
        ]);
        let path = format!("/v1/{}", node.path);
        let shown = request_as(&site.0, ADMIN, Method::PATCH, &path, patch).await;
        assert_eq!(shown.expect(200).json()["instance_info"], expected);
    }
}

#[tokio::test]
async fn maintenance_can_be_set_during_the_cleaning_after_an_instance() {
    let site = Site::new().await;
    let node = site.machine(1, "lessee", "blue").await;
    site.advance(&node, &TO_AVAILABLE);
    site.set(BLUE, &node.path, "instance_info/image_source", json!("a"))
        .await
        .expect(200);
    site.advance(
        &node,
        &[Verb::Deploy, Verb::Done, Verb::Delete, Verb::Clean],
    );
    site.0
        .cluster
        .act(node.id, vec![NodeChange::ForgetInstance]);
    site.set(ADMIN, &node.path, "maintenance", json!(true))
        .await
        .expect(200);
    assert!(site.record(&node).maintenance);
}

#[tokio::test]
async fn a_lessee_inserts_media_only_where_an_undeployment_will_eject_them() {
    let site = Site::new().await;
    let node = site.machine(1, "lessee", "blue").await;
    site.set(ADMIN, &node.path, "owner", json!("red"))
        .await
        .expect(200);
    site.advance(&node, &TO_AVAILABLE);
    let path = format!("{}/vmedia", node.path);
    let medium = json!({"device_type": "cdrom", "image_url": "http://a.test/a.iso"});
    for (who, status) in [(BLUE, 409), (RED, 204), (ADMIN, 204)] {
        site.post(who, &path, medium.clone()).await.expect(status);
    }
    site.advance(&node, &[Verb::Deploy, Verb::Done]);
    site.post(BLUE, &path, medium).await.expect(204);
}

#[tokio::test]
async fn switch_info_distinguishes_switches_with_a_placeholder_as_id() {
    let site = Site::new().await;
    let running = site.machine(1, "lessee", "blue").await;
    let other = site.machine(2, "owner", "red").await;
    site.advance(&running, &TO_AVAILABLE);
    let (zeros, any) = ("00:00:00:00:00:00", "00:53:00:00:00:01");
    let connect = async |node: &Machine, id: &str, name: Option<&str>| {
        let mut link = json!({"switch_id": id, "port_id": "Ethernet1"});
        if let Some(name) = name {
            link["switch_info"] = name.into();
        }
        site.set(ADMIN, &node.port, "local_link_connection", link)
            .await
            .expect(200);
    };
    site.advance(&running, &[Verb::Deploy, Verb::Done]);
    site.set(ADMIN, &running.path, "maintenance", json!(true))
        .await
        .expect(200);
    for (id, name, is_same) in [
        (zeros, Some("leaf1"), true),
        (zeros, Some("leaf2"), false),
        (zeros, None, false),
        (any, Some("Leaf1"), true),
        (any, Some("leaf2"), false),
        (any, None, true),
    ] {
        connect(&running, id, Some("leaf1")).await;
        connect(&other, id, name).await;
        let (record, port) = (
            site.record(&other),
            site.objects(other.id, Kind::Port).remove(0),
        );
        let user = other_user(&site.0.cluster.state.read(), &record, &port);
        assert_eq!(user, is_same.then_some(running.id), "{id} {name:?}");
    }
}

#[tokio::test]
async fn the_share_of_a_project_limits_its_members_and_nobody_else() {
    const FULL: &str = "admin,manager,member,reader@full";
    let site = Site::new().await;
    let node = site.machine(1, "owner", "full").await;
    site.advance(&node, &[Verb::Manage, Verb::Done]);
    let allocation = json!({"resource_class": "none"});
    site.post(FULL, "allocations", allocation.clone())
        .await
        .expect(507);
    site.post(RED, "allocations", allocation).await.expect(201);
    site.post(FULL, "nodes", json!({"driver": "fake-hardware"}))
        .await
        .expect(507);
    site.provision(FULL, &node, json!({"target": "inspect"}))
        .await
        .expect(507);
    for (who, status) in [(FULL, 507), (NOVA, 200), (ADMIN, 200)] {
        site.set(who, &node.path, "instance_info/a", json!(who))
            .await
            .expect(status);
    }
    site.provision(FULL, &node, json!({"target": "provide"}))
        .await
        .expect(202);
}
