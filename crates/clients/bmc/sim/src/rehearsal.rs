//! `baton bmc-sim --rehearse`: the spreadsheet of the simulated machines, and the commands that
//! install them.

use crate::images::DISK;
use crate::{Farm, FarmError, MachineInfo};
use baton_model::url::Url;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::Path;

/// Writes what the owner of new machines knows about them. Protocols and MAC addresses are left
/// out, so that baton must find them. A file with other content is never replaced: it may list real
/// machines.
pub(crate) fn write_spreadsheet(
    path: &Path,
    farm: &Farm,
    username: &str,
    password: &str,
) -> Result<(), FarmError> {
    let row = |machine: MachineInfo| {
        let (bmc, rack) = (bmc(&machine).unwrap_or_default(), machine.rack());
        vec![machine.name, bmc, username.into(), password.into(), rack]
    };
    let rows: Vec<_> = farm.machines().map(row).collect();
    let text = baton_inventory::write_csv(&["name", "bmc", "username", "password", "rack"], &rows);
    let written = match File::create_new(path) {
        Ok(mut file) => file.write_all(text.as_bytes()),
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Err(_) if has_content(path, &text) => Ok(()),
        Err(_) => Err(io::Error::other(
            "it exists and has other content; delete it, or name another file",
        )),
    };
    written.map_err(|source| FarmError::Spreadsheet {
        path: path.to_owned(),
        source,
    })
}

fn has_content(path: &Path, text: &str) -> bool {
    let has_size = fs::metadata(path).is_ok_and(|file| file.len() == text.len() as u64);
    has_size && fs::read(path).is_ok_and(|content| content == text.as_bytes())
}

/// Returns the host and port of a machine's BMC.
fn bmc(machine: &MachineInfo) -> Option<String> {
    let redfish = || {
        let url = Url::split(machine.redfish.as_ref()?);
        Some([url.host, url.path].concat())
    };
    machine.ipmi.map(|at| at.to_string()).or_else(redfish)
}

/// Returns the commands that install the first rack of the spreadsheet.
pub(crate) fn next_commands(spreadsheet: &Path, control: SocketAddr) -> String {
    let mut file = spreadsheet.display().to_string();
    if file.contains(|c: char| !c.is_alphanumeric() && !"/._-".contains(c)) {
        file = format!("'{}'", file.replace('\'', r"'\''"));
    }
    let (images, config) = (
        format!("http://{control}/images"),
        "--config site/baton.toml",
    );
    format!(
        "{file} lists them. In another terminal, in this directory:\n  \
         baton setup --dir site --address 127.0.0.1 --kernel {images}/ipa.kernel --ramdisk {images}/ipa.initramfs\n  \
         baton run {config} 2> site/baton.log &\n  \
         baton enroll {file} {config}\n  \
         baton deploy rack=r1 --image {images}/{DISK} --ssh-key ~/.ssh/id_ed25519.pub {config}"
    )
}
