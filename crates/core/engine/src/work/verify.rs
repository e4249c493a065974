//! Verification, which takes a node from `enroll` to `manageable`. It checks that the BMC responds,
//! and runs the verify steps that the configuration enables.

mod steps;

use super::{Action, ActionResponse, LockEntry, Next, NodeView, Rules, WorkKind, by};
use baton_model::hardware::{PowerDriver, Slot, fake};
use baton_model::machine::{Call, CallResponse, PowerReading};
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// How long to wait while a machine reports a transitional power state.
const TRANSITION_LIMIT: Duration = Duration::from_secs(600);

const READ: Action = Action::Call {
    call: Call::ReadPower,
    limit: TRANSITION_LIMIT,
    retries_errors: false,
};

#[derive(Debug)]
pub(super) struct Verify;

fn done(view: NodeView<'_>, state: Option<PowerState>) -> Next {
    Next::Done(vec![view.power(state, PowerCause::Verify), by(Verb::Done)])
}

impl WorkKind for Verify {
    fn check(&self, _: &NodeRecord, _: Rules) -> Result<(), Refused> {
        Ok(())
    }

    fn lock_entry(&self, _: NodeView<'_>) -> LockEntry {
        LockEntry::provision(Vec::new())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, Slot::Power, "power") {
            return Next::Fail(error);
        }
        match PowerDriver::of(view.node) {
            PowerDriver::Ipmi | PowerDriver::Redfish => match steps::remaining(view) {
                Ok(steps) if steps.is_empty() => Next::Run(vec![READ]),
                Ok(steps) => Next::Run([vec![READ], steps, vec![READ]].concat()),
                Err(reason) => Next::Fail(reason),
            },
            PowerDriver::Fake => done(view, view.node.power_state),
            PowerDriver::None => {
                let power = &view.node.interfaces.power;
                Next::Fail(format!("the power interface '{power}' can not read power"))
            }
        }
    }

    fn on_response(&self, view: NodeView<'_>, read: ActionResponse<'_>) -> Result<Next, Box<str>> {
        match read.response {
            CallResponse::Power(read)
                if matches!(
                    read.power,
                    PowerReading::PoweringOn | PowerReading::PoweringOff
                ) =>
            {
                Err("the machine is still changing its power state".into())
            }
            _ if read.is_last => Ok(done(view, read.power())),
            _ => Ok(Next::Continue),
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        done(view, view.node.power_state)
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        let (id, intent) = (node.id, node.intent.as_ref());
        match intent.and_then(|intent| intent.write.as_ref()) {
            Some(write) => format!("Node {id} failed verify step `{}`: {error}", write.command),
            None => format!("Failed to get power state for node {id}. Error: {error}"),
        }
    }
}
