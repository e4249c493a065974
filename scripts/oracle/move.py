"""Moves nodes from a real Ironic to baton and back with `baton import`, and looks at both.

Usage: move.py <url of Ironic> <url of baton> <baton binary> <its configuration>; both must be empty.
"""

import json
import pathlib
import time
from typing import Any

from both import ask, baton, config, ironic, node, run

INSTANCE = "00000000-0000-4000-8000-00000000000c"
COLLECTIONS = (
    "nodes?include_children=true&detail=true",
    "allocations",
    *(f"{name}?detail=true" for name in ("chassis", "ports", "portgroups", "volume/connectors", "volume/targets")),
    *(f"{name}?detail=true" for name in ("deploy_templates", "runbooks", "inspection_rules")),
)
# Times, links, and what each conductor notes for itself. All other fields are compared.
NOT_COMPARED = {"created_at", "updated_at", "provision_updated_at", "conductor", "reservation", "driver_internal_info"}
NOT_COMPARED |= {"links", "nodes", "ports", "portgroups", "states", "volume"}
# A fake machine exists twice, so each side reads something else from it.
READ_FROM_MACHINE = {"power_state", "boot_mode", "secure_boot"}


def records(base: str) -> dict[tuple[str, str, str], Any]:
    """The value of each field of each record, by collection, name or UUID, and field."""
    found = {}
    for query in COLLECTIONS:
        collection = query.split("?")[0].split("/")[-1]
        for record in ask(base, "GET", "/v1/" + query)[collection]:
            for key in set(record) - NOT_COMPARED:
                value = sorted(record[key]) if key == "traits" else record[key]
                found[collection, record.get("name") or record["uuid"], key] = value
    return found


def compare(expected: dict[tuple[str, str, str], Any], base: str, apart_from: set[str]) -> None:
    found = records(base)
    places = [place for place in expected.keys() | found.keys() if place[2] not in apart_from]
    pairs = {place: (expected.get(place, "(absent)"), found.get(place, "(absent)")) for place in places}
    different = {place: pair for place, pair in pairs.items() if pair[0] != pair[1]}
    assert not different, different
    print(f"{len(places)} fields are equal")


def switch(base: str, name: str, state: str) -> None:
    ask(base, "PUT", f"/v1/nodes/{name}/states/power", {"target": state})
    end = time.monotonic() + 60
    while (now := node(base, name))["power_state"] != state or now["reservation"]:
        assert time.monotonic() < end, now
        time.sleep(0.1)


def settle(path: str, state: str) -> None:
    for _ in range(300):
        shown = ask(ironic, "GET", path)
        if shown["provision_state"] == state and not shown["reservation"]:
            return
        time.sleep(0.1)
    raise AssertionError(shown)


def bring(name: str, verb: str, state: str) -> None:
    ask(ironic, "PUT", f"/v1/nodes/{name}/states/provision", {"target": verb})
    settle("/v1/nodes/" + name, state)


for method, path, body in json.loads(pathlib.Path(__file__).with_name("every_field.json").read_text()):
    if method == "settle":
        settle(path, body)
    else:
        ask(ironic, method, path, body)
chassis = ask(ironic, "POST", "/v1/chassis", {"description": "rack"})["uuid"]
for number, name in enumerate(("new", "idle", "ready", "used", "hidden", "broken")):
    # Ironic does not know the second one; baton then finds that the BMC does not work.
    info = {"hidden": {"password": "x"}, "broken": {"fake_failures": ["power"]}}.get(name, {"a": 1})
    fields = {"name": name, "driver_info": info, "resource_class": "x", "extra": {"of": name}, "chassis_uuid": chassis}
    made = ask(ironic, "POST", "/v1/nodes", {"driver": "fake-hardware", **fields})
    ask(ironic, "POST", "/v1/ports", {"node_uuid": made["uuid"], "address": f"52:54:00:00:00:{number:02x}"})
    if name not in ("new", "hidden"):
        bring(name, "manage", "manageable")
    if name in ("ready", "used"):
        bring(name, "provide", "available")
ask(ironic, "PUT", "/v1/nodes/used/traits", {"traits": ["CUSTOM_A"]})
ask(ironic, "PATCH", "/v1/nodes/used", [{"op": "add", "path": "/instance_uuid", "value": INSTANCE}])
ask(ironic, "PUT", "/v1/nodes/idle/maintenance", {})
bring("used", "active", "active")
# Ironic takes any name for a port, and baton does not.
odd = ask(ironic, "POST", "/v1/nodes", {"driver": "fake-hardware", "name": "odd"})["uuid"]
ask(ironic, "POST", "/v1/ports", {"node_uuid": odd, "address": "52:54:00:00:02:01", "name": "eth 0"})
switch(ironic, "used", "power off")

told = run(fails=True)
assert "hidden: cannot be moved: Ironic masks its passwords" in told and "nothing was changed" in told
assert "odd: cannot be moved: port eth 0: Schema error for port: invalid name" in told
assert not records(baton) and not node(ironic, "used")["maintenance"]
assert "deploy templates that would be copied: 1" in told and "runbooks that would be copied: 2" in told
assert "odd: cannot be moved: port eth 0: Schema error for port: invalid name" in run("--move", "odd", fails=True)
ask(ironic, "DELETE", "/v1/nodes/odd")

before = records(ironic)
names = ("new", "idle", "ready", "used", "parent", "full")
run("--move", *names)
assert all(node(ironic, name)["maintenance_reason"].startswith("moved to baton") for name in names)
assert "already moved" in run("--move", "used")
assert "it stays with Ironic" in run("--move", "broken", fails=True)
assert node(baton, "broken") is None and not node(ironic, "broken")["maintenance"]

secrets = pathlib.Path(config + ".secrets")
secrets.write_text(node(ironic, "hidden")["uuid"] + '\t{"password": "real"}\n')
run("--move", "--driver-info", str(secrets), "hidden")
ask(ironic, "PATCH", "/v1/nodes/broken", [{"op": "remove", "path": "/driver_info/fake_failures"}])
before["nodes", "broken", "driver_info"] = {}
run("--move", "broken")
compare(before, baton, READ_FROM_MACHINE)

switch(baton, "used", "power on")
# What has changed since stays where it is.
ask(baton, "PATCH", "/v1/nodes/ready", [{"op": "add", "path": "/instance_uuid", "value": INSTANCE[:-1] + "d"}])
assert "ready: not returned: since it was moved" in run("--undo", fails=True)
ask(baton, "PATCH", "/v1/nodes/ready", [{"op": "remove", "path": "/instance_uuid"}])
run("--undo")
assert not any(collection == "nodes" for collection, _, _ in records(baton))
compare(before, ironic, {"power_state"})
assert node(ironic, "used")["power_state"] == "power on", "Ironic would switch it off again"
print("moved and given back")
