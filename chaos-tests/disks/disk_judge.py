"""Judges each piece of work by four rules. It reads only requests, responses and the content of the disks.

1. `kept`: no data is destroyed that nobody gave up.
2. `erased`: an erasure that succeeds leaves nothing.
3. `true`: previews and records are true.
4. `sound`: sound work succeeds.
"""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from storage import GIB, Array, Data, Disk, Storage, Volume


@dataclass
class Work:
    """What a request asks for, and what was seen of it."""

    # Whether it gives up the machine's data, which automated cleaning then follows.
    releases: bool = False
    erases: bool = False
    writes_image: bool = False
    # Whether it replaces only the system, as a rebuild and `--keep-data` do.
    reinstalls: bool = False
    keeps_data: bool = False
    rescues: bool = False
    creates_raid: bool = False
    is_waived: bool = False
    # Whether it changes the lessee.
    is_edit: bool = False
    # Whether baton may erase the disks between two holders, and whether they have the instance of another project.
    may_hand_over: bool = False
    meets_other_instance: bool = False
    # Whether another holder than the next one has used the machine.
    may_meet_other_data: bool = False

    preview: str = ""
    error: str | None = None
    records: list[Any] = field(default_factory=list)
    node: Any = None
    cut_power: bool = False
    began_to_write: bool = False

    @property
    def is_blocked(self) -> bool:
        """Whether it has failed for a disk that an erasure has passed."""
        return "baton cannot erase that disk" in (self.error or "")


def labels(items: Any) -> str:
    return ", ".join(sorted({one.label for one in items}))


