//! `baton power`: switches many machines, some at a time, and stops by itself when too many fail.

use super::batch::Pace;
use super::nodes::Node;
use super::screen::confirm;
use super::{ClientError, Operator};
use baton_model::node::power::PowerRequest;
use hyper::Method;
use serde_json::{Value, json};
use std::time::Duration;

/// How long one machine may take; large servers need minutes for a restart.
const LIMIT: Duration = Duration::from_secs(900);

/// What is done to machines.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum PowerAction {
    /// Power on.
    On,
    /// Power off immediately.
    Off,
    /// Hard reboot.
    Reboot,
    /// Shut down the operating system gracefully.
    SoftOff,
    /// Reboot the operating system gracefully.
    SoftReboot,
}

impl PowerAction {
    const fn request(self) -> PowerRequest {
        match self {
            Self::On => PowerRequest::On,
            Self::Off => PowerRequest::Off,
            Self::Reboot => PowerRequest::Reboot,
            Self::SoftOff => PowerRequest::SoftOff,
            Self::SoftReboot => PowerRequest::SoftReboot,
        }
    }
}

/// Which machines, and how many at a time.
pub(super) struct Plan {
    pub(super) action: PowerAction,
    /// Their nodes, in the words of `/admin/v1/fleet`.
    pub(super) select: String,
    pub(super) is_trial: bool,
    /// Nobody is asked.
    pub(super) is_sure: bool,
    pub(super) pace: Pace,
}

/// Machines that were selected.
struct Selected {
    nodes: Vec<Node>,
    /// How many are left out, since somebody may have his hands in them.
    in_maintenance: usize,
}

impl Selected {
    /// Takes those that may be switched. A machine in maintenance has to be named.
    fn of(nodes: Vec<Node>, select: &str) -> Self {
        let is_named = |node: &Node| select.split_whitespace().any(|word| word == node.name);
        let (taken, left): (Vec<Node>, Vec<Node>) = nodes
            .into_iter()
            .partition(|node| !node.is_in_maintenance || is_named(node));
        Self {
            nodes: taken,
            in_maintenance: left.len(),
        }
    }
}

/// What is asked before something is done to these machines.
pub(super) fn question(what: &str, nodes: &[Node]) -> String {
    let count = |what: &str, is: fn(&Node) -> bool| {
        let count = nodes.iter().filter(|node| is(node)).count();
        (count > 0).then(|| format!("{count} {what}"))
    };
    let special = [
        count("active", |node| node.state == "active"),
        count("protected", |node| node.is_protected),
        count("in maintenance", |node| node.is_in_maintenance),
    ];
    let special: Vec<String> = special.into_iter().flatten().collect();
    let special = if special.is_empty() {
        String::new()
    } else {
        format!(" ({})", special.join(", "))
    };
    format!("{what}: {} machines{special}?", nodes.len())
}

impl Operator {
    /// The nodes that are to be switched.
    async fn to_switch(&self, select: &str, warn: &dyn Fn(&str)) -> Result<Selected, ClientError> {
        if select.trim().is_empty() {
            // As an empty variable of a script leaves it.
            let text = "the selector is empty; `*` selects all nodes";
            return Err(ClientError::new(text));
        }
        let selected = Selected::of(self.selected(select, warn).await?, select);
        if selected.in_maintenance > 0 {
            warn(&format!(
                "skipped machines in maintenance: {}; name a machine to include it",
                selected.in_maintenance
            ));
        }
        if selected.nodes.is_empty() {
            return Err(ClientError::new(format!("no node matches `{select}`")));
        }
        Ok(selected)
    }

    /// Switches one machine, and waits until it is as wanted.
    async fn switch(&self, name: &str, action: PowerAction) -> Result<(), ClientError> {
        let path = format!("/v1/nodes/{name}/states");
        let request = action.request();
        let body = json!({"target": request.as_str()});
        self.ask(Method::PUT, &format!("{path}/power"), Some(body))
            .await?;
        let rests = |states: &Value| states["target_power_state"].is_null();
        let states = self.until(&path, LIMIT, rests).await?;
        if states["power_state"] == request.target().as_str() {
            return Ok(());
        }
        let error = states["last_error"].as_str();
        let now = || format!("the machine is in state {}", states["power_state"]);
        Err(ClientError::new(error.map_or_else(now, str::to_owned)))
    }

    /// Carries out a plan. Each failure and the result are told.
    pub(super) async fn power(
        &self,
        plan: Plan,
        tell: &dyn Fn(&str),
        warn: &dyn Fn(&str),
    ) -> Result<(), ClientError> {
        let nodes = self.to_switch(&plan.select, warn).await?.nodes;
        let many = nodes.len() > 1 && !plan.is_trial && !plan.is_sure;
        if many && !confirm(&question(&plan.action.request().to_string(), &nodes)) {
            return Err(ClientError::new("nothing was changed"));
        }
        if plan.is_trial {
            let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
            tell(&names.join("\n"));
            tell(&format!("{} machines; nothing was changed", names.len()));
            return Ok(());
        }
        let switch = async |node: &Node| self.switch(&node.name, plan.action).await;
        plan.pace.run(&nodes, switch, tell).await
    }
}

#[cfg(test)]
mod tests {
    use super::super::nodes::read;
    use super::*;

    #[test]
    fn machines_in_maintenance_are_switched_by_name_only() {
        let fleet = json!({
            "name": ["a", "b", "c", "d"], "states": ["available", "active"], "state": [0, 1, 1, 0],
            "in_maintenance": [1, 3], "protected": [2],
        });
        let all = Selected::of(read(&fleet), "*");
        assert_eq!(
            (
                all.nodes.iter().map(|node| node.name.clone()).collect(),
                all.in_maintenance
            ),
            (vec!["a".to_owned(), "c".to_owned()], 2)
        );
        assert_eq!(
            question("power off", &all.nodes),
            "power off: 2 machines (1 active, 1 protected)?"
        );
        let named = Selected::of(read(&fleet), "b");
        assert!(named.nodes.iter().any(|node| node.name == "b"));
        assert_eq!(named.in_maintenance, 1, "`d` was not named");
    }
}
