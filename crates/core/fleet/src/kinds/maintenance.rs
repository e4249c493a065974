//! Sets or ends maintenance.

use crate::backend::Request;
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;

pub(super) enum Maintenance {
    /// With its reason.
    Set(Option<String>),
    End,
}

impl Kind for Maintenance {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, _: &View<'_>) -> Next<bool> {
        Ok(match self {
            _ if *is_sent => Step::Done,
            Self::Set(reason) => Step::Send(Request::SetMaintenance(reason.clone()), true),
            Self::End => Step::Send(Request::EndMaintenance, true),
        })
    }
}
