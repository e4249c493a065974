"""Gives nodes the records of real machines, through the public API of any version.

A node takes a hundred requests, so they bypass `http.client`, which needs as much CPU as the conductor.
"""

import asyncio
import collections
import contextlib
import itertools
import json
import random
import time
import uuid
from collections.abc import Generator, Iterable, Iterator
from typing import Any

CONNECTIONS = 64
# A connection serves these by turns, so that an operation has ended before the next request for its node.
# All together, they must be fewer than the 500 nodes that discovery allows in `enroll`.
NODES_OF_CONNECTION = 6
# The node is locked or not in its next state yet, or the conductor is busy.
TRANSIENT = {400, 409, 503}
RETRY_S, RETRY_LIMIT_S = 0.05, 60
NODES_OF_PROJECT = 100
# Without it, conductors would look it up during the measurement.
VENDOR = "Acme"

# Yields method, path and body of each request, and is sent the body of its response.
Requests = Generator[tuple[str, str, object], bytes, None]


def name(number: int) -> str:
    return f"sim-{number:05}"


def patch(fields: dict[str, Any]) -> list[dict[str, Any]]:
    return [{"op": "add", "path": f"/{key}", "value": value} for key, value in fields.items()]


def inspection(number: int, rng: random.Random, disks: int = 1) -> dict[str, Any]:
    """4 ports, and 60 KiB that differ between machines."""
    mac = number.to_bytes(4, "big").hex(":")
    names = [f"/dev/sd{chr(ord('a') + at)}" for at in range(disks)]
    inventory = {
        "interfaces": [{"name": f"eth{n}", "mac_address": f"02:{mac}:0{n}", "has_carrier": True} for n in range(4)],
        "cpu": {"count": 64, "architecture": "x86_64"},
        "memory": {"physical_mb": 524288},
        "disks": [{"name": name, "size": 1 << 40, "serial": rng.randbytes(8).hex()} for name in names],
        "system_vendor": {"manufacturer": VENDOR, "serial_number": f"SIM{number:07}"},
    }
    return {"inventory": inventory, "parts": rng.randbytes(49 * 600).hex(" ", 49).split()}


def identity(number: int) -> dict[str, str]:
    return {"name": name(number), "resource_class": "baremetal", "owner": f"project-{number // NODES_OF_PROJECT}"}


def config_drive(rng: random.Random) -> dict[str, str]:
    return {"user_data": rng.randbytes(16384).hex()}


def provision(number: int, target: str, **more: object) -> tuple[str, str, object]:
    return "PUT", f"/v1/nodes/{name(number)}/states/provision", {"target": target, **more}


def empty(number: int, bmc: dict[str, Any]) -> Requests:
    """`bmc` has the fields of the node that lead to its BMC."""
    own = {"name": name(number), "driver": "fake-hardware", "bios_interface": "fake", "properties": {"vendor": VENDOR}}
    yield "POST", "/v1/nodes", bmc | own
    yield provision(number, "manage")


def full(number: int, bmc: dict[str, Any], history: int, disks: int = 1) -> Requests:
    """Discovery, verification, which reads the BIOS settings, rows of history, and a deployment."""
    rng = random.Random(number)
    node = json.loads((yield "POST", "/v1/continue_inspection", inspection(number, rng, disks)))["uuid"]
    yield "PATCH", f"/v1/nodes/{node}", patch(bmc | identity(number) | {"properties/vendor": VENDOR})
    for target in ["manage", "provide"] * max(1, history // 2):
        yield provision(number, target)
    yield "PATCH", f"/v1/nodes/{node}", patch({"instance_uuid": str(uuid.UUID(bytes=rng.randbytes(16)))})
    yield provision(number, "active", configdrive=config_drive(rng))


def delete(node: str) -> Requests:
    """Only a node in maintenance can be deleted with its instance."""
    yield "PUT", f"/v1/nodes/{node}/maintenance", {}
    yield "DELETE", f"/v1/nodes/{node}", {}


def edit(number: int, value: int) -> Requests:
    yield "PATCH", f"/v1/nodes/{name(number)}", patch({"extra/turn": value})


async def serve(port: int, waiting: Iterator[Requests]) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)

    async def must(method: str, path: str, body: object) -> bytes:
        nonlocal reader, writer
        text, deadline = json.dumps(body), time.monotonic() + RETRY_LIMIT_S
        request = (
            f"{method} {path} HTTP/1.1\r\nhost: localhost\r\nx-openstack-ironic-api-version: 1.99\r\n"
            f"content-type: application/json\r\ncontent-length: {len(text)}\r\n\r\n{text}"
        )
        while True:
            writer.write(request.encode())
            head = await reader.readuntil(b"\r\n\r\n")
            length = head.lower().partition(b"content-length:")[2].partition(b"\r")[0]
            status, response = int(head[9:12]), await reader.readexactly(int(length or 0))
            if status < 300:
                return response
            if status not in TRANSIENT or time.monotonic() > deadline:
                raise RuntimeError(f"{method} {path}: {status} {response.decode()}")
            if b"connection: close" in head.lower():
                writer.close()
                reader, writer = await asyncio.open_connection("127.0.0.1", port)
            await asyncio.sleep(RETRY_S)

    while turns := collections.deque((one, next(one)) for one in itertools.islice(waiting, NODES_OF_CONNECTION)):
        while turns:
            requests, request = turns.popleft()
            response = await must(*request)
            with contextlib.suppress(StopIteration):
                turns.append((requests, requests.send(response)))
    writer.close()


def send(port: int, nodes: Iterable[Requests]) -> None:
    async def serve_all(waiting: Iterator[Requests]) -> None:
        await asyncio.gather(*(serve(port, waiting) for _ in range(CONNECTIONS)))

    asyncio.run(serve_all(iter(nodes)))
