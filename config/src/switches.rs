//! The file that `[ironic_networking] switch_config_file` names. It has Ironic's format: INI, with
//! a section `[switch:NAME]` for each switch (`networking/switch_drivers/driver_adapter.py`).

use crate::from_ironic::ini::{self, Line};
use crate::option::kinds::Vlans;
use crate::option::raw::Nothing;
use crate::option::section::section;
use crate::option::spec::Section as _;
use crate::source::file;
use baton_model::secret::Secret;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

section! {
    /// One switch.
    pub struct SwitchSection in "switch";
    fixed because "the file is read when the conductor starts";

    /// Host name or IP address.
    address: String = "";
    /// TCP port of RESTCONF.
    port: u16 = 443, min(1);
    /// The user for HTTP Basic authentication.
    username: String = "";
    /// The password of this user.
    password: Option<Secret<String>> = Nothing;
    /// The MAC address by which Ironic ports refer to this switch, in their `switch_id`.
    mac_address: Option<String> = Nothing;
    /// The VLAN for machines that are not in use, if `idle_network` is not set.
    native_vlan: Option<u16> = Nothing, range(1, 4094);
    /// Overrides `[ironic_networking] allowed_vlans`.
    allowed_vlans: Option<Vlans> = Nothing;
    /// File with the CA certificates that verify the switch's certificate. Unset: the CA
    /// certificates of the operating system.
    cafile: Option<PathBuf> = Nothing;
    /// Accept any certificate.
    insecure: bool = false;
    /// The media type of requests and responses, for a switch that differs from RFC 8040.
    content_type: String = "application/yang-data+json";
    /// Whether the switch expects the untagged VLAN of a trunk in the field `access-vlan`, as SONiC
    /// does, instead of in `native-vlan`.
    trunk_uses_access_vlan: bool = false;
}

/// Reads the file, and returns the switches by name.
///
/// # Errors
/// A message for the operator about the first error.
pub fn read(path: &Path) -> Result<BTreeMap<String, SwitchSection>, String> {
    let name = path.display().to_string();
    let text = file::read(path).map_err(|problem| problem.to_string())?;
    let lines = ini::parse(&name, &text);
    let lines = lines.map_err(|all| all.first().map(ToString::to_string).unwrap_or_default())?;
    let mut switches = BTreeMap::new();
    // As in Ironic, only the last assignment of an option counts.
    let last = lines.iter().map(|line| ((&line.section, &line.key), line));
    let last: BTreeMap<_, _> = last.collect();
    let counts = |line: &&Line| last.get(&(&line.section, &line.key)) == Some(line);
    for line in lines.iter().filter(counts) {
        let taken = match line.section.strip_prefix("switch:") {
            Some(switch) => set(switches.entry(switch.to_owned()).or_default(), line),
            None => Err("is not in a section `[switch:NAME]`".to_owned()),
        };
        taken.map_err(|reason| format!("{name}: [{}] {} {reason}", line.section, line.key))?;
    }
    Ok(switches)
}

fn set(switch: &mut SwitchSection, line: &Line) -> Result<(), String> {
    match (&*line.key, &*line.value.to_ascii_lowercase()) {
        // Accept and ignore these settings. Ironic needs them for a RESTCONF switch, and accepting
        // them lets Ironic and baton use the same file.
        ("driver_type", _) | ("device_type", "restconf_openconfig") | ("persist", "false") => {
            Ok(())
        }
        ("device_type", _) => Err(
            "must be restconf_openconfig: enable RESTCONF on the switch, baton does not use SSH"
                .to_owned(),
        ),
        ("persist", _) => {
            Err("is not supported: RESTCONF has no request that saves a configuration".to_owned())
        }
        // An empty `allowed_vlans` means that no VLAN is allowed. It needs this special case
        // because for other options, an empty value means "unset".
        ("allowed_vlans", "") => {
            switch.allowed_vlans = Some(Vlans::default());
            Ok(())
        }
        (key, _) => {
            let specs = switch.specs();
            let spec = specs.iter().find(|spec| spec.key == key).ok_or_else(|| {
                let known: Vec<&str> = specs.iter().map(|spec| spec.key).collect();
                format!("is unknown; a switch has {}", known.join(", "))
            })?;
            let value = spec.read_text(&line.value);
            switch.set(key, &value).map_err(|misfit| misfit.0)
        }
    }
}
