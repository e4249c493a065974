//! The option table: one file per section. `option::section` explains how to add an option.

mod admin;
mod api;
mod cinder;
mod cluster;
mod conductor;
mod console;
mod default;
mod deploy;
mod fake;
mod glance;
mod inspector;
mod ipmi;
mod keystone;
mod log;
mod login;
mod messaging;
mod networking;
mod neutron;
mod notifier;
mod nova;
mod redfish;
mod sensor_data;
mod storage;
mod sync_pool;

pub use admin::AdminSection;
pub use api::ApiSection;
pub use cinder::CinderSection;
pub use cluster::ClusterSection;
pub use conductor::{CleaningStepSource, ConductorSection, LesseeSource};
pub use console::ConsoleSection;
pub use default::{AuthStrategy, DefaultSection};
pub use deploy::{
    AgentSection, AutoDiscoverySection, CollectLogs, DeploySection, DownloadSource, LogsBackend,
    PxeSection,
};
pub use fake::FakeSection;
pub use glance::GlanceSection;
pub use inspector::InspectorSection;
pub use ipmi::IpmiSection;
pub use keystone::{KeystoneSection, PolicySection};
pub use log::{LogFormat, LogSection};
pub use login::Login;
pub use messaging::{NotificationDriver, NotificationLevel, NotificationsSection, RabbitSection};
pub use networking::NetworkingSection;
pub use neutron::NeutronSection;
pub use notifier::NotifierSection;
pub use nova::NovaSection;
pub use redfish::RedfishSection;
pub use sensor_data::SensorDataSection;
pub use storage::{OciSection, S3Section, SwiftSection};
pub use sync_pool::SyncPoolSection;
