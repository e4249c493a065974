//! The options that baton reads differently from Ironic, or that it derives from other options.

use super::values::{Value, Values};
use crate::option::Kind as _;
use crate::option::spec::Spec;
use baton_model::inspection::options::Hook;
use baton_model::url::Url;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Ironic's options that baton does not have, but whose meaning goes into other options.
pub(super) const ABSORBED: &[&str] = &[
    "api.enable_ssl_api",
    "api.unix_socket",
    "api.unix_socket_mode",
    "inspector.default_hooks",
    "oslo_middleware.enable_proxy_headers_parsing",
    "oslo_policy.enforce_new_defaults",
    "ssl.cert_file",
    "ssl.key_file",
];

/// Returns the value that gives the option its meaning in Ironic; `None` to leave it unset. Adds to
/// `notes` what the operator has to know. `folders` are those in which Ironic looks for files.
pub(super) fn value_for(
    spec: &Spec,
    values: &Values,
    folders: &[PathBuf],
    notes: &mut Vec<String>,
) -> Option<Value> {
    let own = values.get(spec.section, spec.key);
    let own = own.filter(|_| !spec.is_ours());
    let is_given = own.as_ref().is_some_and(|own| own.place.is_some());
    let mut note = |text: &str| notes.push(text.to_owned());
    match (spec.section, spec.key) {
        ("api", "host_ip") if values.given("api", "unix_socket").is_some() => {
            note("baton has no Unix socket; point the proxy to this address and a free `port`");
            Some(Value::implied("127.0.0.1"))
        }
        ("DEFAULT", "host") | ("api", "host_ip") if is_given => {
            note("check it for each conductor");
            own
        }
        ("api", "public_endpoint") | ("deploy", "http_url") if is_given => {
            note(
                "points to Ironic; set the address of baton, if it is not the one that it listens on",
            );
            None
        }
        ("deploy", "external_http_url" | "external_callback_url") if is_given => {
            note("check that it leads to `listen` or `tls_listen` of this conductor");
            own
        }
        ("deploy", "tls_listen") if has_tls(values) => {
            // `tls_listen` needs `listen`.
            address_in(&values.given("deploy", "http_url")?.text, "http")?;
            let url = values.given("deploy", "external_http_url")?;
            let address = address_in(&url.text, "https")?;
            note("from `external_http_url`, with the certificate of the API");
            Some(with_text(url, &address.to_string()))
        }
        ("deploy", "tls_listen") => {
            let url = values.given("deploy", "external_http_url")?;
            if Url::split(&url.text).has_scheme("https") {
                note(
                    "nothing serves `external_http_url`, so virtual media fails; set this option to its port, with `cert_file` and `key_file`",
                );
            }
            None
        }
        ("deploy", "dhcp_hosts_directory") => {
            match &*values.given("dhcp", "dhcp_provider")?.text {
                "dnsmasq" => note(
                    "baton writes no boot options for dnsmasq, so no machine boots from the network until dnsmasq has \
                     `dhcp-boot` lines for iPXE and for baton's `/boot.ipxe`; this option limits them to baton's \
                     machines. See docs/how-to/installers.md",
                ),
                "none" => note(
                    "for network boot, your DHCP server must name baton's `/boot.ipxe` in place of Ironic's; with \
                     dnsmasq, this option limits that to baton's machines",
                ),
                _ => {}
            }
            None
        }
        ("deploy", "listen") => {
            let url = values.given("deploy", "http_url")?;
            let address = address_in(&url.text, "http");
            note(match address {
                Some(_) => {
                    "from `http_url`; if Ironic's web server stays on this host, choose another \
                     port, and name that port in the DHCP server"
                }
                None => {
                    "set it to the address and port from which machines boot, such as \
                     \"192.0.2.1:8080\"; without it, nothing can be deployed or cleaned"
                }
            });
            Some(Value {
                text: address?.to_string(),
                ..url
            })
        }
        ("api", "cert_file" | "key_file") => {
            let file = values.given(certificate_section(values), spec.key);
            if has_tls(values) {
                return file;
            }
            if file.or(own).is_some() {
                note("Ironic does not use it, because `enable_ssl_api` is false");
            }
            None
        }
        ("api", "enable_proxy_headers_parsing") => values.get("oslo_middleware", spec.key),
        ("oslo_policy", "enforce_scope") if has_keystone(values) => {
            let has_new = values.given("oslo_policy", "enforce_new_defaults");
            if has_new.is_some_and(|has_new| has_new.flag() != Some(true)) {
                note(
                    "`enforce_new_defaults` is always true in baton; write the former rules that \
                     you need into the policy file",
                );
            }
            Some(Value::implied("true"))
        }
        // Ironic applies policy rules only with Keystone.
        ("DEFAULT", "rbac_service_role_elevated_access") | ("oslo_policy", "policy_file")
            if !is_given && !has_keystone(values) =>
        {
            None
        }
        ("oslo_policy", "policy_file") => {
            let own = own?;
            // `protection` reports a folder that cannot be searched.
            let found = find(folders, &own.text).unwrap_or_default();
            let mut path = found.filter(|path| path.is_file());
            if path.is_none() && is_given {
                note("there is no such file on this host; copy it there");
                path = folders.first().map(|folder| folder.join(&own.text));
            } else if path.is_none() {
                let searched: Vec<_> = folders.iter().map(|at| at.display().to_string()).collect();
                note(&format!(
                    "there is no {} in {}; if Ironic has a policy file, set its path",
                    own.text,
                    searched.join(" or ")
                ));
            }
            Some(Value {
                text: path?.display().to_string(),
                ..own
            })
        }
        // In keystonemiddleware, -1 disables the cache.
        ("keystone_authtoken", "token_cache_time") => own.map(|own| match &*own.text {
            "-1" => with_text(own, "0"),
            _ => own,
        }),
        // In baton the address opens ports, even for consoles that are not of the `socat` kind.
        ("console", "socat_address") if !is_given => {
            let consoles = values.given("DEFAULT", "enabled_console_interfaces")?;
            let own = own.filter(|_| consoles.text.contains("socat"))?;
            note("name Nova's serial proxies in `socat_allowed_clients`");
            Some(own)
        }
        ("inspector", "hooks") => {
            let own = own?;
            if own.unresolved.is_some() {
                return Some(own);
            }
            let is_known = |hook: &&str| Hook::read(&(*hook).into()).is_ok();
            let (known, others): (Vec<_>, Vec<_>) = own.items().partition(is_known);
            for hook in others {
                note(&format!("baton does not have {}", own.shown(hook)));
            }
            let text = known.join(",");
            Some(with_text(own, &text))
        }
        ("oslo_messaging_notifications", "driver") => {
            let own = own?;
            let mut chosen = "noop";
            for driver in own.items() {
                match driver {
                    "noop" => {}
                    "messagingv2" => chosen = "messagingv2",
                    "messaging" => {
                        note("`messagingv2` instead of `messaging`");
                        chosen = "messagingv2";
                    }
                    "prometheus_exporter" => note(
                        "instead of `prometheus_exporter`, the admin endpoint serves the sensors \
                         at /metrics/machines",
                    ),
                    other => note(&format!("baton does not have {}", own.shown(other))),
                }
            }
            Some(with_text(own, chosen))
        }
        // Ironic leaves disallowed steps out of automated cleaning too.
        ("conductor", "clean_step_priority_override") => {
            let Some(disallowed) = values.given("api", "disallow_clean_steps") else {
                return own;
            };
            let own = own.unwrap_or_else(|| Value::implied(""));
            let off = disallowed.items().map(|step| format!(",{step}:0"));
            let text = own.text.clone() + &off.collect::<String>();
            note("has the priority 0 for the steps in `api.disallow_clean_steps`");
            Some(with_text(own, &text))
        }
        ("conductor", "configdrive_swift_temp_url_duration") if !is_given => {
            let is_used = values.given("deploy", "configdrive_use_object_store")?;
            let timeout = values.given("conductor", "deploy_callback_timeout");
            let timeout = timeout.map_or(Some(1800), |timeout| timeout.text.parse::<u32>().ok());
            let seconds = match timeout.filter(|_| is_used.flag() == Some(true))? {
                0 => 1800,
                timeout => timeout.saturating_add(120),
            };
            Some(Value::implied(seconds.to_string()))
        }
        _ => own,
    }
}

