//! `driver_info` of the `redfish` power interface. Keys and texts: Ironic
//! `ironic/drivers/modules/redfish/utils.py` (`parse_driver_info`).

use super::layout::LayoutHint;
use super::{DriverInfoError, python};
use crate::ids::NodeId;
use crate::secret::Secret;
use crate::url::Url;
use serde_json::{Map, Value};
use std::hash::{Hash, Hasher};
use std::net::Ipv6Addr;

/// `redfish_auth_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RedfishAuth {
    /// HTTP basic on every request.
    Basic,
    /// A Redfish session.
    Session,
    /// A session if the BMC offers one, else basic.
    Auto,
}

/// `redfish_verify_ca` and `redfish_certificate_sha256`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum VerifyCa {
    /// Check against the operating system's root certificates, or those in `[redfish]verify_ca`.
    Roots,
    /// Check against the CA file or directory at this path.
    Path(Box<str>),
    /// Accept only the certificate with this SHA-256, in the form of [`parse_fingerprint`].
    Pinned(Box<str>),
    /// Do not check.
    Off,
}

/// The `driver_info` key of a pinned certificate.
pub const CERTIFICATE_KEY: &str = "redfish_certificate_sha256";

/// Returns a SHA-256 as 64 lower-case hexadecimal digits. Also accepts upper case, and the colons
/// or spaces that browsers and OpenSSL print between the bytes.
#[must_use]
pub fn parse_fingerprint(text: &str) -> Option<Box<str>> {
    let digits = text.replace([':', ' '], "").to_ascii_lowercase();
    let is_valid = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| digits.into())
}

/// Lowest TLS version to accept. Only a node can go lower: [`RedfishTarget::allows_tls_1_1`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TlsMinimum {
    /// TLS 1.2
    V1_2,
    /// TLS 1.3
    V1_3,
}

/// A checked Redfish `driver_info`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedfishTarget {
    /// `http://host[:port]` or `https://host[:port]`, no trailing slash; IPv6 literals in brackets.
    pub origin: Box<str>,
    /// Path of the service root, `/redfish/v1/` unless the address had a path.
    pub root: Box<str>,
    /// `redfish_system_id`; `None` means the only member of `Systems`.
    pub system_id: Option<Box<str>>,
    /// User name; without one no credentials are sent.
    pub username: Option<Box<str>>,
    /// Password.
    pub password: Secret<Box<str>>,
    /// How to authenticate; `None` uses the option `[redfish] auth_type`.
    pub auth: Option<RedfishAuth>,
    /// Which certificates to accept.
    pub verify_ca: VerifyCa,
    /// Lowest TLS version; `None` uses the option `[redfish] tls_minimum_version`.
    pub tls_minimum: Option<TlsMinimum>,
    /// Whether `redfish_tls_minimum_version` is 1.1. `tls_minimum` is then 1.2.
    pub allows_tls_1_1: bool,
    /// `redfish_tls_ciphers`, unchecked: only OpenSSL can parse it.
    pub tls_ciphers: Option<Box<str>>,
    /// The UUID that the machine must have.
    pub system_uuid: Option<crate::machine::SystemUuid>,
    /// From the node's record, not from `driver_info`.
    pub layout: LayoutHint,
}

impl RedfishTarget {
    /// The host without brackets, and the port, by default that of the scheme.
    #[must_use]
    pub fn host_and_port(&self) -> (&str, u16) {
        let url = Url::split(&self.origin);
        // `parse_address` has refused an invalid port.
        (url.host_and_port().0, url.web_port().unwrap_or_default())
    }

    /// Whether one BMC session can serve both targets, as it does for the systems of a chassis.
    #[must_use]
    pub fn shares_session_with(&self, other: &Self) -> bool {
        (&self.origin, &self.root, &self.username, &self.password)
            == (&other.origin, &other.root, &other.username, &other.password)
    }
}

/// The `driver_info` key of the machine's UUID.
pub const SYSTEM_UUID_KEY: &str = "redfish_system_uuid";

/// Hashes only `origin` and `system_id`, for speed: a target is looked up for every read from a
/// BMC, and these two fields distinguish nearly all targets.
impl Hash for RedfishTarget {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.origin.hash(state);
        self.system_id.hash(state);
    }
}

/// The default path of the service root, used if `redfish_address` has no path (DSP0266 §6.2).
pub const SERVICE_ROOT: &str = "/redfish/v1/";

