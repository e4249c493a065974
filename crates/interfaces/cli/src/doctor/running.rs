//! Asks the running conductor whether it uses the options of its file.

use super::CheckResult;
use crate::{AdminClient, ClientError, POLL_INTERVAL};
use baton_admin_types::ConfigStatus;
use baton_config::Config;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PATH: &str = "/admin/v1/config";

/// A conductor gives a reload 5 s.
const RELOAD_MAX: Duration = Duration::from_secs(6);

fn judge(status: &ConfigStatus) -> CheckResult {
    let [restart, reload] =
        [&status.need_restart, &status.need_reload].map(|names| names.join(", "));
    Err(match (&*restart, &*reload) {
        _ if status.is_invalid => {
            "the running conductor cannot load its file; can its user read it?".to_owned()
        }
        ("", "") => return Ok("the running conductor uses the options of its file".to_owned()),
        ("", _) => format!("not in effect until a reload: {reload}"),
        (_, "") => format!("not in effect until a restart: {restart}"),
        _ => format!("not in effect until a restart: {restart}; and with them {reload}"),
    })
}

/// Returns `None` if the conductor cannot say, for example because it is older than 0.7.0.
pub(super) async fn check(config: &Config) -> Option<CheckResult> {
    let operator = AdminClient::new(config, None).ok()?;
    Some(judge(&operator.fetch(PATH).await.ok()?))
}

/// Waits until the conductor of this configuration uses the options of its file.
///
/// # Errors
/// It does not, or it does not respond.
pub async fn await_reload(config: &Config) -> Result<(), ClientError> {
    let (operator, deadline) = (AdminClient::new(config, None)?, Instant::now() + RELOAD_MAX);
    loop {
        let (code, body) = operator.send(hyper::Method::GET, PATH, None).await?;
        // After an upgrade of the package, an older conductor can still be running.
        if crate::compat::is_unknown_path(code, &body) {
            baton_terminal::output::warn("the running conductor is too old to say; see its log");
            return Ok(());
        }
        let status: ConfigStatus = crate::parse(&operator.checked(code, body)?)?;
        let is_final = status.is_invalid || !status.need_restart.is_empty();
        match judge(&status) {
            Err(_) if !is_final && Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result.map(drop).map_err(ClientError::new),
        }
    }
}
