//! [`Config`]: all sections together.

use crate::machine;
use crate::option::kinds::TransportUrl;
use crate::option::raw::Raw;
use crate::option::spec::{Section, Spec};
use crate::problem::ConfigLocation;
use crate::sections::*;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// For each option that was set explicitly, the file line or environment variable that set it. The
/// map key is `(section, key)`.
pub(crate) type Origins = BTreeMap<(&'static str, &'static str), ConfigLocation>;

macro_rules! sections {
    ($($(#[$doc:meta])* $field:ident: $Section:ty;)+) => {
        /// The whole configuration of one conductor.
        #[derive(Clone, Debug, Default)]
        pub struct Config {
            $($(#[$doc])* pub $field: $Section,)+
            pub(crate) origins: Origins,
        }

        impl Config {
            /// Every section, in the order in which they are documented.
            #[must_use]
            pub fn sections(&self) -> Vec<&dyn Section> {
                vec![$(&self.$field),+]
            }

            pub(crate) fn section_mut(&mut self, name: &str) -> Option<&mut dyn Section> {
                $(if self.$field.name() == name {
                    return Some(&mut self.$field);
                })+
                None
            }
        }
    };
}

sections! {
    /// `[DEFAULT]`
    default: DefaultSection;
    /// `[conductor]`
    conductor: ConductorSection;
    /// `[cluster]`
    cluster: ClusterSection;
    /// `[api]`
    api: ApiSection;
    /// `[admin]`
    admin: AdminSection;
    /// `[sync_pool]`
    sync_pool: SyncPoolSection;
    /// `[ipmi]`
    ipmi: IpmiSection;
    /// `[redfish]`
    redfish: RedfishSection;
    /// `[console]`
    console: ConsoleSection;
    /// `[sensor_data]`
    sensor_data: SensorDataSection;
    /// `[fake]`
    fake: FakeSection;
    /// `[deploy]`
    deploy: DeploySection;
    /// `[agent]`
    agent: AgentSection;
    /// `[inspector]`
    inspector: InspectorSection;
    /// `[auto_discovery]`
    auto_discovery: AutoDiscoverySection;
    /// `[pxe]`
    pxe: PxeSection;
    /// `[nova]`
    nova: NovaSection;
    /// `[glance]`
    glance: GlanceSection;
    /// `[oci]`
    oci: OciSection;
    /// `[swift]`
    swift: SwiftSection;
    /// `[s3]`
    s3: S3Section;
    /// `[neutron]`
    neutron: NeutronSection;
    /// `[cinder]`
    cinder: CinderSection;
    /// `[ironic_networking]`
    ironic_networking: NetworkingSection;
    /// `[keystone_authtoken]`
    keystone_authtoken: KeystoneSection;
    /// `[oslo_policy]`
    oslo_policy: PolicySection;
    /// `[notifier]`
    notifier: NotifierSection;
    /// `[oslo_messaging_notifications]`
    oslo_messaging_notifications: NotificationsSection;
    /// `[oslo_messaging_rabbit]`
    oslo_messaging_rabbit: RabbitSection;
    /// `[log]`
    log: LogSection;
}

impl Config {
    /// The name of this conductor: `[DEFAULT] host`, or the machine's host name.
    #[must_use]
    pub fn host(&self) -> String {
        self.default.host.clone().unwrap_or_else(machine::host_name)
    }

    /// The file in which a conductor stores the token that it generates if `[admin] token` is not
    /// set.
    #[must_use]
    pub fn admin_token_file(&self) -> PathBuf {
        self.cluster.data_dir.join("admin.token")
    }

    pub(crate) fn wants_notifications(&self) -> bool {
        self.default.notification_level.is_some()
            && self.oslo_messaging_notifications.driver != NotificationDriver::Noop
    }

    /// The RabbitMQ topics to which sensor readings are sent if a broker is configured. Empty if
    /// sending sensor data is disabled.
    #[must_use]
    pub fn sensor_topics(&self) -> &[String] {
        let section = &self.oslo_messaging_notifications;
        if self.sensor_data.send_sensor_data && section.driver != NotificationDriver::Noop {
            &section.topics
        } else {
            &[]
        }
    }

    /// Returns the broker URL for notifications; `None` if none are sent.
    #[must_use]
    pub fn notification_url(&self) -> Option<&TransportUrl> {
        let own = self.oslo_messaging_notifications.transport_url.as_ref();
        own.or(self.default.transport_url.as_ref())
            .filter(|_| self.wants_notifications() || !self.sensor_topics().is_empty())
    }

    /// Returns warnings about a configuration that is valid but has one of these weaknesses:
    /// - It uses deprecated names, or options without effect in this version.
    /// - API users send their passwords without encryption.
    /// - Automated cleaning is enabled but cannot work.
    /// - Anyone who reaches `deploy.listen` can get the token of a deploy agent.
    /// - Nova would refuse power events (`power-update`), because baton's Keystone token would not
    ///   be scoped to a project.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let unencrypted = self.default.auth_strategy != AuthStrategy::NoAuth
            && self.api.cert_file.is_none()
            && !self.api.host_ip.is_loopback();
        let unencrypted = unencrypted.then(|| {
            "API users send their passwords or tokens without encryption: set `api.cert_file` and `key_file`"
                .to_owned()
        });
        let unable = self.conductor.automated_clean && self.deploy.listen.is_none();
        let unable = unable.then(|| {
            "machines cannot be cleaned, so `baton release` and `provide` will fail: set `deploy.listen`, or `conductor.automated_clean` to \
             false"
                .to_owned()
        });
        let is_open = self.default.auth_strategy == AuthStrategy::Keystone
            && self.deploy.listen.is_some()
            && self.deploy.agent_networks.is_empty();
        let is_open = is_open.then(|| {
            "whoever reaches `deploy.listen` and knows a MAC address can get the token of an agent that boots by iPXE or \
             `deploy_iso`, and agents that call the port of the API get none: set `deploy.agent_networks`"
                .to_owned()
        });
        let nova = &self.nova;
        let any = |ids: [&Option<String>; 3]| ids.iter().any(|id| id.is_some());
        let is_refused = nova.auth_type.is_some()
            && any([&nova.system_scope, &nova.domain_id, &nova.domain_name])
            && !any([&nova.trust_id, &nova.project_id, &nova.project_name]);
        // Nova's policy rule for external events accepts only project-scoped tokens
        // (`nova/policies/server_external_events.py`).
        let is_refused = is_refused.then(|| {
            "Nova refuses power events with a token for the system or a domain (403), unless its own option `[oslo_policy] \
             enforce_scope` is false: set `nova.project_name`"
                .to_owned()
        });
        let planned = self
            .specs()
            .filter(|spec| {
                spec.is_planned() && self.origins.contains_key(&(spec.section, spec.key))
            })
            // `baton setup` has written this into older sites, and it always holds.
            .filter(|spec| !(self.admin.require_login && spec.name() == "admin.require_login"))
            .map(|spec| {
                format!(
                    "`{}` is accepted but has no effect in this version",
                    spec.name()
                )
            });
        planned
            .chain(unencrypted)
            .chain(unable)
            .chain(is_open)
            .chain(is_refused)
            .collect()
    }

    /// Every option of every section.
    pub fn specs(&self) -> impl Iterator<Item = &'static Spec> + use<> {
        let sections: Vec<_> = self.sections().into_iter().map(Section::specs).collect();
        sections.into_iter().flatten()
    }

    /// Returns the declaration of an option.
    pub(crate) fn spec(&self, section: &str, key: &str) -> Option<&'static Spec> {
        let mut specs = self.specs();
        specs.find(|spec| spec.section == section && spec.key == key)
    }

    /// Returns the current value of an option, untyped; [`Raw::Unset`] if the option does not
    /// exist.
    #[must_use]
    pub fn get(&self, section: &str, key: &str) -> Raw {
        let section = self
            .sections()
            .into_iter()
            .find(|known| known.name() == section);
        section.map_or(Raw::Unset, |section| section.get(key))
    }
}
