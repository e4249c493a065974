//! A property test of tenant isolation. Two Keystone projects, `red` and `blue`, send random
//! requests. In between, the operator sends ordinary requests.
//!
//! Each reference to a resource has the form `OWNER-KIND-WRITER`: `blue-image-red` is an image that
//! `blue` owns, in a reference that `red` wrote. So the test can tell from the values alone who
//! wrote each reference, and need not trust baton's own record of the authors.

use super::{ADMIN, BLUE, Machine, RED, Site, bmc, cable, mac, request_as, target, vlan};
use axum::http::Method;
use baton_model::authority::authors::{self, NETWORK_KEYS};
use baton_model::endpoint::MachineKey;
use baton_model::hardware::bmc_target;
use baton_model::ids::NodeId;
use baton_model::machine::Tenant;
use baton_model::node::record::NodeRecord;
use baton_model::object::vif::{ports_and_groups, vif_of};
use baton_model::object::volume::targets;
use baton_model::object::{Kind, Object};
use baton_model::state::ClusterState;
use proptest::prelude::*;
use proptest::test_runner::TestCaseError;
use serde_json::{Value, json};

const PROJECTS: [(&str, &str); 2] = [("red", RED), ("blue", BLUE)];

/// For each machine, by index: the node field that the operator initially sets, and the project
/// that it is set to.
const MACHINES: [(&str, &str); 4] = [
    ("owner", "red"),
    ("owner", "blue"),
    ("lessee", "red"),
    ("lessee", "blue"),
];

/// The kinds of request in [`send`].
const KINDS: u8 = 22;

#[derive(Clone, Copy, Debug)]
struct Request {
    /// Index in `PROJECTS` of the project that sends the request.
    caller: usize,
    kind: u8,
    /// Index of the machine that the request changes.
    machine: usize,
    /// Index of the machine whose switch port, VLAN or BMC address the request refers to.
    named: u8,
    /// Index in `PROJECTS` of the project whose resource the request refers to.
    project: usize,
}

fn request() -> impl Strategy<Value = Request> {
    // Two thirds of the requests go to a machine that the caller initially owns or leases. Requests
    // for other machines are refused early, so they test less.
    let all = (0..2_usize, 0..KINDS, 0..6_usize, 0..4_u8, 0..2_usize);
    all.prop_map(|(caller, kind, choice, named, project)| Request {
        caller,
        kind,
        machine: [0, 0, 0, 2, 1, 3][choice] ^ caller,
        named,
        project,
    })
}

async fn send(site: &Site, machines: &[Machine], request: Request) {
    let Request { named, .. } = request;
    let (caller, who) = PROJECTS[request.caller];
    let (project, machine) = (PROJECTS[request.project].0, &machines[request.machine]);
    let (id, other) = (machine.id, machines[usize::from(named)].id);
    let reference = |what: &str| format!("{project}-{what}-{caller}");
    let network = format!("driver_info/{}", NETWORK_KEYS[usize::from(named)]);
    let access = json!(format!("access/native_vlan={}", vlan(named)["native_vlan"]));
    let node = async |path: &str, value| site.set(who, &machine.path, path, value).await;
    let port = async |path: &str, value| site.set(who, &machine.port, path, value).await;
    let post = async |path: &str, body| site.post(who, path, body).await;
    let verb = json!({"target": (["manage", "provide", "active", "deleted"][usize::from(named)])});
    let response = match request.kind {
        0 | 1 => node("lessee", json!(project)).await,
        2 => node("instance_info/image_source", json!(reference("image"))).await,
        3 => node(&network, json!(reference("network"))).await,
        4 => node(&network, access).await,
        5 => node("driver_info/idle_network", access).await,
        6 => node("driver_info/ipmi_address", json!(bmc(named))).await,
        7 => node("parent_node", json!(other)).await,
        8 => node("maintenance", json!(named % 2 == 0)).await,
        9 => port("local_link_connection", cable(named)).await,
        10 => port("extra/switchport", vlan(named)).await,
        11 => port("node_uuid", json!(other)).await,
        12 => {
            post(
                &format!("{}/vifs", machine.path),
                json!({"id": reference("vif")}),
            )
            .await
        }
        13 => post("volume/targets", target(id, &reference("volume"), named)).await,
        14 => {
            let body =
                json!({"node_uuid": id, "address": mac(9), "local_link_connection": cable(named)});
            post("ports", body).await
        }
        15 => {
            post(
                "portgroups",
                json!({"node_uuid": id, "address": mac(named)}),
            )
            .await
        }
        16 => {
            let body = json!({
                "driver": "ipmi", "lessee": project, "driver_info": {"ipmi_address": bmc(named + 2)},
                "instance_info": {"image_source": reference("image")},
            });
            post("nodes", body).await
        }
        17 => post("allocations", json!({"node": id})).await,
        18 => site.provision(who, machine, verb).await,
        19 => site.provision(ADMIN, machine, verb).await,
        20 => {
            site.set(ADMIN, &machine.path, "lessee", json!(project))
                .await
        }
        _ => {
            let mut info = site.record(machine).instance_info.summary_map();
            info.insert("root_gb".to_owned(), named.into());
            site.set(ADMIN, &machine.path, "instance_info", info.into())
                .await
        }
    };
    assert!(response.status.as_u16() < 500, "{request:?}: {response:?}");
}

fn has(node: &NodeRecord, project: &str) -> bool {
    [node.owner.as_deref(), node.lessee.as_deref()].contains(&Some(project))
}