fn with_text(value: Value, text: &str) -> Value {
    Value {
        text: text.to_owned(),
        ..value
    }
}

/// Whether Ironic checks tokens with Keystone.
pub(super) fn has_keystone(values: &Values) -> bool {
    let strategy = values.get("DEFAULT", "auth_strategy");
    strategy.is_some_and(|strategy| strategy.text == "keystone")
}

/// Whether Ironic serves its API with TLS.
pub(super) fn has_tls(values: &Values) -> bool {
    let is_on = values.get("api", "enable_ssl_api");
    is_on.is_some_and(|is_on| is_on.flag() == Some(true))
}

/// The section with the certificate of the API. Ironic falls back to `[ssl]` unless `[api]` has
/// both files (`common/wsgi_service.py`).
pub(super) fn certificate_section(values: &Values) -> &'static str {
    let has = |key| values.given("api", key).is_some();
    if has("cert_file") && has("key_file") {
        "api"
    } else {
        "ssl"
    }
}

/// Finds a file or directory as oslo.config does: `name` is absolute, or in one of `folders`.
///
/// # Errors
/// It is unknown whether the file exists, for example because permission is denied.
pub(super) fn find(folders: &[PathBuf], name: &str) -> Result<Option<PathBuf>, String> {
    for folder in folders {
        let path = folder.join(name);
        let exists = path.try_exists().map_err(|error| {
            let path = path.display().to_string();
            let first_line = path.lines().next().unwrap_or_default();
            format!("cannot look for {first_line}: {error}")
        })?;
        if exists {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Returns the address of a URL with this scheme whose host is an IP address. A name may belong to
/// a proxy.
fn address_in(url: &str, scheme: &str) -> Option<SocketAddr> {
    let url = Some(Url::split(url)).filter(|url| url.has_scheme(scheme) && url.login.is_none())?;
    Some(SocketAddr::new(
        url.host_and_port().0.parse().ok()?,
        url.web_port()?,
    ))
}
