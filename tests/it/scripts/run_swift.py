"""The real Swift in one process, with tempauth, temporary URLs and its S3 API: `run_swift.py DIRECTORY DIGEST`.

Temporary URLs must be signed with DIGEST.

Prints its URL, its URL without TLS, and a token; its certificate is DIRECTORY/cert.pem. In place of Glance,
`/v2/images/ID` returns the file DIRECTORY/image.json, and the data of an image is only in Swift.

baton logs in at Keystone only, so `/v3/auth/tokens` hands out the token of tempauth in Keystone's form. Every other
one is wrong, like a token that has ended early.
"""

import itertools
import json
import logging
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import eventlet
import eventlet.wsgi
from cryptography.fernet import Fernet
from swift.account.server import AccountController
from swift.common import swob, utils
from swift.common.middleware import listing_formats, tempauth, tempurl
from swift.common.middleware.s3api import s3api
from swift.common.ring import RingData
from swift.container.server import ContainerController
from swift.obj.server import ObjectController
from swift.proxy.server import Application


def proxy(options: dict[str, str]) -> Any:
    """Starts the servers that store, and makes the one in front of them."""
    for kind, server in {
        "account": AccountController,
        "container": ContainerController,
        "object": ObjectController,
    }.items():
        listener = eventlet.listen(("127.0.0.1", 0))
        device = {
            "id": 0,
            "region": 1,
            "zone": 1,
            "ip": "127.0.0.1",
            "port": listener.getsockname()[1],
            "device": "disk",
        }
        RingData([[0, 0]], [device], 31).save(f"{kind}.ring.gz")
        eventlet.spawn(eventlet.wsgi.server, listener, server(options), log_output=False)
    users = {
        "user_test_tester": "testing .admin",
        "fernet_key_1": Fernet.generate_key().decode(),
        "active_fernet_key_id": "1",
        "allowed_digests": sys.argv[2],
    }
    app = Application(options)
    for middleware in (tempauth, s3api, tempurl, listing_formats):
        app = middleware.filter_factory(options | users)(app)
    return app


def main() -> None:
    os.chdir(sys.argv[1])
    Path("disk").mkdir()
    certify = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem "
        "-subj /CN=swift -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    subprocess.run(certify.split(), check=True, capture_output=True)
    # Swift insists on a syslog; this keeps it from that of the machine.
    syslog = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    syslog.bind("log")
    logging.disable()
    utils.HASH_PATH_SUFFIX = b"test"
    places = {"swift_dir": sys.argv[1], "devices": sys.argv[1], "log_address": "log", "mount_check": "false"}
    swift = proxy(places | {"account_autocreate": "true", "conn_timeout": "20", "container_update_timeout": "20"})
    login = swob.Request.blank("/auth/v1.0", headers={"X-Auth-User": "test:tester", "X-Auth-Key": "testing"})
    token = login.get_response(swift).headers["X-Auth-Token"]
    tokens = itertools.cycle(["AUTH_ended", token])
    listener = eventlet.listen(("127.0.0.1", 0))
    url = f"https://127.0.0.1:{listener.getsockname()[1]}"

    def answer(request: dict[str, Any], start: Any) -> Any:
        if request["PATH_INFO"].rpartition("/")[0] == "/v2/images":
            start("200 OK", [])
            return [Path("image.json").read_bytes()]
        if request["PATH_INFO"] != "/v3/auth/tokens":
            return swift(request, start)
        catalog = [{"type": "object-store", "endpoints": [{"interface": "public", "url": f"{url}/v1/AUTH_test"}]}]
        times = {"issued_at": "2099-01-01T00:00:00Z", "expires_at": "2099-01-01T01:00:00Z"}
        start("201 Created", [("X-Subject-Token", next(tokens))])
        return [json.dumps({"token": {"catalog": catalog, **times}}).encode()]

    plain = eventlet.listen(("127.0.0.1", 0))
    eventlet.spawn(eventlet.wsgi.server, plain, answer, log_output=False)
    print(url, f"http://127.0.0.1:{plain.getsockname()[1]}", token, flush=True)
    eventlet.wsgi.server(eventlet.wrap_ssl(listener, certfile="cert.pem", keyfile="key.pem", server_side=True), answer)


main()
