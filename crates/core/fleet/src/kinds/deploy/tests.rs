//! The real programs judge the plan: ironic-python-agent chooses the disk, cloud-init reads the
//! config drive, and netplan reads cloud-init's file. `tests/judge.py` runs their code.

mod disks;
mod networks;
mod user_data;

use super::plan::Plan;
use super::raid::Arrays;
use baton_model::hardware::Provided;
use baton_model::ids::{NodeId, WallMs};
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use baton_model::rollout::Deployment;
use baton_model::state::{ClusterState, Stored};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use std::process::Command;
use std::sync::Arc;
use uuid::Uuid;

const NODE: NodeId = NodeId(Uuid::from_u128(1));

/// Returns the inputs of a test. One process of Python judges them all, because it starts slowly.
fn cases<T: std::fmt::Debug>(strategy: impl Strategy<Value = T>) -> Vec<T> {
    let mut runner = TestRunner::default();
    let count = runner.config().cases * 4;
    (0..count)
        .map(|_| strategy.new_tree(&mut runner).unwrap().current())
        .collect()
}

/// Returns what a function of `judge.py` makes of each input.
fn judge(function: &str, inputs: impl Iterator<Item = Value>) -> Vec<Value> {
    let (crate_dir, folder) = (env!("CARGO_MANIFEST_DIR"), tempfile::tempdir().unwrap());
    let (venv, inputs) = (
        format!("{crate_dir}/../../../.venv"),
        Vec::from_iter(inputs),
    );
    std::fs::write(folder.path().join("inputs.json"), json!(inputs).to_string()).unwrap();
    let output = Command::new(format!("{venv}/bin/python"))
        .args([&format!("{crate_dir}/tests/judge.py"), function])
        .env(
            "PYTHONPATH",
            format!("{venv}/cloud-init/usr/lib/python3/dist-packages"),
        )
        .current_dir(&folder)
        .output()
        .expect("run scripts/setup");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let results: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(results.len(), inputs.len());
    results
}

fn to_json(value: &Value) -> Json {
    value.as_object().map_or(Json::EMPTY, Json::from_map)
}

fn node() -> NodeRecord {
    NodeRecord::new(NODE, "ipmi".into(), WallMs(0))
}

fn object(kind: Kind, id: Uuid, body: &Value) -> Stored {
    Stored::Object(Arc::new(Object {
        node: Some(NODE),
        serial: id.as_u64_pair().1,
        body: to_json(body).into(),
        ..Object::new(kind, id, WallMs(0))
    }))
}

fn plan(node: &NodeRecord, objects: Vec<Stored>, wanted: &Deployment) -> (ClusterState, Plan) {
    let stored = [Stored::Node(Arc::new(node.clone()))];
    let state = ClusterState::restore(stored.into_iter().chain(objects));
    let plan = Plan::new(&state, node, wanted, Arrays::Kept);
    (state, plan)
}

#[test]
fn no_deployment_cleans_or_chooses_a_disk_where_data_was_to_be_kept() {
    use super::{Deploy, State, Verb, instance_info};
    let kind = |keeps_data, overwrite| Deployment {
        keeps_data,
        overwrite,
        ..Deployment::default()
    };
    let (plain, erasing, keeping) = (kind(false, false), kind(false, true), kind(true, true));
    for (state, wanted, expected) in [
        (State::DeployFailed, &plain, None),
        (State::DeployFailed, &erasing, Some(Some(Verb::Delete))),
        (State::DeployFailed, &keeping, Some(None)),
        (State::Manageable, &keeping, None),
        (State::CleanFailed, &keeping, None),
    ] {
        let mut node = node();
        node.provision_state = state;
        node.instance_info = Json::from_map(&instance_info(&keeping)).into();
        let deploy = Deploy::new(Arc::new(wanted.clone()), Provided::default(), false);
        assert_eq!(
            deploy.choose(&node, true, None).ok().map(|(verb, _)| verb),
            expected,
            "{state}"
        );
    }
}

#[test]
fn a_machine_whose_inspection_shows_the_card_of_a_conductor_is_left_out() {
    let mac = "00:00:5e:00:53:01";
    let port = Object {
        node: Some(NODE),
        body: to_json(&json!({"address": mac})).into(),
        ..Object::new(Kind::Port, Uuid::from_u128(99), WallMs(0))
    };
    let stored = [Stored::Node(node().into()), Stored::Object(port.into())];
    let state = ClusterState::restore(stored);
    for (card, is_left_out) in [(mac, true), ("00:00:5e:00:53:02", false)] {
        let wanted = Deployment {
            spared_hosts: vec![(card.into(), "c1".into())],
            ..Deployment::default()
        };
        let checked = super::site::check_host(&state, &node(), &wanted);
        assert_eq!(checked.is_err(), is_left_out);
    }
}
