//! `baton config`: checking, showing and converting a configuration.

use crate::support::{BATON, Timers, on_path, start_conductors};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

/// A Python script that prints a configuration file with every option that Ironic has.
const ALL_OF_IRONIC: &str = r#"
from ironic.conf import CONF
for name, options in {"DEFAULT": CONF._opts, **{name: group._opts for name, group in CONF._groups.items()}}.items():
    print(f"[{name}]", *(f'{key} = ""' for key in sorted({one["opt"].dest for one in options.values()})), sep="\n")
"#;

#[test]
#[ignore = "needs programs"]
fn each_option_of_ironic_is_taken_or_has_a_reason() {
    let ironic = on_path(Path::new("ironic")).expect("run scripts/setup");
    let printed = Command::new(ironic.with_file_name("python3"))
        .args(["-c", ALL_OF_IRONIC])
        .output()
        .expect("Ironic is installed");
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(file.path(), &printed.stdout).expect("written");
    let checked = Command::new(BATON)
        .args(["config", "check"])
        .arg(file.path())
        .output()
        .expect("baton runs");
    let stderr = String::from_utf8_lossy(&checked.stderr);
    // These codes report invalid TOML and unknown options.
    let unknown = stderr
        .lines()
        .filter(|line| line.contains("[CFG-102]") || line.contains("[CFG-103]"));
    assert_eq!(unknown.collect::<Vec<_>>(), Vec::<&str>::new());
    assert!(
        stderr.contains("`DEFAULT.rpc_transport` exists in Ironic"),
        "{stderr}"
    );
}

#[test]
fn a_file_is_checked_and_shown() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("baton.toml");
    let run = |what: &str, text: &str| {
        std::fs::write(&file, text).expect("written");
        let output = Command::new(BATON)
            .args(["config", what])
            .arg(&file)
            .output();
        let output = output.expect("baton runs");
        let printed = [output.stdout, output.stderr].concat();
        (
            output.status.code(),
            String::from_utf8_lossy(&printed).into_owned(),
        )
    };
    let sound = "[DEFAULT]\npin_release_version = \"2025.2\"\n";
    let (code, printed) = run("check", sound);
    assert_eq!(code, Some(0), "{printed}");
    assert!(
        printed.contains(": valid\nwarning: `DEFAULT.pin_release_version`"),
        "{printed}"
    );
    let (_, shown) = run("show", sound);
    assert!(
        shown.contains("pin_release_version = \"2025.2\""),
        "{shown}"
    );

    let (code, printed) = run("check", "[nova]\nauth_type = \"kerberos\"\n");
    assert_eq!(code, Some(78));
    assert!(printed.contains("auth_type = \"kerberos\""), "{printed}");
    let (code, printed) = run("check", "[nova]\nusrname = \"baton\"\n");
    assert_eq!(code, Some(78));
    assert!(printed.contains("did you mean `username`?"), "{printed}");
}

#[test]
#[ignore = "needs root"]
fn each_command_finds_the_configuration_of_its_computer() {
    for command in ["run", "cluster init", "config show", "policy", "status"] {
        let line = format!(
            "mount -t tmpfs etc /etc && mkdir /etc/baton && echo '[mistyped]\na = 1' >/etc/baton/baton.toml && exec timeout 20 {BATON} {command}"
        );
        let ended = Command::new("unshare")
            .args(["--mount", "--net", "sh", "-c", &line])
            .output()
            .expect("unshare");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(
            stderr.contains("/etc/baton/baton.toml"),
            "{command}: {stderr}"
        );
    }
}

#[test]
#[ignore = "needs programs"]
fn a_converted_file_means_what_oslo_config_reads() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let ended = Command::new(root.join(".venv/bin/python"))
        .arg(root.join("tests/it/scripts/ironic_conf.py"))
        .arg(BATON)
        .output()
        .expect("Ironic is missing: run scripts/setup");
    let differences = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{differences}");
}

/// A directory with the configuration `baton.toml`, and with certificates for the host `c1`.
struct Host(tempfile::TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().expect("a temporary directory"));
        host.succeeds("cluster certs c1 --out .");
        host
    }

    /// Writes a file. `DIR` in the text stands for the directory.
    fn write(&self, name: &str, text: &str) {
        let text = text.replace("DIR", &self.0.path().display().to_string());
        std::fs::write(self.0.path().join(name), text).expect("written");
    }

    /// Returns a command of baton, which listens on free loopback ports.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(BATON);
        command.args(line.split(' ')).current_dir(self.0.path());
        command.envs([
            ("BATON__CLUSTER__DATA_DIR", "data"),
            ("BATON__CLUSTER__LISTEN", "127.0.0.1:0"),
            ("BATON__ADMIN__LISTEN", "127.0.0.1:0"),
            ("BATON__API__HOST_IP", "127.0.0.1"),
            ("BATON__API__PORT", "0"),
        ]);
        command
    }

    /// Returns the exit code, standard output and standard error.
    fn run(&self, line: &str) -> (Option<i32>, String, String) {
        let ended = self.command(line).output().expect("baton runs");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (ended.status.code(), text(ended.stdout), text(ended.stderr))
    }

    fn succeeds(&self, line: &str) -> String {
        let (code, printed, errors) = self.run(line);
        assert_eq!(code, Some(0), "{line}: {printed}{errors}");
        printed
    }
}

