"""What runs on the machines of `install.py`: firmware, iPXE, deploy agent and system, at the pace of real ones.

`baton bmc-sim --program` starts a program for each machine that is on. That program only holds a connection to this
process, which plays all machines. They work with baton and with Ironic.

Two cores cannot move the bytes of a fleet. So a machine sends each real request and reads a small part of the file, and
`Link` calculates when the transfer ends.
"""

import asyncio
import base64
import collections
import contextlib
import gzip
import heapq
import json
import pathlib
import random
import re
import socket
import time
import urllib.parse
from collections.abc import AsyncIterator, Coroutine
from dataclasses import dataclass, field
from typing import Any

from install_files import DISK_BYTES, MIB
from ironic_site import BIN

# Assumed seconds: the self-test; from the loaded ramdisk to the agent; the boot entry; the system's start.
SELF_TEST_S, AGENT_START_S, BOOT_LOADER_S, SYSTEM_START_S = 150, 40, 20, 30
DISK_BYTES_PER_S = 500e6
# TCP's share of 10 Gbit/s, for each conductor and each web server.
LINK_BYTES_PER_S = 10e9 / 8 * 0.94
# What a machine really reads of a transfer, and how often. It lets the server see that the transfer advances.
SAMPLE_BYTES, SAMPLE_EVERY_S = 9 * MIB, 20
# The real agent looks this often whether a heartbeat is due, and a finished command makes one due (`agent.py`).
HEARTBEAT_MIN_S = 5
HEARTBEAT_S = (90, 180)
REDIRECTS_MAX = 5

PROGRAM = """#!/usr/bin/env bash
exec 3<>/dev/tcp/127.0.0.1/{port}
echo "$@" >&3
read -r <&3
"""

WRITE_IMAGE = {"interface": "deploy", "step": "write_image", "priority": 0, "reboot_requested": False}
RESULTS: dict[str, Any] = {
    "get_deploy_steps": {
        "deploy_steps": {"GenericHardwareManager": [WRITE_IMAGE]},
        "hardware_manager_version": {"generic_hardware_manager": "1.2"},
    },
    "get_clean_steps": {
        "clean_steps": {"GenericHardwareManager": []},
        "hardware_manager_version": {"generic_hardware_manager": "1.2"},
    },
    "get_partition_uuids": {"root uuid": "0x2ea4bdf1"},
    "get_hardware_info": {"interfaces": [], "disks": [], "memory": {"total": 64 << 30, "physical_mb": 64 << 10}},
}

Work = Coroutine[Any, Any, object]


class Link:
    """The network link of a server, which its transfers share equally."""

    def __init__(self) -> None:
        # The bytes that a transfer would have got by now, had it run from the start.
        self.served = 0.0
        self.ends: list[tuple[float, int, asyncio.Future[None]]] = []
        self.transfers = 0

    def advance(self, seconds: float) -> None:
        self.served += seconds * LINK_BYTES_PER_S / max(1, len(self.ends))
        while self.ends and self.ends[0][0] <= self.served:
            heapq.heappop(self.ends)[2].set_result(None)

    def transfer(self, size: int) -> asyncio.Future[None]:
        self.transfers += 1
        done = asyncio.get_running_loop().create_future()
        heapq.heappush(self.ends, (self.served + size, self.transfers, done))
        return done


@dataclass
class Response:
    url: str
    status: int
    headers: dict[str, str]
    body: asyncio.StreamReader


async def read_head(stream: asyncio.StreamReader) -> tuple[list[str], dict[str, str]]:
    """The words of the first line of an HTTP message, and its headers."""
    first, *lines = (await stream.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    return first.split(), {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}


@contextlib.asynccontextmanager
async def request(method: str, url: str, body: object = None) -> AsyncIterator[Response]:
    """Follows redirects. Small buffers keep a thousand unread responses out of the kernel's memory."""
    for _ in range(REDIRECTS_MAX):
        parts, text = urllib.parse.urlsplit(url), "" if body is None else json.dumps(body)
        target = f"{parts.path}?{parts.query}".removesuffix("?")
        with socket.socket() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 128 << 10)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 8960)
            connection.setblocking(False)
            await asyncio.get_running_loop().sock_connect(connection, (parts.hostname, parts.port))
            reader, writer = await asyncio.open_connection(sock=connection)
            with contextlib.closing(writer):
                writer.write(
                    f"{method} {target} HTTP/1.1\r\nHost: {parts.netloc}\r\nConnection: close\r\n"
                    "Accept-Encoding: gzip\r\nX-OpenStack-Ironic-API-Version: 1.68\r\n"
                    f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()
                )
                words, headers = await read_head(reader)
                if not words[1].startswith("3"):
                    yield Response(url, int(words[1]), headers, reader)
                    return
        url = urllib.parse.urljoin(url, headers["location"])
    raise RuntimeError(f"{url}: too many redirects")


