//! The Redfish front end of a simulated BMC, without sockets: it handles a request, updates the
//! BMC's state (`Core`), and returns a response.
//!
//! It serves the service root, session service and sessions, the systems collection with its one
//! member (power state, reset, boot override, ETags), and a minimal manager and chassis. Everything
//! but the service root and the login requires a session token or HTTP basic authentication, as
//! DSP0266 demands. Source of the schemas: DSP0266 1.15 and DSP2046.

mod accounts;
mod attributes;
mod bios;
pub mod boot;
mod event_log;
mod inventory;
mod jobs;
pub mod media;
pub mod message;
pub mod parts;
pub mod personality;
pub mod quirks;
mod raid;
pub mod recorded;
mod registry;
mod replayed;
mod resets;
mod resource;
mod sensors;
pub mod session;
pub mod subscriptions;
mod system;
#[cfg(test)]
mod tests;
pub mod tree;
mod vendor_responses;

use super::core::Core;
use super::fault::FaultKind;
use super::journal::{Origin, Via};
use attributes::FirstDevice;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use baton_model::env::Mono;
use bios::Bios;
use boot::Boot;
use hyper::Method;
use media::Media;
use message::{RedfishResponse, Request, only_get};
use quirks::MediaBoot;
use recorded::Recorded;
use resource::{collection, manager, service_root, session_body, session_path, versions};
use serde_json::{Value, json};
use session::Sessions;
use std::net::SocketAddr;
use std::sync::Arc;
use subscriptions::EventSubscriptions;
use system::reset;

/// The service root.
const ROOT: &str = "/redfish/v1";

/// The path of the sessions collection, below the service root.
const SESSIONS: &str = "/SessionService/Sessions";

/// The Redfish service of one BMC.
#[derive(Clone, Debug, Default)]
pub struct RedfishService {
    /// Open sessions.
    pub sessions: Sessions,
    /// Boot override.
    pub boot: Boot,
    /// Whether UEFI Secure Boot is enabled.
    pub secure_boot: bool,
    boot_version: u32,
    bios: Bios,
    pub(crate) jobs: jobs::Jobs,
    /// Whether the secure boot keys have been deleted.
    has_no_keys: bool,
    /// Event subscriptions.
    pub subscriptions: EventSubscriptions,
    /// The content of the virtual drives.
    pub media: Media,
    /// The first boot device in Dell's manager attributes.
    pub first_device: FirstDevice,
    /// Whether the indicator LED of the chassis is lit.
    pub chassis_lit: bool,
    /// The recorded resources of a real BMC, which replace the simulated resources.
    pub recorded: Option<Box<Recorded>>,
}

/// The authenticated client of a request.
struct Caller {
    user: Arc<str>,
    session: Option<u32>,
    remote: Option<SocketAddr>,
}

impl From<Caller> for Origin {
    fn from(caller: Caller) -> Self {
        Self {
            via: Via::Redfish,
            user: Some(caller.user),
            session: caller.session,
            remote: caller.remote,
        }
    }
}

impl RedfishService {
    /// Handles one request.
    pub fn handle(&mut self, core: &mut Core, now: Mono, request: &Request<'_>) -> RedfishResponse {
        let personality = core.personality;
        let quirks = &personality.quirks;
        let response = match vendor_responses::redirect(quirks, request) {
            Some(elsewhere) => elsewhere,
            None => self.standard_response(core, now, request),
        };
        vendor_responses::apply_quirks(quirks, response)
    }

    fn standard_response(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
    ) -> RedfishResponse {
        core.counters.sessions_expired += self.sessions.expire(now, core.limits.redfish_idle);
        if let Some(retry_after_s) = core.faults.busy() {
            return RedfishResponse {
                retry_after_s,
                ..RedfishResponse::vendor(core.personality.busy)
            };
        }
        let path = request.path.trim_end_matches('/');
        if path == "/redfish" {
            return versions(request);
        }
        let Some(rest) = path.strip_prefix(ROOT) else {
            return RedfishResponse::not_found(path);
        };
        let opens_sessions = match &self.recorded {
            Some(recorded) if rest.is_empty() => return recorded.root(),
            Some(recorded) => recorded.opens_sessions(path),
            None if rest.is_empty() => {
                return only_get(request, || service_root(core, request.prefix));
            }
            None => rest == SESSIONS,
        };
        if now < self.jobs.unauthorized_until {
            return unauthorized(WRONG_LOGIN);
        }
        if opens_sessions && request.method == Method::POST {
            return self.login(core, now, request);
        }
        let caller = match self.caller(core, now, request) {
            Ok(caller) => caller,
            Err(response) => return *response,
        };
        if !request.method.is_safe() && !self.is_own_logout(request, rest, &caller) {
            *core.writes.entry(Arc::clone(&caller.user)).or_default() += 1;
        }
        if core.faults.has(FaultKind::FactoryPassword) && request.method != Method::DELETE {
            return self.with_factory_password(core, request, rest, &caller);
        }
        if request.method == Method::GET && core.fails_request() {
            return RedfishResponse::internal_error();
        }
        match (&mut self.recorded, rest.strip_prefix(SESSIONS)) {
            (Some(_), Some(id)) if id.len() > 1 => self.session(core, request, &id[1..]),
            (Some(recorded), _) => recorded.handle(core, now, request, caller),
            (None, _) => {
                let response = self.jobs.handle(core, now, request, rest);
                let response = response.or_else(|| self.accounts(core, request, rest, &caller));
                let response =
                    response.or_else(|| self.subscriptions.handle(core, now, request, rest));
                response.unwrap_or_else(|| self.resource(core, now, request, rest, caller))
            }
        }
    }

