"""Asks a real Ironic and baton the same questions, and compares statuses and values.

Usage: compare.py <url of Ironic> <url of baton> [--texts]; see README beside it. The texts of refusals are compared on
request. Both must be empty, serve fake-hardware and let everybody in. A question that changes something is asked with
rising API versions until Ironic accepts it, all others with each version. Ends with an error if there is a difference
that `differences.json` does not explain, or an explanation that is not needed.
"""

import json
import pathlib
import re
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from questions import KNOWN, QUESTIONS, VERSION_HEADERS

TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(\+00:00|Z)?")
UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# Clients and their tests look for these phrases in errors, so baton's text has them wherever Ironic's does.
PHRASES = ("invalid name", "does not match")


class Server:
    def __init__(self, base: str) -> None:
        self.base = base.rstrip("/")

    def ask(self, method: str, path: str, body: object, version: str) -> tuple[int, Any]:
        request = urllib.request.Request(
            self.base + path,
            method=method,
            data=None if body is None else json.dumps(body).encode(),
            headers={"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": version},
        )
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return answer.status, self.read(answer.read().decode())
        except urllib.error.HTTPError as error:
            return error.code, fault(self.read(error.read().decode()))

    def negotiate(self, headers: dict[str, str]) -> str:
        """The version that the server chooses for these headers, or the status with which it refuses them."""
        request = urllib.request.Request(self.base + "/v1/nodes", headers=headers)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return str(answer.headers["X-OpenStack-Ironic-API-Version"])
        except urllib.error.HTTPError as error:
            return str(error.code)

    def read(self, text: str) -> Any:
        """The answer, without what differs by nature: addresses, times, and ids that the server has drawn."""
        text = text.replace(self.base, "http://api")
        text = UUID.sub(lambda found: found[0] if found[0] in KNOWN else "UUID", TIME.sub("TIME", text))
        try:
            return json.loads(text) if text else None
        except ValueError:
            return "(no JSON)"

    def settle(self, path: str, state: object, version: str) -> tuple[Any, None]:
        """Waits until nothing is done to a node or an allocation; the state that it rests in."""
        for _ in range(600):
            _, shown = self.ask("GET", path, None, version)
            reached = shown.get("provision_state") or shown.get("state")
            if reached == state and not shown.get("reservation"):
                break
            time.sleep(0.05)
        return reached, None


def fault(body: Any) -> Any:
    try:
        inner = body["error_message"]
        return (json.loads(inner) if isinstance(inner, str) else inner)["faultstring"]
    except (KeyError, TypeError, ValueError):
        return body


def differences(theirs: Any, ours: Any, place: str = "") -> Iterator[tuple[str, Any, Any]]:
    """The place of each difference between two documents, and both values there."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in sorted(set(theirs) | set(ours)):
            if key not in ours or key not in theirs:
                yield f"{place}/{key}", theirs.get(key, "(absent)"), ours.get(key, "(absent)")
            else:
                yield from differences(theirs[key], ours[key], f"{place}/{key}")
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for index, pair in enumerate(zip(theirs, ours, strict=True)):
            yield from differences(*pair, f"{place}/{index}")
    elif theirs != ours:
        yield place, theirs, ours


class Explanations:
    """The patterns of `differences.json`: either those for `effects.py`, or the others."""

    def __init__(self, effects: bool) -> None:
        explained = json.loads(pathlib.Path(__file__).with_name("differences.json").read_text())
        self.patterns = {pattern for pattern in explained if pattern.startswith("^effect ") == effects}
        self.unused = set(self.patterns)

    def has(self, difference: str) -> bool:
        found = {pattern for pattern in self.patterns if re.search(pattern, difference)}
        self.unused -= found
        return bool(found)

    def report_unused(self) -> bool:
        for pattern in sorted(self.unused):
            print("this explanation is not needed any more: " + pattern)
        return bool(self.unused)


def main() -> None:
    ironic, baton = Server(sys.argv[1]), Server(sys.argv[2])
    explanations = Explanations(effects=False)
    texts = "--texts" in sys.argv
    _, root = ironic.ask("GET", "/", None, "1.1")
    newest = root["default_version"]["version"]
    answers = 0
    unexplained: dict[tuple[str, ...], list[str]] = {}
    for method, path, *rest in QUESTIONS:
        body = rest[0] if rest else None
        for version in ("1.1", "1.50", newest):
            if method == "settle":
                theirs, their_body = ironic.settle(path, body, newest)
                ours, our_body = baton.settle(path, body, newest)
            else:
                theirs, their_body = ironic.ask(method, path, body, version)
                ours, our_body = baton.ask(method, path, body, version)
            answers += 1
            found: list[tuple[str, Any, Any]] = []
            codes = ""
            if theirs != ours:
                found = [("/status", [theirs, their_body], [ours, our_body])]
                codes = f" {theirs} {ours}"
            elif texts or method == "settle" or theirs < 400:
                found = list(differences(their_body, our_body))
            elif any(phrase in str(their_body) and phrase not in str(our_body) for phrase in PHRASES):
                found = [("/phrase", their_body, our_body)]
            for place, their, our in found:
                name = f"{method} {path} {place}"
                if not explanations.has(f"{name}{codes} ({version})"):
                    seen = name, json.dumps(their)[:300], json.dumps(our)[:300]
                    unexplained.setdefault(seen, []).append(version)
            if method == "settle" or (method != "GET" and theirs < 400):
                break
    for headers in VERSION_HEADERS:
        their, our = ironic.negotiate(headers), baton.negotiate(headers)
        answers += 1
        if their != our:
            unexplained[json.dumps(headers), their, our] = ["version"]
    for (name, their, our), versions in unexplained.items():
        print(f"{name} ({', '.join(versions)})\n    Ironic {their}\n    baton  {our}")
    print(f"{answers} answers compared, {len(unexplained)} unexplained differences")
    sys.exit(explanations.report_unused() or bool(unexplained))


if __name__ == "__main__":
    main()
