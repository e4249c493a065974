//! The settings of glibc's allocator. ADR 17 has the measurements.

use anyhow::Context as _;
use rustix::process::{Resource, getrlimit};
use std::os::unix::process::CommandExt as _;

/// A block of at least this size is mapped on its own, and is returned when it is freed. That
/// includes sled's write buffers (8 MiB) and its page table (4 MiB), but not the parts of a
/// snapshot (about 1 MiB), which are allocated too often. By default, glibc raises the threshold to
/// the size of the first such block that is freed, and keeps later blocks in the heap.
const MMAP_THRESHOLD: u64 = 4 << 20;

/// Returns the environment variables that a conductor sets, unless the operator has set them.
fn settings() -> [(&'static str, String); 3] {
    // By default there are eight arenas for each core. Each keeps what it has needed at most, so
    // much memory is unused. Each also reserves 64 MiB of address space, which `ulimit -v` limits.
    let gib = getrlimit(Resource::As).current.unwrap_or(u64::MAX) >> 30;
    let arenas = gib.min(crate::runtimes::cores() as u64).max(1);
    [
        ("MALLOC_ARENA_MAX", arenas.to_string()),
        ("MALLOC_MMAP_THRESHOLD_", MMAP_THRESHOLD.to_string()),
        // glibc keeps this ratio by itself only while the first threshold is not set.
        ("MALLOC_TRIM_THRESHOLD_", (2 * MMAP_THRESHOLD).to_string()),
    ]
}

/// Executes this program again with the missing settings, because the allocator reads them only
/// when a program starts. If that fails, as without `/proc`, the program only needs more memory.
pub(crate) fn configure() -> anyhow::Result<()> {
    let mut missing = Vec::from(settings());
    missing.retain(|(name, _)| std::env::var_os(name).is_none());
    if missing.is_empty() {
        return Ok(());
    }
    let pairs = missing
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    let pairs = Vec::from_iter(pairs).join(" ");
    let advice = || format!("could not limit the allocator's memory; set {pairs}");
    let mut again = std::process::Command::new(std::env::current_exe().with_context(advice)?);
    let mut arguments = std::env::args_os();
    again.arg0(arguments.next().unwrap_or_default());
    Err(again.args(arguments).envs(missing).exec()).with_context(advice)
}
