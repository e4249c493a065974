"""The extension `baton` of ironic-python-agent: it starts the installed system with kexec.

It does nothing until it is called, and never writes to a disk. Both commands return `{"refusal": None}`, or the reason
why the system must boot through the firmware. It must work with Python 3.9, like the oldest agent.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import logging
import os
import platform
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from baton_boot_entry import Entry, FileSystem, Refusal, default_entry, find_configs
from ironic_python_agent import hardware
from ironic_python_agent.extensions import base

LOG = logging.getLogger(__name__)

# Kernels have 15 MiB, and 70 MiB without compression on ARM64.
KERNEL_BYTES_MAX = 128 << 20
# An initrd with all drivers and firmware has 250 MiB. The machine needs three times this limit in memory: for the
# joined file, and for two copies in the kernel.
INITRD_BYTES_MAX = 512 << 20
# Flatcar has the most partitions of the common images, with 7, and the config drive adds one.
DEVICES_MAX = 32
# Each program takes less than a second on a sound disk.
PROGRAM_SECONDS_MAX = 20
# What baton stores with the node.
REFUSAL_CHARACTERS_MAX = 200
# The response must leave the machine first.
JUMP_DELAY_SECONDS = 1.0

# GRUB does not replay a journal either. Most EFI system partitions only lead to the real grub.cfg, but not all.
MOUNT_OPTIONS = {"ext2": "", "ext3": ",norecovery", "ext4": ",norecovery", "xfs": ",norecovery", "vfat": ""}
# From Linux's unistd.h, kexec.h and reboot.h.
KEXEC_FILE_LOAD = {"x86_64": 320, "aarch64": 294}
KEXEC_FILE_UNLOAD = 1
KEXEC_FILE_NO_INITRAMFS = 4
LINUX_REBOOT_CMD_KEXEC = 0x45584543
KEXEC_LOADED = Path("/sys/kernel/kexec_loaded")
# A kernel in lockdown, as with Secure Boot, reports each problem of a signature as EPERM.
SIGNATURE_ERRORS = {errno.EPERM, errno.EKEYREJECTED, errno.ENOKEY, errno.ENODATA, errno.EBADMSG, errno.ENOPKG}


class Extension(base.BaseAgentExtension):
    """The agent runs one command at a time."""

    jump_timer: threading.Timer | None = None

    @base.sync_command("load_kernel")  # type: ignore[untyped-decorator]
    def load_kernel(self, **_: Any) -> dict[str, str | None]:
        """Loads the default entry of the install device. After a refusal, no kernel is loaded."""
        return {"refusal": None} if self.is_jumping() else result_of(load_installed_kernel)

    @base.sync_command("start_kernel")  # type: ignore[untyped-decorator]
    def start_kernel(self, **_: Any) -> dict[str, str | None]:
        """Responds, and then starts the loaded kernel."""
        return {"refusal": None} if self.is_jumping() else result_of(self.schedule_jump)

    def is_jumping(self) -> bool:
        return self.jump_timer is not None and self.jump_timer.is_alive()

    def schedule_jump(self) -> None:
        if not KEXEC_LOADED.exists() or KEXEC_LOADED.read_text().strip() != "1":
            raise Refusal("no kernel is loaded")
        os.sync()
        self.jump_timer = threading.Timer(JUMP_DELAY_SECONDS, jump)
        self.jump_timer.start()


def result_of(action: Callable[[], None]) -> dict[str, str | None]:
    try:
        action()
    except Refusal as refusal:
        reason = str(refusal)
    except Exception as error:
        LOG.exception("Could not prepare kexec")
        # The text of an error may quote the disk's content.
        cause = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else type(error).__name__
        reason = f"the agent had an error ({cause})"
    else:
        return {"refusal": None}
    return {"refusal": reason[:REFUSAL_CHARACTERS_MAX]}


def load_installed_kernel() -> None:
    unload()
    disk = hardware.dispatch_to_managers("get_os_install_device")
    with tempfile.TemporaryDirectory() as folder:
        kernel = Path(folder, "kernel")
        initrd = Path(folder, "initrd")
        with contextlib.ExitStack() as mounts:
            systems = [mounts.enter_context(mounted(device, tags)) for device, tags in file_systems(disk)]
            configs = [(system, config) for system in systems for config in find_configs(system)]
            if not configs:
                raise Refusal("the disk has no GRUB menu on ext4, XFS or FAT")
            if len(configs) > 1:
                raise Refusal("the disk has several GRUB menus")
            system, config = configs[0]
            entry = default_entry(system, config)
            shutil.copyfile(system.file(entry.kernel, "the kernel", KERNEL_BYTES_MAX), kernel)
            join_initrds(system, entry, initrd)
        # Last, so that nothing can fail with a kernel loaded.
        load(kernel, initrd, entry.command_line)


def run(*words: str, success: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(words, capture_output=True, timeout=PROGRAM_SECONDS_MAX, check=False)
    if done.returncode not in success:
        LOG.warning("%s failed: %s", words, done.stderr)
        raise Refusal(f"{words[0]} failed in the ramdisk with exit code {done.returncode}")
    return done.stdout.decode(errors="replace")


def file_systems(disk: str) -> Iterator[tuple[str, dict[str, str]]]:
    """The devices on the disk that can be mounted, each with the tags of blkid."""
    devices = sorted(set(run("lsblk", "--noheadings", "--raw", "--paths", "--output", "NAME", disk).split()))
    if len(devices) > DEVICES_MAX:
        raise Refusal(f"the disk has more than {DEVICES_MAX - 1} partitions")
    for device in devices:
        # It reads the device, whereas udev may still remember the former content. 2 means that it found nothing.
        lines = run("blkid", "-p", "-o", "export", device, success=(0, 2)).splitlines()
        tags = dict(line.split("=", 1) for line in lines if "=" in line)
        if tags.get("TYPE") in MOUNT_OPTIONS:
            yield device, tags


@contextlib.contextmanager
def mounted(device: str, tags: dict[str, str]) -> Iterator[FileSystem]:
    root = Path(tempfile.mkdtemp()).resolve()
    # Even a read-only ext4 deletes orphaned files and records errors. A read-only loop device prevents that.
    options = "ro,loop,nodev,nosuid,noexec" + MOUNT_OPTIONS[tags["TYPE"]]
    try:
        run("mount", "-t", tags["TYPE"], "-o", options, device, str(root))
        yield FileSystem(root, frozenset(tags[name] for name in ("UUID", "LABEL") if name in tags))
    finally:
        if root.is_mount():
            run("umount", str(root))
        root.rmdir()


def join_initrds(system: FileSystem, entry: Entry, target: Path) -> None:
    paths = [system.file(name, "an initrd", INITRD_BYTES_MAX) for name in entry.initrds]
    if sum(path.stat().st_size for path in paths) > INITRD_BYTES_MAX:
        raise Refusal(f"the initrds are larger than {INITRD_BYTES_MAX >> 10} KiB")
    with target.open("wb") as joined:
        for path in paths:
            # Linux finds an uncompressed archive only at a multiple of four bytes.
            joined.write(bytes(-joined.tell() % 4))
            with path.open("rb") as part:
                shutil.copyfileobj(part, joined)


def call_libc(function: str, *arguments: int | bytes) -> int:
    """Returns the error number, or 0."""
    libc = ctypes.CDLL(None, use_errno=True)
    values = [ctypes.c_long(value) if isinstance(value, int) else value for value in arguments]
    return ctypes.get_errno() if libc[function](*values) else 0


def kexec_file_load(kernel: int, initrd: int, command_line: bytes, flags: int) -> int:
    number = KEXEC_FILE_LOAD.get(platform.machine())
    if number is None:
        raise Refusal(f"kexec is not supported on {platform.machine()}")
    return call_libc("syscall", number, kernel, initrd, len(command_line), command_line, flags)


def unload() -> None:
    """Drops the kernel of an earlier call. It also shows whether kexec is available, before the disk is read."""
    error = kexec_file_load(-1, -1, b"", KEXEC_FILE_UNLOAD)
    if error == errno.ENOSYS:
        raise Refusal("the ramdisk's kernel has no kexec_file_load")
    if error:
        raise Refusal(f"the ramdisk's kernel does not allow kexec ({os.strerror(error)})")


def load(kernel: Path, initrd: Path, command_line: str) -> None:
    flags = 0 if initrd.stat().st_size else KEXEC_FILE_NO_INITRAMFS
    with kernel.open("rb") as kernel_file, initrd.open("rb") as initrd_file:
        error = kexec_file_load(kernel_file.fileno(), initrd_file.fileno(), command_line.encode() + b"\0", flags)
    if error in SIGNATURE_ERRORS:
        raise Refusal("the ramdisk's kernel does not accept the signature of the installed kernel")
    if error:
        raise Refusal(f"the ramdisk's kernel cannot load the installed kernel ({os.strerror(error)})")


def jump() -> None:
    error = call_libc("reboot", LINUX_REBOOT_CMD_KEXEC)
    LOG.error("Could not start the loaded kernel: %s", os.strerror(error))
