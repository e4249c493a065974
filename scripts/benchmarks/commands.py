"""Requests and seconds until a machine has switched, with BMCs that take 1 s for each request.

Ironic gets the same requests through its API, for machines of the same simulator. The first round is not measured: it
logs in, and finds the resources. Each BMC has a history of finished tasks.
"""

import argparse
import concurrent.futures
import contextlib
import functools
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

from endpoint import Endpoint
from farm import Farm
from figures import Figure
from suite import Wrong, arguments, compare

from cluster import Cluster, until

BIN = pathlib.Path(__file__).resolve().parents[2] / ".venv/bin"
PERSONALITIES = ("idrac", "ilo", "supermicro", "openbmc")
# Ironic's reboot fails at OpenBMC, which drops the power-on while it still holds the power button.
IRONIC_PERSONALITIES = PERSONALITIES[:-1]
# The name and the target of each request, and its power changes.
ACTIONS = (("on", "power on", 1), ("reboot", "rebooting", 2), ("off", "power off", 1))
# Longer than the suite, so that power sync sends no request.
INTERVAL_S = 3600
# What a BMC does after a power change, such as an event and the read that follows, has ended then.
PAUSE_S = 3
IRONIC_PORT = 7486
IRONIC_CONFIG = """
[DEFAULT]
auth_strategy = noauth
rpc_transport = none
host = ironic
my_ip = 127.0.0.1
enabled_hardware_types = redfish
enabled_boot_interfaces = ipxe
enabled_network_interfaces = noop
[database]
connection = sqlite:///{directory}/ironic.sqlite
[api]
host_ip = 127.0.0.1
port = {port}
[deploy]
http_root = {directory}
[pxe]
tftp_root = {directory}
[conductor]
sync_power_state_interval = {interval}
"""
OTHERS: dict[str, list[Figure]] = {}


@contextlib.contextmanager
def ironic(directory: str) -> Iterator[Endpoint]:
    config = pathlib.Path(directory, "ironic.conf")
    config.write_text(IRONIC_CONFIG.format(directory=directory, port=IRONIC_PORT, interval=INTERVAL_S))
    # A proxy or a CA bundle from the environment would replace the simulator's.
    subprocess.run([BIN / "ironic-dbsync", "--config-file", config, "create_schema"], check=True, env={})
    with config.with_name("ironic.log").open("w") as log:
        process = subprocess.Popen([BIN / "ironic", "--config-file", config], stdout=log, stderr=log, env={})
    try:
        api = Endpoint(IRONIC_PORT, timeout=120)
        until("Ironic's conductor", lambda: api.must("GET", "/v1/drivers")["drivers"], limit=180, every=1)
        yield api
    finally:
        process.terminate()
        process.wait()


def enroll(api: Endpoint, farm: Farm, number: int) -> str:
    info = farm.driver_info(farm.control.must("GET", f"/v1/machines/{number}"))
    node = api.must("POST", "/v1/nodes", {"driver": "redfish", "driver_info": info})["uuid"]
    api.must("PUT", f"/v1/nodes/{node}/states/provision", {"target": "manage"})
    until("a verification", lambda: api.must("GET", f"/v1/nodes/{node}")["provision_state"] == "manageable", 120, 0.5)
    return f"/v1/nodes/{node}"


def switch(api: Endpoint, farm: Farm, number: int, node: str) -> Iterator[Figure]:
    def counts() -> tuple[int, int]:
        machine = farm.control.must("GET", f"/v1/machines/{number}")
        return machine["counters"]["requests"], machine["edges"]

    def switched(edges: int) -> int | None:
        requests, found = counts()
        return requests if found >= edges else None

    for action, target, changes in ACTIONS:
        time.sleep(PAUSE_S)
        (requests, edges), begin = counts(), time.monotonic()
        api.must("PUT", f"{node}/states/power", {"target": target})
        requests = (until(target, functools.partial(switched, edges + changes), 180) or 0) - requests
        yield Figure(f"{PERSONALITIES[number]}, {action}: requests", requests, "")
        yield Figure(f"{PERSONALITIES[number]}, {action}: time", time.monotonic() - begin, "s")
        until("the end of the request", lambda: not api.must("GET", node)["reservation"], 180, 0.5)
        if error := api.must("GET", node)["last_error"]:
            raise Wrong(error)


def costs(simulator: str, api: Endpoint, tasks: int, personalities: tuple[str, ...]) -> list[Figure]:
    options = (f"--personality={','.join(personalities)}", "--power=off")
    with tempfile.TemporaryDirectory() as directory, concurrent.futures.ThreadPoolExecutor() as threads:
        farm, numbers = Farm(simulator, 0, 0, len(personalities), directory, options=options), range(len(personalities))
        try:
            farm.inject({"kind": "old-tasks", "count": tasks})
            nodes = [enroll(api, farm, number) for number in numbers]

            def one_round() -> list[Figure]:
                each = threads.map(lambda number: list(switch(api, farm, number, nodes[number])), numbers)
                return [figure for figures in each for figure in figures]

            one_round()
            farm.inject({"kind": "slow", "min_ms": 1000, "max_ms": 1000})
            return one_round()
        finally:
            farm.stop()


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with Cluster(program, 0, 0, INTERVAL_S, conductors=1) as cluster:
        yield from costs(cluster.simulator, cluster.conductors[0].api, options.tasks, PERSONALITIES)
    if not OTHERS:
        with tempfile.TemporaryDirectory() as directory, ironic(directory) as api:
            OTHERS["Ironic"] = costs(cluster.simulator, api, options.tasks, IRONIC_PERSONALITIES)


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--tasks", type=int, default=50, help="finished tasks of each BMC")
    sys.exit(compare(parser.parse_args(), measure, OTHERS))
