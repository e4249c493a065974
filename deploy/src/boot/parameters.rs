//! The kernel command line of the ramdisk: how the agent in it learns whom to call.

use baton_model::json::Json;
use baton_model::secret::Secret;

/// Longest command line. Linux on x86 takes 2047 characters, and cuts what is longer without a word.
const CHARS_MAX: usize = 2047;

/// What the agent is told when it boots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameters {
    /// `kernel_append_params` of the node or of the configuration.
    pub append: Box<str>,
    /// Where it looks its node up: the API, as machines reach it.
    pub api_url: Box<str>,
    /// Where it sends its inventory; `None` if it need not.
    pub inspection_url: Option<Box<str>>,
    /// Its token. Only for ISO images, whose address nobody but the BMC is told; elsewhere the agent gets it by its first lookup.
    pub token: Option<Secret<Box<str>>>,
    /// The network card that it boots from, `aa:bb:cc:dd:ee:ff`, if that is known.
    pub boot_mac: Option<Box<str>>,
    /// Whether it logs everything.
    pub debug: bool,
    /// `network_data` of the node, for networks without DHCP. Only a virtual medium has a place for it.
    pub network_data: Json,
}

/// How the ramdisk gets into the machine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Media,
    Network,
}

impl Parameters {
    /// The command line. The error is fit for a message.
    pub(super) fn line(&self, way: Way) -> Result<String, String> {
        let mut line = self.append.trim().to_owned();
        let mut add = |key: &str, value: &str| line.push_str(&format!(" {key}={value}"));
        add("ipa-api-url", &self.api_url);
        if let Some(url) = &self.inspection_url {
            add("ipa-inspection-callback-url", url);
        }
        if self.debug {
            add("ipa-debug", "1");
        }
        match (way, &self.boot_mac) {
            // iPXE knows which card it used.
            (Way::Network, _) => add("BOOTIF", "${mac}"),
            // As PXELINUX writes it: 01 is Ethernet.
            (Way::Media, Some(mac)) => add("BOOTIF", &format!("01-{}", mac.replace(':', "-"))),
            (Way::Media, None) => {}
        }
        if way == Way::Media {
            add("boot_method", "vmedia");
            if let Some(token) = &self.token {
                add("ipa-agent-token", token.expose());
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
