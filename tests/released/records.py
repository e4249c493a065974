#!/usr/bin/env python3
"""One record of each kind, through the API: `records.py URL make` creates them, `records.py URL` prints them all.

What is printed does not change with time, so that a later version of baton can be compared with the one that stored it.
"""

import json
import sys
import time
import urllib.error
import urllib.request
from typing import Any

LISTS = {
    "allocations": "/v1/allocations",
    "chassis": "/v1/chassis/detail",
    "connectors": "/v1/volume/connectors?detail=True",
    "deploy_templates": "/v1/deploy_templates?detail=True",
    "inspection_rules": "/v1/inspection_rules?detail=True",
    "nodes": "/v1/nodes/detail?limit=1000",
    "portgroups": "/v1/portgroups/detail",
    "ports": "/v1/ports/detail",
    "runbooks": "/v1/runbooks?detail=True",
    "targets": "/v1/volume/targets?detail=True",
}

# What power sync, the time or the address of the API changes, and links to other records.
PASSING = {
    "clean_step",
    "conductor",
    "deploy_step",
    "driver_internal_info",
    "health",
    "inspection_finished_at",
    "inspection_started_at",
    "last_error",
    "links",
    "nodes",
    "portgroups",
    "ports",
    "power_state",
    "properties_links",
    "provision_updated_at",
    "reservation",
    "service_step",
    "states",
    "target_power_state",
    "updated_at",
    "volume",
}


class Api:
    """The API at an address; by default with the newest microversion of the first released version."""

    def __init__(self, url: str, version: str = "1.109") -> None:
        self.url = url
        self.version = version

    def ask(self, method: str, path: str, body: object = None) -> Any:
        request = urllib.request.Request(
            self.url + path,
            method=method,
            data=None if body is None else json.dumps(body).encode(),
            headers={
                "Content-Type": "application/json",
                "X-OpenStack-Ironic-API-Version": self.version,
            },
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                text = answer.read()
        except urllib.error.HTTPError as error:
            sys.exit(f"{method} {path}: {error.code} {error.read().decode()[:300]}")
        return json.loads(text) if text else None

    def walk(self, name: str, verb: str, state: str, **arguments: object) -> None:
        """Moves a node into another provision state and waits for it."""
        self.ask("PUT", f"/v1/nodes/{name}/states/provision", {"target": verb, **arguments})
        for _ in range(600):
            node = self.ask("GET", f"/v1/nodes/{name}")
            if node["provision_state"] == state and not node["target_provision_state"]:
                return
            time.sleep(0.1)
        sys.exit(f"{name} did not become {state}")


def show(api: Api) -> dict[str, Any]:
    """All records, without what passes."""
    shown: dict[str, Any] = {}
    for kind, path in LISTS.items():
        answer = api.ask("GET", path)
        rows = next(answer[key] for key in answer if isinstance(answer[key], list) and key != "links")
        kept = [{key: row[key] for key in row if key not in PASSING} for row in rows]
        shown[kind] = sorted(kept, key=lambda row: row["uuid"])
    names = [node["name"] for node in shown["nodes"]]
    shown["history"] = {name: len(api.ask("GET", f"/v1/nodes/{name}/history")["history"]) for name in names}
    return shown


def make(api: Api) -> None:
    """One record of each kind."""
    chassis = api.ask("POST", "/v1/chassis", {"description": "Rack 7, Zürich", "extra": {"row": "B"}})
    node = api.ask(
        "POST",
        "/v1/nodes",
        {
            "name": "kept-1",
            "driver": "fake-hardware",
            "resource_class": "gold",
            "chassis_uuid": chassis["uuid"],
            "properties": {"cpus": 8, "capabilities": "boot_mode:uefi"},
            "extra": {"note": "ä"},
            "driver_info": {"x_password": "hidden"},
        },
    )["uuid"]
    api.ask("PUT", f"/v1/nodes/{node}/traits", {"traits": ["CUSTOM_GOLD", "HW_CPU_X86_VMX"]})
    group = {"node_uuid": node, "name": "bond0", "address": "52:54:00:aa:00:01", "mode": "802.3ad"}
    group = api.ask("POST", "/v1/portgroups", group | {"properties": {"miimon": "100"}})
    link = {"switch_id": "0a:1b:2c:3d:4e:5f", "port_id": "Ethernet3/1", "switch_info": "sw1"}
    port = {"node_uuid": node, "address": "52:54:00:aa:00:02", "portgroup_uuid": group["uuid"]}
    api.ask("POST", "/v1/ports", port | {"local_link_connection": link, "physical_network": "physnet1"})
    api.walk(node, "manage", "manageable")
    api.walk(node, "provide", "available")
    connector = {"node_uuid": node, "type": "iqn", "connector_id": "iqn.2017-07.org.openstack:01:d9a5"}
    api.ask("POST", "/v1/volume/connectors", connector)
    target = {"node_uuid": node, "volume_type": "iscsi", "boot_index": 0, "volume_id": "vol-1"}
    api.ask("POST", "/v1/volume/targets", target | {"properties": {"target_lun": 1}})
    allocation = {"name": "alloc-1", "resource_class": "gold", "traits": ["CUSTOM_GOLD"]}
    api.ask("POST", "/v1/allocations", allocation)
    settings = {"settings": [{"name": "HT", "value": "on"}]}
    step = {"interface": "bios", "step": "apply_configuration", "args": settings, "priority": 150}
    api.ask("POST", "/v1/deploy_templates", {"name": "CUSTOM_HT", "steps": [step]})
    step = {"interface": "bios", "step": "factory_reset", "args": {}, "order": 1}
    api.ask("POST", "/v1/runbooks", {"name": "CUSTOM_RB", "steps": [step]})
    condition = {"op": "gt", "args": {"values": ["{inventory[memory][physical_mb]}", 500000]}}
    action = {"op": "set-attribute", "args": {"path": "/resource_class", "value": "big"}}
    rule = {"description": "big", "priority": 5, "conditions": [condition], "actions": [action]}
    api.ask("POST", "/v1/inspection_rules", rule)
    api.ask("PUT", f"/v1/nodes/{node}/maintenance", {"reason": "Zürich: bitte nicht anfassen"})


if __name__ == "__main__":
    if sys.argv[2:] == ["make"]:
        make(Api(sys.argv[1]))
    else:
        json.dump(show(Api(sys.argv[1])), sys.stdout, indent=1, sort_keys=True, ensure_ascii=False)