    fn resource(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
        rest: &str,
        caller: Caller,
    ) -> RedfishResponse {
        let personality = core.personality;
        let prefix = request.prefix;
        let mut parts = rest.split('/').skip(1);
        let segments = (parts.next().unwrap_or(""), parts.next(), parts.next());
        let action = (parts.next(), parts.next());
        let last = parts.next();
        let is_system = segments.1 == Some(personality.system);
        let is_manager = segments.1 == Some(personality.manager);
        let is_chassis = segments.1 == Some(personality.chassis);
        let settings = personality.quirks.boot_settings.map(|settings| settings.id);
        let unlicensed = personality.quirks.unlicensed;
        match (segments, action) {
            (("Systems", _, None), (None, None)) if is_system => {
                self.system(core, now, request, false)
            }
            (("Systems", _, below @ Some(_)), (None, None)) if is_system && below == settings => {
                self.system(core, now, request, true)
            }
            (("Systems", _, Some("Bios" | "SecureBoot")), _)
                if is_system && unlicensed.is_some() =>
            {
                unlicensed.map(RedfishResponse::vendor).unwrap_or_default()
            }
            (("Systems", _, Some("Bios")), below) if is_system => {
                core.machine.settle(now);
                self.bios.handle(core, request, self.boot.mode, below)
            }
            (("Systems", _, Some(place)), (one, two))
                if is_system && parts::COLLECTIONS.contains(&place) =>
            {
                parts::handle(core, request, place, (one, two, last))
            }
            ((_, _, Some("LogServices")), _) => event_log::handle(core, request, rest),
            (("Registries", file, language), (None, None)) => {
                registry::handle(core, request, (file, language))
            }
            (("Managers", _, Some("VirtualMedia")), (one, two)) if is_manager => {
                self.media.handle(core, now, request, [one, two, last])
            }
            (("Managers", _, Some("Oem")), (Some("Dell"), Some("DellAttributes")))
                if is_manager
                    && last == segments.1
                    && personality.quirks.media_boot == MediaBoot::Attribute =>
            {
                let response = self.first_device.handle(core, request);
                if self.first_device.is_virtual {
                    // Dell's `FirstBootDevice` attribute and the standard boot override control the
                    // same firmware setting. So selecting the virtual drive through the attribute
                    // clears the override.
                    (self.boot.target, self.boot.enabled) = ("None", "Disabled");
                }
                response
            }
            (("Systems", _, Some("SecureBoot")), (None, None)) if is_system => {
                self.secure_boot(core, request)
            }
            (("Systems", _, Some("Actions")), (Some("ComputerSystem.Reset"), None))
                if is_system =>
            {
                reset(core, now, request, caller, |word| {
                    personality.resets.contains(&word)
                })
            }
            (
                ("Systems", _, Some("SecureBoot")),
                (Some("Actions"), Some("SecureBoot.ResetKeys")),
            ) if is_system => self.reset_part(core, now, request, "ResetKeysType"),
            (("Managers", _, Some("Actions")), (Some("Manager.Reset"), None)) if is_manager => {
                self.reset_part(core, now, request, "ResetType")
            }
            (("Systems", None, None), _) => only_get(request, || parts::systems(core, prefix)),
            (("Systems", Some(parts::GPU_BOARD), None), _) if core.hardware.has_gpu_board => {
                only_get(request, || parts::gpu_board(prefix))
            }
            (("Managers", _, Some("NetworkProtocol")), (None, None)) if is_manager => {
                only_get(request, || resource::protocols(core, prefix))
            }
            (("Managers", None, None), _) => only_get(request, || {
                collection(prefix, "Manager", "Managers", personality.manager)
            }),
            (("Chassis", None, None), _) => only_get(request, || {
                collection(prefix, "Chassis", "Chassis", personality.chassis)
            }),
            (("Managers", _, None), (None, None)) if is_manager => {
                only_get(request, || manager(core, prefix))
            }
            (("Chassis", _, None), (None, None)) if is_chassis => self.chassis(core, now, request),
            (("Chassis", _, Some(name @ ("Thermal" | "Power"))), (None, None)) if is_chassis => {
                only_get(request, || sensors::resource(core, now, prefix, name))
            }
            (("SessionService", None, None), _) => {
                let limits = core.limits;
                only_get(request, || {
                    json!({
                        "@odata.id": format!("{prefix}{ROOT}/SessionService"),
                        "@odata.type": "#SessionService.v1_1_8.SessionService",
                        "Id": "SessionService", "Name": "Session Service", "ServiceEnabled": true,
                        "SessionTimeout": limits.redfish_idle.as_secs(),
                        "Sessions": {"@odata.id": format!("{prefix}{ROOT}/SessionService/Sessions")},
                    })
                })
            }
            (("SessionService", Some("Sessions"), None), _) => only_get(request, || {
                let ids = self.sessions.iter().map(|(id, _)| id);
                parts::collection(&format!("{prefix}{ROOT}{SESSIONS}"), "Session", ids)
            }),
            (("SessionService", Some("Sessions"), Some(id)), (None, None)) => {
                self.session(core, request, id)
            }
            _nowhere => RedfishResponse::not_found(request.path),
        }
    }

