"""Kills conductors by turns, leader and followers, and measures when the new owners reach the orphaned machines.

Then all conductors restart in turn, and one is drained while a hundred of its machines are being switched.

For each orphaned machine: from `kill -9` until its BMC answered the first read or command of anybody else, by the
farm's clock. Meanwhile a writer sets a field of one node after another through the survivors; the longest pause between
two acknowledged writes bounds the time without a leader, and every acknowledged write is looked for at the end.
"""

import argparse
import concurrent.futures
import http.client
import itertools
import random
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator

from emergency import off_at, running
from figures import Figure
from realistic import add_fleet_options, fleet
from suite import Wrong, arguments, compare

from cluster import Cluster, Conductor, cpu_of, percentile, until

# The first look at the contacts: later than any takeover that meets its target.
QUIET_S = 2.5

# Machines that are being switched while their conductor is drained.
SWITCHED = 100

# Machines of a killed conductor whose power-off is requested at once.
ASKED = 20

# How often the stages of a takeover are polled, which is their resolution.
POLL_S = 0.03


class Writer(threading.Thread):
    """Writes through any conductor, fails over if it gets no response, and remembers what was acknowledged."""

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
            patch = [{"op": "add", "path": "/extra/bench", "value": number}]
            status = 0
            for through in random.sample(up, len(up)):
                try:
                    status, _ = through.api.request("PATCH", f"/v1/nodes/{name}", patch)
                    break
                except (OSError, http.client.HTTPException):
                    continue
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


def stages(cluster: Cluster, victim: Conductor, by: Conductor, orphans: set[str]) -> dict[str, Callable[[], object]]:
    """What a survivor shows when each stage of a takeover has ended, in their order."""

    def raft(field: str) -> object:
        return by.admin.must("GET", "/admin/v1/cluster")[field]

    def has_actor(name: str) -> object:
        return by.admin.must("GET", f"/admin/v1/nodes/{name}")["live"]

    term, former, sample = raft("term"), raft("leader"), random.sample(sorted(orphans), ASKED)
    election: dict[str, Callable[[], object]] = {
        "1. failure detected": lambda: raft("term") != term,
        "2. leader elected": lambda: raft("leader") not in (None, former),
    }
    return (election if victim is cluster.roles()[0] else {}) | {
        "3. session ended": lambda: victim.host not in cluster.alive(by),
        "4. actors started": lambda: all(map(has_actor, sample)),
        "5. BMCs logged in": lambda: cluster.counted("counters", "logins") >= len(orphans),
    }


def switch_off(cluster: Cluster, by: Conductor, name: str) -> float:
    """Repeats the request until it is accepted. Returns when the machine went off, by the farm's clock."""
    until(name, lambda: by.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": "power off"}) is None)
    until(name, lambda: cluster.control.must("GET", f"/v1/machines/{name}")["power"] == "off", every=1)
    return off_at(cluster, name)


def one_round(cluster: Cluster, writer: Writer, victim_leads: bool) -> Iterator[tuple[str, float]]:
    """Kills a conductor, and yields the seconds that each part of the takeover has taken."""
    leader, followers = cluster.roles()
    victim = leader if victim_leads else random.choice(followers)
    survivors = [one for one in cluster.conductors if one is not victim]
    orphans = cluster.owned(survivors[0])[victim.host]
    ends = stages(cluster, victim, survivors[0], orphans)
    asked = random.sample(sorted(orphans & running(cluster)), ASKED)
    # A real machine has been switched before, at its deployment.
    switch(survivors[0], asked, "power off")
    switch(survivors[0], asked, "power on")
    processes = {"survivors": [one.pid for one in survivors], "simulator": [pid for *_, pid in cluster.simulators()]}
    before = {name: sum(map(cpu_of, pids)) for name, pids in processes.items()}
    offset, found = cluster.farm_clock(), {}
    writer.down = victim
    killed = time.monotonic()
    victim.kill()
    cluster.reset_counters()
    killed_ms = killed * 1000 + offset
    with concurrent.futures.ThreadPoolExecutor(ASKED) as threads:
        switched = threads.map(lambda name: switch_off(cluster, survivors[0], name), asked)
        for name, has_ended in ends.items():
            until(name, has_ended, limit=120.0, every=POLL_S)
            found[name] = time.monotonic() - killed
    first = until("every orphan reached", lambda: reached(cluster, orphans), limit=120.0, every=0.5)
    for name, percent in ("p50", 50), ("p99", 99), ("longest", 100):
        found[f"6. machine read again, {name}"] = (percentile(first, percent) - killed_ms) / 1000
    offs = [(at - killed_ms) / 1000 for at in switched]
    found |= {"requested power-off, p50": percentile(offs, 50), f"requested power-off, last of {ASKED}": max(offs)}
    found["longest pause of writes"] = writer.longest_pause(killed, time.monotonic())
    found |= {f"CPU of the {name}": sum(map(cpu_of, pids)) - before[name] for name, pids in processes.items()}
    yield from found.items()
    bring_back(cluster, victim, survivors[0])
    writer.down = None


def bring_back(cluster: Cluster, victim: Conductor, by: Conductor) -> None:
    victim.restart(cluster.binary)
    until("the conductor's return", lambda: victim.host in cluster.alive(by))
    until("its own nodes", lambda: victim.host in cluster.owned(by))
    cluster.settle(120)


def restart_all(cluster: Cluster) -> None:
    for number, conductor in enumerate(cluster.conductors):
        conductor.kill(signal.SIGTERM)
        until("the exit", conductor.has_ended)
        bring_back(cluster, conductor, cluster.conductors[number - 1])


def drain(cluster: Cluster) -> tuple[float, int]:
    """Seconds until every drained machine was reached by its new owner, and the power changes that failed."""
    conductor, by = cluster.conductors[1], cluster.conductors[0]
    drained = cluster.owned(by)[conductor.host]
    switched = random.sample(sorted(drained), SWITCHED)
    switch(by, switched, "power on")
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


def switch(by: Conductor, names: list[str], power: str) -> None:
    for name in names:
        by.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": power})
    until(power, lambda: all(settled(by, name, power) for name in names))


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with fleet(program, options, options.nodes) as cluster:
        yield cluster.enrollment()
        time.sleep(5)
        writer = Writer(cluster)
        writer.start()
        try:
            for number in range(1, options.rounds + 1):
                victim = "leader" if number % 2 == 1 else "follower"
                for name, seconds in one_round(cluster, writer, victim == "leader"):
                    yield Figure(f"{victim} killed: {name}", seconds, "s")
                time.sleep(random.uniform(2, 4))
            errors = writer.errors
            restart_all(cluster)
            yield Figure("rolling restart: failed writes", writer.errors - errors, "")
        finally:
            writer.running = False
            writer.join()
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
