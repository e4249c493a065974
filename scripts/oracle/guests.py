"""What runs on the machines of `effects.py`. Each notes what it finds when it boots, and what its agent is told.

A machine reaches a conductor only as a real one would: with the DHCP options of its Neutron port, or with its medium.
"""

import asyncio
import base64
import collections
import gzip
import json
import pathlib
import re
import subprocess
import tempfile
import urllib.parse
from collections.abc import Callable
from typing import Any

from install_machines import RESULTS, Agent, Machines, Work, fetch

Notes = dict[str, Any]
# The steps of ironic-python-agent's generic hardware manager that the scenarios use.
STEPS = {"clean": ("erase_devices_metadata", 99), "service": ("burnin_cpu", 0)}
# Commands that change nothing. How often they are sent depends on the timing.
QUESTIONS = re.compile("get_.*|collect_system_logs")


def files_of(iso: bytes) -> dict[str, bytes]:
    with tempfile.NamedTemporaryFile() as file:
        file.write(iso)
        file.flush()

        def isoinfo(*words: str) -> bytes:
            return subprocess.run(["isoinfo", "-R", "-i", file.name, *words], capture_output=True, check=True).stdout

        paths = isoinfo("-f").decode().splitlines()
        return {path: isoinfo("-x", path) for path in paths if not any(one.startswith(f"{path}/") for one in paths)}


def documents(files: dict[str, bytes]) -> Notes:
    """The newest version of each file that cloud-init reads."""
    latest = {path.rsplit("/", 1)[1]: content for path, content in files.items() if "/openstack/latest/" in path}
    return {name: json.loads(text) if name.endswith(".json") else text.decode() for name, text in latest.items()}


async def read_script(url: str, mac: str) -> str:
    """Follows the first `chain` of an iPXE script, and returns the first line with a kernel."""
    chain = re.findall(r"^\s*chain (?:--\S+ )*(\S+)", (await fetch(url)).decode(), re.MULTILINE)[0]
    url = urllib.parse.urljoin(url, re.sub(r"\$\{.*mac:hexhyp\}", mac.replace(":", "-"), chain))
    return str(
        re.findall(r"^kernel (?:--\S+ \S+ )*\S+ (.*?)(?: \|\|.*)?$", (await fetch(url)).decode(), re.MULTILINE)[0]
    )


class Guests(Machines):
    def __init__(self, ports_of: Callable[[int], Notes]) -> None:
        super().__init__("")
        self.ports_of = ports_of
        # What each machine has seen since its notes were last taken.
        self.notes: dict[int, Notes] = collections.defaultdict(lambda: {"boots": [], "commands": {}})

    def runs(self, number: int, *, from_disk: bool) -> bool:
        """Whether the last boot since the previous step is of that kind."""
        return any((boot["from"] == "disk") == from_disk for boot in self.notes[number]["boots"][-1:])

    async def boot(self, number: int, mac: str, source: str) -> None:
        ports = await asyncio.to_thread(self.ports_of, number)
        seen: Notes = {"from": source if source in ("disk", "network") else "medium", "ports": ports}
        self.notes[number]["boots"].append(seen)
        if source == "disk":
            await asyncio.Event().wait()
        own = [port for port in ports.values() if port["mac_address"] == mac and port["binding:host_id"]]
        if source == "network":
            line = await read_script(own[0]["dhcp"]["tag:ipxe,67"], mac)
        else:
            files = await asyncio.to_thread(files_of, await fetch(source))
            menu = next(text for path, text in files.items() if path.lower().endswith("/grub.cfg")).decode()
            line = re.findall(r"^\s*linux\S* \S+ (.*)", menu, re.MULTILINE)[0]
            seen["medium"] = documents(files)
        seen["kernel"] = kernel = dict(word.strip("'").partition("=")[::2] for word in line.split())
        await Recorder(self, number).run(kernel["ipa-api-url"], mac, kernel.get("ipa-agent-token"))

    async def write_image(self, info: dict[str, Any]) -> None:
        await fetch(info["urls"][0])


class Recorder(Agent):
    heartbeat_min_s = 0.5
    machines: Guests

    async def send_heartbeats(self, url: str, heartbeat: object) -> None:
        """Ironic drops a heartbeat for a locked node, and waits for the next one."""
        self.tasks.create_task(self.hurry())
        await super().send_heartbeats(url, heartbeat)

    async def hurry(self) -> None:
        while not self.powers_off.is_set():
            await asyncio.sleep(5)
            self.heartbeat_due = 0

    def begin(self, sent: dict[str, Any]) -> tuple[dict[str, Any], asyncio.Task[None] | None]:
        command, task = super().begin(sent)
        name, params = command["command_name"], sent["params"]
        for flow, (step, priority) in STEPS.items():
            if name == f"get_{flow}_steps":
                offered = [{"interface": "deploy", "step": step, "priority": priority, "reboot_requested": False}]
                version = {"hardware_manager_version": RESULTS["get_deploy_steps"]["hardware_manager_version"]}
                command["command_result"] = {f"{flow}_steps": {"GenericHardwareManager": offered}, **version}
        if not QUESTIONS.fullmatch(name):
            # The records of the node and its ports are those that `compare.py` compares.
            told = {key: value for key, value in params.items() if key not in ("node", "ports", "step", "configdrive")}
            if step := params.get("step"):
                name += f" {step['step']}"
                told |= {key: value for key, value in (step.get("args") or {}).items() if key != "configdrive"}
            self.machines.notes[self.number]["commands"][name] = told
        return command, task

    def work(self, name: str, params: dict[str, Any]) -> Work | None:
        if name == "execute_deploy_step":
            return self.deploy(params)
        if found := re.fullmatch("execute_(clean|service)_step", name):
            return asyncio.sleep(0.1, {f"{found[1]}_step": params["step"], f"{found[1]}_result": None})
        return None

    async def deploy(self, params: dict[str, Any]) -> object:
        result = await self.write(params)
        files = await asyncio.to_thread(files_of, self.machines.disks[self.number])
        self.machines.notes[self.number]["drive"] = documents(files)
        return result


def empty_drive() -> str:
    """What Nova sends for a server whose port has no address yet, made with the program that Nova uses."""
    files = {"meta_data": {"uuid": "server"}, "network_data": {"links": [], "networks": [], "services": []}}
    words = ["-ldots", "-allow-lowercase", "-allow-multidot", "-l", "-quiet", "-J", "-r", "-V", "config-2"]
    with tempfile.TemporaryDirectory() as directory:
        for name, content in files.items():
            pathlib.Path(directory, name).write_text(json.dumps(content))
            words.append(f"openstack/latest/{name}.json={directory}/{name}")
        iso = subprocess.run(["genisoimage", "-graft-points", *words], capture_output=True, check=True).stdout
    return base64.b64encode(gzip.compress(iso)).decode()
