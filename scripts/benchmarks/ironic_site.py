"""Ironic 39 with the realistic fleet: three conductors, the API service, JSON-RPC, and a MariaDB.

MariaDB writes each commit to disk, as baton does. `scripts/setup bench` installs all of it.
"""

import concurrent.futures
import contextlib
import getpass
import json
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import loader
from endpoint import Endpoint
from farm import Farm
from realistic import LARGE, PERSONALITY, SLOW, closes_idle

from cluster import until

# The Ironic that scripts/oracle runs.
BIN = pathlib.Path(__file__).resolve().parents[2] / ".venv/bin"
# Each site has five ports from here on. `baton dev` uses none of them, and the kernel gives none to clients.
FIRST_PORT = 7485
# Ironic's HTTP server keeps at most 10 connections open.
CONNECTIONS = 8
# Long enough for three power syncs, or for a start on busy cores.
LIMIT_S = 1000

CONFIG = """
[DEFAULT]
auth_strategy = noauth
rpc_transport = json-rpc
host = 127.0.0.1
enabled_hardware_types = fake-hardware
enabled_bios_interfaces = fake,redfish
enabled_boot_interfaces = fake
enabled_deploy_interfaces = fake
enabled_management_interfaces = fake,ipmitool,redfish
enabled_power_interfaces = fake,ipmitool,redfish
enabled_network_interfaces = noop
[database]
connection = mysql+pymysql://root@127.0.0.1:{database_port}/ironic
[api]
host_ip = 127.0.0.1
port = {api_port}
[json_rpc]
host_ip = 127.0.0.1
port = {rpc_port}
[deploy]
http_root = {directory}
[conductor]
automated_clean = false
{options}
"""


class Ironic:
    """Ironic's processes and its database."""

    def __init__(self, directory: pathlib.Path, farm: Farm, first_port: int) -> None:
        self.database_port, api_port, *self.rpc_ports = range(first_port, first_port + 5)
        self.directory = directory
        self.farm = farm
        self.api = Endpoint(api_port, timeout=LIMIT_S)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.hosts = [f"127.0.0.1:{port}" for port in self.rpc_ports]

    def start(self, options: dict[str, int], overrides: Sequence[str] = ("", "", "")) -> None:
        """`options` go into `[conductor]`, and each conductor's `overrides` to the end of its configuration."""
        self.start_database()
        values = {"database_port": self.database_port, "api_port": self.api.port, "directory": self.directory}
        values["options"] = "\n".join(f"{name} = {value}" for name, value in options.items())
        configs = [self.directory / f"{port}.conf" for port in self.rpc_ports]
        for config, port, own in zip(configs, self.rpc_ports, overrides, strict=True):
            config.write_text(CONFIG.format(rpc_port=port, **values) + own)
        run(BIN / "ironic-dbsync", "--config-file", configs[0], "create_schema")
        self.spawn("api", BIN / "ironic-api", "--config-file", configs[0])
        for host, config in zip(self.hosts, configs, strict=True):
            self.spawn(host, BIN / "ironic-conductor", "--config-file", config)
        self.wait(
            "Ironic's conductors",
            lambda: {*self.api.must("GET", "/v1/drivers/fake-hardware")["hosts"]} == {*self.hosts},
        )

    def start_database(self) -> None:
        options = ("--no-defaults", f"--user={getpass.getuser()}", f"--datadir={self.directory / 'mariadb'}")
        run("mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db")
        first = self.directory / "first.sql"
        first.write_text("CREATE DATABASE ironic CHARACTER SET utf8mb3;\n")
        listen = (
            "--bind-address=127.0.0.1",
            f"--port={self.database_port}",
            f"--socket={self.directory / 'mariadb.sock'}",
        )
        # The default of 151 is less than the connection pools of Ironic's processes together.
        self.spawn("mariadb", "mariadbd", *options, *listen, f"--init-file={first}", "--max-connections=500")
        self.wait("MariaDB", lambda: greets(self.database_port))

    def spawn(self, name: str, *command: str | pathlib.Path) -> None:
        """Gives it a process group of its own, because Ironic's services have child processes."""
        # A CA bundle from the environment would replace the simulator's.
        env = {key: value for key, value in os.environ.items() if not key.endswith("_CA_BUNDLE")}
        with (self.directory / f"{name}.log").open("wb") as log:
            self.processes[name] = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.directory,
                env=env,
                start_new_session=True,
            )

    def kill(self, name: str) -> None:
        process = self.processes.pop(name)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def stop(self) -> None:
        for name in list(self.processes):
            self.kill(name)

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        def checked() -> object:
            for name, process in self.processes.items():
                if process.poll() is not None:
                    log = (self.directory / f"{name}.log").read_text(errors="replace")
                    sys.exit(f"{name} has ended:\n{log[-3000:]}")
            return condition()

        until(what, checked, limit=LIMIT_S, every=1.0)

    def statistics(self) -> dict[int, list[str]]:
        """The fields of `/proc/PID/stat` after the name, for each process."""
        groups, found = {process.pid for process in self.processes.values()}, {}
        for file in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                found[int(file.parent.name)] = file.read_text().rsplit(")", 1)[1].split()
        return {pid: stat for pid, stat in found.items() if int(stat[2]) in groups}

    def cpu(self) -> float:
        """CPU seconds of all processes, including the children that have ended."""
        return sum(int(ticks) for stat in self.statistics().values() for ticks in stat[11:15]) / os.sysconf(
            "SC_CLK_TCK"
        )

    def add(self, number: int, bmc: dict[str, Any], has_config_drive: bool) -> str:
        """Creates the node that `loader.full` would, in maintenance. Returns SQL for what would take Ironic hours."""
        rng = random.Random(number)
        report = loader.inspection(number, rng)
        inventory = report.pop("inventory")
        own = {"driver": "fake-hardware", "properties": {"vendor": loader.VENDOR}}
        node = self.api.must("POST", "/v1/nodes", bmc | own)["uuid"]
        self.api.must("PATCH", f"/v1/nodes/{node}", loader.patch(loader.identity(number)))
        for card in inventory["interfaces"]:
            self.api.must("POST", "/v1/ports", {"node_uuid": node, "address": card["mac_address"]})
        instance = {"configdrive": loader.config_drive(rng)} if has_config_drive else {}
        return f"""
            SELECT id INTO @node FROM nodes WHERE uuid = '{node}';
            UPDATE nodes SET provision_state = 'active', power_state = 'power on', instance_uuid = UUID(),
                maintenance = 1, instance_info = '{json.dumps(instance)}' WHERE id = @node;
            INSERT INTO node_inventory (node_id, inventory_data, plugin_data)
                VALUES (@node, '{json.dumps(inventory)}', '{json.dumps(report)}');
            INSERT INTO node_history (node_id, uuid, created_at, event)
                SELECT @node, UUID(), NOW(), 'provided' FROM seq_1_to_64;
            INSERT INTO bios_settings (node_id, name, value)
                SELECT @node, CONCAT('Setting', seq), 'On' FROM seq_1_to_400 WHERE {bmc["bios_interface"] != "fake"};
        """

    def load(self, has_config_drives: bool) -> None:
        with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as threads:
            sql = "".join(
                threads.map(lambda one: self.add(one[0], one[1], has_config_drives), enumerate(self.farm.bmcs()))
            )
        run(
            "mariadb",
            "--no-defaults",
            "--user=root",
            f"--socket={self.directory / 'mariadb.sock'}",
            "ironic",
            typed=sql,
        )
        self.farm.inject(SLOW)


