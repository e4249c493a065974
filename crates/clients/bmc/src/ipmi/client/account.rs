//! Changes the password of the user that baton logs in with. Sources: IPMI 2.0 §22.27, §22.29 and
//! §22.30; ipmitool `lib/ipmi_user.c`.

use super::IpmiClient;
use crate::ipmi::session::{Job, errors::ErrorBuilder};
use crate::ipmi::wire::user;
use baton_model::driver::ipmi::IpmiTarget;
use baton_model::machine::{BmcError, NewPassword};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl IpmiClient {
    /// Finds the id of our user, and sets its password. All requests are sent only in the IPMI
    /// session to which the BMC has assigned the id `session`.
    pub(super) async fn set_password(
        &self,
        target: &IpmiTarget,
        new: &NewPassword,
        session: u32,
        budget: Duration,
    ) -> Result<(), BmcError> {
        // Users belong to the BMC itself, also if the machine is behind a bridge.
        let target = &Arc::new(IpmiTarget {
            bridge: None,
            ..target.clone()
        });
        let deadline = Instant::now() + budget;
        let send = |raw| {
            let remaining = deadline.saturating_duration_since(Instant::now());
            self.run(target, Job::Users(raw, session), remaining)
        };
        let errors = ErrorBuilder::new(target, Job::Users(user::get_access(), session));
        let access = send(user::get_access()).await.map_err(BmcError::not_sent)?;
        let highest = user::highest_id(&access)
            .ok_or_else(|| errors.garbled("the response is cut short").not_sent())?;
        for id in 1..=highest {
            let name = match send(user::get_name(id)).await {
                // Some BMCs reject the id of a free slot.
                Err(BmcError::Declined { .. } | BmcError::Unsupported { .. }) => continue,
                result => result.map_err(BmcError::not_sent)?,
            };
            if user::name(&name) != target.username.as_bytes() {
                continue;
            }
            let command = user::set_password(id, new.password.expose());
            let command = command.ok_or_else(|| errors.unsupported("the password is too long"))?;
            return match send(command).await {
                Err(BmcError::Unsupported { reason, .. }) => Err(errors.declined(format!(
                    "{reason}; the password may break the rules of the BMC"
                ))),
                result => result.map(drop),
            };
        }
        Err(errors.unsupported(format!("it lists no user `{}`", target.username)))
    }
}
