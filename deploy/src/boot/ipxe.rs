//! iPXE scripts: the one that every machine gets from DHCP, and the one that tells a machine what to boot.
//!
//! Addresses in them are relative, so the conductor that gave the first script gives the rest, whatever it is called.

use super::parameters::{Parameters, Way};
use baton_model::object::volume::Iscsi;

/// The first script, the same for all machines; DHCP names it. It tells us every network card, since a node's port may be
/// another one than that which booted. What iPXE does not know it leaves empty.
pub(crate) const FIRST: &str = "\
#!ipxe
set tries:int32 0
:ask
chain --replace machine.ipxe?mac=${mac:hexhyp}&mac=${net0/mac:hexhyp}&mac=${net1/mac:hexhyp}&mac=${net2/mac:hexhyp}&mac=${net3/mac:hexhyp}&mac=${net4/mac:hexhyp}&mac=${net5/mac:hexhyp}&mac=${net6/mac:hexhyp}&mac=${net7/mac:hexhyp} ||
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

/// For a machine that has nothing to boot from the network: the firmware goes on with its next boot device.
pub(crate) const NOTHING: &str = "\
#!ipxe
echo Nothing to boot from the network for this machine; going on with the next boot device
exit
";

/// The script that boots the ramdisk. `folder` is where its files are, relative to the script.
pub(super) fn script(folder: &str, parameters: &Parameters) -> Result<String, String> {
    let line = escaped(&parameters.line(Way::Network)?);
    Ok(format!(
        "\
#!ipxe
set tries:int32 0
:load
imgfree
kernel --name kernel {folder}/kernel initrd=ramdisk {line} || goto again
initrd --name ramdisk {folder}/ramdisk || goto again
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

/// A command line that iPXE passes on whole. It looks for the words that end a command before it expands
/// settings, and one that does not exist expands to nothing (its `core/exec.c` and `core/settings.c`).
/// Settings such as `${mac}` keep working.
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

/// Gives a setting its value byte by byte, so that no character means anything to iPXE.
fn set(name: &str, value: &str) -> String {
    let bytes: Vec<_> = value.bytes().map(|byte| format!("{byte:02x}")).collect();
    if bytes.is_empty() {
        format!("clear {name}\n")
    } else {
        format!("set {name}:hex {}\n", bytes.join(":"))
    }
}

/// The script that boots the first of these volumes. The system finds all of them in the firmware's table (iBFT).
pub(crate) fn volume_script(initiator: &str, volumes: &[Iscsi]) -> String {
    let mut script = format!("#!ipxe\n{}", set("initiator-iqn", initiator));
    // The numbers that a BIOS has for disks.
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
    // Never the next boot device: the local disk is not the instance's.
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
