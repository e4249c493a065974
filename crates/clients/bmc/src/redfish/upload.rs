//! Uploads firmware to BMCs that cannot download it. An upload takes minutes, so it spans several
//! calls to the BMC. To the rest of baton, the upload looks like a Redfish task of the BMC. The
//! first poll of that task starts the transfer, and later polls report its progress. The last bytes
//! are held back until baton issues a separate command, `Job::FinishUpload`. So only that command
//! makes the BMC install the file (ADR 33).

use super::RedfishClient;
use super::conversation::Conversation;
use super::decode;
use super::exchange::{ExchangeError, HttpResponse};
use super::multipart::{File, Form, Open, Transfer, Upload};
use crate::vendor::Extensions;
use baton_model::machine::{BmcError, Receipt, Task, TaskState};
use bytes::Bytes;
use hyper::body::Body;
use hyper::{Method, Uri};
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;

impl RedfishClient {
    /// Sets the function that opens a firmware file. The function's argument is the URL at which
    /// this conductor serves the file. The body that it returns must report its exact size. Only
    /// the first call of `set_firmware` has an effect.
    pub fn set_firmware<F, B>(&self, open: impl Fn(Box<str>) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<B, String>> + Send + 'static,
        B: Body<Data = Bytes, Error = io::Error> + Send + 'static,
    {
        let open: Open = Box::new(move |address| {
            let file = open(address);
            Box::pin(async move { file.await.map(File::new) })
        });
        self.shared.uploads.open.get_or_init(|| open);
    }
}

/// Returns the path to upload firmware to (`MultipartHttpPushUri`), but only if the update service
/// cannot download the file itself over `protocol`.
pub(super) fn needed(service: &Value, protocol: &str) -> Option<Uri> {
    let action = &service["Actions"]["#UpdateService.SimpleUpdate"];
    let protocols = action["TransferProtocol@Redfish.AllowableValues"].as_array();
    let fetches = action["target"].is_string()
        && protocols.is_none_or(|all| all.iter().any(|one| one == protocol));
    decode::link(
        service["MultipartHttpPushUri"]
            .as_str()
            .filter(|_| !fetches)?,
    )
}

impl Conversation<'_> {
    /// Returns the `Targets` of an upload for which none are given. Some BMCs require their own
    /// Manager resource. For other BMCs the list is empty, and the BMC then updates all components
    /// that the file applies to.
    pub(super) async fn default_upload_targets(
        &mut self,
        system: &Value,
    ) -> Result<Vec<Box<str>>, BmcError> {
        let managers = self.managers(system).await?;
        let is_required =
            |path: &&str| Extensions::all(|oem| &oem.upload_targets).any(|end| path.ends_with(end));
        Ok(managers
            .iter()
            .map(Uri::path)
            .filter(is_required)
            .map(Into::into)
            .collect())
    }

    /// The `UpdateParameters` of an upload.
    pub(super) async fn upload_parameters(
        &mut self,
        system: &Value,
        targets: Option<&[Box<str>]>,
    ) -> Result<Value, BmcError> {
        let usual = self.default_upload_targets(system).await?;
        Ok(
            json!({"Targets": targets.unwrap_or(&usual), "@Redfish.OperationApplyTime": "Immediate"}),
        )
    }

    /// Records an upload for the job with this `number`, without starting it. Returns the name of
    /// the task under which the upload is polled.
    pub(super) fn plan_upload(&mut self, number: u64, form: Form) -> Box<str> {
        let task: Box<str> = format!("{}{number}", Receipt::UPLOAD).into();
        self.link.upload = Some(Box::new(Upload {
            task: task.clone(),
            form,
            transfer: None,
        }));
        task
    }

    /// Returns the state of an upload. If the upload has not started, starts it, unless the
    /// conductor already runs its maximum number of uploads.
    pub(super) async fn read_upload(&mut self, name: &str) -> Result<Task, BmcError> {
        let Some(upload) = self
            .link
            .upload
            .as_mut()
            .filter(|upload| *upload.task == *name)
        else {
            return Ok(Task::new(
                TaskState::NotReceived,
                "the upload was interrupted",
            ));
        };
        if let Some(ended) = upload
            .transfer
            .take_if(|transfer| transfer.response.is_finished())
        {
            self.link.upload = None;
            let reason = match ended.response.await {
                Ok(Ok(response)) if matches!(response.status.as_u16(), 401 | 429 | 503) => {
                    self.error_text(&response).into()
                }
                Ok(Ok(response)) => {
                    let text = format!("the upload was refused: {}", self.error_text(&response));
                    return Ok(Task::new(TaskState::Failed, text));
                }
                Ok(Err(
                    ExchangeError::Closed(reason)
                    | ExchangeError::Cut(reason)
                    | ExchangeError::Malformed(reason),
                )) => reason,
                Err(error) => error.to_string(),
            };
            return Ok(Task::new(
                TaskState::NotReceived,
                self.clean(&format!("the upload was interrupted: {reason}")),
            ));
        }
        match upload.transfer.as_ref().map(Transfer::percent) {
            Some(Some(percent)) => Ok(Task::new(
                TaskState::Running,
                format!("Uploading, {percent} %"),
            )),
            Some(None) => Ok(Task::new(TaskState::Uploaded, "Uploaded")),
            None => {
                let form = upload.form.clone();
                Box::pin(self.begin_upload(&form)).await
            }
        }
    }

    async fn begin_upload(&mut self, form: &Form) -> Result<Task, BmcError> {
        let uploads = &self.shared.uploads;
        let permit = Arc::clone(&uploads.permits).try_acquire_owned();
        let (Ok(permit), Some(open)) = (permit, uploads.open.get()) else {
            return Ok(Task::new(
                TaskState::Waiting,
                "Waiting for other uploads of this conductor",
            ));
        };
        let file = match open(form.address.clone()).await {
            Ok(file) => file,
            Err(reason) => return Ok(Task::new(TaskState::NotReceived, reason)),
        };
        let bytes = file.size_hint().lower();
        if let Some(max) = form.bytes_max.filter(|max| (1..bytes).contains(max)) {
            let text = format!("the file has {bytes} bytes, and the BMC takes at most {max}");
            return Ok(Task::new(TaskState::Failed, text));
        }
        // The Redfish session might have expired while the upload waited for its turn. This read
        // logs in again if needed.
        self.read_system().await?;
        let credentials = self.credentials().await?;
        let stream = self.connect().await?;
        let request = self.build(&Method::POST, &form.target, &credentials, &None);
        if let Some(upload) = &mut self.link.upload {
            upload.transfer = Some(Transfer::start(
                stream,
                request.map(drop),
                form,
                file,
                permit,
            ));
        }
        Ok(Task::new(TaskState::Running, "Uploading, 0 %"))
    }

    /// Sends the last bytes of the upload, which were held back, and returns the BMC's response.
    /// Returns `None` if the upload has already ended without those bytes.
    pub(super) async fn finish_upload(
        &mut self,
        name: &str,
    ) -> Result<Option<HttpResponse>, BmcError> {
        let upload = self.link.upload.take_if(|upload| *upload.task == *name);
        let Some(transfer) = upload.and_then(|upload| upload.transfer) else {
            return Ok(None);
        };
        self.scope.note_change();
        if transfer.gate.send(()).is_err() {
            return Ok(None);
        }
        match transfer.response.await {
            Ok(result) => result
                .map(Some)
                .map_err(|error| self.broken(&Method::POST, error)),
            Err(error) => Err(self.garbled(&error.to_string())),
        }
    }
}
