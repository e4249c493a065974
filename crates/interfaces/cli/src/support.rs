//! `baton support-bundle`: writes diagnostic data about a conductor, its cluster and the nodes with
//! problems to one file.

use super::{AdminClient, ClientError, doctor, parse};
use baton_admin_types as wire;
use baton_config::Config;
use baton_model::causes::with_causes;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

/// The admin paths to fetch. Their responses contain no passwords.
const REPORTS: &[&str] = &[
    "/admin/v1/cluster",
    "/admin/v1/members",
    "/admin/v1/summary",
    "/admin/v1/attention",
    "/admin/v1/locks",
    "/admin/v1/leases",
    "/admin/v1/drains",
    "/admin/v1/pins",
    "/admin/v1/staleness",
    "/admin/v1/bmcs",
    "/admin/v1/compute",
    "/admin/v1/compute/dead",
];

/// Maximum number of nodes whose details are included. Further nodes would add little, because
/// nodes with the same problem usually have the same cause.
const NODES_MAX: usize = 50;

/// Maximum number of nodes per problem whose details are included.
const NODES_EACH: usize = 3;

/// Fetches all reports and writes them to a new file. If a request fails, its error is written
/// instead of the report.
pub(super) async fn write(
    operator: &AdminClient,
    config: &Config,
    check_start: doctor::CheckStart,
    file: &Path,
) -> Result<String, ClientError> {
    let name = file.display();
    let cannot = || ClientError::because(format!("could not write {name}"));
    // Create the file first, to fail before any request. An existing file is never replaced.
    let mut out = File::create_new(file).map_err(cannot())?;
    let mut all = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "configuration": config.show().lines().collect::<Vec<_>>(),
        "doctor": doctor::lines(config, check_start).await,
    });
    for report in REPORTS {
        all[*report] = fetch_report(operator, report).await;
    }
    let problems: Vec<wire::Problem> = parse(&all["/admin/v1/attention"]).unwrap_or_default();
    let nodes: BTreeSet<String> = problems
        .into_iter()
        .filter(|problem| problem.select.is_some())
        .flat_map(|problem| problem.names.into_iter().take(NODES_EACH))
        .map(String::from)
        .take(NODES_MAX)
        .collect();
    for node in nodes {
        let details = fetch_report(operator, &format!("/admin/v1/nodes/{node}")).await;
        all["nodes"][node] = details;
    }
    writeln!(out, "{all:#}").map_err(cannot())?;
    Ok(format!(
        "{name} contains names, addresses and console output, but none of baton's passwords; review it before you share it"
    ))
}

async fn fetch_report(operator: &AdminClient, path: &str) -> Value {
    operator
        .get(path)
        .await
        .unwrap_or_else(|error| json!({"unanswered": with_causes(&error)}))
}
