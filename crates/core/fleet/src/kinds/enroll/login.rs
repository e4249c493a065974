//! Decides how the node of a row logs in to its BMC: detects the protocol, judges the certificate,
//! and builds `driver_info`. Nothing here sends a password.

use super::matching::{Address, has_other_credentials, is_verified};
use super::row::{Info, Wanted, protocol_of, target, word};
use baton_inventory::Protocol;
use baton_model::driver::passwords::{self, is_same_target};
use baton_model::driver::redfish::CERTIFICATE_KEY;
use baton_model::hardware::bmc_target;
use baton_model::machine::BmcError;
use baton_model::node::logins::RequiredChange;
use baton_model::node::record::NodeRecord;
use baton_model::port::machine::{Certificate, Machines, Service};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum number of BMCs that a conductor detects at once, with two sockets each. Detection
/// bypasses the sync pool; this is an eighth of the calls that the pool allows.
const DETECTIONS_MAX: usize = 256;

/// How long a BMC may take to show its protocol. A slow one needs seconds for a TLS handshake.
const DETECTION_LIMIT: Duration = Duration::from_secs(10);

/// The key that selects Redfish sessions or basic authentication.
pub(super) const AUTH_TYPE: &str = "redfish_auth_type";

const NO_CREDENTIALS: &str = "the row has no user name or no password; add them to the file, or give defaults (`--username`)";

/// Detects the protocols of BMCs, for all enrollments of a conductor.
pub struct Detector {
    pub(super) machines: Arc<dyn Machines>,
    permits: Semaphore,
}

impl Detector {
    /// Creates the detector of a conductor.
    pub fn new(machines: Arc<dyn Machines>) -> Self {
        let permits = Semaphore::new(DETECTIONS_MAX);
        Self { machines, permits }
    }
}

/// The certificates that the user has accepted, by their SHA-256.
#[derive(Default)]
pub struct Trust {
    /// For BMCs that baton has not trusted before.
    pub first: HashSet<Box<str>>,
    /// For BMCs that had another certificate.
    pub changed: HashSet<Box<str>>,
}

/// What is known about the BMC of a row, even if the row fails.
#[derive(Default)]
pub(super) struct Found {
    pub(super) protocol: Option<Protocol>,
    pub(super) certificate: Option<Certificate>,
    /// What the operator may not expect of the result.
    pub(super) warning: Option<String>,
}

impl Found {
    /// Adds to the warning.
    pub(super) fn warn(&mut self, text: &str) {
        let first = self.warning.take().map(|first| format!("{first}; "));
        self.warning = Some(first.unwrap_or_default() + text);
    }
}

/// How a node is to log in.
pub(super) struct BmcAccess {
    pub(super) protocol: Protocol,
    /// The whole `driver_info`.
    pub(super) info: Info,
    /// The SHA-256 of a certificate that `info` pins, and that the user has yet to accept.
    pub(super) unaccepted: Option<String>,
    /// Whether `info` allows only Redfish sessions, until the node is verified. A wrong password is
    /// then refused once, and not again for basic authentication.
    pub(super) has_no_fallback: bool,
}

impl BmcAccess {
    pub(super) async fn new(
        detector: &Detector,
        wanted: &Wanted,
        node: Option<&NodeRecord>,
        trust: &Trust,
        found: &mut Found,
    ) -> Result<Self, String> {
        match node {
            Some(node) if is_verified(node) => {
                Self::kept(detector, wanted, node, trust, found).await
            }
            _ => Self::from_row(detector, wanted, node, trust, found).await,
        }
    }

    /// Keeps the login of a verified node, whose password may have been rotated since the file was
    /// written. Only its certificate and further keys of `driver_info` can change.
    async fn kept(
        detector: &Detector,
        wanted: &Wanted,
        node: &NodeRecord,
        trust: &Trust,
        found: &mut Found,
    ) -> Result<Self, String> {
        let target = bmc_target(node).map_err(|error| error.to_string())?;
        let protocol = protocol_of(&target).ok_or("the node has no BMC")?;
        let mut info = node.driver_info.to_map();
        found.protocol = Some(protocol);
        if !wanted.protocols().contains(&protocol) {
            return Err(format!(
                "the row has another protocol than the node, which uses {}; correct the row, or delete the node first with `baton remove`",
                word(protocol)
            ));
        }
        add_further_keys(&mut info, wanted)?;
        // Power sync reports a BMC that does not respond; the node is enrolled all the same.
        if protocol == Protocol::Redfish
            && let Ok((_, _, service)) =
                detect(detector, vec![(protocol, info.clone())], found).await
        {
            found.certificate = service.certificate;
        }
        if let Some(sha256) = untrusted(found) {
            check_changed(sha256, trust)?;
            // Only somebody who knows the password may have it sent to another server.
            if wanted.password.is_none() || has_other_credentials(node, wanted) {
                let text = "to accept a changed certificate, the row needs the current user name and password";
                return Err(text.to_owned());
            }
            info.insert(CERTIFICATE_KEY.into(), sha256.into());
        }
        Ok(Self {
            protocol,
            info,
            unaccepted: None,
            has_no_fallback: false,
        })
    }

