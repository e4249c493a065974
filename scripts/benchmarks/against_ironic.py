"""Measures Ironic 39, a tuned Ironic and baton on this machine, each with the realistic fleet and three conductors.

docs/develop/bench.md has the method. A run takes about 20 minutes, mostly to wait for Ironic's power sync.
"""

import argparse
import concurrent.futures
import contextlib
import itertools
import os
import shutil
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

import loader
from api import Target, load, load_tool
from endpoint import Endpoint
from figures import Figure, table
from ironic_site import CONNECTIONS, LIMIT_S, require_installation, running_ironic
from realistic import Realistic

from cluster import PAGE, percentile, proc_field, until

# Each count takes some seconds. Ironic's would take baton less than the 10 ms in which CPU time is counted.
IRONIC_COUNTS = {"show": 600, "list": 32, "detail": 16, "patch": 200}
BATON_COUNTS = {"show": 30_000, "list": 2000, "detail": 600, "patch": 5000}
NAMES = {"list": "list page", "detail": "detail page"}
# The default of `sync_power_state_interval`, in Ironic and in baton.
INTERVAL_S = 120
# What `admin/power-sync` in Ironic's manual suggests for many nodes.
TUNED_INTERVAL_S, TUNED_WORKERS = 300, 2
# A read that was sent before the kill arrives within this time. Nobody takes over that early.
IN_FLIGHT_S = 0.3
# Power sync reads only every fifth node. Ironic 39 needs seconds of CPU for each Redfish machine in each power sync.
SYNCED_EVERY = 5


