//! Generates `baton.toml`, and carries an operator's edits of it over to invited conductors.

use crate::files::{self, Files};
use crate::layout::Layout;
use crate::site::{Edit, Site};
use anyhow::{Context as _, ensure};
use baton_config::{Config, Environment};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::Path;
use toml::{Table, Value};

/// Options that describe one conductor. Edits of them are not carried over.
pub const OF_ONE_CONDUCTOR: [(&str, &str); 16] = [
    ("DEFAULT", "host"),
    ("conductor", "rack"),
    ("cluster", "data_dir"),
    ("cluster", "listen"),
    ("cluster", "advertise"),
    ("cluster", "conductor_id"),
    ("cluster", "peers"),
    ("cluster", "join"),
    ("api", "host_ip"),
    ("admin", "listen"),
    ("deploy", "listen"),
    ("deploy", "tls_listen"),
    ("deploy", "bmc_listen"),
    ("deploy", "dhcp_hosts_directory"),
    ("deploy", "http_url"),
    ("pxe", "tftp_server"),
];

/// The comment on `erase_devices_priority`.
const CLEANING: &str = "\
# Cleaning removes only partition tables and file systems, unless a project is involved. Without
# this line, each cleaning overwrites all disks, which can take hours.
";
/// An older site keeps its comment, because a changed file restarts the conductor.
const CLEANING_BEFORE_0_9: &str = "\
# Cleaning removes only partition tables and file systems. Remove this line before machines go from
# one tenant to another: cleaning then overwrites all disks, which can take hours.
";

fn template(site: &Site, layout: &Layout) -> String {
    let (name, address, ports) = (&site.own().name, site.own().address, site.ports());
    let [kernel, ramdisk] = layout.agent();
    let [users, ca, certificate, key, images, kernel, ramdisk, data] = [
        layout.users(),
        layout.ca(),
        layout.certificate(),
        layout.key(),
        layout.images(),
        kernel,
        ramdisk,
        layout.data.clone(),
    ]
    .map(|path| path.display().to_string());
    let boot = if site.virtual_media {
        // Each enabled hardware type must support the default.
        "enabled_hardware_types = [\"redfish\"]\ndefault_boot_interface = \"redfish-virtual-media\""
    } else {
        "default_boot_interface = \"ipxe\""
    };
    // Several conductors on one host each have a loopback address of their own.
    let local = Some(address).filter(Ipv4Addr::is_loopback);
    let local = local.unwrap_or(Ipv4Addr::LOCALHOST);
    let others = site.others();
    let backups = match site.backups.and(layout.account) {
        Some(_) => format!("backup_directory = \"{}\"\n", layout.backups.display()),
        None => String::new(),
    };
    let defaults = match site.has_site_defaults {
        true => {
            "# Consoles, rescue, firmware updates, `fast_track` and the audit log are on.\nsite_defaults = true\n"
        }
        false => "",
    };
    let limits = match (site.has_fleet_limits, site.is_since_0_9) {
        (true, true) => {
            "# `baton deploy` takes four fifths of these, after the first machine has succeeded.\n\
             max_concurrent_deploy = 1250\nmax_concurrent_clean = 1250\n"
        }
        (true, false) => {
            "# `baton deploy` takes this many machines at once, after the first has succeeded.\n\
             max_concurrent_deploy = 1000\nmax_concurrent_clean = 1000\n"
        }
        (false, _) => "",
    };
    let (login, cleaning) = match site.is_since_0_9 {
        true => ("", CLEANING),
        false => ("require_login = true\n", CLEANING_BEFORE_0_9),
    };
    let mut by_arch = String::new();
    if site.arm_agent_sources.is_some() {
        for (kind, path) in ["kernel", "ramdisk"].into_iter().zip(layout.arm_agent()) {
            let path = path.display();
            by_arch += &format!("deploy_{kind}_by_arch = {{ aarch64 = \"file://{path}\" }}\n");
        }
    }
    let mut more = String::new();
    if site.lists_machines() {
        more += &format!("dhcp_hosts_directory = \"{}\"\n", layout.hosts().display());
    }
    if let Some(address) = site.bmc_address {
        let listen = format!("{address}:{}", ports.deploy);
        more += &format!("bmc_listen = \"{listen}\"\nexternal_http_url = \"http://{listen}\"\n");
    }
    format!(
        r#"# Written by `baton setup`, which keeps your changes. `baton config sample` prints all options.

[DEFAULT]
host = "{name}"
auth_strategy = "http_basic"
http_basic_auth_user_file = "{users}"
{boot}
enabled_inspect_interfaces = ["redfish", "agent", "no-inspect"]
{defaults}
[conductor]
deploy_kernel = "file://{kernel}"
deploy_ramdisk = "file://{ramdisk}"
{by_arch}file_url_allowed_paths = ["{images}"]
{limits}
[cluster]
data_dir = "{data}"
listen = "{address}:{cluster}"
join = {others:?}
ca_file = "{ca}"
cert_file = "{certificate}"
key_file = "{key}"
{backups}
[api]
host_ip = "{address}"
port = {api}
cert_file = "{certificate}"
key_file = "{key}"

[admin]
listen = "{local}:{admin}"
{login}
[deploy]
listen = "{address}:{deploy}"
{cleaning}erase_devices_priority = 0
{more}
[inspector]
update_pxe_enabled = true

[agent]
deploy_logs_local_path = "{data}/agent-logs"
"#,
        api = ports.api,
        admin = ports.admin,
        cluster = ports.cluster,
        deploy = ports.deploy,
    )
}

