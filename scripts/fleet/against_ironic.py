"""Measures Ironic 39 and then baton on this machine, with the same nodes, requests and simulated IPMI machines.

Both have three conductors and no authentication. Ironic also has its API service, JSON-RPC, and a MariaDB that writes
each commit to disk, as baton does. `scripts/setup bench` installs both.

api: the load of `api.py` without power sync, with smaller counts for Ironic.
CPU is that of all processes, including the database.

takeover: from `kill -9` of a conductor until another one has read each of its machines, with the default timers.
Ironic is killed just after a power sync. That is close to its average case: it notices after 50 to 60 s, which is half
an interval before the next power sync.
"""

import argparse
import concurrent.futures
import contextlib
import functools
import getpass
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any

from api import Target, load, load_tool
from endpoint import Endpoint
from figures import Figure, table
from suite import collect

from cluster import PAGE, Cluster, percentile, until

# The Ironic that scripts/oracle runs.
BIN = pathlib.Path(__file__).resolve().parents[2] / ".venv/bin"
# None of them is used by `baton dev`, and all are below the ports that the kernel gives to clients.
DATABASE_PORT, API_PORT, CONTROL_PORT, IPMI_PORT, *RPC_PORTS = range(7485, 7492)
# Ironic's HTTP server keeps at most 10 connections open.
CONNECTIONS = 8
# Each count takes some seconds. Ironic's would take baton less than the 10 ms in which CPU time is counted.
IRONIC_COUNTS = {"show": 600, "list": 32, "detail": 16, "patch": 200, "create": 200, "enroll": 80}
BATON_COUNTS = {"show": 30_000, "list": 600, "detail": 200, "patch": 5000, "create": 5000, "enroll": 1000}
NAMES = {"list": "list page", "detail": "detail page", "enroll": "enroll and manage"}
# Longer than the API is measured, so that it is measured without power sync.
LONG_INTERVAL_S = 600
# Ironic's default of `sync_power_state_interval`.
INTERVAL_S = 120
# Long enough for three power syncs, or for a start on busy cores.
LIMIT_S = 400
# A read that was sent before the kill arrives within this time. Nobody takes over that early.
IN_FLIGHT_S = 0.1

CONFIG = """
[DEFAULT]
auth_strategy = noauth
rpc_transport = json-rpc
host = 127.0.0.1
enabled_hardware_types = ipmi,redfish,fake-hardware
enabled_boot_interfaces = ipxe,fake
enabled_deploy_interfaces = direct,fake
enabled_network_interfaces = noop
[database]
connection = mysql+pymysql://root@127.0.0.1:{database_port}/ironic
[api]
host_ip = 127.0.0.1
port = {api_port}
[json_rpc]
host_ip = 127.0.0.1
port = {rpc_port}
[deploy]
http_root = {directory}
[conductor]
automated_clean = false
{timers}
"""


