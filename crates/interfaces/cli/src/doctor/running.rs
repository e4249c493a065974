//! Asks the running conductor whether it uses the options of its file.

use super::{CONNECT_LIMIT, CheckResult, Finding};
use crate::{AdminClient, ClientError, POLL_INTERVAL};
use baton_admin_types::ConfigStatus;
use baton_config::Config;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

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

/// Returns `None` if the conductor cannot be asked. People check a changed file before they
/// restart, so a difference is no failure.
pub(super) async fn check(config: &Config) -> Option<Finding> {
    let operator = AdminClient::new(config, None).ok()?;
    let result = judge(&operator.fetch(PATH).await.ok()?);
    Some(result.map_or_else(Finding::Note, Finding::Passed))
}

/// Whether nothing listens on the admin port. The system chooses the port 0 anew at each start.
async fn is_stopped(config: &Config) -> bool {
    let address = config.admin.listen;
    let connected = timeout(CONNECT_LIMIT, TcpStream::connect(address)).await;
    address.port() != 0 && !matches!(connected, Ok(Ok(_)))
}

/// Waits until the conductor of this configuration uses the options of its file. Returns `false` if
/// the conductor cannot be asked, which says nothing about its reload.
///
/// # Errors
/// It does not use them, or it does not run.
pub async fn await_reload(config: &Config) -> Result<bool, ClientError> {
    let deadline = Instant::now() + RELOAD_MAX;
    let ask = async || AdminClient::new(config, None)?.fetch(PATH).await;
    loop {
        let status: ConfigStatus = match ask().await {
            Ok(status) => status,
            Err(error) if is_stopped(config).await => return Err(error),
            Err(error) => {
                let cause = baton_model::causes::with_causes(&error);
                let text = format!("could not ask the running conductor, so see its log: {cause}");
                baton_terminal::output::warn(&text);
                return Ok(false);
            }
        };
        let is_final = status.is_invalid || !status.need_restart.is_empty();
        match judge(&status) {
            Err(_) if !is_final && Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            result => return result.map(|_| true).map_err(ClientError::new),
        }
    }
}
