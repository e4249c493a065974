//! The table of rules that detect options which are valid individually but contradict each other.

use crate::config::Config;
use crate::option::kinds::AMQP_NAME_MAX;
use crate::problem::{ConfigLocation, Problem};
use crate::sections::{AuthStrategy, LogsBackend};
use baton_model::url::{is_web_url, strip_scheme};
use std::collections::BTreeSet;

type Key = (&'static str, &'static str);

/// One rule. It is skipped if one of its options already has an invalid value.
struct Contradiction {
    /// The options that the rule reads. Of these, the last one that the operator has set explicitly
    /// gives the error its location (a file line or an environment variable).
    keys: &'static [Key],
    /// The error text, if the options contradict each other.
    find: fn(&Config) -> Option<String>,
}

const RULES: &[Contradiction] = &[
    Contradiction {
        keys: &[
            ("cluster", "election_timeout_min_ms"),
            ("cluster", "election_timeout_max_ms"),
        ],
        find: |config| {
            let cluster = &config.cluster;
            (cluster.election_timeout_min_ms >= cluster.election_timeout_max_ms).then(|| {
                "`cluster.election_timeout_min_ms` must be lower than `election_timeout_max_ms`: \
                 with equal timeouts, two candidates can split the votes repeatedly"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("cluster", "heartbeat_interval_ms"),
            ("cluster", "election_timeout_min_ms"),
        ],
        find: |config| {
            let cluster = &config.cluster;
            (cluster.heartbeat_interval_ms * 3 > cluster.election_timeout_min_ms).then(|| {
                "`cluster.heartbeat_interval_ms` must be at most a third of \
                 `election_timeout_min_ms`, otherwise one lost heartbeat starts an election"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("cluster", "heartbeat_interval_ms"),
            ("cluster", "session_ttl_ms"),
        ],
        find: |config| {
            let cluster = &config.cluster;
            (cluster.heartbeat_interval_ms * 4 > cluster.session_ttl_ms).then(|| {
                "`cluster.session_ttl_ms` must be at least four times `heartbeat_interval_ms`, \
                 otherwise one late heartbeat moves all nodes to other conductors"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("cluster", "ca_file"),
            ("cluster", "cert_file"),
            ("cluster", "key_file"),
        ],
        find: |config| {
            let cluster = &config.cluster;
            let files = [&cluster.ca_file, &cluster.cert_file, &cluster.key_file];
            let set = files.iter().filter(|file| file.is_some()).count();
            (set != 0 && set != files.len()).then(|| {
                "`cluster.ca_file`, `cert_file` and `key_file` belong together: set all three or none"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("DEFAULT", "transport_url"),
            ("oslo_messaging_notifications", "transport_url"),
            ("oslo_messaging_notifications", "driver"),
            ("DEFAULT", "notification_level"),
        ],
        find: |config| {
            (config.wants_notifications() && config.notification_url().is_none()).then(|| {
                "`DEFAULT.notification_level` needs `oslo_messaging_notifications.transport_url`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("oslo_messaging_notifications", "topics"),
            ("DEFAULT", "control_exchange"),
            ("DEFAULT", "versioned_notifications_topics"),
        ],
        find: |config| {
            let max = AMQP_NAME_MAX - ".error".len();
            let topics = config.default.versioned_notifications_topics.iter();
            let mut names = topics
                .chain(config.sensor_topics())
                .chain([&config.default.control_exchange]);
            names.any(|name| !(1..=max).contains(&name.len())).then(|| {
                format!("the names in `oslo_messaging_notifications.topics`, `DEFAULT.control_exchange` and `versioned_notifications_topics` must have 1 to {max} bytes")
            })
        },
    },
    Contradiction {
        keys: &[
            ("agent", "deploy_logs_storage_backend"),
            ("deploy", "configdrive_use_object_store"),
        ],
        find: |config| {
            (config.stores_in_swift() && config.swift_login().is_none()).then(|| {
                "`agent.deploy_logs_storage_backend` or `deploy.configdrive_use_object_store` needs Swift, and baton has no credentials \
                 there: set `[swift]`, or use `[s3]`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("glance", "swift_temp_url_key"),
            ("agent", "image_download_source"),
        ],
        find: |config| {
            (config.reads_swift_account() && config.swift_login().is_none()).then(|| {
                "temporary URLs of images need credentials in `[swift]`, or all of `glance.swift_endpoint_url`, \
                 `swift_account` and `swift_temp_url_key`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("agent", "deploy_logs_storage_backend"),
            ("s3", "access_key_id"),
            ("s3", "secret_access_key"),
            ("s3", "bucket_url"),
        ],
        find: |config| {
            let s3 = &config.s3;
            let set = [
                s3.bucket_url.is_some(),
                s3.access_key_id.is_some(),
                s3.secret_access_key.is_some(),
            ];
            let is_wanted = set[0] || config.agent.deploy_logs_storage_backend == LogsBackend::S3;
            (is_wanted && set.contains(&false)).then(|| {
                "an S3 store needs `s3.bucket_url`, `access_key_id` and `secret_access_key`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[("api", "cert_file"), ("api", "key_file")],
        find: |config| {
            let api = &config.api;
            (api.cert_file.is_some() != api.key_file.is_some()).then(|| {
                "`api.cert_file` and `key_file` belong together: set both or none".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("DEFAULT", "auth_strategy"),
            ("api", "authenticating_proxy"),
            ("api", "host_ip"),
        ],
        find: |config| {
            let api = &config.api;
            let open = match config.default.auth_strategy {
                AuthStrategy::NoAuth => !api.authenticating_proxy,
                AuthStrategy::HttpBasic | AuthStrategy::Keystone => false,
            };
            (!api.host_ip.is_loopback() && open).then(|| {
                format!(
                    "`api.host_ip` = {} is not a loopback address, and without authentication everybody who can connect to it \
                     controls every machine: set `DEFAULT.auth_strategy` = \"http_basic\", or set `api.authenticating_proxy` = true if \
                     only a proxy that authenticates every caller can connect",
                    api.host_ip
                )
            })
        },
    },
    Contradiction {
        keys: &[
            ("DEFAULT", "auth_strategy"),
            ("keystone_authtoken", "auth_url"),
        ],
        find: |config| {
            let is_missing = config.default.auth_strategy == AuthStrategy::Keystone
                && config.keystone_authtoken.auth_url.is_none();
            is_missing.then(|| {
                "`DEFAULT.auth_strategy` = \"keystone\" needs `keystone_authtoken.auth_url`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("deploy", "shred_random_overwrite_iterations"),
            ("deploy", "shred_final_overwrite_with_zeros"),
        ],
        find: |config| {
            let deploy = &config.deploy;
            (deploy.shred_random_overwrite_iterations == 0 && !deploy.shred_final_overwrite_with_zeros).then(|| {
                "with `deploy.shred_random_overwrite_iterations` = 0 and `shred_final_overwrite_with_zeros` = false, disks would \
                 count as erased and keep their data; to skip the step, set `erase_devices_priority` = 0"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[("redfish", "event_url")],
        find: |config| {
            let url = config.redfish.event_url.as_deref()?;
            let is_clean = |rest: &str| {
                rest.starts_with(|c: char| c != '/')
                    && rest
                        .chars()
                        .all(|c| c.is_ascii_graphic() && !"?#@".contains(c))
            };
            (!strip_scheme(url, "https").is_some_and(is_clean)).then(|| {
                "`redfish.event_url` must be the HTTPS address of `deploy.tls_listen`, such as https://192.0.2.10:8443"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[("log", "otlp_endpoint")],
        find: |config| {
            let url = config.log.otlp_endpoint.as_deref()?;
            let is_clean = url.chars().all(|c| c.is_ascii_graphic());
            (!is_web_url(url) || !is_clean).then(|| {
                format!("`log.otlp_endpoint` = \"{url}\" must be an address such as http://127.0.0.1:4318")
            })
        },
    },
    Contradiction {
        keys: &[
            ("auto_discovery", "enabled"),
            ("auto_discovery", "driver"),
            ("DEFAULT", "enabled_hardware_types"),
            ("deploy", "listen"),
            ("conductor", "deploy_kernel"),
            ("conductor", "deploy_ramdisk"),
        ],
        find: |config| {
            let conductor = &config.conductor;
            let has_agent = conductor.deploy_kernel.is_some() && conductor.deploy_ramdisk.is_some();
            if config.auto_discovery.enabled && !(config.deploy.listen.is_some() && has_agent) {
                let text = "`auto_discovery.enabled` needs `deploy.listen`, `conductor.deploy_kernel` and `deploy_ramdisk`: \
                            new machines boot from there";
                return Some(text.to_owned());
            }
            let discovery = &config.auto_discovery;
            let driver = discovery.driver.as_deref().unwrap_or_default();
            let enabled = &config.default.enabled_hardware_types;
            (discovery.enabled && !enabled.iter().any(|one| one == driver)).then(|| {
                format!(
                    "`auto_discovery.driver` = \"{driver}\" must be one of `DEFAULT.enabled_hardware_types`"
                )
            })
        },
    },
    Contradiction {
        keys: &[("cluster", "peers")],
        find: |config| {
            let ids: Vec<_> = config.cluster.peers.iter().map(|peer| peer.id).collect();
            let unique: BTreeSet<_> = ids.iter().collect();
            (unique.len() != ids.len())
                .then(|| "`cluster.peers` contains the same id twice".to_owned())
        },
    },
    Contradiction {
        keys: &[("cluster", "conductor_id"), ("cluster", "peers")],
        find: |config| {
            let cluster = &config.cluster;
            let id = cluster.conductor_id?;
            let listed = cluster.peers.iter().any(|peer| peer.id.0 == id);
            (!cluster.peers.is_empty() && !listed)
                .then(|| format!("`cluster.conductor_id` is {id}, which is not in `cluster.peers`"))
        },
    },
    Contradiction {
        keys: &[("cluster", "ca_file"), ("cluster", "listen")],
        find: |config| {
            let cluster = &config.cluster;
            (!cluster.listen.ip().is_loopback() && cluster.ca_file.is_none()).then(|| {
                format!(
                    "`cluster.listen` = {} is not a loopback address, and conductors must use TLS there: create certificates with \
                     `baton cluster certs` and set `ca_file`, `cert_file` and `key_file`",
                    cluster.listen
                )
            })
        },
    },
    Contradiction {
        keys: &[("cluster", "cert_file"), ("DEFAULT", "host")],
        find: |config| {
            let host = config.host();
            let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
            (config.cluster.cert_file.is_some() && !(host.chars().all(fits) && host.len() < 254))
                .then(|| {
                    format!(
                        "`DEFAULT.host` = \"{host}\" cannot be the name in a certificate: use only letters, digits, `-`, `_` and \
                         `.`"
                    )
                })
        },
    },
    Contradiction {
        keys: &[("deploy", "cert_file"), ("deploy", "key_file")],
        find: |config| {
            let deploy = &config.deploy;
            (deploy.cert_file.is_some() != deploy.key_file.is_some()).then(|| {
                "`deploy.cert_file` and `key_file` belong together: set both or none".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("deploy", "tls_listen"),
            ("deploy", "listen"),
            ("deploy", "cert_file"),
            ("api", "cert_file"),
        ],
        find: |config| {
            let deploy = &config.deploy;
            let has_certificate = deploy.cert_file.is_some() || config.api.cert_file.is_some();
            (deploy.tls_listen.is_some() && !(deploy.listen.is_some() && has_certificate)).then(|| {
                "`deploy.tls_listen` needs `deploy.listen`, and `cert_file` in `[deploy]` or `[api]`".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("deploy", "external_http_url"),
            ("deploy", "external_callback_url"),
        ],
        find: |config| {
            let deploy = &config.deploy;
            let mut urls = deploy
                .external_http_url
                .iter()
                .chain(&deploy.external_callback_url);
            urls.any(|url| !is_web_url(url)).then(|| {
                "`deploy.external_http_url` and `external_callback_url` must begin with http:// or https://".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[("admin", "cert_file"), ("admin", "key_file")],
        find: |config| {
            let admin = &config.admin;
            (admin.cert_file.is_some() != admin.key_file.is_some()).then(|| {
                "`admin.cert_file` and `key_file` belong together: set both or none".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("admin", "cert_file"),
            ("admin", "allow_plain_http"),
            ("admin", "listen"),
        ],
        find: |config| {
            let admin = &config.admin;
            let plain = admin.cert_file.is_none() && !admin.allow_plain_http;
            (!admin.listen.ip().is_loopback() && plain).then(|| {
                format!(
                    "`admin.listen` = {} is not a loopback address, and the token would be sent without encryption: set \
                     `admin.cert_file` and `key_file`, or `allow_plain_http = true` if nobody else can read the traffic there",
                    admin.listen
                )
            })
        },
    },
    Contradiction {
        keys: &[("admin", "token"), ("admin", "listen")],
        find: |config| {
            let admin = &config.admin;
            let open = admin
                .token
                .as_ref()
                .is_none_or(|token| token.expose().is_empty());
            (!admin.listen.ip().is_loopback() && open).then(|| {
                format!(
                    "`admin.listen` = {} is not a loopback address, and without a token everybody who can connect to it controls \
                     the cluster: set `admin.token`, or listen on 127.0.0.1",
                    admin.listen
                )
            })
        },
    },
    Contradiction {
        keys: &[
            ("sync_pool", "breaker_open"),
            ("sync_pool", "breaker_open_max"),
        ],
        find: |config| {
            let pool = &config.sync_pool;
            (pool.breaker_open > pool.breaker_open_max).then(|| {
                "`sync_pool.breaker_open` must not be greater than `breaker_open_max`".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("sync_pool", "in_flight_min"),
            ("sync_pool", "in_flight_max"),
        ],
        find: |config| {
            let pool = &config.sync_pool;
            (pool.in_flight_min > pool.in_flight_max).then(|| {
                "`sync_pool.in_flight_min` must not be greater than `in_flight_max`".to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("sync_pool", "read_timeout_min"),
            ("sync_pool", "read_timeout_max"),
        ],
        find: |config| {
            let pool = &config.sync_pool;
            (pool.read_timeout_min > pool.read_timeout_max).then(|| {
                "`sync_pool.read_timeout_min` must not be greater than `read_timeout_max`"
                    .to_owned()
            })
        },
    },
    Contradiction {
        keys: &[
            ("api", "host_ip"),
            ("api", "port"),
            ("admin", "listen"),
            ("cluster", "listen"),
            ("deploy", "listen"),
            ("deploy", "bmc_listen"),
        ],
        find: |config| {
            let public = std::net::SocketAddr::new(config.api.host_ip, config.api.port);
            let mut listeners = vec![
                ("`api.host_ip` and `api.port`", public),
                ("`admin.listen`", config.admin.listen),
                ("`cluster.listen`", config.cluster.listen),
            ];
            listeners.extend(config.deploy.listen.map(|at| ("`deploy.listen`", at)));
            listeners.extend(
                config
                    .deploy
                    .bmc_listen
                    .map(|at| ("`deploy.bmc_listen`", at)),
            );
            listeners
                .iter()
                .enumerate()
                .find_map(|(position, (name, address))| {
                    let earlier = listeners.iter().take(position).find(|(_, other)| {
                        let same_host = other.ip() == address.ip()
                            || other.ip().is_unspecified()
                            || address.ip().is_unspecified();
                        address.port() != 0 && other.port() == address.port() && same_host
                    })?;
                    Some(format!(
                        "{} and {name} use the same port {}",
                        earlier.0,
                        address.port()
                    ))
                })
        },
    },
];

/// Returns all contradictions. Skips rules that read an option in `invalid`.
pub(crate) fn find(config: &Config, invalid: &BTreeSet<Key>) -> Vec<Problem> {
    let fits = |keys: &[Key]| keys.iter().all(|key| !invalid.contains(key));
    let rules = RULES.iter().filter(|rule| fits(rule.keys));
    let broken =
        rules.filter_map(|rule| Some(contradiction(config, rule.keys, (rule.find)(config)?)));
    broken.chain(hardware(config, invalid)).collect()
}

/// Checks the enabled hardware types and interfaces. Reports each `default_*_interface` option that
/// names an interface that is not enabled. If all of those options are fine, reports the errors
/// that the crate `model` finds instead.
fn hardware(config: &Config, invalid: &BTreeSet<Key>) -> Vec<Problem> {
    let keys: Vec<Key> = config
        .specs()
        .map(|spec| (spec.section, spec.key))
        .filter(|(section, key)| *section == "DEFAULT" && is_about_hardware(key))
        .collect();
    if keys.iter().any(|key| invalid.contains(key)) {
        return Vec::new();
    }
    let enabled = config.enabled();
    let defaults = enabled
        .defaults
        .iter()
        .filter(|(slot, name)| !enabled.allows(**slot, name));
    let mut problems: Vec<_> = defaults
        .map(|(slot, name)| {
            let slot = slot.as_str();
            let (list, option) = (
                format!("enabled_{slot}_interfaces"),
                format!("default_{slot}_interface"),
            );
            let both: Vec<Key> = keys
                .iter()
                .filter(|(_, key)| *key == list || *key == option)
                .copied()
                .collect();
            let reason = format!("`DEFAULT.{option}` = \"{name}\" is not in `DEFAULT.{list}`");
            contradiction(config, &both, reason)
        })
        .collect();
    if problems.is_empty() {
        let mistakes = enabled.mistakes().into_iter();
        problems.extend(mistakes.map(|(option, mistake)| {
            // Choose the location of the error. `contradiction` uses the last listed option that is
            // set explicitly. So the error points to `option` (such as a list of interfaces) if the
            // operator has set it, and otherwise to `enabled_hardware_types`.
            let own = keys.iter().filter(|(_, key)| *key == option);
            let own: Vec<Key> = [("DEFAULT", "enabled_hardware_types")]
                .iter()
                .chain(own)
                .copied()
                .collect();
            contradiction(config, &own, format!("`DEFAULT.{option}` {mistake}"))
        }));
    }
    problems
}

fn is_about_hardware(key: &str) -> bool {
    key.starts_with("enabled_") || (key.starts_with("default_") && key.ends_with("_interface"))
}

fn contradiction(config: &Config, keys: &[Key], reason: String) -> Problem {
    let set = keys
        .iter()
        .rev()
        .find_map(|key| config.origins.get(key).cloned());
    let place = set.unwrap_or_else(|| ConfigLocation::File("defaults".to_owned()));
    Problem::Contradiction { place, reason }
}
