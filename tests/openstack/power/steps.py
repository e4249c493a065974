"""Carries out the steps of sequences, each on a server of its own, side by side in one site."""

import tempfile
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from baton_site import Site, must, send, until
from judge import Judge, Record, State, Verdict
from nova_process import Nova, Server
from sequences import API_FAULTS, BMC_FAULTS, FAULTS, GLOBAL, HURRIED, TENANT, Sequence, faults_after

TENANT_ACTIONS = {
    "stop": {"os-stop": None},
    "failing-stop": {"os-stop": None},
    "start": {"os-start": None},
    "reboot": {"reboot": {"type": "SOFT"}},
    "hard-reboot": {"reboot": {"type": "HARD"}},
    "delete": None,
}
API_STATUS = {"api-down": "503 Service Unavailable", "api-403": "403 Forbidden", "api-up": None}
# Longer than the 5 s that baton gives Nova to apply an event, and than a short `race_window`.
WAIT = 6
# How long baton may need to deliver an event, after its longest delay between two attempts.
DELIVERY = 75
# How long baton may need to correct Nova's record after the last comparison.
CORRECTION = 20


@dataclass(frozen=True)
class Outcome:
    sequence: Sequence
    verdict: Verdict
    trace: list[str]


class GlobalSteps:
    """Takes the next global step when all servers have come to it."""

    def __init__(self, nova: Nova, steps: list[str], servers: int) -> None:
        self.nova, self.site, self.remaining = nova, nova.site, steps
        self.barrier = threading.Barrier(servers, self.take_next)

    def take_next(self) -> None:
        match step := self.remaining.pop(0):
            case "hold":
                self.site.admin("POST", "/corrections/hold", {"reason": "planned work"})
            case "resume-all":
                self.site.admin("POST", "/corrections/resume", {})
            case "takeover":
                self.site.kill_first_conductor()
            case _:
                self.nova.api_fault = API_STATUS[step]


