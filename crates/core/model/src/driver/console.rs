//! `driver_info` of the console interfaces.

use super::ipmi::{self, IpmiTarget};
use super::redfish::{self, RedfishTarget};
use super::{BmcTarget, DriverInfoError, python};
use crate::hardware::ConsoleInterface;
use crate::node::record::NodeRecord;
use crate::secret::Secret;
use std::sync::Arc;

/// The maximum length of a value in `driver_info`. It leaves room for the fingerprints of four SSH
/// host keys.
const TEXT_MAX: usize = 255;

/// The `driver_info` keys that the `redfish-ssh` console interface reads in addition to the usual
/// Redfish keys.
pub const SSH_PROPERTIES: &[(&str, &str)] = &[
    (
        "redfish_ssh_command",
        "Command of the BMC that opens the serial console; empty if the port connects directly to it. Optional.",
    ),
    (
        "redfish_ssh_host_key",
        "Fingerprints of the BMC's SSH host keys, such as SHA256:..., with commas between them. Required for \
        the serial console, unless redfish_verify_ca is false.",
    ),
    (
        "redfish_ssh_password",
        "Password of redfish_ssh_username. Optional.",
    ),
    (
        "redfish_ssh_port",
        "SSH port of the serial console. Optional.",
    ),
    (
        "redfish_ssh_username",
        "BMC user for the serial console, instead of redfish_username. Required on a node of a project or of \
        Nova, unless the port connects directly to the console.",
    ),
];

/// The `driver_info` keys of `redfish-graphical`.
pub const GRAPHICAL_PROPERTIES: &[(&str, &str)] = &[
    (
        "redfish_vnc_password",
        "Password of the BMC's VNC server. Optional.",
    ),
    (
        "redfish_vnc_port",
        "Port of the BMC's VNC server, to relay it for Nova. Optional.",
    ),
];

/// How to reach the console of one node. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsoleTarget {
    /// Serial over LAN.
    Ipmi(Arc<IpmiTarget>),
    /// Serial over SSH.
    Ssh(Arc<SshTarget>),
    /// The screen: the BMC's own viewer, and its VNC server if it has one.
    Graphical(Arc<RedfishTarget>, Option<Arc<VncTarget>>),
}

/// The VNC server of a BMC.
#[derive(Debug, PartialEq, Eq)]
pub struct VncTarget {
    /// `redfish_vnc_port`
    pub port: u16,
    /// `redfish_vnc_password`
    pub password: Secret<String>,
}

/// A serial console over SSH.
#[derive(Debug, PartialEq, Eq)]
pub struct SshTarget {
    /// The Redfish target, which provides the host.
    pub redfish: Arc<RedfishTarget>,
    /// `redfish_ssh_username`, else `redfish_username`
    pub username: String,
    /// The password of that user.
    pub password: Secret<String>,
    /// Whether the console may be opened by a command in the BMC's shell. False if a tenant uses
    /// the machine and the SSH user is the one that baton uses for Redfish. The tenant could escape
    /// from the console to the BMC's shell, and would then have baton's rights on the BMC.
    pub may_use_shell: bool,
    /// `redfish_ssh_port`
    pub port: Option<u16>,
    /// `redfish_ssh_command`
    pub command: Option<String>,
    /// `redfish_ssh_host_key`
    pub host_keys: Option<String>,
}

/// Whether a tenant uses the machine: the node has an owner or lessee project, or an instance of
/// Nova. An `instance_uuid` counts as Nova's unless an allocation has set it.
const fn is_rented(node: &NodeRecord) -> bool {
    node.owner.is_some()
        || node.lessee.is_some()
        || node.instance_uuid.is_some() && node.allocation_uuid.is_none()
}

