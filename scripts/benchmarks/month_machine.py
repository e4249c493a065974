"""Judges the operations of the month by what the simulated machines and the simulated Nova have seen."""

import collections
import contextlib
import json
import threading
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import loader
from endpoint import Endpoint
from month_report import AFTERMATH_S, Kind, Report, clock, say
from month_site import Site

from cluster import until

# After a takeover an event waits 32.5 s, and a retry up to 60 s.
NOVA_LIMIT_S = 100
# The simulator notices a start within 0.1 s, unless it lacks CPU time.
BOOT_S = 1


@dataclass
class Outcome:
    """The state after an operation, and how often each event must occur in it. Other events must not occur."""

    state: str
    events: dict[str, int] = field(default_factory=dict)
    boots_ramdisk: bool = False


ERASURE = {"erase_devices_metadata": 1, "delete_configuration": 1, "erase_devices": 1}
OUTCOMES = {
    "deploy": Outcome("running", {"write_image": 1, "boot from disk": 1}, boots_ramdisk=True),
    "reboot": Outcome("running", {"boot from disk": 1}),
    "stop": Outcome("stopped"),
    "start": Outcome("running", {"boot from disk": 1}),
    "release": Outcome("available", ERASURE, boots_ramdisk=True),
    "remove": Outcome("removed"),
    "add": Outcome("available", ERASURE, boots_ramdisk=True),
    "update": Outcome("running", {"job": 1, "boot from disk": 1}),
}


def label(entry: dict[str, Any]) -> str:
    """The name in `Outcome.events` of an entry of the activity log; empty if it is not counted."""
    match entry.get("event"):
        case "boot":
            return "boot from disk" if entry["device"] == "disk" else "boot of the ramdisk"
        case "step-started":
            return str(entry["step"])
        case "job-received":
            return "job"
        case "harm":
            return f"harm ({entry['harm']})"
    return ""