    fn is_own_logout(&self, request: &Request<'_>, rest: &str, caller: &Caller) -> bool {
        let id = rest.strip_prefix(SESSIONS).and_then(|id| id.get(1..));
        let session = id.and_then(|id| self.sessions.find(id));
        request.method == Method::DELETE
            && session.is_some_and(|session| Some(session.id) == caller.session)
    }

    fn session(&mut self, core: &mut Core, request: &Request<'_>, id: &str) -> RedfishResponse {
        let Some(session) = self.sessions.find(id) else {
            return RedfishResponse::not_found(request.path);
        };
        match *request.method {
            Method::GET | Method::HEAD => {
                RedfishResponse::json(&session_body(request.prefix, session.id, &session.user))
            }
            Method::DELETE => {
                self.sessions.close(id);
                core.counters.sessions_closed += 1;
                RedfishResponse::empty(204)
            }
            _ => RedfishResponse::method_not_allowed("GET, HEAD, DELETE"),
        }
    }

    // --- Login -----------------------------------------------------------------------------------

    fn login(&mut self, core: &mut Core, now: Mono, request: &Request<'_>) -> RedfishResponse {
        let body = request.json();
        let field = |name| body.get(name).and_then(Value::as_str);
        let (Some(name), Some(password)) = (field("UserName"), field("Password")) else {
            return RedfishResponse::bad_request(
                "PropertyMissing",
                "The properties UserName and Password are required strings.",
            );
        };
        if !core.admits(now) {
            return unauthorized(LOCKED);
        }
        let Some(user) = check(core, name, password) else {
            core.bad_login(now);
            return unauthorized(WRONG_LOGIN);
        };
        let full = core.faults.has(FaultKind::SessionFull)
            || self.sessions.len() >= usize::from(core.limits.redfish_sessions_max);
        if full {
            core.counters.sessions_refused += 1;
            return RedfishResponse::vendor(core.personality.session_full);
        }
        core.good_login();
        if accounts::has_dell_factory_password(core) {
            return accounts::dell_demand();
        }
        let id = core.rng.nonzero_u32();
        let token = core.rng.bytes16();
        let body = session_body(request.prefix, id, &user);
        let token = self.sessions.open(now, id, token, user);
        RedfishResponse {
            status: 201,
            body: body.to_string().into_bytes(),
            location: Some(session_path(request.prefix, id)),
            token: Some(token),
            ..RedfishResponse::default()
        }
    }

    fn caller(
        &mut self,
        core: &mut Core,
        now: Mono,
        request: &Request<'_>,
    ) -> Result<Caller, Box<RedfishResponse>> {
        let remote = request.remote;
        if let Some(token) = request.token {
            return match self.sessions.touch(now, token) {
                Some(session) => Ok(Caller {
                    user: Arc::clone(&session.user),
                    session: Some(session.id),
                    remote,
                }),
                None => Err(Box::new(RedfishResponse::error(
                    401,
                    "Base.1.8.NoValidSession",
                    "There is no valid session established with the implementation.",
                ))),
            };
        }
        let Some(authorization) = request.authorization else {
            return Err(unauthorized(WRONG_LOGIN).into());
        };
        if !core.admits(now) {
            return Err(unauthorized(LOCKED).into());
        }
        match basic(core, authorization) {
            Some(user) => {
                core.good_login();
                Ok(Caller {
                    user,
                    session: None,
                    remote,
                })
            }
            None => {
                core.bad_login(now);
                Err(unauthorized(WRONG_LOGIN).into())
            }
        }
    }
}

// --- Credentials ---------------------------------------------------------------------------------

fn check(core: &Core, name: &str, password: &str) -> Option<Arc<str>> {
    let account = core.account(name)?;
    (**account.password.expose() == *password).then(|| Arc::clone(&account.name))
}

fn basic(core: &Core, authorization: &str) -> Option<Arc<str>> {
    let encoded = authorization.strip_prefix("Basic ")?;
    let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
    let (name, password) = decoded.split_once(':')?;
    check(core, name, password)
}

const WRONG_LOGIN: &str = "invalid username or password";
const LOCKED: &str = "the account is locked after too many failed logins";

fn unauthorized(reason: &str) -> RedfishResponse {
    let text = format!(
        "While accessing the resource, the service received an authorization error: {reason}."
    );
    RedfishResponse::error(401, "Base.1.8.ResourceAtUriUnauthorized", &text)
}
