//! Tests with `ironic.conf` files as installers write them, and with malformed files.

use super::*;
use crate::source::env::Environment;
use proptest::prelude::*;

fn convert(files: &[(String, String)]) -> Result<FromIronic, ConfigErrors> {
    super::convert(files, &[])
}

fn convert_text(text: &str) -> FromIronic {
    convert(&[("ironic.conf".to_owned(), text.to_owned())]).expect("an ironic.conf")
}

/// The lines that an otherwise empty `ironic.conf` needs, because Ironic uses Keystone by default.
const KEYSTONE: &str = "[keystone_authtoken]\nauth_url = http://id\n";

/// Converts a file together with [`KEYSTONE`], and loads the result.
fn loaded(text: &str) -> Config {
    let toml = convert_text(&format!("{KEYSTONE}{text}")).toml;
    Config::parse("", &toml, &Environment::empty()).expect(&toml)
}

/// An `ironic.conf` as the installers of Metal3, bifrost or kolla-ansible write it.
const METAL3: &str = "# By a tool\r
[DEFAULT]
auth_strategy = noauth
debug = True
enabled_hardware_types = ipmi,idrac,redfish,ilo5, snmp
enabled_boot_interfaces = ipxe,redfish-virtual-media,idrac-redfish-virtual-media
rpc_transport = none
my_ip = 127.0.0.1
grub_config_path = EFI/centos/grub.cfg

[api]
host_ip = $my_ip
port: 6385

[conductor]
automated_clean = no
node_history = False
power_state_change_timeout = 120
sync_power_state_interval = soon
api_url = http://${my_ipv6}:6385
disallowed_deployment_boot_modes =

[database]
connection = mysql+pymysql://ironic:hunter2@db/ironic

[nova]
auth_type = password
auth_url = 'http://id:5000/v3'
username = baton
password = 50%$$ or \\$5; \"#\"
project_name = a name
   of two lines
";

#[test]
fn an_ironic_conf_becomes_a_configuration_with_reasons_for_what_is_left() {
    let FromIronic {
        toml, taken, left, ..
    } = convert_text(METAL3);
    let has = |line: &str| assert!(toml.lines().any(|one| one == line), "{line}\n{toml}");
    has("enabled_hardware_types = [\"ipmi\", \"idrac\", \"redfish\"]");
    has("# enabled_hardware_types: `redfish` instead of `ilo5`; baton does not have `snmp`");
    has(
        "enabled_boot_interfaces = [\"ipxe\", \"redfish-virtual-media\", \"idrac-redfish-virtual-media\"]",
    );
    has("host_ip = \"127.0.0.1\"");
    has("port = 6385");
    has("automated_clean = false");
    has("power_state_change_timeout = 120");
    has("auth_url = \"http://id:5000/v3\"");
    has("password = '50%$ or $5; \"#\"'");
    has("# [database]");
    assert!(toml.contains("# sync_power_state_interval: \"soon\" is not"));
    assert!(toml.contains("# connection: baton has no SQL database"));
    assert!(toml.contains("# api_url: "));
    assert!(!toml.contains("hunter2"));
    assert_eq!(taken + left, 21);
    let config = Config::parse("", &toml, &Environment::empty()).expect("baton reads it");
    assert_eq!(
        config.nova.project_name.as_deref(),
        Some("a name\nof two lines")
    );
    assert_eq!(
        config.default.enabled_hardware_types,
        ["ipmi", "idrac", "redfish"]
    );
}

#[test]
fn later_files_count_more_and_each_mistake_has_its_line() {
    let file = |name: &str, text: &str| (name.to_owned(), text.to_owned());
    let both = [
        file("a", "[api]\nport = 1\nmax_limit = 7\n"),
        file("b", "[api]\nport = 2\n"),
    ];
    let toml = convert(&both).expect("fine").toml;
    assert!(toml.starts_with("# From a, b."));
    assert!(
        toml.contains("\nport = 2\n") && toml.contains("\nmax_limit = 7\n"),
        "{toml}"
    );
    let wrong = "port = 1\n[api\n[api]\nport\n\n  more\n = 5\n";
    let errors = convert(&[file("a", wrong)]).expect_err("five mistakes");
    let messages: Vec<_> = errors.problems.iter().map(ToString::to_string).collect();
    assert_eq!(
        messages,
        [
            "a:1: cannot be read: an option before the first section",
            "a:2: cannot be read: expected `[section]`",
            "a:4: cannot be read: expected `option = value`",
            "a:6: cannot be read: unexpected continuation line: it is indented, but follows no option",
            "a:7: cannot be read: unexpected continuation line: it is indented, but follows no option",
        ]
    );
}

