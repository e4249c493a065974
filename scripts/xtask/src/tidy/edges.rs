//! Checks that crates depend on each other only as the layering allows, and that certain
//! third-party libraries (`CONFINED`) are used only by certain crates.
//!
//! ARCHITECTURE.md shows the layers. Crates of the same layer call each other only through the
//! traits in `model::port`. A simulator crate is one layer above the crate of the matching client,
//! although the tests of that client use the simulator.

use super::Finding;
use super::tree::Tree;

/// Each crate, with the workspace crates that it may depend on.
const EDGES: &[(&str, &[&str])] = &[
    ("baton-model", &[]),
    ("baton-engine", &["baton-model"]),
    ("baton-config", &["baton-model"]),
    ("baton-http", &[]),
    ("baton-admin-types", &[]),
    ("baton-inventory", &["baton-model"]),
    (
        "baton-fleet",
        &["baton-model", "baton-inventory", "baton-admin-types"],
    ),
    (
        "baton-bmc",
        &["baton-model", "baton-config", "baton-http", "baton-bmc-sim"],
    ),
    (
        "baton-bmc-sim",
        &[
            "baton-model",
            "baton-config",
            "baton-http",
            "baton-inventory",
            "baton-bmc",
        ],
    ),
    (
        "baton-openstack",
        &[
            "baton-model",
            "baton-config",
            "baton-http",
            "baton-openstack-sim",
        ],
    ),
    ("baton-openstack-sim", &["baton-model", "baton-config"]),
    (
        "baton-provision",
        &["baton-model", "baton-config", "baton-http"],
    ),
    ("baton-cluster", &["baton-model", "baton-config"]),
    (
        "baton-actors",
        &[
            "baton-model",
            "baton-engine",
            "baton-config",
            "baton-terminal",
        ],
    ),
    (
        "baton-api",
        &[
            "baton-model",
            "baton-config",
            "baton-http",
            "baton-inventory",
            "baton-admin-types",
            "baton-fleet",
            "baton-cli",
        ],
    ),
    (
        "baton-cli",
        &[
            "baton-model",
            "baton-config",
            "baton-terminal",
            "baton-http",
            "baton-inventory",
            "baton-admin-types",
        ],
    ),
    ("baton-terminal", &["baton-model"]),
    (
        "baton-setup",
        &[
            "baton-model",
            "baton-config",
            "baton-terminal",
            "baton-cluster",
            "baton-provision",
        ],
    ),
    (
        "baton-dev",
        &[
            "baton-model",
            "baton-http",
            "baton-terminal",
            "baton-bmc-sim",
            "baton-openstack-sim",
        ],
    ),
    ("baton-load", &[]),
    ("baton-xtask", &["baton-model", "baton-config"]),
    (
        "baton-flows",
        &[
            "baton-model",
            "baton-engine",
            "baton-fleet",
            "baton-admin-types",
        ],
    ),
    ("baton", EVERY_LAYER),
    ("baton-chaos-tests", EVERY_LAYER),
    ("baton-fuzz", EVERY_LAYER),
];

const EVERY_LAYER: &[&str] = &[
    "baton-engine",
    "baton-model",
    "baton-config",
    "baton-http",
    "baton-inventory",
    "baton-admin-types",
    "baton-bmc",
    "baton-bmc-sim",
    "baton-openstack",
    "baton-openstack-sim",
    "baton-provision",
    "baton-cluster",
    "baton-actors",
    "baton-api",
    "baton-cli",
    "baton-terminal",
    "baton-setup",
    "baton-dev",
    "baton-flows",
    "baton",
];

/// The confined libraries: third-party libraries that only certain crates may depend on, each with
/// those crates. Any crate may use such a library as a dev-dependency.
const CONFINED: &[(&str, &[&str])] = &[
    ("openraft", &["baton-cluster", "baton-chaos-tests"]),
    ("openraft-rt", &["baton-cluster", "baton-chaos-tests"]),
    ("sled", &["baton-cluster"]),
    ("bincode", &["baton-cluster"]),
    ("actix", &["baton-actors"]),
    ("actix-rt", &["baton-actors", "baton"]),
    ("hyper-rustls", &["baton-http"]),
    ("calamine", &["baton-inventory"]),
    ("csv", &["baton-inventory"]),
    ("schemars", &["baton-admin-types", "baton-api"]),
    ("amqprs", &["baton-openstack"]),
    ("openssl", &["baton-bmc"]),
    ("russh", &["baton-bmc", "baton-bmc-sim"]),
    ("axum", &["baton-api", "baton-bmc-sim"]),
    ("flate2", &["baton-provision", "baton-bmc", "baton-bmc-sim"]),
];

/// Libraries that the crate `model` must not depend on, because `model` is pure logic without I/O.
const NEVER_IN_MODEL: &[&str] = &[
    "tokio",
    "tokio-util",
    "futures-util",
    "actix",
    "tracing",
    "hyper",
    "rustls",
    "rand",
];

