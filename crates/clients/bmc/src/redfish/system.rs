//! Finds the ComputerSystem resource ("the system") to manage, and reads it. Sources: DSP0266
//! §Service root; DSP2046 ComputerSystem. If the node has no `redfish_system_id`, the collection
//! `Systems` must have exactly one host, which is used. The error text is from sushy.
//!
//! In steady state, reading the power state is one GET, and only two fields of the response are
//! parsed. The first read of a BMC parses the whole resource and caches the reset action, so that a
//! later power command needs no read before it.

use super::conversation::Conversation;
use super::decode::{self, ResetAction, last_segment};
use super::exchange::HttpResponse;
use super::resource::links;
use crate::vendor::Vendor;
use baton_model::machine::{BmcError, BmcModel, PowerRead, PowerReading};
use hyper::{HeaderMap, Method, StatusCode, Uri};
use serde_json::Value;
use tokio::time::{Instant, timeout};

/// Maximum number of systems listed in an error message; enough for the operator to pick the right
/// one.
const SHOWN_MAX: usize = 8;
/// Maximum number of managers that are read to find the one of a system that names none. A blade of
/// an HPE Cray EX has a few.
const MANAGERS_MAX: usize = 8;
/// Half of the shortest `power_state_change_timeout`.
const START_IS_LATE_AFTER: std::time::Duration = std::time::Duration::from_secs(1);

/// Returns the members of `Systems` that are machines. NVIDIA's GPU servers also list the board of
/// their GPUs, as `HGX_Baseboard_0`. Only the id decides, because a blade that lacks properties for
/// a while must not make its neighbour the only host.
pub(super) fn hosts(mut members: Vec<Uri>) -> Vec<Uri> {
    if members.len() > 1 {
        members.retain(|path| !last_segment(path.path()).starts_with("HGX_"));
    }
    members
}

/// Returns the vendor that a key in the resource's `Oem` names.
pub(super) fn oem_vendor(resource: &Value) -> Option<&'static Vendor> {
    resource["Oem"]
        .as_object()?
        .keys()
        .find_map(|key| Vendor::for_oem(key))
}

