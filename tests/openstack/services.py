"""The real Keystone, Placement, Glance, Neutron, Cinder and Nova, as small as they work, on free ports of loopback.

Neutron sets a switch through networking-generic-switch, whose fake device logs its commands. Cinder exports files
through the real `tgtd`. baton's user comes from the manual.

`prepare()` starts all but Nova. `start_nova()` starts what needs conductors that answer. `stop()` ends whatever was
started. For routed networks without the other services, call `prepare_neutron()` and `start_network_agent()`.
"""

import configparser
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from typing import Any

import openstack

BIN = pathlib.Path(sys.executable).parent
MANUAL = pathlib.Path(__file__).parents[2] / "docs/how-to/nova.md"
PASSWORD = "s3cret"
SERVICES = ("placement", "glance", "neutron", "cinder", "nova")
# How long a service may take to listen. Their first start compiles thousands of modules.
START_MAX = 180
COMPARES_EVERY = 10


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])


class Stack:
    """The services, and clients for their users."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.dir = directory
        self.etc = directory / "etc"
        self.etc.mkdir(parents=True)
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        names = ("mariadb", "rabbitmq", "epmd", "erlang", "tgtd", "keystone", *SERVICES)
        self.ports = {name: free_port() for name in names}
        self.keystone = self.url("keystone") + "/v3"
        self.environment = {
            **os.environ,
            "PATH": f"{BIN}:{os.environ['PATH']}:/usr/sbin",
            "PYTHONWARNINGS": "ignore",
            "TGT_IPC_SOCKET": str(directory / "tgtd"),
            "OS_NEUTRON_CONFIG_FILES": "neutron.conf",
            **{f"OS_{name.upper()}_CONFIG_DIR": str(self.etc) for name in ("keystone", *SERVICES)},
        }

    def prepare_neutron(self, baremetal_url: str, is_routed: bool) -> None:
        """Starts Keystone and Neutron, which has either routed networks, or trunks and events for conductors."""
        self.start_database()
        self.start_queue()
        self.configure(is_routed)
        self.start_keystone()
        self.fill_catalog()
        self.register_baton(baremetal_url)
        self.run("neutron-db-manage", "--config-file", self.etc / "neutron.conf", "upgrade", "heads")
        self.serve("neutron", "neutron.wsgi.api")

    def prepare(self, baremetal_url: str) -> None:
        """Starts all but Nova."""
        self.prepare_neutron(baremetal_url, is_routed=False)
        self.create_tables()
        for name in ("placement", "glance"):
            self.serve(name, f"{name}.wsgi.api")
        self.start_cinder()

    def start_network_agent(self) -> None:
        """The agent of networking-baremetal tells Neutron in which physical networks each node has ports."""
        self.start("neutron-rpc", "neutron-rpc-server", "--config-file", self.etc / "neutron.conf")
        self.start("network-agent", "ironic-neutron-agent", "--config-file", self.etc / "neutron.conf")

    def connected_nodes(self) -> set[str]:
        """The nodes whose physical networks Neutron knows."""
        return {agent.host for agent in self.connect().network.agents() if agent.configuration["bridge_mappings"]}

    def start_cinder(self) -> None:
        port, file = self.ports["tgtd"], f"--config-file={self.etc / 'cinder.conf'}"
        self.run("cinder-manage", file, "db", "sync")
        self.start("tgtd", "tgtd", "--foreground", "--iscsi", f"portal=127.0.0.1:{port}", port=port)
        self.serve("cinder", "cinder.wsgi.api", file)
        for name in ("cinder-scheduler", "cinder-volume"):
            self.start(name, name, file, PYTHONPATH=pathlib.Path(__file__).parent, PYTHONDONTWRITEBYTECODE=1)

    def switch_commands(self) -> list[str]:
        """What Neutron has told the switch about its port so far."""
        log = (self.dir / "neutron.log").read_text(errors="replace")
        return re.findall(r"netmiko_devices\.fake .*\] (.*eth7.*?)(?:\x1b.*)?$", log, re.MULTILINE)

    def errors(self) -> str:
        """The last errors in the log of each service."""
        found = []
        for log in sorted(self.dir.glob("*.log")):
            lines = [line for line in log.read_text(errors="replace").splitlines() if "ERROR" in line]
            found += [f"{log.name}: {line[:400]}" for line in lines[-8:]]
        return "\n".join(found)

    def url(self, name: str) -> str:
        return f"http://127.0.0.1:{self.ports[name]}"

    def openstack(self, *words: str) -> None:
        """The command line client, as the administrator."""
        login = ("username=admin", f"password={PASSWORD}", "project-name=admin", f"auth-url={self.keystone}")
        domains = ("user-domain-id=default", "project-domain-id=default")
        self.run("openstack", *(f"--os-{option}" for option in (*login, *domains)), *words)

    def connect(self, user: str = "admin", project: str = "admin") -> Any:
        account = {"auth_url": self.keystone, "username": user, "password": PASSWORD, "project_name": project}
        domains = {"user_domain_id": "default", "project_domain_id": "default"}
        return openstack.connect(
            load_envvars=False, load_yaml_config=False, auth={**account, **domains}, region_name="one"
        )

    # --- Processes --------------------------------------------------------------------------------

    def run(self, *command: object) -> None:
        """Runs a command to its end. What it says is told if it fails."""
        words = [str(word) for word in command]
        done = subprocess.run(words, cwd=self.dir, env=self.environment, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"{words} failed:\n{done.stdout[-2000:]}{done.stderr[-4000:]}")

    def start(self, name: str, *command: object, port: int | None = None, **variables: object) -> None:
        """Starts a process that stays, and waits until it listens."""
        environment = {**self.environment, **{key: str(value) for key, value in variables.items()}}
        log = self.dir / f"{name}.log"
        with log.open("wb") as output:
            words = [str(word) for word in command]
            process = subprocess.Popen(
                words, cwd=self.dir, env=environment, stdout=output, stderr=output, start_new_session=True
            )
        self.running[name] = process
        end = time.monotonic() + START_MAX
        while port and process.poll() is None and time.monotonic() < end:
            with socket.socket() as connection:
                if connection.connect_ex(("127.0.0.1", port)) == 0:
                    return
            time.sleep(0.2)
        if port:
            raise SystemExit(f"{name} does not listen:\n{log.read_text(errors='replace')[-4000:]}")

    def serve(self, name: str, module: str, *arguments: str) -> None:
        """Serves a WSGI application, which reads the arguments of its process by itself."""
        port = self.ports[name]
        program = (
            f"import sys; sys.argv = {[name, *arguments]}\nfrom {module} import application\n"
            f"from waitress import serve\nserve(application, host='127.0.0.1', port={port}, threads=8)"
        )
        self.start(name, sys.executable, "-c", program, port=port)

    def end(self, name: str) -> None:
        process = self.running.pop(name)
        process.terminate()
        try:
            process.wait(20)
        except subprocess.TimeoutExpired:
            # The workers of cinder-volume outlive their parent.
            os.killpg(process.pid, signal.SIGKILL)

    def stop(self) -> None:
        for process in reversed(self.running.values()):
            process.terminate()
        for name in list(self.running):
            self.end(name)
        # RabbitMQ leaves the name server of Erlang behind.
        epmd = {**self.environment, "ERL_EPMD_PORT": str(self.ports["epmd"])}
        subprocess.run(["epmd", "-kill"], env=epmd, check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    # --- What the services need -------------------------------------------------------------------

    def start_database(self) -> None:
        data, user = self.dir / "mysql", f"--user={os.environ.get('USER', 'root')}"
        passwordless = "--auth-root-authentication-method=normal"
        self.run("mariadb-install-db", "--no-defaults", user, f"--datadir={data}", passwordless, "--skip-test-db")
        port, place = self.ports["mariadb"], self.dir / "mysql.sock"
        options = [f"--port={port}", f"--socket={place}", "--bind-address=127.0.0.1", "--max-connections=500"]
        quick = "--innodb-flush-log-at-trx-commit=0"
        self.start("mariadb", "mariadbd", "--no-defaults", user, f"--datadir={data}", *options, quick, port=port)
        databases = ("keystone", "placement", "glance", "neutron", "cinder", "nova_api", "nova", "nova_cell0")
        statements = [f"CREATE DATABASE {name} CHARACTER SET utf8mb3;" for name in databases]
        statements.append(
            f"CREATE USER stack@'127.0.0.1' IDENTIFIED BY '{PASSWORD}'; GRANT ALL ON *.* TO stack@'127.0.0.1';"
        )
        self.run("mariadb", "--no-defaults", "-u", "root", "-S", place, "-e", "".join(statements))

    def start_queue(self) -> None:
        port, data = self.ports["rabbitmq"], self.dir / "rabbitmq"
        plugins = self.etc / "rabbitmq-plugins"
        plugins.write_text("[].")
        self.start(
            "rabbitmq",
            "/usr/lib/rabbitmq/bin/rabbitmq-server",
            port=port,
            HOME=self.dir,
            ERL_EPMD_PORT=self.ports["epmd"],
            ERL_EPMD_ADDRESS="127.0.0.1",
            RABBITMQ_NODENAME=f"baton{port}@localhost",
            RABBITMQ_NODE_PORT=port,
            RABBITMQ_NODE_IP_ADDRESS="127.0.0.1",
            RABBITMQ_DIST_PORT=self.ports["erlang"],
            RABBITMQ_MNESIA_BASE=data,
            RABBITMQ_LOG_BASE=data,
            RABBITMQ_ENABLED_PLUGINS_FILE=plugins,
            RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS="-kernel inet_dist_use_interface {127,0,0,1}",
        )

    def write(self, name: str, sections: dict[str, dict[str, object]]) -> None:
        file = configparser.RawConfigParser(default_section="")
        file.read_dict(
            {section: {key: str(value) for key, value in options.items()} for section, options in sections.items()}
        )
        with (self.etc / name).open("w") as out:
            file.write(out)

    def database(self, name: str) -> dict[str, object]:
        return {"connection": f"mysql+pymysql://stack:{PASSWORD}@127.0.0.1:{self.ports['mariadb']}/{name}"}

    def configure(self, is_routed: bool) -> None:
        packaged = BIN.parent / "etc"
        queue = f"rabbit://guest:guest@127.0.0.1:{self.ports['rabbitmq']}/"

        def login(user: str) -> dict[str, object]:
            names = {"username": user, "password": PASSWORD, "project_name": "service", "region_name": "one"}
            domains = {"user_domain_id": "default", "project_domain_id": "default"}
            return {"auth_type": "password", "auth_url": self.keystone, **names, **domains}

        system = {"system_scope": "all", "project_name": "", "project_domain_id": ""}
        keys: dict[str, dict[str, object]] = {
            kind: {"key_repository": self.dir / kind} for kind in ("fernet_tokens", "credential")
        }
        # Otherwise logins and the checks of tokens take more time than all the rest.
        keys |= {"identity": {"password_hash_rounds": 4}, "cache": {"enabled": True, "backend": "dogpile.cache.memory"}}
        self.write("keystone.conf", {"database": self.database("keystone"), **keys})
        self.write(
            "placement.conf",
            {"placement_database": self.database("placement"), "keystone_authtoken": login("placement")},
        )
        stores = ("files", "os_glance_staging_store", "os_glance_tasks_store")
        for store in stores:
            (self.dir / store).mkdir()
        self.write(
            "glance-api.conf",
            {
                "DEFAULT": {"enabled_backends": "files:file", "transport_url": queue},
                "database": self.database("glance"),
                "glance_store": {"default_backend": "files"},
                **{store: {"filesystem_store_datadir": self.dir / store} for store in stores},
                "paste_deploy": {"flavor": "keystone", "config_file": packaged / "glance/glance-api-paste.ini"},
                "keystone_authtoken": login("glance"),
            },
        )
        self.write(
            "neutron.conf",
            {
                "DEFAULT": {
                    "transport_url": queue,
                    "core_plugin": "ml2",
                    "service_plugins": "segments" if is_routed else "trunk",
                    "rpc_workers": 1,
                    "rpc_state_report_workers": 0,
                    "agent_down_time": 3600,
                    "api_paste_config": packaged / "neutron/api-paste.ini",
                    "state_path": self.dir / "neutron",
                },
                "oslo_concurrency": {"lock_path": self.dir / "locks"},
                "database": self.database("neutron"),
                "ml2": {
                    "type_drivers": "flat,vlan",
                    "tenant_network_types": "",
                    "mechanism_drivers": "genericswitch,baremetal" if is_routed else "genericswitch",
                },
                "ml2_type_vlan": {"network_vlan_ranges": "racks,far"},
                "AGENT": {"report_interval": 10},
                # These need OVN.
                "l2vni": {f"enable_l2vni_trunk_reconciliation{end}": "false" for end in ("", "_events")},
                "baremetal_agent": {"enable_ha_chassis_group_alignment": "false", "enable_router_ha_binding": "false"},
                "genericswitch:leaf": {"device_type": "netmiko_fake"},
                "ironic": {**login("admin"), **system, "enable_notifications": not is_routed},
                "ml2_type_flat": {"flat_networks": "racks"},
                "nova": login("neutron"),
                "placement": login("neutron"),
                "keystone_authtoken": login("neutron"),
            },
        )
        self.write(
            "cinder.conf",
            {
                "DEFAULT": {
                    "transport_url": queue,
                    "enabled_backends": "files",
                    "my_ip": "127.0.0.1",
                    "api_paste_config": packaged / "cinder/api-paste.ini",
                    "resource_query_filters_file": packaged / "cinder/resource_filters.json",
                    "state_path": self.dir,
                },
                "files": {"volume_driver": "file_volumes.FileVolumes", "target_port": self.ports["tgtd"]},
                "oslo_concurrency": {"lock_path": self.dir / "locks"},
                "database": self.database("cinder"),
                "nova": login("cinder"),
                "keystone_authtoken": login("cinder"),
            },
        )
        users = ("placement", "neutron", "cinder", "keystone_authtoken")
        self.write(
            "nova.conf",
            {
                "DEFAULT": {
                    "compute_driver": "ironic.IronicDriver",
                    "host": "compute",
                    "my_ip": "127.0.0.1",
                    "transport_url": queue,
                    "state_path": self.dir / "nova",
                    # How soon nova-compute notices machines that have become free.
                    "update_resources_interval": 10,
                    # How often it compares its servers with their machines.
                    "sync_power_state_interval": COMPARES_EVERY,
                },
                "api_database": self.database("nova_api"),
                "database": self.database("nova"),
                "conductor": {"workers": 1},
                "scheduler": {"workers": 1, "discover_hosts_in_cells_interval": 5},
                "oslo_concurrency": {"lock_path": self.dir / "locks"},
                "service_user": {**login("nova"), "send_service_user_token": "true"},
                "vnc": {"enabled": "false"},
                "glance": {"region_name": "one"},
                "ironic": {**login("nova"), "status_code_retries": 8},
                **{user: login("nova") for user in users},
            },
        )
        shutil.copy(packaged / "nova/api-paste.ini", self.etc)
        (self.dir / "nova/instances").mkdir(parents=True)

    def start_keystone(self) -> None:
        owner = ("--keystone-user", os.getuid(), "--keystone-group", os.getgid())
        keystone = ("keystone-manage", "--config-file", self.etc / "keystone.conf")
        for command in (("db_sync",), ("fernet_setup", *owner), ("credential_setup", *owner)):
            self.run(*keystone, *command)
        places = [f"--bootstrap-{who}-url={self.keystone}" for who in ("public", "internal")]
        self.run(*keystone, "bootstrap", f"--bootstrap-password={PASSWORD}", "--bootstrap-region-id=one", *places)
        self.serve("keystone", "keystone.wsgi.api")

    def create_tables(self) -> None:
        self.run("placement-manage", "--config-file", self.etc / "placement.conf", "db", "sync")
        self.run("glance-manage", "--config-file", self.etc / "glance-api.conf", "db_sync")
        nova = ("nova-manage", "--config-file", self.etc / "nova.conf")
        cell0 = self.database("nova_cell0")["connection"]
        self.run(*nova, "api_db", "sync")
        self.run(*nova, "cell_v2", "map_cell0", "--database_connection", cell0)
        self.run(*nova, "db", "sync")
        self.run(*nova, "cell_v2", "create_cell", "--name", "cell1")

    def fill_catalog(self) -> None:
        people = self.connect().identity
        project = people.create_project(name="service", domain_id="default")
        roles = [people.find_role(name) or people.create_role(name=name) for name in ("admin", "service")]
        kinds = ("placement", "image", "network", "block-storage", "compute")
        for name, kind in zip(SERVICES, kinds, strict=True):
            user = people.create_user(name=name, password=PASSWORD, domain_id="default")
            for role in roles:
                people.assign_project_role_to_user(project, user, role)
            service = people.create_service(name=name, type=kind)
            for interface in ("public", "internal"):
                address = self.url(name) + {"compute": "/v2.1", "block-storage": "/v3"}.get(kind, "")
                people.create_endpoint(service_id=service.id, interface=interface, url=address, region_id="one")

    def register_baton(self, url: str) -> None:
        """Runs the commands of the manual's first step."""
        step = MANUAL.read_text().split("\n## ")[1].replace("https://baremetal.example:6385", url)
        for command in re.findall(r"^\$ openstack (.*)", step, re.MULTILINE):
            self.openstack(*command.replace("--password-prompt", f"--password {PASSWORD}").split())

    def baton_login(self) -> str:
        """The section `[nova]` of the manual."""
        section = re.findall(r"^\[nova\]\n[^[]*", MANUAL.read_text(), re.MULTILINE)[0]
        return str(section.replace("https://identity.example/v3", self.keystone).replace('"..."', f'"{PASSWORD}"'))

    def add_project(self, name: str, user: str) -> str:
        """Creates a project with a user who is a member of it and nothing else. The id of the project."""
        people = self.connect().identity
        project = people.create_project(name=name, domain_id="default")
        account = people.create_user(name=user, password=PASSWORD, domain_id="default")
        people.assign_project_role_to_user(project, account, people.find_role("member"))
        return str(project.id)

    def map_host(self) -> None:
        """Until its host belongs to a cell, Nova fails to create servers there. It finds out by itself, but late."""
        self.run("nova-manage", "--config-file", self.etc / "nova.conf", "cell_v2", "discover_hosts")

    def start_nova_api(self) -> None:
        self.serve("nova", "nova.wsgi.osapi_compute")

    def start_nova_service(self, name: str) -> None:
        self.start(name, name, "--config-file", self.etc / "nova.conf")

    def start_nova(self) -> None:
        """nova-compute ends if no conductor answers."""
        self.start_nova_api()
        for name in ("nova-conductor", "nova-scheduler", "nova-compute"):
            self.start_nova_service(name)
