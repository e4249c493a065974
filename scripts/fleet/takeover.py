"""Kills conductors by turns, leader and followers, and measures when the new owners reach the orphaned machines.

Then one conductor is drained while a hundred of its machines are being switched.

For each orphaned machine: from `kill -9` until its BMC answered the first read or command of anybody else, by the
farm's clock. Meanwhile a writer sets a field of one node after another through the survivors; the longest pause between
two acknowledged writes bounds the time without a leader, and every acknowledged write is looked for at the end.
"""

import argparse
import http.client
import itertools
import random
import sys
import threading
import time
from collections.abc import Iterator

from figures import Figure
from realistic import add_fleet_options, fleet
from suite import Wrong, arguments, compare

from cluster import Cluster, Conductor, percentile, until

# The first look at the contacts: later than any takeover that meets its target.
QUIET_S = 2.5

# Machines that are being switched while their conductor is drained.
SWITCHED = 100


class Writer(threading.Thread):
    """Writes through whoever answers, and remembers what was acknowledged."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.acknowledged: dict[str, int] = {}
        self.times: list[float] = []
        self.errors = 0
        self.down: Conductor | None = None
        self.running = True

    def run(self) -> None:
        number = 0
        while self.running:
            number += 1
            name = f"sim-{number % min(1000, self.cluster.nodes):05}"
            up = [one for one in self.cluster.conductors if one is not self.down]
            through = random.choice(up)
            patch = [{"op": "add", "path": "/extra/bench", "value": number}]
            try:
                status, _ = through.api.request("PATCH", f"/v1/nodes/{name}", patch)
            except (OSError, http.client.HTTPException):
                status = 0
            if status == 200:
                self.acknowledged[name] = number
                self.times.append(time.monotonic())
            else:
                self.errors += 1
            time.sleep(0.005)

    def longest_pause(self, begin: float, end: float) -> float:
        times = [begin, *(at for at in self.times if begin <= at <= end), end]
        return max(b - a for a, b in itertools.pairwise(times))


def reached(cluster: Cluster, machines: set[str]) -> list[float]:
    """When each of these machines was first called, by the farm's clock; nothing before all were."""
    contacts, _ = cluster.contacts()
    first = [at for name in machines if (at := contacts[name][0]) is not None]
    return first if len(first) == len(machines) else []


def one_round(cluster: Cluster, writer: Writer, victim_leads: bool) -> tuple[list[float], float]:
    """Milliseconds until each orphan was reached, and the longest pause between two writes."""
    leader, followers = cluster.roles()
    victim = leader if victim_leads else random.choice(followers)
    survivors = [one for one in cluster.conductors if one is not victim]
    orphans = cluster.owned(survivors[0])[victim.host]
    offset = cluster.farm_clock()
    writer.down = victim
    killed = time.monotonic()
    victim.kill()
    cluster.reset_counters()
    killed_ms = killed * 1000 + offset
    # Reading 30,000 contacts takes half a second of the cores that are measured.
    time.sleep(QUIET_S)
    first = until("every orphan reached", lambda: reached(cluster, orphans), limit=120.0, every=0.5)
    pause = writer.longest_pause(killed, time.monotonic())
    latencies = [at - killed_ms for at in first]
    victim.restart(cluster.binary)
    until("the conductor's return", lambda: victim.host in cluster.alive(survivors[0]))
    until("its own nodes", lambda: victim.host in cluster.owned(survivors[0]))
    cluster.settle(120)
    writer.down = None
    return latencies, pause


def drain(cluster: Cluster) -> tuple[float, int]:
    """Seconds until every drained machine was reached by its new owner, and the power changes that failed."""
    conductor, by = cluster.conductors[1], cluster.conductors[0]
    drained = cluster.owned(by)[conductor.host]
    switched = random.sample(sorted(drained), SWITCHED)
    for name in switched:
        by.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": "power on"})
    until("all switched on", lambda: all(settled(by, name, "power on") for name in switched))
    for name in switched:
        by.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": "power off"})
    offset = cluster.farm_clock()
    began = time.monotonic()
    cluster.reset_counters()
    by.admin.must("POST", f"/admin/v1/conductors/{conductor.host}/drain")
    time.sleep(QUIET_S)
    first = until("every drained machine reached", lambda: reached(cluster, drained), limit=120.0, every=0.5)
    until("nothing left there", lambda: conductor.host not in cluster.owned(by))
    latest = max(first) - began * 1000 - offset
    until("all switched off", lambda: all(settled(by, name, "power off") for name in switched))
    failed = sum(by.api.must("GET", f"/v1/nodes/{name}")["last_error"] is not None for name in switched)
    by.admin.must("POST", f"/admin/v1/conductors/{conductor.host}/undrain")
    return latest / 1000, failed


def settled(by: Conductor, name: str, power: str) -> bool:
    states = by.api.must("GET", f"/v1/nodes/{name}/states")
    return (states["power_state"], states["target_power_state"]) == (power, None)


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with fleet(program, options, options.nodes) as cluster:
        yield cluster.enrollment()
        time.sleep(5)
        writer = Writer(cluster)
        writer.start()
        rounds: dict[str, list[tuple[list[float], float]]] = {}
        try:
            for number in range(1, options.rounds + 1):
                victim = "leader" if number % 2 == 1 else "follower"
                latencies, pause = one_round(cluster, writer, victim == "leader")
                rounds.setdefault(victim, []).append((latencies, pause))
                print(f"round {number}: the {victim}'s machines read after {max(latencies) / 1000:.2f} s", flush=True)
                time.sleep(random.uniform(2, 4))
        finally:
            writer.running = False
            writer.join()
        for victim, found in rounds.items():
            everything = [at / 1000 for latencies, _ in found for at in latencies]
            for name, percent in ("p50", 50), ("p99", 99), ("longest", 100):
                yield Figure(f"{victim} killed: machine read again, {name}", percentile(everything, percent), "s")
            yield Figure(f"{victim} killed: longest pause of writes", max(pause for _, pause in found), "s")
        lost = 0
        for name, value in writer.acknowledged.items():
            node = cluster.conductors[0].api.must("GET", f"/v1/nodes/{name}")
            lost += node["extra"].get("bench", 0) < value
        print(f"{len(writer.times)} writes acknowledged, {writer.errors} refused or unanswered, {lost} lost")
        if lost:
            raise Wrong(f"{lost} acknowledged writes were lost")
        seconds, failed = drain(cluster)
        yield Figure("drain: all machines read again", seconds, "s")
        yield Figure(f"drain: failed power changes of {SWITCHED}", failed, "")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=3000)
    add_fleet_options(parser)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--interval", type=int, default=60)
    sys.exit(compare(parser.parse_args(), measure))
