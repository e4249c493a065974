"""How costs grow with the fleet: the same figures for clusters of several sizes.

Figures for each node or read should stay the same. The suite fails if a step fails, or if a conductor loses its session
during a backup, a snapshot, a compaction or a join. The other steps still run.
"""

import argparse
import concurrent.futures
import contextlib
import functools
import hashlib
import itertools
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

from api import Target, first_pages, latency, load
from endpoint import Endpoint
from figures import Figure, table
from loader import NODES_OF_PROJECT
from power import BMC_COUNTERS, bmc_load, costs, idle, wait_until_steady
from realistic import Realistic, add_fleet_options, fleet
from suite import Wrong, arguments, collect, labelled
from takeover import settled
from tokens import keystone

from cluster import PAGE, Cluster, Conductor, cpu_of, memory_of, percentile, proc_field, reset_peak, until

# Few, because a request may take seconds in a large fleet.
SAMPLES = 9
# What the dashboard requests when it opens, and its map of the fleet. The last one is missing in older releases.
DASHBOARD = ["members", "attention", "summary", "staleness?worst=1", "fleet", "corrections"]
# The default of `[cluster] snapshot_logs`. Only writes cause a snapshot.
SNAPSHOT_LOGS = 2000
# Pages of contacts that are polled during a takeover; reading all of them would slow it.
POLLED_PAGES = 3
# What Nova's driver lists in each periodic update of its resources.
NOVA_FIELDS = (
    "uuid,power_state,target_power_state,provision_state,target_provision_state,last_error,maintenance,"
    "properties,instance_uuid,traits,resource_class"
)
# Machines that are switched off and on, for an average. sled rewrites its pages in bursts, so a few would not do.
SWITCHED = 500
# A request waits 100 ms for a slow BMC. Many more clients would share log entries, and so lower the figure.
SWITCHING_CLIENTS = 8
# So few that the first simulator has all of them.
SAMPLED_BMCS = 100
# The last machine that is read after a takeover still has to open its event stream: five requests.
STREAM_S = 3
DISK_POLL_S = 0.1
# A reboot of 15 minutes, at 20 writes a second.
MISSED_WRITES = 18_000
# Twice what the takeover of a third of the fleet takes on two cores.
TAKEOVER_S_PER_NODE = 0.002

Step = Callable[[], Iterable[Figure]]


def copy_and_hash(file: pathlib.Path) -> float:
    """The seconds for the least that a backup or a join has to do."""
    begin, digest = time.monotonic(), hashlib.sha256()
    with file.open("rb") as source, file.with_name("copy").open("wb") as copy:
        while part := source.read(1 << 20):
            digest.update(part)
            copy.write(part)
        copy.flush()
        os.fsync(copy)
    return time.monotonic() - begin


