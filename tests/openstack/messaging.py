"""Conductors that send notifications to the real RabbitMQ, and a listener of oslo.messaging."""

import json
import queue
import re
import time
import urllib.request
from collections.abc import Callable
from typing import Any, ClassVar

import oslo_messaging
from ironic import objects
from ironic.objects.base import IronicObject
from oslo_config import cfg
from services import Stack, free_port

PATIENCE = 90
# It is in every secret of the tests.
SECRET = "hush-hush"

Options = dict[str, dict[str, object]]


def eventually(what: str, probe: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not probe():
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.05)


def send(port: int, method: str, path: str, body: object = None) -> str:
    headers = {"X-OpenStack-Ironic-API-Version": "latest", "Content-Type": "application/json"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers, method=method)
    with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
        return str(answer.read().decode())


class Conductor:
    """The member with this number of a cluster that has these ports."""

    def __init__(self, stack: Stack, binary: str, number: int, peers: list[int]) -> None:
        self.stack, self.binary, self.name = stack, binary, f"conductor-{number}"
        self.api, self.admin = free_port(), free_port()
        self.options: Options = {
            "DEFAULT": {
                "host": self.name,
                "notification_level": "info",
                "enabled_hardware_types": ["fake-hardware", "redfish"],
                "enabled_boot_interfaces": ["fake", "ipxe"],
                "enabled_deploy_interfaces": ["fake", "direct"],
                "default_network_interface": "noop",
            },
            "conductor": {
                "automated_clean": False,
                "sync_power_state_interval": 1,
                "force_power_state_during_sync": False,
            },
            "api": {"host_ip": "127.0.0.1", "port": self.api},
            "admin": {"listen": f"127.0.0.1:{self.admin}"},
            "cluster": {
                "data_dir": str(stack.dir / self.name),
                "conductor_id": number,
                "listen": f"127.0.0.1:{peers[number - 1]}",
                "peers": [f"{n}@127.0.0.1:{port}" for n, port in enumerate(peers, 1)],
                # No takeover because the computer is busy.
                "session_ttl_ms": 5000,
            },
        }

    def start(self, **more: dict[str, object]) -> None:
        """Starts it. Further options stay for later starts."""
        for section, options in more.items():
            self.options.setdefault(section, {}).update(options)
        lines = [
            f"{name}.{key} = {json.dumps(value)}" for name, part in self.options.items() for key, value in part.items()
        ]
        file = self.stack.etc / f"{self.name}.toml"
        file.write_text("\n".join(lines))
        self.stack.start(self.name, self.binary, "run", "--config", file)

    def serves(self) -> bool:
        assert self.stack.running[self.name].poll() is None, self.log()
        try:
            return bool(self.ask("GET", f"conductors/{self.name}")["alive"])
        except OSError:
            return False

    def stop(self) -> None:
        self.stack.end(self.name)
        assert SECRET not in self.log()
        assert "panicked" not in self.log()

    def ask(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(send(self.api, method, f"/v1/{path}", body) or "null")

    def metric(self, name: str) -> int:
        return int(re.findall(rf"(?m)^baton_notifications_{name} (\d+)", send(self.admin, "GET", "/metrics"))[0])

    def log(self) -> str:
        return (self.stack.dir / f"{self.name}.log").read_text()

    def logs(self, words: str) -> None:
        eventually(f"`{words}` in the log", lambda: words in self.log())


class Listener:
    """Listens as Ceilometer does, with these options of `[oslo_messaging_rabbit]`."""

    # They keep the process alive until they are stopped.
    servers: ClassVar[list[Any]] = []

    def __init__(self, url: str, topic: str, **options: object) -> None:
        objects.register_all()
        conf = cfg.ConfigOpts()
        conf([], default_config_files=[])
        transport = oslo_messaging.get_notification_transport(conf, url)
        for key, value in options.items():
            conf.set_override(key, value, "oslo_messaging_rabbit")
        target = oslo_messaging.Target(exchange="ironic", topic=topic)
        self.heard: dict[str, queue.Queue[Any]] = {"info": queue.Queue(), "error": queue.Queue()}
        server = oslo_messaging.get_notification_listener(transport, [target], [self])
        # One thread keeps the order.
        server.start(override_pool_size=1)
        self.servers.append(server)

    def info(self, _context: object, *notification: object) -> None:
        self.heard["info"].put(notification)

    def error(self, _context: object, *notification: object) -> None:
        self.heard["error"].put(notification)

    def expect(self, event: str, /, **fields: object) -> None:
        """The next notification of its level is this one, and Ironic would write its payload in the same way."""
        level = "error" if event.endswith(".error") else "info"
        publisher, heard, payload, metadata = self.heard[level].get(timeout=PATIENCE)
        data = payload["ironic_object.data"]
        assert (heard, {key: data.get(key) for key in fields}) == (f"baremetal.{event}", fields), (event, heard, data)
        service = "conductor" if re.search("power|provision", event) else "api"
        assert publisher.startswith(f"ironic-{service}.conductor-"), publisher
        assert re.fullmatch(r"2\d{3}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}", metadata["timestamp"]), metadata
        assert SECRET not in json.dumps(payload), payload
        kind = IronicObject.obj_class_from_name(payload["ironic_object.name"], payload["ironic_object.version"])
        assert set(data) == set(kind.fields), set(data) ^ set(kind.fields)
        # Its own constructor wants a record of the database.
        read = kind.__new__(kind)
        IronicObject.__init__(read)
        for key, value in data.items():
            setattr(read, key, kind.fields[key].from_primitive(read, key, value))
        read.obj_reset_changes()
        assert read.obj_to_primitive() == payload, (read.obj_to_primitive(), payload)

    def expect_whole(self, action: str, **fields: object) -> None:
        self.expect(f"{action}.start", **fields)
        self.expect(f"{action}.end", **fields)
