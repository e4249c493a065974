"""Runs the nightly tests that have waited longest. `scripts/test nightly` calls this script.

Usage: nightly.py RECORDS MINUTES COMMAND...

Standard input has a line `BINARY TEST` for each test. COMMAND runs one test, and gets a filter of nextest as its last
argument. No test starts after MINUTES. The folder RECORDS has up to two empty files for each test, whose time stamps
say when the test has last started, and when it has last passed.
"""

import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

Event = Literal["started", "passed"]


@dataclass
class Test:
    name: str
    records: Path

    def file(self, event: Event) -> Path:
        # The tests of a program have names such as `baton-xtask::bin/baton-xtask`.
        return self.records / f"{self.name}.{event}".replace("/", "-")

    def record(self, event: Event) -> None:
        self.file(event).touch()

    def last(self, event: Event) -> float:
        """Returns the time of the event, or 0 if it has never happened."""
        file = self.file(event)
        return file.stat().st_mtime if file.exists() else 0

    def run(self, command: list[str]) -> bool:
        binary, name = self.name.split()
        self.record("started")
        status = subprocess.call([*command, f"binary_id(={binary}) & test(={name})"])
        if status == 0:
            self.record("passed")
        return status == 0


def show(heading: str, tests: list[Test]) -> None:
    print(f"{heading}: {len(tests)}", *(test.name for test in tests), sep="\n    ")


def main() -> None:
    records, minutes, *command = sys.argv[1:]
    deadline = time.monotonic() + 60 * float(minutes)
    tests = [Test(name, Path(records)) for name in sys.stdin.read().splitlines()]
    # By their start, so that a test that keeps failing does not take the time of the others.
    tests.sort(key=lambda test: test.last("started"))
    results = [test.run(command) for test in tests if time.monotonic() < deadline]

    show("never passed on this computer", [test for test in tests if not test.last("passed")])
    failed = [test for test in tests if test.last("passed") < test.last("started")]
    show("failed or were interrupted in their last run", failed)
    print(f"nightly: {results.count(True)} passed, {results.count(False)} failed, {len(tests) - len(results)} skipped")
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