class Run:
    """One sequence on one server."""

    def __init__(self, nova: Nova, global_steps: GlobalSteps, number: int, sequence: Sequence) -> None:
        self.site, self.global_steps, self.number, self.sequence = nova.site, global_steps, number, sequence
        self.begun = time.monotonic()
        self.lines: list[str] = []
        self.records: list[Record] = []
        self.faults: frozenset[str] = frozenset()
        self.server = Server(nova, self.trace)

    def trace(self, text: str) -> None:
        self.lines.append(f"{time.monotonic() - self.begun:6.1f}  {text}")

    def run(self) -> Outcome:
        try:
            self.site.adopt(self.number, self.server.node, self.server.id)
            # The events of the adoption are not part of the sequence.
            self.act("wait")
            self.server.refresh()
            for step in self.sequence.steps.split():
                self.take(step)
            self.come_to_rest()
            verdict = Judge(self.sequence, self.machine("GET", "/journal?after=0")["entries"]).judge(self.records)
        except Exception as error:
            self.trace(traceback.format_exc())
            verdict = Verdict([f"the sequence could not be run: {error!r}"])
            # The other servers would wait for this one for ever.
            self.global_steps.barrier.abort()
        return Outcome(self.sequence, verdict, self.lines)

    def come_to_rest(self) -> None:
        for fault, (end, *_) in FAULTS.items():
            if fault in self.faults:
                self.take(end)
        if self.server.states()[0] == "deleted":
            return
        for step in ("settle", "resume", "wait", "refresh", "compare", "settle", "refresh", "compare", "rest"):
            self.take(step)

    def take(self, word: str) -> None:
        step = word.removesuffix(HURRIED)
        before = self.records[-1].after if self.records else self.state()
        if step in GLOBAL:
            self.global_steps.barrier.wait()
        elif step in ("button", "shutdown") and not self.faults & BMC_FAULTS.keys():
            self.await_good_sync()
        self.trace(f"STEP {word}")
        events = self.server.events.received
        self.faults = faults_after(step, self.faults)
        is_accepted = True
        if step in TENANT:
            is_accepted = self.act_as_tenant(step)
        elif step not in GLOBAL:
            self.act(step)
        if step == word and step != "refresh":
            self.await_baton()
            self.await_event(events)
            self.await_nova()
        self.records.append(Record(step, is_accepted, self.faults, before, self.state()))
        self.trace(f"  {'' if is_accepted else 'rejected by Nova; '}{self.records[-1].after}")

    def act_as_tenant(self, step: str) -> bool:
        # A tenant whose request meets a task would try again.
        self.await_nova()
        if step == "failing-stop":
            self.machine("PUT", "/faults", {"kind": "ignores-commands"})
        is_accepted = self.server.request_as_tenant(TENANT_ACTIONS[step])
        self.await_nova()
        if step == "failing-stop":
            self.machine("DELETE", "/faults")
        return is_accepted

    def act(self, step: str) -> None:
        server, selector = self.server, {"select": f"m{self.number}"}
        match step:
            case "off" | "on":
                self.site.api("PUT", f"/nodes/{server.node}/states/power", {"target": f"power {step}"})
                must("the end of the request", lambda: not self.node()["target_power_state"])
            case "emergency":
                self.trace(str(send(self.site.admin_port, "POST", "/admin/v1/bulk/emergency-off", selector)))
            case "resume":
                self.trace(str(send(self.site.admin_port, "POST", "/admin/v1/corrections/resume", selector)))
            case "shutdown":
                self.machine("PUT", "/power", {"state": "off"})
            case "button":
                self.machine("PUT", "/power", {"state": "on"})
            case "dark" | "power-cut":
                # This fault closes connections, which baton notices sooner than silence.
                self.machine("PUT", "/faults", {"kind": "reboot", "for_ms": 3_600_000})
                if step == "power-cut":
                    self.act("shutdown")
            case "bmc-back":
                self.machine("DELETE", "/faults")
            case "self-start":
                self.act("button")
                self.act("bmc-back")
            case "refresh":
                server.refresh()
            case "compare":
                server.compare()
            case "compute-down":
                self.await_nova()
                server.tasks.is_open.clear()
                server.events.is_open.clear()
            case "compare-then-down":
                self.act("compute-down")
                server.compare()
            case "compute-up":
                # nova-compute fills its cache when it starts.
                server.refresh()
                server.tasks.is_open.set()
                server.events.is_open.set()
            case "events-late":
                server.events.is_open.clear()
            case "events-arrive":
                server.events.is_open.set()
            case "lock":
                self.await_nova()
                server.take_lock()
            case "unlock":
                server.lock.close()
            case "settle":
                self.await_baton()
                if not self.faults & API_FAULTS.keys():
                    until(lambda: not self.has_waiting_event(), DELIVERY)
            case "wait":
                self.act("settle")
                time.sleep(WAIT)
            case "rest":
                self.act("settle")
                until(lambda: (self.power() == "on") == (server.states()[0] == "active"), CORRECTION)

    def await_baton(self) -> None:
        """Waits until baton has noticed the state of the machine and its BMC, and has acted on it."""

        def has_noticed() -> bool:
            node = self.node()
            if node["target_power_state"] or node["reservation"]:
                return False
            if self.faults & BMC_FAULTS.keys():
                return bool(node["fault"])
            return not node["fault"] and node["power_state"] == f"power {self.power()}"

        must("baton to notice the machine's state", has_noticed)

    def await_good_sync(self) -> None:
        """baton gives up after `power_state_sync_max_retries` corrections in a row, and that is 1 here."""

        def is_good() -> bool:
            live = self.site.admin("GET", f"/nodes/{self.server.node}")["live"]
            return bool(live) and not live["sync_failures"]

        until(is_good, WAIT)

    def await_event(self, received: int) -> None:
        """Waits until Nova has got a waiting event, but not for the read-back."""
        if not self.faults & API_FAULTS.keys():
            until(lambda: self.server.events.received > received or not self.has_waiting_event(), DELIVERY)

    def await_nova(self) -> None:
        """Waits until nova-compute has done all that it can do."""
        server = self.server

        def is_done() -> bool:
            task = server.states()[2]
            if "lock" in self.faults:
                # Of Nova's tasks, only a start does not wait for the lock.
                return task != "powering-on"
            has_task = server.tasks.is_open.is_set() and task
            return not (has_task or server.tasks.is_busy() or server.events.is_busy())

        must("nova-compute", is_done)

    def has_waiting_event(self) -> bool:
        event = self.site.admin("GET", f"/nodes/{self.server.node}")["compute"]
        return bool(event) and event["status"] == "waiting"

    def node(self) -> Any:
        fields = "power_state,target_power_state,reservation,fault"
        return self.site.api("GET", f"/nodes/{self.server.node}?fields={fields}")

    def machine(self, method: str, path: str, body: object = None) -> Any:
        return self.site.machine(self.number, method, path, body)

    def power(self) -> str:
        return str(self.machine("GET", "")["power"])

    def state(self) -> State:
        states, stops = self.server.states(), self.server.stops_by_comparison()
        written = self.machine("GET", "/journal?after=1000000")["written"]
        return State(time.monotonic(), self.power(), written, *states, stops)


def run_site(baton: Path, first_port: int, sequences: list[Sequence], shows_logs: bool) -> list[Outcome]:
    """The sequences must have the same options and global steps. Call this once in a process."""
    steps = sequences[0].global_steps()
    has_takeover = "takeover" in steps
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        site = Site(baton, Path(folder), first_port, sequences[0].changed_options())
        try:
            site.start(len(sequences), conductors=3 if has_takeover else 1)
            # Nova's retries must still outlast the time for which events wait after a takeover.
            nova = Nova(site, longest_pause=8 if has_takeover else 2)
            site.await_conductors()
            global_steps = GlobalSteps(nova, steps, len(sequences))
            runs = [Run(nova, global_steps, number, sequence) for number, sequence in enumerate(sequences)]
            with ThreadPoolExecutor(len(runs)) as threads:
                return list(threads.map(Run.run, runs))
        finally:
            site.stop()
            for log in sorted(site.folder.glob("*.log")) if shows_logs else ():
                print(f"--- {log.name}\n{log.read_text()}", flush=True)
