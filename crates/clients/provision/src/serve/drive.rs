//! Makes the config drive of a deployment, and the network data of a boot medium.

use super::NetworkData;
use super::{Attempt, Files};
use crate::boot::{BootImage, Parameters};
use crate::config_drive::{self, ConfigDrive, ConfigDriveError};
use crate::drive_keeper::RECORD_BYTES_MAX;
use crate::web::{WebAddress, WebError};
use baton_model::ids::NodeId;
use baton_model::json::Json;
use bytes::{Bytes, BytesMut};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};

/// How long the config drive of a step waits for Neutron: longer than a restart of that service.
const STEP_WAIT: Duration = Duration::from_secs(180);
/// Maximum number of downloads of a drive. Each retries a server that is down for a minute.
const DOWNLOADS_MAX: usize = 3;
/// How long a boot medium waits for Neutron. A BMC requests it within the command that inserts it.
const MEDIUM_WAIT: Duration = Duration::from_secs(5);
/// The pause between two attempts. All machines of a wave share Neutron.
const NEUTRON_PAUSE: Duration = Duration::from_secs(3);

/// The total size of the large drives that are downloaded and sent at once. A drive takes about
/// four times its size in memory. Two of the largest fit, so one slow agent does not stop the rest.
pub(super) const LARGE_DRIVES_MIB: usize = 2 * config_drive::TEXT_BYTES_MAX.div_ceil(1 << 20);

/// The config drive of a step. Keep it until the agent has the step.
#[derive(Debug, Default)]
pub struct StepDrive {
    /// The drive in the agent's format; `None` if the node has none.
    pub text: Option<String>,
    /// The share of a large drive in [`LARGE_DRIVES_MIB`].
    room: Option<OwnedSemaphorePermit>,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ConfigDriveError> + Send + 'static,
) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await;
    let result = done.map_err(|error| format!("Internal error: {error}"))?;
    result.map_err(|error| error.to_string())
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
    /// Returns the network data of the node's VIFs. Most networks have DHCP, so a Neutron that
    /// stays down fails no deployment.
    async fn network_data(&self, node: NodeId) -> Option<Value> {
        let data = ask_neutron(STEP_WAIT, || self.attempts.network_data(node)).await;
        data.unwrap_or_else(|error| {
            tracing::warn!(%node, %error, "the config drive gets no network data, so the instance needs DHCP");
            None
        })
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

    /// Returns the config drive for the agent's step that installs the system. A large drive waits
    /// for others.
    ///
    /// # Errors
    /// The drive cannot be downloaded, or is unusable.
    pub async fn config_drive_for_step(&self, attempt: &Attempt) -> Result<StepDrive, String> {
        let mut drive = StepDrive::default();
        let bytes = self.config_drive(attempt, &mut drive.room).await;
        let bytes = bytes.map_err(|reason| format!("the config drive cannot be made: {reason}"))?;
        let text = bytes.map(|bytes| String::from_utf8(bytes.into()));
        drive.text = (text.transpose()).map_err(|_| ConfigDriveError::Form.to_string())?;
        Ok(drive)
    }

    /// Downloads a drive, and takes `room` for it as soon as it turns out to be large. Its URL may
    /// be valid for only one download, so the connection waits meanwhile.
    async fn download_once(
        &self,
        address: &WebAddress,
        room: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Bytes, WebError> {
        const BYTES_MAX: usize = config_drive::TEXT_BYTES_MAX;
        let mut download = self.web.get(address, false).await?;
        let mut all = BytesMut::new();
        while download.append_to(&mut all, BYTES_MAX).await? {
            if all.len() > RECORD_BYTES_MAX && room.is_none() {
                let expected = download.length.unwrap_or(u64::MAX).min(BYTES_MAX as u64);
                let mebibytes = u32::try_from(expected.div_ceil(1 << 20)).unwrap_or(u32::MAX);
                let permit = Arc::clone(&self.drive_room).acquire_many_owned(mebibytes);
                *room = download.pause_for(permit).await.ok();
            }
        }
        Ok(all.freeze())
    }

    async fn download_drive(
        &self,
        address: &WebAddress,
        room: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Bytes, WebError> {
        for _ in 1..DOWNLOADS_MAX {
            match self.download_once(address, room).await {
                Err(error) if error.status.is_none_or(|status| status >= 500) => {}
                result => return result,
            }
        }
        self.download_once(address, room).await
    }

    /// Returns the config drive in the agent's format.
    async fn config_drive(
        &self,
        attempt: &Attempt,
        room: &mut Option<OwnedSemaphorePermit>,
    ) -> Result<Option<Bytes>, String> {
        let mut drive = match attempt.config_drive.clone() {
            None => return Ok(None),
            Some(ConfigDrive::Address(address)) => {
                let fetched = self.download_drive(&address, room).await;
                let fetched = fetched.map_err(|error| error.to_string())?;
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
