"""Power sync of a whole fleet: how old the newest read of each machine is, and what keeping it so costs.

Ages and reads are counted at the simulated BMCs, not by baton. CPU and memory are those of the conductors; net figures
are without what a cluster with no nodes needs. A tenth of the BMCs then falls silent, and the ages of the others are
measured again: while the silent ones go into maintenance, and after it. No machine may have been switched at the end.
With `--redfish 0`, FreeIPMI's `ipmipower` reads the same BMCs for comparison.
"""

import argparse
import functools
import resource
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator

from figures import Figure
from realistic import add_fleet_options, fleet
from suite import Wrong, arguments, compare

from cluster import Cluster, percentile, until

SAMPLES = 6
IDLE_S = 10
# Reads of a machine in an interval. The schedule and this script's clock differ by about 1 %.
STEADY_READS_MAX = 1.02
# A conductor looks for the vendor and the leak detectors only once it has had a node for this time.
FIRST_SEARCH_S = 30
GROSS, NET = "CPU for 1,000 reads, gross", "CPU for 1,000 reads, net"
# ipmipower has two sockets for each BMC, and a process may often open only 1,024 files.
IPMIPOWER_HOSTS = 250
IPMIPOWER_RUNS = 20
BMC_COUNTERS = {
    "requests": "HTTP requests",
    "tcp_bytes": "bytes",
    "handshakes_full": "full TLS handshakes",
    "handshakes_resumed": "resumed TLS handshakes",
}
OTHERS: dict[str, list[Figure]] = {}


@functools.cache
def idle(program: str, conductors: int = 3) -> tuple[float, float]:
    """Cores of all conductors and MiB of one, in a cluster without nodes."""
    with Cluster(program, 0, 0, 60, conductors=conductors) as cluster:
        time.sleep(2)
        before = cluster.cpu()
        time.sleep(IDLE_S)
        return (cluster.cpu() - before) / IDLE_S, cluster.memory()


def wait_until_steady(cluster: Cluster, interval: int) -> None:
    """Waits until only power sync has read for an interval. At first, baton also reads what each machine offers."""
    expected = {"power_reads": cluster.nodes, "requests": cluster.redfish}

    def is_steady() -> bool:
        begin, before = time.monotonic(), {name: cluster.counted("counters", name) for name in expected}
        time.sleep(interval)
        found = {name: cluster.counted("counters", name) - before[name] for name in expected}
        most = STEADY_READS_MAX * (time.monotonic() - begin) / interval
        return all(found[name] <= count * most for name, count in expected.items())

    time.sleep(FIRST_SEARCH_S)
    until("the end of the first reads", is_steady, limit=20 * interval)


def bmc_load(cluster: Cluster, name: str, divisor: float) -> list[Figure]:
    """What the Redfish BMCs have counted since `reset_counters`."""
    return [
        Figure(f"{name}, {what}", cluster.counted("counters", key) / divisor, "") for key, what in BMC_COUNTERS.items()
    ]


def costs(cluster: Cluster, empty: tuple[float, float], seconds: float) -> Iterator[Figure]:
    """CPU and memory during this time. `empty` is the result of `idle`."""
    reads, cpu, begin = cluster.counted("counters", "power_reads"), cluster.cpu(), time.monotonic()
    time.sleep(seconds)
    reads = cluster.counted("counters", "power_reads") - reads
    cpu, seconds, memory = cluster.cpu() - cpu, time.monotonic() - begin, cluster.memory()
    idle_cores, idle_memory = empty
    yield Figure("power reads", reads / seconds, "reads/s")
    yield Figure("CPU of all conductors", cpu / seconds, "cores")
    yield Figure(GROSS, cpu * 1000 / reads, "s")
    yield Figure(NET, (cpu - idle_cores * seconds) * 1000 / reads, "s")
    yield Figure("memory for each node and conductor, gross", memory * 1024 / cluster.nodes, "KiB")
    yield Figure("memory for each node and conductor, net", (memory - idle_memory) * 1024 / cluster.nodes, "KiB")


def ages(cluster: Cluster, phase: str, seconds: float, silent: set[str]) -> Iterator[Figure]:
    """Ages of the power states of the machines that respond, and the CPU that the conductors use meanwhile."""
    cpu, begin = cluster.cpu(), time.monotonic()
    found: list[float] = []
    for _ in range(SAMPLES):
        time.sleep(seconds / SAMPLES)
        contacts, now = cluster.contacts()
        found += [(now - last) / 1000 for name, (_, last) in contacts.items() if last and name not in silent]
    yield Figure(f"{phase}: age, p99", percentile(found, 99), "s")
    yield Figure(f"{phase}: age, longest", max(found), "s")
    if silent:
        yield Figure(f"{phase}: CPU", (cluster.cpu() - cpu) / (time.monotonic() - begin), "cores")


def ipmipower(cluster: Cluster) -> list[Figure]:
    """It has no idle cost, so gross and net are the same."""
    machines = cluster.control.must("GET", f"/v1/machines?limit={IPMIPOWER_HOSTS}")["machines"]
    command = ["ipmipower", "--driver-type=LAN_2_0", "--username=admin", "--password=password", "--stat"]
    command.append("--hostname=" + ",".join(machine["ipmi"] for machine in machines))
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    for _ in range(IPMIPOWER_RUNS):
        lines = subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout.splitlines()
        failed = [line for line in lines if not line.endswith((": on", ": off"))]
        if failed or len(lines) != len(machines):
            raise RuntimeError(f"ipmipower did not read all {len(machines)} BMCs: {failed[:3]}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    cpu = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    return [Figure(name, cpu * 1000 / IPMIPOWER_RUNS / len(machines), "s") for name in (GROSS, NET)]


def in_maintenance(cluster: Cluster) -> int:
    """How many nodes have a power failure."""
    return sum(1 for _ in cluster.listed("fault", select="&fault=power%20failure"))


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    interval = options.interval
    empty = idle(program)
    with fleet(program, options, options.nodes) as cluster:
        yield cluster.enrollment()
        wait_until_steady(cluster, interval)
        yield from costs(cluster, empty, 2 * interval)
        yield from ages(cluster, "all respond", interval, set())
        if not cluster.redfish and not OTHERS:
            if shutil.which("ipmipower"):
                OTHERS["ipmipower"] = ipmipower(cluster)
            else:
                print("no comparison with ipmipower: run `apt install freeipmi-tools`, and add /usr/sbin to PATH")
        if not options.no_silent:
            silent = cluster.silence(0.1)
            yield from ages(cluster, "a tenth falls silent", 2 * interval, silent)
            until("maintenance of all silent ones", lambda: in_maintenance(cluster) >= len(silent), limit=900, every=2)
            yield from ages(cluster, "a tenth is silent", interval, silent)
        if edges := cluster.counted("edges"):
            raise Wrong(f"{edges} power changes and {cluster.counted('commands')} commands, which nobody asked for")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=3000)
    add_fleet_options(parser)
    parser.add_argument("--interval", type=int, default=10)
    parser.add_argument("--no-silent", action="store_true", help="skip the phases with silent BMCs")
    sys.exit(compare(parser.parse_args(), measure, OTHERS))
