"""The processes of the month: the realistic fleet with machines that boot, Nova, HAProxy and Prometheus."""

import json
import pathlib
import subprocess
import threading
import time
from collections.abc import Iterator
from subprocess import DEVNULL, PIPE, STDOUT
from typing import Any

import loader
from endpoint import Endpoint
from realistic import Realistic
from suite import Wrong

from cluster import Conductor, until

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
# The default of `[conductor] sync_power_state_interval`.
INTERVAL_S = 120
# Below the ports of the conductors.
BALANCER_PORT, NOVA_PORT, PROMETHEUS_PORT = 7380, 7381, 7382
# Enough for two takeovers that each wait 125 s for a command to a BMC.
COMMAND_LIMIT_S = 300

# No timer or limit differs from its default. The fake interfaces and discovery only serve to load the records.
CONFIG = """[DEFAULT]
host = "{host}"
enabled_hardware_types = ["ipmi", "redfish", "fake-hardware"]
enabled_bios_interfaces = ["no-bios", "redfish", "fake"]
enabled_boot_interfaces = ["ipxe", "redfish-virtual-media", "fake"]
enabled_deploy_interfaces = ["direct", "fake"]
enabled_firmware_interfaces = ["no-firmware", "redfish"]
enabled_management_interfaces = ["ipmitool", "redfish", "fake"]
enabled_power_interfaces = ["ipmitool", "redfish", "fake"]
[auto_discovery]
enabled = true
driver = "fake-hardware"
[agent]
# The simulated agents have no TLS.
require_tls = false
deploy_logs_local_path = "{data}-agent-logs"
[deploy]
listen = "127.0.0.1:{files}"
[api]
port = {api}
[admin]
listen = "127.0.0.1:{admin}"
[cluster]
data_dir = "{data}"
listen = "127.0.0.1:{listen}"
advertise = "127.0.0.1:{advertise}"
join = {join}
"""
SERVICES = """[conductor]
file_url_allowed_paths = ["{files}"]
deploy_kernel = "file://{files}/kernel"
deploy_ramdisk = "file://{files}/ramdisk"
bootloader = "{files}/bootloader"
[nova]
auth_type = "password"
auth_url = "http://127.0.0.1:{nova}/identity/v3"
username = "baton"
password = "password"
project_name = "service"
"""


def haproxy_config(conductors: list[Conductor]) -> str:
    """That of the manual, on loopback and without TLS."""
    manual = (REPOSITORY / "docs/how-to/create-a-cluster.md").read_text()
    text = manual.split("```haproxy\n")[1].split("    server c1")[0].replace(" check-ssl verify none", "")
    servers = "".join(f"    server {one.host} 127.0.0.1:{one.api.port}\n" for one in conductors)
    return text.replace("bind :6385", f"bind 127.0.0.1:{BALANCER_PORT}") + servers


def real_driver(is_redfish: bool) -> dict[str, str]:
    """The fields with which a node boots and deploys its machine."""
    return {
        "driver": "redfish" if is_redfish else "ipmi",
        "boot_interface": "redfish-virtual-media" if is_redfish else "ipxe",
        "deploy_interface": "direct",
        "bios_interface": "redfish" if is_redfish else "no-bios",
        "firmware_interface": "redfish" if is_redfish else "no-firmware",
    }


def boot_port(number: int, node: str) -> dict[str, str]:
    """The port from which a simulated machine boots."""
    return {"node_uuid": node, "address": f"02:5a:{number.to_bytes(3, 'big').hex(':')}:01"}


