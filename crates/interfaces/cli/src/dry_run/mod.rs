//! `baton dry-run`: shows which RAID volumes and firmware components a list of steps would change
//! on the selected machines.

mod steps;
mod text;

use super::args::names;
use super::{AdminClient, ClientError, parse};
use crate::args::selector;
use baton_admin_types as wire;
use baton_admin_types::Impact;
use clap_complete::engine::ArgValueCompleter;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use std::time::Duration;

/// Number of machines that are read concurrently, the same as the default of `baton power
/// --at-once`.
const AT_ONCE: usize = 50;

/// Timeout for one machine. Its conductor allows two minutes for reading the RAID controllers, and
/// two for the firmware versions.
const LIMIT: Duration = Duration::from_secs(300);

/// Arguments of `baton dry-run`.
#[derive(Debug, clap::Args)]
pub struct DryRunArgs {
    /// Node names or patterns, such as `rack1-*`, and filters, such as `state=manageable`.
    #[arg(value_name = "SELECTOR", required = true, add = ArgValueCompleter::new(names))]
    select: Vec<String>,
    /// The clean steps, as for `baremetal node clean`: JSON text, a JSON or YAML file, or `-` for
    /// standard input. Default: `raid.create_configuration` with `delete_existing`, for each node's
    /// `target_raid_config`.
    #[arg(long, value_name = "STEPS", conflicts_with_all = ["service_steps", "runbook"])]
    clean_steps: Option<String>,
    /// The service steps, as for `baremetal node service`.
    #[arg(long, value_name = "STEPS", conflicts_with = "runbook")]
    service_steps: Option<String>,
    /// Name or UUID of a runbook with the steps.
    #[arg(long)]
    runbook: Option<String>,
}

impl DryRunArgs {
    fn body(&self, warn: &dyn Fn(&str)) -> Result<Value, ClientError> {
        let load = |given: &Option<String>| given.as_deref().map(steps::load).transpose();
        if let (None, None, None) = (&self.clean_steps, &self.service_steps, &self.runbook) {
            warn("no steps given; showing raid.create_configuration with delete_existing");
        }
        Ok(json!(wire::DryRunRequest {
            clean_steps: load(&self.clean_steps)?,
            service_steps: load(&self.service_steps)?,
            runbook: self.runbook.clone()
        }))
    }
}

impl AdminClient {
    /// Returns the plan of a node, also as the conductor has sent it.
    async fn plan(&self, node: &str, body: &Value) -> Result<(wire::DryRun, Value), ClientError> {
        let path = format!("/admin/v1/nodes/{node}/dry-run");
        let (status, plan) = self
            .client
            .send_within(LIMIT, hyper::Method::POST, &path, body)
            .await?;
        let plan = self.checked(status, plan)?;
        Ok((parse(&plan)?, plan))
    }

    /// Prints the plans of the selected machines. Fails unless all of them are valid.
    pub(super) async fn dry_run(
        &self,
        args: &DryRunArgs,
        json: bool,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let body = args.body(warn)?;
        let nodes = self
            .selected(&selector(&args.select, Impact::Reads)?, warn)
            .await?;
        if nodes.is_empty() {
            return Err(ClientError::new("no node matches the selector"));
        }
        let plans = stream::iter(&nodes).map(|node| self.plan(&node.name, &body));
        let mut plans: Vec<_> = plans.buffer_unordered(AT_ONCE).try_collect().await?;
        plans.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        let (plans, raw): (Vec<_>, _) = plans.into_iter().unzip();
        let all = plans.len();
        let invalid = plans.iter().filter(|plan| !plan.valid).count();
        if json {
            print(&format!("{:#}", Value::Array(raw)));
        } else {
            print(&text::report(&plans));
        }
        match invalid {
            0 => Ok(()),
            _ => Err(ClientError::new(format!(
                "{invalid} of {all} machines have no valid plan"
            ))),
        }
    }
}
