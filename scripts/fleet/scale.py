"""How costs grow with the fleet: the same figures for clusters of several sizes, with IPMI machines.

Figures for each node or read should stay the same. The suite fails if a step fails, or if a conductor loses its session
during a backup, a snapshot or a join. The other steps still run.
"""

import argparse
import functools
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

from figures import Figure, table
from power import costs, idle
from suite import Wrong, arguments, collect, labelled

from api import Target, first_pages, latency, load
from cluster import Cluster, Conductor, percentile, until

# Few, because a request may take seconds in a large fleet.
SAMPLES = 9
# What the dashboard requests when it opens, and its map of the fleet. The last one is missing in older releases.
DASHBOARD = ["members", "attention", "summary", "staleness?worst=1", "fleet", "corrections"]
# The default of `[cluster] snapshot_logs`. Only writes cause a snapshot.
SNAPSHOT_LOGS = 2000
# Pages of contacts that are polled during a takeover; reading all of them would slow it.
POLLED_PAGES = 3
# Power sync alone never has this many reads waiting in a conductor.
WAITING_MAX = 1000

Step = Callable[[], Iterable[Figure]]


class Scale:
    """The steps for one cluster."""

    def __init__(self, cluster: Cluster, options: argparse.Namespace, empty: tuple[float, float]) -> None:
        self.cluster = cluster
        self.empty = empty
        self.interval: int = options.interval
        self.target = Target.of(cluster, options)
        # A millisecond for each node is far more than any step should need.
        self.limit = 180 + cluster.nodes / 1000

    def steps(self) -> dict[str, Step]:
        return {
            "start": self.start,
            "power sync": lambda: costs(self.cluster, self.empty, min(self.interval, 60)),
            "lists": lambda: first_pages(self.target, SAMPLES),
            "dashboard": self.dashboard,
            "backup": lambda: self.keeping_sessions("backup", self.backup),
            "snapshot": lambda: self.keeping_sessions("snapshot", self.snapshot),
            "restart": lambda: self.rejoin("restart of a follower", self.cluster.roles()[1][0], is_empty=False),
            "join": self.join,
            "takeover": self.takeover,
        }

    def start(self) -> Iterator[Figure]:
        cluster = self.cluster
        yield Figure(
            "start with kept data" if cluster.is_reused else "start and enrollment", cluster.start_seconds, "s"
        )
        if not cluster.is_reused:
            yield cluster.enrollment()
        files = cluster.conductors[0].config.with_name("data").rglob("*")
        yield Figure("disk for each node", sum(file.stat().st_blocks for file in files) / 2 / cluster.nodes, "KiB")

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
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=self.limit)
            yield Figure("backup", time.monotonic() - begin, "s")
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

    def wait_until_serving(self, conductor: Conductor, by: Conductor) -> None:
        def is_serving() -> bool:
            return conductor.host in self.cluster.alive(by) and bool(conductor.api.must("GET", "/v1/nodes/sim-00000"))

        until(f"the return of {conductor.host}", is_serving, self.limit)

    def rejoin(self, name: str, follower: Conductor, is_empty: bool) -> Iterator[Figure]:
        by, _ = self.cluster.roles()
        follower.kill()
        until(f"the end of {follower.host}'s session", lambda: follower.host not in self.cluster.alive(by), self.limit)
        if is_empty:
            shutil.rmtree(follower.config.with_name("data"))
        begin = time.monotonic()
        follower.restart(self.cluster.binary)
        self.wait_until_serving(follower, by)
        yield Figure(name, time.monotonic() - begin, "s")
        self.settle()

    def join(self) -> Iterator[Figure]:
        follower = self.cluster.roles()[1][0]
        step = functools.partial(self.rejoin, "join of an empty conductor", follower, is_empty=True)
        return self.keeping_sessions("join", step, but=follower)

    def settle(self) -> None:
        """Waits until all conductors vote, and the reads that the takeover caused have ended."""
        admin = self.cluster.conductors[0].admin

        def is_settled() -> bool:
            roles = [one["role"] for one in admin.must("GET", "/admin/v1/members")["members"]]
            if len(roles) != len(self.cluster.conductors) or "learner" in roles:
                return False
            synced = admin.must("GET", "/admin/v1/staleness?worst=0")["synced"]
            waiting = [pool.get("waiting") for pool in admin.must("GET", "/admin/v1/bmcs")["pools"]]
            return synced == self.cluster.nodes and all(one and one["sync"] < WAITING_MAX for one in waiting)

        until("the end of the takeover", is_settled, self.limit, every=1)

    def takeover(self) -> Iterator[Figure]:
        cluster = self.cluster
        leader, (survivor, *_) = cluster.roles()
        fleet = survivor.admin.must("GET", "/admin/v1/fleet")
        place = fleet["conductors"].index(leader.host)
        orphans = {name for name, at in zip(fleet["name"], fleet["conductor"], strict=True) if at == place}
        offset = cluster.farm_clock()
        # Before the kill, because it takes long enough in a large fleet to erase reads of the next conductors.
        cluster.control.must("DELETE", "/v1/counters")
        killed = time.monotonic()
        leader.kill()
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


def measure(program: str, options: argparse.Namespace, nodes: int, is_first: bool) -> tuple[list[Figure], bool]:
    """The figures, and whether all steps passed."""
    keep = str(options.keep.resolve() / str(nodes)) if options.keep and is_first else None
    try:
        empty = idle(program)
        with Cluster(program, nodes, 0, options.interval, keep=keep) as cluster:
            steps = Scale(cluster, options, empty).steps().items()
            results = [collect(name, step, is_first) for name, step in steps if name not in options.skip]
    except RuntimeError as error:
        print(error, flush=True)
        return [], not is_first
    return [figure for figures, _ in results for figure in figures], all(passed for _, passed in results)


def main() -> int:
    parser = arguments(__doc__, can_repeat=False)
    parser.add_argument("--nodes", type=int, nargs="+", default=[10_000, 100_000])
    parser.add_argument("--interval", type=int, default=60, help="seconds between reads of a machine")
    keep = "keep the data of the first program here, and use it again instead of enrolling"
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIR", help=keep)
    parser.add_argument("--skip", nargs="+", default=[], metavar="STEP", help="such as join or restart")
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
