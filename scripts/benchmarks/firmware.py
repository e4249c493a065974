"""Updates the BIOS of many simulated machines at once: what it costs to start the updates, and to wait for them."""

import argparse
import concurrent.futures
import os
import pathlib
import sys
import time
from collections.abc import Iterator

from figures import Figure
from suite import Wrong, arguments, compare

from cluster import Cluster, until

FILE_MIB = 16


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    os.environ["BATON__CONDUCTOR__MAX_CONCURRENT_CLEAN"] = str(options.nodes)
    with Cluster(program, options.nodes, options.nodes, 60) as cluster:
        api = cluster.conductors[0].api
        paths = [f"/v1/nodes/sim-{number:05}" for number in range(options.nodes)]

        def ask_all(**body: object) -> None:
            with concurrent.futures.ThreadPoolExecutor(32) as threads:
                list(threads.map(lambda path: api.must("PUT", f"{path}/states/provision", body), paths))

        def count(state: str) -> int:
            return sum(node["provision_state"] == state for node in cluster.listed("provision_state"))

        file = pathlib.Path(cluster.data, "images", "bios-9.9.bin")
        file.write_bytes(f"takes_ms={options.task * 1000}\n".encode() + bytes(FILE_MIB << 20))
        settings = [{"component": "bios", "url": file.as_uri()}]
        ask_all(target="manage")
        until("manageable nodes", lambda: count("manageable") == options.nodes)
        before = cluster.cpu()
        ask_all(
            target="clean", clean_steps=[{"interface": "firmware", "step": "update", "args": {"settings": settings}}]
        )
        time.sleep(options.task / 2)
        yield Figure(f"CPU to start an update of {FILE_MIB} MiB", (cluster.cpu() - before) * 1000 / options.nodes, "ms")
        print(f"{count('cleaning')} updates are running", flush=True)
        before = cluster.cpu()
        time.sleep(options.task / 4)
        threads = len(list(pathlib.Path(f"/proc/{cluster.conductors[0].pid}/task").iterdir()))
        yield Figure("while the BMCs write: CPU", (cluster.cpu() - before) / (options.task / 4), "cores")
        yield Figure("while the BMCs write: memory of a conductor", cluster.memory(), "MiB")
        yield Figure("while the BMCs write: threads of a conductor", threads, "")
        cluster.conductors[1].kill()
        until("the end of all updates", lambda: not count("cleaning"), limit=options.task + 240, every=1)
        rows = [row for path in paths for row in api.must("GET", f"{path}/firmware")["firmware"]]
        updated = sum(row["current_version"] == "9.9" for row in rows)
        print(f"with a conductor killed, {updated} of {options.nodes} machines have the new version")
        for error in [node["last_error"] for node in cluster.listed("last_error") if node["last_error"]][:5]:
            print(f"  {error}")
        if updated != options.nodes:
            raise Wrong(f"{options.nodes - updated} updates failed")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    task = "seconds that a BMC writes; all updates must have started after half of it"
    parser.add_argument("--task", type=int, default=90, help=task)
    sys.exit(compare(parser.parse_args(), measure))