/// Longest accepted address; a DNS name has at most 253 characters, and the rest is for scheme,
/// port and path.
pub const ADDRESS_BYTES_MAX: usize = 1024;

/// Every `driver_info` key of the redfish power interface, with its description for the API.
#[must_use]
pub const fn properties() -> &'static [(&'static str, &'static str)] {
    &[
        (
            "redfish_address",
            "Address of the BMC: a host or a URL such as https://bmc.example.com:8443. HTTPS is used where no scheme is \
             given; a path becomes the service root. Required.",
        ),
        (
            "redfish_auth_type",
            "Authentication method: \"basic\", \"session\", or \"auto\" for a session where the BMC offers one and basic \
             otherwise. Optional.",
        ),
        (
            CERTIFICATE_KEY,
            "SHA-256 of the only certificate that the BMC may show. baton then checks no CA, name or date. \
             `baton enroll` sets it. Optional.",
        ),
        ("redfish_password", "Password of the BMC user. Optional."),
        (
            "redfish_system_id",
            "Path of the system to manage, such as /redfish/v1/Systems/1. Only needed where the BMC has more than one. \
             Optional.",
        ),
        (SYSTEM_UUID_KEY, super::SYSTEM_UUID_HELP),
        (
            "redfish_tls_ciphers",
            "OpenSSL cipher list for TLS 1.2 and 1.1, such as AES256-GCM-SHA384. If it fails, or baton was built without \
             OpenSSL, baton offers its usual ECDHE and AEAD cipher suites. Optional.",
        ),
        (
            "redfish_tls_minimum_version",
            "Lowest TLS version to accept: \"1.1\", \"1.2\" or \"1.3\". If baton was built without OpenSSL, \
             1.1 behaves as 1.2. Optional.",
        ),
        (
            "redfish_username",
            "BMC user with the right to read and change the power state. Optional.",
        ),
        (
            "redfish_verify_ca",
            "Whether to check the BMC's certificate: true for the configured or the system's CAs, false for no check, \
             or the path of a CA file or directory. Optional, defaults to true.",
        ),
    ]
}

/// Parses the `driver_info` of a node. Checks run in Ironic's order: address, system id, CA,
/// authentication, TLS.
///
/// # Errors
/// Ironic's message for the first invalid key.
pub fn parse(
    node: NodeId,
    driver_info: &Map<String, Value>,
) -> Result<RedfishTarget, DriverInfoError> {
    let (origin, root) = match driver_info.get("redfish_address") {
        Some(address) if python::is_truthy(address) => address
            .as_str()
            .and_then(parse_address)
            .ok_or_else(|| invalid_address(node, address))?,
        Some(_) | None => {
            return Err(DriverInfoError::Missing(format!(
                "Missing the following Redfish properties in node {node} driver_info: \
                 ['redfish_address']"
            )));
        }
    };
    let has_tls = origin.starts_with("https:");
    Ok(RedfishTarget {
        layout: LayoutHint::default(),
        origin: origin.into(),
        root: root.into(),
        system_id: parse_system_id(node, driver_info)?,
        username: text_of(driver_info.get("redfish_username")).filter(|name| !name.is_empty()),
        password: Secret::new(text_of(driver_info.get("redfish_password")).unwrap_or_default()),
        verify_ca: parse_pin(node, driver_info, has_tls)?,
        auth: parse_auth(node, driver_info)?,
        tls_minimum: parse_tls_minimum(node, driver_info)?,
        allows_tls_1_1: driver_info
            .get("redfish_tls_minimum_version")
            .is_some_and(|version| version == "1.1"),
        tls_ciphers: text_of(driver_info.get("redfish_tls_ciphers"))
            .filter(|list| !list.trim().is_empty()),
        system_uuid: super::parse_system_uuid(driver_info, SYSTEM_UUID_KEY),
    })
}

/// Returns a credential as text. A JSON number is converted to its digits.
fn text_of(value: Option<&Value>) -> Option<Box<str>> {
    value
        .filter(|value| !value.is_null())
        .map(|value| python::display(value).into_boxed_str())
}

