//! Starts jobs. A job is an operation that a BMC accepts at once and carries out later, such as a
//! firmware update or a new RAID volume. Sources: DSP0266 §Asynchronous operations; DSP2046
//! UpdateService, Manager and SecureBoot.

use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use super::job_request::{JobRequest, PreparedJob, Start};
use super::multipart::Form;
use super::{task, upload};
use crate::vendor::{Extensions, OemAction};
use baton_model::machine::{BmcError, CallResponse, Job, Receipt, Task, TaskState};
use baton_model::url::Url;
use hyper::{Method, StatusCode, Uri, header};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

/// After this time, the reads are repeated. Some BMCs close a connection that is idle for 5 s, and
/// a job that is lost with its connection cannot be sent again.
const PREPARED_FOR: Duration = Duration::from_secs(2);

/// Returns the path at which an accepted job can be polled. The Task resource is preferred to the
/// task monitor in `Location`, because some monitors return the final result only one time.
fn task_of(accepted: &HttpResponse) -> Option<Uri> {
    let body = decode::resource(&accepted.body).unwrap_or_default();
    let task = decode::link_at(&body, "").filter(|_| body["TaskState"].is_string());
    task.or_else(|| {
        let location = decode::link(accepted.headers.get(header::LOCATION)?.to_str().ok()?)?;
        (accepted.status == StatusCode::ACCEPTED || location.path().contains("/Task"))
            .then_some(location)
    })
}