#[test]
#[ignore = "slow"]
fn what_ends_a_start_is_found_before_and_reported_once() {
    let host = Host::new();
    host.write("baton.toml", "");
    host.succeeds("cluster init -c baton.toml");
    let login = "auth_type = 'none'\nendpoint_override = 'https://127.0.0.1:9'";
    // The option, the part of the message that names the cause, and whether `config check` can
    // know.
    for (text, cause, is_checked) in [
        ("[log]\nlevel = 'a=b=c'", "log.level", true),
        (
            "[api]\ncert_file = 'absent'\nkey_file = 'c1.key'",
            "absent",
            true,
        ),
        (
            "[api]\ncert_file = 'c1.pem'\nkey_file = 'ca.key'",
            "c1.pem",
            true,
        ),
        (
            "[cluster]\nencryption_key_file = 'c1.pem'",
            "is no key",
            true,
        ),
        (
            "[cluster]\nadvertise = '0.0.0.0:1'",
            "cluster.advertise",
            true,
        ),
        ("[glance]\nauth_type = 'kerberos'", "kerberos", true),
        (
            &format!("[nova]\n{login}\ncafile = 'absent'"),
            "absent",
            true,
        ),
        (
            &format!("[neutron]\n{login}\ncertfile = 'absent'"),
            "absent",
            true,
        ),
        ("[oslo_policy]\npolicy_file = 'absent'", "absent", true),
        ("[oci]\nverify_ca = 'absent'", "absent", true),
        ("[conductor]\nbootloader = '/absent'", "absent", true),
        (
            "[conductor]\ndeploy_kernel = 'ftp://a/b'",
            "deploy_kernel",
            true,
        ),
        (
            "[ironic_networking]\nswitch_config_file = 'absent'",
            "absent",
            true,
        ),
        ("[log]\naudit_file = 'absent/audit'", "audit_file", false),
        ("[log]\naudit_file = 'data'", "audit_file", false),
        ("[pxe]\ninstance_master_path = 'c1.pem'", "c1.pem", false),
    ] {
        host.write(
            "baton.toml",
            &format!("{text}\n[deploy]\nlisten = '127.0.0.1:0'\n"),
        );
        let (_, printed, _) = host.run("doctor -c baton.toml");
        let mut wrong = printed.lines().filter(|line| line.starts_with("WRONG"));
        assert!(wrong.any(|line| line.contains(cause)), "{text}: {printed}");
        let (code, _, errors) = host.run("run -c baton.toml");
        assert_eq!(code, Some(78), "{text}: {errors}");
        let last = errors.lines().last().unwrap_or_default();
        assert!(last.contains(cause), "{text}: {errors}");
        assert!(!errors.contains("panicked"), "{text}: {errors}");
        // Like the released versions, `config check` fails only for a policy or switch file, so
        // that it can run on a host without the conductor's keys.
        let (code, printed, errors) = host.run("config check baton.toml");
        let fails = text.contains("policy_file") || text.contains("switch_config_file");
        assert_eq!(code, Some(if fails { 78 } else { 0 }), "{text}: {errors}");
        assert!(!is_checked || (printed + &errors).contains(cause), "{text}");
    }
}

/// The options that Metal3's image sets, whichever way it serves the API.
const METAL3: &str = "[DEFAULT]
auth_strategy = noauth
host = c1
my_ip = 127.0.0.1
rpc_transport = none
grub_config_path = EFI/centos/grub.cfg
default_inspect_interface = agent
default_network_interface = noop
enabled_hardware_types = ipmi,idrac,fake-hardware,redfish,manual-management
enabled_boot_interfaces = ipxe,pxe,fake,redfish-virtual-media,idrac-redfish-virtual-media,redfish-https
enabled_deploy_interfaces = autodetect,direct,fake,ramdisk,custom-agent,bootc
enabled_inspect_interfaces = no-inspect,agent,fake,redfish,idrac-redfish
enabled_management_interfaces = ipmitool,fake,redfish,idrac-redfish,noop
enabled_network_interfaces = noop
enabled_power_interfaces = ipmitool,fake,redfish,idrac-redfish
[conductor]
verify_step_priority_override = management.clear_job_queue:90
file_url_allowed_paths = DIR,/templates
bootloader = file://DIR/c1.pem
bootloader_by_arch = x86_64:file://DIR/c1.pem,aarch64:file://DIR/ca.pem
deploy_kernel_by_arch = x86_64:file://DIR/kernel
deploy_ramdisk_by_arch = x86_64:file://DIR/initramfs
[deploy]
erase_devices_priority = 0
erase_devices_metadata_priority = 10
fast_track = true
http_url = http://127.0.0.1:0
[inspector]
hooks = $default_hooks,parse-lldp
[nova]
send_power_notifications = false
[oslo_messaging_notifications]
driver = prometheus_exporter
transport_url = fake://
[sensor_data]
send_sensor_data = true
[pxe]
instance_master_path = DIR/master_images
";