/// Returns Ironic's error for an unusable address. A password inside the address is masked.
fn invalid_address(node: NodeId, address: &Value) -> DriverInfoError {
    let shown = Url::split(&python::display(address)).to_string();
    let shown: String = shown.chars().take(ADDRESS_BYTES_MAX).collect();
    DriverInfoError::Invalid(format!(
        "Invalid Redfish address {shown} set in driver_info/redfish_address on node {node}"
    ))
}

/// Splits an address into origin and service root; `None` if it is not a usable HTTP address (RFC
/// 3986 §3).
pub(super) fn parse_address(address: &str) -> Option<(String, String)> {
    if address.len() > ADDRESS_BYTES_MAX {
        return None;
    }
    let url = Url::split(address);
    let scheme = match url.prefix.to_ascii_lowercase().as_str() {
        "" | "https://" => "https",
        "http://" => "http",
        _ => return None,
    };
    // Refuse `user:password@` in the address. Credentials belong in `redfish_username` and
    // `redfish_password`.
    if url.login.is_some() {
        return None;
    }
    let authority = parse_authority(url.host)?;
    let path = url.path.split('#').next().unwrap_or_default();
    let path = path.trim_end_matches('/');
    let root = if path.is_empty() {
        SERVICE_ROOT.to_owned()
    } else if path.bytes().all(is_path_byte) {
        format!("{path}/")
    } else {
        return None;
    };
    Some((format!("{scheme}://{authority}"), root))
}

/// Checks `host[:port]` and puts a bare IPv6 address into brackets.
fn parse_authority(authority: &str) -> Option<String> {
    if authority.parse::<Ipv6Addr>().is_ok() {
        return Some(format!("[{}]", authority.to_ascii_lowercase()));
    }
    let (host, port) = if let Some(literal) = authority.strip_prefix('[') {
        let (literal, after) = literal.split_once(']')?;
        literal.parse::<Ipv6Addr>().ok()?;
        let port = match after.strip_prefix(':') {
            Some(port) => Some(port),
            None if after.is_empty() => None,
            None => return None,
        };
        (format!("[{}]", literal.to_ascii_lowercase()), port)
    } else {
        let (host, port) = match authority.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (authority, None),
        };
        let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
        if host.is_empty() || host.len() > 255 || !host.bytes().all(known) {
            return None;
        }
        (host.to_ascii_lowercase(), port)
    };
    match port {
        None | Some("") => Some(host),
        Some(port) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            let port: u16 = port.parse().ok().filter(|port| *port > 0)?;
            Some(format!("{host}:{port}"))
        }
        Some(_) => None,
    }
}

/// Whether a byte may appear in the path of an HTTP request line (RFC 3986 §3.3).
const fn is_path_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric()
        || matches!(
            byte,
            b'/' | b'-'
                | b'.'
                | b'_'
                | b'~'
                | b'%'
                | b':'
                | b'@'
                | b'!'
                | b'$'
                | b'&'
                | b'\''
                | b'('
                | b')'
                | b'*'
                | b'+'
                | b','
                | b';'
                | b'='
        )
}

/// Parses `redfish_system_id` and percent-encodes it like Python's `urllib.parse.quote`. A relative
/// path gets a leading slash.
fn parse_system_id(
    node: NodeId,
    driver_info: &Map<String, Value>,
) -> Result<Option<Box<str>>, DriverInfoError> {
    match driver_info.get("redfish_system_id") {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(id)) if id.is_empty() => Ok(None),
        Some(Value::String(id)) if id.len() <= ADDRESS_BYTES_MAX => {
            let mut quoted = String::with_capacity(id.len().saturating_add(1));
            if !id.starts_with('/') {
                quoted.push('/');
            }
            for byte in id.bytes() {
                if byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-' | b'~' | b'/')
                {
                    quoted.push(char::from(byte));
                } else {
                    quoted.push_str(&format!("%{byte:02X}"));
                }
            }
            Ok(Some(quoted.into()))
        }
        Some(other) => {
            let shown: String = python::display(other)
                .chars()
                .take(ADDRESS_BYTES_MAX)
                .collect();
            Err(DriverInfoError::Invalid(format!(
                "Invalid value \"{shown}\" set in driver_info/redfish_system_id on node {node}. \
                 The value should be a path (string) to the resource that the driver will interact \
                 with. For example: /redfish/v1/Systems/1"
            )))
        }
    }
}

