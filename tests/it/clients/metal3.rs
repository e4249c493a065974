//! Each kind of Metal3 host goes from registration to deletion, with the requests that the
//! baremetal-operator sends and the options of `docs/how-to/metal3.md`.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod operator;
pub(crate) mod web;

use crate::repository::manual::page;
use crate::support::{Dev, eventually, exchange};
use operator::Host;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;
use web::{ISO, Web};

/// What the hosts of a test share.
struct Site {
    dev: Dev,
    web: Web,
}

/// The fields of a host's node, and what happens to the host.
type Life = (Value, fn(&Site, Host<'_>));

/// Returns the options in `toml` as environment variables. Each option must be on one line.
fn as_variables(toml: &str) -> BTreeMap<String, String> {
    let (mut section, mut variables) = ("DEFAULT", BTreeMap::new());
    for line in toml.lines().map(str::trim) {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else if let Some((key, value)) = line.split_once(" = ") {
            let name = format!("BATON__{section}__{key}").to_uppercase();
            variables.insert(name, value.replace(['[', ']', '"', ' '], ""));
        }
    }
    variables
}

/// Returns the options of the guide as environment variables for `baton dev`.
fn options_of_the_guide() -> BTreeMap<String, String> {
    // `baton dev` enables more interfaces than the defaults, which would hide an option that the
    // guide lacks. Only the rescue interface stays, because the nodes of `baton dev` have it.
    let defaults: Vec<&str> = include_str!("../../../config/baton.sample.toml")
        .lines()
        .filter_map(|line| line.strip_prefix('#'))
        .filter(|line| line.starts_with("enabled_") && !line.starts_with("enabled_rescue"))
        .collect();
    let mut variables = as_variables(&defaults.join("\n"));

    let guide = page("how-to/metal3.md");
    let (_, block) = guide.split_once("```toml\n").unwrap();
    variables.extend(as_variables(block.split_once("```").unwrap().0));
    // The guide has example addresses here, and `baton dev` has its own.
    for name in [
        "BATON__CONDUCTOR__DEPLOY_KERNEL",
        "BATON__CONDUCTOR__DEPLOY_RAMDISK",
        "BATON__DEPLOY__LISTEN",
        "BATON__DEPLOY__HTTP_URL",
    ] {
        variables.remove(name).unwrap();
    }
    variables
}

/// Runs the lives of the hosts at the same time.
fn run(lives: Vec<Life>) {
    let (data, web) = (tempfile::tempdir().unwrap(), Web::start());
    let by_arch = |name: &str| format!("aarch64:{}", web.url(name));
    let (kernel, ramdisk) = (by_arch("/arm.kernel"), by_arch("/arm.initramfs"));
    let guide = options_of_the_guide();
    let mut variables = vec![
        ("BATON__CONDUCTOR__DEPLOY_KERNEL_BY_ARCH", kernel.as_str()),
        ("BATON__CONDUCTOR__DEPLOY_RAMDISK_BY_ARCH", ramdisk.as_str()),
        // A simulated machine does not run its loader, so any file will do.
        ("BATON__CONDUCTOR__BOOTLOADER_BY_ARCH", ramdisk.as_str()),
        ("BATON__OCI__PERMIT_FALLBACK_TO_HTTP_TRANSPORT", "true"),
    ];
    for (name, value) in &guide {
        variables.push((name.as_str(), value.as_str()));
    }
    let (count, ipmi) = (
        lives.len(),
        lives
            .iter()
            .filter(|(fields, _)| fields["driver"] == "ipmi"),
    );
    let redfish = (count - ipmi.count()).to_string();
    let arguments = ["--step-delay", "50", "--redfish", &redfish];
    let dev = Dev::start_configured(
        count.try_into().unwrap(),
        data.path(),
        &arguments,
        &variables,
    );
    let mut nodes: Vec<Value> = dev.nodes(1).into_values().collect();
    let site = Site { dev, web };
    std::thread::scope(|scope| {
        for (fields, life) in lives {
            let is_ipmi = fields["driver"] == "ipmi";
            let driver = if is_ipmi { "ipmi" } else { "redfish" };
            let free = nodes.iter().position(|node| node["driver"] == driver);
            let (site, node) = (&site, nodes.remove(free.unwrap()));
            scope.spawn(move || life(site, Host::new(&site.dev, &node, &fields)));
        }
    });
    site.dev.stop();
}

fn config_drive() -> Value {
    json!({"configdrive": {"meta_data": {"name": "a"}, "user_data": "#cloud-config\n"}})
}

fn live_iso(url: &str) -> Value {
    json!({"deploy_interface": "ramdisk", "instance_info/boot_iso": url})
}

fn disk_image(site: &Site, host: Host<'_>) {
    host.make_available();
    let line = site.dev.line("image ");
    let image = json!({"instance_info/image_source": line.split_whitespace().last()});
    host.provision(&image, config_drive(), "active");
    host.deprovision_and_delete();
    let erase = "erase_devices_metadata";
    assert_eq!(
        host.events("step-finished", "step"),
        [erase, "write_image", erase]
    );
}

/// The cleaning after the RAID steps finds the agent still running, and must erase the disks too.
fn software_raid(_: &Site, host: Host<'_>) {
    host.register(true);
    host.patch(&json!({"raid_interface": "agent"}));
    let volume = json!({"controller": "software", "raid_level": "1", "size_gb": "MAX"});
    host.send("PUT", "/states/raid", &json!({ "logical_disks": [volume] }));
    let steps = ["delete_configuration", "create_configuration"];
    let list = steps.map(|step| json!({"interface": "raid", "step": step}));
    let node = host.go(
        &json!({"target": "clean", "clean_steps": list}),
        "manageable",
    );
    assert_eq!(node["raid_config"]["logical_disks"][0]["raid_level"], "1");
    host.go(&json!({"target": "provide"}), "available");
    let ran = host.events("step-finished", "step");
    assert_eq!(ran, [steps[0], steps[1], "erase_devices_metadata"]);
}

/// Returns what curl gets from the port on which conductor `number` serves files.
fn fetch(site: &Site, number: u8, path: &str) -> String {
    let url = format!("http://127.0.0.1:{}{path}", site.dev.api(number) + 3);
    let output = Command::new("curl").args(["-sS", &url]).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn live_iso_from_a_virtual_cd(site: &Site, mut host: Host<'_>) {
    host.make_available();
    let (missing, request) = (site.web.url("/missing.iso"), json!({"configdrive": {}}));
    let node = host.provision(&live_iso(&missing), request.clone(), "deploy failed");
    assert!(
        node["last_error"].as_str().unwrap().contains("missing.iso"),
        "{node}"
    );
    host.go(&json!({"target": "deleted"}), "available");

    let url = site.web.url("/cd.iso");
    host.provision(&live_iso(&url), request, "active");
    let drives = host.send("GET", "/vmedia", &Value::Null).to_string();
    assert!(drives.contains("/******/live.iso"), "{drives}");
    assert!(site.web.has_served("/cd.iso"));

    // The operator does not send the image again, so the adoption fails, as with Ironic.
    host.detach_and_attach("ramdisk");
    let adopt = json!({"target": "adopt"});
    for (iso, reason) in [(Value::Null, "must be provided"), (missing.into(), "404")] {
        host.patch(&json!({ "instance_info/boot_iso": iso }));
        let node = host.go(&adopt, "adopt failed");
        assert!(
            node["last_error"].as_str().unwrap().contains(reason),
            "{node}"
        );
    }
    host.patch(&live_iso(&url));
    host.go(&adopt, "active");
    host.deprovision_and_delete();
}

fn live_iso_from_the_network(site: &Site, host: Host<'_>) {
    host.register(false);
    host.go(&json!({"target": "provide"}), "available");
    let iso = live_iso(&site.web.url("/network.iso"));
    host.provision(&iso, json!({"configdrive": {}}), "active");
    host.fetches("boot ISO");
    assert_eq!(host.events("boot", "device"), ["network"]);

    // Each conductor serves the instance, until it is removed.
    let script = format!("/machine.ipxe?mac={}", host.mac);
    let text = fetch(site, 2, &script);
    let bytes = text
        .lines()
        .find_map(|line| line.strip_prefix("set iso:hex "));
    let bytes = bytes.unwrap().split(':');
    let path: String = bytes
        .map(|byte| char::from(u8::from_str_radix(byte, 16).unwrap()))
        .collect();
    assert_eq!(fetch(site, 3, &format!("/{path}")).as_bytes(), ISO);
    let guessed = format!("/{}/guessed/live.iso", path.split('/').next().unwrap());
    assert!(fetch(site, 3, &guessed).contains("no such file"));
    host.go(&json!({"target": "deleted"}), "available");
    assert!(fetch(site, 1, &format!("/{path}")).contains("no such file"));
    assert!(fetch(site, 1, &script).contains("Nothing to boot"));
}

/// Metal3 has no such host, but Ironic's deploy interface `ramdisk` does.
fn live_kernel(site: &Site, host: Host<'_>) {
    host.register(false);
    host.go(&json!({"target": "provide"}), "available");
    let files = json!({
        "deploy_interface": "ramdisk", "instance_info/kernel": site.web.url("/vmlinuz"),
        "instance_info/ramdisk": site.web.url("/initrd"), "instance_info/ramdisk_kernel_arguments": "quiet",
    });
    host.provision(&files, json!({}), "active");
    host.fetches("ramdisk");
    let script = fetch(site, 1, &format!("/machine.ipxe?mac={}", host.mac));
    assert!(
        script.contains(" root=/dev/ram0 text nofb vga=normal quiet ||"),
        "{script}"
    );
    host.deprovision_and_delete();
}

fn custom_deploy(_: &Site, mut host: Host<'_>) {
    host.make_available();
    let mut request = config_drive();
    request["deploy_steps"] =
        json!([{"args": {}, "interface": "deploy", "priority": 80, "step": "install_coreos"}]);
    host.provision(
        &json!({"deploy_interface": "custom-agent"}),
        request,
        "active",
    );
    eventually("a boot from the disk", || {
        (host.events("boot", "device").last()? == "disk").then_some(())
    });
    host.detach_and_attach("custom-agent");
    host.go(&json!({"target": "adopt"}), "active");
    host.deprovision_and_delete();
    let erase = "erase_devices_metadata";
    assert_eq!(
        host.events("step-finished", "step"),
        [erase, "install_coreos", erase]
    );
}

fn container(site: &Site, host: Host<'_>) {
    host.make_available();
    let image = format!("oci://{}/os", site.web.host);
    let image = json!({"instance_info/image_source": image, "instance_info/image_pull_secret": "user:hunter2"});
    let node = host.provision(&image, config_drive(), "active");
    assert!(!format!("{node}{}", site.dev.logs()).contains("hunter2"));
    host.deprovision_and_delete();
    let erase = "erase_devices_metadata";
    assert_eq!(
        host.events("step-finished", "step"),
        [erase, "execute_bootc_install", erase]
    );
}

/// The BMC reaches only the second conductor, by another name.
fn arm_machine_with_its_own_url(site: &Site, host: Host<'_>) {
    host.register(false);
    let url = format!("http://localhost:{}", site.dev.api(2) + 3);
    host.patch(&json!({ "driver_info/external_http_url": url }));
    host.go(&json!({"target": "inspect"}), "manageable");
    let drives = host.send("GET", "/vmedia", &Value::Null).to_string();
    assert!(drives.contains(&url), "{drives}");
    assert!(site.web.has_served("/arm.kernel") && site.web.has_served("/arm.initramfs"));
}

fn registered_only(_: &Site, host: Host<'_>) {
    host.register(false);
}

#[test]
#[ignore = "needs programs"]
fn every_kind_of_host_is_provisioned_and_deprovisioned() {
    let ipxe = || json!({"boot_interface": "ipxe"});
    let arm = json!({"properties": {"cpu_arch": "aarch64"}});
    let idrac = json!({
        "driver": "idrac", "boot_interface": "idrac-redfish-virtual-media",
        "bios_interface": "idrac-redfish", "management_interface": "idrac-redfish",
        "power_interface": "idrac-redfish", "raid_interface": "idrac-redfish",
        "vendor_interface": "idrac-redfish",
    });
    run(vec![
        (json!({}), disk_image),
        (
            json!({"boot_interface": "ipxe", "disable_power_off": true}),
            disk_image,
        ),
        (json!({}), live_iso_from_a_virtual_cd),
        (
            json!({"driver": "ipmi", "boot_interface": "ipxe"}),
            live_iso_from_the_network,
        ),
        (ipxe(), software_raid),
        (ipxe(), live_kernel),
        (json!({}), custom_deploy),
        (json!({"deploy_interface": "bootc"}), container),
        (json!({"deploy_interface": "autodetect"}), container),
        (arm, arm_machine_with_its_own_url),
        (idrac, registered_only),
    ]);
}

/// curl takes the place of the BMC and the agent, and verifies the certificate.
#[test]
#[ignore = "needs programs"]
fn virtual_media_are_served_over_tls() {
    let data = tempfile::tempdir().unwrap();
    let files = tempfile::tempdir().unwrap();
    let file = |name: &str| files.path().join(name).display().to_string();
    let made = Command::new("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=localhost",
        ])
        .args([
            "-addext",
            "subjectAltName=DNS:localhost",
            "-keyout",
            &file("key"),
            "-out",
            &file("crt"),
        ])
        .output();
    assert!(made.unwrap().status.success());
    let address = std::net::TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
    let address = address.unwrap();
    let url = format!("https://localhost:{}", address.port());
    let variables = [
        ("BATON__DEPLOY__TLS_LISTEN", &*address.to_string()),
        ("BATON__DEPLOY__CERT_FILE", &file("crt")),
        ("BATON__DEPLOY__KEY_FILE", &file("key")),
        ("BATON__DEPLOY__EXTERNAL_HTTP_URL", &url),
        ("BATON__DEPLOY__EXTERNAL_CALLBACK_URL", &url),
        ("BATON__AGENT__API_CA_FILE", &file("crt")),
    ];
    let arguments = ["--conductors", "1", "--redfish", "1"];
    let dev = Dev::start_configured(1, data.path(), &arguments, &variables);
    let node = dev.nodes(1).into_values().next().unwrap();
    let host = Host::new(&dev, &node, &json!({}));
    host.register(false);
    // The simulated agent would end the inspection before curl has made its requests.
    let no_boot = r#"{"machines": "all", "faults": [{"kind": "no-boot"}]}"#;
    exchange(dev.control(), "PUT", "/v1/faults", no_boot).unwrap();
    host.send("PUT", "/states/provision", &json!({"target": "inspect"}));

    let curl = |arguments: &[&str]| {
        let output = Command::new("curl")
            .arg("-fsS")
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let bmc = node["driver_info"]["redfish_address"].as_str().unwrap();
    let drive = format!("{bmc}/redfish/v1/Managers/1/VirtualMedia/1");
    let image = eventually("a medium in the drive", || {
        let drive: Value = serde_json::from_str(&curl(&["-ku", "admin:password", &drive])).ok()?;
        drive["Image"].as_str().map(str::to_owned)
    });
    assert!(image.starts_with(&url), "{image}");
    let medium = curl(&["--cacert", &file("crt"), &image]);
    assert!(medium.contains(&format!("ipa-api-url={url} ")));
    assert!(medium.contains(&std::fs::read_to_string(file("crt")).unwrap()));
    let lookup = format!("{url}/v1/lookup?addresses={}", host.mac);
    let version = "x-openstack-ironic-api-version: 1.68";
    assert!(
        curl(&["--cacert", &file("crt"), "-H", version, &lookup]).contains("heartbeat_timeout")
    );
    dev.stop();
}
