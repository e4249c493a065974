//! `baton power` without bulk actions: one request for each machine.

use super::BatchLimits;
use crate::nodes::Node;
use crate::power::preview_of;
use crate::{AdminClient, ClientError, PowerAction, PowerArgs};
use serde_json::{Value, json};
use std::time::Duration;

/// Timeout for one machine. Large servers need minutes for a restart.
const LIMIT: Duration = Duration::from_secs(900);

impl AdminClient {
    /// Requests the power action for one machine, and waits until the machine has the target power
    /// state.
    async fn switch(&self, name: &str, action: PowerAction) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{name}/states");
        let request = action.request();
        let body = json!({"target": request.as_str()});
        self.put(&format!("{path}/power"), body).await?;
        let is_done = |states: &Value| states["target_power_state"].is_null();
        let states = self.poll_until(&path, LIMIT, is_done).await?;
        if states["power_state"] == request.target().as_str() {
            return Ok(());
        }
        let error = states["last_error"].as_str();
        let now = || format!("the machine is in state {}", states["power_state"]);
        Err(ClientError::new(error.map_or_else(now, str::to_owned)))
    }

    pub(crate) async fn power_by_node(
        &self,
        args: &PowerArgs,
        print: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let select = args.selector();
        let mut nodes = self.selected(&select, warn).await?;
        let all = nodes.len();
        let mut pace = BatchLimits {
            at_once: args.at_once,
            failures_max: args.failures,
        };
        if args.emergency {
            warn("this conductor runs an older version: locked machines will not be switched");
            pace.failures_max = usize::MAX;
        } else {
            let is_named = |node: &Node| select.split_whitespace().any(|w| w == node.name);
            nodes.retain(|node| !node.is_in_maintenance || is_named(node));
        }
        let mut preview = preview_of(&nodes);
        preview.skipped = all - nodes.len();
        if !args.review(self, &preview, print, warn)? {
            return Ok(());
        }
        let switch = async |node: &Node| self.switch(&node.name, args.action).await;
        pace.run(&nodes, switch, print).await
    }
}
