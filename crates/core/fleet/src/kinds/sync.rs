//! Reads the power state now.

use crate::backend::Request;
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;

pub(super) struct PowerSync;

impl Kind for PowerSync {
    type Stage = bool;
    const FIRST: bool = false;
    const RETRIES: Retries = Retries::TAKEOVER;

    fn next(&self, is_sent: &bool, _: &View<'_>) -> Next<bool> {
        Ok(if *is_sent {
            Step::Done
        } else {
            Step::Send(Request::Sync, true)
        })
    }
}
