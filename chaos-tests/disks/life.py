"""The life of one machine: a seed chooses its disks, its site, its agent, and what happens to it."""

import asyncio
import operator
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

from conductor import CHECKSUM, CLEANINGS, IMAGE, Conductor
from disk_judge import Judge, Work, labels
from holders import OPERATOR, Holders
from ramdisk import Code
from server import BMC_PORT, SYSTEM, Server
from storage import GIB, Array, Data, Disk, Storage, Volume

# How many requests follow the enrollment. Most faults need a deployment, a change and one or two more requests.
REQUESTS = 6
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
BUSES = {"sata": "ata", "sas": "scsi", "nvme": "nvme", "usb": "usb-0", "fc": "fc-0x5001-lun", "iscsi": "iscsi-iqn-lun"}
MIRROR: dict[str, Any] = {"controller": "software", "raid_level": "1", "size_gb": "MAX", "is_root_volume": True}
MISTYPED = Disk("a disk that does not exist", 0, serial="MISTYPED")
Event = Callable[[], Awaitable[None]]


def cleaning_of(seed: int) -> str:
    return list(CLEANINGS)[seed % len(CLEANINGS)]


class Node:
    """The node of a machine. Each request returns at rest, with the error or `None`."""

    def __init__(self, conductor: Conductor, name: str, server: Server) -> None:
        self.conductor, self.name, self.server = conductor, name, server
        self.record: Any = None

    async def send(self, method: str, path: str, body: Any = None) -> Any:
        """Sends a request that must be accepted."""
        status, response = await self.conductor.api(method, path, body)
        assert status < 300, f"{method} {path}: {status} {response}"
        return response

    async def enroll(self) -> None:
        await self.server.plug_in()
        bmc = {"address": f"http://{self.server.bmc_address}:{BMC_PORT}", "system_id": SYSTEM, "auth_type": "basic"}
        info = {f"redfish_{key}": value for key, value in (bmc | {"username": "admin", "password": "secret"}).items()}
        interfaces = {"boot": "ipxe", "deploy": "direct", "network": "noop", "raid": "agent"}
        fields = {f"{key}_interface": value for key, value in interfaces.items()}
        node = {"name": self.name, "driver": "redfish", "properties": {"capabilities": "boot_mode:uefi"}}
        created = await self.send("POST", "nodes", {**node, **fields, "driver_info": info})
        await self.send("POST", "ports", {"node_uuid": created["uuid"], "address": self.server.mac})
        assert not (error := await self.move("manage", "manageable")), error

    async def rest(self) -> None:
        fields = "provision_state,target_provision_state,target_power_state,reservation,last_error,raid_config"
        fields += ",properties,lessee"
        pause = 0.05
        while True:
            self.record = node = await self.send("GET", f"nodes/{self.name}?fields={fields}")
            is_moving = node["target_provision_state"] and not node["provision_state"].endswith(("failed", "error"))
            if not (is_moving or node["reservation"] or node["target_power_state"]):
                return
            await asyncio.sleep(pause := min(2 * pause, 0.5))

    @property
    def state(self) -> str:
        return str(self.record["provision_state"])

    async def edit(self, path: str, value: Any) -> None:
        change = {"op": "remove"} if value is None else {"op": "add", "value": value}
        await self.send("PATCH", f"nodes/{self.name}", [{"path": f"/{path}", **change}])

    async def move(self, verb: str, goal: str, **more: Any) -> str | None:
        if verb in ("active", "rebuild"):
            await self.edit("instance_info/image_source", IMAGE)
            await self.edit("instance_info/image_checksum", CHECKSUM)
        status, refusal = await self.conductor.api(
            "PUT", f"nodes/{self.name}/states/provision", {"target": verb} | more
        )
        await self.rest()
        if status != 202:
            return str(refusal)
        # After a failed cleaning, `manage` keeps the error.
        has_failed = self.state != goal or (verb != "manage" and self.record["last_error"])
        return str(self.record["last_error"]) if has_failed else None

    async def lend(self, project: str | None, work: Work) -> None:
        """Waits for the erasure if the command announces one."""
        before = self.server.steps
        patch = [{"op": "add", "path": "/lessee", "value": project}]
        lines = await self.conductor.bulk("edit", {"select": self.name, "edit": {"patch": patch}})
        assert lines[-1].get("done"), lines
        work.releases = "its disks are overwritten" in str(lines)
        await self.rest()
        while work.releases and self.server.steps == before:
            await asyncio.sleep(0.1)
            await self.rest()

    async def power(self, target: str) -> None:
        await self.send("PUT", f"nodes/{self.name}/states/power", {"target": f"power {target}"})
        await self.rest()

    async def command(self, action: str, work: Work, **more: Any) -> str | None:
        """Runs a command of `baton`, and puts its preview and its records into `work`."""
        select = {"select": self.name}
        if action in ("deploy", "release", "erase"):
            query = select | {"limit": 1, "keep_data": work.keeps_data}
            (preview,) = await self.conductor.bulk(f"{action}/preview", query)
            plans = (preview.get("deploy") or {}).get("machines", [])
            disks = [(work.creates_raid and plan.get("disk_with_raid")) or plan["disk"] for plan in plans]
            work.preview = " | ".join([one["cause"] for one in preview.get("effects", [])] + disks)
        *lines, summary = await self.conductor.bulk(action, select | more)
        work.records = summary.get("erasures", [])
        await self.rest()
        return None if summary.get("done") else str(next((one["error"] for one in lines if "error" in one), summary))


