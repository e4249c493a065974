//! Makes the config drive that an agent requests.

use super::{Attempt, Files, Refusal};
use crate::config_drive::{self, ConfigDrive, ConfigDriveError};
use baton_model::ids::NodeId;
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a config drive waits for Neutron. The agent waits 30 s for the drive.
const NEUTRON_WAIT: Duration = Duration::from_secs(25);
/// The pause between two attempts. All machines of a wave share Neutron.
const NEUTRON_PAUSE: Duration = Duration::from_secs(3);

fn broken(reason: impl ToString) -> Refusal {
    Refusal(StatusCode::BAD_GATEWAY, reason.to_string())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ConfigDriveError> + Send + 'static,
) -> Result<T, Refusal> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| broken(format!("Internal error: {error}")))?
        .map_err(broken)
}

impl Files {
    /// Returns the network data of the node's VIFs. Most instances have DHCP, so a Neutron that is
    /// down fails no deployment here.
    async fn network_data(&self, node: NodeId) -> Option<Value> {
        let mut error = "Neutron has not responded".into();
        let read = async {
            loop {
                match self.attempts.network_data(node)?.await {
                    Ok(data) => return data,
                    Err(failed) => error = failed.text,
                }
                sleep(NEUTRON_PAUSE).await;
            }
        };
        timeout(NEUTRON_WAIT, read).await.unwrap_or_else(|_| {
            tracing::warn!(%node, %error, "the config drive gets no network data, so the instance needs DHCP");
            None
        })
    }

    /// Returns the config drive in the agent's format.
    pub(super) async fn config_drive(&self, attempt: &Attempt) -> Result<Option<Bytes>, Refusal> {
        let mut drive = match attempt.config_drive.clone() {
            None => return Ok(None),
            Some(ConfigDrive::Address(address)) => {
                let fetched = self.web.read(&address, config_drive::TEXT_BYTES_MAX).await;
                let fetched = fetched.map_err(broken)?;
                ConfigDrive::Encoded(
                    blocking(move || config_drive::encode_fetched(&fetched)).await?,
                )
            }
            Some(drive) => drive,
        };
        let given = drive.clone();
        if self.attempts.network_data(attempt.node).is_some()
            && blocking(move || Ok(given.lacks_network_data())).await?
            && let Some(data) = self.network_data(attempt.node).await
        {
            drive = blocking(move || drive.with_network_data(&data)).await?;
        }
        let (node, name) = (attempt.node, attempt.name.clone());
        Ok(match drive {
            ConfigDrive::Files(files) => {
                Some(blocking(move || files.encode(node, name.as_deref())).await?)
            }
            ConfigDrive::Encoded(text) => Some(text),
            ConfigDrive::Address(_) => None,
        })
    }
}
