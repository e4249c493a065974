"""A cluster started by `baton dev`, driven from outside: its processes, its API, its simulated BMCs.

Standard library only, so that a bench needs nothing but Python and the binary.
"""

import contextlib
import http.client
import os
import pathlib
import re
import shlex
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, ClassVar, TypeVar

from endpoint import Endpoint
from farm import Farm, shares, skip
from figures import Figure

# The limit of a start is the sum. Enrollment is several times faster than this.
START_LIMIT_S = 1200
START_LIMIT_PER_NODE_S = 0.02
PAGE = 1000
# Power sync alone never has this many reads waiting in a conductor.
WAITING_MAX = 1000

Found = TypeVar("Found")


class Conductor:
    # Known once the cluster has started.
    pid: int
    config: pathlib.Path

    def __init__(self, number: int, api_port: int) -> None:
        self.number = number
        self.host = f"conductor-{number}"
        self.api = Endpoint(api_port)
        self.admin = Endpoint(api_port + 1)
        self.process: subprocess.Popen[bytes] | None = None

    def kill(self, how: int = signal.SIGKILL) -> None:
        os.kill(self.pid, how)

    def restart(self, binary: str, settings: dict[str, str] | None = None) -> None:
        if self.process:
            self.process.wait()
        with self.config.with_name("again.log").open("ab") as log:
            command = [
                *shlex.split(os.environ.get("BATON_BENCH_WRAPPER", "")),
                binary,
                "run",
                "--config",
                str(self.config),
            ]
            env = os.environ | (settings or {})
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env)
        self.pid = self.process.pid

    def has_ended(self) -> bool:
        return not pathlib.Path(f"/proc/{self.pid}/exe").exists()

    def check(self) -> None:
        """Raises what `until` does not retry, if the process of `restart` has ended."""
        if self.process and self.process.poll() is not None:
            log = self.config.with_name("again.log").read_text().splitlines()[-5:]
            raise subprocess.SubprocessError("\n".join([f"{self.host} has ended with {self.process.returncode}", *log]))

    def disk(self) -> float:
        """MiB that its data directory takes."""
        blocks = 0
        for directory, _, files in os.walk(self.config.with_name("data")):
            for file in files:
                with contextlib.suppress(FileNotFoundError):
                    blocks += pathlib.Path(directory, file).stat().st_blocks
        return blocks / 2048


