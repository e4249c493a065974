"""Prints the samples that Ironic and ironic-prometheus-exporter make of the sensors of simulated machines.

The arguments are nodes, as the API shows them. The output is a JSON list of pairs of labels and value.
"""

import json
import sys
from types import SimpleNamespace
from typing import Any

from ironic.drivers.modules.ipmitool import IPMIManagement
from ironic.drivers.modules.redfish.management import RedfishManagement
from ironic_prometheus_exporter.messaging import PrometheusFileDriver
from prometheus_client import CollectorRegistry


def samples(node: dict[str, Any]) -> list[tuple[dict[str, str], float]]:
    driver = node["driver"]
    node["driver_info"][f"{driver}_password"] = "password"
    management = IPMIManagement() if driver == "ipmi" else RedfishManagement()
    payload = management.get_sensors_data(SimpleNamespace(node=SimpleNamespace(**node)))
    message = {"node_name": node["name"], "node_uuid": node["uuid"], "instance_uuid": node["instance_uuid"]}
    registry = CollectorRegistry()
    PrometheusFileDriver.NODE_PARSERS[f"hardware.{driver}.metrics"](message | {"payload": payload}, registry)
    return [(one.labels | {"__name__": one.name}, one.value) for metric in registry.collect() for one in metric.samples]


if __name__ == "__main__":
    print(json.dumps([sample for node in sys.argv[1:] for sample in samples(json.loads(node))]))
