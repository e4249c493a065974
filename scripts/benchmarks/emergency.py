"""Time from the start of `baton power off --emergency` until the machines are off, by the journals of their BMCs.

All machines run. A quarter of them is being deployed, and a tenth of the BMCs does not respond.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Iterator

from deploy import deploy
from figures import Figure
from suite import Wrong, arguments, compare

from cluster import PAGE, Cluster, percentile, until

# Reading all machines takes CPU from the conductors, so it is done rarely.
LOOK_S = 5


def running(cluster: Cluster) -> set[str]:
    pages = (f"/v1/machines?offset={offset}&limit={PAGE}" for offset in range(0, cluster.nodes, PAGE))
    machines = (one for page in pages for one in cluster.control.must("GET", page)["machines"])
    return {f"sim-{number:05}" for number, one in enumerate(machines) if one["power"] == "on"}


def off_at(cluster: Cluster, name: str) -> float:
    """Milliseconds on the simulator's clock."""
    entries = cluster.control.must("GET", f"/v1/machines/{name}/journal?after=0")["entries"]
    return float(max(one["at_ms"] for one in entries if one.get("edge") == "off"))


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    os.environ["BATON__CONDUCTOR__MAX_CONCURRENT_DEPLOY"] = str(options.nodes)
    os.environ["BATON__CONDUCTOR__POWER_ON_INTERVAL_MS"] = "10"
    cluster = Cluster(program, options.nodes, options.nodes, 60)
    # No deployment ends during the suite.
    cluster.command.append("--step-delay=600000")
    with cluster:
        names = [f"sim-{number:05}" for number in range(options.nodes)]
        deployed, first = names[::4], cluster.conductors[0]
        deploy(cluster, deployed)
        for name in set(names) - set(deployed):
            first.api.must("PUT", f"/v1/nodes/{name}/states/power", {"target": "power on"})
        until("the start of all machines", lambda: len(running(cluster)) == len(names), limit=300, every=LOOK_S)
        silent = cluster.silence(0.1)
        command = [program, "power", "off", "--emergency", "--yes", f"--config={first.config}", "sim-*"]
        begin = cluster.farm_clock() + time.monotonic() * 1000
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                time.sleep(LOOK_S)
                until("the end of all machines", lambda: running(cluster) <= silent, limit=120, every=LOOK_S)
            except RuntimeError as error:
                raise Wrong(f"{len(running(cluster) - silent)} machines are still on") from error
            finally:
                process.kill()
        took = [(off_at(cluster, name) - begin) / 1000 for name in names if name not in silent]
        yield Figure("first machine off", min(took), "s")
        yield Figure("half of the machines off", percentile(took, 50), "s")
        yield Figure("last responding machine off", max(took), "s")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    sys.exit(compare(parser.parse_args(), measure))
