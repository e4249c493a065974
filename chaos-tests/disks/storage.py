"""A model of disks, partitions and arrays, and of the programs with which the agent reads and writes them."""

from __future__ import annotations

import json
import random
from dataclasses import dataclass, field
from typing import Any

from oslo_concurrency.processutils import ProcessExecutionError

GIB = 1 << 30


@dataclass(eq=False)
class Data:
    """A file system."""

    label: str
    is_system: bool = False


@dataclass(eq=False)
class Volume:
    """A block device."""

    label: str
    size: int
    # What a system would find there without a search.
    content: Data | None = None
    # The array whose superblock it has.
    array: Array | None = None

    def extents(self) -> list[tuple[Disk, Volume]]:
        """Returns where its bytes are: each disk, with the part of it."""
        raise NotImplementedError

    def disks(self) -> set[Disk]:
        return {disk for disk, _ in self.extents()}

    def wipe(self) -> None:
        """Removes the signatures. The data stays recoverable."""
        self.content = self.array = None

    def covers(self, other: Volume) -> bool:
        """A partition begins where a former one with its number did."""
        return self.label == other.label and self.size >= other.size

    def shred(self) -> None:
        self.wipe()
        for disk, part in self.extents():
            disk.traces = [(data, place) for data, place in disk.traces if part is not disk and not part.covers(place)]

    def store(self, data: Data) -> None:
        self.content = data
        for disk, part in self.extents():
            disk.traces.append((data, part))


@dataclass(eq=False)
class Disk(Volume):
    """A disk, a volume of a controller, a USB stick or a LUN."""

    transport: str = "sata"
    model: str = ""
    serial: str = ""
    wwn: str | None = None
    # Where it is connected, as in /dev/disk/by-path.
    path: str = ""
    partitions: list[Partition] = field(default_factory=list)
    # The data that a search would find, and the part of the disk that has it.
    traces: list[tuple[Data, Volume]] = field(default_factory=list)

    @property
    def is_remote(self) -> bool:
        return self.transport in ("fc", "iscsi")

    @property
    def is_local(self) -> bool:
        return not self.is_remote and self.transport != "usb"

    def hint(self) -> dict[str, Any]:
        """Returns the root device hint that names only this disk."""
        return {"wwn": self.wwn} if self.transport == "sas" else {"serial": self.serial}

    def extents(self) -> list[tuple[Disk, Volume]]:
        return [(self, self)]

    def wipe(self) -> None:
        super().wipe()
        self.partitions = []

    def partition(self, size: int | None = None) -> Partition:
        self.partitions.append(Partition(self, size or self.size - GIB))
        return self.partitions[-1]

    def arrays(self) -> list[Array]:
        return [one.array for one in [self, *self.partitions] if one.array]


class Partition(Volume):
    def __init__(self, disk: Disk, size: int) -> None:
        super().__init__(f"{disk.label}.{len(disk.partitions) + 1}", size)
        self.disk = disk

    def extents(self) -> list[tuple[Disk, Volume]]:
        return [(self.disk, self)]


class Array(Volume):
    """A mirror that Linux runs. Its `maker` is `agent`, `system`, `firmware`, or `esp` for the agent's boot loader."""

    def __init__(self, maker: str, members: list[Volume]) -> None:
        label = f"{maker}({'+'.join(one.label for one in members)})"
        super().__init__(label, min(one.size for one in members) - (128 << 20))
        self.maker, self.members, self.uuid = maker, members, f"{random.getrandbits(128):032x}"
        self.write_superblocks()

    def write_superblocks(self) -> None:
        for one in self.members:
            one.content, one.array = None, self

    def extents(self) -> list[tuple[Disk, Volume]]:
        return [extent for one in self.members for extent in one.extents()]


