"""Watches the site during the month: alerts, logs, exits of conductors, and resources."""

import collections
import contextlib
import datetime
import itertools
import pathlib
import re
import statistics
import threading
import time
from dataclasses import dataclass

from month_machine import Machine
from month_report import Kind, Report, clock
from month_site import Site

from cluster import Conductor, memory_of

# Shorter than the evaluation interval of Prometheus, so that no alert is missed.
EVERY_S = 5
# The sessions of each BMC take a request, so only about this many BMCs are asked.
BMCS = 200
# Allowed for the noise of allocators and of the operations in progress.
TOLERANCE = 1.05
# Time, level, and the message without its fields.
LINE = re.compile(r"(\S+)Z +(ERROR|WARN|INFO) (.*?)(?: \w+=|$)")


@dataclass
class Sample:
    at: float
    pids: list[int]
    values: dict[str, float]


def idle_seconds() -> float:
    return float(pathlib.Path("/proc/uptime").read_text().split()[1])


class Monitor:
    def __init__(self, site: Site, report: Report, machines: list[Machine]) -> None:
        self.site, self.report, self.machines = site, report, machines
        self.samples: list[Sample] = []
        self.begin, self.idle = time.time(), idle_seconds()
        self.alerts: set[str] = set()
        self.warnings: collections.Counter[str] = collections.Counter()
        self.offsets = {one: one.config.with_name("again.log").stat().st_size for one in site.conductors}

    def run(self, ended: threading.Event) -> None:
        while not ended.wait(EVERY_S):
            self.check_alerts_and_logs()
            if self.site.restarting.acquire(blocking=False):
                try:
                    self.check_processes()
                    # A process may end meanwhile.
                    with contextlib.suppress(FileNotFoundError, IndexError):
                        self.sample()
                finally:
                    self.site.restarting.release()

    def check_alerts_and_logs(self) -> None:
        for alert in self.site.prometheus.must("GET", "/api/v1/alerts")["data"]["alerts"]:
            name = f"{alert['labels']}, active since {alert['activeAt']}"
            if alert["state"] == "firing" and name not in self.alerts:
                self.alerts.add(name)
                self.report.find(Kind.ALERT, f"{name}, value {float(alert['value']):g}", time.time())
        for conductor in self.site.conductors:
            with conductor.config.with_name("again.log").open("rb") as log:
                log.seek(self.offsets[conductor])
                for line in itertools.takewhile(lambda line: line.endswith(b"\n"), log):
                    self.offsets[conductor] += len(line)
                    self.check_line(conductor, line.decode(errors="replace").rstrip())

    def check_line(self, conductor: Conductor, line: str) -> None:
        """A line without a level, such as a panic, counts as an error."""
        if line.startswith(f"conductor {conductor.host} serves "):
            return  # Its standard output goes to the same file.
        found = LINE.match(line)
        at = datetime.datetime.fromisoformat(f"{found[1]}+00:00").timestamp() if found else time.time()
        is_new = conductor in self.site.upgraded and at >= self.site.upgraded[conductor]
        if not found or found[2] == "ERROR":
            self.report.find(Kind.ERROR, f"{conductor.host}: {line}", at, at, is_new)
        elif found[2] == "WARN" and is_new:
            self.warnings[re.sub(r"[\da-f-]{36}|\d+", "N", found[3])] += 1

    def check_processes(self) -> None:
        """Starts a conductor again that has exited, as systemd does."""
        for one in self.site.conductors:
            if one.process and (status := one.process.poll()) is not None:
                is_new = one in self.site.upgraded
                self.report.find(Kind.ERROR, f"{one.host} exited with {status}", time.time(), is_new=is_new)
                if is_new:
                    self.site.run_new(one)
                else:
                    one.restart(self.site.binary)

    def sample(self) -> None:
        """Sums over the conductors, because these stay the same when nodes move."""
        pids, asked = [one.pid for one in self.site.conductors], self.machines[:: max(1, len(self.machines) // BMCS)]
        sessions = [sum(map(len, one.simulator()["sessions"].values())) for one in asked]
        values = {
            "memory, MiB": sum(map(memory_of, pids)),
            "disk, MiB": sum(one.disk() for one in self.site.conductors),
            "open files": sum(len(list(pathlib.Path(f"/proc/{pid}/fd").iterdir())) for pid in pids),
            "BMC sessions": statistics.mean(sessions) * len(self.machines),
        }
        self.samples.append(Sample(time.time(), pids, values))

    def check_growth(self) -> None:
        """In the longest time without a restart after the first quarter, compares the last third with the first.

        It compares a median with a peak, because the log and the store grow and shrink in cycles.
        """
        quarter = self.samples[0].at + (self.samples[-1].at - self.samples[0].at) / 4
        later = itertools.groupby((one for one in self.samples if one.at >= quarter), lambda one: one.pids)
        steady = max((list(group) for _, group in later), key=len)
        third = max(1, len(steady) // 3)
        for name in steady[0].values:
            early = max(one.values[name] for one in steady[:third])
            late = statistics.median(one.values[name] for one in steady[-third:])
            if late > early * TOLERANCE:
                text = f"{name}: at most {early:,.0f} until {clock(steady[third - 1].at)}, then a median of {late:,.0f}"
                self.report.find(Kind.GROWTH, text, steady[-third].at, steady[-third].at)

    def check_nodes(self) -> None:
        """At the end, no node may be in a state that only an operator ends."""
        by_name = {one.name: one for one in self.machines}
        for node in self.site.listed("provision_state,maintenance,maintenance_reason,last_error"):
            if node["maintenance"] or node["provision_state"] not in ("active", "available"):
                machine = by_name[node["name"]]
                text = ", ".join(f"{key}: {value}" for key, value in node.items() if value and key != "links")
                at = machine.failed_at or time.time()
                self.report.find(Kind.OPERATOR, text, at, at)

    def table(self) -> None:
        idle = (idle_seconds() - self.idle) / (time.time() - self.begin)
        print(f"\non average, {idle:.2f} cores of this computer were idle")
        print(f"\n{'all conductors':14}" + "".join(f"{name:>15}" for name in self.samples[0].values))
        for sample in self.samples[:: max(1, len(self.samples) // 20)]:
            print(f"{clock(sample.at):14}" + "".join(f"{value:15,.0f}" for value in sample.values.values()))
        print("\nwarnings of the new program, which have no goal:")
        for message, count in self.warnings.most_common():
            print(f"{count:8,} {message}")
