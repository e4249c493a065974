"""Judges a sequence by its steps, the journal of its machine and Nova's database, never by baton's word.

Only requests say what a person wants. A machine that is switched without baton, even by a
`shutdown` in its system, is to return to the requested state, at the latest after `resume`.
"""

from dataclasses import dataclass, field
from typing import Any

from sequences import API_FAULTS, BMC_FAULTS, OPERATOR, TENANT, Sequence

EXCUSES = {
    "overlap": "An operator acted while Nova had not finished a tenant's request, so either may win.",
    "unattributed-stop": "baton could not ask Nova who was behind a stop, so it went by `race_window` or kept a hold.",
    "self-start": "baton accepts a start that happened while the BMC was dark, except after an emergency stop.",
}
DEFAULT_RACE_WINDOW = 600
SHOWN_AS = {"on": "active", "off": "stopped"}


@dataclass(frozen=True)
class State:
    """A machine and its server at one moment."""

    seconds: float
    power: str
    # The number of entries in the machine's journal.
    written: int
    vm_state: str
    power_state: str
    task_state: str | None
    stops_by_comparison: int

    def __str__(self) -> str:
        server = "/".join(filter(None, (self.vm_state, self.power_state, self.task_state)))
        return f"the machine is {self.power}, and Nova has {server}"


@dataclass(frozen=True)
class Record:
    """A step that was taken. A tenant's request that Nova's API has rejected is not accepted."""

    step: str
    is_accepted: bool
    faults: frozenset[str]
    before: State
    after: State


@dataclass
class Verdict:
    violations: list[str] = field(default_factory=list)
    # Those that were needed: without them there would be a violation.
    excuses: set[str] = field(default_factory=set)


class Judge:
    def __init__(self, sequence: Sequence, journal: list[dict[str, Any]]) -> None:
        options = sequence.changed_options()
        has_window = options.get("compute_user") != ""
        self.race_window = float(options.get("race_window", DEFAULT_RACE_WINDOW)) if has_window else 0
        self.edges = [entry for entry in journal if "edge" in entry]
        self.verdict = Verdict()
        self.wanted = "on"
        self.last_request: Record | None = None
        # What was wanted before, as long as the last request may not have reached baton.
        self.wanted_before: str | None = None
        # Why the machine may be in either state, until the next request.
        self.excuse: str | None = None
        # The tenant's request that Nova is working on, and the step whose comparison wants a stop.
        self.request: Record | None = None
        self.comparison: Record | None = None
        # A reboot switches the machine off once.
        self.may_go_off = False
        # The step in which the machine came on without a tenant, while Nova could not be told.
        self.untold_start: Record | None = None
        # Whether the BMC has last shown the machine off although it should run, so that it may be held.
        self.is_seen_off = False

    def judge(self, records: list[Record]) -> Verdict:
        for record in records:
            self.follow_requests(record)
            self.follow_stops(record)
            self.follow_self_start(record)
            self.check_edges(record)
            if self.request and not record.after.task_state:
                self.check_request(self.request, record)
                self.request = None
            if not self.request:
                self.wanted_before = None
        self.check_rest(records[-1].after)
        return self.verdict

    def report(self, violation: str, excuse: str | None) -> None:
        if excuse:
            self.verdict.excuses.add(excuse)
        else:
            self.verdict.violations.append(violation)

    def edges_between(self, before: State, after: State) -> list[dict[str, Any]]:
        return [edge for edge in self.edges if before.written < edge["seq"] <= after.written]

    def follow_requests(self, record: Record) -> None:
        if not record.is_accepted or record.step not in TENANT | OPERATOR:
            return
        self.wanted_before, self.wanted = self.wanted, (TENANT | OPERATOR)[record.step]
        self.excuse = "overlap" if self.request else None
        self.may_go_off = "reboot" in record.step
        self.last_request = record
        if record.step in TENANT:
            self.request = record

    def follow_stops(self, record: Record) -> None:
        """Finds the stops about which baton could not ask Nova, and that it cannot decide rightly."""
        if record.after.stops_by_comparison > record.before.stops_by_comparison:
            self.comparison = record
        if not record.faults & API_FAULTS.keys():
            self.untold_start = None
        else:
            start = self.untold_start
            # baton asks only when nova-compute carries the stop out.
            if self.comparison and not record.faults & {"compute-down", "compare-then-down"}:
                found = self.comparison.before
                is_protected = start and record.after.seconds - start.before.seconds < self.race_window
                # Nova stops an `active` server whose machine runs only if baton has misled it.
                if found.power == "off" or not (is_protected or found.vm_state == "active"):
                    self.excuse = self.excuse or "unattributed-stop"
            if self.request and self.request.step in ("stop", "failing-stop") and (start or self.is_seen_off):
                self.excuse = self.excuse or "unattributed-stop"
            if any(edge["edge"] == "on" for edge in self.edges_between(record.before, record.after)):
                self.untold_start = None if self.request else record
        if not record.after.task_state:
            self.comparison = None
        if not record.faults & BMC_FAULTS.keys() and not self.request:
            self.is_seen_off = (record.after.power, self.wanted) == ("off", "on")

    def follow_self_start(self, record: Record) -> None:
        request = self.last_request
        if record.step not in BMC_FAULTS["power-cut"] or not request or request.step == "emergency":
            return
        edges = self.edges_between(request.before, record.after)
        if self.wanted == "off" and edges and edges[-1]["edge"] == "on" and edges[-1]["via"] != "redfish":
            self.excuse = self.excuse or "self-start"

    def check_edges(self, record: Record) -> None:
        for edge in self.edges_between(record.before, record.after):
            power = "off" if edge["edge"] == "off" else "on"
            if edge["via"] != "redfish":
                continue
            if power == self.wanted:
                self.wanted_before = None
            elif power == "off" and self.may_go_off:
                self.may_go_off = False
            elif power != self.wanted_before:
                violation = f"switched {power} against the last request: during `{record.step}`"
                self.report(violation, self.excuse)

    def check_request(self, request: Record, last: Record) -> None:
        """A stop that cannot work at the BMC must have its effect only at rest."""
        if request.step == "failing-stop" or last.faults & BMC_FAULTS.keys():
            return
        has_worked = last.after.power == TENANT[request.step]
        if "reboot" in request.step:
            has_worked &= bool(self.edges_between(request.before, last.after))
        if not has_worked:
            self.report(f"a tenant's request had no effect: after `{request.step}`, {last.after}", self.excuse)

    def check_rest(self, state: State) -> None:
        if state.power != self.wanted:
            self.report(f"wrong power state at rest: {state}", self.excuse)
        if state.task_state or state.vm_state not in (SHOWN_AS[state.power], "deleted"):
            self.report(f"Nova is wrong at rest: {state}", None)
