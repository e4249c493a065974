"""Has the real agent erase files in place of disks, for the node in the argument, and prints what became of each."""

import json
import pathlib
import sys
import tempfile
from typing import Any

from ironic_python_agent import config, errors, hardware

DATA = b"a tenant" * 512


class Files(hardware.GenericHardwareManager):
    """Disks that fail to erase themselves."""

    def _ata_erase(self, block_device: Any) -> bool:
        raise errors.BlockDeviceEraseError("frozen")

    _nvme_erase = _ata_erase

    def _is_linux_raid_member(self, block_device: Any) -> bool:
        return False

    def _is_nvme(self, block_device: Any) -> bool:
        return bool(block_device.model == "nvme0n1")

    def _is_read_only_device(self, block_device: Any, partition: bool = False) -> bool:
        return bool(block_device.model == "read-only")


def erase(name: str) -> str:
    with tempfile.TemporaryDirectory() as directory:
        disk = pathlib.Path(directory, name)
        disk.write_bytes(DATA)
        try:
            Files().erase_block_device(json.loads(sys.argv[1]), hardware.BlockDevice(str(disk), name, len(DATA), True))
        except (errors.BlockDeviceEraseError, errors.IncompatibleHardwareMethodError):
            return "error"
        return {DATA: "kept", bytes(len(DATA)): "zeros"}.get(disk.read_bytes(), "random")


config.populate_config()
print("; ".join(f"{name}: {erase(name)}" for name in ("sda", "nvme0n1", "read-only")))
