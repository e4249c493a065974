"""Moves nodes from a real Ironic to baton and back with `baton import`, and looks at both.

Usage: move.py <url of Ironic> <url of baton> <baton binary> <its configuration>; both must be empty.
"""

import pathlib
import time

from both import ask, baton, config, ironic, node, run

INSTANCE = "00000000-0000-4000-8000-00000000000c"


def switch(base: str, name: str, state: str) -> None:
    ask(base, "PUT", f"/v1/nodes/{name}/states/power", {"target": state})
    end = time.monotonic() + 60
    while (now := node(base, name))["power_state"] != state or now["reservation"]:
        assert time.monotonic() < end, now
        time.sleep(0.1)


def bring(name: str, verb: str, state: str) -> None:
    ask(ironic, "PUT", f"/v1/nodes/{name}/states/provision", {"target": verb})
    for _ in range(300):
        shown = node(ironic, name)
        if shown["provision_state"] == state and not shown["reservation"]:
            return
        time.sleep(0.1)
    raise AssertionError(shown)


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
# What belongs to no node comes along too.
steps = [{"interface": "deploy", "step": "prepare", "args": {}, "priority": 50}]
ask(ironic, "POST", "/v1/deploy_templates", {"name": "CUSTOM_T", "steps": steps})
steps = [{"interface": "deploy", "step": "erase_devices", "args": {}, "order": 1}]
ask(ironic, "POST", "/v1/runbooks", {"name": "CUSTOM_R", "steps": steps})

switch(ironic, "used", "power off")

told = run(fails=True)
assert "hidden: cannot be moved: Ironic masks its passwords" in told and "nothing was changed" in told
assert node(baton, "used") is None and not node(ironic, "used")["maintenance"]

assert "deploy templates that would be copied: 1" in told and "runbooks that would be copied: 1" in told
run("--move", "new", "idle", "ready", "used")
assert ask(baton, "GET", "/v1/deploy_templates/CUSTOM_T") and ask(baton, "GET", "/v1/runbooks/CUSTOM_R")
states = {"new": "enroll", "idle": "manageable", "ready": "available", "used": "active"}
kept = ("uuid", "extra", "resource_class", "driver_info", "instance_uuid", "traits", "automated_clean", "chassis_uuid")
for name, state in states.items():
    here, there = node(baton, name), node(ironic, name)
    assert here["provision_state"] == state and here["maintenance"] == (name == "idle"), here
    for key in kept:
        assert here[key] == there[key], (name, key, here[key], there[key])
    ports = [ask(base, "GET", "/v1/ports?node=" + here["uuid"])["ports"] for base in (ironic, baton)]
    addresses = [[port["address"] for port in found] for found in ports]
    assert addresses[0] == addresses[1] and len(addresses[0]) == 1, addresses
    assert there["maintenance"] and there["maintenance_reason"] == "moved to baton"
assert "already moved" in run("--move", "used")
assert "it stays with Ironic" in run("--move", "broken", fails=True)
assert node(baton, "broken") is None and not node(ironic, "broken")["maintenance"]

secrets = pathlib.Path(config + ".secrets")
secrets.write_text(node(ironic, "hidden")["uuid"] + '\t{"password": "real"}\n')
run("--move", "--driver-info", str(secrets), "hidden")

switch(baton, "used", "power on")
# What has changed since stays where it is.
ask(baton, "PATCH", "/v1/nodes/ready", [{"op": "add", "path": "/instance_uuid", "value": INSTANCE[:-1] + "d"}])
assert "ready: stays with baton" in run("--undo", fails=True)
ask(baton, "PATCH", "/v1/nodes/ready", [{"op": "remove", "path": "/instance_uuid"}])
run("--undo")
for name in states:
    assert node(baton, name) is None and node(ironic, name)["maintenance"] == (name == "idle")
assert node(ironic, "used")["power_state"] == "power on", "Ironic would switch it off again"
print("moved and given back")