/// Returns the text of `baton.toml`. It has comments unless the site has edits.
pub(super) fn render(site: &Site, layout: &Layout) -> anyhow::Result<String> {
    let text = template(site, layout);
    if site.edits.is_empty() {
        return Ok(text);
    }
    let mut sections: Table = text.parse()?;
    for edit in site.edits.iter().cloned() {
        let section = sections.entry(edit.section).or_insert(Table::new().into());
        if let Value::Table(options) = section {
            match edit.value {
                Some(value) => options.insert(edit.key, value),
                None => options.remove(&edit.key),
            };
        }
    }
    Ok(sections.to_string())
}

/// Returns the options in the file of `--options`.
pub(super) fn read_edits(file: &Path) -> anyhow::Result<Vec<Edit>> {
    // The parser's message could quote a password.
    let sections = files::read(file)?.parse::<Table>().ok();
    let sections = sections.with_context(|| {
        let file = file.display();
        format!("{file} is not valid TOML; `baton config check {file}` names the line")
    })?;
    let mut edits = Vec::new();
    for (section, options) in &sections {
        let options = options
            .as_table()
            .with_context(|| format!("`{section}` in {} is in no section", file.display()))?;
        edits.extend(options.iter().map(|(key, value)| Edit {
            section: section.clone(),
            key: key.clone(),
            value: Some(value.clone()),
        }));
    }
    Ok(edits)
}

/// Checks that `text`, which has the file `options` in it, is a valid configuration, and that no
/// edit is lost if it replaces `baton.toml`.
pub(super) fn check_replacement(
    text: &str,
    options: &Path,
    files: &Files<'_>,
    layout: &Layout,
) -> anyhow::Result<()> {
    let name = format!("baton.toml with {}", options.display());
    Config::parse(&name, text, &Environment::of_process())?;
    let config = layout.config();
    if files.is_edited(&config)? {
        let found = files::read(&config)?.parse::<Table>().ok();
        ensure!(
            found == Some(text.parse()?),
            "{} has changes that would be lost. Add those that you need to the options, move that file away, and try again",
            config.display()
        );
    }
    Ok(())
}

/// Returns what the operator has changed in this conductor's `baton.toml`.
pub(super) fn edits(site: &Site, layout: &Layout) -> anyhow::Result<Vec<Edit>> {
    let generated: Table = template(site, layout).parse()?;
    let found: Table = files::read(&layout.config())?.parse()?;
    let names = generated
        .iter()
        .chain(&found)
        .flat_map(|(section, options)| {
            let keys = options.as_table().into_iter().flat_map(Table::keys);
            keys.map(move |key| (section.as_str(), key.as_str()))
        });
    let names: BTreeSet<_> = names.collect();
    let edits = names.into_iter().filter_map(|(section, key)| {
        let [before, value] = [&generated, &found].map(|file| file.get(section)?.get(key));
        // An edited file from version 0.3 has never had this line.
        let is_missing = key == "backup_directory" && value.is_none();
        (before != value && !is_missing).then(|| Edit {
            section: section.to_owned(),
            key: key.to_owned(),
            value: value.cloned(),
        })
    });
    Ok(edits.collect())
}
