//! The response that compares the BIOS settings of machines with a baseline (the wanted settings)
//! stays small, however many machines differ.

use crate::admin::{admin, get};
use crate::world::World;
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::object::Kind;
use serde_json::json;

#[tokio::test]
async fn many_differences_make_a_short_answer() {
    let nodes = 12;
    let world = World::new();
    let name = |number: usize| format!("ProcessorSetting{number:04}");
    let mut settings: Vec<_> = (0..20)
        .map(|at| json!({"name": name(at * 25), "value": "Off"}))
        .collect();
    settings.push(json!({"name": "AssetTag", "value": ""}));
    let step = json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}});
    let runbook = json!({"name": "CUSTOM_A", "steps": [step], "extra": {"baseline": true}});
    world.post("/v1/runbooks", runbook).await.expect(201);
    let mut table: serde_json::Map<_, _> = (0..500)
        .map(|at| (name(at), json!({"value": "On"})))
        .collect();
    for number in 0..nodes {
        let id = world.enroll(&format!("n{number}")).await;
        let traits = json!({"traits": ["CUSTOM_A"]});
        world
            .put(&format!("/v1/nodes/{id}/traits"), traits)
            .await
            .expect(204);
        table.insert("AssetTag".to_owned(), json!({"value": number.to_string()}));
        let (kind, body) = (Kind::Bios, Json::from_map(&table));
        world
            .cluster
            .act(id, vec![NodeChange::Findings { kind, body }]);
    }
    let api = admin(&world);
    let all = &get(&api, "/admin/v1/baselines").await["baselines"][0];
    assert_eq!(all["truncated"], true);
    assert_eq!(all["differences"][0]["nodes"]["count"], nodes);
    assert_eq!(all["differences"].as_array().map(Vec::len), Some(20 + 10));
    assert_eq!(all["differing"]["names"].as_array().map(Vec::len), Some(8));
    let one = get(&api, "/admin/v1/baselines?runbook=CUSTOM_A").await;
    let names = one["baselines"][0]["differing"]["names"].as_array();
    assert_eq!(names.map(Vec::len), Some(nodes));
}
