//! Defaults that are read from the host on which baton runs.

/// Where Linux keeps the host name (`proc_sys_kernel(5)`).
const HOSTNAME: &str = "/proc/sys/kernel/hostname";

/// Returns the name of this host, or `localhost` if it has none.
pub(crate) fn host_name() -> String {
    let name = std::fs::read_to_string(HOSTNAME).unwrap_or_default();
    let name = name.trim();
    if name.is_empty() {
        "localhost".to_owned()
    } else {
        name.to_owned()
    }
}