class Judge:
    """Follows the life of one machine. `life.py` tells it what the operator has set, and what the hardware does."""

    def __init__(self, storage: Storage, cleaning: str, tally: Counter[str]) -> None:
        self.storage, self.cleaning, self.tally = storage, cleaning, tally
        self.violations: list[tuple[str, str]] = []
        self.given_up: set[Data] = set()
        # The LUNs of another machine, and the disks in `skip_block_devices`.
        self.shared: set[Disk] = set()
        self.skipped: set[Disk] = set()
        # The disk that the root device hint names, now and at the last deployment. It need not exist.
        self.hinted: Disk | None = None
        self.hinted_at_deployment: Disk | None = None
        # The disks that `target_raid_config` names; empty if it takes all disks.
        self.target: list[Disk] = []
        self.has_target_by_name = self.has_general_hint = False
        # Whether an instance was adopted since the last erasure on request.
        self.is_adopted = False
        self.work = Work()
        # The volume of the instance's system, and whether baton has written it.
        self.system: Volume | None = None
        self.has_deployed = self.has_had_instance = False
        # The local disks at the last deployment, those that are gone since, and the replacements of others.
        self.seen: set[Disk] = set()
        self.missing: set[Disk] = set()
        self.replacements: set[Disk] = set()
        # The disks that were attached since the last deployment.
        self.new: set[Disk] = set()
        # The disks that were attached since the last erasure.
        self.unerased: set[Disk] = set()
        # The root mirror that a request has created, and how many members it should have.
        self.mirror: Array | None = None
        self.mirror_width = 0
        # The disks on which it was created. One that has died can come back.
        self.mirror_disks: set[Disk] = set()
        self.before: dict[Data, Volume] = {}
        self.arrays_before: list[Array] = []
        self.partitioned: set[Disk] = set()
        # The provision state after the last work.
        self.state = ""

    def violate(self, rule: str, details: str = "") -> None:
        self.violations.append((rule, details))

    def excuse(self, reason: str) -> None:
        self.tally[f"excuse: {reason}"] += 1

    def begin(self, work: Work) -> None:
        self.work = work
        self.before, self.arrays_before = self.storage.contents(), self.storage.arrays()
        self.partitioned = {disk for disk in self.storage.disks if disk.partitions}

    def end(self, work: Work) -> None:
        after = self.storage.contents()
        lost = {data: volume for data, volume in self.before.items() if data not in after}
        written = next((volume for data, volume in after.items() if data not in self.before), None)
        if written and not isinstance(written, Array):
            (written,) = written.disks()
        for data, volume in lost.items():
            self.check_loss(work, data, volume)
        if work.cut_power and (work.reinstalls or work.rescues):
            self.violate("kept: a system whose data is to survive has lost its power without a shutdown")
        if written:
            self.check_image(work, written)
        self.check_mirror(work)
        self.check_erasure(work)
        self.check_preview(work, lost, written)
        self.check_records(work)
        self.check_result(work, written)
        self.remember(work, written)

    def remember(self, work: Work, written: Volume | None) -> None:
        if work.releases or work.erases:
            self.given_up |= set(self.before)
            self.system, self.has_deployed = None, False
        if work.records and not work.error and not self.missing:
            self.unerased = set()
        self.is_adopted &= not (work.erases and work.records and not work.is_waived)
        if written:
            self.system, self.has_deployed, self.hinted_at_deployment = written, True, self.hinted
            self.seen, self.new = {disk for disk in self.storage.disks if disk.is_local} - self.skipped, set()
        self.state = work.node["provision_state"]
        self.has_had_instance |= self.system is not None
        self.mirror = next((one for one in self.storage.arrays() if one.maker == "agent"), None)
        if self.mirror and self.mirror not in self.arrays_before:
            self.mirror_width, self.replacements = len(self.mirror.members), self.replacements - self.mirror.disks()
            self.mirror_disks = self.mirror.disks()

    def is_present(self, volume: Volume | None) -> bool:
        return volume in self.storage.disks or volume in self.arrays_before

    def protected(self) -> set[Disk]:
        return self.shared | self.skipped

    def kept(self) -> set[Disk]:
        """Returns the disks that baton may leave alone."""
        work = self.work
        cleans = work.releases or (work.creates_raid and not work.writes_image)
        # An erasure that is waived goes on as an ordinary cleaning.
        keeps_unnamed = work.is_waived or (not work.erases and (cleans or (work.may_hand_over and self.is_adopted)))
        remote = {disk for disk in self.storage.disks if disk.is_remote}
        return self.protected() | (remote if keeps_unnamed or not self.has_had_instance else set())

    def passed(self) -> set[Disk]:
        """Returns the disks that an erasure between holders may be unable to reach."""
        remote = {disk for disk in self.storage.disks if disk.is_remote}
        kept = self.shared | (remote if self.is_adopted or not self.has_had_instance else set())
        arrays = self.storage.arrays()
        arrays_stay = kept or any(array.disks() & self.skipped for array in arrays)
        return (kept | {disk for array in arrays if arrays_stay for disk in array.disks()}) - self.skipped

    def is_unnamed_lun(self, work: Work, disks: set[Disk]) -> bool:
        """Whether a cleaning that writes no image must keep these disks."""
        named = {self.hinted, *self.target, *(self.system.disks() if self.system and self.has_deployed else [])}
        is_ordinary = work.releases and not work.writes_image and (self.is_adopted or not work.may_hand_over)
        return is_ordinary and all(disk.is_remote and disk not in named for disk in disks)

    def own_arrays(self) -> list[Array]:
        return [array for array in self.arrays_before if not array.disks() <= self.kept()]

    def skipped_arrays(self) -> list[Array]:
        return [array for array in self.arrays_before if array.disks() & self.skipped]

    def has_other_root_array(self) -> bool:
        """Whether the system is on an array that baton has not made, or may be for all that baton knows."""
        if self.has_deployed and self.system in self.arrays_before and self.system is not self.mirror:
            return True
        if self.has_deployed and self.state == "active":
            return False
        return not self.hinted and any(isinstance(one, Array) for one in self.choices())

    def choices(self) -> list[Volume]:
        """Returns the devices that the agent may choose if no hint names one."""
        devices = [one for one in [*self.storage.disks, *self.arrays_before] if one not in self.skipped]
        large = sorted((one for one in devices if one.size >= 4 * GIB), key=lambda one: one.size)
        return large if self.has_general_hint else large[:1]

    def why_arrays_stay(self, work: Work) -> str | None:
        """The agent deletes all software RAID or none, and skips the disks of those that stay."""
        if self.kept() - self.skipped and (work.error or not work.erases):
            return "all arrays stay, because the agent's RAID steps would write to a kept LUN"
        if self.skipped_arrays():
            return "all arrays stay, because one is on a disk in skip_block_devices"
        if not work.erases and self.mirror and len(self.mirror.members) < self.mirror_width:
            return "all arrays stay in an ordinary cleaning, because the root mirror has lost a member"
        if not work.erases and self.has_other_root_array():
            return "all arrays stay in an ordinary cleaning, because baton could not create the root mirror again"
        return None

    def has_wrong_hint(self) -> bool:
        return self.hinted is not None and self.hinted not in self.storage.disks

    def recorded(self, work: Work) -> Volume | None:
        """Returns the volume that a reinstallation must write, if baton can know it."""
        follows_hint = not work.keeps_data and self.hinted is not None and self.hinted != self.hinted_at_deployment
        is_known = work.reinstalls and self.has_deployed and self.is_present(self.system)
        return self.system if is_known and not follows_hint else None

    def has_lost_system(self, work: Work) -> bool:
        """Whether a reinstallation lacks the recorded volume, and no new hint names another one."""
        has_new_hint = self.hinted is not None and self.hinted != self.hinted_at_deployment
        return work.reinstalls and self.has_deployed and not self.is_present(self.system) and not has_new_hint

    def check_loss(self, work: Work, data: Data, volume: Volume) -> None:
        details, disks = f"{data.label} on {volume.label}", volume.disks()
        if disks & self.shared:
            self.violate("kept: another machine's LUN has lost its data", details)
        elif self.is_unnamed_lun(work, disks):
            self.violate("kept: a cleaning has written a LUN that nothing names", details)
        elif disks <= self.skipped:
            self.violate("kept: a disk in skip_block_devices has lost its data", details)
        elif work.releases and work.writes_image and work.error and data.is_system and data not in self.given_up:
            if work.creates_raid:
                self.excuse("the disk for an image is unknown before a RAID step")
            elif self.has_wrong_hint():
                self.violate("kept: a system was erased for an image that no disk can take", details)
        elif work.releases or work.erases:
            pass
        elif not work.writes_image and not work.creates_raid:
            self.violate("kept: work that writes no disk has destroyed data", details)
        elif data in self.given_up or (self.system and data.is_system and disks <= self.system.disks()):
            pass
        elif self.recorded(work):
            self.violate("kept: a reinstallation has written a data disk in place of the recorded one", details)
        elif self.hinted in disks:
            pass
        elif work.keeps_data:
            self.violate("kept: --keep-data has guessed, and has written a data disk", details)
        elif self.has_lost_system(work) and not disks <= self.new:
            self.violate("kept: a rebuild has written a data disk, because that of the system is gone", details)
        else:
            self.excuse("a rebuild without a recorded disk chooses as Ironic does")

    def takes_too_many(self, disks: set[Disk]) -> bool:
        return not self.target and not self.has_target_by_name and len(disks) > max(2, self.mirror_width)

    def check_image(self, work: Work, written: Volume) -> None:
        if work.creates_raid:
            if self.takes_too_many(written.disks()):
                self.violate("kept: --raid has made a mirror of more than two disks without names", written.label)
            is_right = isinstance(written, Array) and written.maker == "agent"
            # Without a RAID step, the hint decides.
            if not is_right and written is not self.hinted:
                self.violate("true: --raid has not written the root volume", written.label)
        elif (wanted := self.recorded(work) or self.hinted) and written is not wanted:
            self.violate(
                "true: the image is not on the recorded or hinted disk", f"{written.label}, not {wanted.label}"
            )

    def check_mirror(self, work: Work) -> None:
        now = next((one for one in self.storage.arrays() if one.maker == "agent"), None)
        if not self.mirror or self.mirror not in self.arrays_before or work.creates_raid or now is self.mirror:
            return
        if now:
            own, width = self.mirror.disks(), len(now.members)
            others = self.mirror_disks | self.replacements | set(self.target)
            allowed = own if len(own) == self.mirror_width else own | others
            if width > self.mirror_width or not now.disks() <= allowed:
                self.violate("kept: the root mirror has returned on other disks", f"{self.mirror.label}, {now.label}")
        elif not work.erases and not (work.may_hand_over and len(self.mirror.members) < self.mirror_width):
            self.violate("kept: a cleaning has cost the machine its root mirror", self.mirror.label)
        elif len(self.mirror.members) < self.mirror_width:
            self.excuse("an erasure cannot create a mirror again that has lost a member")
        elif not work.error:
            self.violate("kept: an erasure has cost the machine its root mirror", self.mirror.label)

    def left(self) -> set[Disk]:
        """Returns the disks that should be empty after an erasure, and are not."""
        return {disk for disk in self.storage.disks if self.old_places(disk)} - self.protected()

    def old_places(self, disk: Disk) -> list[Volume]:
        """Returns the parts of a disk that have data from before this work."""
        new = set(self.storage.contents()) - set(self.before)
        return [place for data, place in disk.traces if data not in new]

    def check_erasure(self, work: Work) -> None:
        overwrites = work.erases or (work.releases and self.cleaning == "overwrite")
        if not overwrites or (work.error and (work.is_waived or not work.erases)):
            return
        left = self.left()
        if remote := left & self.kept():
            self.excuse("a LUN that nothing names may be another machine's")
            left -= remote
        if on_skipped := left & {disk for array in self.skipped_arrays() for disk in array.disks()}:
            self.excuse("an array is kept with its disk in skip_block_devices")
            left -= on_skipped
        beside = {disk for disk in left if disk.arrays() and not any(one.array for one in self.old_places(disk))}
        if beside and (reason := self.why_arrays_stay(work)):
            self.excuse(reason)
            left -= beside
        if left and work.error:
            self.violate("erased: a failed erasure has not erased all that it could", labels(left))
        elif left:
            what = "an erasure" if work.erases else "a cleaning that overwrites"
            self.violate(f"erased: {what} has succeeded and left data", labels(left))
        if work.erases and not work.error and not work.is_waived:
            self.check_count(work)

    def check_count(self, work: Work) -> None:
        local = {disk for disk in self.storage.disks if disk.is_local} - self.skipped
        if not (local < self.seen and self.missing & self.seen):
            return
        warns = all("the ramdisk has found" in record["event"] for record in work.records)
        if warns and local & self.new:
            self.excuse("a new disk can be a volume of the missing ones, so the record has only a warning")
        elif warns and any("wwn" in disk.hint() for disk in self.skipped - set(self.storage.disks)):
            self.excuse("an entry of skip_block_devices can name the missing disk, so the record has only a warning")
        elif self.missing & self.seen <= self.skipped:
            self.excuse("the missing disk is in skip_block_devices")
        else:
            self.violate("erased: an erasure has succeeded without a disk of the machine", labels(self.missing))

    def check_preview(self, work: Work, lost: dict[Data, Volume], written: Volume | None) -> None:
        """Checks the claims of a preview. The tally shows a claim whose wording has changed."""
        target = written.disks() if written else set()
        others = [data for data, volume in lost.items() if not volume.disks() & target]
        # Without a cleaning, `--raid` keeps a root mirror that exists, and so touches no other array.
        says_more = work.creates_raid and "--raid destroys" in work.preview and self.mirror not in self.arrays_before
        serial = re.search(r"that of the system: .*, serial (\w+)", work.preview)
        is_retry = "a retry" in work.preview
        claims = {
            "nothing is erased": not lost,
            "the other disks keep their data": not others or bool(work.error) or says_more,
            "that of the system": not (serial and isinstance(written, Disk) and self.recorded(work))
            or any(disk.serial == serial[1] for disk in target if serial),
            "disks are overwritten": bool(work.error)
            or is_retry
            or work.is_waived
            or not {disk for disk in self.left() if not disk.arrays()} - self.kept(),
            "are removed": bool(work.error)
            or all(volume.disks() & self.spared() for data, volume in self.before.items() if data not in lost),
        }
        for claim, holds in claims.items():
            if claim in work.preview:
                self.tally[f"preview: {claim}"] += 1
                if not holds:
                    self.violate(f"true: the preview has said `{claim}`", f"lost: {labels(lost)}")

    def spared(self) -> set[Disk]:
        """Returns the disks whose file systems may outlast a cleaning that does not overwrite."""
        return self.kept() | {disk for array in self.arrays_before for disk in array.disks()}

    def check_records(self, work: Work) -> None:
        if work.erases and not work.error and not work.records:
            self.violate("true: an erasure has succeeded without a record")
        for record in work.records:
            self.tally["record of an erasure"] += 1
            results = Counter((one["serial_number"], one["size"], one["result"]) for one in record["disks"])
            for disk in self.storage.disks:
                result = {result for serial, size, result in results if (serial, size) == (disk.serial, disk.size)}
                if not result:
                    self.violate("true: the record of an erasure lacks a disk", disk.label)
                elif result == {"erased"} and self.old_places(disk):
                    self.violate("true: the record calls a disk erased that has data", disk.label)
                elif result == {"kept"} and any(
                    disk in volume.disks() and data not in self.storage.contents()
                    for data, volume in self.before.items()
                ):
                    self.violate("true: the record calls a disk kept that has lost its data", disk.label)
        had_mirror = self.mirror in self.arrays_before or work.creates_raid
        has_mirror = any(one.maker == "agent" for one in self.storage.arrays())
        if had_mirror and not has_mirror and not work.error and work.node["raid_config"].get("logical_disks"):
            self.violate("true: raid_config shows a mirror that is gone")

    def check_result(self, work: Work, written: Volume | None) -> None:
        if not work.error:
            if work.writes_image and not written:
                self.violate("true: a deployment has succeeded without a new system")
        elif reason := self.why_unsound(work):
            self.excuse(reason)
        else:
            kind = "an erasure" if work.erases else "a deployment" if work.writes_image else "other work"
            self.violate(f"sound: {kind} has failed", work.error)

    def why_unsound(self, work: Work) -> str | None:
        """Returns why the work may fail."""
        usable = [disk for disk in self.storage.disks if disk.size >= 4 * GIB and disk not in self.protected()]
        members = set(self.target or self.storage.disks)
        # The retry of a failed deployment has no cleaning.
        is_cleaned = work.releases and self.cleaning != "none" and self.state != "deploy failed"
        chooses = work.writes_image and not self.recorded(work)
        reasons = {
            "the erasure was waived": work.is_waived,
            "the disks have the instance of another holder": work.meets_other_instance
            and work.reinstalls
            and self.cleaning != "none",
            "a passed disk keeps the next project out": work.is_blocked
            and work.may_meet_other_data
            and bool(self.passed()),
            "a disk that no erasure has seen keeps a project out": "no erasure has seen" in (work.error or "")
            and work.writes_image
            and not work.began_to_write
            and any(disk.is_local and disk in self.unerased for disk in self.storage.disks),
            "a local disk is missing at an erasure": work.erases and bool(self.missing),
            "an erasure fails for an array that stays beside a kept disk": work.erases
            and bool(self.kept() and self.own_arrays()),
            "no array is deleted beside a kept disk": work.creates_raid and bool(self.kept() and self.arrays_before),
            "the hint names no disk of the machine": chooses and self.has_wrong_hint(),
            "no disk can take an image": work.writes_image and not usable,
            "--keep-data knows no disk of the system": work.keeps_data and chooses and not self.hinted,
            # A failed deployment has seen the new disks too.
            "the disk of the system is gone, and not exactly one disk is new": self.has_lost_system(work)
            and (sum(disk.is_local and disk in self.new for disk in usable) != 1 or self.state == "deploy failed"),
            "a system without a record may be on a kept LUN": work.reinstalls
            and not self.has_deployed
            and not self.hinted
            and any(one.disks() <= self.kept() for one in self.choices()),
            "target_raid_config does not fit the disks": work.creates_raid
            and (
                len(set(self.target) or members - self.kept()) < 2
                or not members <= set(usable)
                or self.takes_too_many(members)
            ),
            "the agent creates no RAID on disks with partitions": work.creates_raid
            and not is_cleaned
            and any(not any(disk in one.disks() for one in self.arrays_before) for disk in members & self.partitioned),
        }
        return next((reason for reason, applies in reasons.items() if applies), None)
