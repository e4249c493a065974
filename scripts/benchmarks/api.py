"""What requests cost at a cluster of three: their rate and latency, and the CPU of all conductors together.

The load is made by `scripts/load`, a process of its own. It is looked for beside the first program.
"""

import argparse
import itertools
import json
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from figures import Figure
from realistic import add_fleet_options, fleet
from suite import arguments, compare

from cluster import Cluster

CONNECTIONS = 16
ENROLLING_CONNECTIONS = 8
# Requests of each kind, for some seconds of load.
COUNTS = {"show": 40_000, "list": 600, "detail": 200, "patch": 10_000, "create": 10_000}
ENROLLED = 2000
# Requests on one connection, for a median.
SAMPLES = 50
FIRST_PAGES = [
    "",
    "sort_key=name",
    "sort_dir=desc",
    "sort_key=updated_at",
    # These match nothing.
    "resource_class=none",
    "provision_state=deleting",
    "description_contains=zzz",
]
# Each run of the tool has numbers of its own, for the names of new nodes and the values of patches.
FIRSTS = itertools.count(0, 10_000_000)


@dataclass
class Target:
    """An Ironic API on these ports, with nodes from `sim-00000` on. `cpu` returns the CPU seconds of its servers."""

    tool: str
    ports: list[int]
    nodes: int
    cpu: Callable[[], float]

    @staticmethod
    def of(cluster: Cluster, options: argparse.Namespace) -> "Target":
        return Target(load_tool(options), [one.api.port for one in cluster.conductors], cluster.nodes, cluster.cpu)


def load_tool(options: argparse.Namespace) -> str:
    return str(pathlib.Path(options.programs[0]).with_name("baton-load").absolute())


def load(target: Target, kind: str, count: int, connections: int = CONNECTIONS) -> dict[str, float]:
    """What the tool prints, and as `cpu` the CPU seconds for 1,000 requests."""
    ports = ",".join(map(str, target.ports))
    words = [target.tool, kind, str(count), str(connections), ports, str(target.nodes), str(next(FIRSTS))]
    before = target.cpu()
    found: dict[str, float] = json.loads(subprocess.run(words, check=True, stdout=subprocess.PIPE).stdout)
    return found | {"cpu": (target.cpu() - before) * 1000 / count}


def latency(target: Target, name: str, kind: str, count: int = SAMPLES) -> Figure:
    return Figure(f"{name}, p50", load(target, kind, count, connections=1)["p50_ms"], "ms")


def first_pages(target: Target, count: int = SAMPLES) -> Iterator[Figure]:
    for query in FIRST_PAGES:
        yield latency(target, f"first page {query}".strip(), f"/v1/nodes?limit=100&{query}".rstrip("&"), count)


def requests(target: Target, kind: str, count: int) -> Iterator[Figure]:
    found = load(target, kind, count)
    yield Figure(kind, count / found["seconds"], "requests/s")
    yield Figure(f"{kind}, p50", found["p50_ms"], "ms")
    yield Figure(f"{kind}, p99", found["p99_ms"], "ms")
    yield Figure(f"{kind}, CPU for 1,000", found["cpu"], "s")


def enrollment(target: Target, count: int) -> Iterator[Figure]:
    found = load(target, "enroll", count, ENROLLING_CONNECTIONS)
    yield Figure("enroll and manage", count / found["seconds"], "nodes/s")
    yield Figure("enroll and manage, CPU for each node", found["cpu"], "ms")


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with fleet(program, options, options.nodes) as cluster:
        yield cluster.enrollment()
        target = Target.of(cluster, options)
        time.sleep(10)
        # Before the requests that add nodes.
        yield from first_pages(target)
        yield latency(target, "all nodes in pages of 1,000", "walk", 3)
        for kind, count in COUNTS.items():
            yield from requests(target, kind, max(1, int(count * options.requests)))
        follower = replace(target, ports=[cluster.roles()[1][0].api.port])
        yield latency(follower, "patch at a follower", "patch", 4 * SAMPLES)
        yield latency(follower, "manage after create at a follower", "manage", 4 * SAMPLES)
        yield from enrollment(target, max(1, int(ENROLLED * options.requests)))


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=3000)
    add_fleet_options(parser)
    interval = "seconds between reads of a machine; long, to measure the API alone"
    parser.add_argument("--interval", type=int, default=600, help=interval)
    parser.add_argument("--requests", type=float, default=1, help="factor for the number of requests")
    sys.exit(compare(parser.parse_args(), measure))
