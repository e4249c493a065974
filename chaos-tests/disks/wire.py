"""HTTP with JSON on asyncio. One thread serves all machines, so the agent's global state needs no lock."""

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import urlsplit

Handler = Callable[[str, str, Any], Awaitable[tuple[int, Any]]]


async def read_message(reader: asyncio.StreamReader) -> tuple[list[str], bytes]:
    """Returns the words of the first line, and the body."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    headers = dict(line.lower().split(": ", 1) for line in lines)
    body = await reader.readexactly(int(headers.get("content-length", 0)))
    if headers.get("transfer-encoding") == "chunked":
        while size := int(await reader.readline(), 16):
            body += (await reader.readexactly(size + 2))[:-2]
        await reader.readline()
    return first.split(), body


def message(head: str, content: Any) -> bytes:
    body = content if isinstance(content, bytes) else b"" if content is None else json.dumps(content).encode()
    return f"{head}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


async def serve(host: str, port: int, handler: Handler) -> asyncio.Server:
    """Calls `handler` with the method, the target and the body. Its `ConnectionError` closes the connection."""

    async def connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        ends = ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError
        with contextlib.closing(writer), contextlib.suppress(*ends):
            while True:
                (method, target, _), body = await read_message(reader)
                status, content = await handler(method, target, json.loads(body or "{}"))
                response = message(f"HTTP/1.1 {status} -", content)
                writer.write(response[: response.index(b"\r\n\r\n") + 4] if method == "HEAD" else response)

    return await asyncio.start_server(connection, host, port)


async def fetch(method: str, url: str, content: Any = None, source: str = "127.0.0.1") -> tuple[int, str]:
    """Returns the status and the body."""
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port, local_addr=(source, 0))
    with contextlib.closing(writer):
        head = f"{method} {url.split(parts.netloc, 1)[1]} HTTP/1.1\r\nHost: {parts.netloc}"
        writer.write(message(f"{head}\r\nX-OpenStack-Ironic-API-Version: latest", content))
        first, body = await read_message(reader)
    return int(first[1]), body.decode(errors="replace")