async def fetch(url: str) -> bytes:
    async with request("GET", url) as response:
        body = await response.body.read()
        if response.status != 200:
            raise RuntimeError(f"{url}: {response.status} {body!r}")
        return body


@dataclass
class Machines:
    """`script` is the URL of a machine's iPXE script, with `{}` for its MAC address."""

    script: str
    # When the system of each machine was ready for a login.
    logins: dict[int, float] = field(default_factory=dict)
    ramdisk_boots: int = 0
    errors: list[BaseException] = field(default_factory=list)
    links: collections.defaultdict[str, Link] = field(default_factory=lambda: collections.defaultdict(Link))
    # The config drive of each machine that has the image.
    disks: dict[int, bytes] = field(default_factory=dict)
    agent_cost: asyncio.Task[float] | None = None

    async def listen(self, program: pathlib.Path) -> asyncio.Server:
        """Writes the `program` for the simulator, and plays the machines that it starts."""
        server = await asyncio.start_server(self.power_on, "127.0.0.1", backlog=1024)
        program.write_text(PROGRAM.format(port=server.sockets[0].getsockname()[1]))
        program.chmod(0o755)
        return server

    @contextlib.asynccontextmanager
    async def running(self, program: pathlib.Path) -> AsyncIterator[None]:
        """Like `listen`, with the real agent's code and the links."""
        pipe = asyncio.subprocess.PIPE
        command = [BIN / "python", "-Wignore", pathlib.Path(__file__).with_name("install_agent.py")]
        self.real_agent = await asyncio.create_subprocess_exec(*map(str, command), stdin=pipe, stdout=pipe)
        server = await self.listen(program)
        clock = asyncio.create_task(self.advance_links())
        try:
            yield
        finally:
            clock.cancel()
            server.close()
            if self.real_agent.returncode is None:
                self.real_agent.kill()
            await self.real_agent.wait()

    async def advance_links(self) -> None:
        while True:
            before = time.monotonic()
            await asyncio.sleep(0.02)
            for link in self.links.values():
                link.advance(time.monotonic() - before)

    async def power_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """The machine is off when either side closes the connection."""
        number, mac, source = (await reader.readline()).decode().split()
        software = asyncio.create_task(self.boot(int(number), mac, source))
        power_off = asyncio.create_task(reader.read())
        with contextlib.closing(writer), contextlib.suppress(asyncio.CancelledError):
            await asyncio.wait([software, power_off], return_when=asyncio.FIRST_COMPLETED)
            if software.done() and (error := software.exception()):
                self.errors.append(error)
            software.cancel()
            power_off.cancel()

    async def boot(self, number: int, mac: str, source: str) -> None:
        await asyncio.sleep(SELF_TEST_S)
        if source == "disk":
            drive = self.disks[number]
            await asyncio.sleep(SYSTEM_START_S)
            self.logins.setdefault(number, time.monotonic())
            if report := re.search(rb"http://[\w.:]+/started/[\w/-]+", drive):
                await fetch(f"{report[0].decode()}?addresses=198.18.{number >> 8}.{number & 255},")
            await asyncio.Event().wait()
        self.ramdisk_boots += 1
        url = self.script.format(mac.replace(":", "-"))
        script = (await fetch(url)).decode()
        for command in ("kernel", "initrd"):
            file = re.findall(rf"^{command} (?:--\S+ \S+ )*(\S+)", script, re.MULTILINE)[0]
            await self.download(urllib.parse.urljoin(url, file))
        await asyncio.sleep(AGENT_START_S)
        await Agent(self, number).run(re.findall(r"ipa-api-url=(\S+)", script)[0], mac)

    async def download(self, url: str) -> None:
        async with request("GET", url) as response:
            if response.status != 200:
                raise RuntimeError(f"{url}: {response.status}")
            size = response.headers.get("content-length")
            if size is None:
                async with request("HEAD", response.url) as head:
                    size = head.headers["content-length"]
            done = self.links[urllib.parse.urlsplit(response.url).netloc].transfer(int(size))
            while not (await asyncio.wait([done], timeout=SAMPLE_EVERY_S))[0]:
                left = SAMPLE_BYTES
                while left > 0 and (piece := await response.body.read(left)):
                    left -= len(piece)

    async def run_real_agent(self, info: object) -> float:
        printed, _ = await self.real_agent.communicate(json.dumps(info).encode() + b"\n")
        if self.real_agent.returncode:
            raise RuntimeError("the real agent's code has refused the image")
        return float(printed.split()[-1])

    async def write_image(self, info: dict[str, Any]) -> None:
        """The first machine runs the real agent's code. The others take as long as that code has needed a CPU."""
        began, writing_s = time.monotonic(), DISK_BYTES / DISK_BYTES_PER_S
        self.agent_cost = self.agent_cost or asyncio.create_task(self.run_real_agent(info))
        await self.download(info["urls"][0])
        await asyncio.sleep(began + await asyncio.shield(self.agent_cost) - time.monotonic())
        # A raw image is written while it arrives, and a qcow2 image afterwards.
        is_streamed = info.get("stream_raw_images") and info.get("disk_format") == "raw"
        await asyncio.sleep(began + writing_s - time.monotonic() if is_streamed else writing_s)


