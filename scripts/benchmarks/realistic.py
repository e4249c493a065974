"""The default fleet of the benchmarks: full records, slow BMCs, mostly Redfish, and a delay between conductors.

One conductor stores the records, and the others join it afterwards. That saves most of the work of replication.
"""

import argparse
import contextlib
import pathlib
import resource
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import Any

import loader
from endpoint import Endpoint
from farm import Farm, redfish_max, running
from figures import Figure

from cluster import START_LIMIT_S, Cluster, Conductor, cpu_of, memory_of, until

ROUND_TRIP_US = 2000
SLOW = {"kind": "slow", "min_ms": 200, "max_ms": 200}
LARGE = {"kind": "large-resources"}
# Its BMCs offer event streams.
PERSONALITY = "xcc"
# The default of `[redfish] event_streams_max`.
STREAMS_MAX = 10_000
# The first reads after a start take an interval. From this one on, a suite measures without waiting for them.
LONG_INTERVAL_S = 600
PROGRESS_NODES = 10_000

CONFIG = """[DEFAULT]
host = "{host}"
enabled_hardware_types = ["fake-hardware"]
enabled_bios_interfaces = ["fake", "redfish"]
enabled_boot_interfaces = ["fake"]
enabled_deploy_interfaces = ["fake"]
enabled_management_interfaces = ["fake", "ipmitool", "redfish"]
enabled_power_interfaces = ["fake", "ipmitool", "redfish"]
[conductor]
sync_power_state_interval = {interval}
automated_clean = false
max_concurrent_clean = 1000
max_concurrent_deploy = 1000
# Discovery demands these three, but no machine boots.
deploy_kernel = "file://{data}/kernel"
deploy_ramdisk = "file://{data}/ramdisk"
[deploy]
listen = "127.0.0.1:{files}"
[auto_discovery]
enabled = true
driver = "fake-hardware"
[api]
port = {api}
[admin]
listen = "127.0.0.1:{admin}"
[cluster]
data_dir = "{data}"
listen = "127.0.0.1:{listen}"
advertise = "127.0.0.1:{advertise}"
join = {join}
"""
LOADING = {
    "BATON__CONDUCTOR__SYNC_POWER_STATE_INTERVAL": "0",
    "BATON__CONDUCTOR__AUTOMATED_CLEAN": "false",
    "BATON__CONDUCTOR__MAX_CONCURRENT_CLEAN": "1000",
    "BATON__CONDUCTOR__MAX_CONCURRENT_DEPLOY": "1000",
    # Requests at full speed must not cost the only conductor its session.
    "BATON__CLUSTER__SESSION_TTL_MS": "30000",
    # The log would have 34 KB for each node.
    "BATON__LOG__LEVEL": "warn",
}


def closes_idle(interval: int) -> dict[str, Any]:
    """After the 5 s of Apache httpd; sooner if a run is shortened by a small interval."""
    return {"kind": "closes-idle", "after_ms": min(5000, interval * 250)}


def peer_ports(conductor: Conductor) -> tuple[int, int]:
    """The port that delays, and the one behind it."""
    return conductor.api.port + 4, conductor.api.port + 2


