//! The start of an installed system by kexec, without a self-test (ADR 82).

use crate::disks::Holder;
use crate::hardware::Provided;
use crate::node::boot::wants_secure_boot;
use crate::node::record::NodeRecord;
use crate::node::system::Kexec;

/// The argument of a provision request that asks for kexec. Ironic's API does not accept it.
pub const ARGUMENT: &str = "baton_kexec";

/// Returns why the system of a node has to boot through the firmware, as far as that is known
/// before its deployment.
#[must_use]
pub fn obstacle(node: &NodeRecord, provided: Provided) -> Option<&'static str> {
    if provided.connects(node) {
        Some("baton changes its networks or volumes")
    } else if Holder::of(node) != Holder::Operator {
        Some("it is the machine of a project")
    } else if wants_secure_boot(node) {
        Some("Secure Boot needs a restart")
    } else if node.unfinished.job {
        Some("a job of its BMC may need a restart")
    } else if names_ramdisk(node) {
        Some("its driver_info names a ramdisk")
    } else {
        None
    }
}

/// Whether a node boots another ramdisk than the site's.
#[must_use]
pub fn names_ramdisk(node: &NodeRecord) -> bool {
    let info = node.driver_info.to_map();
    let is_set = |key: &str| {
        info.get(key)
            .and_then(|it| it.as_str())
            .is_some_and(|it| !it.is_empty())
    };
    let is_rescue = super::ramdisk::boots_rescue_ramdisk(node);
    is_set("deploy_ramdisk")
        || is_rescue && is_set("rescue_ramdisk")
        || super::ramdisk::operator_iso_url(node).is_some()
}

impl NodeRecord {
    /// Whether the system was started by kexec, and baton has not restarted the machine since.
    #[must_use]
    pub fn has_untried_boot_loader(&self) -> bool {
        self.kexec.as_deref() == Some(&Kexec::Started)
    }
}
