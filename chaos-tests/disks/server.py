"""A machine as a conductor sees it: a Redfish BMC, iPXE, and the API of the deploy agent."""

import asyncio
import contextlib
import json
import random
import re
import uuid
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import urljoin

from ramdisk import Code, Ramdisk
from storage import Storage
from wire import fetch, serve

ROOT = "/redfish/v1"
SYSTEM = f"{ROOT}/Systems/1"
BMC_PORT, AGENT_PORT = 8000, 9999
# The agent also sends a heartbeat at the end of each step, so little waits for this.
HEARTBEAT_SECONDS = 1


def link(path: str) -> dict[str, str]:
    return {"@odata.id": path}


class Server:
    """The machine with this `number`, which boots from the web server `boot_url`. `note` gets what it does."""

    def __init__(self, number: int, boot_url: str, storage: Storage, code: Code, note: Callable[[str], None]) -> None:
        self.boot_url, self.storage, self.code, self.note = boot_url, storage, code, note
        high, low = divmod(number, 250)
        self.bmc_address, self.address = f"127.2.{high}.{low + 1}", f"127.3.{high}.{low + 1}"
        self.mac, self.uuid = f"52:54:00:00:{high:02x}:{low:02x}", str(uuid.uuid4())
        self.boot = {
            "BootSourceOverrideTarget": "None",
            "BootSourceOverrideEnabled": "Disabled",
            "BootSourceOverrideMode": "UEFI",
        }
        self.rng = random.Random(0)
        self.can_shut_down, self.summarizes, self.is_on, self.runs_system = True, False, False, False
        # How often a running system has lost its power, and how many steps have run, and images were begun and written.
        self.power_cuts = self.steps = self.writes = self.images = 0
        # Runs once, before the next agent calls.
        self.before_agent: Callable[[], Awaitable[Any]] | None = None
        self.agent: asyncio.Task[None] | None = None
        self.ramdisk: Ramdisk | None = None
        self.commands: list[dict[str, Any]] = []
        self.step_has_ended = asyncio.Event()
        self.listeners: list[asyncio.Server] = []

    async def plug_in(self) -> None:
        self.listeners.append(await serve(self.bmc_address, BMC_PORT, self.serve_bmc))
        self.listeners.append(await serve(self.address, AGENT_PORT, self.serve_agent))

    def unplug(self) -> None:
        self.power_off()
        for one in self.listeners:
            one.close()

    async def serve_bmc(self, method: str, target: str, body: Any) -> tuple[int, Any]:
        path = target.partition("?")[0].rstrip("/")
        resets = ["On", "ForceOff", "ForceRestart"] + ["GracefulShutdown", "GracefulRestart"] * self.can_shut_down
        if method == "PATCH":
            self.boot.update(body.get("Boot", {}))
            return 204, None
        if method == "POST" and body.get("ResetType") in resets:
            self.reset(body["ResetType"])
            return 204, None
        action = {"target": f"{SYSTEM}/Actions/ComputerSystem.Reset", "ResetType@Redfish.AllowableValues": resets}
        resources: dict[str, dict[str, Any]] = {
            ROOT: {"RedfishVersion": "1.15.0", "Systems": link(f"{ROOT}/Systems")},
            f"{ROOT}/Systems": {"Members": [link(SYSTEM)]},
            SYSTEM: {
                "UUID": self.uuid,
                "PowerState": "On" if self.is_on else "Off",
                "Boot": self.boot,
                "Actions": {"#ComputerSystem.Reset": action},
            },
        }
        if method != "GET":
            return 400, {}
        return (200, link(path) | resources[path]) if path in resources else (404, {})

    def reset(self, kind: str) -> None:
        if self.runs_system and kind != "On":
            self.note(f"the running system gets {kind}")
            self.power_cuts += kind.startswith("Force")
        if kind != "On":
            self.power_off()
        if not self.is_on and kind not in ("ForceOff", "GracefulShutdown"):
            self.power_on()

    def power_off(self) -> None:
        if self.agent:
            self.agent.cancel()
        self.is_on = self.runs_system = False
        self.agent = self.ramdisk = None

    def power_on(self) -> None:
        self.is_on, mode = True, self.boot["BootSourceOverrideEnabled"]
        if mode != "Disabled" and self.boot["BootSourceOverrideTarget"] == "Pxe":
            self.agent = asyncio.create_task(self.run_agent())
        else:
            self.runs_system = any(data.is_system for data in self.storage.contents())
        if mode == "Once":
            self.boot.update(BootSourceOverrideTarget="None", BootSourceOverrideEnabled="Disabled")

    async def call(self, method: str, path: str, body: Any = None) -> tuple[int, str]:
        return await fetch(method, urljoin(self.boot_url, path), body, self.address)

    async def kernel_line(self) -> str | None:
        """Follows the scripts for iPXE."""
        mac = self.mac.replace(":", "-")
        settings = {"mac": mac, "net0/mac": mac, "buildarch": "x86_64", "uuid": self.uuid}
        chain = re.findall(r"chain (?:--\S+ )*(\S+)", (await self.call("GET", "/boot.ipxe"))[1])[0]
        url = re.sub(r"\$\{([^:}]*).*?\}", lambda name: settings.get(name[1], ""), chain)
        kernel = re.search(r"^kernel .*", (await self.call("GET", url))[1], re.MULTILINE)
        return kernel[0] if kernel else None

    async def look_up(self) -> Any:
        status, text = await self.call("GET", f"/v1/lookup?addresses={self.mac}")
        return json.loads(text) if status == 200 else None

    async def run_agent(self) -> None:
        await asyncio.sleep(0.1)
        if not (line := await self.kernel_line()):
            return
        if hook := self.before_agent:
            self.before_agent = None
            await hook()
        self.storage.boot(self.rng)
        self.ramdisk, self.commands = Ramdisk(self.code, self.storage, summarizes=self.summarizes), []
        names = " ".join(f"{name[5:]}={one.label}" for one, name in self.storage.names.items())
        self.note(f"agent {self.code.version} boots: {names}")
        if callback := re.search(r"ipa-inspection-callback-url=(\S+)", line):
            while (await self.call("POST", callback[1], {"inventory": self.inventory()}))[0] != 200:
                await asyncio.sleep(0.3)
        while not (found := await self.look_up()):
            await asyncio.sleep(0.3)
        heartbeat = {
            "callback_url": f"http://{self.address}:{AGENT_PORT}",
            "agent_version": self.code.version,
            "agent_token": found["config"]["agent_token"],
        }
        while True:
            self.step_has_ended.clear()
            await self.call("POST", f"/v1/heartbeat/{found['node']['uuid']}", heartbeat)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(HEARTBEAT_SECONDS):
                    await self.step_has_ended.wait()

    def inventory(self) -> dict[str, Any]:
        assert self.ramdisk
        card = {"name": "eno1", "mac_address": self.mac, "ipv4_address": self.address, "has_carrier": True}
        return {
            "disks": self.ramdisk.disks(),
            "interfaces": [card],
            "bmc_address": self.bmc_address,
            "cpu": {"architecture": "x86_64", "count": 8},
            "memory": {"physical_mb": 65536},
            "boot": {"current_boot_mode": "uefi", "pxe_interface": self.mac},
            "system_vendor": {"serial_number": self.uuid},
        }

    async def serve_agent(self, method: str, target: str, body: Any) -> tuple[int, Any]:
        if not self.ramdisk:
            raise ConnectionResetError
        if method == "GET":
            return 200, {"commands": self.commands}
        name, commands = body["name"].partition(".")[2], self.commands
        begun = {"id": str(uuid.uuid4()), "command_name": name, "command_result": None, "command_error": None}
        try:
            result = await self.run_command(self.ramdisk, name, body["params"])
            ended = begun | {"command_status": "SUCCEEDED", "command_result": result}
        except Exception as error:
            self.note(f"the agent fails: {error!r}")
            details = {"type": type(error).__name__, "code": 500, "message": str(error), "details": str(error)}
            ended = begun | {"command_status": "FAILED", "command_error": details}
        commands.append(ended)
        if name.startswith("execute_") and "wait=true" not in target:
            self.step_has_ended.set()
            return 200, begun | {"command_status": "RUNNING"}
        return 200, ended

    async def run_command(self, ramdisk: Ramdisk, name: str, params: Any) -> Any:
        ramdisk.node = params.get("node", ramdisk.node)
        if found := re.fullmatch("get_(.*)_steps", name):
            return {f"{found[1]}_steps": ramdisk.steps(found[1]), "hardware_manager_version": {"generic": "1"}}
        if found := re.fullmatch("execute_(.*)_step", name):
            return {f"{found[1]}_result": await self.run_step(ramdisk, params), f"{found[1]}_step": params["step"]}
        if name == "get_hardware_info":
            return self.inventory()
        if name == "collect_system_logs":
            return {"system_logs": ramdisk.logs()}
        if name == "install_bootloader":
            ramdisk.install_bootloader()
        return {}

    async def run_step(self, ramdisk: Ramdisk, params: Any) -> Any:
        step, node = params["step"], params["node"]
        self.steps += 1
        given = {
            "hint": node["instance_info"].get("root_device") or node["properties"].get("root_device"),
            "skip": node["properties"].get("skip_block_devices"),
            "target": step["step"] == "create_configuration" and node.get("target_raid_config"),
        }
        self.note(f"step {step['step']}" + "".join(f" {key}={value}" for key, value in given.items() if value))
        if step["step"] != "write_image":
            return ramdisk.run_step(step)
        self.writes += 1
        device = ramdisk.write_image(f"system{self.images + 1}", await self.look_up())
        self.images += 1
        self.note(f"the image goes to {self.storage.devices()[device].label}")
        return {"result": f"prepare_image: image (image) written to device {device} root_uuid=None"}