class Scale:
    """The steps for one cluster."""

    def __init__(self, cluster: Cluster, options: argparse.Namespace, empty: tuple[float, float]) -> None:
        self.cluster = cluster
        self.empty = empty
        self.interval: int = options.interval
        self.target = Target.of(cluster, options)
        self.killed: Conductor | None = None
        # 20 ms for each node are far more than any step should need.
        self.limit = 180 + cluster.nodes / 50

    def steps(self) -> dict[str, Step]:
        steps: dict[str, Step] = {
            "start": self.start,
            "sync": self.sync,
            "lists": self.lists,
            "dashboard": self.dashboard,
            "power": self.power,
            "backup": lambda: self.keeping_sessions("backup", self.backup),
            "snapshot": lambda: self.keeping_sessions("snapshot", self.snapshot),
            "compaction": self.compaction,
            "restart": self.restart,
        }
        if len(self.cluster.conductors) > 1:
            steps |= {"absence": self.absence, "join": self.join, "takeover": self.takeover}
        return steps | ({"project": self.project} if isinstance(self.cluster, Realistic) else {})

    def follower(self) -> Conductor:
        """Or else the only conductor."""
        leader, followers = self.cluster.roles()
        return followers[0] if followers else leader

    def start(self) -> Iterator[Figure]:
        cluster = self.cluster
        yield Figure("start with kept data", cluster.start_seconds, "s") if cluster.is_reused else cluster.enrollment()
        if isinstance(cluster, Realistic):
            yield from cluster.figures
        yield Figure("disk for each node", cluster.conductors[0].disk() * 1024 / cluster.nodes, "KiB")

    def sync(self) -> Iterator[Figure]:
        cluster = self.cluster
        wait_until_steady(cluster, self.interval)
        cluster.reset_counters()
        seconds = min(self.interval, 60)
        yield from costs(cluster, self.empty, seconds)
        if cluster.redfish:
            yield from bmc_load(cluster, "at a Redfish BMC in an interval", cluster.redfish * seconds / self.interval)
        yield Figure("memory of the largest conductor", cluster.memory(), "MiB")

    def lists(self) -> Iterator[Figure]:
        yield from first_pages(self.target, SAMPLES)
        # The pages are timed apart, because Python takes longer to parse one than baton to send it.
        markers = [f"&marker={node['uuid']}" for node in self.cluster.listed("owner")][PAGE - 1 :: PAGE]
        pages = [f"/v1/nodes?fields={NOVA_FIELDS}&limit={PAGE}{marker}" for marker in ["", *markers]]
        total = sum(latency(self.target, "", page, SAMPLES).value for page in pages)
        yield Figure("Nova's list of all nodes, for 1,000", total * 1000 / self.cluster.nodes, "ms")

    def project(self) -> Iterator[Figure]:
        """The last step, because the conductor then needs a token. It may be the one that `takeover` has killed."""
        conductor = self.killed or self.follower()
        target = replace(self.target, ports=[conductor.api.port])
        api = Endpoint(conductor.api.port, token="project-0")
        conductor.kill()
        with keystone() as settings:
            conductor.restart(self.cluster.binary, settings)
            count = len(until("the list of a project", lambda: api.must("GET", "/v1/nodes")["nodes"], self.limit))
            if count != min(NODES_OF_PROJECT, self.cluster.nodes):
                raise Wrong(f"a project sees {count} nodes")
            self.cluster.settle(self.limit)
            yield latency(target, f"a project's list of its {NODES_OF_PROJECT} nodes", "/v1/nodes")

    def power(self) -> Iterator[Figure]:
        """A follower's writes for changes that it neither receives nor carries out, without those of an idle time."""
        measured, by = self.follower(), self.cluster.roles()[0]
        own = (node for node in self.cluster.listed("conductor,power_state") if node["conductor"] == by.host)
        states = {node["name"]: node["power_state"] for node in itertools.islice(own, SWITCHED)}

        def written() -> int:
            # Not `write_bytes`, which counts a whole folio of the page cache, up to 2 MiB, for a small write.
            return proc_field(measured.pid, "io", "wchar")

        def switch(name: str) -> None:
            states[name] = "power off" if states[name] == "power on" else "power on"
            by.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": states[name]})

        before, begin = written(), time.monotonic()
        for _ in range(2):
            with concurrent.futures.ThreadPoolExecutor(SWITCHING_CLIENTS) as clients:
                list(clients.map(switch, list(states)))
            for name, state in states.items():
                until(f"{state} of {name}", functools.partial(settled, by, name, state), every=0.5)
        after = written()
        time.sleep(time.monotonic() - begin)
        yield Figure("power change: written", (after - before - (written() - after)) / 2 / len(states), "bytes")

    def dashboard(self) -> Iterator[Figure]:
        admin = replace(self.target, ports=[self.cluster.conductors[0].admin.port])
        for path in ["/metrics", *(f"/admin/v1/{name}" for name in DASHBOARD)]:
            yield latency(admin, path, path, SAMPLES)

    def sessions(self, by: Conductor) -> dict[str, Any]:
        leases = by.admin.must("GET", "/admin/v1/leases")["leases"]
        return {one["host"]: (one["incarnation"], one["status"], one["status_since"]) for one in leases}

    def keeping_sessions(self, name: str, step: Step, but: Conductor | None = None) -> Iterator[Figure]:
        others = [one for one in self.cluster.conductors if one is not but]
        before = self.sessions(others[0])
        yield from step()
        # The leader needs a moment to end a session that has just expired.
        time.sleep(1)
        after = self.sessions(others[0])
        lost = [one.host for one in others if before[one.host] != after[one.host]]
        yield Figure(f"{name}: conductors that lost their session", len(lost), "")
        if lost:
            raise Wrong(f"{', '.join(lost)} lost the session during the {name}")

    def backup(self) -> Iterator[Figure]:
        leader, _ = self.cluster.roles()
        with tempfile.TemporaryDirectory(dir=self.cluster.data) as directory:
            file, begin = pathlib.Path(directory, "backup"), time.monotonic()
            command = [self.cluster.binary, "cluster", "backup", str(file), f"--config={leader.config}"]
            resident, peak = reset_peak(leader.pid), 0.0
            with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
                while process.poll() is None and time.monotonic() < begin + self.limit:
                    # A process that has just ended has no size.
                    with contextlib.suppress(IndexError):
                        peak = memory_of(process.pid, "VmHWM")
                    time.sleep(0.01)
                process.kill()
            if process.returncode:
                raise subprocess.CalledProcessError(process.returncode, command)
            yield Figure("backup", time.monotonic() - begin, "s")
            yield Figure("backup: further memory of the leader", memory_of(leader.pid, "VmHWM") - resident, "MiB")
            yield Figure("backup: peak memory of the command", peak, "MiB")
            yield Figure("backup: copying and hashing its bytes", copy_and_hash(file), "s")
            size = file.stat().st_size
        yield Figure("backup: size for each node", size / 1024 / self.cluster.nodes, "KiB")

    def snapshot(self) -> Iterator[Figure]:
        def snapshots() -> list[int]:
            return [one.admin.must("GET", "/admin/v1/cluster")["snapshot"] or 0 for one in self.cluster.conductors]

        before, longest = snapshots(), []

        def write() -> bool:
            # On one connection, so that each write is a log entry.
            longest.append(load(self.target, "patch", SNAPSHOT_LOGS // 4, connections=1)["max_ms"])
            return all(now > then for now, then in zip(snapshots(), before, strict=True))

        until("a snapshot on each conductor", write, self.limit)
        yield Figure("snapshot: longest write", max(longest), "ms")

    def compaction(self) -> Iterator[Figure]:
        # A process that has compacted its store follows no request until the store has doubled.
        for conductor in self.cluster.conductors:
            conductor.kill(signal.SIGTERM)
            conductor.restart(self.cluster.binary)
            until("the restart", functools.partial(conductor.api.must, "GET", "/v1/nodes/sim-00000"), self.limit)
        self.cluster.settle(self.limit)
        yield from self.keeping_sessions("compaction", self.compact_all)

    def compact_all(self) -> Iterator[Figure]:
        """All conductors at once, because they have the same writes, and so reach the limit together."""
        requests = [one.config.with_name("data") / "store.compact" for one in self.cluster.conductors]
        for request in requests:
            request.touch()
        begin, longest = time.monotonic(), []

        def write() -> bool:
            # One more round after the end, in which the old store is deleted.
            is_last = not any(request.exists() for request in requests)
            longest.append(load(self.target, "patch", SNAPSHOT_LOGS // 4, connections=1)["max_ms"])
            return is_last

        until("a compaction on each conductor", write, self.limit)
        yield Figure("compaction", time.monotonic() - begin, "s")
        yield Figure("compaction: longest write", max(longest), "ms")

    def rejoin(self, name: str, follower: Conductor, is_empty: bool, missed: int = 0) -> Iterator[Figure]:
        cluster, (by, _) = self.cluster, self.cluster.roles()
        resident = reset_peak(by.pid)
        follower.kill()
        if by is not follower:
            until(f"the end of {follower.host}'s session", lambda: follower.host not in cluster.alive(by), self.limit)
        if missed:
            # On one connection, so that each write is a log entry.
            load(replace(self.target, ports=[by.api.port]), "patch", missed, connections=1)
        if is_empty:
            shutil.rmtree(follower.config.with_name("data"))
            # A new host does not arrive during a takeover, which would take a quarter of the CPU.
            time.sleep(TAKEOVER_S_PER_NODE * cluster.nodes)
        sizes, begin = [follower.disk()], time.monotonic()
        follower.restart(cluster.binary)

        def is_serving() -> bool:
            follower.check()
            return follower.host in cluster.alive(by) and bool(follower.api.must("GET", "/v1/nodes/sim-00000"))

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            serving = thread.submit(until, f"the return of {follower.host}", is_serving, self.limit)
            while not concurrent.futures.wait([serving], DISK_POLL_S).done:
                sizes.append(follower.disk())
            serving.result()
        yield Figure(name, time.monotonic() - begin, "s")
        yield Figure(f"{name}: its CPU", cpu_of(follower.pid), "s")
        yield Figure(f"{name}: its peak memory", memory_of(follower.pid, "VmHWM"), "MiB")
        yield Figure(f"{name}: free disk that it needs", max(sizes) - sizes[0], "MiB")
        if is_empty:
            yield Figure(f"{name}: further memory of the leader", memory_of(by.pid, "VmHWM") - resident, "MiB")
        cluster.settle(self.limit)

    def restart(self) -> Iterator[Figure]:
        name = "restart of a follower" if len(self.cluster.conductors) > 1 else "restart"
        return self.rejoin(name, self.follower(), is_empty=False)

    def absence(self) -> Iterator[Figure]:
        name = f"return after {MISSED_WRITES:,} writes"
        return self.rejoin(name, self.follower(), is_empty=False, missed=MISSED_WRITES)

    def join(self) -> Iterator[Figure]:
        follower = self.follower()
        step = functools.partial(self.rejoin, "join of an empty conductor", follower, is_empty=True)
        return self.keeping_sessions("join", step, but=follower)

    def takeover(self) -> Iterator[Figure]:
        cluster = self.cluster
        leader, (survivor, *_) = cluster.roles()
        fleet = survivor.admin.must("GET", "/admin/v1/fleet")
        place = fleet["conductors"].index(leader.host)
        orphans = {name for name, at in zip(fleet["name"], fleet["conductor"], strict=True) if at == place}
        offset = cluster.farm_clock()
        # Before the kill, because it takes long enough in a large fleet to erase reads of the next conductors.
        cluster.reset_counters()
        killed = time.monotonic()
        leader.kill()
        self.killed = leader
        patch = [{"op": "add", "path": "/extra/bench", "value": killed}]
        until("a write", lambda: survivor.api.must("PATCH", "/v1/nodes/sim-00000", patch), self.limit, every=0.01)
        yield Figure("kill of the leader: first write", time.monotonic() - killed, "s")

        def read(pages: int | None) -> list[float]:
            contacts, _ = cluster.contacts(pages)
            times = [first for name, (first, _) in contacts.items() if name in orphans]
            return [] if None in times else [(at - offset) / 1000 - killed for at in times if at]

        until("reads of some of its machines", lambda: read(POLLED_PAGES), self.limit, every=1)
        # The few machines that the leader itself read after the reset tell nothing.
        delays = [delay for delay in until("reads of its machines", lambda: read(None), self.limit, 1) if delay > 0]
        yield Figure("kill of the leader: its machines read, p50", percentile(delays, 50), "s")
        yield Figure("kill of the leader: its machines read, all", max(delays), "s")
        if redfish := [n for n in range(cluster.nodes - cluster.redfish, cluster.nodes) if f"sim-{n:05}" in orphans]:
            time.sleep(STREAM_S)
            paths = [f"/v1/machines/{number}" for number in redfish[:SAMPLED_BMCS]]
            counters = [cluster.control.must("GET", path)["counters"] for path in paths]
            for key, what in (BMC_COUNTERS | {"logins": "logins"}).items():
                average = sum(one[key] for one in counters) / len(counters)
                yield Figure(f"kill of the leader: at one of its Redfish BMCs, {what}", average, "")


def measure(program: str, options: argparse.Namespace, nodes: int, is_first: bool) -> tuple[list[Figure], bool]:
    """The figures, and whether all steps passed."""
    try:
        empty = (0.0, 0.0) if "sync" in options.skip else idle(program, options.conductors)
        with fleet(program, options, nodes, conductors=options.conductors) as cluster:
            steps = Scale(cluster, options, empty).steps().items()
            results = [collect(name, step, is_first) for name, step in steps if name not in options.skip]
    except (RuntimeError, subprocess.SubprocessError) as error:
        print(error, flush=True)
        return [], not is_first
    return [figure for figures, _ in results for figure in figures], all(passed for _, passed in results)


def main() -> int:
    parser = arguments(__doc__, can_repeat=False)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1000, 10_000])
    add_fleet_options(parser)
    parser.set_defaults(edits=40)
    parser.add_argument("--conductors", type=int, choices=[1, 3], default=3, help="1 needs a third of the disk")
    parser.add_argument("--interval", type=int, default=60, help="seconds between reads of a machine")
    steps = ["sync", "lists", "dashboard", "power", "backup", "snapshot", "compaction"]
    steps += ["restart", "absence", "join", "takeover", "project"]
    parser.add_argument("--skip", nargs="+", default=[], choices=steps, metavar="STEP", help=", ".join(steps))
    options = parser.parse_args()
    programs, status = labelled(options.programs), 0
    found: dict[tuple[str, int], list[Figure]] = {}
    for nodes in options.nodes:
        for number, (label, program) in enumerate(programs.items()):
            print(f"== {label} with {nodes:,} nodes", flush=True)
            found[label, nodes], passed = measure(program, options, nodes, number == 0)
            status |= not passed
    first, *later = programs
    print(f"\n{first}")
    table({f"{nodes:,} nodes": found[first, nodes] for nodes in options.nodes})
    for nodes in options.nodes if later else []:
        print(f"\n{nodes:,} nodes")
        table({label: found[label, nodes] for label in programs})
    return status


if __name__ == "__main__":
    sys.exit(main())
