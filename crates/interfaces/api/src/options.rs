//! The configuration options of the API.

use baton_config::Config;
use baton_config::sections::{ApiSection, AuthStrategy, KeystoneSection, LesseeSource};
use baton_model::hardware::{Enabled, Provided};
use baton_model::inspection::options::InspectionOptions;
use baton_model::machine::Flow;
use baton_model::settings::{CleaningRunbooks, Limits};
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

/// The user as which Nova counts unless `[notifier] compute_user` is set.
pub(crate) const USUAL_COMPUTE_USER: &str = "nova";

/// How callers are authenticated: `[DEFAULT]auth_strategy`.
#[derive(Clone, Debug, Default)]
pub enum Auth {
    /// Everybody is an administrator.
    #[default]
    NoAuth,
    /// HTTP Basic with the users and bcrypt hashes of this file. A user without a role is an
    /// administrator.
    HttpBasic(PathBuf),
    /// Keystone tokens, with their roles and projects.
    Keystone(KeystoneSection),
}

impl Auth {
    /// Whether a caller can be a user of a Keystone project (a tenant). Such users are not trusted
    /// to administer the cluster.
    pub(crate) const fn has_projects(&self) -> bool {
        matches!(self, Self::Keystone(_))
    }
}

/// The options of the public API. Defaults are Ironic's where Ironic has the option.
#[derive(Clone, Debug)]
pub struct ApiOptions {
    /// `[api]public_endpoint`: the base URL of every link. If unset, the base is the URL that the
    /// client used for the request.
    pub public_endpoint: Option<Box<str>>,
    /// `[oslo_middleware]enable_proxy_headers_parsing`: believe `X-Forwarded-Proto` and
    /// `X-Forwarded-Host`.
    pub proxy_headers: bool,
    /// `[api]max_limit`: the most items of one page, and the default.
    pub max_limit: usize,
    /// The memory for the responses that the clients of one project have not read yet.
    pub response_bytes_max: usize,
    /// `[conductor]node_lock_wait`: how long an edit waits for a node's lock before the client gets
    /// Ironic's 409.
    pub node_lock_wait: Duration,
    /// `[DEFAULT]default_conductor_group`.
    pub default_conductor_group: Box<str>,
    /// `[DEFAULT]default_resource_class`.
    pub default_resource_class: Option<Box<str>>,
    /// `[conductor]allow_deleting_available_nodes`.
    pub allow_deleting_available_nodes: bool,
    /// How callers are authenticated.
    pub auth: Auth,
    /// The listener speaks TLS, so links begin with `https`.
    pub tls: bool,
    /// Enabled hardware types and interfaces.
    pub enabled: Enabled,
    /// `[api]ramdisk_heartbeat_timeout`: the longest time between two heartbeats of a deploy agent.
    pub heartbeat_timeout: Duration,
    /// `[api]restrict_lookup`: agents can look up only nodes in a state in which an agent may run.
    pub restrict_lookup: bool,
    /// `[deploy]agent_networks`: the networks from which deploy agents may call.
    pub agent_networks: Vec<String>,
    /// The defaults that the configuration provides for nodes that do not set their own.
    pub provided: Provided,
    /// The runbooks of automated cleaning, if the site uses any.
    pub cleaning_runbooks: Option<CleaningRunbooks>,
    /// `max_concurrent_deploy` and `max_concurrent_clean`, up to which a deployment widens.
    pub limits: Limits,
    /// `[auto_discovery]driver`, if auto-discovery is enabled: the hardware type of the node that
    /// is created for an unknown machine.
    pub discovery_driver: Option<Box<str>>,
    /// The options of `[inspector]`.
    pub inspection: InspectionOptions,
    /// `[agent]require_tls`: the callback URL of an agent must use `https`.
    pub require_tls: bool,
    /// Whether this conductor serves boot files: `[deploy]listen` is set.
    pub serves_files: bool,
    /// `[agent]enable_bios_bootloader_install`: the agent may run GRUB from an image.
    pub bios_bootloader: bool,
    /// `[notifier]compute_user`: the compute service's user, as `X-User-Name` names it.
    pub compute_user: Option<Box<str>>,
    /// Whether power events are sent to Nova.
    pub notifies_compute: bool,
    /// `[conductor]automatic_lessee_source`: the project that a node is leased to when it is
    /// deployed.
    pub lessee_source: LesseeSource,
    /// `[api]disallow_clean_steps` and the like, as `interface.step`.
    pub disallowed_steps: Vec<(Flow, Vec<String>)>,
}