class Ironic:
    """Ironic's processes, its database, and the simulator of its machines."""

    def __init__(self, directory: pathlib.Path, nodes: int) -> None:
        self.directory = directory
        self.nodes = nodes
        self.api = Endpoint(API_PORT, timeout=LIMIT_S)
        self.control = Endpoint(CONTROL_PORT)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.hosts = [f"127.0.0.1:{port}" for port in RPC_PORTS]

    def start(self, binary: str, timers: dict[str, int]) -> None:
        ports = (f"--ipmi-port={IPMI_PORT}", f"--control-port={CONTROL_PORT}")
        self.spawn("simulator", binary, "bmc-sim", f"--ipmi={self.nodes}", "--redfish=0", *ports)
        self.start_database()
        values = {"database_port": DATABASE_PORT, "api_port": API_PORT, "directory": self.directory}
        values["timers"] = "\n".join(f"{name} = {seconds}" for name, seconds in timers.items())
        configs = [self.directory / f"{port}.conf" for port in RPC_PORTS]
        for config, port in zip(configs, RPC_PORTS, strict=True):
            config.write_text(CONFIG.format(rpc_port=port, **values))
        run(BIN / "ironic-dbsync", "--config-file", configs[0], "create_schema")
        self.spawn("api", BIN / "ironic-api", "--config-file", configs[0])
        for host, config in zip(self.hosts, configs, strict=True):
            self.spawn(host, BIN / "ironic-conductor", "--config-file", config)
        self.wait("Ironic's conductors", lambda: {*self.api.must("GET", "/v1/drivers/ipmi")["hosts"]} == {*self.hosts})

    def start_database(self) -> None:
        options = ("--no-defaults", f"--user={getpass.getuser()}", f"--datadir={self.directory / 'mariadb'}")
        run("mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db")
        first = self.directory / "first.sql"
        first.write_text("CREATE DATABASE ironic CHARACTER SET utf8mb3;\n")
        listen = ("--bind-address=127.0.0.1", f"--port={DATABASE_PORT}", f"--socket={self.directory / 'mariadb.sock'}")
        # The default of 151 is less than the connection pools of Ironic's processes together.
        self.spawn("mariadb", "mariadbd", *options, *listen, f"--init-file={first}", "--max-connections=500")
        self.wait("MariaDB", lambda: greets(DATABASE_PORT))

    def spawn(self, name: str, *command: str | pathlib.Path) -> None:
        """Gives it a process group of its own, because Ironic's services have child processes."""
        with (self.directory / f"{name}.log").open("wb") as log:
            self.processes[name] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory, start_new_session=True
            )

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        def checked() -> object:
            for name, process in self.processes.items():
                if process.poll() is not None:
                    log = (self.directory / f"{name}.log").read_text(errors="replace")
                    sys.exit(f"{name} has ended:\n{log[-3000:]}")
            return condition()

        until(what, checked, limit=LIMIT_S, every=1.0)

    def cpu(self) -> float:
        """CPU seconds of all processes but the simulator, including the children that have ended."""
        groups = {process.pid for name, process in self.processes.items() if name != "simulator"}
        ticks = 0
        for file in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                stat = file.read_text().rsplit(")", 1)[1].split()
                if int(stat[2]) in groups:
                    ticks += sum(map(int, stat[11:15]))
        return ticks / os.sysconf("SC_CLK_TCK")

    def for_each_node(self, do: Callable[[int], object]) -> None:
        with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as threads:
            list(threads.map(do, range(self.nodes)))

    def create(self, number: int) -> None:
        """Creates the node that `baton dev` would."""
        address, port = self.control.must("GET", f"/v1/machines/{number}")["ipmi"].split(":")
        info = {"ipmi_address": address, "ipmi_port": int(port), "ipmi_username": "admin", "ipmi_password": "password"}
        node = {"name": name_of(number), "driver": "ipmi", "driver_info": info, "resource_class": "baremetal"}
        self.api.must("POST", "/v1/nodes", {**node, "properties": {"cpu_arch": "x86_64"}})

    def manage(self, number: int) -> None:
        self.api.must("PUT", f"/v1/nodes/{name_of(number)}/states/provision", {"target": "manage"})

    def listed(self, query: str) -> list[Any]:
        return list(self.api.must("GET", f"/v1/nodes?{query}&limit={PAGE}")["nodes"])

    def is_managed(self) -> bool:
        nodes = self.listed("fields=name,provision_state,reservation,last_error")
        if failed := [node for node in nodes if node["last_error"]]:
            sys.exit(f"Ironic cannot manage {failed[0]['name']}: {failed[0]['last_error']}")
        return all(node["provision_state"] == "manageable" and not node["reservation"] for node in nodes)


@contextlib.contextmanager
def running_ironic(binary: str, nodes: int, timers: dict[str, int]) -> Iterator[Ironic]:
    """An Ironic with this many nodes in `enroll`."""
    with tempfile.TemporaryDirectory(prefix="baton-ironic-", dir=os.environ.get("BATON_BENCH_DIR")) as directory:
        ironic = Ironic(pathlib.Path(directory).resolve(), nodes)
        try:
            ironic.start(binary, timers)
            ironic.for_each_node(ironic.create)
            yield ironic
        finally:
            for name in list(ironic.processes):
                ironic.kill(name)