class Life:
    """`number` gives the machines their addresses. Nothing else depends on it, or on other lives."""

    def __init__(self, seed: int, number: int, conductor: Conductor, agents: list[Code], tally: Counter[str]) -> None:
        self.seed, self.number, self.conductor, self.agents, self.tally = seed, number, conductor, agents, tally
        self.rng, self.storage, self.made = random.Random(seed), Storage([]), 0
        self.trace: list[str] = []
        self.judge = Judge(self.storage, conductor.cleaning, tally)
        self.holders = Holders(self.judge)
        self.server = Server(2 * number, conductor.boot_url, self.storage, self.rng.choice(agents), self.detail)
        self.node = Node(conductor, f"seed{seed}", self.server)
        self.neighbour: Node | None = None
        self.transport = self.rng.choice(["sata", "sata", "nvme", "sas"])
        self.wants_mirror = False
        # The disks that have died, unless another one was attached since.
        self.dead: list[Disk] = []
        # Of the last request.
        self.has_failed = self.was_erasure = self.was_blocked = False

    def note(self, text: str) -> None:
        self.trace.append(text)

    def detail(self, text: str) -> None:
        self.trace.append(f"    {text}")

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    async def run(self) -> None:
        try:
            await self.node.enroll()
            await self.build_machine()
            for _ in range(REQUESTS):
                if not self.judge.violations:
                    await self.choose(self.requests())()
                if self.judge.violations:
                    break
                await self.repair()
                if self.node.state == "active":
                    self.use_disks()
                if self.chance(0.55):
                    await self.choose(self.changes())()
        finally:
            for node in filter(None, [self.node, self.neighbour]):
                node.server.unplug()

    def choose(self, weights: dict[Event, float]) -> Event:
        """Each seed favours some events, so that rare pairs and repetitions occur."""
        biases = [random.Random(f"{self.seed} {event.__name__}").choice([0.3, 1, 4]) for event in weights]
        return self.rng.choices(list(weights), list(map(operator.mul, weights.values(), biases)))[0]

    # The machine.

    def new_disk(self, transport: str, gib: int | None = None) -> Disk:
        """A controller (`sas`) gives all its volumes one serial number."""
        self.made += 1
        kind = {"sas": "volume", "usb": "stick", "fc": "lun", "iscsi": "lun"}.get(transport, "disk")
        label, size = f"{kind}{self.made}", (gib or self.rng.choice([240, 480, 480, 480, 4000])) * GIB
        serial = f"S{self.seed}{'controller' if transport == 'sas' else label}"
        wwn = None if transport == "usb" else f"0x5{self.seed % 10**12:012}{self.made:03}"
        path = f"{'ip-192.0.2.1:3260' if transport == 'iscsi' else 'pci-0000:00:17.0'}-{BUSES[transport]}-{self.made}"
        return Disk(label, size, transport=transport, model=kind, serial=serial, wwn=wwn, path=path)

    def attach(self, disk: Disk) -> Disk:
        self.storage.disks.append(disk)
        self.judge.new.add(disk)
        self.judge.unerased.add(disk)
        self.dead = []
        self.note(f"{disk.label} is attached: {disk.transport}, {disk.size // GIB} GiB")
        return disk

    def write_files(self, volume: Volume) -> Data:
        self.made += 1
        volume.store(data := Data(f"files{self.made}"))
        self.note(f"{data.label} are written to {volume.label}")
        return data

    async def build_machine(self) -> None:
        self.server.can_shut_down, self.server.summarizes = self.chance(0.8), self.chance(0.05)
        self.note(
            f"cleaning: {self.conductor.cleaning}; the result of erase_devices is a summary: {self.server.summarizes}"
        )
        kind = self.rng.choices(["plain", "mirror", "firmware", "san"], [5, 4, 1, 0.5])[0]
        if kind == "san":
            self.attach(self.new_disk("fc"))
        elif kind != "plain":
            pair: list[Disk] = [self.attach(self.new_disk(self.transport, 480)) for _ in range(2)]
            if kind == "firmware":
                self.note(f"the firmware has the mirror {Array('firmware', list(pair)).label}")
            else:
                self.wants_mirror = True
        for _ in range({"san": 0, "plain": self.rng.choice([1, 2, 2, 3, 4])}.get(kind, self.rng.choice([0, 1, 2, 2]))):
            self.attach(self.new_disk(self.transport))
        if self.chance(0.15):
            self.attach(self.new_disk("usb", self.rng.choice([2, 2, 16])))
        if kind != "san" and self.chance(0.1):
            self.attach(self.new_disk(self.rng.choice(["fc", "iscsi"]), 4000))
        if self.wants_mirror:
            is_named = self.chance(0.4 if len(self.storage.disks) == 2 else 0.9)
            await self.set_target(self.storage.disks[:2] if is_named else [])
            if not is_named and len(self.storage.disks) == 2 and self.chance(0.4):
                await self.set_target_by_name()
        for disk in self.free_disks():
            if disk not in self.storage.disks[: 2 * self.wants_mirror] and self.chance(0.3):
                self.judge.given_up.add(data := self.write_files(disk.partition()))
                # A used server has the operator's data.
                if disk.is_local:
                    self.holders.write(data)
        if kind != "san" and self.chance(0.15):
            await self.share_luns()
        if self.chance(0.3):
            await self.lend()
        if self.chance(0.15):
            await self.rng.choice([self.set_hint, self.set_hint, self.set_general_hint])()
        if self.chance(0.3):
            await self.inspect()
        if not self.wants_mirror and self.chance(0.3):
            await self.adopt()

    async def share_luns(self) -> None:
        """Another node runs a system that uses a LUN, or a mirror of two. This machine sees them too."""
        transport, gib = self.rng.choice(["fc", "iscsi"]), self.rng.choice([100, 4000])
        luns = [self.new_disk(transport, gib) for _ in range(self.rng.choice([1, 1, 2]))]
        storage = Storage([self.new_disk("sata", 50), *luns])
        server = Server(2 * self.number + 1, self.conductor.boot_url, storage, self.server.code, lambda _: None)
        self.neighbour = node = Node(self.conductor, f"neighbour{self.seed}", server)
        await node.enroll()
        error = await node.command(
            "deploy", Work(), deploy={"image": IMAGE, "checksum": CHECKSUM, "ssh_keys": [SSH_KEY]}
        )
        assert not error, error
        self.note(f"another node is deployed, and uses {labels(luns)}")
        await self.open_case()
        self.judge.shared |= {self.attach(lun) for lun in luns}
        await self.close_case()
        self.write_files(Array("system", list(luns)) if len(luns) > 1 else luns[0].partition())

    def own_disks(self) -> list[Disk]:
        return [disk for disk in self.storage.disks if disk not in self.judge.shared]

    def free_disks(self) -> list[Disk]:
        """Returns the disks that the system may use for data."""
        taken = {self.judge.system, *self.judge.target, *self.judge.skipped}
        return [disk for disk in self.own_disks() if disk not in taken and not disk.arrays()]

    def use_disks(self) -> None:
        """The system writes files to its data disks, and may make its own array."""
        owned = [volume for data, volume in self.storage.contents().items() if data not in self.judge.given_up]
        free = [disk for disk in self.free_disks() if not any(disk in volume.disks() for volume in owned)]
        for disk in free:
            disk.wipe()
        pair = [disk for disk in free if disk.is_local and disk is not self.judge.hinted][:2]
        if len(pair) == 2 and self.chance(0.4):
            is_whole = self.chance(0.4)
            members = [disk if is_whole else disk.partition(disk.size // 2) for disk in pair]
            self.holders.write(self.write_files(Array("system", list(members))))
        for disk in free:
            if not disk.array and self.chance(0.85):
                self.holders.write(self.write_files(disk.partition(disk.size // 2)))

    # What changes between two requests.

    def changes(self) -> dict[Event, float]:
        disks = self.own_disks()
        local = [disk for disk in disks if disk.is_local]
        return {
            self.lose_disk: 2 * (len(local) > 1),
            self.replace_disk: (6 if self.judge.mirror else 3) * bool(local),
            self.add_disk: 2 * (len(self.storage.disks) < 6),
            self.pull_stick: 6 * any(disk.transport == "usb" for disk in disks),
            self.merge_volumes: 4 * (len(self.mergeable()) > 1),
            self.set_hint: 1.5,
            self.mistype_hint: 1,
            self.set_general_hint: 1,
            self.skip_disks: 1.5,
            self.share_luns: 0.3 * (not self.neighbour and bool(local)),
            self.change_agent: 0.5,
            self.lend: 4,
            self.return_disk: 6 * (bool(self.dead) and self.node.state == "available"),
        }

    async def open_case(self) -> None:
        """Hardware is changed while the machine is off."""
        await self.node.power("off")

    async def close_case(self) -> None:
        if self.node.state == "active":
            await self.node.power("on")

    def pick_local(self) -> Disk:
        """Prefers a disk of the system or of the root mirror, whose loss is the hardest."""
        local = [disk for disk in self.own_disks() if disk.is_local]
        root = {disk for one in (self.judge.system, self.judge.mirror) if one for disk in one.disks()}
        return self.rng.choices(local, [3 if disk in root else 1 for disk in local])[0]

    async def lose_disk(self) -> None:
        self.storage.remove(disk := self.pick_local())
        self.judge.missing.add(disk)
        self.holders.dropped += [disk] * (self.node.state == "active")
        # baton can miss only a disk that an agent has shown.
        self.dead += [disk] * (disk in self.judge.seen)
        self.note(f"{disk.label} dies")

    async def return_disk(self) -> None:
        """Its cable was loose. Its data is left, but no signature."""
        await self.open_case()
        (disk := self.dead.pop()).wipe()
        self.storage.disks.append(disk)
        self.judge.missing.discard(disk)
        self.note(f"{disk.label} is back")

    async def replace_disk(self) -> None:
        await self.open_case()
        old = self.pick_local()
        arrays = old.arrays()
        self.storage.remove(old)
        self.note(f"{old.label} is replaced")
        new = self.attach(self.new_disk(old.transport, old.size // GIB))
        new.path = old.path
        self.judge.replacements.add(new)
        if old in self.judge.missing | self.judge.seen:
            self.judge.seen = self.judge.seen - {old} | {new}
        if self.node.state == "active" and self.chance(0.5):
            for array in [one for one in arrays if one.members]:
                array.members.append(
                    new if isinstance(array.members[0], Disk) else new.partition(array.members[0].size)
                )
                array.write_superblocks()
                new.traces += [(array.content, array.members[-1])] if array.content else []
                self.note(f"{new.label} joins {array.label}")
        if old in self.judge.target and self.chance(0.5):
            await self.set_target([new if disk is old else disk for disk in self.judge.target])
        if old is self.judge.hinted or (old is self.judge.system and self.chance(0.5)):
            await self.hint(new)
        await self.close_case()

    async def add_disk(self) -> None:
        await self.open_case()
        self.judge.replacements.add(self.attach(self.new_disk(self.transport)))
        await self.close_case()

    async def pull_stick(self) -> None:
        self.storage.remove(stick := next(disk for disk in self.storage.disks if disk.transport == "usb"))
        self.note(f"{stick.label} is pulled")

    def mergeable(self) -> list[Disk]:
        volumes = [disk for disk in self.own_disks() if disk.transport == "sas" and not disk.arrays()]
        return [disk for disk in volumes if disk not in {*self.judge.target, *self.judge.skipped}]

    async def merge_volumes(self) -> None:
        await self.open_case()
        volumes = self.mergeable()
        for volume in volumes:
            self.storage.remove(volume)
        self.note(f"the controller merges {labels(volumes)}")
        merged = self.attach(self.new_disk("sas", sum(one.size for one in volumes) // GIB))
        self.judge.replacements.add(merged)
        merged.traces = [(data, merged) for one in volumes for data, _ in one.traces]
        await self.close_case()

    async def set_target(self, disks: list[Disk]) -> None:
        members = {"physical_disks": [disk.hint() for disk in disks]} if disks else {}
        await self.put_target(MIRROR | members)
        self.judge.target, self.judge.has_target_by_name = disks, False
        self.note(f"target_raid_config is a root mirror of {labels(disks) or 'all disks'}")

    async def set_target_by_name(self) -> None:
        """The names mean other disks at each boot."""
        names = ["nvme0n1", "nvme1n1"] if self.transport == "nvme" else ["sda", "sdb"]
        members = [{"name": f"/dev/{name}"} for name in names]
        await self.put_target(MIRROR | {"physical_disks": members})
        self.judge.has_target_by_name = True
        self.note(f"target_raid_config is a root mirror of {', '.join(names)}")

    async def put_target(self, volume: dict[str, Any]) -> None:
        await self.node.send("PUT", f"nodes/{self.node.name}/states/raid", {"logical_disks": [volume]})

    async def hint(self, disk: Disk | None) -> None:
        await self.node.edit("properties/root_device", disk.hint() if disk else None)
        self.judge.hinted, self.judge.has_general_hint = disk, False
        self.note(f"the root device hint names {disk.label if disk else 'nothing'}")

    async def set_hint(self) -> None:
        disks = [disk for disk in self.own_disks() if not disk.arrays() and disk not in self.judge.skipped]
        if (disks := [disk for disk in disks if disk.size > 4 * GIB]) and not self.wants_mirror:
            await self.hint(self.rng.choice(disks))

    async def set_general_hint(self) -> None:
        await self.node.edit("properties/root_device", {"size": ">= 4"})
        self.judge.hinted, self.judge.has_general_hint = None, True
        self.note("the root device hint fits each disk of 4 GiB")

    async def mistype_hint(self) -> None:
        await self.hint(MISTYPED)

    async def skip_disks(self) -> None:
        """The operator protects the disks of one file system with data."""
        needed = {self.judge.hinted, *self.judge.target, *self.judge.shared}
        needed |= {disk for one in (self.judge.system, self.judge.mirror) if one for disk in one.disks()}
        contents = self.storage.contents().items()
        if choices := [one for data, one in contents if not data.is_system and not one.disks() & needed]:
            self.judge.skipped |= self.rng.choice(choices).disks()
            hints = [disk.hint() for disk in sorted(self.judge.skipped, key=lambda disk: disk.label)]
            await self.node.edit("properties/skip_block_devices", hints)
            self.note(f"skip_block_devices names {labels(self.judge.skipped)}")

    async def change_agent(self) -> None:
        self.server.code = next(one for one in self.agents if one is not self.server.code)

    async def lend(self) -> None:
        project = self.rng.choice([one for one in ("red", "blue", None) if one != self.holders.lessee])
        work = Work(is_edit=True)
        self.holders.lessee = project
        # An instance whose lease ends stays its project's.
        if self.node.state == "active" and self.holders.present != OPERATOR:
            self.holders.move_instance()
        await self.perform("baton edit --set lessee", work, self.node.lend(project, work))
        self.detail(f"the machine is lent to {project}")

    async def repair(self) -> None:
        """After a failure, the operator does what the manual says."""
        if self.node.state == "clean failed":
            await self.node.send("DELETE", f"nodes/{self.node.name}/maintenance")
            is_lifted = await self.node.command("lift", Work(), protection="erasure") is None
            if is_lifted and (self.was_erasure or self.was_blocked):
                self.judge.missing, self.judge.seen, self.dead = set(), set(), []
            if self.was_blocked:
                self.holders.forget(self.judge.passed())
            assert not (error := await self.node.move("manage", "manageable")), error
            self.note("the operator ends the maintenance, lifts any erasure, and makes the node manageable")
        if self.has_failed and self.judge.has_wrong_hint():
            await self.hint(None)

    # The requests.

    def requests(self) -> dict[Event, float]:
        is_recorded = self.judge.has_deployed
        release: dict[Event, float] = {self.release: 1, self.undeploy: 1, self.erase: 3, self.deploy: 3}
        by_state: dict[str, dict[Event, float]] = {
            "manageable": {
                self.deploy: 5,
                self.provide: 1,
                self.release: 1,
                self.erase: 1,
                self.inspect: 0.3,
                self.create_raid: 2 * self.wants_mirror,
            },
            "available": {self.deploy: 4, self.activate: 2, self.erase: 1 + 2 * self.wants_mirror},
            "active": release | {self.rebuild: 2.5, self.keep_data: 2.5 if is_recorded else 8, self.rescue: 0.5},
            "deploy failed": release | {self.keep_data: 3 * (self.judge.system is not None)},
        }
        return by_state[self.node.state]

    async def perform(self, title: str, work: Work, request: Awaitable[str | None]) -> None:
        self.note(title)
        self.tally[f"request: {title}"] += 1
        # The names of the disks must not depend on how often earlier work has booted.
        self.server.rng, cuts = random.Random(self.rng.random()), self.server.power_cuts
        writes = self.server.writes
        self.judge.begin(work)
        self.holders.begin(work)
        if work.releases or work.erases:
            self.holders.of_nova = None
        work.error = await request
        work.node, work.cut_power = self.node.record, self.server.can_shut_down and self.server.power_cuts > cuts
        work.began_to_write = self.server.writes > writes
        self.has_failed, self.was_erasure = bool(work.error), work.erases
        self.was_blocked = work.is_blocked
        if work.preview:
            self.detail(f"the preview was: {work.preview}")
        for record in work.records:
            self.detail(f"record: {record['event'].partition(' Options:')[0]}")
        self.detail(f"{self.node.state}: {work.error or 'success'}; the disks have {labels(self.storage.contents())}")
        # A deployment by Nova lends the machine until its end.
        self.holders.lessee = work.node["lessee"]
        self.holders.end(work)
        self.judge.end(work)
        # As in Ironic, the deletion of a RAID removes the hint.
        if work.creates_raid and "root_device" not in work.node["properties"]:
            self.judge.hinted, self.judge.has_general_hint = None, False

    async def deploy(self) -> None:
        overwrites, raid = self.node.state not in ("manageable", "available"), self.wants_mirror and self.chance(0.8)
        work = Work(releases=self.node.state != "available", writes_image=True, creates_raid=raid)
        await self.run_deploy(work, overwrite=overwrites, raid=raid)

    async def keep_data(self) -> None:
        await self.run_deploy(Work(writes_image=True, reinstalls=True, keeps_data=True), keep_data=True)

    async def run_deploy(self, work: Work, **flags: bool) -> None:
        options = {"image": IMAGE, "checksum": CHECKSUM, "ssh_keys": [SSH_KEY], **flags}
        title = "baton deploy" + "".join(f" --{flag.replace('_', '-')}" for flag, is_set in flags.items() if is_set)
        await self.perform(title, work, self.node.command("deploy", work, deploy=options))

    async def release(self) -> None:
        work = Work(releases=True)
        await self.perform("baton release", work, self.node.command("release", work))

    async def erase(self) -> None:
        work = Work(erases=True)

        async def waive() -> None:
            work.is_waived = True
            self.detail("baton lift erasure")
            await self.conductor.bulk("lift", {"select": self.node.name, "protection": "erasure"})
            self.judge.seen, self.dead = set(), []

        self.server.before_agent = waive if self.chance(0.08) else None
        await self.perform("baton release --erase", work, self.node.command("erase", work))
        self.server.before_agent = None

    async def rescue(self) -> None:
        work, password = Work(rescues=True), {"rescue_password": "secret"}
        if self.chance(0.5):
            await self.perform("baton rescue", work, self.node.command("rescue", work, **password))
        else:
            await self.perform("API: rescue", work, self.node.move("rescue", "rescue", **password))
        await self.perform("API: unrescue", Work(), self.node.move("unrescue", "active"))

    async def adopt(self) -> None:
        """Somebody has installed a system by hand."""
        arrays = [one for one in self.storage.arrays() if one.maker == "firmware"]
        root = self.judge.hinted or (arrays[0] if arrays else self.storage.disks[0])
        await self.node.power("off")
        self.storage.install(root, "system0")
        self.note(f"a system is installed on {root.label} by hand")
        self.server.boot.update(BootSourceOverrideEnabled="Disabled")
        await self.node.power("on")
        self.judge.system, work = root, Work()
        if self.chance(0.5):
            await self.perform("baton adopt", work, self.node.command("adopt", work))
        else:
            await self.perform("API: adopt", work, self.node.move("adopt", "active"))
        self.judge.is_adopted = True
        self.holders.move_instance()
        self.use_disks()
        # An adopted system has no record, so the loss of its disk is the hardest case.
        if self.chance(0.7):
            changes = self.changes()
            await self.choose(changes | {self.lose_disk: 6 * changes[self.lose_disk]})()

    async def create_raid(self) -> None:
        steps = [{"interface": "raid", "step": step} for step in ("delete_configuration", "create_configuration")]
        request = self.node.move("clean", "manageable", clean_steps=steps)
        await self.perform("API: clean with RAID steps", Work(creates_raid=True), request)

    async def inspect(self) -> None:
        await self.perform("API: inspect", Work(), self.node.move("inspect", "manageable"))

    async def provide(self) -> None:
        await self.perform("API: provide", Work(releases=True), self.node.move("provide", "available"))

    async def undeploy(self) -> None:
        await self.perform("API: deleted", Work(releases=True), self.node.move("deleted", "available"))

    async def activate(self) -> None:
        """Nova names its project, also on a site that has no `[nova]`."""
        if self.chance(0.5):
            self.holders.of_nova = self.rng.choice(["red", "green"])
            await self.node.edit("instance_info/project_id", self.holders.of_nova)
            self.note(f"Nova claims the machine for {self.holders.of_nova}")
        await self.perform("API: active", Work(writes_image=True), self.node.move("active", "active"))

    async def rebuild(self) -> None:
        await self.perform(
            "API: rebuild", Work(writes_image=True, reinstalls=True), self.node.move("rebuild", "active")
        )
