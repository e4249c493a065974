//! The processor architectures that baton can tell apart.

use super::record::NodeRecord;
use serde_json::Value;

/// x86-64, as Linux and Ironic name it.
pub const X86_64: &str = "x86_64";
/// ARM64, as Linux and Ironic name it.
pub const ARM64: &str = "aarch64";

/// Recognizes the usual spellings, such as `AMD64` and `arm64`.
#[must_use]
pub fn parse(text: &str) -> Option<&'static str> {
    match &*text.replace(['-', '_', ' '], "").to_ascii_lowercase() {
        "x8664" | "amd64" | "x64" | "x86" => Some(X86_64),
        "aarch64" | "arm64" | "arm" | "armv8" | "armv9" => Some(ARM64),
        _ => None,
    }
}

/// Returns the architecture of a machine, if it is certain enough to refuse files for another one.
/// `inventory` is that of its inspection. `x86_64` in the properties is not certain, because people
/// copy it from examples.
#[must_use]
pub fn certain(node: &NodeRecord, inventory: &Value) -> Option<&'static str> {
    let typed = || parse(node.properties.to_map().get("cpu_arch")?.as_str()?);
    let measured = inventory["cpu"]["architecture"].as_str().and_then(parse);
    measured.or_else(|| typed().filter(|typed| *typed == ARM64))
}