/// The options that kolla-ansible sets. It relies on Ironic's default for `auth_strategy`.
const KOLLA: &str = "[DEFAULT]
transport_url = rabbit://openstack:secret@127.0.0.1:9//
notification_level = info
rbac_service_role_elevated_access = true
[oslo_messaging_notifications]
driver = messagingv2
driver = prometheus_exporter
[oslo_messaging_rabbit]
ssl = true
ssl_ca_file = DIR/ca.pem
rabbit_quorum_queue = true
[oslo_policy]
policy_file = policy.yaml
[keystone_authtoken]
auth_url = http://127.0.0.1:9
auth_type = password
password = secret
cafile =
memcache_security_strategy = ENCRYPT
[neutron]
auth_url = http://127.0.0.1:9
auth_type = password
project_domain_id = default
user_domain_id = default
project_name = service
username = ironic
password = secret
valid_interfaces = internal
cleaning_network =
cafile =
[deploy]
http_url = http://127.0.0.1:0
[oslo_middleware]
enable_proxy_headers_parsing = true
";

#[test]
fn the_configurations_of_installers_are_converted_and_start() {
    let tls = "[api]\nenable_ssl_api = true\n[ssl]\ncert_file = DIR/c1.pem\nkey_file = DIR/c1.key\n\
        [deploy]\nexternal_http_url = https://127.0.0.1:0\n[agent]\napi_ca_file = DIR/ca.pem";
    let proxy = "[api]\nunix_socket = /shared/ironic.sock\nunix_socket_mode = 0666";
    for (text, more, scheme, strategy) in [
        (METAL3, "[api]\nhost_ip = ::", "http", "noauth"),
        (METAL3, tls, "https", "noauth"),
        (METAL3, proxy, "http", "noauth"),
        (KOLLA, "", "http", "keystone"),
    ] {
        let host = Host::new();
        host.write("policy.yaml", "introspection:start: role:admin\n");
        host.write("ironic.conf", &format!("{text}{more}\n"));
        let toml = host.succeeds("config from-ironic ironic.conf");
        assert!(
            toml.contains(&format!("\nauth_strategy = \"{strategy}\"\n")),
            "{toml}"
        );
        assert!(toml.contains("\nlisten = \"127.0.0.1:0\"\n"), "{toml}");
        host.write("baton.toml", &toml);
        assert!(
            !host
                .succeeds("config check baton.toml")
                .contains("would not start")
        );
        assert_eq!(
            toml.contains("\ntls_listen = "),
            scheme == "https",
            "{toml}"
        );
        host.succeeds("cluster init -c baton.toml");
        let mut command = host.command("run -c baton.toml");
        let mut baton = start_conductors(command.stdout(Stdio::piped()), Timers::Default);
        let mut first = String::new();
        let mut printed = BufReader::new(baton.0.stdout.take().expect("piped"));
        printed.read_line(&mut first).expect("a line");
        assert!(
            first.contains(&format!(" serves {scheme}://")),
            "{first}\n{toml}"
        );
        // The check does not need the image store, which the conductor has locked.
        assert!(
            !host
                .succeeds("config check baton.toml")
                .contains("would not start")
        );
    }
}

#[test]
fn a_policy_file_with_the_name_of_a_rule_of_baton_fails_the_conversion() {
    let host = Host::new();
    host.write("ironic.conf", KOLLA);
    for (text, rule) in [
        ("system_admin: role:admin", "rule system_admin:"),
        ("baremetal:node:get: rule:system_user", "rule system_user:"),
    ] {
        host.write("policy.yaml", text);
        let (code, printed, errors) = host.run("config from-ironic ironic.conf");
        assert_eq!((code, printed.as_str()), (Some(78), ""), "{errors}");
        assert!(errors.contains(rule), "{errors}");
    }
    host.write(
        "policy.yaml",
        "system_ours: role:admin\nbaremetal:node:get: rule:system_ours",
    );
    host.succeeds("config from-ironic ironic.conf");
}
