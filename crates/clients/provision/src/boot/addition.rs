//! The addition: an extension of the deploy agent for kexec, which follows a ramdisk as a further
//! archive (ADR 82). Its files are in the folder of this name.

use crate::iso::{Content, Extents};
use bytes::Bytes;
use cpio::NewcBuilder;
use std::io::Cursor;
use std::sync::LazyLock;

macro_rules! files {
    ($($path:literal,)*) => { [$(($path, include_str!(concat!("addition/", $path))),)*] };
}

const FILES: &[(&str, &str)] = &files![
    "etc/systemd/system/ironic-python-agent.service.d/baton.conf",
    "opt/baton/baton_boot_entry.py",
    "opt/baton/baton_kexec.py",
    "opt/baton/baton_kexec-1.dist-info/METADATA",
    "opt/baton/baton_kexec-1.dist-info/entry_points.txt",
    "opt/baton/install.sh",
];

/// Their parents are left out: the kernel would replace a symbolic link of the ramdisk with the
/// directory.
const DIRECTORIES: [&str; 3] = [
    "etc/systemd/system/ironic-python-agent.service.d",
    "opt/baton",
    "opt/baton/baton_kexec-1.dist-info",
];

static ARCHIVE: LazyLock<Bytes> = LazyLock::new(|| {
    let entry = |path, mode, text| (NewcBuilder::new(path).mode(mode), Cursor::new(text));
    let directories = DIRECTORIES.map(|path| entry(path, 0o040_755, ""));
    let files = FILES
        .iter()
        .map(|(path, text)| entry(path, 0o100_644, *text));
    let archive = cpio::write_cpio(directories.into_iter().chain(files), Vec::new());
    archive.expect("nothing fails in memory").into()
});

/// Returns the ramdisk with the addition. The kernel wants an archive at a multiple of 4 bytes, and
/// 4 zeros end a ramdisk in LZ4's format (Linux, `init/initramfs.c`, `lib/decompress_unlz4.c`).
pub(super) fn append_to(ramdisk: Content) -> Content {
    let start = ramdisk.bytes().next_multiple_of(4) + 4;
    Content::Joined(Extents::joined(ramdisk, start, ARCHIVE.clone().into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read as _;
    use std::path::Path;
    use std::process::{Command, Stdio};

    #[test]
    #[ignore = "needs programs"]
    fn the_archive_follows_the_ramdisk_and_has_all_files_of_the_folder() {
        let mut bytes = Vec::new();
        let joined = Extents::of(append_to(b"ramdisk".to_vec().into()));
        joined.reader(0).read_to_end(&mut bytes).unwrap();
        let (ramdisk, archive) = bytes.split_at(12);
        assert_eq!(ramdisk, b"ramdisk\0\0\0\0\0");

        let folder = tempfile::tempdir().unwrap();
        let mut unpack = Command::new("cpio");
        unpack.args(["-id", "--quiet"]).current_dir(&folder);
        let mut unpack = unpack.stdin(Stdio::piped()).spawn().unwrap();
        std::io::Write::write_all(&mut unpack.stdin.take().unwrap(), archive).unwrap();
        assert!(unpack.wait().unwrap().success());
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/boot/addition");
        let mut compare = Command::new("diff");
        compare.args(["-r", "-x", "__pycache__"]).arg(source);
        assert!(compare.arg(folder.path()).status().unwrap().success());
    }

    /// Runs classes of `tests/agent/addition.py`.
    fn passes(line: &str) {
        let mut shell = Command::new("sh");
        shell.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent"));
        let output = shell.args(["-c", line]).output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    #[test]
    #[ignore = "needs programs"]
    fn the_real_agent_finds_the_commands_and_the_default_boot_entry() {
        passes("python3 -B addition.py Entries Commands Ramdisks");
    }

    #[test]
    #[ignore = "needs root"]
    fn the_kernel_is_read_from_a_written_disk() {
        passes("unshare --mount python3 -B addition.py Disks");
    }
}
