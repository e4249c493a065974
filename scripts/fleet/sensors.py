"""Reads the sensors and event logs of a whole fleet: how many reads succeed, and what they cost beside power sync."""

import argparse
import http.client
import os
import re
import sys
import time

from cluster import Cluster, spent

INTERVAL_S = 60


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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--nodes", type=int, default=10_000)
    args = parser.parse_args()
    options = {"SEND_SENSOR_DATA": "true", "ENABLE_FOR_UNDEPLOYED_NODES": "true", "INTERVAL": str(INTERVAL_S)}
    os.environ.update({f"BATON__SENSOR_DATA__{key}": value for key, value in options.items()})
    with Cluster(args.binary, args.nodes, args.nodes // 2, INTERVAL_S) as cluster:
        print(f"{args.nodes} machines, half of them Redfish; the first read of each searches for its sensors")
        print("minute  reads  failed  cores  MiB of a conductor  power state age p99")
        for minute in range(1, 5):
            used, before = cluster.usage(), reads(cluster)
            time.sleep(INTERVAL_S)
            after = cluster.usage()
            good, failed = (now - then for now, then in zip(reads(cluster), before, strict=True))
            age = max(samples(cluster, 'baton_power_state_age_seconds{share="0.99"}'))
            cores, memory = spent(used, after) / INTERVAL_S, max(rss for _, rss in after.values())
            print(f"{minute:6} {good:6.0f} {failed:7.0f} {cores:6.2f} {memory:19.0f} {age:20.1f}", flush=True)
        return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
