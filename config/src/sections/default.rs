//! `[DEFAULT]`: the name of this conductor, API authentication, enabled drivers, and defaults for
//! new nodes.

use super::messaging::NotificationLevel;
use crate::option::choice::choice;
use crate::option::kinds::{Group, Seconds, TransportUrl, VerifyCa};
use crate::option::raw::Nothing;
use crate::option::section::section;
use std::path::PathBuf;

choice! {
    /// How the API authenticates callers.
    pub enum AuthStrategy {
        /// Not at all: every caller is an administrator.
        NoAuth = "noauth",
        /// By user name and password, from a file of bcrypt hashes. A user is an administrator
        /// unless the user's line in the file names a less privileged role.
        HttpBasic = "http_basic",
        /// By tokens of Keystone, with the roles and projects that they have there.
        Keystone = "keystone",
    }
}

section! {
    /// Name of this conductor, API authentication, enabled hardware types and interfaces, and
    /// defaults for new nodes.
    pub struct DefaultSection in "DEFAULT";
    fixed because "a conductor registers its name and drivers with the cluster when it starts";

    /// Name of this conductor, as the API shows it in `conductor` and `reservation`. Unset: the
    /// host name of the machine.
    host: Option<String> = Nothing;
    /// How the API authenticates callers. With `noauth`, every caller is an administrator.
    /// `keystone` needs `keystone_authtoken.auth_url`.
    auth_strategy: AuthStrategy = "noauth";
    /// File with the API users for `http_basic`: one `user:hash` per line, with bcrypt hashes as
    /// `htpasswd -nB` prints them. baton reads a changed file again within a second.
    http_basic_auth_user_file: PathBuf = "/etc/ironic/htpasswd";
    /// Whether callers with the role `service` in the project `rbac_service_project_name` may use
    /// all nodes. Ironic's default is false. Unset: they may by the default rules, but
    /// `%(config.service_project_name)s` in a policy file matches no project.
    rbac_service_role_elevated_access: Option<bool> = Nothing;
    /// Name of the project of the OpenStack services, in the domain `default`.
    rbac_service_project_name: String = "service";
    /// Changes six defaults, as `baton setup` does for a new cluster: `deploy.fast_track` and
    /// `admin.on_api_port` are on, the interfaces for consoles, rescue and firmware updates are
    /// enabled, and `log.audit_file` is `audit.log` in the data directory.
    site_defaults: bool = false, ours;
    /// Hardware types that nodes can have as `driver`.
    enabled_hardware_types: Vec<String> = ["ipmi", "redfish"], min(1);
    /// BIOS interfaces that nodes can have.
    enabled_bios_interfaces: Vec<String> = ["no-bios", "redfish"];
    /// Boot interfaces that nodes can have.
    enabled_boot_interfaces: Vec<String> = ["ipxe", "pxe", "redfish-virtual-media"];
    /// Console interfaces that nodes can have.
    enabled_console_interfaces: Vec<String> = ["no-console"];
    /// Deploy interfaces that nodes can have.
    enabled_deploy_interfaces: Vec<String> = ["autodetect", "direct", "ramdisk", "bootc"];
    /// Firmware interfaces that nodes can have.
    enabled_firmware_interfaces: Vec<String> = ["no-firmware"];
    /// Inspect interfaces that nodes can have.
    enabled_inspect_interfaces: Vec<String> = ["no-inspect", "redfish"];
    /// Management interfaces that nodes can have. Unset: for each enabled hardware type, the first
    /// management interface that it supports.
    enabled_management_interfaces: Option<Vec<String>> = Nothing;
    /// Network interfaces that nodes can have.
    enabled_network_interfaces: Vec<String> = ["flat", "noop"];
    /// Power interfaces that nodes can have. Unset: for each enabled hardware type, the first power
    /// interface that it supports.
    enabled_power_interfaces: Option<Vec<String>> = Nothing;
    /// RAID interfaces that nodes can have.
    enabled_raid_interfaces: Vec<String> = ["agent", "no-raid", "redfish"];
    /// Rescue interfaces that nodes can have.
    enabled_rescue_interfaces: Vec<String> = ["no-rescue"];
    /// Storage interfaces that nodes can have.
    enabled_storage_interfaces: Vec<String> = ["cinder", "noop"];
    /// Vendor interfaces that nodes can have.
    enabled_vendor_interfaces: Vec<String> = ["ipmitool", "redfish", "no-vendor"];
    /// Deploy interfaces from which `autodetect` selects. It selects `bootc` for a container, if
    /// `bootc` is in this list and enabled, and `direct` in all other cases.
    autodetect_deploy_interfaces: Vec<String> = ["ramdisk", "bootc", "direct"];
    /// Path in an ISO image at which the GRUB of `conductor.bootloader` expects its configuration.
    grub_config_path: String = "EFI/BOOT/grub.cfg";
    /// BIOS interface of a new node, unless the request sets one. Unset: the first enabled one that
    /// the hardware type supports.
    default_bios_interface: Option<String> = Nothing;
    /// Boot interface of a new node, unless the request sets one. Unset: the first enabled one that
    /// the hardware type supports.
    default_boot_interface: Option<String> = Nothing;
    /// Console interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_console_interface: Option<String> = Nothing;
    /// Deploy interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_deploy_interface: Option<String> = Nothing;
    /// Firmware interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_firmware_interface: Option<String> = Nothing;
    /// Inspect interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_inspect_interface: Option<String> = Nothing;
    /// Management interface of a new node, unless the request sets one. Unset: the first enabled
    /// one that the hardware type supports.
    default_management_interface: Option<String> = Nothing;
    /// Network interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_network_interface: Option<String> = Nothing;
    /// Power interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_power_interface: Option<String> = Nothing;
    /// RAID interface of a new node, unless the request sets one. Unset: the first enabled one that
    /// the hardware type supports.
    default_raid_interface: Option<String> = Nothing;
    /// Rescue interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_rescue_interface: Option<String> = Nothing;
    /// Storage interface of a new node, unless the request sets one.
    default_storage_interface: String = "noop";
    /// Vendor interface of a new node, unless the request sets one. Unset: the first enabled one
    /// that the hardware type supports.
    default_vendor_interface: Option<String> = Nothing;
    /// Convert each qcow2 image on a conductor, and stream the disk. Otherwise a machine with
    /// enough memory gets the file as it is. Ironic's default is true.
    force_raw_images: bool = false;
    /// Maximum number of images that this conductor downloads at the same time.
    image_download_concurrency: u32 = 20, range(1, 1000);
    /// CAs for the servers of images, boot files, firmware and config drives, and for the
    /// `api-call` of inspection rules: the path of a PEM file, `true` for the CAs of the system, or
    /// `false` to accept every certificate.
    webserver_verify_ca: VerifyCa = "true";
    /// Conductor group of a new node, unless the request sets one.
    default_conductor_group: Group = "", live;
    /// Resource class of a new node, unless the request sets one.
    default_resource_class: Option<String> = Nothing, live;
    /// Lowest level of the notifications that baton sends to RabbitMQ. Notifications about failures
    /// have the level `error`, and all others have `info`. Unset: none are sent.
    notification_level: Option<NotificationLevel> = Nothing;
    /// Topics that get each notification.
    versioned_notifications_topics: Vec<String> = ["ironic_versioned_notifications"], min(1);
    /// Exchange to which notifications are sent.
    control_exchange: String = "ironic";
    /// Default of `oslo_messaging_notifications.transport_url`. baton uses RabbitMQ for nothing
    /// else.
    transport_url: Option<TransportUrl> = Nothing;
    /// After SIGUSR2, how long the conductor waits for all its running operations before it hands
    /// them over and exits. With 0 there is no limit.
    drain_shutdown_timeout: Seconds = 1800, live;
    /// Ironic's option for rolling upgrades. baton does not need it: the cluster starts to use the
    /// features of a new version when all conductors run that version.
    pin_release_version: Option<String> = Nothing, planned;
}
