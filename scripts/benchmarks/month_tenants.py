"""The steady work of the month: the requests of Nova for its tenants, and machines that come and go."""

import concurrent.futures
import hashlib
import http.client
import random
import threading
import time
import urllib.request
import uuid
from typing import Any

import loader
from month_machine import Machine
from month_site import Site, boot_port, real_driver
from suite import Wrong

# keystoneauth's delays, for the 8 retries that docs/how-to/nova.md demands.
RETRY_DELAYS_S = [0.5, 1, 2, 4, 8, 16, 32, 60]
# openstacksdk's `RETRIABLE_STATUS_CODES`, and 0 for no response (`connect_retries`).
RETRIED = {409, 503, 0}
# Nova's `[ironic] api_retry_interval`.
POLL_S = 2
# Longer than it takes until a lost machine is booted again.
OPERATION_LIMIT_S = 400
# The default of `max_concurrent_deploy`.
AT_ONCE = 250
# The share of machines that rest in other states than `running`, so that power sync meets these states too.
RESTING = 0.1
# For each state, the weights of the next operations.
NEXT = {
    "running": {"reboot": 2, "release": 2, "stop": 1},
    "stopped": {"start": 1},
    "available": {"deploy": 9, "remove": 1},
    "removed": {"add": 1},
}


def call(machine: Machine, method: str, path: str, body: Any = None) -> Any:
    """A request through the load balancer, with the retries of openstacksdk."""
    what = f"{method} {path} {body.get('target', '') if isinstance(body, dict) else ''}".rstrip()
    for delay in [0, *RETRY_DELAYS_S]:
        time.sleep(delay)
        begin = time.monotonic()
        try:
            status, response = machine.site.api.request(method, path, body)
        except (OSError, http.client.HTTPException) as error:
            status, response = 0, repr(error)
        is_done = 200 <= status < 300
        if method != "GET" or not is_done:
            machine.note(f"{what}: {status} after {time.monotonic() - begin:.1f} s {'' if is_done else response}")
        if is_done:
            return response
        if status not in RETRIED:
            break
    raise Wrong(f"{what}: {status} {response}")


def change(machine: Machine, kind: str, target: str, state: str, **more: object) -> None:
    """Asks for a `power` or `provision` state, and waits for it."""
    call(machine, "PUT", f"{machine.path}/states/{kind}", {"target": target, **more})
    deadline = time.monotonic() + OPERATION_LIMIT_S
    while True:
        time.sleep(POLL_S)
        node = call(machine, "GET", f"{machine.path}?fields={kind}_state,target_{kind}_state,last_error")
        found, has_ended = node[f"{kind}_state"], not node[f"target_{kind}_state"]
        if has_ended and found == state and not node["last_error"]:
            return
        if has_ended or str(found).endswith(("failed", "error")) or time.monotonic() > deadline:
            raise Wrong(f"the node is in `{found}`; last_error: {node['last_error']}")


def add(machine: Machine) -> None:
    # It stands for a new machine, so it has no rotated password.
    machine.simulator("/credentials", "PUT", {"username": "admin", "password": "password"})
    node = machine.bmc | loader.identity(machine.number) | real_driver(machine.is_redfish)
    machine.uuid = call(machine, "POST", "/v1/nodes", node)["uuid"]
    call(machine, "POST", "/v1/ports", boot_port(machine.number, machine.uuid))
    change(machine, "provision", "manage", "manageable")
    change(machine, "provision", "provide", "available")


class Tenants:
    def __init__(self, site: Site, machines: list[Machine], seed: int) -> None:
        self.machines = machines
        self.rng = random.Random(seed)
        self.operations = 0
        # The operator adds and removes no machines during a rotation of all passwords.
        self.is_fleet_fixed = False
        self.changing: set[Machine] = set()
        # The operator waits until these are idle.
        self.avoided: set[Machine] = set()
        url = f"http://127.0.0.1:{site.control.port}/images/disk.raw"
        with urllib.request.urlopen(url, timeout=30) as image:
            self.image = {"image_source": url, "image_checksum": hashlib.sha256(image.read()).hexdigest()}

    def deploy(self, machine: Machine) -> None:
        machine.instance = str(uuid.uuid4())
        call(machine, "PATCH", machine.path, loader.patch({"instance_uuid": machine.instance}))
        call(machine, "PATCH", machine.path, loader.patch({"instance_info": self.image}))
        call(machine, "GET", f"{machine.path}/validate")
        drive = loader.config_drive(random.Random(machine.instance))
        change(machine, "provision", "active", "active", configdrive=drive)
        if drive["user_data"] not in str(machine.simulator("/disk")["config_drive"]):
            raise Wrong("the disk lacks the config drive of this instance")

    def operate(self, machine: Machine, name: str) -> None:
        with machine.operation(name):
            match name:
                case "deploy":
                    self.deploy(machine)
                case "reboot":
                    change(machine, "power", "rebooting", "power on")
                case "stop":
                    change(machine, "power", "power off", "power off")
                case "start":
                    change(machine, "power", "power on", "power on")
                case "release":
                    machine.instance = None
                    change(machine, "provision", "deleted", "available")
                case "remove":
                    call(machine, "DELETE", machine.path)
                case "add":
                    add(machine)
        self.changing.discard(machine)
        machine.lock.release()

    def choose(self) -> tuple[Machine, str] | None:
        """A machine, which is then locked, and its next operation."""
        states = NEXT.keys() - ({"removed"} if self.is_fleet_fixed else set())
        idle = [one for one in self.machines if one.state in states and not (one.lock.locked() or one in self.avoided)]
        if not idle:
            return None
        resting = [one for one in idle if one.state != "running"]
        machine = self.rng.choice(resting if len(resting) > RESTING * len(self.machines) else idle)
        if not machine.lock.acquire(blocking=False):
            return None
        (name,) = self.rng.choices(list(NEXT[machine.state]), list(NEXT[machine.state].values()))
        if name == "remove" and self.is_fleet_fixed:
            name = "deploy"
        if name in ("add", "remove"):
            self.changing.add(machine)
        return machine, name

    def run(self, rate: float, ended: threading.Event) -> None:
        """Begins `rate` operations a second, however long they take, if so many machines are idle."""
        due, begun = time.monotonic(), []
        with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as threads:
            while not ended.wait(due - time.monotonic()):
                due += self.rng.expovariate(rate)
                if chosen := self.choose():
                    begun.append(threads.submit(self.operate, *chosen))
        self.operations = len([one.result() for one in begun])
