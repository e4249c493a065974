"""What runs on the machines of `install.py`: firmware, iPXE, deploy agent and system, at the pace of real ones.

`baton bmc-sim --program` starts a program for each machine that is on. That program only holds a connection to this
process, which plays all machines. They work with baton and with Ironic.

Two cores cannot move the bytes of a fleet. So a machine sends each real request and reads a small part of the file, and
`Link` calculates when the transfer ends.
"""

import asyncio
import base64
import collections
import concurrent.futures
import contextlib
import functools
import gzip
import heapq
import json
import os
import pathlib
import random
import re
import socket
import threading
import time
import urllib.parse
from collections.abc import AsyncIterator, Coroutine, Iterator
from dataclasses import dataclass, field
from typing import Any

from install_files import MIB, Files, Handler, serving
from ironic_site import BIN

# Assumed seconds: the self-test; from the loaded ramdisk to the agent; the boot entry; the system's start.
SELF_TEST_S, AGENT_START_S, BOOT_LOADER_S, SYSTEM_START_S = 150, 40, 20, 30
# Assumed seconds: an orderly shutdown of the system, and the removal of the partition tables.
SHUTDOWN_S = 10
ERASURE_S = 10
DISK_BYTES_PER_S = 500e6
# Assumed for an SSD. A hard disk needs at least one rotation, which is 8 ms.
FLUSH_MS = 1.0
# The agent runs `qemu-img convert -S 0 -t directsync` (`standby.py`), which flushes after each buffer of this size.
FLUSH_EVERY_BYTES = 2 * MIB
# TCP's share of 1 Gbit/s.
GBIT_BYTES_PER_S = 1e9 / 8 * 0.94
# The link of each conductor and each web server.
LINK_GBIT = 10
TICK_S = 0.02
# Marks a request to the origin for which the machine itself waits for the link.
UNPACED = "?unpaced"
# What a machine really reads of a transfer, and how often. It lets the server see that the transfer advances.
SAMPLE_BYTES, SAMPLE_EVERY_S = 9 * MIB, 20
# The real agent looks this often whether a heartbeat is due, and a finished command makes one due (`agent.py`).
HEARTBEAT_MIN_S = 5
# The pause between two heartbeats, as a share of the conductor's `heartbeat_timeout` (`agent.py`).
HEARTBEAT_JITTER = (0.3, 0.6)
REDIRECTS_MAX = 5

PROGRAM = """#!/usr/bin/env bash
exec 3<>/dev/tcp/127.0.0.1/{port}
echo "$@" >&3
read -r <&3
"""

WRITE_IMAGE = {"interface": "deploy", "step": "write_image", "priority": 0, "reboot_requested": False}
# With the priorities of the real agent (`hardware.py`).
CLEAN_STEPS = [
    {"interface": "deploy", "step": step, "priority": priority, "reboot_requested": False}
    for step, priority in (("erase_devices", 10), ("erase_devices_metadata", 99))
]
RESULTS: dict[str, Any] = {
    "get_deploy_steps": {
        "deploy_steps": {"GenericHardwareManager": [WRITE_IMAGE]},
        "hardware_manager_version": {"generic_hardware_manager": "1.2"},
    },
    "get_clean_steps": {
        "clean_steps": {"GenericHardwareManager": CLEAN_STEPS},
        "hardware_manager_version": {"generic_hardware_manager": "1.2"},
    },
    "get_partition_uuids": {"root uuid": "0x2ea4bdf1"},
}
# Assumed hardware. baton chooses the form of the image by the memory, and reinstalls no machine without a disk.
MEMORY = {"total": 64 << 30, "physical_mb": 64 << 10}
DISK = {"name": "/dev/sda", "model": "SSD", "serial": "1", "size": 480 * 10**9, "rotational": False}

Work = Coroutine[Any, Any, object]


class Link:
    """The network link of a server, which its transfers share equally."""

    def __init__(self, gbit: float = LINK_GBIT) -> None:
        self.bytes_per_s = gbit * GBIT_BYTES_PER_S
        # The bytes that a transfer would have got by now, had it run from the start.
        self.served = 0.0
        self.ends: list[tuple[float, int, asyncio.Future[None]]] = []
        self.transfers = 0
        # The transfers that really move their bytes.
        self.real: set[object] = set()

    def advance(self, seconds: float) -> None:
        self.served += seconds * self.bytes_per_s / max(1, len(self.ends) + len(self.real))
        while self.ends and self.ends[0][0] <= self.served:
            heapq.heappop(self.ends)[2].set_result(None)

    def transfer(self, size: int) -> asyncio.Future[None]:
        self.transfers += 1
        done = asyncio.get_running_loop().create_future()
        heapq.heappush(self.ends, (self.served + size, self.transfers, done))
        return done


