"""The real Nova in this process. Its periodic tasks run only when they are called.

Real: the API with its policy and views, RPC, the compute manager, the driver for Ironic,
openstacksdk, and the database, which is SQLite. Mocked: Keystone, Neutron, Cinder and Placement.
nova-compute never restarts: while it is down, only its messages wait.
Nova keeps its state in modules, so a process can have only one `Nova`.
"""

# Nova must choose threads and register its objects before the rest of it is imported.
# ruff: noqa: E402

import contextlib
import datetime
import json
import logging
import os
import socketserver
import sqlite3
import threading
import time
import uuid
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock
from wsgiref import simple_server

warnings.simplefilter("ignore")
os.environ.update(OS_NOVA_DISABLE_EVENTLET_PATCHING="true", no_proxy="*")

from nova import monkey_patch

monkey_patch.patch(backend="threading")

from nova import objects

objects.register_all()

import oslo_messaging
import requests
from baton_site import PASSWORD, Site
from nova import config, context, rpc, utils
from nova.api.openstack import FaultWrapper, wsgi
from nova.api.openstack.compute import routes
from nova.compute import manager
from nova.db.api import api as api_database
from nova.db.api import models as api_models
from nova.db.main import api as main_database
from nova.db.main import models as main_models
from nova.network.model import NetworkInfo
from nova.objects.base import NovaObjectSerializer
from oslo_concurrency import lockutils
from oslo_db.sqlalchemy import enginefacade

HOST = "compute"
# Nova creates a controller for each route, which takes seconds for all of them.
ROUTES = (
    "/",
    "/os-server-external-events",
    "/servers/{id}",
    "/servers/{id}/action",
    "/servers/{server_id}/os-instance-actions",
    "/servers/{server_id}/os-instance-actions/{id}",
)
TENANT = {"user_id": "tenant", "project_id": "shop", "roles": ["member", "reader"]}
BATON = {"user_id": "baton", "project_id": "service", "roles": ["admin", "service", "member", "reader"]}

Trace = Callable[[str], None]


class Queue:
    """RPC messages about one server. nova-compute handles them in order, while the queue is open."""

    def __init__(self, trace: Trace) -> None:
        self.trace = trace
        self.received = self.handled = 0
        self.is_open = threading.Event()
        self.is_open.set()
        self.lock = threading.Lock()
        self.worker = ThreadPoolExecutor(1)

    def put(self, handler: Callable[[], None]) -> None:
        with self.lock:
            self.received += 1
            self.worker.submit(self.handle, handler)

    def handle(self, handler: Callable[[], None]) -> None:
        self.is_open.wait()
        try:
            handler()
        except Exception as error:
            self.trace(f"nova-compute fails: {error!r:.300}")
        self.handled += 1

    def is_busy(self) -> bool:
        return self.is_open.is_set() and self.handled < self.received


class Dispatcher:
    """The RPC endpoint of nova-compute, which gives each server queues of its own.

    A server's sequence thus does not depend on the others. The step `events-late` stands for what
    that leaves out: in Nova, an event also waits for the servers before it in the same request.
    """

    def __init__(self, nova: "Nova") -> None:
        self.nova, self.target = nova, nova.manager.target
        for method in ("stop_instance", "start_instance", "reboot_instance", "terminate_instance"):
            setattr(self, method, partial(self.queue_task, getattr(nova.manager, method)))

    def queue_task(self, method: Callable[..., None], caller: Any, instance: Any, **arguments: Any) -> None:
        self.nova.servers[instance.uuid].tasks.put(partial(method, caller, instance=instance, **arguments))

    def external_instance_event(self, caller: Any, instances: list[Any], events: list[Any]) -> None:
        for event in events:
            server = self.nova.servers[event.instance_uuid]
            server.trace(f"Nova has queued {event.tag}")
            server.events.put(partial(self.nova.manager.external_instance_event, caller, instances, [event]))


class NodeCache(dict[str, Any]):
    """The driver's cache, which one server can search while another changes its own entry."""

    def values(self) -> Any:
        return list(super().values())


class HttpServer(socketserver.ThreadingMixIn, simple_server.WSGIServer):
    daemon_threads = True
    request_queue_size = 128


class QuietHandler(simple_server.WSGIRequestHandler):
    def log_message(self, *_: Any) -> None:
        pass


