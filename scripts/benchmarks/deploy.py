"""Deploys many simulated machines at once, and kills conductors meanwhile.

The machines fetch what real ones fetch, and their agents take no time of their own. So the time of a deployment is what
baton adds, and its CPU time is that of the conductors.
"""

import argparse
import concurrent.futures
import os
import random
import sys
import time
from collections.abc import Iterator
from typing import Any

from figures import Figure
from suite import Wrong, arguments, compare

from cluster import Cluster, percentile, until

REQUESTS_AT_ONCE = 32
# Longer than it takes until a lost machine is booted anew.
STILL_S = 240


def deploy(cluster: Cluster, names: list[str]) -> dict[str, float]:
    """Sets the image and begins; the time of each request."""

    def begin(name: str) -> float:
        patch = [{"op": "add", "path": "/instance_info", "value": {"image_source": cluster.image}}]
        api = cluster.conductors[0].api
        api.must("PATCH", f"/v1/nodes/{name}", patch)
        api.must("PUT", f"/v1/nodes/{name}/states/provision", {"target": "active"})
        return time.monotonic()

    with concurrent.futures.ThreadPoolExecutor(REQUESTS_AT_ONCE) as threads:
        return dict(zip(names, threads.map(begin, names), strict=True))


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    random.seed(options.seed)
    # As many at once as there are; Ironic's default is 250.
    os.environ["BATON__CONDUCTOR__MAX_CONCURRENT_DEPLOY"] = str(options.nodes)
    with Cluster(program, options.nodes, options.nodes, 60) as cluster:
        names = [f"sim-{number:05}" for number in range(options.nodes)]
        before = cluster.cpu()
        started = time.monotonic()
        begun = deploy(cluster, names)
        ended: dict[str, tuple[float, Any]] = {}
        kills = 0

        def all_ended() -> bool:
            for node in cluster.listed("provision_state,last_error"):
                if node["provision_state"] in ("active", "deploy failed"):
                    ended.setdefault(node["name"], (time.monotonic(), node))
            return len(ended) == len(names)

        def all_alive() -> bool:
            return len(cluster.alive(cluster.conductors[0])) == len(cluster.conductors)

        while not all_ended():
            if time.monotonic() - max([started, *(at for at, _ in ended.values())]) > STILL_S:
                left = [node for node in cluster.listed("provision_state,last_error") if node["name"] not in ended]
                for node in left[:5]:
                    print(f"  {node['name']}: {node['provision_state']} {node['last_error'] or ''}")
                raise Wrong(f"{len(left)} machines stand still for {STILL_S} seconds")
            if kills < options.kills:
                # The first one answers this script.
                victim = random.choice(cluster.conductors[1:])
                time.sleep(random.uniform(0.2, 2))
                victim.kill()
                victim.restart(program)
                kills += 1
                until("the conductor is back", all_alive)
            time.sleep(0.2)
        failed = [node for _, node in ended.values() if node["provision_state"] != "active"]
        took = [at - begun[name] for name, (at, _) in ended.items()]
        print(f"{len(names) - len(failed)} of {len(names)} machines deployed, with {kills} conductors killed meanwhile")
        for node in failed[:5]:
            print(f"  {node['name']}: {node['last_error']}")
        yield Figure("all deployments", time.monotonic() - started, "s")
        yield Figure("a deployment, p50", percentile(took, 50), "s")
        yield Figure("a deployment, longest", max(took), "s")
        if not kills:
            yield Figure("CPU for each deployment", (cluster.cpu() - before) / len(names) * 1000, "ms")
        if failed:
            raise Wrong(f"{len(failed)} deployments failed")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    kills_help = "how often a conductor is killed meanwhile, and started again"
    parser.add_argument("--kills", type=int, default=0, help=kills_help)
    parser.add_argument("--seed", type=int, default=1)
    sys.exit(compare(parser.parse_args(), measure))
