"""A fleet goes from a real Ironic to baton and back: six hardware types, simulated BMCs, and an interruption.

Usage: see both.py; both must be empty.
"""

import pathlib
import signal
import sqlite3
import subprocess
import time
from typing import Any

from both import ask, baton, binary, command, config, ironic, node, run

EACH = 34
# Below the ports that scripts/oracle/run chooses from.
IPMI, REDFISH, CONTROL = 15230, 15443, 15390
# What each machine becomes here.
TYPES = {
    "ipmi": "ipmi",
    "intel-ipmi": "ipmi",
    "redfish": "redfish",
    "idrac": "redfish",
    "fake-hardware": "fake-hardware",
    "manual-management": "manual-management",
}
LOGIN = {"username": "admin", "password": "password"}


def driver_info(driver: str, number: int) -> dict[str, Any]:
    if TYPES[driver] == "ipmi":
        place: dict[str, Any] = {"address": f"127.1.0.{number + 1}", "port": IPMI}
    elif TYPES[driver] == "redfish":
        place = {"address": f"http://127.2.0.{number + 1}:{REDFISH}"}
    else:
        return {}
    return {f"{TYPES[driver]}_{key}": value for key, value in {**place, **LOGIN}.items()}


def here() -> int:
    return len(ask(baton, "GET", "/v1/nodes?limit=1000")["nodes"])


ports = ("--ipmi-port", str(IPMI), "--redfish-port", str(REDFISH), "--control-port", str(CONTROL), "--no-tls")
simulator = subprocess.Popen(
    [binary, "bmc-sim", "--ipmi", str(2 * EACH), "--redfish", str(2 * EACH), "--power", "on", *ports],
    stdout=subprocess.DEVNULL,
)
try:
    names = {}
    numbers = {"ipmi": 0, "redfish": 0}
    for driver, becomes in TYPES.items():
        for count in range(EACH):
            number = numbers.get(becomes, 0)
            numbers[becomes] = number + 1
            fields = {"name": f"{driver}-{count:02}", "driver": driver, "driver_info": driver_info(driver, number)}
            names[ask(ironic, "POST", "/v1/nodes", {**fields, "resource_class": "x"})["name"]] = driver
    # Ironic does not let go of passwords, and would ask each BMC before it calls a node available.
    database = pathlib.Path(config).with_name("ironic.sqlite")
    secrets = pathlib.Path(config + ".secrets")
    with sqlite3.connect(database, timeout=60) as records:
        records.execute("UPDATE nodes SET provision_state = 'available', power_state = 'power on'")
        rows = records.execute("SELECT uuid, driver_info FROM nodes").fetchall()
    secrets.write_text("".join(f"{uuid}\t{info}\n" for uuid, info in rows))
    known = ("--driver-info", str(secrets))

    told = run(*known)
    assert f"{len(names)} of {len(names)} nodes can be moved; nothing was changed" in told and here() == 0
    assert "idrac-00: available; driver: redfish instead of idrac" in told

    # Somebody presses Ctrl-C in the middle, and goes on later.
    interrupted = subprocess.Popen(command(*known, "--move"))
    while here() < EACH:
        time.sleep(0.1)
    interrupted.send_signal(signal.SIGINT)
    interrupted.wait(30)
    assert here() < len(names)
    begun = time.monotonic()
    run(*known, "--move")
    print(f"the other nodes in {time.monotonic() - begun:.0f} s")
    for name, driver in names.items():
        moved = node(baton, name)
        assert (moved["provision_state"], moved["driver"]) == ("available", TYPES[driver]), moved
        assert node(ironic, name)["maintenance_reason"] == "moved to baton"
    run("--undo")
    assert here() == 0 and not any(node(ironic, name)["maintenance"] for name in names)
finally:
    simulator.terminate()
    simulator.wait(10)
print("moved, interrupted, and given back")
