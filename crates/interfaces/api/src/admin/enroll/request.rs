//! Reads the body that both requests have, and the file in it.

use crate::admin::caller::Caller;
use crate::admin::error::AdminError;
use crate::admin::typed::JsonBody;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::{EnrollHead, EnrollRequest};
use baton_fleet::kinds::enroll::{Defaults, Entry, Planner, Trust, entries};
use baton_inventory::{FILE_BYTES_MAX, Machine, ROWS_MAX};
use baton_model::driver::redfish::parse_fingerprint;
use baton_model::node::rack;
use baton_model::precondition::Confirmation;
use baton_model::secret::Secret;
use std::collections::HashSet;
use std::sync::Arc;

/// Maximum size of a body: the largest file in base64, and for each row a SHA-256 in both lists.
pub(in crate::admin) const BODY_BYTES_MAX: usize = FILE_BYTES_MAX / 3 * 4 + ROWS_MAX * 2 * 100;

/// Maximum number of files that a conductor reads at once. The largest one takes a core for
/// seconds, and hundreds of megabytes.
pub(in crate::admin) const READS_MAX: usize = 2;

/// Maximum length of the default user name and password, which are copied into each row. IPMI
/// allows 20 bytes, and no known Redfish BMC more than 127.
const CREDENTIAL_BYTES_MAX: usize = 256;

/// A request with the rows of its file.
pub(super) struct Request {
    pub(super) head: EnrollHead,
    pub(super) entries: Vec<Entry>,
    pub(super) planner: Planner,
    pub(super) confirmed: Confirmation,
    /// Whether a preview is sent as lines of JSON instead of one document.
    pub(super) wants_lines: bool,
}

impl Request {
    pub(super) async fn read(
        caller: &Caller,
        body: JsonBody<EnrollRequest>,
    ) -> Result<Self, AdminError> {
        let permit = Arc::clone(&caller.admin.file_reads).acquire_owned().await;
        caller.admin.ports.proposer.barrier().await?;
        let caller = caller.clone();
        let read = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            Self::parse(&caller, &body)
        });
        let failed = |_| unusable("The file could not be read.");
        read.await.map_err(failed)?
    }

    fn parse(Caller { admin, api, .. }: &Caller, body: &[u8]) -> Result<Self, AdminError> {
        // The message of the parser would quote a password that is not a string.
        let body: EnrollRequest = serde_json::from_slice(body).map_err(|_| {
            AdminError::bad(
                "Send `file` in base64, and optionally the texts `username`, `password` and `rack`, the lists \
                 `trust` and `trust_changed`, the number `as_of`, and the flags `retry_logins`, `check_hardware`, `logins_only` and `lines`.",
            )
        })?;
        let given = |text: Option<String>| text.filter(|text| !text.is_empty());
        let mut credentials = body.username.iter().chain(&body.password);
        if credentials.any(|text| text.len() > CREDENTIAL_BYTES_MAX) {
            let text = format!("A user name or password has at most {CREDENTIAL_BYTES_MAX} bytes.");
            return Err(unusable(text));
        }
        let rack = given(body.rack).map(|rack| rack::name_for(&rack).map(String::from));
        let defaults = Defaults {
            username: given(body.username),
            password: given(body.password).map(Secret::new),
            rack: rack.transpose().map_err(unusable)?,
        };
        let trust = Trust {
            first: fingerprints(&body.trust)?,
            changed: fingerprints(&body.trust_changed)?,
        };
        let file = STANDARD.decode(body.file);
        let file = file.map_err(|_| unusable("`file` is not in base64."))?;
        let mut inventory =
            baton_inventory::read(&file).map_err(|error| unusable(error.to_string()))?;
        if admin.ports.observer.is_some() {
            for machine in inventory.rows.iter_mut().flat_map(|row| &mut row.machine) {
                reduce_to_observe(machine, &defaults);
            }
        }
        let (state, options) = (admin.ports.state.copy(), api.options());
        let (mut entries, warnings) = entries(&state, inventory.rows, &defaults);
        if let Some(rows) = body.rows.map(HashSet::<_>::from_iter) {
            entries.retain(|entry| rows.contains(&[entry.place.to_string(), entry.name.clone()]));
        }
        let confirmed = state.confirm(state.nodes().map(Arc::as_ref), admin.ports.env.clock.wall());
        Ok(Self {
            head: EnrollHead {
                format: inventory.format.to_owned(),
                warnings: inventory.warnings.into_iter().chain(warnings).collect(),
                total: entries.len(),
                as_of: confirmed.as_of,
            },
            entries,
            planner: Planner {
                state: admin.ports.state.clone(),
                detector: Arc::clone(&admin.detector),
                provided: options.provided,
                serves_files: options.serves_files,
                enabled: options.enabled.clone(),
                default_resource_class: options.default_resource_class.clone(),
                trust,
                retries_logins: body.retry_logins,
                logins_only: body.logins_only,
                checks_hardware: body.check_hardware,
            },
            confirmed: confirmed.with_preview(body.as_of),
            wants_lines: body.lines,
        })
    }
}

/// Removes what only the machine's real manager has: its interfaces, its conductor group and, if
/// the request names another one, its account.
fn reduce_to_observe(machine: &mut Machine, defaults: &Defaults) {
    let mut fields = machine.fields.expose().clone();
    fields.retain(|key, _| ["uuid", "driver_info", "resource_class"].contains(&key.as_str()));
    if let Some(serde_json::Value::Object(info)) = fields.get_mut("driver_info") {
        // Only without the key does the enrollment prevent a second login with a wrong password.
        info.retain(|key, value| key != "redfish_auth_type" || value != "auto");
    }
    machine.fields = Secret::new(fields);
    machine.disk = None;
    if defaults.username.is_some() {
        (machine.username, machine.password) = (None, None);
    }
}

fn fingerprints(texts: &[String]) -> Result<HashSet<Box<str>>, AdminError> {
    let parsed: Option<_> = texts.iter().map(|text| parse_fingerprint(text)).collect();
    parsed.ok_or_else(|| unusable("The SHA-256 of a certificate has 64 hexadecimal digits."))
}

fn unusable(text: impl Into<String>) -> AdminError {
    AdminError::new(StatusCode::UNPROCESSABLE_ENTITY, text)
}
