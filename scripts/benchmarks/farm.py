"""Simulated BMCs in processes of their own, beside those of `baton dev`.

A process opens only so many files, and each kept-alive Redfish connection is one at either end: a fleet with more
Redfish machines than that is served by several simulators.
"""

import collections
import concurrent.futures
import contextlib
import pathlib
import resource
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from typing import IO, Any

from endpoint import Endpoint

# Left of the process's files for everything but the BMCs' connections.
FILES_SPARE = 3000
ENROLLED_AT_ONCE = 32
ENROLL_LIMIT_S = 600
ENROLL_LOOK_S = 0.1
# Of the first one; the next ones have the next ports. `baton dev` uses none of them.
REDFISH_PORT = 8444
CONTROL_PORT = 8544
PAGE = 1000


def redfish_max() -> int:
    """How many Redfish machines one process can serve."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[1] - FILES_SPARE


def skip(printed: IO[str]) -> None:
    """Reads whatever a process prints from now on, so that it does not fill the pipe."""
    threading.Thread(target=collections.deque, args=[printed, 0], daemon=True).start()


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[subprocess.Popen[str]]:
    """A process that has printed its first line. It is killed at the end."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            if not (process.stdout and process.stdout.readline()):
                raise RuntimeError(f"{' '.join(command)} did not start")
            yield process
        finally:
            process.kill()


class Farm:
    """One `baton bmc-sim` whose machines continue the fleet's numbers at `first`. All but `ipmi` have Redfish."""

    def __init__(
        self,
        binary: str,
        number: int,
        first: int,
        count: int,
        directory: str,
        ipmi: int = 0,
        options: Sequence[str] = ("--power=alternate",),
    ) -> None:
        self.first = first
        self.count = count
        self.control = Endpoint(CONTROL_PORT + number, timeout=60.0)
        self.ca = str(pathlib.Path(directory) / f"farm-{number}-ca.pem")
        command = [binary, "bmc-sim", f"--ipmi={ipmi}", f"--redfish={count - ipmi}", *options]
        command += [f"--ipmi-port={REDFISH_PORT + number}", f"--redfish-port={REDFISH_PORT + number}"]
        command += [f"--control-port={self.control.port}"] + ([] if "--no-tls" in options else [f"--ca-file={self.ca}"])
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout
        if not self.process.stdout.readline():
            raise RuntimeError(f"the simulator on port {self.control.port} did not start")
        skip(self.process.stdout)

    def inject(self, *faults: object) -> None:
        self.control.must("PUT", "/v1/faults", {"machines": "all", "faults": faults})

    def driver_info(self, machine: dict[str, Any]) -> dict[str, str]:
        if machine["ipmi"]:
            address, port = machine["ipmi"].split(":")
            return {"ipmi_address": address, "ipmi_port": port, "ipmi_username": "admin", "ipmi_password": "password"}
        login = {"redfish_username": "admin", "redfish_password": "password"}
        return login | {"redfish_address": machine["redfish"], "redfish_verify_ca": self.ca}

    def bmcs(self) -> Iterator[dict[str, Any]]:
        """For each machine, the fields with which a node of `fake-hardware` uses its BMC."""
        for offset in range(0, self.count, PAGE):
            for machine in self.control.must("GET", f"/v1/machines?offset={offset}&limit={PAGE}")["machines"]:
                power, bios = ("ipmitool", "fake") if machine["ipmi"] else ("redfish", "redfish")
                interfaces = {"power_interface": power, "management_interface": power, "bios_interface": bios}
                yield interfaces | {"driver_info": self.driver_info(machine)}

    def enroll(self, apis: list[Endpoint]) -> None:
        """Every machine to `available`, through these by turns."""
        with concurrent.futures.ThreadPoolExecutor(ENROLLED_AT_ONCE) as threads:
            list(threads.map(lambda n: self.enroll_one(n, apis[n % len(apis)]), range(self.count)))

    def enroll_one(self, machine: int, api: Endpoint) -> None:
        name = f"sim-{self.first + machine:05}"
        info = self.driver_info(self.control.must("GET", f"/v1/machines/{machine}"))
        node = {"name": name, "driver": "redfish", "driver_info": info, "resource_class": "baremetal"}
        api.must("POST", "/v1/nodes", node)
        end = time.monotonic() + ENROLL_LIMIT_S
        verbs = {"enroll": "manage", "manageable": "provide"}
        while time.monotonic() < end:
            node = api.must("GET", f"/v1/nodes/{name}?fields=provision_state,power_state,last_error")
            state = node["provision_state"]
            if state == "available" and node["power_state"]:
                return
            if state == "enroll" and node["last_error"]:
                raise RuntimeError(f"{name}: {node['last_error']}")
            if verb := verbs.get(state):
                # A refusal means that the node has moved meanwhile.
                api.request("PUT", f"/v1/nodes/{name}/states/provision", {"target": verb})
            time.sleep(ENROLL_LOOK_S)
        raise RuntimeError(f"{name} was not available after {ENROLL_LIMIT_S} s")

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(20)
        except subprocess.TimeoutExpired:
            self.process.kill()


def shares(redfish: int) -> tuple[int, list[int]]:
    """How many Redfish machines the first simulator serves, and each further one."""
    most = redfish_max()
    first = min(redfish, most)
    rest = redfish - first
    further = -(-rest // most)
    return first, [rest // further + (n < rest % further) for n in range(further)] if further else []
