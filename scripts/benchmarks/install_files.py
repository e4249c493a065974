"""The image and the boot files of `install.py`, and the web server that has them."""

import contextlib
import functools
import hashlib
import http.server
import os
import pathlib
import shutil
import struct
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from typing import Any

MIB = 1 << 20
DISK_BYTES = 10 << 30
DATA_BYTES = 1600 * MIB
BOOT_FILES = {"kernel": 15 * MIB, "ramdisk": 400 * MIB}
IMAGE = "system.qcow2"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
# The generated files stay here between runs.
DIRECTORY = pathlib.Path(__file__).resolve().parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "install"


def copy_system(root: pathlib.Path) -> None:
    """Copies files of this host's /usr, up to DATA_BYTES."""
    left = DATA_BYTES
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


def make_image(target: pathlib.Path) -> None:
    """A compressed qcow2 file with ext4, like a cloud image."""
    with tempfile.TemporaryDirectory(dir=DIRECTORY) as directory:
        root, raw, packed = (pathlib.Path(directory, name) for name in ("root", "raw", "qcow2"))
        copy_system(root)
        raw.write_bytes(boot_sector(DISK_BYTES))
        os.truncate(raw, DISK_BYTES)
        size = f"{DISK_BYTES // MIB - 2}M"
        subprocess.run(["mkfs.ext4", "-qF", "-E", f"offset={2 * MIB}", "-d", root, raw, size], check=True)
        subprocess.run(["qemu-img", "convert", "-c", "-O", "qcow2", raw, packed], check=True)
        packed.rename(target)


def prepare() -> str:
    """Makes the files that are missing. Returns the SHA-256 of the image."""
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    for name, size in BOOT_FILES.items():
        if not (DIRECTORY / name).exists() or (DIRECTORY / name).stat().st_size != size:
            (DIRECTORY / name).write_bytes(os.urandom(size))
    if not (DIRECTORY / IMAGE).exists():
        print("making the image, which takes two minutes", flush=True)
        make_image(DIRECTORY / IMAGE)
    with (DIRECTORY / IMAGE).open("rb") as image:
        return hashlib.file_digest(image, "sha256").hexdigest()


class Handler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: Any) -> None:
        pass

    def copyfile(self, source: Any, _: Any) -> None:
        # Simulated machines read only a part of each file.
        with contextlib.suppress(OSError):
            self.connection.sendfile(source)


class Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024


@contextlib.contextmanager
def serving(directory: pathlib.Path) -> Iterator[str]:
    """A web server for these files, and its URL."""
    with Server(("127.0.0.1", 0), functools.partial(Handler, directory=str(directory))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
