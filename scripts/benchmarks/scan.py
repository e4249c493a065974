"""What the daily scan of large fields costs one conductor with full records.

The scan begins a minute after the start. Power sync is off, so the difference between the CPU before and after that
time is the scan's. The scan bypasses the page cache, so the bytes that were read from the disk show that it has run.
"""

import argparse
import signal
import sys
import time
from collections.abc import Iterator

from figures import Figure
from realistic import LONG_INTERVAL_S, add_fleet_options, fleet
from suite import arguments, compare

from cluster import cpu_of, proc_field, until

SCAN_AFTER_S = 60
# The start of the node actors is over after this time.
QUIET_AFTER_S = 20
# The kernel counts CPU time in ticks of 10 ms, which are 0.03 % of this time.
SAMPLE_S = 30


def sample(pid: int) -> tuple[float, float]:
    """Percent of a core, and KiB that are read from the disk in a second."""
    cpu, read = cpu_of(pid), proc_field(pid, "io", "read_bytes")
    time.sleep(SAMPLE_S)
    return (cpu_of(pid) - cpu) * 100 / SAMPLE_S, (proc_field(pid, "io", "read_bytes") - read) / 1024 / SAMPLE_S


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with fleet(program, options, options.nodes, conductors=1) as cluster:
        conductor = cluster.conductors[0]
        conductor.kill(signal.SIGTERM)
        conductor.restart(program, {"BATON__CONDUCTOR__SYNC_POWER_STATE_INTERVAL": "0"})
        until("the restart", lambda: conductor.host in cluster.alive(conductor))
        time.sleep(QUIET_AFTER_S)
        idle, _ = sample(conductor.pid)
        # Exactly one minute after the first sample, so that both have the same periodic work.
        time.sleep(SCAN_AFTER_S - SAMPLE_S)
        busy, read = sample(conductor.pid)
        yield Figure("CPU before the scan", idle, "% of a core")
        yield Figure("CPU during the scan", busy, "% of a core")
        yield Figure("reads from the disk during the scan", read, "KiB/s")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=10_000)
    add_fleet_options(parser)
    parser.set_defaults(interval=LONG_INTERVAL_S)
    sys.exit(compare(parser.parse_args(), measure))