fn objects(state: &ClusterState, node: NodeId) -> Vec<&Object> {
    let all = Kind::ALL.into_iter();
    all.flat_map(|kind| state.objects().of_node(node, kind, None))
        .map(|object| &**object)
        .collect()
}

/// Checks that baton would use a resource (an image, network, volume or VIF) for a machine only if
/// the project that owns the resource wrote the reference to it.
fn check_references(state: &ClusterState, node: &NodeRecord) -> Result<(), TestCaseError> {
    let (driver, instance) = (node.driver_info.to_map(), node.instance_info.summary_map());
    let text = |value: Option<&Value>| value.and_then(Value::as_str).map(str::to_owned);
    let mut all = vec![(text(instance.get("image_source")), authors::of_image(node))];
    all.extend(NETWORK_KEYS.map(|key| (text(driver.get(key)), authors::of_driver_info(node, key))));
    let volumes = targets(state, node).into_iter();
    all.extend(volumes.map(|target| (Some(target.volume.into()), target.tenant)));
    // baton does not check a VIF's project again when it binds the VIF, so every recorded VIF
    // counts as used.
    all.extend(ports_and_groups(state, node.id).map(|port| (vif_of(port), Tenant::default())));
    for (reference, tenant) in all {
        let Some(reference) = reference else { continue };
        prop_assert!(
            !reference.contains("vlan"),
            "a project has chosen {reference}"
        );
        let parts = Vec::from_iter(reference.split('-'));
        let (project, author) = (parts[0], parts[2]);
        if tenant.may_use(Some(project)) {
            prop_assert_eq!(project, author, "{} is used", reference);
            prop_assert!(
                has(node, project),
                "{reference} is left for another project"
            );
        }
    }
    prop_assert!(!driver.contains_key("idle_network"));
    Ok(())
}

/// Checks that switch ports and VLANs are as the operator set them. Also checks that a port keeps
/// its VLAN only while the machine's initial project still owns or leases the machine.
fn check_ports(state: &ClusterState, machines: &[Machine]) -> Result<(), TestCaseError> {
    for port in state.objects().after(Kind::Port, None) {
        let body = Value::Object(port.fields());
        let own = (0..4_u8).find(|number| body["address"] == mac(*number));
        prop_assert_eq!(
            &body["local_link_connection"],
            &own.map_or(json!({}), cable)
        );
        let Some(number) = own else { continue };
        let id = machines[usize::from(number)].id;
        prop_assert_eq!(port.node, Some(id));
        let vlans = &body["extra"]["switchport"];
        if !vlans.is_null() {
            prop_assert_eq!(vlans, &vlan(number));
            let first = MACHINES[usize::from(number)].1;
            prop_assert!(
                has(state.node(id).expect("exists"), first),
                "{vlans} is left"
            );
        }
    }
    Ok(())
}

/// Checks that a request has not changed any node that the caller neither owns nor leases, and that
/// no other node has claimed the BMC of such a node.
fn check_undisturbed(
    before: &ClusterState,
    after: &ClusterState,
    caller: &str,
) -> Result<(), TestCaseError> {
    for node in before.nodes().filter(|node| !has(node, caller)) {
        prop_assert_eq!(Some(node), after.node(node.id));
        prop_assert_eq!(objects(before, node.id), objects(after, node.id));
        prop_assert_eq!(after.children_of(node.id).count(), 0);
        let target = bmc_target(node).expect("an address");
        let key = MachineKey::of(node.id, &target).expect("a BMC");
        let rival = |state: &ClusterState| state.rival(key, node.id).map(|other| other.id);
        prop_assert!(
            rival(before).is_some() || rival(after).is_none(),
            "its BMC is taken"
        );
    }
    Ok(())
}

async fn run(requests: Vec<Request>) -> Result<(), TestCaseError> {
    let site = Site::new().await;
    let mut machines = Vec::new();
    for (number, (field, project)) in (0..).zip(MACHINES) {
        machines.push(site.machine(number, field, project).await);
    }
    let snapshot = || site.0.cluster.state.read().clone();
    for request in requests {
        let before = snapshot();
        // Skips the requests that set the lessee (kinds 0, 1 and 20) if the machine has an
        // instance, because the new lessee would get that instance.
        let node = site.record(&machines[request.machine]);
        let is_in_use = node.instance_uuid.is_some() || node.provision_state.is_deployed();
        if is_in_use && matches!(request.kind, 0 | 1 | 20) {
            continue;
        }
        send(&site, &machines, request).await;
        let after = snapshot();
        if request.kind < 19 {
            check_undisturbed(&before, &after, PROJECTS[request.caller].0)?;
        }
        check_ports(&after, &machines)?;
        after
            .nodes()
            .try_for_each(|node| check_references(&after, node))?;
    }
    let state = snapshot();
    for (project, who) in PROJECTS {
        for list in [
            "nodes/detail",
            "ports/detail",
            "portgroups/detail",
            "volume/targets",
        ] {
            let path = format!("/v1/{list}");
            let response = request_as(&site.0, who, Method::GET, &path, Value::Null).await;
            let shown = response.expect(200).json().to_string();
            for node in state.nodes().filter(|node| !has(node, project)) {
                prop_assert!(!shown.contains(&node.id.to_string()), "{project}: {list}");
            }
        }
    }
    Ok(())
}

proptest! {
    // 96 cases of 40 requests on average make about 4,000 requests, which take a few seconds.
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn no_project_gets_or_disturbs_what_belongs_to_the_other(
        requests in prop::collection::vec(request(), 1..80),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.expect("a runtime").block_on(run(requests))?;
    }
}
