//! Makes the config drive that an agent requests.

use super::{Attempt, Files, Refusal};
use crate::config_drive::{self, ConfigDrive, ConfigDriveError};
use bytes::Bytes;
use hyper::StatusCode;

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
        if let Some(data) = self.attempts.network_data(attempt.node)
            && blocking(move || Ok(given.lacks_network_data())).await?
            && let Some(data) = data.await.map_err(broken)?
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
