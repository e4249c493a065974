"""A Keystone for which each token is that of a reader in the project of the same name."""

import contextlib
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer


class Tokens(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        name = self.headers["X-Subject-Token"]
        named = {"id": name, "name": name, "domain": {"id": "default"}}
        self.send_response_only(200)
        self.end_headers()
        token = {"user": named, "project": named, "roles": [{"name": "reader"}]}
        self.wfile.write(json.dumps({"token": token}).encode())


@contextlib.contextmanager
def keystone() -> Iterator[dict[str, str]]:
    """Serves, and gives the environment of a conductor that uses it."""
    with HTTPServer(("127.0.0.1", 0), Tokens) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/v3"
        try:
            yield {"BATON__DEFAULT__AUTH_STRATEGY": "keystone", "BATON__KEYSTONE_AUTHTOKEN__AUTH_URL": url}
        finally:
            server.shutdown()