def run(*command: str | pathlib.Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{command[0]} failed:\n{done.stdout[-1500:]}{done.stderr[-1500:]}")


def greets(port: int) -> bool:
    """MariaDB listens before it has run its `--init-file`, but greets only afterwards."""
    with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
        return bool(connection.recv(1))


def name_of(number: int) -> str:
    return f"sim-{number:05}"


def first_reads(control: Endpoint, machines: set[str]) -> list[float]:
    """The simulator's time of the first read of each since its counters were reset; nothing before all were read."""
    contacts = control.must("GET", f"/v1/contacts?limit={PAGE}")["contacts"]
    reads = [first for number, first, _ in contacts if name_of(number) in machines and first is not None]
    return reads if len(reads) == len(machines) else []


def takeover(control: Endpoint, orphans: set[str], kill: Callable[[], None]) -> list[Figure]:
    killed_ms = control.must("GET", "/v1/contacts?limit=1")["now_ms"]
    kill()
    time.sleep(IN_FLIGHT_S)
    control.must("DELETE", "/v1/counters")
    reads = until("a read of every orphan", lambda: first_reads(control, orphans), limit=LIMIT_S, every=0.5)
    seconds = [(at - killed_ms) / 1000 for at in reads]
    return [Figure("takeover, median", percentile(seconds, 50), "s"), Figure("takeover, longest", max(seconds), "s")]


def ironic_takeover(options: argparse.Namespace) -> list[Figure]:
    defaults = {"heartbeat_interval": 10, "heartbeat_timeout": 60, "sync_power_state_interval": INTERVAL_S}
    timers = {name: max(1, seconds // options.shorten) for name, seconds in defaults.items()}
    with running_ironic(options.programs[0], options.machines, timers) as ironic:
        ironic.for_each_node(ironic.manage)
        ironic.wait("all nodes in `manageable`", ironic.is_managed)
        # Ironic responds to `fields=conductor` with 500.
        victim, nodes = ironic.hosts[0], ironic.listed("detail=true")
        ironic.control.must("DELETE", "/v1/counters")
        ironic.wait("a power sync", lambda: first_reads(ironic.control, {node["name"] for node in nodes}))
        orphans = {node["name"] for node in nodes if node["conductor"] == victim}
        return takeover(ironic.control, orphans, lambda: ironic.kill(victim))


def baton_takeover(options: argparse.Namespace) -> list[Figure]:
    with Cluster(options.programs[0], options.machines, 0, max(1, INTERVAL_S // options.shorten)) as cluster:
        # The leader is the worst case, because an election comes first.
        leader, _ = cluster.roles()
        return takeover(cluster.control, cluster.owned(leader)[leader.host], leader.kill)


def requests(target: Target, counts: dict[str, int], shorten: int) -> Iterator[Figure]:
    # Ironic's workers import modules and open connections at their first requests.
    for kind in ("show", "patch"):
        load(target, kind, 4 * CONNECTIONS, CONNECTIONS)
    for kind, full in counts.items():
        name, count = NAMES.get(kind, kind), max(CONNECTIONS, full // shorten)
        found = load(target, kind, count, CONNECTIONS)
        yield Figure(name, count / found["seconds"], "nodes/s" if kind == "enroll" else "requests/s")
        yield Figure(f"{name}, p50", found["p50_ms"], "ms")
        yield Figure(f"{name}, CPU for 1,000", found["cpu"], "s")


def ironic_api(options: argparse.Namespace) -> Iterator[Figure]:
    with running_ironic(options.programs[0], options.nodes, {"sync_power_state_interval": LONG_INTERVAL_S}) as ironic:
        target = Target(load_tool(options), [API_PORT], options.nodes, ironic.cpu)
        yield from requests(target, IRONIC_COUNTS, options.shorten)


def baton_api(options: argparse.Namespace) -> Iterator[Figure]:
    with Cluster(options.programs[0], options.nodes, 0, LONG_INTERVAL_S) as cluster:
        yield from requests(Target.of(cluster, options), BATON_COUNTS, options.shorten)


def require_installation() -> None:
    os.environ["PATH"] += ":/usr/sbin"
    programs = (str(BIN / "ironic-conductor"), "mariadbd", "mariadb-install-db", "ipmitool")
    missing = [program for program in programs if not shutil.which(program)]
    driver = (str(BIN / "python"), "-c", "import pymysql")
    if not missing and subprocess.run(driver, capture_output=True, check=False).returncode:
        missing = ["PyMySQL"]
    if missing:
        sys.exit(f"not installed: {', '.join(missing)}; run `scripts/setup bench`")


def main() -> int:
    parts = {"api": (ironic_api, baton_api), "takeover": (ironic_takeover, baton_takeover)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs=1, metavar="BATON", type=os.path.abspath)
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--nodes", type=int, default=1000, help="nodes for the API")
    parser.add_argument("--machines", type=int, default=300, help=f"machines for the takeover, 30 to {PAGE}")
    parser.add_argument("--shorten", type=int, default=1, help="divides timers and counts, for a trial of this script")
    options = parser.parse_args()
    # With fewer, a conductor may have none. More do not fit on one page.
    if not 30 <= options.machines <= PAGE:
        parser.error(f"--machines must be 30 to {PAGE}")
    # With fewer, two connections may patch the same node, which Ironic refuses.
    if options.nodes < 100:
        parser.error("--nodes must be at least 100")
    # Beyond that, Ironic takes its busy conductors for dead.
    if not 1 <= options.shorten <= 10:
        parser.error("--shorten must be 1 to 10")
    if options.only != "takeover" and not shutil.which(load_tool(options)):
        parser.error(f"{load_tool(options)} is missing; run `cargo build --release --package baton-load`")
    require_installation()
    # Ironic's processes get no signal from the terminal, so this process must end them.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    columns: dict[str, list[Figure]] = {"Ironic": [], "baton": []}
    status = 0
    for part in [options.only] if options.only else parts:
        for label, measure in zip(columns, parts[part], strict=True):
            figures, passed = collect(f"{label}, {part}", functools.partial(measure, options), is_required=True)
            columns[label] += figures
            status |= not passed
    print()
    table(columns)
    return status


if __name__ == "__main__":
    sys.exit(main())
