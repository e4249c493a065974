#!/usr/bin/env python3
"""What machines leave in the records: inventories, BIOS settings, firmware versions, RAID, an instance.

`machines.py URL IMAGE` creates it in a `baton dev`, `machines.py URL` prints what `records.py` does not.
"""

import json
import sys
from typing import Any

from records import Api

# The newest microversion of the first released version that stores all of this.
VERSION = "1.115"

PATHS = ["sim-00004/bios?detail=True", "sim-00004/firmware", "sim-00004/inventory", "sim-00001/inventory"]


def make(api: Api, image: str) -> None:
    """Inspects over Redfish and with the agent, creates a RAID volume and a baseline, and deploys."""
    for name in ("sim-00004", "sim-00001"):
        api.walk(name, "manage", "manageable")
        api.walk(name, "inspect", "manageable")

    api.walk("sim-00005", "manage", "manageable")
    disk = {"size_gb": 100, "raid_level": "1", "is_root_volume": True}
    api.ask("PUT", "/v1/nodes/sim-00005/states/raid", {"logical_disks": [disk]})
    create = {"interface": "raid", "step": "create_configuration", "args": {"delete_existing": True}}
    api.walk("sim-00005", "clean", "manageable", clean_steps=[create])

    instance = {
        "instance_info": {"image_source": image},
        "instance_uuid": "5f1c2a52-8a0e-4c53-9a55-0b7f0d6f2c11",
        "lessee": "red",
    }
    patch = [{"op": "add", "path": f"/{key}", "value": value} for key, value in instance.items()]
    api.ask("PATCH", "/v1/nodes/sim-00006", patch)
    drive = {"meta_data": {"hostname": "web-06"}, "user_data": "#cloud-config\n"}
    api.walk("sim-00006", "active", "active", configdrive=drive)

    setting = api.ask("GET", "/v1/nodes/sim-00004/bios")["bios"][0]
    settings = [{"name": setting["name"], "value": setting["value"]}]
    step = {"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}}
    api.ask("POST", "/v1/runbooks", {"name": "CUSTOM_WEB", "extra": {"baseline": True}, "steps": [step]})
    api.ask("PUT", "/v1/nodes/sim-00004/traits", {"traits": ["CUSTOM_WEB"]})


def stable(value: Any) -> Any:
    """The value without what depends on the time or on the address of the API."""
    if isinstance(value, dict):
        return {key: stable(item) for key, item in value.items() if key not in ("links", "updated_at")}
    return [stable(item) for item in value] if isinstance(value, list) else value


if __name__ == "__main__":
    client = Api(sys.argv[1], VERSION)
    if sys.argv[2:]:
        make(client, sys.argv[2])
    else:
        shown = {path: stable(client.ask("GET", f"/v1/nodes/{path}")) for path in PATHS}
        json.dump(shown, sys.stdout, indent=1, sort_keys=True)
