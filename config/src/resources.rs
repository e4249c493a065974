//! The memory and the file descriptors of this process, and how a conductor divides them.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::read_to_string;
use std::path::Path;

/// The part of a limited address space that is not counted as memory. It is for code, stacks and
/// fragmentation, and for peaks: at this limit an allocation fails, and nothing can be paged out.
const ADDRESS_SPACE_OVERHEAD: u64 = 2 << 30;

/// The file descriptors that no listener and no BMC gets. The store, the log files and the runtimes
/// need about 40, and each other conductor up to 10.
const FILES_RESERVED: usize = 128;

/// Returns the bytes of memory that this process can use: the least of what the host, its cgroups,
/// `ulimit -v` and `ulimit -d` allow.
#[must_use]
pub fn memory_bytes() -> u64 {
    let mappable = [Resource::As, Resource::Data]
        .into_iter()
        .filter_map(|resource| getrlimit(resource).current)
        .map(|limit| limit.saturating_sub(ADDRESS_SPACE_OVERHEAD).max(limit / 3));
    let limits = mappable.chain(physical_memory(Path::new("/")));
    limits.min().unwrap_or(u64::MAX)
}

/// Returns the resident memory of this process.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    field_bytes(&read_to_string("/proc/self/status").ok()?, "VmRSS:")
}

/// Returns the number of open file descriptors of this process.
#[must_use]
pub fn open_files() -> Option<u64> {
    Some(std::fs::read_dir("/proc/self/fd").ok()?.count() as u64)
}

/// Returns the limit of open file descriptors of this process.
#[must_use]
pub fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Reads a line such as `MemTotal: 8 kB` from a file of `/proc`.
fn field_bytes(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let kib = line.strip_prefix(name)?.strip_suffix("kB")?;
        kib.trim().parse::<u64>().ok()?.checked_mul(1024)
    })
}

/// Returns the memory of the host, or the lowest limit of this process's cgroups and their parents.
fn physical_memory(root: &Path) -> Option<u64> {
    let read = |path: &Path| read_to_string(root.join(path)).unwrap_or_default();
    let host = field_bytes(&read(Path::new("proc/meminfo")), "MemTotal:");
    let mut limits = Vec::from_iter(host);
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(mount).join(group).join(file));
            limits.extend(limit.trim().parse::<u64>().ok());
        }
    }
    limits.into_iter().min()
}

/// How many file descriptors each user of sockets may have.
#[derive(Clone, Copy, Debug)]
pub struct FileShares {
    /// Connections to BMCs.
    pub bmcs: usize,
    /// Connections to the Bare Metal API.
    pub api: usize,
    /// Connections to the admin endpoint.
    pub admin: usize,
    /// Connections to the deploy listeners together.
    pub deploy: usize,
    /// Connections to the ports of consoles.
    pub consoles: usize,
    /// Connections to the cluster's port whose caller is not yet known to be a conductor.
    pub handshakes: usize,
}

impl FileShares {
    /// Raises the limit of open files as far as the operating system allows, and divides it.
    #[must_use]
    pub fn of_process() -> Self {
        let limit = getrlimit(Resource::Nofile);
        let all = Rlimit {
            current: limit.maximum,
            ..limit
        };
        let files = setrlimit(Resource::Nofile, all).map_or(limit.current, |()| limit.maximum);
        let files = files.and_then(|files| usize::try_from(files).ok());
        Self::of(files.unwrap_or(usize::MAX))
    }

    fn of(files: usize) -> Self {
        // With a very low limit, each listener still serves a few callers.
        let sixteenth = ((files / 2).saturating_sub(FILES_RESERVED) / 16).max(4);
        Self {
            bmcs: files / 2,
            api: 8 * sixteenth,
            admin: 2 * sixteenth,
            deploy: 3 * sixteenth,
            consoles: sixteenth,
            handshakes: 2 * sixteenth,
        }
    }
}

/// Returns the directory in memory that systemd keeps for this service.
#[must_use]
pub fn runtime_directory() -> Option<std::path::PathBuf> {
    std::env::split_paths(&std::env::var_os("RUNTIME_DIRECTORY")?).next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_store_and_the_peers() {
        let own = FileShares::of_process();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
        assert!(own.bmcs as u64 <= limit.current.unwrap_or(u64::MAX) / 2);
        for files in [384, 512, 1024, 262_144, usize::MAX] {
            let all = FileShares::of(files);
            let taken = all.bmcs + all.api + all.admin + all.deploy + all.consoles + all.handshakes;
            assert!(files - taken >= FILES_RESERVED, "{files}");
        }
    }

    #[test]
    fn the_lowest_memory_limit_counts() {
        let root = tempfile::tempdir().unwrap();
        let after = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            physical_memory(root.path())
        };
        assert_eq!(after("proc/self/cgroup", "4:memory:/x\n0::/a/b\n"), None);
        assert_eq!(after("proc/meminfo", "MemTotal:   8 kB\n"), Some(8192));
        assert_eq!(after("sys/fs/cgroup/a/b/memory.max", "max\n"), Some(8192));
        assert_eq!(after("sys/fs/cgroup/a/memory.max", "5000\n"), Some(5000));
        let version_1 = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        assert_eq!(after(version_1, "4000\n"), Some(4000));
    }
}
