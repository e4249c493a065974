//! iPXE scripts: the first script, whose URL every machine gets from DHCP, and the scripts that
//! boot a specific machine.
//!
//! The URLs in the scripts are relative, so no script needs the address of a conductor. All files
//! come from the conductor that served the first script, or from one that has the same ramdisk.

use super::parameters::{BootMethod, Parameters};
use baton_model::object::volume::Iscsi;

/// The first script, whose URL every machine gets from DHCP. The script requests the machine's own
/// script and sends the MAC addresses of all NICs, because the NIC that the machine booted from is
/// not always registered as a port of the node. For a NIC that does not exist, iPXE sends an empty
/// address. The UUID, from SMBIOS, tells the machine of a node without ports from others.
pub(crate) const FIRST: &str = "\
#!ipxe
set tries:int32 0
:ask
chain --replace machine.ipxe?mac=${mac:hexhyp}&mac=${net0/mac:hexhyp}&mac=${net1/mac:hexhyp}&mac=${net2/mac:hexhyp}&mac=${net3/mac:hexhyp}&mac=${net4/mac:hexhyp}&mac=${net5/mac:hexhyp}&mac=${net6/mac:hexhyp}&mac=${net7/mac:hexhyp}&arch=${buildarch}&uuid=${uuid} ||
inc tries
iseq ${tries} 10 && goto give-up ||
echo The conductor did not answer, trying again in ${tries} s
sleep ${tries}
goto ask
:give-up
echo The conductor did not answer; rebooting
sleep 10
reboot
";

/// The script for a machine that has nothing to boot from the network. The firmware continues with
/// its next boot device. UEFI does so only after a failure: after a success, it opens its menu.
pub(crate) const NOTHING: &str = "\
#!ipxe
echo Nothing to boot from the network for this machine; going on with the next boot device
exit 1
";

/// The script that boots the ramdisk. `folder` is where its files are, relative to the script. A
/// busy conductor redirects the first request for the ramdisk, to a host that may be unreachable.
pub(super) fn script(folder: &str, parameters: &Parameters) -> Result<String, String> {
    let line = escaped(&parameters.line(BootMethod::Network)?);
    Ok(format!(
        "\
#!ipxe
set tries:int32 0
:load
imgfree
kernel --name kernel {folder}/kernel initrd=ramdisk {line} || goto again
initrd --name ramdisk {folder}/ramdisk || initrd --name ramdisk {folder}/ramdisk?direct || goto again
boot || goto again
:again
inc tries
iseq ${{tries}} 10 && goto give-up ||
echo Could not load the ramdisk, trying again in ${{tries}} s
sleep ${{tries}}
goto load
:give-up
echo Could not load the ramdisk; rebooting
sleep 10
reboot
"
    ))
}

/// Escapes a kernel command line so that iPXE passes it on unchanged.
///
/// Each word that iPXE would treat as a command separator or a comment gets the prefix
/// `${nothing}`. iPXE looks for separators before it expands settings, so it does not recognize the
/// prefixed word. The undefined setting then expands to an empty string, which restores the word
/// (iPXE's `core/exec.c` and `core/settings.c`). Settings such as `${mac}` keep working.
fn escaped(line: &str) -> String {
    let words = line.split(' ').map(|word| {
        if matches!(word, ";" | "&&" | "||") || word.starts_with('#') {
            format!("${{nothing}}{word}")
        } else {
            word.to_owned()
        }
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Returns the iPXE command that sets `name` to `value`. The value is written in hex, so that iPXE
/// interprets none of its characters.
fn set(name: &str, value: &str) -> String {
    let bytes: Vec<_> = value.bytes().map(|byte| format!("{byte:02x}")).collect();
    if bytes.is_empty() {
        format!("clear {name}\n")
    } else {
        format!("set {name}:hex {}\n", bytes.join(":"))
    }
}

/// Returns the script that boots the ISO image at `url`, which iPXE presents as a CD drive. If that
/// fails, the machine reboots, because the local disk does not belong to the instance.
pub(crate) fn iso_script(url: &str) -> String {
    format!(
        "#!ipxe\nimgfree\n{}sanboot --no-describe ${{iso:string}} ||\n\
         echo Could not boot the ISO image; rebooting\nsleep 10\nreboot\n",
        set("iso", url)
    )
}

/// Returns the script that attaches all `volumes` and boots from the first. The booted operating
/// system finds all of them in the iSCSI Boot Firmware Table (iBFT).
pub(crate) fn volume_script(initiator: &str, volumes: &[Iscsi]) -> String {
    let mut script = format!("#!ipxe\n{}", set("initiator-iqn", initiator));
    // BIOS drive numbers of hard disks.
    for (drive, volume) in (0x80..=0xff_u8).zip(volumes) {
        let login = volume.login.as_ref().map(|login| login.expose().clone());
        let (user, password) = login.unwrap_or_default();
        script += &set("username", &user);
        script += &set("password", &password);
        script += &format!(
            "sanhook --drive {drive:#x} {} || goto failed\n",
            volume.paths.join(" ")
        );
    }
    // If booting from the volume fails, reboot instead of trying the next boot device, because the
    // local disk does not belong to the instance.
    script
        + "sanboot --drive 0x80 ||\n:failed\necho Could not boot from the volume; rebooting\nsleep 10\nreboot\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_kernel_parameter_ends_the_command(line in "( |;|&&|[|]{2}|#|a=b;c|[$][{]mac[}]){0,8}") {
            let escaped = escaped(&line);
            for word in escaped.split_whitespace() {
                prop_assert!(![";", "&&", "||"].contains(&word) && !word.starts_with('#'), "{escaped}");
            }
            prop_assert_eq!(escaped.replace("${nothing}", ""), line);
        }
    }
}