class Nova:
    """Configured as in `docs/how-to/nova.md`. The SDK waits at most `longest_pause` before a retry."""

    def __init__(self, site: Site, longest_pause: float) -> None:
        self.site = site
        self.servers: dict[str, Server] = {}
        # The status with which the API responds to each request of baton, instead of serving it.
        self.api_fault: str | None = None
        self.database = site.folder / "nova.db"
        self.database_lock = threading.RLock()
        self.configure(site.folder)
        self.mock_other_services()
        self.create_database()
        self.intercept_sdk(longest_pause)

        self.manager = manager.ComputeManager()
        self.manager.rt = mock.MagicMock()
        self.manager.driver.node_cache = NodeCache()
        for topic in ("compute", "compute-alt"):
            target = oslo_messaging.Target(topic=topic, server=HOST)
            rpc.get_server(target, [Dispatcher(self)], NovaObjectSerializer()).start()

        routes.ROUTE_LIST = tuple(route for route in routes.ROUTE_LIST if route[0] in ROUTES)
        self.api = FaultWrapper(routes.APIRouterV21())
        server = simple_server.make_server("127.0.0.1", site.nova_port, self.serve_baton, HttpServer, QuietHandler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def configure(self, folder: Path) -> None:
        text = f"""
            [DEFAULT]
            host = {HOST}
            compute_driver = ironic.IronicDriver
            transport_url = fake:/
            state_path = {folder}
            service_down_time = 86400
            [api]
            response_validation = ignore
            [database]
            connection = sqlite:///{self.database}
            sqlite_synchronous = false
            [api_database]
            connection = sqlite:///{folder}/nova-api.db
            sqlite_synchronous = false
            [oslo_concurrency]
            lock_path = {folder}
            [filter_scheduler]
            track_instance_changes = false
            [vnc]
            enabled = false
            [ironic]
            auth_type = http_basic
            username = nova
            password = {PASSWORD}
            endpoint_override = http://127.0.0.1:{self.site.api_port}
            status_code_retries = 8
            api_retry_interval = 1
        """
        (folder / "nova.conf").write_text("\n".join(line.strip() for line in text.splitlines()))
        config.parse_args(["nova"], default_config_files=[str(folder / "nova.conf")])
        logging.basicConfig(filename=folder / "nova.log", level=logging.INFO, force=True)

    @staticmethod
    def mock_other_services() -> None:
        neutron, cinder = mock.MagicMock(), mock.MagicMock()
        neutron.get_instance_nw_info.return_value = NetworkInfo()
        cinder.attachment_get_all.return_value = []
        for name, replacement in {
            "nova.network.neutron.API": lambda: neutron,
            "nova.network.security_group_api.get_instances_security_groups_bindings": lambda *_: {},
            "nova.volume.cinder.API": lambda: cinder,
            "nova.scheduler.client.report.SchedulerReportClient": mock.MagicMock(),
            "nova.compute.utils.notify_about_instance_usage": lambda *_, **__: None,
        }.items():
            mock.patch(name, replacement).start()

    def create_database(self) -> None:
        transactions = enginefacade._TransactionContextManager
        scope = transactions._transaction_scope

        # SQLite fails one of two concurrent transactions, where MySQL would make it wait.
        @contextlib.contextmanager
        def serialized(*arguments: Any) -> Iterator[Any]:
            with self.database_lock, scope(*arguments) as resource:
                yield resource

        transactions._transaction_scope = serialized
        main_models.BASE.metadata.create_all(main_database.get_engine())
        api_models.BASE.metadata.create_all(api_database.get_engine())
        admin, url = context.get_admin_context(), f"sqlite:///{self.database}"
        self.cell = objects.CellMapping(
            admin, uuid=str(uuid.uuid4()), name="cell", transport_url="none:///", database_connection=url
        )
        self.cell.create()
        objects.Service(admin, host=HOST, binary="nova-compute", topic="compute", report_count=0).create()
        objects.HostMapping(admin, host=HOST, cell_mapping=self.cell).create()

    def intercept_sdk(self, longest_pause: float) -> None:
        """Shortens the pauses between retries, and sends each request to the serving conductor."""
        clock = mock.Mock(wraps=time, sleep=lambda seconds: time.sleep(min(seconds, longest_pause)))
        mock.patch("keystoneauth1.session.time", clock).start()
        send, first_port = requests.Session.send, self.site.api_port

        def redirected(session: requests.Session, request: Any, **options: Any) -> requests.Response:
            request.url = request.url.replace(f":{first_port}", f":{self.site.api_port}")
            response = send(session, request, **options)
            if request.method == "PUT":
                self.trace(request.url, f"Nova requests {request.body}: {response.status_code} {response.text:.300}")
            return response

        mock.patch("requests.Session.send", redirected).start()

    def serve_baton(self, environment: Any, start_response: Any) -> Any:
        request = wsgi.Request(environment)
        if fault := self.api_fault:
            request.make_body_seekable()
            start_response(fault, [("Content-Type", "application/json")])
            return [json.dumps({"error": {"message": fault}}).encode()]
        request.path_info_pop()
        request.path_info = request.path_info or "/"
        response = self.respond(request, BATON)
        self.trace(request.path, f"baton requests {request.method} {request.path_qs}: {response.status_int}")
        return response(environment, start_response)

    def respond(self, request: Any, user: dict[str, Any]) -> Any:
        request.environ["nova.context"] = context.RequestContext(**user, overwrite=False)
        return request.get_response(self.api)

    def trace(self, url: str, text: str) -> None:
        for server in list(self.servers.values()):
            if server.id in url or server.node in url:
                server.trace(text)

    def query(self, statement: str, *parameters: str) -> Any:
        with self.database_lock, contextlib.closing(sqlite3.connect(self.database)) as database:
            return database.execute(statement, parameters).fetchone()


class Server:
    """A server that is `active` when it is created."""

    def __init__(self, nova: Nova, trace: Trace) -> None:
        self.nova, self.trace = nova, trace
        self.id, self.node = str(uuid.uuid4()), str(uuid.uuid4())
        self.tasks, self.events = Queue(trace), Queue(trace)
        self.lock = contextlib.ExitStack()
        admin, owner = context.get_admin_context(), {name: TENANT[name] for name in ("user_id", "project_id")}
        sizes = {"memory_mb": 512, "vcpus": 1, "root_gb": 1, "ephemeral_gb": 0, "swap": 0, "vcpu_weight": 0}
        flavor = objects.Flavor(
            id=1, flavorid="1", name="machine", rxtx_factor=1.0, disabled=False, is_public=True, extra_specs={}, **sizes
        )
        objects.Instance(
            admin,
            uuid=self.id,
            display_name="server",
            host=HOST,
            node=self.node,
            compute_id=1,
            vm_state="active",
            power_state=1,
            flavor=flavor,
            image_ref="",
            system_metadata={},
            metadata={},
            launched_at=datetime.datetime.now(datetime.timezone.utc),
            info_cache=objects.InstanceInfoCache(network_info=NetworkInfo()),
            **owner,
        ).create()
        objects.InstanceMapping(admin, instance_uuid=self.id, cell_mapping=nova.cell, **owner).create()
        nova.servers[self.id] = self

    def states(self) -> tuple[str, str, str | None]:
        """Returns `vm_state`, `power_state` and `task_state`."""
        statement = "SELECT vm_state, power_state, task_state FROM instances WHERE uuid = ?"
        vm_state, power_state, task_state = self.nova.query(statement, self.id)
        return vm_state, {1: "running", 4: "shutdown"}.get(power_state, "nostate"), task_state

    def stops_by_comparison(self) -> int:
        statement = "SELECT count(*) FROM instance_actions WHERE instance_uuid = ? AND user_id IS NULL"
        return int(self.nova.query(statement, self.id)[0])

    def request_as_tenant(self, action: object) -> bool:
        """Requests an action, or with `None` the deletion. Returns whether Nova has accepted that."""
        if action:
            request = wsgi.Request.blank(f"/servers/{self.id}/action", method="POST", content_type="application/json")
            request.body = json.dumps(action).encode()
        else:
            request = wsgi.Request.blank(f"/servers/{self.id}", method="DELETE")
        response = self.nova.respond(request, TENANT)
        # Nova responds with 409 if the action does not suit the server's state, and with this error if
        # a power event has changed that state meanwhile.
        if "UnexpectedTaskStateError" in response.text:
            return False
        if response.status_int not in (202, 204, 409):
            raise RuntimeError(f"Nova's API responds with {response.status}: {response.text}")
        return bool(response.status_int != 409)

    def instance(self) -> Any:
        return objects.Instance.get_by_uuid(context.get_admin_context(), self.id, expected_attrs=[])

    def refresh(self) -> None:
        """This server's part of what nova-compute does every `update_resources_interval`."""
        driver = self.nova.manager.driver
        driver.node_cache[self.node] = driver._validate_instance_and_node(self.instance())

    def compare(self) -> None:
        """This server's part of what nova-compute does every `sync_power_state_interval`."""
        compare = self.nova.manager._query_driver_power_state_and_sync
        utils.synchronized(self.id)(compare)(context.get_admin_context(), self.instance())

    def take_lock(self) -> None:
        """Takes the lock that nova-compute holds while it works on the server."""
        self.lock.enter_context(lockutils.lock(self.id, "nova-"))