    /// Gives a verified node the address and the password of its row. It keeps its other settings,
    /// and the UUID of its machine.
    pub(super) async fn moved(
        detector: &Detector,
        wanted: &Wanted,
        node: &NodeRecord,
        trust: &Trust,
        found: &mut Found,
    ) -> Result<Self, String> {
        let own = bmc_target(node).map_err(|error| error.to_string())?;
        let protocol = protocol_of(&own).filter(|own| wanted.protocols().contains(own));
        let protocol =
            protocol.ok_or("the row has another BMC and another protocol than the node")?;
        let (stored, key) = (node.driver_info.to_map(), |name: &str| {
            format!("{}_{name}", word(protocol))
        });
        let mut given = wanted.info(protocol);
        given.extend(
            wanted
                .username
                .as_deref()
                .map(|name| (key("username"), name.into())),
        );
        given.extend(
            wanted
                .password
                .as_ref()
                .map(|own| (key("password"), own.expose().as_str().into())),
        );
        given.extend(
            node.system_uuid()
                .map(|uuid| (own.system_uuid_key().to_owned(), serde_json::json!(uuid))),
        );
        let mut info = stored.clone();
        info.remove("ipmi_port");
        info.extend(given.clone());
        let mut kept = info.clone();
        passwords::edit(&stored, &mut kept, |key| given.contains_key(key));
        if let Some(lost) = info.keys().find(|key| !kept.contains_key(*key)) {
            return Err(format!(
                "for the new address, the row also needs driver_info/{lost}"
            ));
        }
        let (_, mut info, service) = detect(detector, vec![(protocol, info)], found).await?;
        (found.protocol, found.certificate) = (Some(protocol), service.certificate);
        found.warning =
            Some("moves to the new address only if its own machine responds there".to_owned());
        if let Some(sha256) = untrusted(found) {
            check_changed(sha256, trust)?;
            info.insert(CERTIFICATE_KEY.into(), sha256.into());
        }
        Ok(Self {
            protocol,
            info,
            unaccepted: None,
            has_no_fallback: false,
        })
    }

    async fn from_row(
        detector: &Detector,
        wanted: &Wanted,
        node: Option<&NodeRecord>,
        trust: &Trust,
        found: &mut Found,
    ) -> Result<Self, String> {
        let stored = node.map(|node| node.driver_info.to_map());
        let stored = stored.unwrap_or_default();
        let own = node.and_then(|node| own_protocol(node, wanted));
        let has_credentials = wanted.username.is_some() && wanted.password.is_some();
        if own.is_none() && !has_credentials {
            return Err(NO_CREDENTIALS.to_owned());
        }
        let mut base = stored.clone();
        if own.is_none() {
            base.retain(|key, _| !key.starts_with("ipmi_") && !key.starts_with("redfish_"));
        }
        // An earlier run has set it, which says nothing about the BMC.
        let had_no_fallback = base.get(AUTH_TYPE).is_some_and(|kind| kind == "session");
        if had_no_fallback {
            base.remove(AUTH_TYPE);
        }
        let protocols = wanted.protocols().iter().copied();
        let protocols = protocols.filter(|protocol| own.is_none_or(|own| own == *protocol));
        let candidates = protocols.map(|protocol| {
            let mut info = base.clone();
            info.extend(wanted.info(protocol));
            (protocol, info)
        });
        let (protocol, mut info, service) = detect(detector, candidates.collect(), found).await?;
        (found.protocol, found.certificate) = (Some(protocol), service.certificate);

        let mut unaccepted = None;
        if let Some(sha256) = untrusted(found) {
            if info.insert(CERTIFICATE_KEY.into(), sha256.into()).is_some() {
                check_changed(sha256, trust)?;
            } else if !trust.first.contains(sha256) {
                unaccepted = Some(sha256.to_owned());
            }
        }
        let has_no_fallback = service.tries_two_logins && !info.contains_key(AUTH_TYPE);
        if has_no_fallback || had_no_fallback {
            info.entry(AUTH_TYPE).or_insert_with(|| "session".into());
        }
        let key = |name: &str| format!("{}_{name}", word(protocol));
        if let Some(username) = &wanted.username {
            info.insert(key("username"), username.as_str().into());
        }
        let password = key("password");
        let can_stay = info.contains_key(&password) && is_same_target(&password, &stored, &info);
        match wanted.password.as_ref().map(|own| own.expose().as_str()) {
            Some(own) if can_stay && node.is_some_and(|node| has_newer_password(node, own)) => {}
            Some(own) => drop(info.insert(password, own.into())),
            None if can_stay => {}
            None => return Err(NO_CREDENTIALS.to_owned()),
        }
        target(protocol, &info)?;
        Ok(Self {
            protocol,
            info,
            unaccepted,
            has_no_fallback,
        })
    }
}

