//! `baton baseline --apply` without rollouts: the command changes the machines itself.

use super::BatchLimits;
use crate::nodes::Node;
use crate::status::{display_text, fields};
use crate::{AdminClient, BaselineArgs, ClientError};
use serde_json::{Value, json};
use std::time::Duration;

/// Timeout of one provision action. The timeout is long because erasing disks takes many hours. A
/// long timeout does no harm, because the conductor itself ends an operation that hangs.
const LIMIT: Duration = Duration::from_secs(24 * 3600);

impl AdminClient {
    pub(crate) async fn steps_of(&self, runbook: &str) -> Result<Value, ClientError> {
        Ok(self.get(&format!("/v1/runbooks/{runbook}")).await?["steps"].take())
    }

    /// Requests a provision action and waits for it to finish. Fails unless the node is then in
    /// state `end`.
    async fn provision_until(
        &self,
        node: &Node,
        body: Value,
        end: &str,
    ) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{}", node.name);
        self.put(&format!("{path}/states/provision"), body).await?;
        // A node whose action has failed keeps its `target_provision_state`, so a failed state also
        // counts as finished.
        let is_finished = |now: &Value| {
            now["reservation"].is_null()
                && (now["target_provision_state"].is_null()
                    || display_text(&now["provision_state"]).ends_with("failed"))
        };
        let now = self.poll_until(&path, LIMIT, is_finished).await?;
        let [state, error] = fields(&now, ["provision_state", "last_error"]);
        if state == end {
            return Ok(());
        }
        Err(ClientError::new(format!("{state}: {error}")))
    }

    /// Runs the runbook on one machine, checks the result, and returns the node to its previous
    /// provision state. `steps` are the runbook's steps that the user confirmed.
    async fn conform(&self, node: &Node, runbook: &str, steps: &Value) -> Result<(), ClientError> {
        // Hours may have passed since the confirmation, so check the node again.
        let now = self.get(&format!("/v1/nodes/{}", node.name)).await?;
        let is_available = node.state == "available";
        if now["provision_state"] != node.state
            || now["maintenance"] != node.is_in_maintenance
            || now["protected"] != node.is_protected
        {
            return Err(ClientError::new(
                "skipped: its state has changed since it was selected",
            ));
        }
        if self.steps_of(runbook).await? != *steps {
            return Err(ClientError::new(
                "skipped: the runbook has changed since the confirmation",
            ));
        }
        let matches = async || {
            let uuid = display_text(&now["uuid"]);
            let baseline = self.compare_one(runbook, &uuid).await?;
            Ok::<_, ClientError>(baseline.matching.count == 1)
        };
        if matches().await? {
            return Ok(());
        }
        if is_available {
            if !now["instance_uuid"].is_null() {
                return Err(ClientError::new("skipped: it is reserved for an instance"));
            }
            self.provision_until(node, json!({"target": "manage"}), "manageable")
                .await?;
        }
        let (verb, end) = if node.state == "active" {
            ("service", "active")
        } else {
            ("clean", "manageable")
        };
        self.provision_until(node, json!({"target": verb, "runbook": runbook}), end)
            .await?;
        self.read_firmware(node, None).await?;
        if !matches().await? {
            return Err(ClientError::new(format!(
                "the runbook has run, but the machine still differs; the node is {end}"
            )));
        }
        if is_available {
            self.provision_until(node, json!({"target": "provide"}), "available")
                .await?;
        }
        Ok(())
    }

    /// Runs the runbook on these nodes. `steps` are the runbook's steps that the user confirmed.
    pub(crate) async fn apply_by_node(
        &self,
        args: &BaselineArgs,
        nodes: &[Node],
        (runbook, steps): (&str, &Value),
        print: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let limits = BatchLimits {
            at_once: args.at_once.min(args.per_rack.unwrap_or(usize::MAX)),
            failures_max: args.failures,
        };
        let conform = async |node: &Node| Box::pin(self.conform(node, runbook, steps)).await;
        limits.run(nodes, conform, print).await
    }
}
