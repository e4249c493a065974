#!/usr/bin/env python3
"""Prints what the admin endpoint of a `baton dev` responds to the requests of the command line."""

import json
import sys
import time
import urllib.request

NODE = "nodes/sim-00001"
PATHS = ["cluster", "members", "summary", "attention", "fleet", "locks", NODE, f"{NODE}/sensors", "baselines"]
PATHS += ["corrections", "racks", "rollouts", "rollouts/1", "bulk/off?select=*"]


def send(path: str, method: str = "GET", body: object = None) -> object:
    """Returns the body of the response."""
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(sys.argv[1] + path, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.loads(response.read() or "null")


# A baseline, a rollout, a problem, sensor readings and a lock, so that their lists have entries.
settings = [{"name": "BootRetry", "value": "other"}]
step = {"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}}
send("/v1/runbooks", "POST", {"name": "CUSTOM_A", "steps": [step], "extra": {"baseline": True}})
send(f"/v1/{NODE}/traits/CUSTOM_A", "PUT")
send("/admin/v1/rollouts", "POST", {"runbook": "CUSTOM_A", "nodes": {"sim-00001": {"provision_state": "active"}}})
send("/admin/v1/conductors/conductor-2/drain", "POST", {})
send(f"/admin/v1/{NODE}/sensors")
time.sleep(3)
send(f"/v1/{NODE}/states/power", "PUT", {"target": "rebooting"})
for path in PATHS:
    print(json.dumps([path, send(f"/admin/v1/{path}")]))