/// Whether an unverified node has a password that has replaced that of its row, or is about to.
fn has_newer_password(node: &NodeRecord, of_row: &str) -> bool {
    let is_unrefuted = node.login_refused.is_none();
    match node.previous_password() {
        Some(previous) => is_unrefuted || previous.entry.to_map().values().any(|one| one == of_row),
        None => is_unrefuted && node.required_change() == Some(RequiredChange::Done),
    }
}

/// Adds the row's `driver_info` to that of a verified node, which keeps the credentials it has.
fn add_further_keys(info: &mut Info, wanted: &Wanted) -> Result<(), String> {
    let stored = info.clone();
    for (key, value) in wanted
        .field("driver_info")
        .as_object()
        .into_iter()
        .flatten()
    {
        let is_credential = ["_username", "_password", "_kg_key"]
            .iter()
            .any(|end| key.ends_with(end));
        if is_credential && stored.contains_key(key) {
            continue;
        }
        let mut edited = stored.clone();
        edited.insert(key.clone(), value.clone());
        passwords::edit(&stored, &mut edited, |_| false);
        if stored.keys().any(|key| !edited.contains_key(key)) {
            return Err(format!(
                "the row has another `{key}` than the node, which would send a password elsewhere; correct the row, or the node"
            ));
        }
        info.insert(key.clone(), value.clone());
    }
    Ok(())
}

/// Returns the protocol of a node, unless the row names another BMC or another protocol.
fn own_protocol(node: &NodeRecord, wanted: &Wanted) -> Option<Protocol> {
    let own = bmc_target(node).ok()?;
    let protocol = protocol_of(&own).filter(|own| wanted.protocols().contains(own))?;
    let named = target(protocol, &wanted.info(protocol)).ok()?;
    (Address::of(&own) == Address::of(&named)).then_some(protocol)
}

/// Returns the SHA-256 of a certificate that the node would refuse.
fn untrusted(found: &Found) -> Option<&str> {
    let certificate = found.certificate.as_ref()?;
    (!certificate.is_trusted).then_some(certificate.sha256.as_str())
}

fn check_changed(sha256: &str, trust: &Trust) -> Result<(), String> {
    if trust.changed.contains(sha256) {
        return Ok(());
    }
    Err(format!(
        "the certificate of the BMC has changed; if you know why, accept it with `baton enroll FILE --trust {sha256}`"
    ))
}

/// Tries the candidates at once, and returns the first of them whose protocol the BMC has.
async fn detect(
    detector: &Detector,
    candidates: Vec<(Protocol, Info)>,
    found: &mut Found,
) -> Result<(Protocol, Info, Service), String> {
    let _permit = detector.permits.acquire().await;
    let mut results = FuturesOrdered::new();
    for (protocol, info) in candidates {
        let target = target(protocol, &info)?;
        results.push_back(async move {
            let result = detector.machines.detect(&target, DETECTION_LIMIT).await;
            (protocol, info, result)
        });
    }
    let (mut unconfirmed, mut errors, mut cause) = (None, Vec::new(), None);
    while let Some((protocol, info, result)) = results.next().await {
        match result {
            Ok(service) if service.is_confirmed => {
                found.warning = cause.map(|cause| {
                    format!("uses IPMI, without virtual media, BIOS settings and firmware updates. Redfish: {cause}")
                });
                return Ok((protocol, info, service));
            }
            Ok(service) => {
                cause = Some("the service root demands a login".to_owned());
                unconfirmed = Some((protocol, info, service));
            }
            Err(error) => {
                // The usual causes have one text for all BMCs, so that the preview shows them once.
                cause = Some(match error {
                    BmcError::Unreachable { .. } => "no connection".to_owned(),
                    BmcError::Silent { .. } => "no response".to_owned(),
                    _ => error.to_string(),
                });
                errors.push(match protocol {
                    Protocol::Redfish => format!("Redfish: {error}"),
                    Protocol::Ipmi => format!("IPMI: {error}"),
                });
            }
        }
    }
    unconfirmed.ok_or_else(|| format!("found no BMC at the address. {}", errors.join(". ")))
}
