//! Chooses the SSH port and the command that open a machine's serial console on its BMC. If baton
//! is unsure of the port or of the command, the result is an error. A wrong guess would give the
//! console user access to the shell of the BMC.

use crate::redfish::console::ConsoleOffer;
use serde_json::Value;

const SSH_PORT: u16 = 22;

fn port_of(service: &Value) -> Option<u16> {
    u16::try_from(service["Port"].as_u64()?).ok()
}

/// Whether opening the console with this port and command goes through the BMC's own shell.
pub(super) fn uses_shell(offer: &ConsoleOffer, port: u16, command: &str) -> bool {
    !command.is_empty() || port == port_of(&offer.shell).unwrap_or(SSH_PORT)
}

/// Returns the SSH port and the command that open the console. The arguments `port` and `command`
/// come from the node's `driver_info`; a missing one is taken from `offer`. An empty command means
/// that the port leads directly to the console.
pub(super) fn entry<'a>(
    offer: &'a ConsoleOffer,
    port: Option<u16>,
    command: Option<&'a str>,
) -> Result<(u16, &'a str), &'static str> {
    let ConsoleOffer {
        serial,
        shell,
        vendor,
        ..
    } = offer;
    if serial["ServiceEnabled"] == false {
        return Err("SerialConsole.SSH is disabled in its settings");
    }
    let shell_port = port_of(shell).unwrap_or(SSH_PORT);
    // The defaults for this vendor (`crates/clients/bmc/vendors/*.toml`) open the console of the
    // BMC's first Redfish system, so they are not used if the BMC manages several systems.
    let usual = Some(&vendor.ssh).filter(|_| !offer.is_shared);
    let named = port_of(serial).or(usual.and_then(|ssh| ssh.port));
    let port = port.or(named).unwrap_or(shell_port);
    let is_console =
        named == Some(port) && port != shell_port && serial["SharedWithManagerCLI"] != true;
    let command = command
        .or(serial["ConsoleEntryCommand"]
            .as_str()
            .filter(|command| !command.trim().is_empty()))
        .or(is_console.then_some(""))
        .or(usual.and_then(|ssh| ssh.command.as_deref()))
        .ok_or("it names no command that opens the console of this system over SSH; set redfish_ssh_command")?;
    Ok((port, command))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vendor::Vendor;
    use serde_json::json;

    #[test]
    fn redfish_comes_before_the_vendor_and_a_bare_shell_is_never_chosen() {
        let shared = json!({"Port": 23, "SharedWithManagerCLI": true});
        for (vendor, serial, port, expected) in [
            ("idrac", Value::Null, None, Some((2022, "console com2"))),
            ("openbmc", Value::Null, None, Some((2200, ""))),
            ("generic", json!({"Port": 2200}), None, Some((2200, ""))),
            (
                "xcc",
                json!({"Port": 22, "ConsoleEntryCommand": "go"}),
                None,
                Some((22, "go")),
            ),
            ("ilo", shared.clone(), Some(24), Some((24, "vsp"))),
            ("ilo", json!({"ServiceEnabled": false}), None, None),
            ("openbmc", Value::Null, Some(22), None),
            ("generic", shared, None, None),
            (
                "generic",
                json!({"Port": 2022, "ConsoleEntryCommand": ""}),
                None,
                None,
            ),
        ] {
            let mut offer = ConsoleOffer {
                vendor: Vendor::named(vendor).unwrap(),
                serial,
                shell: json!({"Port": 2022}),
                has_viewer: false,
                is_shared: false,
            };
            assert_eq!(
                entry(&offer, port, None).ok(),
                expected,
                "{vendor} {}",
                offer.serial
            );
            if let Some((port, command)) = expected {
                assert_eq!(uses_shell(&offer, port, command), port != 2200, "{vendor}");
            }
            assert!(uses_shell(&offer, 2022, ""));
            offer.is_shared = true;
            let is_guess = offer.serial.is_null() || vendor == "ilo";
            assert_eq!(
                entry(&offer, port, None).ok(),
                expected.filter(|_| !is_guess)
            );
        }
    }
}