class Agent:
    """The API and the heartbeats of ironic-python-agent 13, as far as a deployment needs them."""

    heartbeat_min_s: float = HEARTBEAT_MIN_S

    def __init__(self, machines: Machines, number: int) -> None:
        self.machines = machines
        self.number = number
        self.commands: list[dict[str, Any]] = []
        self.heartbeat_due = 0.0
        self.powers_off = asyncio.Event()
        self.tasks = asyncio.TaskGroup()

    async def look_up(self, api: str, mac: str) -> Any:
        while True:
            async with request("GET", f"{api}/v1/lookup?addresses={mac}") as response:
                if response.status == 200:
                    return json.loads(await response.body.read())
            await asyncio.sleep(1)

    async def run(self, api: str, mac: str, token: str | None = None) -> None:
        """A boot medium can bring the `token`."""
        found = await self.look_up(api, mac)
        with contextlib.closing(await asyncio.start_server(self.serve, "127.0.0.1")) as server:
            heartbeat = {
                "callback_url": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}",
                "agent_token": token or found["config"]["agent_token"],
                "agent_version": "13.0.0",
            }
            async with self.tasks:
                url = f"{api}/v1/heartbeat/{found['node']['uuid']}"
                heartbeats = self.tasks.create_task(self.send_heartbeats(url, heartbeat))
                await self.powers_off.wait()
                heartbeats.cancel()

    async def send_heartbeats(self, url: str, heartbeat: object) -> None:
        while True:
            if time.monotonic() >= self.heartbeat_due:
                self.heartbeat_due = time.monotonic() + random.uniform(*HEARTBEAT_S)
                async with request("POST", url, heartbeat) as response:
                    if response.status != 202:
                        self.heartbeat_due = 0
            await asyncio.sleep(self.heartbeat_min_s)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            (method, path, _), headers = await read_head(reader)
            body = await reader.readexactly(int(headers.get("content-length", 0)))
            result: object = {"commands": self.commands}
            if method == "POST":
                result, work = self.begin(json.loads(body))
                if work and "wait=true" in path:
                    await asyncio.wait([work])
            text = json.dumps(result)
            head = f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\nConnection: close"
            writer.write(f"HTTP/1.1 200 OK\r\n{head}\r\n\r\n{text}".encode())
            await writer.drain()

    def begin(self, sent: dict[str, Any]) -> tuple[dict[str, Any], asyncio.Task[None] | None]:
        name = sent["name"].split(".")[1]
        command = {"id": str(len(self.commands)), "command_name": name, "command_status": "SUCCEEDED"}
        command |= {"command_error": None, "command_result": RESULTS.get(name)}
        self.commands.append(command)
        if name == "power_off":
            asyncio.get_running_loop().call_later(0.1, self.powers_off.set)
        work = self.work(name, sent["params"])
        if not work:
            return command, None
        command["command_status"] = "RUNNING"
        return command, self.tasks.create_task(self.finish(command, work))

    def work(self, name: str, params: dict[str, Any]) -> Work | None:
        """Returns None for a command that has its result at once."""
        if name == "execute_deploy_step":
            return self.write(params)
        return asyncio.sleep(BOOT_LOADER_S) if name == "install_bootloader" else None

    async def finish(self, command: dict[str, Any], work: Work) -> None:
        command |= {"command_result": await work, "command_status": "SUCCEEDED"}
        self.heartbeat_due = 0

    async def write(self, params: dict[str, Any]) -> object:
        step = params["step"]
        await self.machines.write_image(step["args"]["image_info"])
        drive = (params | step["args"]).get("configdrive") or ""
        encoded = await fetch(drive) if drive.startswith("http") else drive
        self.machines.disks[self.number] = gzip.decompress(base64.b64decode(encoded))
        return {"deploy_step": step, "deploy_result": {"result": "prepare_image: root_uuid=0x2ea4bdf1"}}