class Realistic(Cluster):
    """Unlike `baton dev`, it has no Nova, and its machines do not boot."""

    # Rows of history and small edits for each node. Without rows, the records are empty.
    history = 0
    edits = 0
    disks = 1
    # If not, the BMCs keep idle connections, and have no event streams.
    has_usual_bmcs = True
    # Whether the start waits for the first reads and the event streams.
    awaits_reads = True
    # MiB of the first conductor before it has nodes.
    empty_memory: float
    # The configuration of each conductor, and further options of the simulators.
    template = CONFIG
    simulator_options: Sequence[str] = ()

    def __enter__(self) -> "Realistic":
        begin = time.monotonic()
        self.helpers = contextlib.ExitStack()
        self.figures: list[Figure] = []
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        self.start_seconds = time.monotonic() - begin
        return self

    def __exit__(self, *_: object) -> None:
        self.stop_processes()
        self.helpers.close()
        if not self.keep:
            shutil.rmtree(self.data)

    def start(self) -> None:
        first, loaded = self.conductors[0], pathlib.Path(self.data, "loaded")
        for conductor in self.conductors:
            self.configure(conductor)
        self.start_simulators()
        tool = pathlib.Path(self.simulator).absolute().with_name("baton-load")
        pairs = ["{}:{}".format(*peer_ports(one)) for one in self.conductors]
        self.helpers.enter_context(running([str(tool), "delay", str(ROUND_TRIP_US // 2), *pairs]))
        if not loaded.exists():
            self.figures = list(self.load(first))
            loaded.touch()
        for farm in self.farms:
            farm.inject(SLOW)
        self.reset_counters()
        self.awaits_reads &= self.interval < LONG_INTERVAL_S
        for conductor in self.conductors:
            if not conductor.config.with_name("data").exists():
                self.wait_for(first)
            conductor.restart(self.binary)
        for conductor in self.conductors:
            self.wait_for(conductor)
        if self.awaits_reads:
            every = 1 + self.nodes / 10_000
            until("the first reads", lambda: all(at for at, _ in self.contacts()[0].values()), START_LIMIT_S, every)
        self.settle(START_LIMIT_S)

    def configure(self, conductor: Conductor) -> None:
        conductor.config = pathlib.Path(self.data, conductor.host, "baton.toml")
        conductor.config.parent.mkdir(parents=True, exist_ok=True)
        advertise, listen = peer_ports(conductor)
        text = self.template.format(
            host=conductor.host,
            interval=self.interval,
            api=conductor.api.port,
            admin=conductor.admin.port,
            data=conductor.config.with_name("data"),
            files=conductor.api.port + 3,
            listen=listen,
            advertise=advertise,
            join=[f"127.0.0.1:{peer_ports(one)[0]}" for one in self.conductors if one is not conductor],
        )
        conductor.config.write_text(text)

    def start_simulators(self) -> None:
        options = ["--power=on", f"--personality={PERSONALITY if self.has_usual_bmcs else 'generic'}"]
        options += self.simulator_options
        first, ipmi = 0, self.nodes - self.redfish
        while first < self.nodes:
            # Each Redfish machine has two connections.
            count = min(self.nodes - first, ipmi + redfish_max() // 2)
            self.farms.append(Farm(self.simulator, len(self.farms), first, count, self.data, ipmi, options))
            self.farms[-1].inject(LARGE, *([closes_idle(self.interval)] if self.has_usual_bmcs else []))
            first, ipmi = first + count, 0
        self.control = self.farms[0].control
        if self.has_usual_bmcs and self.streams() < self.redfish:
            print(f"the limits of open files and of streams allow {self.streams():,} of {self.redfish:,} event streams")

    def streams(self) -> int:
        """How many event streams the conductors can have."""
        each = min(STREAMS_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 4)
        return min(self.redfish, each * len(self.conductors)) if self.has_usual_bmcs else 0

    def is_settled(self) -> bool:
        if not self.awaits_reads:
            return super().is_settled()
        found = self.conductors[0].admin.must("GET", "/admin/v1/staleness?worst=0")
        # Near the limit, one conductor reaches it before the others. Older releases have no streams.
        has_streams = "events" not in found or found["events"]["stream"] >= 0.97 * self.streams()
        pools = self.conductors[0].admin.must("GET", "/admin/v1/bmcs")["pools"]
        waiting = sum(sum((pool.get("waiting") or {}).values()) for pool in pools)
        return has_streams and waiting <= self.nodes / 100 and super().is_settled()

    def wait_for(self, conductor: Conductor) -> None:
        def is_alive() -> bool:
            conductor.check()
            return conductor.host in self.alive(conductor)

        # Beside power sync on two cores, a join copies about 90 records a second.
        until(f"the start of {conductor.host}", is_alive, START_LIMIT_S + self.nodes / 50)

    def nodes_to_load(self, complete: set[str]) -> Iterator[loader.Requests]:
        for number, bmc in enumerate(bmc for farm in self.farms for bmc in farm.bmcs()):
            if number and number % PROGRESS_NODES == 0:
                print(f"loading node {number:,}", flush=True)
            if loader.name(number) not in complete:
                yield loader.full(number, bmc, self.history, self.disks) if self.history else loader.empty(number, bmc)

    def load(self, conductor: Conductor) -> Iterator[Figure]:
        """Continues an interrupted load, if the data is kept."""
        if not self.is_reused:
            init = [self.binary, "cluster", "init", f"--config={conductor.config}"]
            subprocess.run(init, check=True, stdout=subprocess.DEVNULL)
        conductor.restart(self.binary, LOADING)
        self.wait_for(conductor)
        self.empty_memory, begin = memory_of(conductor.pid), time.monotonic()
        until("the end of all operations", lambda: not any(one["reservation"] for one in self.listed("reservation")))
        state, present = "active" if self.history else "manageable", list(self.listed("provision_state"))
        complete = {node["name"] for node in present if node["provision_state"] == state}
        loader.send(conductor.api.port, (loader.delete(one["uuid"]) for one in present if one["name"] not in complete))
        loader.send(conductor.api.port, self.nodes_to_load(complete))
        until(f"all are {state}", lambda: all(n["provision_state"] == state for n in self.listed("provision_state")))
        if not self.is_reused:
            yield Figure("load", self.nodes / (time.monotonic() - begin), "nodes/s")
            yield Figure("load: CPU for each node", cpu_of(conductor.pid) * 1000 / self.nodes, "ms")
        yield Figure("loaded: disk for each node", conductor.disk() * 1024 / self.nodes, "KiB")
        if self.history:
            self.check_record(conductor.api)
            begin = time.monotonic()
            edits = (loader.edit(number, turn) for turn in range(self.edits) for number in range(self.nodes))
            loader.send(conductor.api.port, edits)
            yield Figure("edits", self.edits * self.nodes / (time.monotonic() - begin), "requests/s")
        memory = memory_of(conductor.pid)
        yield Figure("edited: memory of the only conductor", memory, "MiB")
        yield Figure("edited: its peak", memory_of(conductor.pid, "VmHWM"), "MiB")
        if not self.is_reused:
            yield Figure("edited: memory for each node", (memory - self.empty_memory) * 1024 / self.nodes, "KiB")
        yield Figure("edited: disk for each node", conductor.disk() * 1024 / self.nodes, "KiB")
        conductor.kill(signal.SIGTERM)

    def check_record(self, api: Endpoint) -> None:
        path = f"/v1/nodes/{loader.name(self.nodes - 1)}"
        if self.redfish:
            until("the background read of the BIOS settings", lambda: api.must("GET", f"{path}/bios")["bios"])
        for part, count in ("ports", 4), ("history", self.history), ("bios", 400 if self.redfish else 0):
            if (found := len(api.must("GET", f"{path}/{part}")[part])) < count:
                raise RuntimeError(f"{path}/{part} has {found} entries instead of {count}")
        if len(str(api.must("GET", f"{path}/inventory"))) < 60_000:
            raise RuntimeError(f"{path}/inventory is not complete")

    def enrollment(self) -> Figure:
        return Figure("start and enrollment", self.start_seconds, "s")

    def simulators(self) -> Iterator[tuple[Endpoint, int, int, int]]:
        return ((farm.control, farm.first, farm.count, farm.process.pid) for farm in self.farms)


def add_fleet_options(parser: argparse.ArgumentParser) -> None:
    empty = "the fleet of `baton dev`: nearly empty records, and no delays"
    parser.add_argument("--empty", action="store_true", help=empty)
    redfish = "machines with Redfish instead of IPMI; default: four fifths, and none with --empty"
    parser.add_argument("--redfish", type=int, help=redfish)
    rows = "rows of history of each node, 2 to 64; they take most of the time to load a fleet"
    parser.add_argument("--history", type=int, choices=range(2, 65), default=64, metavar="N", help=rows)
    parser.add_argument("--edits", type=int, default=0, metavar="N", help="small edits of each node after the load")
    keep = "keep the data of the first program here, and use it again instead of enrolling"
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIR", help=keep)


def fleet(program: str, options: argparse.Namespace, nodes: int, **more: Any) -> Cluster:
    """The cluster that the options of `add_fleet_options` and `--interval` ask for."""
    if options.keep and program == options.programs[0]:
        more["keep"] = str(options.keep.resolve() / str(nodes))
    if options.empty:
        return Cluster(program, nodes, options.redfish or 0, options.interval, **more)
    redfish = nodes * 4 // 5 if options.redfish is None else min(nodes, options.redfish)
    cluster = Realistic(program, nodes, redfish, options.interval, **more)
    cluster.history, cluster.edits = options.history, options.edits
    return cluster
