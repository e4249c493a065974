"""Prints generated RAID hardware and configurations as JSON, each with the disks that the real Ironic chooses.

The test baton_chooses_the_disks_that_ironic_chooses compares them with baton's. PROPTEST_RNG_SEED selects the cases.
"""

import copy
import dataclasses
import itertools
import json
import os
import random
import sys
from types import SimpleNamespace
from typing import Any

import sushy
from ironic.common import exception
from ironic.drivers.modules.redfish import raid

# Enough for a few cases of each rare kind, in a second or two.
CASES = 1500
GIB = 1 << 30
LEVELS = {"0": 1, "1": 2, "5": 3, "6": 4, "1+0": 4, "5+0": 6, "6+0": 8}
Volume = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Disk:
    """What Ironic reads of sushy's Drive, and two facts that it ignores."""

    identity: str
    capacity_bytes: int
    media_type: str
    protocol: sushy.Protocol
    controller: str
    is_spare: bool


def hardware(rng: random.Random) -> list[Disk]:
    kinds = [
        (
            rng.choice([480103981056, 960197124096, 1920383410176]),
            rng.choice(["HDD", "SSD"]),
            rng.choice([sushy.Protocol.SAS, sushy.Protocol.SATA]),
        )
        for _ in range(rng.randint(1, 3))
    ]
    return [
        Disk(f"c{number}-d{bay:02}", *rng.choice(kinds), f"c{number}", rng.random() < 0.02)
        for number in range(rng.choice([1, 1, 2]))
        for bay in range(rng.randint(2, 14))
    ]


def logical_disk(rng: random.Random, number: int, disks: list[Disk]) -> Volume:
    level = rng.choice([*LEVELS, "0", "1", "1", "1", "5"])
    # The sizes include whole disks, but no sum of others comes within the space that controllers keep.
    volume: Volume = {
        "volume_name": str(number),
        "raid_level": level,
        "size_gb": rng.choice([50, 100, 400, 800, 1500, 3000]),
    }
    first = rng.choice(disks)
    count = LEVELS[level] + (0 if level == "1" else rng.choice([0, 0, 2]))
    alike = [
        one.identity
        for one in disks
        if (one.controller, one.media_type, one.protocol) == (first.controller, first.media_type, first.protocol)
    ]
    if rng.random() < 0.3:
        volume["share_physical_disks"] = True
    elif rng.random() < 0.15:
        volume["size_gb"] = first.capacity_bytes // GIB
    if rng.random() < 0.25 and len(alike) >= count:
        volume |= {
            "controller": first.controller,
            "physical_disks": rng.choice([alike[:count], rng.sample(alike, count)]),
        }
        return volume | ({"size_gb": "MAX"} if rng.random() < 0.5 else {})
    options = {
        "disk_type": first.media_type.lower(),
        "interface_type": first.protocol.value.lower(),
        "number_of_physical_disks": count,
        "controller": first.controller,
    }
    return volume | {key: value for key, value in options.items() if rng.random() < 0.15}


def difference(wanted: list[Volume], planned: list[Volume], disks: list[Disk]) -> str | None:
    """Returns why baton deliberately does not follow Ironic's plan. docs/how-to/raid.md has the same list."""
    by_id = {one.identity: one for one in disks}
    for volume in planned:
        controllers = {by_id[name].controller for name in volume["physical_disks"]}
        if any(by_id[name].is_spare for name in volume["physical_disks"]):
            return "a disk is in use"
        if len(controllers) > 1:
            return "a volume spans controllers"
        if not controllers <= {wanted[int(volume["volume_name"])].get("controller", *controllers)}:
            return "a volume is not on the requested controller"
    for pair in itertools.combinations(planned, 2):
        one, other = (set(volume["physical_disks"]) for volume in pair)
        if one & other and not all(volume.get("share_physical_disks") for volume in pair):
            return "a volume shares disks without permission"
        if one & other and (one != other or pair[0]["raid_level"] != pair[1]["raid_level"]):
            return "volumes share some of their disks, or differ in level"
    return None


def case(rng: random.Random) -> dict[str, Any] | None:
    """Returns None if Ironic has no complete plan. baton finds some of those."""
    disks = hardware(rng)
    wanted = [logical_disk(rng, number, disks) for number in range(rng.randint(1, 4))]
    rng.choice(wanted)["is_root_volume"] = True
    planned = copy.deepcopy(wanted)
    try:
        raid.convert_drive_units(planned, None)
        planned = raid._find_configuration(
            planned, disks, {one: SimpleNamespace(identity=one.controller) for one in disks}
        )
    except exception.RedfishError:
        return None
    # Ironic's search loses a volume if it meets too few disks for a spanned level.
    if len(planned) < len(wanted):
        return None
    reason = difference(wanted, planned, disks)
    root, others = (
        (True, True) if reason or len(wanted) == 1 else rng.choice([(True, True), (True, False), (False, True)])
    )
    return {
        "controllers": [
            [
                {
                    "id": one.identity,
                    "bytes": one.capacity_bytes,
                    "media": one.media_type,
                    "protocol": one.protocol.value,
                    "is_spare": one.is_spare,
                }
                for one in group
            ]
            for _, group in itertools.groupby(disks, lambda one: one.controller)
        ],
        "args": {
            "raid_config": {"logical_disks": wanted},
            "create_root_volume": root,
            "create_nonroot_volumes": others,
        },
        "volumes": {
            one["volume_name"]: sorted(one["physical_disks"])
            for one in raid._filter_logical_disks(planned, root, others)
        },
        "difference": reason,
    }


def main() -> None:
    raid.LOG.logger.disabled = True
    rng = random.Random(os.environ.get("PROPTEST_RNG_SEED", "0"))
    cases = filter(None, (case(rng) for _ in itertools.count()))
    json.dump(list(itertools.islice(cases, CASES)), sys.stdout)


if __name__ == "__main__":
    main()
