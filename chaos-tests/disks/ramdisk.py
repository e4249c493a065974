"""The disk code of the real ironic-python-agent, in two versions, on the model of `storage.py`.

The agent runs no program and opens no device of this host.
"""

import functools
import importlib
import importlib.metadata
import io
import logging
import os
import stat
import sys
import warnings
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from oslo_config import cfg
from oslo_utils import specs_matcher
from storage import Array, Disk, Storage, Volume

OLD_AGENT = Path(sys.prefix) / "old-agent"
BY_PATH = "/dev/disk/by-path"
# It builds its grammar for each comparison of a hint, which takes a third of the search's time.
specs_matcher.make_grammar = functools.cache(specs_matcher.make_grammar)


class Code:
    """One version of the agent's modules. They serve the ramdisk that has last called `enter`."""

    def __init__(self, folder: Path | None) -> None:
        logging.disable()
        warnings.simplefilter("ignore")
        # Each version has its own options. Old versions would let eventlet patch the sockets of this process.
        path = [str(folder), *sys.path] if folder else sys.path
        with (
            mock.patch.object(cfg, "CONF", cfg.ConfigOpts()),
            mock.patch.object(sys, "path", path),
            mock.patch("eventlet.monkey_patch"),
        ):
            names = ["config", "hardware", "utils", "disk_utils"]
            config, self.hardware, self.utils, self.disk_utils = (
                importlib.import_module(f"ironic_python_agent.{name}") for name in names
            )
            self.version: str = importlib.metadata.version("ironic-python-agent")
            config.CONF([])
        if folder and not Path(str(config.__file__)).is_relative_to(folder):
            sys.exit(f"{folder} has no agent; run scripts/setup")
        for name in [name for name in sys.modules if name.startswith("ironic_python_agent")]:
            del sys.modules[name]

    def enter(self, storage: Storage, manager: Any, node: Any, looked_up: Any = None) -> Any:
        """Returns the module `hardware`. `looked_up` is what the agent gets if it looks its node up again."""

        def no_file(path: str, *_: Any) -> Any:
            raise FileNotFoundError(path)

        def udev(_context: Any, name: str) -> dict[str, str | None]:
            """A partition has the identifiers of its disk."""
            volume = storage.devices()[name]
            disks = [] if isinstance(volume, Array) else volume.disks()
            return next(({"ID_SERIAL_SHORT": one.serial, "ID_WWN": one.wwn} for one in disks), {})

        links = {one.path: name for one, name in storage.names.items() if isinstance(one, Disk)}
        path = SimpleNamespace(**{**vars(os.path), "exists": lambda name: name in storage.devices()})
        replaced = {
            "os": SimpleNamespace(
                path=path,
                stat=lambda _: SimpleNamespace(st_mode=stat.S_IFBLK),
                listdir=lambda folder: list(links) if folder == BY_PATH else no_file(folder),
                readlink=lambda link: links[link.removeprefix(f"{BY_PATH}/")],
            ),
            "open": no_file,
            "pyudev": SimpleNamespace(Context=dict, Devices=SimpleNamespace(from_device_file=udev)),
            "get_managers": lambda: [manager],
            "NODE": node,
            "API_CLIENT": SimpleNamespace(lookup_node=lambda **_: looked_up) if looked_up else None,
            "list_hardware_info": lambda **_: {},
        }
        vars(self.hardware).update(replaced)
        vars(self.utils)["execute"] = storage.execute
        vars(self.disk_utils)["destroy_disk_metadata"] = lambda name, _: storage.execute("wipefs", name)
        return self.hardware


class Ramdisk:
    """The agent in one boot. With `summarizes`, the site's hardware manager does not list what it has erased."""

    def __init__(self, code: Code, storage: Storage, *, summarizes: bool) -> None:
        self.code, self.storage, self.summarizes = code, storage, summarizes
        self.manager = code.hardware.GenericHardwareManager()
        self.node: Any = None

    def disks(self) -> list[Any]:
        self.code.enter(self.storage, self.manager, self.node)
        return [one.serialize() for one in self.manager.list_block_devices()]

    def logs(self) -> str:
        """Returns the archive that the agent makes of its programs' output. The model has only `lsblk --pairs`."""

        def output(command: list[str]) -> io.BytesIO:
            return io.BytesIO(self.storage.lsblk_pairs().encode() if "--pairs" in command else b"")

        hardware = self.code.enter(self.storage, self.manager, self.node)
        vars(self.code.utils)["get_command_output"] = output
        vars(hardware)["_collect_udev"] = lambda _: None
        files: dict[str, io.BytesIO] = {}
        self.manager.collect_system_logs(files, [])
        return str(self.code.utils.gzip_and_b64encode(io_dict=files))

    def steps(self, flow: str) -> Any:
        self.code.enter(self.storage, self.manager, self.node)
        return {"GenericHardwareManager": getattr(self.manager, f"get_{flow}_steps")(self.node, [])}

    def run_step(self, step: Any) -> Any:
        hardware = self.code.enter(self.storage, self.manager, self.node)
        result = hardware.dispatch_to_managers(step["step"], self.node, [], **(step.get("args") or {}))
        return {"erased": len(result)} if self.summarizes and step["step"] == "erase_devices" else result

    def write_image(self, label: str, looked_up: Any) -> str:
        """Returns the name of the device that the agent has chosen."""
        hardware = self.code.enter(self.storage, self.manager, self.node, looked_up)
        name: str = self.manager.get_os_install_device(permit_refresh=True)
        self.node = hardware.NODE
        self.storage.install(self.storage.devices()[name], label)
        return name

    def install_bootloader(self) -> None:
        """The agent chooses the device again. On a software RAID, it adds a mirror for the boot loader."""
        self.code.enter(self.storage, self.manager, self.node)
        volume = self.storage.devices()[self.manager.get_os_install_device()]
        places: list[Volume] = [volume, *volume.partitions] if isinstance(volume, Disk) else [volume]
        if not any(one.content and one.content.is_system for one in places):
            raise LookupError(f"No EFI partition could be detected on {volume.label}")
        holders = [disk for disk in self.storage.disks if disk in volume.disks()]
        has_esp = any(one.maker == "esp" for disk in holders for one in disk.arrays())
        if isinstance(volume, Array) and volume.maker == "agent" and not has_esp:
            self.storage.assemble([Array("esp", [disk.partition(550 << 20) for disk in holders])])
