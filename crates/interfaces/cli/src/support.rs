//! `baton support-bundle`: writes diagnostic data about a conductor, its cluster and the nodes with
//! problems to one file.

use super::args::{AdminArgs, load};
use super::with_query;
use super::{AdminClient, ClientError, doctor, parse};
use baton_admin_types as wire;
use baton_config::Config;
use baton_model::causes::with_causes;
use baton_model::mask::{Audience, mask};
use futures_util::future::join_all;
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
    "/admin/v1/rollouts",
    "/admin/v1/operations",
    "/admin/v1/logs",
];

/// Maximum number of nodes whose details are included. Further nodes would add little, because
/// nodes with the same problem usually have the same cause.
const NODES_MAX: usize = 50;

/// Maximum number of nodes per problem whose details are included.
const NODES_EACH: usize = 3;

/// Fetches all reports and writes them to a new file. If a request fails, its error is written
/// instead of the report.
pub(super) async fn write(
    admin: &AdminArgs,
    named: Vec<String>,
    check_start: doctor::CheckStart,
    file: &Path,
) -> Result<String, ClientError> {
    let (name, operator) = (file.display(), &admin.operator()?);
    let mut all = json!({"version": env!("CARGO_PKG_VERSION")});
    let reports = join_all(REPORTS.iter().map(|path| operator.get(path))).await;
    // On the host of a conductor that is down, the configuration and the checks are what matters.
    let is_conductor = admin.admin.is_none()
        && operator.login.is_none()
        && Config::file(admin.config.as_deref()).is_some();
    if let Some(Err(error)) = reports
        .first()
        .filter(|_| !is_conductor && reports.iter().all(Result::is_err))
    {
        return Err(ClientError::new(format!(
            "could collect nothing: {}",
            with_causes(error)
        )));
    }
    for (path, report) in REPORTS.iter().zip(reports) {
        all[*path] = or_error(report);
    }
    if operator.login.is_none() {
        let config = load(admin.config.as_deref())?;
        all["configuration"] = config.show().lines().collect();
        let file = baton_config::Config::file(admin.config.as_deref());
        all["doctor"] = json!(doctor::lines(&config, file, check_start).await);
    }
    let problems: Vec<wire::Problem> = parse(&all["/admin/v1/attention"]).unwrap_or_default();
    let affected: BTreeSet<String> = problems
        .into_iter()
        .filter(|problem| named.is_empty() && problem.select.is_some())
        .flat_map(|problem| problem.names.into_iter().take(NODES_EACH))
        .map(String::from)
        .take(NODES_MAX)
        .collect();
    for node in affected {
        all["nodes"][&node] = or_error(describe(operator, &node).await);
    }
    for node in named {
        all["nodes"][&node] = describe(operator, &node).await?;
    }
    let written =
        File::create_new(file).and_then(|mut out| out.write_all(format!("{all:#}\n").as_bytes()));
    written.map_err(ClientError::because(format!("could not write {name}")))?;
    Ok(format!(
        "{name} contains logs, names, addresses and console output, but none of baton's passwords; review it before you share it"
    ))
}

/// Returns the state of a node, with its record, ports, history and logs.
async fn describe(operator: &AdminClient, node: &str) -> Result<Value, ClientError> {
    let mut all = operator.get(&format!("/admin/v1/nodes/{node}")).await?;
    let uuid = parse::<wire::Node>(&all)?.uuid;
    for (key, path) in [
        ("record", ""),
        ("ports", "/ports/detail"),
        ("history", "/history?detail=true"),
    ] {
        all[key] = or_error(operator.get(&format!("/v1/nodes/{uuid}{path}")).await);
        // The API shows this caller the credentials in URLs.
        mask(&mut all[key], Audience::Reader);
    }
    let query = wire::LogsQuery {
        node: Some(uuid.to_string()),
    };
    all["logs"] = or_error(operator.get(&with_query("/admin/v1/logs", &query)).await);
    Ok(all)
}

fn or_error(report: Result<Value, ClientError>) -> Value {
    report.unwrap_or_else(|error| json!({"unanswered": with_causes(&error)}))
}