/// Parses `redfish_verify_ca`. A text with a slash counts as a path, which is only checked when a
/// connection needs it.
fn parse_verify_ca(
    node: NodeId,
    driver_info: &Map<String, Value>,
) -> Result<VerifyCa, DriverInfoError> {
    let of = |verify| {
        if verify {
            VerifyCa::Roots
        } else {
            VerifyCa::Off
        }
    };
    let found = match driver_info.get("redfish_verify_ca") {
        None => Some(VerifyCa::Roots),
        Some(Value::Bool(verify)) => Some(of(*verify)),
        Some(Value::String(text)) if text.contains('/') => {
            Some(VerifyCa::Path(text.as_str().into()))
        }
        Some(Value::String(text)) => python::bool_from_str(text).map(of),
        Some(Value::Null | Value::Number(_) | Value::Array(_) | Value::Object(_)) => None,
    };
    found.ok_or_else(|| {
        let shown = shown_value(driver_info, "redfish_verify_ca");
        DriverInfoError::Invalid(format!(
            "Invalid value type set in driver_info/redfish_verify_ca on node {node}. The value \
             should be a Boolean or the path to a file/directory, not \"{shown}\""
        ))
    })
}

/// Parses `redfish_certificate_sha256`, which takes the place of the CAs in `verify_ca`.
fn parse_pin(
    node: NodeId,
    driver_info: &Map<String, Value>,
    has_tls: bool,
) -> Result<VerifyCa, DriverInfoError> {
    let verify_ca = parse_verify_ca(node, driver_info)?;
    let pin = driver_info.get(CERTIFICATE_KEY);
    let Some(pin) = pin.filter(|pin| !pin.is_null()) else {
        return Ok(verify_ca);
    };
    let problem = match pin.as_str().and_then(parse_fingerprint) {
        Some(_) if !has_tls => "cannot be used with an address that begins with http://",
        Some(pin) if verify_ca != VerifyCa::Off => return Ok(VerifyCa::Pinned(pin)),
        Some(_) => "cannot be used while redfish_verify_ca is false",
        None => "must have 64 hexadecimal digits",
    };
    let text = format!("driver_info/{CERTIFICATE_KEY} of node {node} {problem}.");
    Err(DriverInfoError::Invalid(text))
}

/// `redfish_auth_type`.
fn parse_auth(
    node: NodeId,
    driver_info: &Map<String, Value>,
) -> Result<Option<RedfishAuth>, DriverInfoError> {
    let Some(value) = driver_info.get("redfish_auth_type") else {
        return Ok(None);
    };
    match value.as_str() {
        Some("basic") => Ok(Some(RedfishAuth::Basic)),
        Some("session") => Ok(Some(RedfishAuth::Session)),
        Some("auto") => Ok(Some(RedfishAuth::Auto)),
        Some(_) | None => {
            let shown = shown_value(driver_info, "redfish_auth_type");
            Err(DriverInfoError::Invalid(format!(
                "Invalid value \"{shown}\" set in driver_info/redfish_auth_type on node {node}. \
                 The value should be one of \"basic\", \"session\" or \"auto\"."
            )))
        }
    }
}

/// Parses `redfish_tls_minimum_version`. rustls has no TLS 1.1, so `1.1` means 1.2.
fn parse_tls_minimum(
    node: NodeId,
    driver_info: &Map<String, Value>,
) -> Result<Option<TlsMinimum>, DriverInfoError> {
    let value = match driver_info.get("redfish_tls_minimum_version") {
        None | Some(Value::Null) => return Ok(None),
        Some(value) => value,
    };
    match value.as_str() {
        Some("1.1" | "1.2") => Ok(Some(TlsMinimum::V1_2)),
        Some("1.3") => Ok(Some(TlsMinimum::V1_3)),
        Some(_) | None => {
            let shown = shown_value(driver_info, "redfish_tls_minimum_version");
            Err(DriverInfoError::Invalid(format!(
                "Invalid value \"{shown}\" set in driver_info/redfish_tls_minimum_version on node \
                 {node}. The value should be one of \"1.1\", \"1.2\", or \"1.3\"."
            )))
        }
    }
}

/// A value as it appears in a message, cut to a readable length.
fn shown_value(driver_info: &Map<String, Value>, key: &str) -> String {
    driver_info
        .get(key)
        .map(python::display)
        .unwrap_or_default()
        .chars()
        .take(ADDRESS_BYTES_MAX)
        .collect()
}

#[cfg(test)]
mod tests;
