//! What a step works with in a dry run: a copy of the machine's state, which the step changes in
//! place of the machine. So each step sees the results of the steps before it.

use baton_model::machine::{Call, CallResponse, Controller};
use baton_model::node::jobs::Versions;
use baton_model::node::record::NodeRecord;
use baton_model::port::dry_run::{Preview, Reading};

/// `None` for a step whose effect a dry run cannot show.
pub(in crate::work) type PreviewResult = Result<Option<Preview>, NoPreview>;

/// Why a step cannot be planned.
pub(in crate::work) enum NoPreview {
    /// The response to this call is missing.
    Needs(Box<Call>),
    /// The BMC does not show what the step needs to know.
    Unknown(String),
    /// The real step would fail with this error.
    Fails(String),
}

/// The state of a machine after the steps that a dry run has planned so far.
pub(in crate::work) struct Machine<'a> {
    pub(super) node: NodeRecord,
    /// `None` until a step needs the RAID controllers.
    pub(super) controllers: Option<Vec<Controller>>,
    /// `None` until a step needs the firmware versions. A version is empty after an update that
    /// does not state the new one.
    pub(super) versions: Option<Versions>,
    pub(super) warnings: Vec<String>,
    readings: &'a [Reading],
}

impl<'a> Machine<'a> {
    pub(super) const fn new(node: NodeRecord, readings: &'a [Reading]) -> Self {
        Self {
            node,
            controllers: None,
            versions: None,
            warnings: Vec::new(),
            readings,
        }
    }

    /// Returns the BMC's response to a read-only call.
    pub(super) fn read(&self, call: Call) -> Result<&'a CallResponse, NoPreview> {
        match self.readings.iter().find(|(made, _)| *made == call) {
            None => Err(NoPreview::Needs(call.into())),
            Some((_, Ok(CallResponse::Running(reason)))) => {
                Err(NoPreview::Unknown(reason.to_string()))
            }
            Some((_, Ok(response))) => Ok(response),
            Some((_, Err(error))) => Err(NoPreview::Unknown(error.clone())),
        }
    }
}

impl NoPreview {
    /// Returns the error for a response that does not belong to its call.
    pub(super) fn unexpected_response() -> Self {
        Self::Unknown("unexpected response from the conductor of the node".to_owned())
    }
}
