"""Runs Keystone over SQLite in a directory; prints its address and an application credential of its admin.

Usage: run_keystone.py DIRECTORY COMPUTE_URL
"""

import os
import pathlib
import socket
import sys
import threading
import time
import traceback
import warnings
from typing import Any

warnings.simplefilter("ignore")
from keystone.cmd import manage as keystone_manage
from keystone.server import wsgi
from keystoneauth1 import session
from keystoneauth1.identity import v3
from werkzeug.serving import WSGIRequestHandler, make_server

directory, compute = sys.argv[1:3]
work = pathlib.Path(directory)
config = work / "keystone.conf"
keys = work / "keys"
for kind in ("fernet", "credential"):
    (keys / kind).mkdir(mode=0o700, parents=True, exist_ok=True)
config.write_text(
    f"[database]\nconnection = sqlite:///{work}/keystone.db\n"
    f"[fernet_tokens]\nkey_repository = {keys}/fernet\n"
    f"[credential]\nkey_repository = {keys}/credential\n"
    f"[receipt]\n[fernet_receipts]\nkey_repository = {keys}/fernet\n"
    # Without a cache, each request takes a hundred queries.
    "[cache]\nenabled = true\nbackend = oslo_cache.dict\n"
    # The lowest cost, since the password guards nothing.
    "[identity]\npassword_hash_rounds = 4\n"
)
with socket.socket() as listener:
    listener.bind(("127.0.0.1", 0))
    port = listener.getsockname()[1]
url = f"http://127.0.0.1:{port}"
base = url + "/v3"


def manage(*arguments: str) -> None:
    """Runs keystone-manage in a child that has Keystone loaded: that takes longer than what each command does."""
    child = os.fork()
    if child == 0:
        os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
        sys.argv = ["keystone-manage", "--config-file", str(config), *arguments]
        try:
            keystone_manage.main()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    _, status = os.waitpid(child, 0)
    assert status == 0, arguments


class Quiet(WSGIRequestHandler):
    def log(self, type: str, message: str, *arguments: Any) -> None:
        pass


user = ("--keystone-user", str(os.getuid()), "--keystone-group", str(os.getgid()))
manage("db_sync")
manage("fernet_setup", *user)
manage("credential_setup", *user)
manage(
    "bootstrap",
    "--bootstrap-password=s3cret",
    "--bootstrap-region-id=one",
    f"--bootstrap-public-url={base}",
)

os.environ["OS_KEYSTONE_CONFIG_DIR"] = str(work)
sys.argv = sys.argv[:1]
server = make_server(
    "127.0.0.1",
    port,
    wsgi.initialize_public_application(),
    threaded=False,
    request_handler=Quiet,
)
threading.Thread(target=server.serve_forever, daemon=True).start()

auth = v3.Password(
    auth_url=base,
    username="admin",
    password="s3cret",
    project_name="admin",
    user_domain_id="default",
    project_domain_id="default",
)
keystone = session.Session(auth=auth)


def create(path: str, kind: str, **fields: str) -> Any:
    return keystone.post(base + path, json={kind: fields}).json()[kind]


service = create("/services", "service", type="compute", name="nova")["id"]
for interface in ("public", "internal"):
    create(
        "/endpoints",
        "endpoint",
        service_id=service,
        interface=interface,
        url=compute,
        region_id="one",
    )
path = f"/users/{keystone.get_user_id()}/application_credentials"
credential = create(path, "application_credential", name="baton")
print("READY", url, credential["id"], credential["secret"], flush=True)
while os.getppid() != 1:
    time.sleep(0.5)