#[test]
fn a_value_that_refers_to_itself_is_left() {
    let toml = convert_text("[conductor]\ndeploy_kernel = $deploy_kernel$deploy_kernel\n").toml;
    assert!(
        toml.contains("# deploy_kernel: refers to `$deploy_kernel`"),
        "{toml}"
    );
}

#[test]
fn networks_without_neutron_are_taken_over() {
    let text = "[DEFAULT]\nenabled_network_interfaces = ironic-networking\n[ironic_networking]\nswitch_config_file = /etc/switches\n\
         allowed_vlans = 10,100-199\nidle_network = access/native_vlan=9\nenabled_switch_drivers = generic-switch\n";
    let FromIronic {
        toml, taken, left, ..
    } = convert_text(text);
    assert_eq!((taken, left), (4, 1), "{toml}");
    assert!(toml.contains("over RESTCONF"), "{toml}");
    assert_eq!(loaded(text).ironic_networking.allowed_vlans.0.len(), 101);
}

proptest! {
    #[test]
    fn whatever_the_file_says_the_result_is_toml(text in "(\\[[a-zA-Z]{0,9}\\]\n|[a-z_]{1,9} ?[=:] ?\\PC{0,9}\n| ?\\PC{0,20}\n){0,12}") {
        if let Ok(converted) = convert(&[("ironic.conf".to_owned(), text)]) {
            let read = Config::parse("", &converted.toml, &Environment::empty());
            let problems = read.err().map(|errors| errors.problems).unwrap_or_default();
            let is_about_toml = |problem: &crate::Problem| matches!(problem, crate::Problem::Syntax { .. });
            prop_assert!(!problems.iter().any(is_about_toml), "{}", converted.toml);
        }
    }

    /// The conversion does not change a password, no matter which characters it contains.
    #[test]
    fn text_stays_text(password in "[ -~]{1,20}") {
        let is_quoted = |quote| password.starts_with(quote) && password.ends_with(quote);
        prop_assume!(password.trim() == password && !is_quoted('"') && !is_quoted('\''));
        let escaped = password.replace('$', "$$");
        prop_assume!(!password.contains("\\$"));
        let config = loaded(&format!("[nova]\nauth_url = http://id\npassword = {escaped}\n"));
        let read = config.nova.password.as_ref().map(|secret| secret.expose().clone());
        prop_assert_eq!(read, Some(password));
    }
}

#[test]
fn addresses_of_ironic_are_not_taken_for_those_of_baton() {
    let made = convert_text(
        "[api]\npublic_endpoint = http://old:6385\n[deploy]\nhttp_url = http://old:8080\n",
    );
    assert_eq!(
        (made.taken, made.toml.matches("points to Ironic").count()),
        (0, 2)
    );
}

#[test]
fn http_url_gives_the_listener_or_says_what_to_set() {
    for (url, listen) in [
        ("http://192.0.2.1:6180/", Some("192.0.2.1:6180")),
        ("http://[2001:db8::1]", Some("[2001:db8::1]:80")),
        ("http://ironic.example:6180", None),
        ("https://192.0.2.1:6183", None),
    ] {
        let text = format!("[deploy]\nhttp_url = {url}\n");
        let found = loaded(&text).deploy.listen.map(|at| at.to_string());
        assert_eq!(found.as_deref(), listen);
        let warnings = convert_text(&text).warnings.join("\n");
        let asks = warnings.contains("deploy.listen: set it");
        assert_eq!(asks, listen.is_none(), "{warnings}");
    }
}

#[test]
fn the_api_has_tls_exactly_if_it_has_in_ironic() {
    let ssl = "[ssl]\ncert_file = /old.pem\nkey_file = /old.key\n";
    for (api, used) in [
        ("enable_ssl_api = true", Some("/old.pem")),
        (
            "enable_ssl_api = on\ncert_file = /new.pem",
            Some("/old.pem"),
        ),
        (
            "enable_ssl_api = 1\ncert_file = /new.pem\nkey_file = /new.key",
            Some("/new.pem"),
        ),
        ("cert_file = /new.pem\nkey_file = /new.key", None),
    ] {
        let api = loaded(&format!("{ssl}[api]\n{api}\n")).api;
        assert_eq!(api.cert_file, used.map(PathBuf::from));
        assert_eq!(
            api.key_file,
            api.cert_file.map(|file| file.with_extension("key"))
        );
    }
}