/// This crate has no code, and so is in no layer. It only selects the features of libraries.
const FEATURES: &str = "baton-features";

/// The crates in this folder may use only each other, whatever `EDGES` says.
const CORE: &str = "crates/core/";

fn is_in_core(tree: &Tree, package: &str) -> bool {
    let folder = package.trim_start_matches("baton-");
    tree.get(&format!("{CORE}{folder}/Cargo.toml")).is_some()
}

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let manifests = tree
        .files()
        .filter(|(path, _)| *path == "Cargo.toml" || path.ends_with("/Cargo.toml"));
    manifests
        .flat_map(|(path, text)| check_manifest(tree, path, text))
        .collect()
}

fn check_manifest(tree: &Tree, path: &str, text: &str) -> Vec<Finding> {
    let manifest: toml::Table = match toml::from_str(text) {
        Ok(manifest) => manifest,
        Err(error) => return vec![Finding::file(path, format!("cannot be read: {error}"))],
    };
    let package = manifest
        .get("package")
        .and_then(|package| package.get("name"));
    let package = package.and_then(toml::Value::as_str);
    let Some(package) = package.filter(|name| *name != FEATURES) else {
        return Vec::new();
    };
    let Some((_, allowed)) = EDGES.iter().find(|(name, _)| *name == package) else {
        return vec![Finding::file(
            path,
            format!("`{package}` is unknown: give it a row in tidy/edges.rs"),
        )];
    };
    let mut findings = Vec::new();
    for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
        let table = manifest.get(kind).and_then(toml::Value::as_table);
        for (name, requirement) in table.into_iter().flatten() {
            if name == FEATURES {
                continue;
            }
            let line = 1 + text
                .lines()
                .take_while(|line| !line.starts_with(name.as_str()))
                .count();
            // Any crate is allowed to have `baton-engine` as a dev-dependency.
            let is_for_tests = kind == "dev-dependencies" && name == "baton-engine";
            if name.starts_with("baton")
                && name != package
                && !allowed.contains(&name.as_str())
                && !is_for_tests
            {
                let may = if allowed.is_empty() {
                    "none of ours".to_owned()
                } else {
                    allowed.join(", ")
                };
                findings.push(Finding::line(
                    path,
                    line,
                    format!("`{package}` must not use `{name}`; it may use {may}"),
                ));
            }
            if path.starts_with(CORE) && name.starts_with("baton") && !is_in_core(tree, name) {
                let text = format!("`{package}` must not use `{name}`, which is outside {CORE}");
                findings.push(Finding::line(path, line, text));
            }
            let confined = CONFINED.iter().find(|(library, _)| library == name);
            let confined = confined
                .filter(|(_, homes)| kind != "dev-dependencies" && !homes.contains(&package));
            if let Some((_, homes)) = confined {
                findings.push(Finding::line(
                    path,
                    line,
                    format!("`{name}` is confined to {}", homes.join(", ")),
                ));
            }
            if matches!(package, "baton-model" | "baton-engine")
                && NEVER_IN_MODEL.contains(&name.as_str())
            {
                findings.push(Finding::line(
                    path,
                    line,
                    format!("`{package}` is pure and must not use `{name}`"),
                ));
            }
            let inherited = requirement.get("workspace").and_then(toml::Value::as_bool);
            if inherited != Some(true) {
                findings.push(Finding::line(
                    path,
                    line,
                    format!("`{name}`: versions stand in [workspace.dependencies] only"),
                ));
            }
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(text: &str) -> Vec<String> {
        let tree = Tree::of(&[("bmc/Cargo.toml", text)]);
        check(&tree).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn an_edge_between_siblings_a_confined_library_and_a_version_are_found() {
        let manifest = "[package]\nname = \"baton-bmc\"\n\n[dependencies]\nbaton-model.workspace = true\nbaton-api.workspace = true\nsled.workspace = true\nbytes = \"1\"\n";
        assert_eq!(
            texts(manifest),
            [
                "bmc/Cargo.toml:6: `baton-bmc` must not use `baton-api`; it may use baton-model, baton-config, baton-http, baton-bmc-sim",
                "bmc/Cargo.toml:8: `bytes`: versions stand in [workspace.dependencies] only",
                "bmc/Cargo.toml:7: `sled` is confined to baton-cluster",
            ]
        );
    }

    #[test]
    fn the_core_uses_no_other_group() {
        let fleet = "package.name = 'baton-fleet'\ndependencies.baton-inventory.workspace = true";
        for (group, findings) in [("core", 0), ("util", 1)] {
            let used = format!("crates/{group}/inventory/Cargo.toml");
            let tree = Tree::of(&[("crates/core/fleet/Cargo.toml", fleet), (&used, "")]);
            assert_eq!(check(&tree).len(), findings, "{group}");
        }
    }

    #[test]
    fn a_crate_without_a_row_is_found() {
        assert_eq!(
            texts("[package]\nname = \"baton-extra\"\n"),
            ["bmc/Cargo.toml: `baton-extra` is unknown: give it a row in tidy/edges.rs"]
        );
    }
}
