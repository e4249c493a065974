//! Checks the generated descriptions of both APIs against their routers.

use crate::admin::{admin, get};
use crate::generated;
use crate::world::World;
use axum::http::Method;

#[test]
fn the_compatibility_page_is_what_the_route_table_prints() {
    generated::check(
        "docs/reference/compatibility.md",
        &baton_api::compatibility(),
    );
}

#[tokio::test]
async fn the_openapi_file_is_what_a_conductor_serves() {
    let document = get(&admin(&World::new()), "/admin/v1/openapi.json").await;
    generated::check(
        "docs/reference/admin-api.openapi.json",
        &format!("{document:#}\n"),
    );
}

#[tokio::test]
async fn every_row_is_routed_and_none_fails() {
    let world = World::new();
    let id = world.enroll("one").await;
    let mut rows = 0;
    for line in baton_api::compatibility().lines() {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, method, path, since, state, _] = cells.as_slice() else {
            continue;
        };
        let Ok(method) = Method::from_bytes(method.as_bytes()) else {
            continue;
        };
        if !path.starts_with('`') {
            continue;
        }
        rows += 1;
        let pattern = *path;
        let path = path
            .trim_matches('`')
            .replace("{node}", &id.to_string())
            .replace(['{', '}'], "");
        // Skips the request that would delete the node under test.
        if method == Method::DELETE && path == format!("/v1/nodes/{id}") {
            continue;
        }
        let version = ("x-openstack-ironic-api-version", "1.115");
        let response = world.raw(method.clone(), &path, &[version], "").await;
        let status = response.status.as_u16();
        assert!(status < 500, "{method} {path}: {status} {response:?}");
        assert!(status != 405, "{method} {path} is not routed");
        if *state == "full"
            && method == Method::GET
            && !path.contains("driver")
            && !path.contains("host")
        {
            // A path that names a single object gives 404, because this test creates no objects.
            let one = pattern.replace("{node}", "").contains('{') || path.ends_with("/allocation");
            // These paths need a query parameter or a previous inspection.
            let unnamed = ["/vendor_passthru", "/inventory", "/lookup"]
                .iter()
                .any(|end| path.ends_with(end));
            let fine = status == 200 || path.ends_with("/validate") || one || unnamed;
            assert!(fine, "{method} {path}: {status} {}", response.fault());
        }
        // Below its minimum version, the route is refused.
        let minor: u16 = since.trim_start_matches("1.").parse().expect("a minor");
        if minor > 1 {
            let below = format!("1.{}", minor - 1);
            let version = ("x-openstack-ironic-api-version", below.as_str());
            let response = world.raw(method.clone(), &path, &[version], "").await;
            assert!(
                matches!(response.status.as_u16(), 404..=406),
                "{method} {path} at {below}: {}",
                response.status
            );
        }
    }
    assert!(rows > 100, "only {rows} rows were read");
}
