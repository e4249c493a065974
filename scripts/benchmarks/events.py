"""How soon baton acts on a power change at a machine whose BMC has an event stream.

Machines are switched without their BMCs, one after another. In the first run power sync records the change, and the
delay ends when the API shows it, and again when the simulated Nova has its event. In the second run power sync switches
the machines off again, and the delay ends when the BMC gets the command. Polling adds a few milliseconds to each delay.
Starts are not measured: they wait 30 s on purpose.
"""

import argparse
import os
import sys
import time
import uuid
from collections.abc import Callable, Iterator

from endpoint import Endpoint
from figures import Figure
from suite import arguments, compare

from cluster import Cluster, percentile, until

LOOK_S = 0.005


def wait_for_streams(cluster: Cluster) -> None:
    admin = cluster.conductors[0].admin

    def is_covered() -> bool:
        return bool(admin.must("GET", "/admin/v1/staleness?worst=0")["events"]["stream"] == cluster.nodes)

    until("a stream from each BMC", is_covered, limit=300, every=1)


def delays(cluster: Cluster, name: str, state: str, *conditions: Callable[[], object]) -> list[float]:
    """Switches a machine, and returns the milliseconds until each of the conditions held."""
    begin = time.monotonic()
    cluster.control.must("PUT", f"/v1/machines/{name}/power", {"state": state})
    found = []
    for condition in conditions:
        until(f"the change of {name}", condition, every=LOOK_S)
        found.append((time.monotonic() - begin) * 1000)
    return found


def recorded(cluster: Cluster, nova: Endpoint, name: str) -> list[float]:
    api, path = cluster.conductors[0].api, f"/v1/nodes/{name}"
    instance = str(uuid.uuid4())
    node = api.must("PATCH", path, [{"op": "add", "path": "/instance_uuid", "value": instance}])
    state = "off" if node["power_state"] == "power on" else "on"
    return delays(
        cluster,
        name,
        state,
        lambda: api.must("GET", f"{path}?fields=power_state")["power_state"] == f"power {state}",
        lambda: instance in nova.must("GET", "/control/servers")["servers"],
    )


def corrected(cluster: Cluster, name: str) -> float:
    """Switches on a machine that is recorded as off, and returns the milliseconds until it is off again."""
    api, path = cluster.conductors[0].api, f"/v1/nodes/{name}"
    api.must("PUT", f"{path}/states/power", {"target": "power off"})
    until(f"the request for {name}", lambda: not api.must("GET", path)["target_power_state"])
    machine = f"/v1/machines/{name}"
    return delays(cluster, name, "on", lambda: cluster.control.must("GET", machine)["power"] == "off")[0]


def percentiles(what: str, values: list[float]) -> Iterator[Figure]:
    for percent in 50, 99:
        yield Figure(f"{what}, p{percent}", percentile(values, percent), "ms")


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    names = [f"sim-{number:05}" for number in range(options.changes)]
    # The brake would hold every correction after the fifth.
    os.environ["BATON__CONDUCTOR__POWER_CORRECTIONS_MAX"] = str(len(names))
    for is_forced in (False, True):
        os.environ["BATON__CONDUCTOR__FORCE_POWER_STATE_DURING_SYNC"] = str(is_forced).lower()
        cluster = Cluster(program, options.nodes, options.nodes, interval=120)
        # OpenBMC cuts the power four seconds after the command, which would hide baton's delay.
        cluster.command.append("--personality=xcc" if is_forced else "--personality=openbmc,xcc")
        with cluster:
            wait_for_streams(cluster)
            if is_forced:
                yield from percentiles("switched off again", [corrected(cluster, name) for name in names])
            else:
                found = [recorded(cluster, cluster.nova, name) for name in names]
                yield from percentiles("in the record", [record for record, _ in found])
                yield from percentiles("in Nova", [nova for _, nova in found])


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=3000)
    parser.add_argument("--changes", type=int, default=100, help="for each run; at most 1000 and --nodes")
    sys.exit(compare(parser.parse_args(), measure))
