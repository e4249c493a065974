"""A real conductor for one kind of site, and the requests that its operator sends."""

import asyncio
import hashlib
import json
import subprocess
from pathlib import Path
from typing import Any

from wire import fetch

WEB_HOST, WEB_PORT = "127.1.0.1", 8001
WEB_URL = f"http://{WEB_HOST}:{WEB_PORT}"
# What automated cleaning does, with the options for it. `tables` is the site that `baton setup` writes.
CLEANINGS: dict[str, dict[str, dict[str, Any]]] = {
    "overwrite": {},
    "tables": {"DEFAULT": {"site_defaults": True}, "deploy": {"erase_devices_priority": 0}},
    "nova": {
        "DEFAULT": {"site_defaults": True},
        "deploy": {"erase_devices_priority": 0, "fast_track": False},
        "nova": {"auth_type": "none", "endpoint_override": WEB_URL, "send_power_notifications": False},
    },
    "none": {"conductor": {"automated_clean": False}},
}


def disk_image() -> bytes:
    """Returns a disk of 128 KiB with one partition for UEFI."""
    partition = bytes([0x80, 0, 0, 0, 0xEF, 0, 0, 0, 128, 0, 0, 0, 128, 0, 0, 0])
    return (b"boot".ljust(446, b"\0") + partition.ljust(64, b"\0") + b"\x55\xaa").ljust(128 << 10, b"\0")


FILES = {"/kernel": b"k" * 9000, "/ramdisk": b"r" * 9000, "/image.raw": disk_image()}
IMAGE, CHECKSUM = f"{WEB_URL}/image.raw", hashlib.sha256(FILES["/image.raw"]).hexdigest()


async def serve_file(_method: str, target: str, _body: Any) -> tuple[int, Any]:
    return (200, FILES[target]) if target in FILES else (404, None)


class Conductor:
    def __init__(self, baton: Path, folder: Path, cleaning: str) -> None:
        self.host = host = f"127.1.{list(CLEANINGS).index(cleaning) + 1}.1"
        self.cleaning, self.boot_url, self.log = cleaning, f"http://{host}:8089", folder / "log"
        options: dict[str, dict[str, Any]] = {
            "DEFAULT": {
                "host": cleaning,
                "auth_strategy": "noauth",
                "enabled_inspect_interfaces": ["agent"],
                "enabled_raid_interfaces": ["agent", "no-raid"],
                "enabled_rescue_interfaces": ["agent"],
            },
            "api": {"host_ip": host, "port": 6385},
            "admin": {"listen": f"{host}:6386"},
            # A busy host must not end the session.
            "cluster": {"data_dir": str(folder / "data"), "listen": f"{host}:6387", "session_ttl_ms": 30000},
            "conductor": {
                "deploy_kernel": f"{WEB_URL}/kernel",
                "deploy_ramdisk": f"{WEB_URL}/ramdisk",
                "power_on_interval_ms": 10,
                "max_concurrent_clean": 1000,
            },
            "deploy": {"listen": f"{host}:8089"},
            "nova": {},
            "agent": {"require_tls": False, "deploy_logs_collect": "never"},
        }
        folder.mkdir()
        config = folder / "baton.toml"
        with config.open("w") as file:
            for section, values in options.items():
                pairs = (values | CLEANINGS[cleaning].get(section, {})).items()
                file.write(f"[{section}]\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in pairs))
        config.chmod(0o600)
        subprocess.run([baton, "cluster", "init", "--config", config], check=True, stdout=subprocess.DEVNULL)
        with self.log.open("w") as log:
            self.process = subprocess.Popen([baton, "run", "--config", config], stdout=log, stderr=log)

    async def wait_until_ready(self) -> None:
        while self.process.poll() is None:
            try:
                if (await self.api("GET", "drivers"))[1].get("drivers"):
                    return
            except ConnectionError:
                pass
            await asyncio.sleep(0.1)
        raise RuntimeError(f"the conductor has ended: {self.log.read_text()[-2000:]}")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    async def api(self, method: str, path: str, body: Any = None) -> tuple[int, Any]:
        """Sends a request to Ironic's API. As Ironic's clients do, it repeats one that finds the node locked."""
        for _ in range(20):
            status, text = await fetch(method, f"http://{self.host}:6385/v1/{path}", body)
            if status not in (409, 503):
                break
            await asyncio.sleep(0.25)
        return status, json.loads(text or "{}")

    async def bulk(self, path: str, body: Any) -> list[Any]:
        """Sends what a command such as `baton release` sends, and returns the lines of the response."""
        _, text = await fetch("POST", f"http://{self.host}:6386/admin/v1/bulk/{path}", body)
        return [json.loads(line) for line in text.splitlines() if line.strip()]
