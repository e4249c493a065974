"""baton's side of a site: its conductors, and simulated machines with Redfish."""

import base64
import json
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import bcrypt

# Seconds after which something that must happen has failed. Only a broken run waits so long.
PATIENCE = 150
PASSWORD = "secret"
AUTHORIZATION = "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode()

# These differ from the defaults only to save time, except the limit of corrections: with the
# default, the sequences of other servers would decide whether a node is held.
CONDUCTOR = {
    "automated_clean": "false",
    "sync_power_state_interval": "2",
    "power_state_sync_max_retries": "1",
    "power_failure_recovery_interval": "2",
    "power_on_interval_ms": "10",
    "power_state_change_timeout": "4",
    "soft_power_off_timeout": "4",
    "power_corrections_max": "1000",
}
NOTIFIER = {"compute_user": '"nova"'}


def until(condition: Callable[[], object], seconds: float) -> bool:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.25)
    return True


def must(what: str, condition: Callable[[], object]) -> None:
    if not until(condition, PATIENCE):
        raise TimeoutError(f"waited in vain for {what}")


def send(port: int, method: str, path: str, body: object = None) -> tuple[int, str]:
    """Returns the status and the body of the response. The status 0 means that there was none."""
    headers = {
        "Authorization": AUTHORIZATION,
        "Content-Type": "application/json",
        "X-OpenStack-Ironic-API-Version": "1.99",
    }
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=PATIENCE) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def call(port: int, method: str, path: str, body: object = None) -> Any:
    """Returns the JSON of a successful response. Retries while baton is busy or not there yet."""
    end = time.monotonic() + PATIENCE
    while True:
        status, text = send(port, method, path, body)
        if 200 <= status < 300:
            return json.loads(text or "null")
        if status not in (0, 409, 503) or time.monotonic() > end:
            raise RuntimeError(f"{method} {path}: {status} {text}")
        time.sleep(0.25)


class Site:
    """Uses the 100 ports from `first_port`. `options` replace defaults; an empty value unsets one."""

    def __init__(self, baton: Path, folder: Path, first_port: int, options: dict[str, str]) -> None:
        self.baton, self.folder, self.first_port, self.options = baton, folder, first_port, options
        self.nova_port, self.control_port, self.redfish_port = first_port, first_port + 1, first_port + 2
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        # The conductor that gets all requests, as if a load balancer had chosen it.
        self.serving = 1

    def port(self, conductor: int, offset: int) -> int:
        return self.first_port + 10 * conductor + offset

    @property
    def api_port(self) -> int:
        return self.port(self.serving, 0)

    @property
    def admin_port(self) -> int:
        return self.port(self.serving, 1)

    def api(self, method: str, path: str, body: object = None) -> Any:
        return call(self.api_port, method, f"/v1{path}", body)

    def admin(self, method: str, path: str, body: object = None) -> Any:
        return call(self.admin_port, method, f"/admin/v1{path}", body)

    def machine(self, number: int, method: str, path: str = "", body: object = None) -> Any:
        return call(self.control_port, method, f"/v1/machines/{number}{path}", body)

    def start(self, machines: int, conductors: int) -> None:
        digest = bcrypt.hashpw(PASSWORD.encode(), bcrypt.gensalt(4)).decode()
        (self.folder / "users").write_text(f"admin:{digest}\nnova:{digest}\n")
        ports = f"--control-port={self.control_port} --redfish-port={self.redfish_port}"
        simulator = f"bmc-sim --ipmi=0 --redfish={machines} --no-tls --power=on --journal=1000 {ports}"
        self.spawn("bmc-sim", *simulator.split())
        for number in range(1, conductors + 1):
            path = self.folder / f"c{number}.toml"
            path.write_text(self.configuration(number, conductors))
            self.spawn(f"c{number}", "run", f"--config={path}")

    def spawn(self, name: str, *arguments: str) -> None:
        with (self.folder / f"{name}.log").open("w") as log:
            command = [str(self.baton), *arguments]
            self.processes[name] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def configuration(self, number: int, conductors: int) -> str:
        conductor, notifier = dict(CONDUCTOR), dict(NOTIFIER)
        for name, value in self.options.items():
            (conductor if name in CONDUCTOR else notifier)[name] = value
        peers = [f"{peer}@127.0.0.1:{self.port(peer, 2)}" for peer in range(1, conductors + 1)]

        def lines(options: dict[str, str]) -> str:
            return "\n".join(f"{name} = {value}" for name, value in options.items() if value)

        return f"""
            [DEFAULT]
            host = "c{number}"
            auth_strategy = "http_basic"
            http_basic_auth_user_file = "{self.folder}/users"
            enabled_hardware_types = ["fake-hardware"]
            enabled_boot_interfaces = ["fake"]
            enabled_deploy_interfaces = ["fake"]
            enabled_power_interfaces = ["fake", "redfish"]
            enabled_management_interfaces = ["fake", "redfish"]
            [api]
            port = {self.port(number, 0)}
            [admin]
            listen = "127.0.0.1:{self.port(number, 1)}"
            [cluster]
            listen = "127.0.0.1:{self.port(number, 2)}"
            data_dir = "{self.folder}/c{number}"
            conductor_id = {number}
            peers = {json.dumps(peers)}
            # A debug build on busy cores would miss the default deadlines.
            heartbeat_interval_ms = 250
            election_timeout_min_ms = 1000
            election_timeout_max_ms = 2000
            session_ttl_ms = 5000
            [sync_pool]
            breaker_open = 1
            breaker_open_max = 2
            [nova]
            auth_type = "none"
            endpoint_override = "http://127.0.0.1:{self.nova_port}/v2.1"
            timeout = 15
            [conductor]
            {lines(conductor)}
            [notifier]
            {lines(notifier)}
        """

    def await_conductors(self) -> None:
        def are_up() -> bool:
            for name, process in self.processes.items():
                if process.poll() is not None:
                    raise RuntimeError(f"{name} has exited: {(self.folder / f'{name}.log').read_text()}")
            status, text = send(self.api_port, "GET", "/v1/drivers")
            drivers = json.loads(text)["drivers"] if status == 200 else []
            return bool(drivers) and len(drivers[0]["hosts"]) == len(self.processes) - 1

        must("the conductors", are_up)

    def adopt(self, number: int, node: str, instance: str) -> None:
        """Makes a running machine the `active` node of an instance, managed by the first conductor."""
        fields = {
            "uuid": node,
            "name": f"m{number}",
            "instance_uuid": instance,
            "driver": "fake-hardware",
            "power_interface": "redfish",
            "management_interface": "redfish",
            "network_interface": "noop",
            "driver_info": {
                "redfish_address": self.machine(number, "GET")["redfish"],
                "redfish_username": "admin",
                "redfish_password": "password",
            },
        }
        self.api("POST", "/nodes", fields)
        self.admin("PUT", f"/nodes/{node}/pin", {"conductor": "c1"})
        self.provision(node, "manage", "manageable")
        self.provision(node, "adopt", "active")

    def provision(self, node: str, verb: str, state: str) -> None:
        self.api("PUT", f"/nodes/{node}/states/provision", {"target": verb})
        must(state, lambda: self.api("GET", f"/nodes/{node}")["provision_state"] == state)

    def kill_first_conductor(self) -> None:
        self.serving = 2
        self.processes["c1"].kill()

        def is_taken_over() -> bool:
            nodes = self.api("GET", "/nodes?fields=conductor")["nodes"]
            return all(node["conductor"] in ("c2", "c3") for node in nodes)

        must("the takeover", is_taken_over)

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
