"""How long `baton enroll` takes for a file of Redfish machines with self-signed certificates."""

import argparse
import pathlib
import subprocess
import sys
import time
from collections.abc import Iterator

from farm import CONTROL_PORT, REDFISH_PORT
from figures import Figure
from suite import arguments, compare

from cluster import Cluster, until


def has_its_feature_level(cluster: Cluster) -> bool:
    """A new cluster refuses to enroll until it has raised its level."""
    found = cluster.conductors[0].admin.must("GET", "/admin/v1/members")
    return {one["feature_level"] for one in found["members"]} - {None} == {found["feature_level"]}


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    with Cluster(program, 0, 0, 60) as cluster:
        until("the feature level", lambda: has_its_feature_level(cluster))
        file = pathlib.Path(cluster.data, "machines.csv")
        command = [program, "bmc-sim", f"--rehearse={file}", "--ipmi=0", f"--redfish={options.nodes}"]
        command += [f"--redfish-port={REDFISH_PORT}", f"--control-port={CONTROL_PORT}", "--personality=generic"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as simulator:
            try:
                until("the file", lambda: simulator.poll() or file.read_text().count("\n") > options.nodes)
                cpu, begin = cluster.cpu(), time.monotonic()
                command = [program, "enroll", str(file), "--yes", f"--config={cluster.conductors[0].config}"]
                done = subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True)
                if done.returncode:
                    raise RuntimeError(f"`baton enroll` failed: {done.stdout[-1000:]}")
                yield Figure("`baton enroll`", options.nodes / (time.monotonic() - begin), "nodes/s")
                yield Figure("CPU for each node", (cluster.cpu() - cpu) * 1000 / options.nodes, "ms")
            finally:
                simulator.terminate()


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    sys.exit(compare(parser.parse_args(), measure))
