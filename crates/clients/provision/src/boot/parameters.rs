//! The kernel command line of a ramdisk. It gives the agent the address of the API.

use baton_model::json::Json;
use baton_model::secret::Secret;

/// Maximum length of the command line. Linux on x86 silently truncates it after 2047 characters.
const CHARS_MAX: usize = 2047;

/// The boot parameters of the agent, or of a live instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parameters {
    /// `kernel_append_params` of the node or of the configuration.
    pub append: Box<str>,
    /// The URL at which machines reach the API. The agent looks up its node there. `None` for a
    /// live instance, whose command line is only `append`.
    pub api_url: Option<Box<str>>,
    /// The URL to which the agent sends its inventory, if it should send one.
    pub inspection_url: Option<Box<str>>,
    /// The agent token. It is set only when the machine boots from an ISO image, because only the
    /// BMC learns the URL of that image. Otherwise the agent receives the token in the response to
    /// its first lookup.
    pub token: Option<Secret<Box<str>>>,
    /// `network_data` of the node, for networks without DHCP. Only a virtual medium can carry it.
    pub network_data: Json,
}

/// How the machine boots the ramdisk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BootMethod {
    Media,
    Network,
}

impl Parameters {
    /// Returns the command line. The error is a message for the user.
    pub(super) fn line(&self, method: BootMethod) -> Result<String, String> {
        let mut line = self.append.trim().to_owned();
        let mut add = |key: &str, value: &str| line.push_str(&format!(" {key}={value}"));
        if let Some(url) = &self.api_url {
            add("ipa-api-url", url);
            if let Some(url) = &self.inspection_url {
                add("ipa-inspection-callback-url", url);
            }
            if method == BootMethod::Network {
                // iPXE replaces `${mac}` with the MAC address of the NIC that the machine booted
                // from.
                add("BOOTIF", "${mac}");
            } else {
                add("boot_method", "vmedia");
                if let Some(token) = &self.token {
                    add("ipa-agent-token", token.expose());
                }
            }
        }
        if line.len() > CHARS_MAX {
            return Err(format!(
                "the kernel command line has {} characters, and Linux reads {CHARS_MAX}; shorten kernel_append_params",
                line.len()
            ));
        }
        if line.chars().any(char::is_control) {
            return Err(
                "kernel_append_params has line breaks or other control characters in it".to_owned(),
            );
        }
        Ok(line.trim_start().to_owned())
    }
}