class Nova:
    """Reads single servers, because the control endpoint lists only 1,000."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.api = Endpoint(port)

    def log_in(self) -> None:
        body = {"auth": {"identity": {"password": {"user": {"name": "baton", "password": "password"}}}}}
        url = f"http://127.0.0.1:{self.port}/identity/v3/auth/tokens"
        with urllib.request.urlopen(url, json.dumps(body).encode(), timeout=30) as response:
            self.api.login = {"X-Auth-Token": response.headers["X-Subject-Token"]}

    def power(self, instance: str) -> str | None:
        status, body = self.api.request("GET", f"/compute/v2.1/servers/{instance}")
        if status == 401:
            self.log_in()
        return {1: "on", 4: "off"}.get(body["server"]["OS-EXT-STS:power_state"]) if status == 200 else None


class Machine:
    """Whoever holds `lock` may ask for operations, so each event at the machine belongs to one operation or none."""

    def __init__(self, site: Site, nova: Nova, report: Report, number: int, bmc: dict[str, Any]) -> None:
        self.site, self.nova, self.report, self.number, self.bmc = site, nova, report, number, bmc
        self.name = loader.name(number)
        self.path = f"/v1/nodes/{self.name}"
        self.is_redfish = bmc["power_interface"] == "redfish"
        self.lock = threading.Lock()
        # That of an `Outcome`, or `failed`: then the machine is left as it is, for the diagnosis.
        self.state = "running"
        self.failed_at: float | None = None
        self.uuid = ""
        self.instance: str | None = None
        self.read = {"journal": 0, "activity": 0}
        # The latest requests, events and faults: enough for two operations.
        self.trace: collections.deque[tuple[float, str]] = collections.deque(maxlen=30)

    def simulator(self, part: str = "", method: str = "GET", body: object = None) -> Any:
        return self.site.control.must(method, f"/v1/machines/{self.number}{part}", body)

    def note(self, text: str) -> None:
        self.trace.append((time.time(), text))

    def find(self, kind: Kind, text: str, since: float, until: float | None = None) -> None:
        trace = "".join(f"\n    {clock(at)} {what}" for at, what in sorted(self.trace) if at > since - AFTERMATH_S)
        self.report.find(kind, f"{self.name} ({self.uuid}): {text}{trace}", since, until or time.time())

    def news(self) -> list[dict[str, Any]]:
        """What the machine has logged since the last call."""
        entries = []
        for log, after in self.read.items():
            page = self.simulator(f"/{log}?after={after}")
            self.read[log] = page["written"]
            entries += [one | {"at": time.time() + (one["at_ms"] - page["now_ms"]) / 1000} for one in page["entries"]]
        for entry in entries:
            if what := label(entry) or entry.get("edge"):
                self.trace.append((entry["at"], f"machine: {what}"))
        return entries

    def check_rest(self) -> None:
        """Between operations, the power must not change."""
        for entry in self.news():
            if "edge" in entry:
                self.find(Kind.UNASKED, f"{entry['edge']} while {self.state}", entry["at"], entry["at"])

    def check_nova(self, since: float) -> None:
        if instance := self.instance:
            power = self.simulator()["power"]
            try:
                until(f"Nova has {instance} as {power}", lambda: self.nova.power(instance) == power, NOVA_LIMIT_S, 1)
            except RuntimeError as error:
                self.find(Kind.MISSED, str(error), since)

    def check_outcome(self, name: str, since: float) -> None:
        outcome, entries = OUTCOMES[name], self.news()
        found, wanted = collections.Counter(filter(None, map(label, entries))), collections.Counter(outcome.events)
        starts = sum(one.get("edge") in ("on", "reset", "nmi") for one in entries)
        boots = found["boot from disk"] + found["boot of the ramdisk"]
        if outcome.boots_ramdisk and found.pop("boot of the ramdisk", 0) > 1:
            # That is how a takeover continues if the machine was booting from the former conductor.
            self.report.count("operations that booted the ramdisk again", since)
            say(f"{self.name}: {name} from {clock(since)} booted the ramdisk again")
        finished = [one["step"] for one in entries if one.get("event") == "step-finished"]
        if extra := found - wanted:
            kind = Kind.TWICE if extra.keys() <= wanted.keys() else Kind.UNASKED
            self.find(kind, f"{name} also caused {dict(extra)}; finished steps: {finished}", since)
        elif starts > boots:
            self.find(Kind.UNASKED, f"{name} started the machine {starts} times for {boots} boots", since)
        if missing := {*(wanted - found)} | {one["step"] for one in entries if "step" in one} - {*finished}:
            raise RuntimeError(f"at its end, the machine lacks {missing}")
        if (power := self.simulator()["power"]) != ("on" if outcome.state == "running" else "off"):
            raise RuntimeError(f"at its end, the machine is {power}")

    @contextlib.contextmanager
    def operation(self, name: str) -> Iterator[None]:
        """The body asks for the operation, and waits until baton reports its end."""
        since = time.time()
        self.report.count(f"operations: {name}", since)
        try:
            self.check_rest()
            yield
            time.sleep(BOOT_S)
            self.check_outcome(name, since)
            self.check_nova(since)
            self.state = OUTCOMES[name].state
        except Exception as error:
            self.state = "failed"
            self.failed_at = since
            self.news()
            self.find(Kind.FAILED, f"{name}: {error}", since)


def machines(site: Site, report: Report) -> list[Machine]:
    """Also tells Nova of the instances with which the month begins."""
    nova, nodes = Nova(site.nova.port), {node["name"]: node for node in site.listed("instance_uuid")}
    found = [Machine(site, nova, report, number, bmc) for number, bmc in enumerate(site.farms[0].bmcs())]
    for machine in found:
        machine.uuid, machine.instance = (nodes[machine.name][key] for key in ("uuid", "instance_uuid"))
        site.nova.must("PUT", "/control/servers", {"id": machine.instance, "on": True})
        machine.news()
    return found