#[test]
fn a_protection_that_would_be_lost_fails_the_conversion_by_name() {
    for (name, value) in [
        ("DEFAULT.auth_strategy", "keystoen"),
        ("DEFAULT.auth_strategy", "NoAuth"),
        ("DEFAULT.auth_strategy", ""),
        ("api.enable_ssl_api", "ture"),
        ("api.enable_ssl_api", "true"),
        ("api.enable_ramdisk_endpoints", "false"),
        ("api.middleware", "our-login"),
        ("api.server_tls_ciphers", "ECDHE+AESGCM"),
        ("conductor.automated_clean", "enabled"),
        (
            "conductor.clean_step_priority_override",
            "deploy.erase_devices=10",
        ),
        ("conductor.disallowed_deployment_boot_modes", "legacy"),
        ("deploy.erase_devices_priority", "10 # always"),
        ("deploy.image_server_auth_strategy", "http_basic"),
        ("glance.tls_min_version", "1.3"),
        ("keystone_authtoken.cafile", "$state_path/ca.pem"),
        ("keystone_authtoken.certfile", "/client.pem"),
        ("nova.password", "hunter$two"),
        ("oslo_policy.policy_dirs", "rules.d"),
        ("redfish.tls_minimum_version", "1.1"),
    ] {
        let (section, key) = name.split_once('.').expect("a dot");
        let text = format!("[{section}]\n{key} = {value}\n");
        let errors = convert(&[("a".to_owned(), text)]).expect_err(name);
        let message = errors.to_string();
        assert!(
            message.contains(&format!("a:2: `{name}` protects")),
            "{message}"
        );
        assert!(!message.contains("two"), "{message}");
    }
    let socket = "[DEFAULT]\nauth_strategy = noauth\n[api]\nunix_socket = /s\nunix_socket_mode =";
    assert!(convert(&[("a".to_owned(), format!("{socket} 0660"))]).is_err());
    assert!(loaded(&format!("{socket} 0666")).api.host_ip.is_loopback());
    // These ask for no protection, or for that of a connection which baton does not make.
    loaded("[api]\nenable_ramdisk_endpoints = yes\nmiddleware =\n[json_rpc]\ntls_ciphers = x\n");
}

#[test]
fn the_defaults_of_installers_that_would_not_boot_get_a_warning() {
    for (text, advice) in [
        ("[dhcp]\ndhcp_provider = dnsmasq", "`dhcp-boot` lines"),
        ("[dhcp]\ndhcp_provider = none", "your DHCP server must name"),
        (
            "[deploy]\nexternal_http_url = https://192.0.2.1:6183",
            "tls_listen: nothing serves",
        ),
    ] {
        let warnings = convert_text(text).warnings.join("\n");
        assert!(warnings.contains(advice), "{warnings}");
    }
    let pxe = loaded("[pxe]\nipxe_bootfile_name_by_arch = aarch64:arm.efi").pxe;
    assert_eq!(pxe.ipxe_bootfile_name_by_arch["aarch64"], "arm.efi");
}

#[test]
fn the_options_for_verification_failures_and_boot_modes_reach_the_nodes() {
    let config = loaded(
        "[conductor]\nverify_step_priority_override = management.clear_job_queue:90\n\
         poweroff_in_cleanfail = true\ndisallowed_deployment_boot_modes = bios\n\
         [redfish]\nenable_verify_bmc_clock = true\n",
    );
    let settings = config.node_settings();
    assert_eq!(settings.verify_priorities["management.clear_job_queue"], 90);
    assert!(settings.verifies_clock);
    assert!(settings.off_after_failed_cleaning && !settings.off_after_failed_service);
    assert!(settings.provided.disallows_bios && !settings.provided.disallows_uefi);
}

#[test]
fn what_ironic_derives_from_other_options_is_written_out() {
    let config = loaded(
        "[DEFAULT]\nmy_ip = 192.0.2.1\n[api]\ndisallow_clean_steps = deploy.erase_devices\n\
         [conductor]\nclean_step_priority_override = deploy.erase_devices:9,raid.a:1\n\
         configdrive_use_swift = true\ndeploy_callback_timeout = 600\n\
         [nova]\nauth_section = Login\nusername = ignored\nregion_name = own\n\
         [login]\nauth_url = http://id\nuser_name = ironic\nregion_name = ignored\n\
         [oslo_middleware]\nenable_proxy_headers_parsing = true\n\
         [inspector]\nhooks = ours, $default_hooks,ports\n[default]\nauth_strategy = noauth\n",
    );
    let shown = |section, key| config.get(section, key).to_string();
    assert_eq!(shown("DEFAULT", "auth_strategy"), "\"keystone\"");
    assert_eq!(shown("pxe", "tftp_server"), "\"192.0.2.1\"");
    assert_eq!(config.console.socat_address, None);
    assert_eq!(
        shown("conductor", "clean_step_priority_override"),
        r#"{ "deploy.erase_devices" = 0, "raid.a" = 1 }"#
    );
    assert_eq!(
        shown("conductor", "configdrive_swift_temp_url_duration"),
        "720"
    );
    assert_eq!(shown("nova", "username"), "\"ironic\"");
    assert_eq!(shown("nova", "region_name"), "\"own\"");
    assert!(config.api.enable_proxy_headers_parsing && config.oslo_policy.enforce_scope);
    assert_eq!(config.inspector.hooks.len(), 4);
}