class Site(Realistic):
    """Starts with the old program, and with an instance on each machine."""

    # The first reads would take two minutes, and tenants need not wait for them.
    awaits_reads = False

    def __init__(self, old: str, new: str, nodes: int, keep: str | None) -> None:
        super().__init__(old, nodes, nodes * 4 // 5, INTERVAL_S, keep=keep)
        self.new = self.simulator = new
        self.files = pathlib.Path(self.data, "files")
        self.template = CONFIG + SERVICES.format(files=self.files, nova=NOVA_PORT)
        scripts = [f"--boot-script=http://127.0.0.1:{one.api.port + 3}/boot.ipxe" for one in self.conductors]
        self.simulator_options = ["--agents=127.0.0.1", *scripts]
        # Nova sets no timeout, so HAProxy's two minutes apply.
        self.api = Endpoint(BALANCER_PORT, timeout=130)
        self.prometheus = Endpoint(PROMETHEUS_PORT)
        # When each conductor first started the new program.
        self.upgraded: dict[Conductor, float] = {}
        # Held while a conductor is down on purpose.
        self.restarting = threading.Lock()
        self.is_stopped = False

    def stop_processes(self) -> None:
        self.is_stopped = True
        super().stop_processes()

    def start(self) -> None:
        self.files.mkdir(parents=True)
        for name in "kernel", "ramdisk", "bootloader":
            (self.files / name).write_text(name)
        shim = REPOSITORY / "chaos-tests/src/blackbox/faults.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", self.files / "faults.so", shim, "-ldl"], check=True)
        self.spawn("nova", self.new, "compute-sim", f"--listen=127.0.0.1:{NOVA_PORT}")
        self.nova = Endpoint(NOVA_PORT)
        super().start()
        (self.files / "haproxy.cfg").write_text(haproxy_config(self.conductors))
        self.spawn("haproxy", "haproxy", "-f", f"{self.files}/haproxy.cfg")
        until("HAProxy", lambda: self.api.must("GET", "/v1"))
        self.start_prometheus()

    def start_prometheus(self) -> None:
        targets = [f"127.0.0.1:{one.admin.port}" for one in self.conductors]
        config = {
            # Those of the sample configuration of Prometheus.
            "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
            "rule_files": [str(REPOSITORY / "docs/alerts.yml")],
            "scrape_configs": [{"job_name": "baton", "static_configs": [{"targets": targets}]}],
        }
        (self.files / "prometheus.yml").write_text(json.dumps(config))
        options = [f"--config.file={self.files}/prometheus.yml", f"--storage.tsdb.path={self.data}/prometheus"]
        self.spawn("prometheus", "prometheus", *options, f"--web.listen-address=127.0.0.1:{PROMETHEUS_PORT}")
        query = "/api/v1/query?query=baton_cluster_has_leader"
        # Until then, its responses are not JSON.
        until("Prometheus", lambda: "Server is ready" in pathlib.Path(self.data, "prometheus.log").read_text())
        until("the first scrape", lambda: self.prometheus.must("GET", query)["data"]["result"], every=1)

    def spawn(self, name: str, *command: str) -> None:
        with pathlib.Path(self.data, f"{name}.log").open("wb") as log:
            process = self.helpers.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self.helpers.callback(process.kill)

    def nodes_to_load(self, complete: set[str]) -> Iterator[loader.Requests]:
        return (self.with_real_driver(*one) for one in enumerate(super().nodes_to_load(complete)))

    def with_real_driver(self, number: int, load: loader.Requests) -> loader.Requests:
        """The driver of a deployed node can change only in maintenance."""
        yield from load
        path = f"/v1/nodes/{loader.name(number)}"
        while (node := json.loads((yield "GET", path, None)))["provision_state"] != "active":
            pass
        yield "PUT", f"{path}/maintenance", {}
        yield "PATCH", path, loader.patch(real_driver(node["power_interface"] == "redfish"))
        yield "POST", "/v1/ports", boot_port(number, node["uuid"])
        yield "DELETE", f"{path}/maintenance", {}

    def run_new(self, conductor: Conductor) -> None:
        """Starts the new program, with the library that can stall its disk."""
        if self.is_stopped:
            raise RuntimeError("the run was interrupted")
        self.upgraded.setdefault(conductor, time.time())
        faults = {"LD_PRELOAD": f"{self.files}/faults.so", "BATON_FAULTS": str(conductor.config.parent)}
        conductor.restart(self.new, faults)

    def baton(self, conductor: Conductor, *words: str, more_s: float = 0) -> None:
        """Runs a command as on the host of this conductor. `more_s` extends its time limit."""
        command = [self.new if conductor in self.upgraded else self.binary, *words, f"--config={conductor.config}"]
        process = subprocess.Popen(command, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, text=True)
        self.helpers.callback(process.kill)
        try:
            output, _ = process.communicate(timeout=COMMAND_LIMIT_S + more_s)
        except subprocess.TimeoutExpired as error:
            process.kill()
            output = f"{process.communicate()[0]}killed, because it had not ended after {error.timeout:.0f} s\n"
        with pathlib.Path(self.data, "commands.log").open("a") as log:
            log.write(f"$ {' '.join(command)}\n{output}")
        if process.returncode:
            last = "".join(f"\n    {line}" for line in output.splitlines()[-12:])
            raise Wrong(f"`baton {' '.join(words[:2])}` exited with {process.returncode}:{last}")

    def members(self) -> dict[str, Any]:
        """By host, from the leader, which alone knows how far each is behind."""
        return {one["host"]: one for one in self.roles()[0].admin.must("GET", "/admin/v1/members")["members"]}
