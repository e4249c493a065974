"""judge.py FUNCTION: prints what the code of ironic-python-agent, cloud-init or netplan makes of inputs.json."""

import contextlib
import ctypes
import functools
import json
import logging
import subprocess
import sys
import tempfile
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock


@functools.cache
def agent_hardware() -> Any:
    import_module("ironic_python_agent.config")
    # It builds its grammar for each comparison of a hint, which takes longer than the comparison.
    matcher: Any = import_module("oslo_utils.specs_matcher")
    matcher.make_grammar = functools.cache(matcher.make_grammar)
    return import_module("ironic_python_agent.hardware")


def network_state(config: object) -> Any:
    module = import_module("cloudinit.net.network_state")
    # It writes the whole state as YAML for each link, and discards the text.
    module.NetworkStateInterpreter.dump_network_state = lambda _: ""
    return module.parse_net_config_data(config)


def disk(case: dict[str, Any]) -> str | None:
    """Returns the name of the disk for the image."""
    hardware = agent_hardware()
    devices = []
    for entry in case["disks"]:
        # At a deployment, the agent lists what lsblk and udev say. udev has the WWN without its extension.
        serial, wwn = entry["serial"], entry["wwn"]
        forms = {"serial": [serial, serial, serial and f"INTEL_{serial}"], "wwn": [wwn, wwn and wwn[:18]]}
        devices.append(hardware.BlockDevice(**(entry | forms)))
    manager = hardware.GenericHardwareManager()
    manager.list_block_devices = lambda *_, **__: devices
    volumes = case["node"]["target_raid_config"]["logical_disks"]
    # The agent knows the root volume only in the boot that has created it.
    if case.get("creates_raid"):
        manager._raid_root_device_mapping = {
            f"/dev/md{number}": one.get("is_root_volume") for number, one in enumerate(volumes)
        }
    with (
        mock.patch.object(hardware, "NODE", case["node"]),
        contextlib.suppress(hardware.errors.DeviceNotFound, ValueError, TypeError),
    ):
        return str(manager.get_os_install_device())
    return None


def networks(case: dict[str, Any]) -> list[tuple[str, str]]:
    """Returns each network of the system as its port and its address, in the words of the preview."""
    openstack = import_module("cloudinit.sources.helpers.openstack")
    names = {mac: f"eth{number}" for number, mac in enumerate(case["macs"])}
    try:
        config = openstack.convert_net_json(case["network_data"], known_macs=names)
    except (KeyError, ValueError):
        return []
    state = network_state(config)
    links = {link["name"]: link for link in state.iter_interfaces()}
    found = []
    for link in links.values():
        base = links[link.get("vlan-raw-device", link["name"])]
        tag = f" in VLAN {link['vlan_id']}" if link["type"] == "vlan" else ""
        for subnet in link["subnets"] or []:
            address = f"{subnet['address']}/{subnet['prefix']}" if "address" in subnet else "DHCP"
            found.append(("the bond" if base["type"] == "bond" else base["mac_address"], address + tag))
    return found


@functools.cache
def libnetplan() -> ctypes.CDLL:
    library = ctypes.CDLL(str(next(Path(sys.prefix, "netplan").glob("usr/lib/*/libnetplan.so.*"))))
    for name in ("netplan_parser_new", "netplan_state_new", "netplan_state_iterator_next"):
        getattr(library, name).restype = ctypes.c_void_p
    return library


def generate(text: str) -> str:
    """Returns the files of networkd. It makes the calls of `netplan generate`, which would also reload udev."""
    library, pointer, root = libnetplan(), ctypes.c_void_p, Path(tempfile.mkdtemp(dir=".")).resolve()
    parser, state, error = pointer(library.netplan_parser_new()), pointer(library.netplan_state_new()), pointer()

    def call(name: str, *arguments: object) -> None:
        if not getattr(library, name)(*arguments, ctypes.byref(error)):
            message = ctypes.create_string_buffer(2000)
            library.netplan_error_message(error, message, ctypes.c_size_t(len(message)))
            raise ValueError(message.value.decode())

    file = root / "50-cloud-init.yaml"
    file.touch(0o600)
    file.write_text(text)
    call("netplan_parser_load_yaml", parser, bytes(file))
    call("netplan_state_import_parser_results", state, parser)
    iterator, is_written = ctypes.create_string_buffer(64), ctypes.c_int()
    library.netplan_state_iterator_init(state, iterator)
    while library.netplan_state_iterator_has_next(iterator):
        link = pointer(library.netplan_state_iterator_next(iterator))
        call("netplan_netdef_write_networkd", state, link, bytes(root), ctypes.byref(is_written))
    return "".join(one.read_text() for one in sorted(root.glob("run/systemd/network/*")))


def netplan(case: dict[str, Any]) -> dict[str, str]:
    """Returns what netplan makes of cloud-init's file: `files`, or an `error`."""
    openstack = import_module("cloudinit.sources.helpers.openstack")
    config = openstack.convert_net_json(case["network_data"], known_macs=case["names"])
    state = network_state(config)
    text = import_module("cloudinit.net.netplan").Renderer({"features": []})._render_content(state)
    try:
        return {"files": generate(text)}
    except ValueError as error:
        return {"error": str(error)}


def user_data(text: str) -> bool:
    """Returns whether the configuration or a script has the word `marker`, and the default user stays."""
    helpers, handlers = import_module("cloudinit.helpers"), import_module("cloudinit.handlers")
    folder = tempfile.mkdtemp(dir=".")
    Path(folder, "instance-data-sensitive.json").write_text("{}")
    paths = helpers.Paths({"cloud_dir": folder, "run_dir": folder}, SimpleNamespace(get_instance_id=lambda: "i"))
    config = import_module("cloudinit.handlers.cloud_config").CloudConfigPartHandler(paths)
    script = import_module("cloudinit.handlers.shell_script").ShellScriptPartHandler(paths)
    jinja = import_module("cloudinit.handlers.jinja_template").JinjaTemplatePartHandler(
        paths, sub_handlers=[config, script]
    )
    known, frequency = helpers.ContentHandlers(), "once-per-instance"
    for handler in (config, script, jinja):
        known.register(handler)
        handlers.call_begin(handler, None, frequency)
    message = import_module("cloudinit.user_data").UserDataProcessor(paths).process(text.encode())
    data: dict[str, Any] = {"handlers": known, "frequency": frequency, "data": None, "excluded": []}
    handlers.walk(message, handlers.walker_callback, data=data)
    merged = config.cloud_buf or {}
    printed = b""
    for file in Path(script.script_dir).glob("*"):
        with contextlib.suppress(OSError):
            printed += subprocess.run([file], capture_output=True, check=False).stdout
    distribution = SimpleNamespace(get_default_user=lambda: {"name": "debian"})
    users, _ = import_module("cloudinit.distros.ug_util").normalize_users_groups(
        {"users": ["default"]} | merged, distribution
    )
    return (merged.get("packages") == ["marker"] or b"marker" in printed) and any(
        user["default"] for user in users.values()
    )


logging.disable()
print(json.dumps([globals()[sys.argv[1]](case) for case in json.loads(Path("inputs.json").read_text())]))