class Origin(Handler):
    """Sends a file to a conductor at the pace of the link, which it shares with the machines."""

    def __init__(self, link: Link, *args: Any, **kwargs: Any) -> None:
        self.link = link
        super().__init__(*args, **kwargs)

    def send_file(self, source: Any) -> None:
        if self.path.endswith(UNPACED):
            super().send_file(source)
            return
        size = os.fstat(source.fileno()).st_size
        start = self.link.served
        sent = 0
        self.link.real.add(self)
        try:
            while sent < size:
                time.sleep(TICK_S)
                if due := int(self.link.served - start) - sent:
                    sent += self.connection.sendfile(source, sent, due)
        finally:
            self.link.real.remove(self)


@dataclass(frozen=True)
class Writing:
    """The seconds in which a machine writes an image."""

    stream_s: float = 0
    qcow2_s: float = 0

    @classmethod
    def of(cls, files: Files, flush_s: float) -> "Writing":
        disk_s = files.disk_bytes / DISK_BYTES_PER_S
        # Assumed: `qemu-img` unpacks the data on one core while it writes them, and the zeros need no CPU.
        unpacking_s = max(0, files.unpacking_s - files.data_bytes / DISK_BYTES_PER_S)
        flushes = files.disk_bytes / FLUSH_EVERY_BYTES
        return cls(stream_s=disk_s + flush_s, qcow2_s=disk_s + unpacking_s + flushes * flush_s)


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
    # The URL of the simulator's control endpoint.
    simulator: str = ""
    # The disks in each machine's inventory.
    block_devices: list[dict[str, Any]] = field(default_factory=list)
    writing: Writing = field(default_factory=Writing)
    # How many times faster than real ones the machines and the links are.
    speed: float = 1
    # The host and port of `serving_origin`.
    origin: str = ""
    # When the system of each machine was ready for a login.
    logins: dict[int, float] = field(default_factory=dict)
    ramdisk_boots: int = 0
    last_heartbeat: float = 0
    errors: list[BaseException] = field(default_factory=list)
    links: collections.defaultdict[str, Link] = field(default_factory=lambda: collections.defaultdict(Link))
    # The config drive of each machine that has the image.
    disks: dict[int, bytes] = field(default_factory=dict)
    agent_cost: asyncio.Task[float] | None = None
    # Whether the last image came as a raw stream.
    is_streamed: bool = False

    def begin_job(self) -> None:
        """Forgets the last installation, so that a machine fails if it boots that system again."""
        self.logins.clear()
        self.disks.clear()
        self.ramdisk_boots = 0
        self.agent_cost = None

    async def spend(self, seconds: float) -> None:
        await asyncio.sleep(seconds / self.speed)

    async def listen(self, program: pathlib.Path) -> asyncio.Server:
        """Writes the `program` for the simulator, and plays the machines that it starts."""
        server = await asyncio.start_server(self.power_on, "127.0.0.1", backlog=1024)
        program.write_text(PROGRAM.format(port=server.sockets[0].getsockname()[1]))
        program.chmod(0o755)
        return server

    @contextlib.contextmanager
    def serving_origin(self, directory: pathlib.Path, gbit: float) -> Iterator[str]:
        """The web server of the images, and its URL."""
        link = Link(gbit)
        with serving(directory, functools.partial(Origin, link)) as url:
            self.origin = urllib.parse.urlsplit(url).netloc
            self.links[self.origin] = link
            yield url

    @contextlib.contextmanager
    def running(self, program: pathlib.Path) -> Iterator[None]:
        """Like `listen`, in a thread of its own, and with the real agent's code and the links."""
        listens = threading.Event()
        ends = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as threads:
            playing = threads.submit(asyncio.run, self.play(program, listens, ends))
            playing.add_done_callback(lambda _: listens.set())
            try:
                listens.wait()
                if playing.done():
                    playing.result()
                yield
            finally:
                ends.set()

    async def play(self, program: pathlib.Path, listens: threading.Event, ends: threading.Event) -> None:
        pipe = asyncio.subprocess.PIPE
        command = [BIN / "python", "-Wignore", pathlib.Path(__file__).with_name("install_agent.py")]
        with contextlib.closing(await self.listen(program)):
            self.real_agent = await asyncio.create_subprocess_exec(*map(str, command), stdin=pipe, stdout=pipe)
            listens.set()
            while not ends.is_set():
                before = time.monotonic()
                await asyncio.sleep(TICK_S)
                for link in list(self.links.values()):
                    link.advance((time.monotonic() - before) * self.speed)
        if self.real_agent.returncode is None:
            self.real_agent.kill()
        await self.real_agent.wait()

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

    async def has_shut_down(self, number: int) -> bool:
        """Whether the machine was asked for an orderly shutdown between its last boot and this one."""
        journal = json.loads(await fetch(f"{self.simulator}/v1/machines/{number}/journal"))
        entries = journal["entries"]
        boots = [0, *(place for place, entry in enumerate(entries) if entry.get("edge") in ("on", "reset"))]
        return any("soft" in entry.get("command", "") for entry in entries[boots[-2] : boots[-1]])

    async def boot(self, number: int, mac: str, source: str) -> None:
        # The simulator switches a machine off at once, so the time of a shutdown is added to the next boot.
        if source != "disk" and await self.has_shut_down(number):
            await self.spend(SHUTDOWN_S)
        await self.spend(SELF_TEST_S)
        if source == "disk":
            drive = self.disks[number]
            await self.spend(SYSTEM_START_S)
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
        await self.spend(AGENT_START_S)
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
        assert self.real_agent.stdin and self.real_agent.stdout
        self.real_agent.stdin.write(json.dumps(info).encode() + b"\n")
        printed = await self.real_agent.stdout.readline()
        if not printed:
            raise RuntimeError("the real agent's code has refused the image")
        return float(printed)

    async def write_image(self, info: dict[str, Any]) -> None:
        """The first machine runs the real agent's code. The others take as long as that code has needed a CPU."""
        url = info["urls"][0]
        if urllib.parse.urlsplit(url).netloc == self.origin:
            url += UNPACED
        began = time.monotonic()
        self.agent_cost = self.agent_cost or asyncio.create_task(self.run_real_agent(info | {"urls": [url]}))
        await self.download(url)
        busy_s = await asyncio.shield(self.agent_cost)
        # A raw image is written while it arrives, and a qcow2 image afterwards.
        self.is_streamed = bool(info.get("stream_raw_images")) and info.get("disk_format") == "raw"
        if self.is_streamed:
            busy_s = max(busy_s, self.writing.stream_s)
        await asyncio.sleep(began + busy_s / self.speed - time.monotonic())
        if not self.is_streamed:
            await self.spend(self.writing.qcow2_s)


