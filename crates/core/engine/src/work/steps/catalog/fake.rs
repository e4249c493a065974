//! The steps of the fake interfaces, which have no machine (Ironic `drivers/modules/fake.py`).

use super::bios;
use crate::work::steps::step::{Outcome, Step, StepResult, StepRun, perform};
use crate::work::{Next, plan};
use baton_model::command::{NodeChange, by};
use baton_model::json::Json;
use baton_model::machine::CallResponse;
use baton_model::node::provision::Verb;
use baton_model::node::steps::name;
use baton_model::object::Kind;

/// Succeeds after the configured delay. The fake BIOS interface also stores its settings.
pub(super) struct Instant;

impl Step for Instant {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        perform(vec![plan::fake_call(
            run.view.node,
            run.view.context.settings,
        )])
    }

    fn finish(&self, run: StepRun<'_>, _: Option<CallResponse>) -> StepResult {
        let body = match &*name(&run.step) {
            "bios.apply_configuration" => {
                bios::as_table(&bios::parse_args(&run.step).unwrap_or_default())
            }
            "bios.factory_reset" => Json::EMPTY,
            _ => return run.done(Vec::new()),
        };
        let kind = Kind::Bios;
        run.done(vec![NodeChange::Findings { kind, body }])
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Releases the node's lock and leaves the node in its waiting provision state, until a callback
/// reports that the step has ended.
pub(super) struct AwaitCallback;

impl Step for AwaitCallback {
    type Progress = ();

    fn begin(&self, _: StepRun<'_>) -> StepResult {
        Ok(Outcome::Pending(Next::Done(vec![by(Verb::Wait)])))
    }

    fn can_resume(&self) -> bool {
        false
    }
}
