"""What a Redfish power read over TLS costs one conductor and the BMC, beside a bare rustls client and Ironic's sushy.

The records are empty. All BMCs take 200 ms, and send a system of 8 KB. The "closing" ones close idle connections and
offer event streams, which only baton opens. The "keeping" ones do neither.
"""

import argparse
import importlib.util
import pathlib
import sys
import time
from collections.abc import Iterator

from api import load_tool
from farm import REDFISH_PORT, running
from figures import Figure
from power import bmc_load, wait_until_steady
from realistic import Realistic
from suite import arguments, compare

from cluster import Cluster, cpu_of

# A thread and milliseconds of CPU for each, so that more would not finish within the interval.
SUSHY_READS_PER_S = 25
OTHERS: dict[str, list[Figure]] = {}


def costs(cluster: Cluster, bmcs: str, pid: int, seconds: int) -> Iterator[Figure]:
    cluster.reset_counters()
    before = cpu_of(pid)
    time.sleep(seconds)
    cpu, reads = cpu_of(pid) - before, cluster.counted("counters", "power_reads")
    figures = bmc_load(cluster, f"{bmcs}: at the BMC for a read", reads)
    yield Figure(f"{bmcs}: CPU for 1,000 reads", cpu * 1000 / reads, "s")
    yield from figures


def other_clients(cluster: Realistic, options: argparse.Namespace) -> Iterator[tuple[str, list[str]]]:
    farm, interval = cluster.farms[0], str(options.interval * 1000)
    bare = [load_tool(options), "redfish", farm.ca, str(REDFISH_PORT), str(farm.count), interval]
    yield "bare", [*bare, interval]
    yield "bare, at once", [*bare, "0"]
    if importlib.util.find_spec("sushy"):
        script = str(pathlib.Path(__file__).with_name("sushy_reads.py"))
        count = min(farm.count, SUSHY_READS_PER_S * options.interval)
        yield "sushy", [sys.executable, script, farm.ca, str(REDFISH_PORT), str(count), interval]
    else:
        print("no comparison with sushy: run `scripts/setup`, and use .venv/bin/python3")


def measure_with(bmcs: str, program: str, options: argparse.Namespace) -> Iterator[Figure]:
    cluster = Realistic(program, options.nodes, options.nodes, options.interval, conductors=1)
    cluster.has_usual_bmcs = bmcs == "closing"
    conductor, seconds = cluster.conductors[0], options.rounds * options.interval
    with cluster:
        wait_until_steady(cluster, options.interval)
        yield from costs(cluster, bmcs, conductor.pid, seconds)
        memory = cluster.memory() - cluster.empty_memory
        yield Figure(f"{bmcs}: memory for each node", memory * 1024 / options.nodes, "KiB")
        conductor.kill()
        if options.no_others or program != options.programs[0]:
            return
        for name, command in other_clients(cluster, options):
            with running(command) as client:
                # Until all have logged in; and the time that is measured begins between two rounds of "at once".
                time.sleep(1.75 * options.interval)
                figures = list(costs(cluster, bmcs, client.pid, seconds))
                if client.poll() is not None:
                    raise RuntimeError(f"the client `{name}` has failed")
            print(f"({name}) {figures[0].name}: {figures[0]}", flush=True)
            OTHERS.setdefault(name, []).extend(figures)


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    for bmcs in options.bmcs:
        yield from measure_with(bmcs, program, options)


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=4000)
    parser.add_argument("--interval", type=int, default=10)
    parser.add_argument("--rounds", type=int, default=2, help="intervals that are measured")
    parser.add_argument("--bmcs", nargs="+", choices=["closing", "keeping"], default=["closing", "keeping"])
    parser.add_argument("--no-others", action="store_true", help="skip the bare client and sushy")
    sys.exit(compare(parser.parse_args(), measure, OTHERS))
