"""What answers JSON on a port of this machine: a conductor or a simulator."""

import http.client
import json
import threading
from typing import Any


class Endpoint:
    """JSON over one kept-alive connection per thread."""

    def __init__(self, port: int, timeout: float = 30.0, token: str | None = None) -> None:
        self.login = {"X-Auth-Token": token} if token else {}
        self.port = port
        self.timeout = timeout
        self.local = threading.local()

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Status and decoded body; raises OSError or HTTPException if no answer came."""
        connection = getattr(self.local, "connection", None)
        if connection is None:
            connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=self.timeout)
            self.local.connection = connection
        headers = {"X-OpenStack-Ironic-API-Version": "1.99", "Content-Type": "application/json"}
        try:
            payload = None if body is None else json.dumps(body)
            connection.request(method, path, payload, headers | self.login)
            answer = connection.getresponse()
            text = answer.read()
        except (OSError, http.client.HTTPException):
            connection.close()
            self.local.connection = None
            raise
        return answer.status, json.loads(text) if text else None

    def must(self, method: str, path: str, body: object = None) -> Any:
        """The body of an answer without an error."""
        try:
            status, answer = self.request(method, path, body)
        except (BrokenPipeError, ConnectionResetError):
            # The kept connection was idle for too long, or was one to a process that is gone.
            status, answer = self.request(method, path, body)
        if status >= 300:
            raise RuntimeError(f"{method} {path}: {status} {answer}")
        return answer