@dataclass
class Site:
    """Ironic or baton. `victim` returns the host name of a conductor, and the function that kills it."""

    target: Target
    counts: dict[str, int]
    control: Endpoint
    interval: int
    processes: Callable[[], Iterable[int]]
    victim: Callable[[], tuple[str, Callable[[], None]]]

    def requests(self, shorten: int) -> Iterator[Figure]:
        # Ironic's workers import modules and open connections at their first requests.
        for kind in ("show", "patch"):
            load(self.target, kind, 4 * CONNECTIONS, CONNECTIONS)
        for kind, full in self.counts.items():
            name, count = NAMES.get(kind, kind), max(CONNECTIONS, full // shorten)
            found = load(self.target, kind, count, CONNECTIONS)
            yield Figure(name, count / found["seconds"], "requests/s")
            yield Figure(f"{name}, p50", found["p50_ms"], "ms")
            yield Figure(f"{name}, CPU for 1,000", found["cpu"], "s")

    def wait_for_reads(self, machines: set[str]) -> list[float]:
        """The simulator's time of the first read of each machine since the counters were reset."""

        def reads() -> list[float]:
            contacts = self.control.must("GET", f"/v1/contacts?limit={PAGE}")["contacts"]
            found = [first for number, first, _ in contacts if loader.name(number) in machines]
            return [] if None in found else found

        return until("a read of each machine", reads, LIMIT_S, every=0.5)

    def synced(self) -> range:
        return range(0, self.target.nodes, SYNCED_EVERY)

    def api(self) -> Endpoint:
        return Endpoint(self.target.ports[0], timeout=LIMIT_S)

    def begin_sync(self) -> None:
        self.control.must("DELETE", "/v1/counters")
        for number in self.synced():
            self.api().must("DELETE", f"/v1/nodes/{loader.name(number)}/maintenance")

    def pull_plug(self, number: int) -> float:
        """Seconds until power sync starts a machine again that goes off just after it was read."""
        self.wait_for_reads({loader.name(number)})
        # Ironic reads the system several times, but only the first read counts.
        time.sleep(2)
        path, begin = f"/v1/machines/{number}", time.monotonic()
        self.control.must("PUT", f"{path}/power", {"state": "off"})
        until("the start", lambda: self.control.must("GET", path)["power"] == "on", LIMIT_S, every=0.5)
        return time.monotonic() - begin

    def memory(self) -> float:
        """MiB of all processes, with shared pages counted once."""
        total = 0
        for pid in self.processes():
            with contextlib.suppress(OSError, IndexError):
                total += proc_field(pid, "smaps_rollup", "Pss")
        return total / 1024

    def power_sync(self) -> Iterator[Figure]:
        self.begin_sync()
        with concurrent.futures.ThreadPoolExecutor() as threads:
            corrections = threads.map(self.pull_plug, (0, self.synced()[-1]))
            # The first read of a machine costs more.
            self.wait_for_reads(set(map(loader.name, self.synced())))
            time.sleep(self.interval / 4)
            before = self.target.cpu()
            time.sleep(self.interval)
            yield Figure("power sync: CPU", (self.target.cpu() - before) / self.interval, "cores")
            yield Figure("power sync: memory of all processes", self.memory(), "MiB")
            for protocol, seconds in zip(("IPMI", "Redfish"), corrections, strict=True):
                yield Figure(f"unexpected power-off corrected, {protocol}", seconds, "s")

    def takeover(self) -> Iterator[Figure]:
        victim, kill = self.victim()
        # Ironic responds to `fields=conductor` with 500.
        nodes = self.api().must("GET", f"/v1/nodes?detail=true&maintenance=false&limit={PAGE}")["nodes"]
        orphans = {node["name"] for node in nodes if node["conductor"] == victim}
        if not orphans:
            raise RuntimeError(f"by chance, {victim} has no synced node; repeat the run")
        killed_ms = self.control.must("GET", "/v1/contacts?limit=1")["now_ms"]
        kill()
        time.sleep(IN_FLIGHT_S)
        self.control.must("DELETE", "/v1/counters")
        seconds = [(at - killed_ms) / 1000 for at in self.wait_for_reads(orphans)]
        yield Figure("takeover, median", percentile(seconds, 50), "s")
        yield Figure("takeover, longest", max(seconds), "s")


@contextlib.contextmanager
def ironic(options: argparse.Namespace, is_tuned: bool) -> Iterator[Site]:
    interval = (TUNED_INTERVAL_S if is_tuned else INTERVAL_S) // options.shorten
    settings = {"heartbeat_interval": 10 // options.shorten, "heartbeat_timeout": 60 // options.shorten}
    settings["sync_power_state_interval"] = interval
    if is_tuned:
        settings["sync_power_state_workers"] = TUNED_WORKERS
    with running_ironic(options.programs[0], 1 + is_tuned, options.nodes, options.nodes * 4 // 5, settings) as it:
        # `admin/tuning` advises to keep config drives out of the database.
        it.load(has_config_drives=not is_tuned)
        target = Target(load_tool(options), [it.api.port], options.nodes, it.cpu)
        victim = it.hosts[0], lambda: it.kill(it.hosts[0])
        yield Site(target, IRONIC_COUNTS, it.farm.control, interval, it.statistics, lambda: victim)


@contextlib.contextmanager
def baton(options: argparse.Namespace) -> Iterator[Site]:
    cluster = Realistic(options.programs[0], options.nodes, options.nodes * 4 // 5, INTERVAL_S // options.shorten)
    cluster.history, cluster.awaits_reads = 64, False

    def leader() -> tuple[str, Callable[[], None]]:
        """The worst case, because an election comes first. Ironic's load can have moved the leadership and nodes."""
        until("all conductors", lambda: len(cluster.alive(cluster.conductors[0])) == len(cluster.conductors), LIMIT_S)
        found, _ = cluster.roles()
        return found.host, found.kill

    with cluster:
        target = Target.of(cluster, options)
        for number in range(options.nodes):
            cluster.conductors[0].api.must("PUT", f"/v1/nodes/{loader.name(number)}/maintenance", {})
        processes = [one.pid for one in cluster.conductors]
        yield Site(target, BATON_COUNTS, cluster.control, cluster.interval, processes.copy, leader)


def measure(options: argparse.Namespace) -> dict[str, list[Figure]]:
    """The sites run side by side, because they mostly wait for their timers. Only one gets requests at a time."""
    columns: dict[str, list[Figure]] = {"Ironic": [], "tuned": [], "baton": []}

    def record(label: str, figures: Iterable[Figure]) -> None:
        for figure in figures:
            print(f"{label}: {figure.name}: {figure}", flush=True)
            columns[label].append(figure)

    with contextlib.ExitStack() as stack, contextlib.ExitStack() as ironics:
        sites = {label: ironics.enter_context(ironic(options, label == "tuned")) for label in ("tuned", "Ironic")}
        parts = [itertools.chain(site.power_sync(), site.takeover()) for site in sites.values()]
        sites["baton"] = stack.enter_context(baton(options))
        for label, site in sites.items():
            record(label, site.requests(options.shorten))
        with concurrent.futures.ThreadPoolExecutor() as threads:
            list(threads.map(record, sites, [*parts, sites["baton"].power_sync()]))
        # A power sync of Ironic takes both cores for longer than this takeover lasts.
        ironics.close()
        record("baton", sites["baton"].takeover())
    return columns


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs=1, metavar="BATON", type=os.path.abspath)
    parser.add_argument("--nodes", type=int, default=100, help=f"100 to {PAGE}")
    parser.add_argument("--shorten", type=int, default=1, help="divides timers and counts, for a trial of this script")
    options = parser.parse_args()
    # With fewer, two connections may patch the same node, which Ironic refuses. More do not fit on one page.
    if not 100 <= options.nodes <= PAGE:
        parser.error(f"--nodes must be 100 to {PAGE}")
    # Beyond that, Ironic takes its busy conductors for dead.
    if not 1 <= options.shorten <= 10:
        parser.error("--shorten must be 1 to 10")
    if not shutil.which(load_tool(options)):
        parser.error(f"{load_tool(options)} is missing; run `cargo build --release --package baton-load`")
    require_installation()
    # Ironic's processes get no signal from the terminal, so this process must end them.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    table(measure(options))


if __name__ == "__main__":
    main()