class Storage:
    """The disks of one machine, with the names that its kernel has given them."""

    def __init__(self, disks: list[Disk]) -> None:
        self.disks = disks
        self.names: dict[Volume, str] = {}

    def arrays(self) -> list[Array]:
        """Returns the arrays that a boot would assemble."""
        return list(dict.fromkeys(array for disk in self.disks for array in disk.arrays()))

    def contents(self) -> dict[Data, Volume]:
        volumes = [*self.disks, *(one for disk in self.disks for one in disk.partitions), *self.arrays()]
        return {one.content: one for one in volumes if one.content}

    def remove(self, disk: Disk) -> None:
        # An array runs on after its superblocks were erased.
        running = [one for one in self.names if isinstance(one, Array) and disk in one.disks()]
        for array in [*disk.arrays(), *running]:
            array.members = [one for one in array.members if disk not in one.disks()]
            if not array.members:
                self.names.pop(array, None)
        self.disks.remove(disk)
        self.names.pop(disk, None)

    def install(self, volume: Volume, label: str) -> None:
        """Writes the image of a whole disk."""
        volume.wipe()
        if isinstance(volume, Array):
            # Linux updates the superblocks of an array that is written.
            volume.write_superblocks()
        (volume.partition() if isinstance(volume, Disk) else volume).store(Data(label, is_system=True))

    def boot(self, rng: random.Random) -> None:
        """Names the disks in a new order, and assembles the arrays."""
        self.names = {}
        for disk in rng.sample(self.disks, len(self.disks)):
            is_nvme = disk.transport == "nvme"
            number = sum(("nvme" in name) == is_nvme for name in self.names.values())
            self.names[disk] = f"/dev/nvme{number}n1" if is_nvme else f"/dev/sd{chr(ord('a') + number)}"
        self.assemble(rng.sample(self.arrays(), len(self.arrays())))

    def assemble(self, arrays: list[Array]) -> None:
        for array in arrays:
            free = (name for number in range(127, 0, -1) if (name := f"/dev/md{number}") not in self.names.values())
            self.names.setdefault(array, next(free))

    def devices(self) -> dict[str, Volume]:
        found: dict[str, Volume] = {}
        for volume, name in self.names.items():
            found[name] = volume
            for number, one in enumerate(volume.partitions if isinstance(volume, Disk) else [], 1):
                found[f"{name}{'p' * name[-1].isdigit()}{number}"] = one
        return found

    def lsblk_pairs(self) -> str:
        """Returns the output of `lsblk --all --output-all --pairs`: a line for each device and each of its parents."""
        names = {volume: name.removeprefix("/dev/") for name, volume in self.devices().items()}
        lines = []
        for volume, name in names.items():
            parents: list[Any] = [volume.disk] if isinstance(volume, Partition) else getattr(volume, "members", [None])
            superblock = volume.array and ("isw" if volume.array.maker == "firmware" else "linux") + "_raid_member"
            row = lsblk_row(name, volume) | {"fstype": superblock}
            for parent in parents:
                columns = (row | {"pkname": names.get(parent)}).items()
                lines.append(" ".join(f'{key.upper()}="{"" if value is None else value}"' for key, value in columns))
        return "\n".join(lines)

    def execute(self, program: str, *words: Any, **_: Any) -> tuple[str, str]:
        """Stands in for the agent's `utils.execute`."""
        devices = self.devices()
        names = [word for word in words if str(word).startswith("/dev/")]
        if "--create" in words:
            return self.create_array(names[0], [devices[name] for name in names[1:]]), ""
        if names and names[0] not in devices:
            raise ProcessExecutionError(stderr=f"{program}: {names[0]}: No such file or directory")
        if program == "udevadm" or "--assemble" in words:
            self.assemble(self.arrays() if program == "mdadm" else [])
            return "", ""
        if program == "lsblk" and "--json" in words:
            rows = [lsblk_row(name, devices[name]) for name in names or devices]
            return json.dumps({"blockdevices": rows}), ""
        if program == "mdadm":
            return self.mdadm(words[0], names[0]), ""
        return run_on_volume(program, words, devices[names[0]]), ""

    def create_array(self, name: str, members: list[Volume]) -> str:
        if name in self.names.values() or len(members) < 2 or any(one.array in self.names for one in members):
            raise ProcessExecutionError(stderr=f"mdadm: cannot create {name}")
        self.names[Array("agent", members)] = name
        return ""

    def mdadm(self, mode: str, name: str) -> str:
        devices = self.devices()
        volume = devices[name]
        if mode == "--examine" and volume.array:
            return f"{name}:\n Array UUID : {volume.array.uuid}\n"
        if mode == "--zero-superblock":
            volume.array = None
            return ""
        if not isinstance(volume, Array) or mode == "--examine":
            raise ProcessExecutionError(stderr=f"mdadm: No md superblock detected on {name}")
        if mode == "--stop":
            del self.names[volume]
            return ""
        assert mode == "--detail", mode
        kind = "Container : /dev/md/imsm0, member 0" if volume.maker == "firmware" else f"Name : host:{volume.maker}"
        members = [f"0 8 0 0 active sync {path}" for path, one in devices.items() if one in volume.members]
        return "\n ".join([f"{name}:", kind, f"UUID : {volume.uuid}", *members])


def lsblk_row(name: str, volume: Volume) -> dict[str, Any]:
    row = dict.fromkeys(["model", "uuid", "partuuid", "serial", "wwn", "tran"], None) | {"log-sec": 512, "phy-sec": 512}
    common = {**row, "kname": name.removeprefix("/dev/"), "size": volume.size, "rota": False}
    if isinstance(volume, Disk):
        identity = {"model": volume.model, "serial": volume.serial, "wwn": volume.wwn}
        return {**common, **identity, "type": "disk", "tran": volume.transport}
    return {**common, "type": "raid1" if isinstance(volume, Array) else "part"}


def run_on_volume(program: str, words: tuple[Any, ...], volume: Volume) -> str:
    """Returns the output. No disk has ATA's secure erase, and each NVMe disk can be formatted."""
    if program == "lsblk":
        arrays = volume.arrays() if isinstance(volume, Disk) else [volume.array] if volume.array else []
        return "\n".join("isw_raid_member" if one.maker == "firmware" else "linux_raid_member" for one in arrays)
    if "id-ctrl" in words:
        return json.dumps({"oacs": 2, "fna": 0})
    if program == "parted" and "print" in words:
        count = len(volume.partitions) if isinstance(volume, Disk) else 0
        return "BYT;\ndisk;\n" + "".join(f"{number + 1}:1MiB:2MiB:1MiB:ext4::;\n" for number in range(count))
    if program in ("shred", "nvme"):
        volume.shred()
    elif program == "wipefs" or "mklabel" in words:
        volume.wipe()
    elif "mkpart" in words and isinstance(volume, Disk):
        volume.partition()
    elif program not in ("hdparm", "smartctl", "partx"):
        raise NotImplementedError(f"the model lacks {program} {words}")
    return ""