impl ConsoleTarget {
    /// Parses the `driver_info` keys of this console interface.
    ///
    /// # Errors
    /// Describes the first invalid key.
    pub fn parse(
        record: &NodeRecord,
        interface: &ConsoleInterface,
    ) -> Result<Self, DriverInfoError> {
        let (node, info) = (record.id, &record.driver_info.to_map());
        let invalid = |key: &str, wanted: &str| {
            DriverInfoError::Invalid(format!(
                "driver_info/{key} of node {node} must be {wanted}."
            ))
        };
        let text = |key: &str| match info
            .get(key)
            .filter(|value| !value.is_null())
            .map(python::display)
        {
            Some(text) if text.len() > TEXT_MAX || text.contains(char::is_control) => Err(invalid(
                key,
                &format!("one line of at most {TEXT_MAX} bytes"),
            )),
            text => Ok(text),
        };
        let port = |key: &str| {
            let port = text(key)?.map(|text| text.parse().ok().filter(|port: &u16| *port > 0));
            port.map(|port| port.ok_or_else(|| invalid(key, "a port from 1 to 65535")))
                .transpose()
        };
        Ok(match interface {
            ConsoleInterface::Ssh => {
                let redfish = Arc::new(redfish::parse(node, info)?);
                let own = redfish.username.as_deref().unwrap_or_default();
                let (username, password) = match text("redfish_ssh_username")? {
                    None => (own.to_owned(), redfish.password.expose().to_string()),
                    Some(user) => {
                        // Require the password: logins with an empty one would fail, and could make
                        // the BMC lock the account.
                        let key = "redfish_ssh_password";
                        let missing = || invalid(key, "set together with redfish_ssh_username");
                        (user, text(key)?.ok_or_else(missing)?)
                    }
                };
                Self::Ssh(Arc::new(SshTarget {
                    may_use_shell: !is_rented(record) || !username.eq_ignore_ascii_case(own),
                    username,
                    password: Secret::new(password),
                    redfish,
                    port: port("redfish_ssh_port")?,
                    command: text("redfish_ssh_command")?,
                    host_keys: text("redfish_ssh_host_key")?,
                }))
            }
            ConsoleInterface::Graphical => {
                let password = Secret::new(text("redfish_vnc_password")?.unwrap_or_default());
                let vnc =
                    port("redfish_vnc_port")?.map(|port| Arc::new(VncTarget { port, password }));
                Self::Graphical(Arc::new(redfish::parse(node, info)?), vnc)
            }
            _ => {
                let bmc = ipmi::parse(node, info)?;
                // Serial-over-LAN packets cannot address a controller behind the BMC, so keystrokes
                // would reach the wrong machine.
                if bmc.bridge.is_some() {
                    return Err(DriverInfoError::Invalid(format!(
                        "Node {node} has ipmi_bridging, and serial over LAN cannot be bridged."
                    )));
                }
                Self::Ipmi(Arc::new(bmc))
            }
        })
    }

    /// Returns the BMC that provides the console.
    #[must_use]
    pub fn bmc(&self) -> BmcTarget {
        match self {
            Self::Ipmi(ipmi) => BmcTarget::Ipmi(ipmi.clone()),
            Self::Graphical(redfish, _) => BmcTarget::Redfish(redfish.clone()),
            Self::Ssh(ssh) => BmcTarget::Redfish(ssh.redfish.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;
    use uuid::Uuid;

    #[test]
    fn tenants_get_near_the_shell_of_a_bmc_only_with_a_separate_user() {
        let ssh = |more: &str, edit: fn(&mut NodeRecord)| {
            let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
            let info =
                r#""redfish_address": "h", "redfish_username": "baton", "redfish_password": "a""#;
            node.driver_info = Json::parse(&format!("{{{info}{more}}}")).expect("an object");
            edit(&mut node);
            match ConsoleTarget::parse(&node, &ConsoleInterface::Ssh) {
                Ok(ConsoleTarget::Ssh(ssh)) => {
                    Some((ssh.password.expose().clone(), ssh.may_use_shell))
                }
                Ok(_) | Err(_) => None,
            }
        };
        let login = |password: &str, may| Some((password.to_owned(), may));
        assert_eq!(ssh("", |_| {}), login("a", true));
        let rentals: [fn(&mut NodeRecord); 3] = [
            |node| node.owner = Some("blue".into()),
            |node| node.lessee = Some("blue".into()),
            |node| node.instance_uuid = Some(Uuid::max()),
        ];
        for rent in rentals {
            assert_eq!(ssh("", rent), login("a", false));
            let user = |name| {
                format!(r#", "redfish_ssh_username": "{name}", "redfish_ssh_password": "b""#)
            };
            assert_eq!(ssh(&user("console"), rent), login("b", true));
            assert_eq!(ssh(&user("BATON"), rent), login("b", false));
            assert_eq!(ssh(r#", "redfish_ssh_username": "console""#, rent), None);
        }
    }
}
