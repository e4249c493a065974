"""The maintenance and the faults of the month, and their days."""

import base64
import concurrent.futures
import contextlib
import csv
import functools
import math
import pathlib
import random
import signal
import ssl
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable

from month_machine import Machine
from month_report import Kind, Report
from month_site import Site
from month_tenants import OPERATION_LIMIT_S, Tenants, call
from suite import Wrong

from cluster import Conductor, until

DAYS = 30
# No conductor restarts between the two reboots, because a restart would hide a leak.
UPGRADE_DAY, REBOOT_DAYS = 2, (5, 28)
FIRMWARE_DAY, PASSWORD_DAY = 10, 17
FIRST_FAULT_DAY, LAST_FAULT_DAY = 8, 28
# A minute in a run of an hour, which a host needs to boot.
DOWN_DAYS = 0.5
# Several times the session timeout of 0.5 s.
FAULT_S = (2, 5)
# Each day a hundredth of the BMCs restarts, for about as long as an operation takes.
BMC_SHARE, BMC_DOWN_MS = 0.01, (5000, 20_000)
# `TimeoutStopSec` of the service.
STOP_LIMIT_S = 90
# What the manual calls "near 0": the entries of about a second.
BEHIND_MAX = 50
# A login takes up to 2 s, so only a sample of the BMCs is tried.
LOGINS, LOGINS_AT_ONCE = 200, 8
# What each machine adds to the limit of a command: 5 updates at once take up to 50 s, and 50 rotations up to 20 s.
UPDATE_S, ROTATION_S = 10, 0.4
RUNBOOK, VERSION = "CUSTOM_MONTH", "9.9"

Track = list[tuple[float, Callable[[], None]]]