class Cluster:
    """`baton dev` with this many machines; use as a context. `keep` is a data directory that outlasts it."""

    # The program that simulates and enrolls the machines, if not that of the conductors.
    harness: ClassVar[str | None] = None

    process: subprocess.Popen[str]
    image: str
    nova: Endpoint
    start_seconds: float

    def __init__(
        self,
        binary: str,
        nodes: int,
        redfish: int,
        interval: int,
        port: int = 7385,
        conductors: int = 3,
        power_delay: int = 0,
        keep: str | None = None,
    ) -> None:
        self.binary = binary
        self.nodes = nodes
        self.redfish = redfish
        self.interval = interval
        self.control = Endpoint(port + 5, timeout=60.0)
        self.farms: list[Farm] = []
        redfish, self.farmed = shares(redfish)
        self.conductors = [Conductor(n, port + 10 * (n - 1)) for n in range(1, conductors + 1)]
        self.keep = keep
        self.is_reused = bool(keep and pathlib.Path(keep, "conductor-1").exists())
        self.data = keep or tempfile.mkdtemp(prefix="baton-fleet-", dir=os.environ.get("BATON_BENCH_DIR"))
        self.simulator = self.harness or binary
        self.command = [self.simulator, "dev", f"--nodes={nodes - sum(self.farmed)}", f"--redfish={redfish}"]
        self.command += [f"--sync-interval={interval}", f"--power-delay={power_delay}", f"--api-port={port}"]
        self.command += [f"--conductors={conductors}", f"--data-dir={self.data}"]
        if self.simulator != binary:
            self.command.append(f"--program={binary}")

    def __enter__(self) -> "Cluster":
        begin = time.monotonic()
        self.process = subprocess.Popen(self.command, stdout=subprocess.PIPE, text=True)
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        self.start_seconds = time.monotonic() - begin
        return self

    def start(self) -> None:
        """Waits until the cluster serves, and adds the machines of further simulators."""
        assert self.process.stdout
        limit = threading.Timer(START_LIMIT_S + START_LIMIT_PER_NODE_S * self.nodes, self.process.terminate)
        limit.daemon = True
        limit.start()
        for line in self.process.stdout:
            if found := re.match(r"conductor (\d)\s+process (\d+), log (\S+)", line):
                conductor = self.conductors[int(found[1]) - 1]
                conductor.pid = int(found[2])
                conductor.config = pathlib.Path(found[3]).with_name("baton.toml")
            if found := re.match(r"image\s+(\S+)", line):
                self.image = found[1]
            if found := re.match(r"compute\s.*http://127.0.0.1:(\d+)/", line):
                self.nova = Endpoint(int(found[1]))
            if line.startswith("machine "):
                print(line, end="", flush=True)
            if line.startswith("stop"):
                break
        else:
            limit.cancel()
            raise RuntimeError("the cluster did not start")
        limit.cancel()
        skip(self.process.stdout)
        first = self.nodes - sum(self.farmed)
        for number, count in enumerate(self.farmed):
            self.farms.append(Farm(self.simulator, number, first, count, self.data))
            self.farms[-1].enroll([conductor.api for conductor in self.conductors])
            first += count

    def stop_processes(self) -> None:
        for conductor in self.conductors:
            if conductor.process:
                conductor.process.kill()
                conductor.process.wait()
        for farm in self.farms:
            farm.stop()

    def __exit__(self, *_: object) -> None:
        self.stop_processes()
        self.process.send_signal(signal.SIGINT)
        try:
            self.process.wait(60)
        except subprocess.TimeoutExpired:
            self.process.kill()
        if not self.keep:
            subprocess.run(["rm", "-rf", self.data], check=False)

    # --- Looking ---------------------------------------------------------------------------------

    def enrollment(self) -> Figure:
        return Figure("enrollment by `baton dev`", self.nodes / self.start_seconds, "nodes/s")

    def roles(self) -> tuple[Conductor, list[Conductor]]:
        """The leader, and the followers."""

        def leaders() -> list[Conductor]:
            members = self.conductors[0].admin.must("GET", "/admin/v1/members")["members"]
            hosts = [one["host"] for one in members if one["leader"]]
            return [one for one in self.conductors if one.host in hosts]

        leader = until("a leader", leaders)[0]
        return leader, [one for one in self.conductors if one is not leader]

    def listed(self, fields: str, by: Conductor | None = None, select: str = "") -> Iterator[Any]:
        """The names and these fields of nodes, as `by` sees them; the first conductor, if none is named."""
        marker = ""
        while True:
            path = f"/v1/nodes?fields=uuid,name,{fields}&limit={PAGE}{select}{marker}"
            page = (by or self.conductors[0]).api.must("GET", path)["nodes"]
            yield from page
            if len(page) < PAGE:
                return
            marker = f"&marker={page[-1]['uuid']}"

    def owned(self, by: Conductor) -> dict[str, set[str]]:
        """Names of nodes by the host that owns them, as `by` sees it."""
        owned: dict[str, set[str]] = {}
        for node in self.listed("conductor", by):
            owned.setdefault(node["conductor"], set()).add(node["name"])
        return owned

    def simulators(self) -> Iterator[tuple[Endpoint, int, int, int]]:
        """Control endpoint, number of the first machine, number of machines and process of each simulator."""
        yield self.control, 0, self.nodes - sum(self.farmed), self.process.pid
        for farm in self.farms:
            yield farm.control, farm.first, farm.count, farm.process.pid

    def contacts(self, pages: int | None = None) -> tuple[dict[str, tuple[float | None, float | None]], float]:
        """`machine -> (first_ms, last_ms)` and the time now, all on the clock of the first simulator.

        `pages` limits this to the first machines of each simulator.
        """
        contacts, clock = {}, self.farm_clock()
        for control, number, count, _ in self.simulators():
            behind = 0 if control is self.control else clock - self.farm_clock(control)
            for offset in range(0, count, PAGE)[:pages]:
                page = control.must("GET", f"/v1/contacts?offset={offset}&limit={PAGE}")["contacts"]
                for machine, *times in page:
                    first, last = (None if at is None else at + behind for at in times)
                    contacts[f"sim-{number + machine:05}"] = first, last
        return contacts, time.monotonic() * 1000 + clock

    def farm_clock(self, control: Endpoint | None = None) -> float:
        """A simulator's milliseconds minus ours; the first one's, if none is named."""
        before = time.monotonic()
        now: float = (control or self.control).must("GET", "/v1/contacts?offset=0&limit=1")["now_ms"]
        return now - (before + time.monotonic()) / 2 * 1000

    def counted(self, *names: str) -> int:
        """The sum over all simulators of these of their counters."""
        total = 0
        for control, *_ in self.simulators():
            found = control.must("GET", "/v1/counters")
            for name in names:
                found = found[name]
            total += found if isinstance(found, int) else sum(found.values())
        return total

    def reset_counters(self) -> None:
        for control, *_ in self.simulators():
            control.must("DELETE", "/v1/counters")

    def is_settled(self) -> bool:
        admin = self.conductors[0].admin
        roles = [one["role"] for one in admin.must("GET", "/admin/v1/members")["members"]]
        if len(roles) != len(self.conductors) or "learner" in roles:
            return False
        synced = admin.must("GET", "/admin/v1/staleness?worst=0")["synced"]
        waiting = [pool.get("waiting") for pool in admin.must("GET", "/admin/v1/bmcs")["pools"]]
        return synced == self.nodes and all(one and one["sync"] < WAITING_MAX for one in waiting)

    def settle(self, limit: float) -> None:
        """Waits until all conductors vote, and the reads that a takeover caused have ended."""
        until("the end of the takeover", self.is_settled, limit, every=1)

    def silence(self, fraction: float) -> set[str]:
        """Makes this share of all machines silent; their names."""
        fault = {"machines": "all", "fraction": fraction, "faults": [{"kind": "silent"}]}
        silent: set[str] = set()
        for control, number, count, _ in self.simulators():
            control.must("PUT", "/v1/faults", fault)
            for offset in range(0, count, PAGE):
                page = control.must("GET", f"/v1/machines?offset={offset}&limit={PAGE}")["machines"]
                silent |= {f"sim-{number + offset + place:05}" for place, one in enumerate(page) if one["faults"]}
        return silent

    def alive(self, by: Conductor) -> set[str]:
        answer = by.api.must("GET", "/v1/conductors")
        return {one["hostname"] for one in answer["conductors"] if one["alive"]}

    def cpu(self) -> float:
        """CPU seconds that the running conductors have used."""
        return sum(cpu_of(conductor.pid) for conductor in self.conductors)

    def memory(self) -> float:
        """Resident MiB of the largest conductor."""
        return max(memory_of(conductor.pid) for conductor in self.conductors)


