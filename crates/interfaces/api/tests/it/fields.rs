//! Filters and columns for any field of a node, and the traits in `baton edit`.

use crate::admin::admin_with_policy;
use crate::bulk::{baton, fleet};
use crate::policies::{policy_of, request_as, world_with_policy_and_options};
use crate::world::World;
use axum::body::Bytes;
use axum::http::{Method, Request};
use baton_api::handle_admin_request;
use baton_model::command::NodeChange;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::object::Kind;
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};

fn store(world: &World, node: NodeId, kind: Kind, body: &Value) {
    let body = Json::parse(&body.to_string()).expect("an object");
    world
        .cluster
        .act(node, vec![NodeChange::Findings { kind, body }]);
}

/// Runs a command that must succeed.
async fn succeeds(world: &World, line: &str) -> String {
    let printed = baton(world, line).await;
    assert!(!printed.contains("error:"), "{line}: {printed}");
    printed
}

async fn selected(world: &World, select: &str) -> String {
    let printed = succeeds(world, &format!("nodes {select}")).await;
    let rows = printed.lines().skip_while(|line| !line.starts_with("NAME"));
    Vec::from_iter(rows.skip(1).filter_map(|row| row.split(' ').next())).join(" ")
}

/// The agent has inspected `n1`, and their BMCs `n2` and `n3`. Only `n3` lists no PCI devices.
async fn labelled_fleet() -> World {
    let (world, nodes) = fleet().await;
    let device = |vendor, product, class| json!({"vendor_id": vendor, "product_id": product, "class": class});
    let by_agent = json!({
        "inventory": {"disks": [{"size": 480}, {"size": 960}], "cpu": {"count": 64}},
        "plugin_data": {"pci_devices": [
            device("10de", "2330", "030200"), device("1002", "74a1", "120000"),
            device("10de", "22a3", "068000"), device("1a03", "2000", "030000"),
        ]},
    });
    let by_bmc = json!({"inventory": {
        "disks": [{"size": 960}],
        "pci_devices": [device("0x10DE", "0x2330", "DisplayController")],
    }});
    store(&world, nodes[0], Kind::Inventory, &by_agent);
    store(&world, nodes[1], Kind::Inventory, &by_bmc);
    store(
        &world,
        nodes[2],
        Kind::Inventory,
        &json!({"inventory": {"disks": []}}),
    );
    for (node, version) in nodes.iter().zip(["7.10", "7.9"]) {
        let firmware = json!({"bmc": {"initial_version": "1", "current_version": version}});
        store(&world, *node, Kind::Firmware, &firmware);
    }
    let bios = json!({"BootMode": {"value": "Uefi"}, "SysPassword": {"value": "s3cret"}});
    store(&world, nodes[0], Kind::Bios, &bios);
    for line in [
        "edit n1 --set extra/team=DB --set extra/api_token=s3cret --set extra/url=http://u:s3cret@h/a",
        "edit n1 --set driver_info/ipmi_password=s3cret --set properties/cpus=16",
        "edit n2 --set extra/team=web --set extra/{{a}}:=[\"{{b}}\"]",
        "edit n1,n2 --set traits/CUSTOM_GPU=yes --yes",
    ] {
        succeeds(&world, line).await;
    }
    let reason = json!({"reason": "New fan"});
    world
        .put("/v1/nodes/n3/maintenance", reason)
        .await
        .expect(202);
    world
}

#[tokio::test]
async fn a_filter_reaches_any_field() {
    let world = labelled_fleet().await;
    for (select, wanted) in [
        ("extra/team=db", "n1"),
        ("extra/team=*", "n1 n2"),
        ("n[1-3] extra/team!=db", "n2 n3"),
        ("n[1-3] extra/team=none,web", "n2 n3"),
        ("traits=CUSTOM_GPU extra/team=w*", "n2"),
        ("n[1-3] traits/CUSTOM_GPU=no", "n3"),
        ("maintenance_reason=new-fan", "n3"),
        ("n1 retired=no protected=false", "n1"),
        ("properties/cpus>9", "n1"),
        ("firmware/bmc!=7.10", "n2"),
        ("bios/BootMode=uefi", "n1"),
        ("inventory/disks/size<500", "n1"),
        ("inventory/disks/0/size=960", "n2"),
        ("inventory/cpu/count=64", "n1"),
        ("inventory/gpus=10de:2330", "n1 n2"),
        ("inventory/gpus/count=2", "n1"),
        // What was never read from a machine matches no filter.
        ("inventory/disks/count!=2", "n2 n3"),
        ("inventory/cpu/count=none", "n2 n3"),
        ("inventory/gpus/count<2", "n2"),
        ("inventory/gpus=none", ""),
    ] {
        assert_eq!(selected(&world, select).await, wanted, "{select}");
    }
}

