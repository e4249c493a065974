"""Reads the sensors and event logs of a whole fleet: how many reads succeed, and what they cost beside power sync."""

import argparse
import http.client
import os
import re
import sys
import time
from collections.abc import Iterator

from figures import Figure
from suite import Wrong, arguments, compare

from cluster import Cluster


def samples(cluster: Cluster, metric: str) -> list[float]:
    """The values of this metric, with its labels, on all conductors."""
    values: list[float] = []
    for conductor in cluster.conductors:
        connection = http.client.HTTPConnection("127.0.0.1", conductor.admin.port, timeout=30)
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
        values += map(float, re.findall(rf"^{re.escape(metric)} (\S+)", text, re.MULTILINE))
    return values


def reads(cluster: Cluster) -> list[float]:
    outcomes = "complete", "incomplete"
    return [sum(samples(cluster, f'baton_sensor_reads_total{{outcome="{one}"}}')) for one in outcomes]


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    interval = options.interval
    settings = {"SEND_SENSOR_DATA": "true", "ENABLE_FOR_UNDEPLOYED_NODES": "true", "INTERVAL": str(interval)}
    os.environ.update({f"BATON__SENSOR_DATA__{key}": value for key, value in settings.items()})
    with Cluster(program, options.nodes, options.nodes // 2, interval) as cluster:
        # The first read of each machine searches for its sensors.
        for phase, seconds in ("first two intervals", 2 * interval), ("later", interval):
            cpu, before = cluster.cpu(), reads(cluster)
            time.sleep(seconds)
            yield Figure(f"{phase}: CPU", (cluster.cpu() - cpu) / seconds, "cores")
            good, failed = (now - then for now, then in zip(reads(cluster), before, strict=True))
            yield Figure(f"{phase}: complete reads", good / seconds, "reads/s")
            yield Figure(f"{phase}: incomplete reads", failed, "")
        yield Figure("memory of a conductor", cluster.memory(), "MiB")
        age = max(samples(cluster, 'baton_power_state_age_seconds{share="0.99"}'))
        yield Figure("age of the power states, p99", age, "s")
        if not good:
            raise Wrong("no read of sensors was complete")


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, default=5000)
    parser.add_argument("--interval", type=int, default=30, help="seconds between reads of a machine")
    sys.exit(compare(parser.parse_args(), measure))