impl Conversation<'_> {
    /// The power state and the health.
    pub(super) async fn read_power(&mut self) -> Result<PowerRead, BmcError> {
        let started = Instant::now();
        let body = if self.link.reset.is_none() {
            let system = Box::pin(self.read_system()).await?;
            let fields = serde_json::json!({"PowerState": system["PowerState"], "Status": system["Status"], "UUID": system["UUID"]});
            bytes::Bytes::from(fields.to_string())
        } else {
            self.get_system().await?.body
        };
        let mut read = decode::power_read(&body).map_err(|reason| self.garbled(&reason))?;
        self.link.last_read_took = started.elapsed();
        self.link.chassis.on_reading(read.power);
        self.link
            .pushed_at
            .take_if(|_| read.power != PowerReading::Off);
        read.power = self.settled(read.power);
        read.starts_slowly = self.starts_slowly(read.power).await;
        Ok(read)
    }

    /// Whether the firmware shows each start late. Its version is read only if a start is late.
    async fn starts_slowly(&mut self, reading: PowerReading) -> bool {
        self.link
            .started_at
            .take_if(|_| reading == PowerReading::On);
        let is_late = self
            .link
            .started_at
            .is_some_and(|at| at.elapsed() >= START_IS_LATE_AFTER);
        let slow_firmware = &self.link.vendor.slow_start_firmware;
        if is_late
            && self.link.starts_slowly.is_none()
            && !slow_firmware.is_empty()
            && let Ok(model) = Box::pin(self.identify()).await
        {
            let firmware = model.firmware.unwrap_or_default();
            let is_slow = slow_firmware
                .iter()
                .any(|prefix| firmware.starts_with(&**prefix));
            self.link.starts_slowly = Some(is_slow);
        }
        self.link.starts_slowly == Some(true)
    }

    /// For a while after the BMC has accepted a restart of the machine, reports "on" as "powering
    /// on". During that time, "on" can still be the state from before the restart.
    fn settled(&mut self, reading: PowerReading) -> PowerReading {
        let restarting = self
            .link
            .settles_until
            .is_some_and(|until| Instant::now() < until);
        if !restarting {
            self.link.settles_until = None;
        }
        match reading {
            PowerReading::On if restarting => PowerReading::PoweringOn,
            reading => reading,
        }
    }

    /// Reads the whole system, and caches its vendor and reset action.
    pub(super) async fn read_system(&mut self) -> Result<Value, BmcError> {
        self.read_versioned_system().await.map(|(system, _)| system)
    }

    /// Like `read_system`, but also returns the response headers.
    pub(super) async fn read_versioned_system(&mut self) -> Result<(Value, HeaderMap), BmcError> {
        let HttpResponse { body, headers, .. } = self.get_system().await?;
        let system = decode::resource(&body).map_err(|reason| self.garbled(&reason))?;
        // The manufacturer of the machine is used only if the service root did not identify the
        // vendor of the BMC.
        if self.link.vendor.is_generic()
            && let Some(maker) = decode::text(&system, "Manufacturer")
            && let Some(vendor) = Vendor::for_maker(&maker)
        {
            self.link.vendor = vendor;
        }
        // OpenBMC runs on the boards of makers that also have firmware of their own.
        let manager = decode::link_at(&system, "/Links/ManagedBy/0");
        if let (Some(id), Some(manager)) = (system["Id"].as_str(), manager)
            && let Some(vendor) = Vendor::for_ids([id, last_segment(manager.path())])
        {
            self.link.vendor = vendor;
        }
        self.link.chassis.on_system(&system);
        if let Some(action) = decode::reset_action(&system) {
            self.link.reset = Some(Box::new(action));
        }
        Ok((system, headers))
    }

    /// Returns the reset action. If the allowed reset types are listed in a separate ActionInfo
    /// resource, reads that resource too.
    pub(super) async fn reset_action(&mut self) -> Result<ResetAction, BmcError> {
        if self.link.reset.is_none() {
            self.read_system().await?;
        }
        let Some(action) = &self.link.reset else {
            let path = self.link.system.as_ref().map(Uri::path).unwrap_or_default();
            return Err(self.unsupported(&format!(
                "The action #ComputerSystem.Reset is missing from the resource {path}"
            )));
        };
        let mut action = ResetAction::clone(action);
        if action.allowed.is_none()
            && let Some(path) = action.action_info.take()
        {
            // Without the list, the reset types are tried in turn.
            let limit = self.link.optional_read_limit();
            let Ok(Ok(response)) = timeout(limit, self.request(&Method::GET, &path, None)).await
            else {
                return Ok(action);
            };
            if response.status.is_success()
                && let Ok(info) = decode::resource(&response.body)
            {
                action.allowed = decode::action_info(&info);
            }
            // Cache the action, so that the ActionInfo is read only once even if it lists no
            // values.
            self.link.reset = Some(Box::new(action.clone()));
        }
        Ok(action)
    }

    /// GETs the system. If a cached path returns 404, the system is looked up once more, because
    /// firmware updates rename resources.
    async fn get_system(&mut self) -> Result<HttpResponse, BmcError> {
        let known = self.link.system.is_some() || self.link.layout.is_some();
        for last in [!known, true] {
            let path = self.system_path().await?;
            let response = self.request(&Method::GET, &path, None).await?;
            if response.status.is_success() {
                self.link.has_served_system = true;
                if self.link.known_system().as_ref() != Some(&path) {
                    self.link.update_layout();
                }
                return Ok(response);
            }
            if response.status != StatusCode::NOT_FOUND {
                // Some BMCs report an unknown path with another status.
                if !self.link.has_served_system && self.link.layout.is_some() {
                    self.link.forget_paths();
                }
                return Err(self.unexpected(&response));
            }
            self.link.forget_paths();
            if self.target.system_id.is_some() && !self.link.has_served_system {
                Box::pin(self.list_hosts()).await?;
            }
            if last || self.target.system_id.is_some() {
                return Err(self.missing(&format!(
                    "The Redfish System \"{}\" was not found; check redfish_system_id",
                    path.path()
                )));
            }
        }
        Err(self.garbled("the system moves about"))
    }

    /// Returns the path of the system: the cached one, the configured one, or the only member of
    /// `Systems`.
    pub(super) async fn system_path(&mut self) -> Result<Uri, BmcError> {
        if let Some(path) = &self.link.system {
            return Ok(path.clone());
        }
        let path = match &self.target.system_id {
            Some(id) => decode::link(id)
                .ok_or_else(|| self.misconfigured("redfish_system_id is no usable path"))?,
            None => Box::pin(self.only_member()).await?,
        };
        self.link.system = Some(path.clone());
        Ok(path)
    }

    /// The only host in `Systems`.
    async fn only_member(&mut self) -> Result<Uri, BmcError> {
        self.systems_path().await?;
        if let Some(known) = self.link.known_system() {
            return Ok(known);
        }
        let members = self.list_hosts().await?;
        if let [only] = members.as_slice() {
            return Ok(only.clone());
        }
        let shown: Vec<&str> = members.iter().take(SHOWN_MAX).map(Uri::path).collect();
        Err(self.missing(&format!(
            "Failed at determining default for \"ComputerSystem\": System count is not exactly one; \
             set redfish_system_id to one of [{}] ({} in all)",
            shown.join(", "),
            members.len()
        )))
    }

    /// Returns the hosts in `Systems`. No setting of the node can be the cause if there is none.
    async fn list_hosts(&mut self) -> Result<Vec<Uri>, BmcError> {
        let systems = self.systems_path().await?;
        let response = self.request(&Method::GET, &systems, None).await?;
        let members = match response.status {
            StatusCode::NOT_FOUND => Vec::new(),
            status if !status.is_success() => return Err(self.unexpected(&response)),
            _ => {
                let page =
                    decode::resource(&response.body).map_err(|reason| self.garbled(&reason))?;
                hosts(self.members(&page).await?)
            }
        };
        if members.is_empty() {
            return Err(
                self.garbled("the BMC may be starting: System count is not exactly one, but 0")
            );
        }
        Ok(members)
    }

    /// The `Systems` collection.
    async fn systems_path(&mut self) -> Result<Uri, BmcError> {
        // Log in first. The login reads the service root, if the root is readable without
        // authentication, and caches the path of `Systems`. The read below is then not needed.
        self.credentials().await?;
        if self.link.systems.is_none() {
            let root = self.root_path()?;
            let response = self.request(&Method::GET, &root, None).await?;
            if response.status == StatusCode::NOT_FOUND {
                return Err(self.missing(&format!(
                    "it has no Redfish service at {}; check redfish_address",
                    self.target.root
                )));
            }
            if !response.status.is_success() {
                return Err(self.unexpected(&response));
            }
            let root = decode::resource(&response.body).map_err(|reason| self.garbled(&reason))?;
            self.learn_root(&root);
        }
        self.link
            .systems
            .clone()
            .ok_or_else(|| self.garbled("the service root names no Systems"))
    }

    /// Caches the links and the vendor from the service root.
    pub(super) fn learn_root(&mut self, root: &Value) {
        self.link.sessions = decode::link_at(root, "/Links/Sessions");
        self.link.systems = decode::link_at(root, "/Systems");
        self.link.fingerprint = Some(super::layout::fingerprint(self.target, root));
        let named = decode::text(root, "Vendor").and_then(|maker| Vendor::for_maker(&maker));
        if let Some(vendor) = named.or_else(|| oem_vendor(root)) {
            self.link.vendor = vendor;
        }
    }

    /// The service root.
    pub(super) fn root_path(&self) -> Result<Uri, BmcError> {
        decode::link(&self.target.root)
            .ok_or_else(|| self.misconfigured("redfish_address has an unusable path"))
    }

    /// Returns the managers that a system links to in `Links.ManagedBy`. Huawei's 1288H lists them
    /// in `Links.Managers` instead (sushy release note `retry-on-missing-managedby`). If the system
    /// lists none, returns the only member of the BMC's `Managers` collection, or the first one
    /// that names the system in `Links.ManagerForServers`, as on an HPE Cray EX.
    pub(super) async fn managers(&mut self, system: &Value) -> Result<Vec<Uri>, BmcError> {
        for pointer in ["/Links/ManagedBy", "/Links/Managers"] {
            let found = links(system, pointer);
            if !found.is_empty() {
                return Ok(found);
            }
        }
        let managers = self.linked_from_root("/Managers").await?;
        let members = self.members(&managers.unwrap_or_default()).await?;
        if members.len() == 1 {
            return Ok(members);
        }
        let own = self.system_path().await?;
        let is_own = |named: &Uri| last_segment(named.path()) == last_segment(own.path());
        for path in members.into_iter().take(MANAGERS_MAX) {
            let manager = match self.resource(&path).await {
                // It may be the manager of another machine, whose failure is not one of this call.
                Err(BmcError::Garbled { .. }) => continue,
                result => result?.unwrap_or_default(),
            };
            if links(&manager, "/Links/ManagerForServers")
                .iter()
                .any(is_own)
            {
                return Ok(vec![path]);
            }
        }
        Ok(Vec::new())
    }

    /// Reads the manufacturer and model of the system, and the firmware version of its first
    /// manager.
    pub(super) async fn identify(&mut self) -> Result<BmcModel, BmcError> {
        let system = self.read_system().await?;
        let manager = match self.managers(&system).await?.first() {
            // The firmware version is optional, so a manager that fails to load is ignored.
            Some(manager) => match self.resource(manager).await {
                Err(BmcError::Garbled { .. }) => None,
                result => result?,
            },
            None => None,
        };
        Ok(BmcModel {
            vendor: decode::text(&system, "Manufacturer"),
            model: decode::text(&system, "Model"),
            firmware: manager.and_then(|manager| decode::text(&manager, "FirmwareVersion")),
        })
    }
}