#[tokio::test]
async fn a_filter_follows_a_new_inspection() {
    let (world, nodes) = fleet().await;
    for (count, wanted) in [(8, "n1"), (4, ""), (8, "n1")] {
        let inventory = json!({"inventory": {"cpu": {"count": count}}});
        store(&world, nodes[0], Kind::Inventory, &inventory);
        assert_eq!(selected(&world, "inventory/cpu/count=8").await, wanted);
    }
}

#[tokio::test]
async fn a_mistyped_filter_changes_no_machine() {
    let world = labelled_fleet().await;
    for (select, cause) in [
        ("extra/taem!=db", "no node has the field `extra/taem`"),
        ("extra/taem=none", "no node has the field"),
        ("n1 inventory/disks/sise!=1", "no node has the field"),
        ("firmware/bcm!=7.10", "no node has the field"),
        ("traits/CUSTOM_GUP=no", "no node has the field"),
        ("traits!=CUSTOM_GUP", "excludes nothing"),
        ("extra/team!=db,wbe", "excludes nothing"),
        ("extar/team!=db", "unknown filter"),
        ("extra/team!=", "needs a value"),
        ("properties/cpus<=9", "need a number"),
        ("firmware/bmc<7.9", "have no order"),
    ] {
        for command in ["maintenance on", "power off --emergency", "release"] {
            let printed = baton(&world, &format!("{command} {select} --yes")).await;
            assert!(
                printed.contains("error:") && printed.contains(cause),
                "{select}: {printed}"
            );
        }
    }
    assert_eq!(selected(&world, "maintenance=yes").await, "n3");
    let listed = succeeds(&world, "nodes extra/taem!=db").await;
    assert!(
        listed.starts_with("warning: no node has the field"),
        "{listed}"
    );
    for select in [
        "extra/team!=db",
        "traits!=CUSTOM_NEW*",
        "firmware/bmc!=8.0",
        "retired!=yes",
        "description=none",
        "n4 extra/team=none",
    ] {
        succeeds(&world, &format!("maintenance on {select} --dry-run")).await;
    }
}

#[tokio::test]
async fn a_column_shows_any_field() {
    let world = labelled_fleet().await;
    let columns = "name,extra/team,traits,firmware/bmc,inventory/gpus,inventory/disks/count";
    let printed = succeeds(&world, &format!("nodes n4 n1 --json --columns {columns}")).await;
    let wanted = json!([
        {"name": "n1", "extra/team": "DB", "traits": ["CUSTOM_GPU"], "firmware/bmc": "7.10",
         "inventory/gpus": ["10de:2330", "1002:74a1"], "inventory/disks/count": 2},
        {"name": "n4", "extra/team": null, "traits": [], "firmware/bmc": null,
         "inventory/gpus": null, "inventory/disks/count": null},
    ]);
    assert_eq!(printed.parse::<Value>().expect("JSON"), wanted);
    for (options, text) in [
        ("n3 --columns uuid,maintenance_reason", "New fan"),
        (
            "n1 --columns name,inventory/cpu/count --format csv",
            "n1,64",
        ),
        ("n1 --columns extra/taem", "warning: no selected node has"),
        ("n1 --columns colour", "error:"),
        // Ansible must evaluate neither the key nor the item.
        (
            "n2 --columns extra --format ansible",
            r#"!unsafe "{{a}}": [!unsafe "{{b}}"]"#,
        ),
        (
            "n2 --columns extra/team --format ansible",
            "baton_extra_team: ",
        ),
    ] {
        let printed = baton(&world, &format!("nodes {options}")).await;
        assert!(printed.contains(text), "{options}: {printed}");
    }
}

