//! The Redfish actions that restart a simulated BMC or reset its machine's secure boot keys.

use super::RedfishService;
use super::message::{RedfishResponse, Request};
use super::session::Sessions;
use crate::activity::Harm;
use crate::core::Core;
use baton_model::env::Mono;
use hyper::Method;

impl RedfishService {
    /// Executes `Manager.Reset` or `SecureBoot.ResetKeys`. `parameter` is the field of the request
    /// body that holds the type of reset: `ResetType` or `ResetKeysType`, respectively.
    pub(super) fn reset_part(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        parameter: &str,
    ) -> RedfishResponse {
        if request.method != Method::POST {
            return RedfishResponse::method_not_allowed("POST");
        }
        let body = request.json();
        match (parameter, body[parameter].as_str()) {
            ("ResetType", Some("GracefulRestart")) => {
                core.counters.bmc_restarts += 1;
                self.jobs.restart_bmc(core, now, Some(Harm::BmcReset));
                self.sessions = Sessions::default();
            }
            ("ResetKeysType", Some("DeleteAllKeys")) => self.has_no_keys = true,
            ("ResetKeysType", Some("ResetAllKeysToDefault")) => self.has_no_keys = false,
            _ => return RedfishResponse::not_in_list(parameter, &body[parameter]),
        }
        RedfishResponse::empty(204)
    }
}