def accepts(machine: Machine, password: str) -> bool:
    info = machine.bmc["driver_info"]
    if machine.is_redfish:
        login = {"Authorization": f"Basic {base64.b64encode(f'admin:{password}'.encode()).decode()}"}
        request = urllib.request.Request(f"{info['redfish_address']}/redfish/v1/Systems", headers=login)
        trust = ssl.create_default_context(cafile=info["redfish_verify_ca"])
        direct = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust)
        )
        direct.open(request, timeout=10).close()
        return True
    command = ["ipmitool", "-Ilanplus", "-C17", "-H", info["ipmi_address"], "-p", info["ipmi_port"], "-Uadmin"]
    command += ["-P", password, "power", "status"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


class Calendar:
    def __init__(self, site: Site, report: Report, tenants: Tenants, seed: int, minutes: float) -> None:
        self.site, self.report, self.tenants, self.seed, self.minutes = site, report, tenants, seed, minutes
        self.machines = tenants.machines
        self.begin, self.day_s = time.monotonic(), minutes * 60 / DAYS
        # The operator does not reboot a host on which a command runs.
        self.operator = threading.Lock()
        self.victim: Conductor | None = None

    def rng(self, purpose: str) -> random.Random:
        """Independent of the order in which threads run."""
        return random.Random(f"{self.seed} {purpose}")

    def tracks(self, faults: int) -> list[Track]:
        """The tracks run side by side. One has all that affects conductors, so that a majority always works."""
        step = (LAST_FAULT_DAY - FIRST_FAULT_DAY) / max(1, faults)
        conductors: Track = [(UPGRADE_DAY, self.upgrade), *((day, self.reboot) for day in REBOOT_DAYS)]
        conductors += [(day + 0.75, functools.partial(self.back_up, day)) for day in range(DAYS)]
        conductors += [(FIRST_FAULT_DAY + n * step, functools.partial(self.disturb, n)) for n in range(faults)]
        bmcs: Track = [(day + 1, functools.partial(self.restart_bmcs, day)) for day in range(DAYS)]
        return [conductors, bmcs, [(FIRMWARE_DAY, self.update_firmware), (PASSWORD_DAY, self.rotate_passwords)]]

    def follow(self, track: Track, ended: threading.Event) -> None:
        """An entry that takes long delays the following ones; none is skipped."""
        for day, action in sorted(track, key=lambda entry: entry[0]):
            if ended.wait(self.begin + day * self.day_s - time.monotonic()):
                return
            action()

    def back_up(self, day: int) -> None:
        conductor, file = self.site.conductors[day % len(self.site.conductors)], self.site.files / f"{day}.backup"
        with self.report.activity(f"backup {day + 1}"):
            self.site.baton(conductor, "cluster", "backup", str(file))
            file.unlink()

    def upgrade(self) -> None:
        self.restart_all("upgrade", 0)
        if len(self.site.upgraded) < len(self.site.conductors):
            raise Wrong("the upgrade has failed")
        self.report.upgraded = max(self.site.upgraded.values())

    def reboot(self) -> None:
        self.restart_all("reboot", DOWN_DAYS * self.day_s)

    def restart_all(self, why: str, down_s: float) -> None:
        """As in docs/how-to/upgrade.md."""
        with self.operator:
            leader, followers = self.site.roles()
            for conductor in *followers, leader:
                if conductor is leader:
                    with self.report.activity(f"transfer of the leadership to {followers[0].host}"):
                        self.site.baton(leader, "cluster", "transfer-leader", followers[0].host)
                with self.report.activity(f"{why} of {conductor.host}"):
                    self.restart(conductor, down_s)

    def restart(self, conductor: Conductor, down_s: float) -> None:
        def is_back() -> bool:
            member = self.site.members()[conductor.host]
            return member["status"] == "up" and member["behind"] in range(BEHIND_MAX)

        assert conductor.process
        with self.site.restarting:
            conductor.process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                conductor.process.wait(STOP_LIMIT_S)
            conductor.process.kill()
            status = conductor.process.wait()
            time.sleep(down_s)
            self.site.run_new(conductor)
        self.site.wait_for(conductor)
        until(f"{conductor.host} has caught up", is_back, OPERATION_LIMIT_S, every=1)
        if status:
            raise Wrong(f"it exited with {status} after SIGTERM")

    def disturb(self, number: int) -> None:
        """Two pauses, then two disk stalls, and so on; the first of each pair hits the leader."""
        rng, (leader, followers) = self.rng(f"fault {number}"), self.site.roles()
        victim = rng.choice([one for one in followers if one is not self.victim]) if number % 2 else leader
        self.victim, seconds = victim, rng.uniform(*FAULT_S)
        whom = f"{victim.host} ({'leader' if victim is leader else 'follower'})"
        if number % 4 < 2:
            with self.report.activity(f"pause of {whom}"):
                victim.kill(signal.SIGSTOP)
                time.sleep(seconds)
                victim.kill(signal.SIGCONT)
        else:
            with self.report.activity(f"disk stall of {whom}"):
                victim.config.with_name("hang").touch()
                time.sleep(seconds)
                victim.config.with_name("hang").unlink()

    def restart_bmcs(self, day: int) -> None:
        rng = self.rng(f"BMCs {day}")
        for machine in rng.sample(self.machines, math.ceil(BMC_SHARE * len(self.machines))):
            down_ms = rng.randint(*BMC_DOWN_MS)
            machine.simulator("/faults", "PUT", {"kind": "reboot", "for_ms": down_ms})
            machine.note(f"the BMC restarts for {down_ms} ms")
            self.report.count("BMC restarts", time.time())

    def update_firmware(self) -> None:
        """Rolls a BIOS out to running machines, whose tenants leave them alone meanwhile."""
        file = self.site.files / f"bios-{VERSION}.bin"
        file.write_bytes(bytes(1 << 20))
        args = {"settings": [{"component": "bios", "url": file.as_uri()}]}
        steps = [{"interface": "firmware", "step": "update", "order": 1, "args": args}]
        runbook = {"name": RUNBOOK, "steps": steps, "disable_ramdisk": True, "extra": {"baseline": {"bios": VERSION}}}
        with self.operator, self.report.activity("firmware rollout"), contextlib.ExitStack() as stack:
            chosen: list[Machine] = []
            # A rollout updates five machines at once, so one machine for each minute ends within some days.
            wanted = min(self.minutes, len(self.machines) / 10)
            for machine in self.rng("firmware").sample(self.machines, len(self.machines)):
                is_wanted = len(chosen) < wanted and machine.is_redfish and machine.state == "running"
                if is_wanted and machine.lock.acquire(blocking=False):
                    stack.callback(machine.lock.release)
                    call(machine, "PUT", f"{machine.path}/traits/{RUNBOOK}")
                    stack.enter_context(machine.operation("update"))
                    chosen.append(machine)
            if not chosen:
                raise RuntimeError("no machine is idle; raise --nodes")
            with self.report.activity("`baton baseline --apply`"):
                call(chosen[0], "POST", "/v1/runbooks", runbook)
                command = ["baseline", "--apply", RUNBOOK, *(one.name for one in chosen)]
                self.site.baton(self.site.conductors[0], *command, more_s=UPDATE_S * len(chosen))
                if old := [one.name for one in chosen if one.simulator()["firmware"]["bios"] != VERSION]:
                    raise Wrong(f"baton reports success, but {old} have the old BIOS")

    def rotate(self, *words: str) -> None:
        self.site.baton(self.site.conductors[0], "password", "rotate", *words, more_s=ROTATION_S * len(self.machines))

    def rotate_passwords(self) -> None:
        """Of all machines, while their tenants go on."""
        file = self.site.files / "passwords.csv"
        with self.operator, self.report.activity("password rotation"):
            self.tenants.is_fleet_fixed = True
            until("the end of the enrollments", lambda: not self.tenants.changing, 2 * OPERATION_LIMIT_S)
            present = [one for one in self.machines if one.state not in ("removed", "failed")]
            since = time.time()
            try:
                self.rotate("sim-*", f"--save={file}")
            except Wrong as error:
                self.report.find(Kind.OPERATOR, str(error), since)
                self.finish_rotation(present, file)
            passwords = {row["name"]: row["password"] for row in csv.DictReader(file.read_text().splitlines())}
            sample = self.rng("passwords").sample(present, min(LOGINS, len(present)))
            with concurrent.futures.ThreadPoolExecutor(LOGINS_AT_ONCE) as threads:
                list(threads.map(lambda one: self.check_password(one, passwords[one.name]), sample))
        self.tenants.is_fleet_fixed = False

    def finish_rotation(self, machines: list[Machine], file: pathlib.Path) -> None:
        """Continues with a quarter of the fleet at a time, which tenants leave alone meanwhile."""
        for part in (machines[first::4] for first in range(4)):
            with self.report.activity("continuation of the rotation"), contextlib.ExitStack() as stack:
                self.tenants.avoided.update(part)
                stack.callback(self.tenants.avoided.clear)
                for machine in part:
                    stack.enter_context(machine.lock)
                names = [one.name for one in part]
                self.rotate(*names, f"--from={file}")

    def check_password(self, machine: Machine, password: str) -> None:
        since = time.time()
        try:
            # The BMC may be restarting.
            until("a login with the new password", lambda: accepts(machine, password), every=5)
        except RuntimeError as error:
            machine.find(Kind.FAILED, str(error), since)
