"""Updates the BIOS of many simulated machines at once: what it costs to start the updates, and to wait for them."""

import argparse
import concurrent.futures
import os
import pathlib
import sys
import time

from cluster import Cluster, spent, until

FILE_MIB = 16
# Long enough that all tasks run at the same time while the wait is measured.
TASK_S = 120
MEASURED_S = 30


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--nodes", type=int, default=1000)
    args = parser.parse_args()
    os.environ["BATON__CONDUCTOR__MAX_CONCURRENT_CLEAN"] = str(args.nodes)
    with Cluster(args.binary, args.nodes, args.nodes, 60) as cluster:
        api = cluster.conductors[0].api
        paths = [f"/v1/nodes/sim-{number:05}" for number in range(args.nodes)]

        def ask_all(**body: object) -> None:
            with concurrent.futures.ThreadPoolExecutor(32) as threads:
                list(threads.map(lambda path: api.must("PUT", f"{path}/states/provision", body), paths))

        def count(state: str) -> int:
            return sum(node["provision_state"] == state for node in cluster.listed("provision_state"))

        def stage(what: str, since: float, used: dict[str, tuple[float, float]]) -> None:
            span, now = time.monotonic() - since, cluster.usage()
            threads = len(list(pathlib.Path(f"/proc/{cluster.conductors[0].pid}/task").iterdir()))
            memory = max(rss for _, rss in now.values())
            print(f"{what}: {spent(used, now):.1f} s of CPU in {span:.0f} s, {memory:.0f} MiB, {threads} threads")

        file = pathlib.Path(cluster.data, "images", "bios-9.9.bin")
        file.write_bytes(f"takes_ms={TASK_S * 1000}\n".encode() + bytes(FILE_MIB << 20))
        settings = [{"component": "bios", "url": file.as_uri()}]
        ask_all(target="manage")
        until("manageable nodes", lambda: count("manageable") == args.nodes)
        start = time.monotonic(), cluster.usage()
        ask_all(
            target="clean", clean_steps=[{"interface": "firmware", "step": "update", "args": {"settings": settings}}]
        )
        time.sleep(TASK_S / 2)
        stage(f"starting {args.nodes} updates of {FILE_MIB} MiB", *start)
        running, start = count("cleaning"), (time.monotonic(), cluster.usage())
        time.sleep(MEASURED_S)
        stage(f"waiting for {running}", *start)
        cluster.conductors[1].kill()
        until("the end of all updates", lambda: not count("cleaning"), limit=3 * TASK_S, every=1)
        rows = [row for path in paths for row in api.must("GET", f"{path}/firmware")["firmware"]]
        updated = sum(row["current_version"] == "9.9" for row in rows)
        print(f"with a conductor killed, {updated} of {args.nodes} machines have the new version")
        for error in [node["last_error"] for node in cluster.listed("last_error") if node["last_error"]][:5]:
            print(f"  {error}")
        return 0 if updated == args.nodes else 1


if __name__ == "__main__":
    sys.exit(main())