def proc_field(pid: int, file: str, name: str) -> int:
    return int(pathlib.Path(f"/proc/{pid}/{file}").read_text().split(f"{name}:")[1].split()[0])


def memory_of(pid: int, field: str = "VmRSS") -> float:
    """Resident MiB of a process; with `VmHWM`, its peak."""
    return proc_field(pid, "status", field) / 1024


def reset_peak(pid: int) -> float:
    """Lowers the peak of a process to its resident MiB, and returns these."""
    pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
    return memory_of(pid)


def cpu_of(pid: int) -> float:
    """CPU seconds that a process has used."""
    stat = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(stat[11]) + int(stat[12])) / os.sysconf("SC_CLK_TCK")


def until(what: str, condition: Callable[[], Found], limit: float = 60.0, every: float = 0.05) -> Found:
    """What the condition gives, once that is something."""
    end = time.monotonic() + limit
    cause = ""
    while time.monotonic() < end:
        try:
            if found := condition():
                return found
            cause = ""
        except (OSError, http.client.HTTPException, RuntimeError) as error:
            cause = f" ({error})"
        time.sleep(every)
    raise RuntimeError(f"gave up waiting: {what}{cause}")


def percentile(values: Iterable[float], percent: float) -> float:
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(len(ordered) * percent / 100))] if ordered else float("nan")
