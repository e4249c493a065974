"""Scrapes `/metrics/machines` of one conductor that manages a whole fleet with 60 sensors in each machine."""

import argparse
import concurrent.futures
import http.client
import json
import pathlib
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping

from endpoint import Endpoint
from farm import ENROLLED_AT_ONCE
from figures import Figure
from suite import Wrong, arguments, compare

from cluster import Cluster, until

SENSORS = 60
SCRAPES = 5
# Longer than a run, so that the conductor only serves scrapes.
IDLE_S = 86_400
READS_PER_S = 300
LIMIT_S = 600


def write_tree(folder: pathlib.Path) -> None:
    """A Redfish BMC whose sensors all have a value and a health, and so two series."""

    def link(path: str) -> dict[str, str]:
        return {"@odata.id": f"/redfish/v1/{path}"}

    def sensors(count: int, name: str, **fields: object) -> list[dict[str, object]]:
        status = {"State": "Enabled", "Health": "OK"}
        return [{"MemberId": str(n), "Name": f"{name} {n}", "Status": status, **fields} for n in range(count)]

    chassis = "Chassis/System.Embedded.1"
    thermal = {
        "Temperatures": sensors(32, "Board Temp", ReadingCelsius=41.5, PhysicalContext="SystemBoard"),
        "Fans": sensors(16, "System Board Fan", Reading=5880),
    }
    power = {
        "PowerSupplies": sensors(2, "Power Supply", LastPowerOutputWatts=198),
        "Voltages": sensors(10, "Board Voltage", ReadingVolts=12.06),
    }
    resources: list[tuple[str, str, Mapping[str, object]]] = [
        ("", "ServiceRoot", {"Systems": link("Systems")}),
        ("Systems", "ComputerSystemCollection", {"Members": [link("Systems/1")]}),
        ("Systems/1", "ComputerSystem", {"PowerState": "On", "Links": {"Chassis": [link(chassis)]}}),
        (chassis, "Chassis", {name: link(f"{chassis}/{name}") for name in ("Thermal", "Power")}),
        (f"{chassis}/Thermal", "Thermal", thermal),
        (f"{chassis}/Power", "Power", power),
    ]
    for path, schema, fields in resources:
        file = folder / "redfish/v1" / path / "index.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps({**link(path), "@odata.type": f"#{schema}.v1_0_0.{schema}", **fields}))


def scrape(cluster: Cluster) -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", cluster.conductors[0].admin.port, timeout=120)
    connection.request("GET", "/metrics/machines")
    response = connection.getresponse()
    if response.status != http.client.OK:
        raise RuntimeError(f"GET /metrics/machines: {response.status}")
    return response.read()


def enroll_and_read(cluster: Cluster, control: Endpoint, nodes: int) -> None:
    """Returns when the conductor has the readings of all machines, and reads no more."""
    conductor = cluster.conductors[0]
    original = conductor.config.read_text()

    def enroll(machine: int) -> None:
        address = control.must("GET", f"/v1/machines/{machine}")["redfish"]
        info = {"redfish_address": address, "redfish_username": "admin", "redfish_password": "password"}
        name = f"node-{machine:05}"
        conductor.api.must("POST", "/v1/nodes", {"name": name, "driver": "redfish", "driver_info": info})
        conductor.api.must("PUT", f"/v1/nodes/{name}/states/provision", {"target": "manage"})

    def read_every(seconds: int) -> None:
        section = "[sensor_data]\nsend_sensor_data = true\nenable_for_undeployed_nodes = true"
        conductor.config.write_text(f"{original}\n{section}\ninterval = {seconds}\n")
        conductor.kill(signal.SIGHUP)

    def metered() -> int:
        return sum(rack["metered"] for rack in conductor.admin.must("GET", "/admin/v1/racks")["racks"])

    def is_idle() -> bool:
        before = control.must("GET", "/v1/counters")["counters"]["requests"]
        time.sleep(3)
        return bool(before == control.must("GET", "/v1/counters")["counters"]["requests"])

    with concurrent.futures.ThreadPoolExecutor(ENROLLED_AT_ONCE) as threads:
        list(threads.map(enroll, range(nodes)))
    read_every(2 + nodes // READS_PER_S)
    until("the readings of all machines", lambda: metered() == nodes, LIMIT_S, 2)
    read_every(IDLE_S)
    until("the end of the reads", is_idle, LIMIT_S)


def measure_scrapes(cluster: Cluster, nodes: int) -> Iterator[Figure]:
    yield Figure("memory before the scrapes", cluster.memory(), "MiB")
    cpu, seconds = [], []
    for _ in range(SCRAPES):
        used, began = cluster.cpu(), time.monotonic()
        text = scrape(cluster)
        seconds.append(time.monotonic() - began)
        cpu.append(cluster.cpu() - used)
        if (series := text.count(b"sensor_id=")) != 2 * SENSORS * nodes:
            raise Wrong(f"{series} series of sensors instead of {2 * SENSORS * nodes}")
    yield Figure("CPU of a scrape, median", statistics.median(cpu), "s")
    yield Figure("CPU of a scrape, highest", max(cpu), "s")
    yield Figure("duration of a scrape, median", statistics.median(seconds), "s")
    yield Figure("series", text.count(b"} "), "")
    yield Figure("size of a response", len(text) / 2**20, "MiB")
    yield Figure("memory after the scrapes", cluster.memory(), "MiB")


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with Cluster(program, 1, 0, IDLE_S, port=options.port, conductors=1) as cluster:
        # An older program ends here.
        scrape(cluster)
        cluster.conductors[0].api.must("PUT", "/v1/nodes/sim-00000/maintenance", {})
        tree, control = pathlib.Path(cluster.data, "tree"), Endpoint(options.port + 18)
        write_tree(tree)
        # Each `--tree` is one machine, for which the simulator needs about 100 KiB.
        command = [str(pathlib.Path(cluster.simulator).resolve()), "bmc-sim", "--no-tls", *["--tree=."] * options.nodes]
        command += [f"--redfish-port={options.port + 19}", f"--control-port={control.port}"]
        with subprocess.Popen(command, cwd=tree, stdout=subprocess.DEVNULL) as simulator:
            try:
                until("the simulator", lambda: control.must("GET", "/v1/counters"))
                enroll_and_read(cluster, control, options.nodes)
                yield from measure_scrapes(cluster, options.nodes)
            finally:
                simulator.terminate()


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=10_000)
    parser.add_argument("--port", type=int, default=7385, help="the first of twenty ports")
    sys.exit(compare(parser.parse_args(), measure))
