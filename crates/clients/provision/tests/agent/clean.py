"""Runs the real agent's automated cleaning, and prints what it does to each disk.

Standard input is a JSON list of cases, each with a node document and the priorities of steps.
"""

import json
import sys
from typing import Any

from ironic_python_agent import config, disk_utils, hardware

SERIALS = {"/dev/sda": "A", "/dev/sdb": "B", "/dev/nvme0n1": "N"}
done: dict[str, set[str]] = {}


class Recorder(hardware.GenericHardwareManager):
    """Notes the commands that would write to a disk."""

    def list_block_devices(self, *_: Any, **__: Any) -> list[Any]:
        return [hardware.BlockDevice(name, "M", 1 << 30, False, serial=one) for name, one in SERIALS.items()]

    def _ata_erase(self, block_device: Any) -> bool:
        done[block_device.name].add("erased")
        return True

    _nvme_erase = _ata_erase

    def _shred_block_device(self, node: Any, block_device: Any) -> bool:
        return self._ata_erase(block_device)

    def _is_linux_raid_member(self, block_device: Any) -> bool:
        return False

    def _is_read_only_device(self, block_device: Any, partition: bool = False) -> bool:
        return False


def clean(node: Any, priorities: dict[str, int]) -> dict[str, str]:
    done.update({name: set() for name in SERIALS})
    for step in manager.get_clean_steps(node, []):
        if priorities.get(f"{step['interface']}.{step['step']}", step["priority"]) > 0:
            getattr(manager, step["step"])(node, [])
    return {name: min(found, default="kept") for name, found in done.items()}


config.populate_config()
manager = Recorder()
hardware._global_managers = [{"name": "Recorder", "manager": manager, "support": 1}]
hardware.safety_check_block_device = lambda *_: None
disk_utils.destroy_disk_metadata = lambda name, _: done[name].add("tables removed")
print(json.dumps([clean(*case) for case in json.load(sys.stdin)]))
