"""What happens in the month, and what goes wrong. Times are those of the wall clock, as in the conductors' logs."""

import collections
import contextlib
import enum
import math
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass

# A finding names the activities that ended at most this long before it: a takeover can wait 35 s for a command.
AFTERMATH_S = 40


class Kind(enum.Enum):
    """The goal for each is 0."""

    FAILED = "operations that failed"
    TWICE = "operations that ran twice"
    OPERATOR = "cases that needed an operator"
    UNASKED = "power changes that nobody asked for"
    MISSED = "events that Nova missed"
    ALERT = "alerts"
    ERROR = "errors in the logs"
    GROWTH = "resources that grew"


@dataclass
class Activity:
    name: str
    begin: float
    end: float = math.inf


def clock(at: float) -> str:
    return f"{time.strftime('%H:%M:%S', time.gmtime(at))}.{int(at % 1 * 10)}"


def say(text: str) -> None:
    # With one write, so that the lines of threads do not mix.
    print(f"{clock(time.time())} {text}\n", end="", flush=True)


class Report:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.activities: list[Activity] = []
        # When the last conductor started the new program.
        self.upgraded = math.inf
        # By name, and by whether the new program alone is responsible.
        self.counts: collections.Counter[tuple[str, bool]] = collections.Counter()

    def count(self, name: str, since: float) -> None:
        with self.lock:
            self.counts[name, since >= self.upgraded] += 1

    def find(self, kind: Kind, text: str, since: float, until: float = math.inf, is_new: bool = False) -> None:
        """Prints a finding whose cause lies between the two times. `is_new` counts it even before the upgrade."""
        is_new |= since >= self.upgraded
        with self.lock:
            self.counts[kind.value, is_new] += 1
        near = [one for one in self.activities if one.begin <= until and since <= one.end + AFTERMATH_S]
        context = ", ".join(f"{clock(one.begin)} {one.name}" for one in near) or "nothing"
        phase = "after" if is_new else "before"
        say(f"FINDING {kind.name}, {phase} the upgrade, from {clock(since)}: {text}\n    meanwhile: {context}")

    @contextlib.contextmanager
    def activity(self, name: str) -> Iterator[None]:
        """Work of the operator, or a fault. An exception ends it, and is a finding."""
        activity = Activity(name, time.time())
        self.activities.append(activity)
        try:
            yield
        except Exception as error:
            self.find(Kind.FAILED, f"{name}: {error}", activity.begin)
        activity.end = time.time()
        say(f"{name}: ended after {activity.end - activity.begin:.1f} s")

    def table(self) -> None:
        goals = [kind.value for kind in Kind]
        print(f"\n{'':45}{'before the upgrade':>20}{'after':>10}{'goal':>10}")
        for name in sorted({name for name, _ in self.counts} - set(goals)) + goals:
            goal = f"{0:10}" if name in goals else ""
            print(f"{name:45}{self.counts[name, False]:20,}{self.counts[name, True]:10,}{goal}")

    def missed(self) -> list[str]:
        return [kind.value for kind in Kind if self.counts[kind.value, True]]