impl Default for ApiOptions {
    fn default() -> Self {
        Self {
            public_endpoint: None,
            proxy_headers: false,
            max_limit: 1000,
            response_bytes_max: RESPONSE_BYTES_MIN,
            node_lock_wait: Duration::from_secs(3),
            default_conductor_group: "".into(),
            default_resource_class: None,
            allow_deleting_available_nodes: true,
            auth: Auth::NoAuth,
            tls: false,
            enabled: Enabled::default(),
            heartbeat_timeout: Duration::from_secs(300),
            restrict_lookup: true,
            agent_networks: Vec::new(),
            provided: Provided::default(),
            cleaning_runbooks: None,
            limits: Limits::default(),
            discovery_driver: None,
            inspection: InspectionOptions::default(),
            require_tls: true,
            serves_files: false,
            bios_bootloader: false,
            compute_user: None,
            notifies_compute: true,
            lessee_source: LesseeSource::Instance,
            disallowed_steps: Vec::new(),
        }
    }
}

/// The least memory for responses: three full pages of a list.
const RESPONSE_BYTES_MIN: usize = 64 << 20;

/// Returns the memory for responses: an eighth of what the process can use.
pub(crate) fn response_bytes_max() -> usize {
    let share = usize::try_from(baton_config::resources::memory_bytes() / 8);
    share.unwrap_or(0).max(RESPONSE_BYTES_MIN)
}

impl From<&Config> for ApiOptions {
    fn from(config: &Config) -> Self {
        // The pattern names every option of `[api]`, so that a new option causes a compile error
        // until it is handled here.
        let ApiSection {
            public_endpoint,
            enable_proxy_headers_parsing,
            max_limit,
            cert_file,
            // Used only to open the listener.
            host_ip: _,
            port: _,
            key_file: _,
            server_tls_minimum_version: _,
            // Used only when the configuration is validated, together with `host_ip`.
            authenticating_proxy: _,
            // Read by `Policy::load`.
            project_admin_can_manage_own_nodes: _,
            ramdisk_heartbeat_timeout,
            restrict_lookup,
            disallow_deploy_steps,
            disallow_clean_steps,
            disallow_service_steps,
        } = &config.api;
        Self {
            public_endpoint: public_endpoint.as_deref().map(Box::from),
            proxy_headers: *enable_proxy_headers_parsing,
            max_limit: usize::try_from(*max_limit).unwrap_or(1000),
            response_bytes_max: response_bytes_max(),
            node_lock_wait: config.conductor.node_lock_wait,
            default_conductor_group: config.default.default_conductor_group.as_str().into(),
            default_resource_class: config
                .default
                .default_resource_class
                .as_deref()
                .map(Box::from),
            allow_deleting_available_nodes: config.conductor.allow_deleting_available_nodes,
            auth: match config.default.auth_strategy {
                AuthStrategy::NoAuth => Auth::NoAuth,
                AuthStrategy::HttpBasic => {
                    Auth::HttpBasic(config.default.http_basic_auth_user_file.clone())
                }
                AuthStrategy::Keystone => Auth::Keystone(config.keystone_authtoken.clone()),
            },
            tls: cert_file.is_some(),
            enabled: config.enabled(),
            heartbeat_timeout: *ramdisk_heartbeat_timeout,
            restrict_lookup: *restrict_lookup,
            agent_networks: config.deploy.agent_networks.clone(),
            provided: config.provided(),
            cleaning_runbooks: config.cleaning_runbooks(),
            limits: config.limits(),
            inspection: config.inspector.options(),
            discovery_driver: config
                .auto_discovery
                .driver
                .as_deref()
                .filter(|_| config.auto_discovery.enabled)
                .map(Box::from),
            require_tls: config.agent.require_tls,
            serves_files: config.files_url().is_some(),
            bios_bootloader: config.agent.enable_bios_bootloader_install,
            notifies_compute: config.notifies_compute(),
            // Requests from Nova's user need special handling only if baton notifies Nova of power
            // changes.
            compute_user: config
                .notifier
                .compute_user
                .as_deref()
                .filter(|_| config.notifies_compute())
                .map(Box::from),
            lessee_source: config.conductor.automatic_lessee_source,
            disallowed_steps: vec![
                (Flow::Clean, disallow_clean_steps.clone()),
                (Flow::Deploy, disallow_deploy_steps.clone()),
                (Flow::Service, disallow_service_steps.clone()),
            ],
        }
    }
}

/// The options as they are now; a reload may change them between two requests.
#[derive(Clone)]
pub(crate) struct LiveOptions(Arc<RwLock<Arc<ApiOptions>>>);

impl LiveOptions {
    pub(crate) fn new(options: ApiOptions) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(options))))
    }

    pub(crate) fn get(&self) -> Arc<ApiOptions> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn set(&self, options: ApiOptions) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(options);
    }
}
