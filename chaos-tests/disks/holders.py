"""Judges whose data a machine holds, by two rules.

1. `private`: no project gets a machine on which another holder's data can be read.
2. `quick`: a site that does not overwrite does so only between holders.
"""

from disk_judge import Judge, Work, labels
from storage import Data, Disk

OPERATOR = "the operator"


class Holders:
    def __init__(self, judge: Judge) -> None:
        self.judge, self.storage = judge, judge.storage
        self.lessee: str | None = None
        self.of_nova: str | None = None
        # Who may read each file system.
        self.of: dict[Data, str] = {}
        # Who has had an instance since the disks were last empty.
        self.users: set[str] = set()
        # Who has ever had one.
        self.past: set[str] = set()
        # The holder of the instance that has run, until it ends.
        self.instance: str | None = None
        # The disks that have dropped out while that instance has run. They have its data.
        self.dropped: list[Disk] = []
        self.before: set[Data] = set()

    @property
    def present(self) -> str:
        return self.of_nova or self.lessee or OPERATOR

    @property
    def writer(self) -> str:
        """An instance whose lease has ended stays its project's."""
        return self.instance or OPERATOR if self.present == OPERATOR else self.present

    def traces(self) -> dict[Disk, set[Data]]:
        disks = [disk for disk in self.storage.disks if disk not in self.judge.protected()]
        return {disk: {data for data, _ in disk.traces if data in self.of} for disk in disks}

    def write(self, data: Data) -> None:
        self.of[data] = self.writer
        self.users.add(self.writer)
        self.past.add(self.writer)

    def move_instance(self) -> None:
        """A running instance takes all its data to its next project."""
        self.instance = self.present
        self.past.add(self.present)
        for disk in [*self.storage.disks, *self.dropped]:
            for data, _ in disk.traces:
                self.write(data)

    def forget(self, disks: set[Disk]) -> None:
        """The operator has accepted that these disks keep their data."""
        for disk in disks:
            disk.traces = []

    def begin(self, work: Work) -> None:
        self.before = set().union(*self.traces().values())
        has_project = self.present != OPERATOR or bool(self.users - {OPERATOR})
        work.may_hand_over = self.judge.cleaning != "none" and (has_project or self.judge.cleaning == "nova")
        work.meets_other_instance = self.present != OPERATOR and self.instance not in (None, self.present)

    def end(self, work: Work) -> None:
        left = set().union(*self.traces().values())
        if self.before and not self.before & left:
            self.check_overwriting(work)
            self.users = self.users if self.judge.missing else set()
        if work.releases or work.erases:
            self.instance, self.dropped = None, []
        for data in self.storage.contents().keys() - self.judge.before.keys():
            self.write(data)
        # Nobody outside the machine can tell how much a failed step has written.
        if work.began_to_write:
            self.users.add(self.writer)
        # Each instance can write to each disk. Nova can give a free machine to any project.
        if work.began_to_write or self.instance:
            self.past.add(self.writer)
        is_for_nova = self.judge.cleaning == "nova" and not work.writes_image
        others = self.past if is_for_nova else self.past - {self.present} if self.present != OPERATOR else set()
        work.may_meet_other_data = bool(others)
        if work.error:
            return
        if work.writes_image:
            self.instance = self.writer
            self.check_reader(work, self.present)
        elif work.releases:
            # Nova can give a free machine to any project.
            self.check_reader(work, "any project" if self.judge.cleaning == "nova" else self.present)

    def check_overwriting(self, work: Work) -> None:
        is_same_holder = work.writes_image and self.users == {self.present}
        if self.judge.cleaning == "overwrite" or work.erases:
            return
        if is_same_holder or not work.may_hand_over:
            self.judge.violate("quick: disks were overwritten for no other holder")
        else:
            self.judge.tally["erasure between holders"] += 1

    def check_reader(self, work: Work, reader: str) -> None:
        def is_private(data: Data) -> bool:
            holder = self.of[data]
            if work.releases and holder != OPERATOR and not work.writes_image and not work.is_edit:
                return True
            return reader not in (OPERATOR, holder)

        left = {disk for disk, traces in self.traces().items() if any(map(is_private, traces))}
        if not left:
            return
        if self.judge.cleaning == "none":
            self.judge.excuse("a site without automated cleaning passes data on")
        elif not work.writes_image and self.judge.cleaning != "nova" and left <= self.judge.passed():
            self.judge.tally["a passed disk waits for the next deployment"] += 1
        else:
            self.judge.violate("private: a machine has another holder's data", f"{labels(left)}, for {reader}")