#[test]
fn the_files_beside_ironic_conf_are_found() {
    let folder = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        std::fs::write(&path, text).expect("written");
        path
    };
    let main = [write("ironic.conf", KEYSTONE)];
    let policy = write("policy.yaml", "");
    write("ironic.conf.d/site.conf", "");
    let FromIronic { toml, warnings, .. } = from_ironic(&main).expect("converted");
    let config = Config::parse("", &toml, &Environment::empty()).expect("readable");
    assert_eq!(config.oslo_policy.policy_file, Some(policy));
    assert!(warnings.concat().contains("site.conf; name it too"));
    write("policy.d/site.yaml", "");
    let errors = from_ironic(&main).expect_err("rules would be lost");
    assert!(errors.to_string().contains("`oslo_policy.policy_dirs`"));
}

#[test]
fn a_missing_policy_file_is_a_warning_and_a_failed_search_an_error() {
    let folder = tempfile::tempdir().expect("a directory");
    let files = [("a".to_owned(), KEYSTONE.to_owned())];
    let folders = [folder.path().to_owned()];
    let converted = super::convert(&files, &folders).expect("converted");
    let note = format!("no policy.yaml in {}", folder.path().display());
    assert!(converted.warnings.concat().contains(&note), "{converted:?}");
    for name in ["policy.yaml", "policy.d"] {
        // Unlike missing permissions, a link to itself also stops root.
        let path = folder.path().join(name);
        std::os::unix::fs::symlink(&path, &path).expect("a link");
        let errors = super::convert(&files, &folders).expect_err(name);
        let reason = format!("cannot look for {}", path.display());
        assert!(errors.to_string().contains(&reason), "{errors}");
    }
}

#[test]
fn only_the_first_line_of_a_rejected_value_is_shown() {
    for start in [
        "[conductor]\nsync_power_state_interval = 3",
        "[conductor]\nautomated_clean = true",
        "[DEFAULT]\nenabled_hardware_types = redfish,ipmi",
        "[inspector]\nhooks = ports",
        "[oslo_messaging_notifications]\ndriver = noop",
        "[oslo_policy]\npolicy_dirs = rules.d",
    ] {
        for password in ["hunter2", "a,hunter2", "a$hunter2"] {
            let text = format!("{start}\n  password={password}\n");
            let printed = format!("{:?}", convert(&[("a".to_owned(), text)]));
            assert!(printed.contains("indented line"), "{printed}");
            assert!(!printed.contains("hunter2"), "{printed}");
        }
    }
}

/// The names are the entry points that Ironic 21.1, 26.1 or 31.0 has, and 39.0 lacks. Only `snmp`
/// has no successor.
#[test]
fn a_removed_interface_becomes_its_successor() {
    for (slot, names, successor) in [
        ("bios", "idrac-wsman ilo irmc", "redfish"),
        ("boot", "ilo-ipxe", "ipxe"),
        ("boot", "ilo-pxe irmc-pxe", "pxe"),
        (
            "boot",
            "ilo-uefi-https ilo-virtual-media irmc-virtual-media",
            "redfish-virtual-media",
        ),
        ("console", "ilo ipmitool-shellinabox", "ipmitool-socat"),
        ("inspect", "inspector", "agent"),
        ("inspect", "idrac idrac-wsman ilo irmc", "redfish"),
        (
            "management",
            "ibmc idrac idrac-wsman ilo ilo5 irmc xclarity",
            "redfish",
        ),
        (
            "power",
            "ibmc idrac idrac-wsman ilo irmc xclarity",
            "redfish",
        ),
        ("raid", "ibmc idrac idrac-wsman ilo5 irmc", "redfish"),
        ("vendor", "ibmc idrac idrac-wsman ilo irmc", "redfish"),
    ] {
        let list = format!("enabled_{slot}_interfaces");
        let default = format!("default_{slot}_interface");
        for name in names.split(' ') {
            let text = format!("{KEYSTONE}[DEFAULT]\n{list} = {name}\n{default} = {name}\n");
            let toml = convert_text(&text).toml;
            for line in [
                format!("{list} = [\"{successor}\"]"),
                format!("{default} = \"{successor}\""),
                format!("`{successor}` instead of `{name}`"),
            ] {
                assert!(toml.contains(&line), "{line}: {toml}");
            }
        }
    }
}

#[test]
fn an_option_in_the_wrong_section_is_left_out_and_names_the_right_one() {
    let toml = convert_text(&format!("{KEYSTONE}[deploy]\nautomated_clean = false\n")).toml;
    let comment = "# automated_clean: it belongs to `[conductor]`";
    assert!(toml.contains(comment), "{toml}");
}
