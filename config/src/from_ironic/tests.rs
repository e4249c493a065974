//! Tests with `ironic.conf` files as installers write them, and with malformed files.

use super::*;
use crate::source::env::Environment;
use proptest::prelude::*;

fn convert_text(text: &str) -> FromIronic {
    convert(&[("ironic.conf".to_owned(), text.to_owned())]).expect("an ironic.conf")
}

/// An `ironic.conf` as the installers of Metal3, bifrost or kolla-ansible write it.
const METAL3: &str = "\u{feff}# By a tool\r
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
    let FromIronic { toml, taken, left } = convert_text(METAL3);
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
    assert!(toml.ends_with("[api]\nport = 2\nmax_limit = 7\n"), "{toml}");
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
    let toml = convert_text("[api]\npublic_endpoint = $public_endpoint\n").toml;
    assert!(
        toml.contains("# public_endpoint: refers to `$public_endpoint`"),
        "{toml}"
    );
}

#[test]
fn networks_without_neutron_are_taken_over() {
    let FromIronic { toml, taken, left } = convert_text(
        "[DEFAULT]\nenabled_network_interfaces = ironic-networking\n[ironic_networking]\nswitch_config_file = /etc/switches\n\
         allowed_vlans = 10,100-199\nidle_network = access/native_vlan=9\nenabled_switch_drivers = generic-switch\n",
    );
    assert_eq!((taken, left), (4, 1), "{toml}");
    assert!(toml.contains("over RESTCONF"), "{toml}");
    let config = Config::parse("", &toml, &Environment::empty()).expect("readable");
    assert_eq!(config.ironic_networking.allowed_vlans.0.len(), 101);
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
        let is_quoted = |quote| password.len() > 1 && password.starts_with(quote) && password.ends_with(quote);
        prop_assume!(password.trim() == password && !is_quoted('"') && !is_quoted('\''));
        let escaped = password.replace('$', "$$");
        prop_assume!(!password.contains("\\$"));
        let toml = convert_text(&format!("[nova]\nauth_url = http://id\npassword = {escaped}\n")).toml;
        let config = Config::parse("", &toml, &Environment::empty()).expect("readable");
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
