//! Makes the config drive of a deployment, and the network data of a boot medium.

use super::NetworkData;
use super::{Attempt, Files, Refusal};
use crate::boot::{BootImage, Parameters};
use crate::config_drive::{self, ConfigDrive, ConfigDriveError};
use crate::web::{WebAddress, WebError};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use bytes::Bytes;
use hyper::StatusCode;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the config drive of a step waits for Neutron: longer than a restart of that service.
const STEP_WAIT: Duration = Duration::from_secs(180);
/// How long a config drive that an agent requests waits for Neutron. The agent waits 30 s.
const REQUEST_WAIT: Duration = Duration::from_secs(25);
/// Maximum number of downloads of a drive. Each retries a server that is down for a minute.
const DOWNLOADS_MAX: usize = 3;
/// How long a boot medium waits for Neutron. A BMC requests it within the command that inserts it.
const MEDIUM_WAIT: Duration = Duration::from_secs(5);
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

/// Returns the network data that `request` gets. The error says why there is none after `limit`.
async fn ask_neutron<'a>(
    limit: Duration,
    request: impl Fn() -> Option<NetworkData<'a>>,
) -> Result<Option<Value>, Box<str>> {
    let mut error = "Neutron has not responded".into();
    let read = async {
        loop {
            match request()?.await {
                Ok(data) => return data,
                Err(failed) => error = failed.text,
            }
            sleep(NEUTRON_PAUSE).await;
        }
    };
    timeout(limit, read).await.map_err(|_| error)
}

impl Files {
    /// The query of a config drive's URL if its step would not be repeated after a refusal.
    pub const LAST_TRY: &str = "last-try";

    /// Returns the network data of the node's VIFs. Most networks have DHCP, so a Neutron that
    /// stays down fails no deployment.
    async fn network_data(
        &self,
        node: NodeId,
        wait: Duration,
        is_last_try: bool,
    ) -> Result<Option<Value>, Refusal> {
        match ask_neutron(wait, || self.attempts.network_data(node)).await {
            Err(error) if is_last_try => {
                tracing::warn!(%node, %error, "the config drive gets no network data, so the instance needs DHCP");
                Ok(None)
            }
            data => data.map_err(broken),
        }
    }

    /// Returns the parameters of a boot medium. Unless the node has `network_data`, the agent gets
    /// the static addresses of its ports in Neutron (Ironic `get_node_network_data`).
    pub(super) async fn medium_parameters(&self, attempt: &Attempt) -> Parameters {
        let (node, mut parameters) = (attempt.node, attempt.parameters.clone());
        let is_built = matches!(attempt.image, BootImage::Kernel { .. });
        if is_built && parameters.api_url.is_some() && parameters.network_data.is_empty() {
            match ask_neutron(MEDIUM_WAIT, || self.attempts.ramdisk_network_data(node)).await {
                Ok(Some(Value::Object(data))) => parameters.network_data = Json::from_map(&data),
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(%node, %error, "the boot medium gets no network data, so the agent needs DHCP");
                }
            }
        }
        parameters
    }

    /// Returns the config drive for the agent's step that installs the system.
    ///
    /// # Errors
    /// The drive cannot be downloaded, or is unusable.
    pub async fn config_drive_for_step(&self, attempt: &Attempt) -> Result<Option<String>, String> {
        let text = self.config_drive(attempt, STEP_WAIT, true).await;
        let text = text
            .map_err(|Refusal(_, reason)| format!("the config drive cannot be made: {reason}"))?;
        let text = text.map(|text| String::from_utf8(text.into()));
        text.transpose()
            .map_err(|_| ConfigDriveError::Form.to_string())
    }

    /// Returns the config drive for an agent that has got its URL from a conductor of 0.8.0.
    pub(super) async fn requested_config_drive(
        &self,
        attempt: &Attempt,
        is_last_try: bool,
    ) -> Result<Option<Bytes>, Refusal> {
        self.config_drive(attempt, REQUEST_WAIT, is_last_try).await
    }

    async fn download_drive(&self, address: &WebAddress) -> Result<Bytes, WebError> {
        for _ in 1..DOWNLOADS_MAX {
            match self.web.read(address, config_drive::TEXT_BYTES_MAX).await {
                Err(error) if error.status.is_none_or(|status| status >= 500) => {}
                result => return result,
            }
        }
        self.web.read(address, config_drive::TEXT_BYTES_MAX).await
    }

    /// Returns the config drive in the agent's format.
    async fn config_drive(
        &self,
        attempt: &Attempt,
        neutron_wait: Duration,
        is_last_try: bool,
    ) -> Result<Option<Bytes>, Refusal> {
        let mut drive = match attempt.config_drive.clone() {
            None => return Ok(None),
            Some(ConfigDrive::Address(address)) => {
                let fetched = self.download_drive(&address).await.map_err(broken)?;
                ConfigDrive::Encoded(
                    blocking(move || config_drive::encode_fetched(&fetched)).await?,
                )
            }
            Some(drive) => drive,
        };
        let given = drive.clone();
        if self.attempts.network_data(attempt.node).is_some()
            && blocking(move || Ok(given.lacks_network_data())).await?
            && let Some(data) = self
                .network_data(attempt.node, neutron_wait, is_last_try)
                .await?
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
