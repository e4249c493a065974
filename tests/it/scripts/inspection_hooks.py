"""Runs Ironic's own inspection hooks, without its database.

The argument is a JSON file with a list of cases.
Prints the properties, `plugin_data` and ports of each, or null if it fails.
"""

import json
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from ironic import objects
from ironic.common import exception
from ironic.conf import CONF
from ironic.drivers.modules import inspect_utils
from ironic.drivers.modules.inspector.hooks import pci_devices


def inspect(case: dict[str, Any]) -> dict[str, Any] | None:
    CONF(["--config-file", case["config"]])
    # Ironic reads them once, on import.
    pci_devices.PciDevicesHook._aliases = pci_devices._parse_pci_alias_entries()
    ports: dict[str, Any] = {}

    def create(port: Any) -> None:
        port.address = port.address.lower()
        port.uuid, port.physical_network, port.local_link_connection = None, None, {}
        ports.setdefault(port.address, port)

    def find(_: object, address: str) -> Any:
        if address not in ports:
            raise exception.PortNotFound(port=address)
        return ports[address]

    for address in case["ports"]:
        create(objects.Port(address=address, pxe_enabled=True, extra={}))
    node = objects.Node(id=1, uuid=None, properties={})
    data = case["report"]
    hooks = inspect_utils.validate_inspection_hooks("agent", CONF.inspector.hooks.split(","))
    with (
        mock.patch.object(objects.Node, "save"),
        mock.patch.object(objects.NodeInventory, "get_by_node_id", return_value={"inventory_data": case["former"]}),
        mock.patch.object(objects.Port, "create", create),
        mock.patch.multiple(
            objects.Port,
            save=mock.DEFAULT,
            destroy=lambda port: ports.pop(port.address),
            get_by_address=find,
            list_by_node_id=lambda *_: list(ports.values()),
        ),
    ):
        task = SimpleNamespace(node=node, context=None)
        try:
            inspect_utils.run_inspection_hooks(task, data.pop("inventory"), data, hooks, None)
        except exception.HardwareInspectionFailure:
            return None
    fields = ("pxe_enabled", "extra", "physical_network", "local_link_connection")
    shown = {address: {name: getattr(port, name) for name in fields} for address, port in ports.items()}
    return {"properties": node.properties, "plugin_data": data, "ports": shown}


objects.register_all()
print(json.dumps([inspect(case) for case in json.loads(Path(sys.argv[1]).read_text())]))