class Agent:
    """The API and the heartbeats of ironic-python-agent 13, as far as deployments and cleanings need them."""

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
        self.heartbeat_timeout_s: float = found["config"]["heartbeat_timeout"]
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
                pause_s = self.heartbeat_timeout_s * random.uniform(*HEARTBEAT_JITTER)
                self.heartbeat_due = time.monotonic() + pause_s / self.machines.speed
                async with request("POST", url, heartbeat) as response:
                    self.machines.last_heartbeat = time.monotonic()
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
        if name == "get_hardware_info":
            command["command_result"] = {"interfaces": [], "disks": self.machines.block_devices, "memory": MEMORY}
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
        if name == "execute_clean_step":
            return self.erase(params["step"])
        return self.machines.spend(BOOT_LOADER_S) if name == "install_bootloader" else None

    async def finish(self, command: dict[str, Any], work: Work) -> None:
        command |= {"command_result": await work, "command_status": "SUCCEEDED"}
        self.heartbeat_due = 0

    async def erase(self, step: dict[str, Any]) -> object:
        if step["step"] != "erase_devices_metadata":
            raise RuntimeError(f"the step {step['step']} has no modelled time")
        await self.machines.spend(ERASURE_S)
        return {"clean_step": step, "clean_result": None}

    async def write(self, params: dict[str, Any]) -> object:
        step = params["step"]
        await self.machines.write_image(step["args"]["image_info"])
        drive = (params | step["args"]).get("configdrive") or ""
        encoded = await fetch(drive) if drive.startswith("http") else drive
        self.machines.disks[self.number] = gzip.decompress(base64.b64decode(encoded))
        target = "".join(f"image written to device {disk['name']} " for disk in self.machines.block_devices[:1])
        return {"deploy_step": step, "deploy_result": {"result": f"prepare_image: {target}root_uuid=0x2ea4bdf1"}}