@contextlib.contextmanager
def running_ironic(simulator: str, number: int, nodes: int, redfish: int, options: dict[str, int]) -> Iterator[Ironic]:
    """An Ironic with these options in `[conductor]`, and machines that have no nodes yet. `number` sets the ports."""
    with tempfile.TemporaryDirectory(prefix="baton-ironic-", dir=os.environ.get("BATON_BENCH_DIR")) as directory:
        machines = ["--power=on", f"--personality={PERSONALITY}"]
        farm = Farm(simulator, number, 0, nodes, directory, nodes - redfish, machines)
        ironic = Ironic(pathlib.Path(directory).resolve(), farm, FIRST_PORT + 5 * number)
        try:
            farm.inject(LARGE, closes_idle(options["sync_power_state_interval"]))
            ironic.start(options)
            yield ironic
        finally:
            farm.stop()
            ironic.stop()


def run(*command: str | pathlib.Path, typed: str = "") -> None:
    done = subprocess.run(command, input=typed, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{command[0]} failed:\n{done.stdout[-1500:]}{done.stderr[-1500:]}")


def greets(port: int) -> bool:
    """MariaDB listens before it has run its `--init-file`, but greets only afterwards."""
    with socket.create_connection(("127.0.0.1", port), timeout=5) as connection:
        return bool(connection.recv(1))


def require_installation() -> None:
    os.environ["PATH"] += ":/usr/sbin"
    programs = (str(BIN / "ironic-conductor"), "mariadb", "mariadbd", "mariadb-install-db", "ipmitool")
    missing = [program for program in programs if not shutil.which(program)]
    driver = (str(BIN / "python"), "-c", "import pymysql")
    if not missing and subprocess.run(driver, capture_output=True, check=False).returncode:
        missing = ["PyMySQL"]
    if missing:
        sys.exit(f"not installed: {', '.join(missing)}; run `scripts/setup bench`")
