"""The images and the boot files of `install.py`, and the web server that has them."""

import contextlib
import functools
import hashlib
import http.server
import os
import pathlib
import resource
import shutil
import struct
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

MIB = 1 << 20
DISK_BYTES = 10 << 30
DATA_BYTES = 1600 * MIB
BOOT_FILES = {"kernel": 15 * MIB, "ramdisk": 400 * MIB}
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
# The generated files stay here between runs.
DIRECTORY = pathlib.Path(__file__).resolve().parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "install"


@dataclass(frozen=True)
class Files:
    """The files in `directory`. The images differ only in their last bytes, so each is new to a cache."""

    directory: pathlib.Path
    # The SHA-256 of each image, by its name.
    images: dict[str, str]
    boot_bytes: int
    image_bytes: int
    data_bytes: int
    disk_bytes: int
    # The CPU time that `qemu-img` needs for an image on this host.
    unpacking_s: float


def copy_system(root: pathlib.Path, data_bytes: int) -> None:
    """Copies files of this host's /usr, up to `data_bytes`."""
    left = data_bytes
    for directory, folders, names in os.walk("/usr"):
        folders.sort()
        for file in (pathlib.Path(directory, name) for name in sorted(names)):
            if file.is_file() and not file.is_symlink() and os.access(file, os.R_OK):
                if (size := file.stat().st_size) <= left:
                    (root / directory[1:]).mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(file, root / str(file)[1:])
                    left -= size
                if left < MIB:
                    return


def boot_sector(disk_bytes: int) -> bytes:
    """An MBR with an EFI system partition of 1 MiB, and a Linux partition on the rest."""
    partitions = [(0xEF, 2048, 2048), (0x83, 4096, disk_bytes // 512 - 4096)]
    table = b"".join(struct.pack("<4xB3xII", *partition) for partition in partitions)
    return (b"\xeb\xfe".ljust(446, b"\0") + table).ljust(510, b"\0") + b"\x55\xaa"


def make_image(target: pathlib.Path, data_bytes: int, disk_bytes: int) -> None:
    """A compressed qcow2 file with ext4, like a cloud image."""
    with tempfile.TemporaryDirectory(dir=target.parent) as directory:
        root, raw, packed = (pathlib.Path(directory, name) for name in ("root", "raw", "qcow2"))
        copy_system(root, data_bytes)
        raw.write_bytes(boot_sector(disk_bytes))
        os.truncate(raw, disk_bytes)
        size = f"{disk_bytes // MIB - 2}M"
        subprocess.run(["mkfs.ext4", "-qF", "-E", f"offset={2 * MIB}", "-d", root, raw, size], check=True)
        subprocess.run(["qemu-img", "convert", "-c", "-O", "qcow2", raw, packed], check=True)
        packed.rename(target)


def measure_unpacking(image: pathlib.Path, disk_bytes: int) -> float:
    """The CPU seconds of the agent's `qemu-img convert`, with a target that discards the data."""
    command = ["qemu-img", "convert", "-f", "qcow2", "-S", "0", "-W", "-n", str(image)]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([*command, "--target-image-opts", f"driver=null-co,size={disk_bytes}"], check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


@contextlib.contextmanager
def prepared(images: int, shrink: int) -> Iterator[Files]:
    """The boot files and this many images, with their sizes divided by `shrink`."""
    data_bytes = DATA_BYTES // shrink
    disk_bytes = DISK_BYTES // shrink // MIB * MIB
    original = DIRECTORY / ("system.qcow2" if shrink == 1 else f"system-{shrink}.qcow2")
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    if not original.exists():
        print("making the image, which takes two minutes", flush=True)
        make_image(original, data_bytes, disk_bytes)
    with tempfile.TemporaryDirectory(dir=DIRECTORY) as directory:
        for name, size in BOOT_FILES.items():
            pathlib.Path(directory, name).write_bytes(os.urandom(size // shrink))
        checksums = {}
        for number in range(images):
            copy = pathlib.Path(directory, f"system-{number}.qcow2")
            shutil.copyfile(original, copy)
            with copy.open("ab+") as image:
                # No cluster refers to this sector.
                image.write(number.to_bytes(512, "big"))
                image.seek(0)
                checksums[copy.name] = hashlib.file_digest(image, "sha256").hexdigest()
        yield Files(
            directory=pathlib.Path(directory),
            images=checksums,
            boot_bytes=sum(BOOT_FILES.values()) // shrink,
            image_bytes=original.stat().st_size,
            data_bytes=data_bytes,
            disk_bytes=disk_bytes,
            unpacking_s=measure_unpacking(original, disk_bytes),
        )


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: Any) -> None:
        pass

    def copyfile(self, source: Any, _: Any) -> None:
        # Simulated machines read only a part of each file.
        with contextlib.suppress(OSError):
            self.send_file(source)

    def send_file(self, source: Any) -> None:
        self.connection.sendfile(source)


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


@contextlib.contextmanager
def serving(directory: pathlib.Path, handler: Callable[..., Handler] = Handler) -> Iterator[str]:
    """A web server for these files, and its URL."""
    with Server(("127.0.0.1", 0), functools.partial(handler, directory=str(directory))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