#[tokio::test]
async fn neither_a_column_nor_a_filter_gives_a_secret_away() {
    let world = labelled_fleet().await;
    for path in [
        "driver_info",
        "driver_info/ipmi_password",
        "extra/api_token",
        "extra/url",
        "bios",
        "bios/SysPassword",
    ] {
        let printed = succeeds(&world, &format!("nodes n1 --columns {path}")).await;
        assert!(
            printed.contains("******") && !printed.contains("s3cret"),
            "{printed}"
        );
        assert_eq!(
            selected(&world, &format!("{path}=*s3c*")).await,
            "",
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_caller_gets_only_the_fields_that_the_policy_allows() {
    let rules = json!({
        "baremetal:node:inventory:get": "role:admin",
        "baremetal:node:get:filter_threshold": "role:admin",
        "baremetal:node:get:driver_internal_info": "role:admin",
    });
    let world = world_with_policy_and_options(&rules.to_string(), |_| {}).await;
    let node = json!({"driver": "fake-hardware", "extra": {"team": "db"}});
    let all_roles = "admin,member,reader";
    let created = request_as(&world, all_roles, Method::POST, "/v1/nodes", node).await;
    created.expect(201);
    let endpoint = admin_with_policy(&world, policy_of(&rules.to_string()));
    let reader = Some("reader");
    let operator = Some(all_roles);
    for (token, path, status, text) in [
        (None, "/admin/v1/fleet?select=power=unknown", 200, ""),
        (
            None,
            "/admin/v1/fleet?select=extra/team=db",
            403,
            "needs a login",
        ),
        (
            None,
            "/admin/v1/fleet?fields=extra/team",
            403,
            "needs a login",
        ),
        (
            None,
            "/admin/v1/bulk/sync?select=extra/team=db",
            403,
            "needs a login",
        ),
        (
            None,
            "/admin/v1/baselines?select=extra/team=db",
            403,
            "needs a login",
        ),
        (
            None,
            "/metrics/machines?select=extra/team=db",
            403,
            "needs a login",
        ),
        (
            reader,
            "/admin/v1/fleet?select=extra/team=db",
            200,
            r#""matching":1"#,
        ),
        (
            reader,
            "/admin/v1/fleet?fields=inventory/cpu",
            403,
            "inventory:get",
        ),
        (
            reader,
            "/admin/v1/fleet?select=driver_internal_info!=x*",
            200,
            r#""matching":0"#,
        ),
        (
            operator,
            "/admin/v1/fleet?select=driver_internal_info!=x*",
            200,
            r#""matching":1"#,
        ),
        (operator, "/admin/v1/fleet?fields=inventory/cpu", 200, ""),
    ] {
        let mut request = Request::get(path);
        if let Some(token) = token {
            request = request.header("x-auth-token", token);
        }
        let request = request.body(Full::new(Bytes::new())).expect("valid");
        let response = handle_admin_request(&endpoint, &world.api, false, request).await;
        let found = response.status();
        let body = response
            .into_body()
            .collect()
            .await
            .expect("complete")
            .to_bytes();
        let body = String::from_utf8_lossy(&body);
        assert!(
            found == status && body.contains(text),
            "{token:?} {path}: {found} {body}"
        );
    }
}

#[tokio::test]
async fn an_edit_adds_removes_and_replaces_traits() {
    let (world, _) = fleet().await;
    for (options, is_accepted, traits) in [
        ("--set traits=CUSTOM_B,CUSTOM_A", true, "CUSTOM_A CUSTOM_B"),
        (
            "--set traits/CUSTOM_C=yes --unset traits/CUSTOM_A",
            true,
            "CUSTOM_B CUSTOM_C",
        ),
        (
            "--set traits/CUSTOM_C:=true --unset traits/CUSTOM_A",
            true,
            "CUSTOM_B CUSTOM_C",
        ),
        ("--set traits/CUSTOM_B=no", true, "CUSTOM_C"),
        ("--set traits/CUSTOM_D=yes --dry-run", true, "CUSTOM_C"),
        ("--set traits/CUSTOM_D=maybe", false, "CUSTOM_C"),
        ("--set traits/lower=yes", false, "CUSTOM_C"),
        ("--set traits=", false, "CUSTOM_C"),
        (
            "--set traits/CUSTOM_D=yes --set extra/a=1",
            false,
            "CUSTOM_C",
        ),
        (r#"--set traits:=["CUSTOM_E"]"#, true, "CUSTOM_E"),
        ("--unset traits", true, ""),
    ] {
        let printed = baton(&world, &format!("edit n1 {options}")).await;
        assert_eq!(
            !printed.contains("error:"),
            is_accepted,
            "{options}: {printed}"
        );
        let stored = world.get("/v1/nodes/n1/traits").await.json();
        let wanted = Vec::from_iter(traits.split_whitespace());
        assert_eq!(stored["traits"], json!(wanted), "{options}");
    }
}