impl Conversation<'_> {
    pub(super) async fn prepare_job(
        &mut self,
        number: u64,
        job: &Job,
    ) -> Result<CallResponse, BmcError> {
        let (start, job, at) = (self.prepare(job).await?, job.clone(), Instant::now());
        self.link.prepared_job = Some(Box::new(PreparedJob {
            number,
            job,
            start,
            at,
        }));
        Ok(CallResponse::Done)
    }

    /// Starts a job. Any reads come first, and then a single request starts the job.
    pub(super) async fn start_job(
        &mut self,
        number: u64,
        job: &Job,
    ) -> Result<CallResponse, BmcError> {
        if let Job::Flash { address, .. } = job {
            self.image = Some(address.clone());
        }
        let start = match self.link.prepared_job.take() {
            Some(one)
                if (one.number, &one.job) == (number, job) && one.at.elapsed() < PREPARED_FOR =>
            {
                Ok(one.start)
            }
            _ => self.prepare(job).await,
        };
        // The preparation only reads, although some BMCs want a POST for that.
        let start = start.map_err(BmcError::not_sent)?;
        let uploads = |task| {
            CallResponse::Receipt(Receipt {
                task: Some(task),
                at_restart: false,
            })
        };
        let (response, at_restart) = match start {
            Start::Upload(form) => return Ok(uploads(self.plan_upload(number, form))),
            Start::FinishUpload(task) => match self.finish_upload(&task).await? {
                Some(response) => (response, false),
                // The upload has ended before its last bytes were sent. Return the name of the
                // upload's task, so that the next poll of that task reports the interruption.
                None => return Ok(uploads(task)),
            },
            Start::Request(order) => (self.send_job_request(&order).await?, order.at_restart),
        };
        let Err(error) = self.check_change(&response) else {
            let task = task_of(&response).map(|path| path.to_string().into());
            return Ok(CallResponse::Receipt(Receipt { task, at_restart }));
        };
        let is_upload = matches!(job, Job::FinishUpload(_));
        let state = match error {
            _ if is_upload && task::is_same_version(&response.body) => TaskState::Skipped,
            // A server error does not say whether the job has begun. OpenBMC sometimes installs a
            // file even after a "busy" response, so the caller must not retry that either.
            BmcError::Garbled { .. } if job.writes() => TaskState::Failed,
            BmcError::Busy { .. } if is_upload => TaskState::Failed,
            error => return Err(error),
        };
        let text = task::without_addresses(&self.error_text(&response));
        Ok(CallResponse::Task(Task {
            http_status: Some(response.status.as_u16()),
            ..Task::new(state, text)
        }))
    }

    async fn prepare_flash(
        &mut self,
        system: &Value,
        address: &str,
        targets: Option<&[Box<str>]>,
    ) -> Result<Start, BmcError> {
        let root = self.required(&self.root_path()?).await?;
        // The BMCs of AMI and HPE Cray EX require the request to name the transfer protocol.
        let protocol = if Url::split(address).has_scheme("https") {
            "HTTPS"
        } else {
            "HTTP"
        };
        let systems = self.linked(&root, "/Systems").await?;
        // If the request has no `Targets`, a BMC that manages several machines might update all of
        // them.
        let needs_target =
            targets.is_none() && systems.is_none_or(|systems| decode::members(&systems).len() != 1);
        let service = self
            .linked(&root, "/UpdateService")
            .await?
            .unwrap_or_default();
        if let Some(target) = upload::needed(&service, protocol) {
            if needs_target {
                return Err(self.unsupported("it has several systems; set `targets` for the file, or [] to update all parts that it fits"));
            }
            return Ok(Start::Upload(Form {
                target,
                address: address.into(),
                parameters: self.upload_parameters(system, targets).await?,
                bytes_max: decode::integer(&service["MaxImageSizeBytes"]),
            }));
        }
        let mut body = json!({"ImageURI": address, "TransferProtocol": protocol});
        if needs_target {
            body["Targets"] = json!([self.system_path().await?.path()]);
        } else if let Some(targets) = targets {
            body["Targets"] = json!(targets);
        }
        self.by_action(&service, "#UpdateService.SimpleUpdate", body)
    }

    /// Reads the resources that are needed to build the job's request. A job can be restricted to
    /// one BMC session. If that session has been closed, the first read here fails.
    async fn prepare(&mut self, job: &Job) -> Result<Start, BmcError> {
        let system = if job.writes() {
            Box::pin(self.read_steady_system()).await?
        } else {
            self.read_system().await?
        };
        let (resource, action, body) = match job {
            Job::CreateVolume(new) => {
                return self.create_volume_request(new).await.map(Start::Request);
            }
            Job::DeleteVolume { collection, path } => {
                return self
                    .delete_volume_request(collection, path)
                    .await
                    .map(Start::Request);
            }
            Job::Flash { address, targets } => {
                return self
                    .prepare_flash(&system, address, targets.as_deref())
                    .await;
            }
            Job::FinishUpload(task) => return Ok(Start::FinishUpload(task.clone())),
            Job::ClearForeign(controller) => {
                let action = Extensions::action(self.link.vendor, |oem| &oem.clear_foreign);
                return self.by_oem_action(&system, action, controller).await;
            }
            Job::RestartBmc => {
                let manager = self.first_manager(&system).await?;
                let allowed =
                    manager["Actions"]["#Manager.Reset"]["ResetType@Redfish.AllowableValues"]
                        .as_array();
                let is_graceful =
                    allowed.is_none_or(|all| all.iter().any(|one| one == "GracefulRestart"));
                let kind = if is_graceful {
                    "GracefulRestart"
                } else {
                    "ForceRestart"
                };
                (Some(manager), "#Manager.Reset", json!({"ResetType": kind}))
            }
            Job::ClearJobQueue => {
                let manager = self.first_manager(&system).await?;
                let action = Extensions::action(self.link.vendor, |oem| &oem.clear_job_queue);
                return self.by_oem_action(&manager, action, "").await;
            }
            Job::ResetKeys | Job::ClearKeys => {
                let kind = if *job == Job::ResetKeys {
                    "ResetAllKeysToDefault"
                } else {
                    "DeleteAllKeys"
                };
                (
                    self.linked(&system, "/SecureBoot").await?,
                    "#SecureBoot.ResetKeys",
                    json!({"ResetKeysType": kind}),
                )
            }
        };
        self.by_action(&resource.unwrap_or_default(), action, body)
    }

    /// Prepares the request for a vendor-specific action. The action belongs to an OEM resource,
    /// which `parent` links to.
    async fn by_oem_action(
        &mut self,
        parent: &Value,
        action: Option<&OemAction>,
        controller: &str,
    ) -> Result<Start, BmcError> {
        let oem = action.ok_or_else(|| self.unsupported("no vendor file has this action"))?;
        let resource = self.linked(parent, &oem.link).await?.unwrap_or_default();
        let body = oem
            .body
            .iter()
            .map(|(name, value)| (&**name, value.replace("{controller}", controller)));
        self.by_action(&resource, &oem.action, body.collect())
    }

    fn by_action(&self, resource: &Value, action: &str, body: Value) -> Result<Start, BmcError> {
        let target = decode::action_target(resource, action);
        Ok(Start::Request(JobRequest {
            method: Method::POST,
            target: target
                .ok_or_else(|| self.unsupported(&format!("it has no action {action}")))?,
            body: Some(body),
            at_restart: false,
        }))
    }

    async fn first_manager(&mut self, system: &Value) -> Result<Value, BmcError> {
        let path = self.first_manager_path(system).await?;
        self.required(&path).await
    }

    pub(super) async fn first_manager_path(&mut self, system: &Value) -> Result<Uri, BmcError> {
        let first = self.managers(system).await?.into_iter().next();
        first.ok_or_else(|| self.unsupported("its system has no manager"))
    }
}
