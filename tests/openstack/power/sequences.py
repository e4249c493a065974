"""The names of the steps, and the sequences that the search tries. `steps.py` carries them out."""

import itertools
import random
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

# The power state that each request asks for. The BMC ignores the commands of `failing-stop`.
TENANT = {"stop": "off", "failing-stop": "off", "start": "on", "reboot": "on", "hard-reboot": "on", "delete": "off"}
OPERATOR = {"off": "off", "on": "on", "emergency": "off"}
# Each fault, and the steps that end it.
BMC_FAULTS = {"dark": ("bmc-back",), "power-cut": ("bmc-back", "self-start")}
COMPUTE_FAULTS = {
    "compute-down": ("compute-up",),
    # nova-compute goes down before it has handled the stop that its comparison has requested.
    "compare-then-down": ("compute-up",),
    "events-late": ("events-arrive",),
    "lock": ("unlock",),
}
API_FAULTS = {"api-down": ("api-up",), "api-403": ("api-up",)}
FAULTS = BMC_FAULTS | COMPUTE_FAULTS | API_FAULTS
# These affect the whole site, so its servers take them together.
GLOBAL = ("hold", "resume-all", "takeover", *API_FAULTS, "api-up")
OTHERS = ("shutdown", "button", "resume", "refresh", "compare", "wait")
STEPS = {*TENANT, *OPERATOR, *GLOBAL, *OTHERS, *FAULTS, *itertools.chain(*FAULTS.values())}
# After a step with this suffix, the next one does not wait until baton and Nova have noticed it.
HURRIED = "+"


@dataclass(frozen=True)
class Sequence:
    """Steps and options are separated by spaces. An option is `NAME=VALUE`, or `NAME=` to unset it."""

    steps: str
    options: str = ""

    def global_steps(self) -> list[str]:
        return [step for step in self.steps.split() if step in GLOBAL]

    def changed_options(self) -> dict[str, str]:
        return {name: value for name, _, value in (option.partition("=") for option in self.options.split())}


def faults_after(step: str, faults: frozenset[str]) -> frozenset[str]:
    return frozenset(fault for fault in faults | {step} if fault in FAULTS and step not in FAULTS[fault])


def by_site(sequences: Iterable[Sequence]) -> list[list[Sequence]]:
    """Groups the sequences that can run side by side."""
    sites: dict[tuple[str, ...], list[Sequence]] = {}
    for sequence in sequences:
        sites.setdefault((sequence.options, *sequence.global_steps()), []).append(sequence)
    return list(sites.values())


# Each difference makes the node held, and baton checks its events.
READ_BACK = "read_back_after=4 power_corrections_max=0"

QUICK = [
    # Nova stores "no state" while the BMC is dark, and then ignores a power-on.
    Sequence("hold shutdown power-cut refresh compare bmc-back resume-all"),
    Sequence("hold shutdown power-cut refresh compare bmc-back refresh compare resume-all"),
    Sequence("hold shutdown power-cut refresh compare self-start resume-all"),
    Sequence("hold shutdown power-cut refresh compare bmc-back resume-all refresh compare emergency"),
    Sequence("off dark refresh compare bmc-back on"),
    Sequence("power-cut refresh compare bmc-back refresh compare refresh compare resume"),
    Sequence("power-cut refresh compare bmc-back stop resume"),
    Sequence("power-cut compare+ lock wait wait stop"),
    # Nova judges both events by the state that the server had when they were queued.
    Sequence("compute-down off on compute-up"),
    Sequence("compute-down off on compute-up", "compute_user="),
    Sequence("lock off on unlock"),
    Sequence("off events-late on emergency events-arrive"),
    Sequence("compute-down off on compute-up wait refresh compare+ emergency"),
    Sequence("compute-down off on compute-up wait refresh compare start stop"),
    # Nova lists a power event as a stop by baton's user.
    Sequence("power-cut refresh compare bmc-back refresh compare-then-down on off on compute-up"),
    # baton must not hide a start from a Nova that has requested one itself.
    Sequence("stop api-403 on wait start refresh compare api-up", "race_window=5"),
    Sequence("stop api-403 on refresh compare api-up", "race_window=5"),
    Sequence("api-403 stop start wait refresh compare stop api-up", "race_window=5"),
    # The comparison stops no server whose BMC is dark, so baton need not ask Nova.
    Sequence("api-403 dark stop bmc-back api-up", "race_window=5"),
    Sequence("api-403 power-cut stop bmc-back api-up", "race_window=5"),
    # Nova compares between an event and its read-back.
    Sequence("stop wait refresh button compare wait stop", READ_BACK),
    Sequence("stop wait refresh button wait stop", READ_BACK),
    Sequence("stop refresh start compare off", READ_BACK),
    # A tenant wants a machine to run that is held because it is unexpectedly on.
    Sequence("stop button reboot", READ_BACK),
    Sequence("stop events-late button start events-arrive", READ_BACK),
    # The requests of a tenant.
    Sequence("stop start reboot hard-reboot delete"),
    Sequence("failing-stop"),
    Sequence("off on stop"),
]

OPTIONS = (
    "",
    READ_BACK,
    "race_window=5",
    "power_corrections_max=0",
    "batch_wait_ms=3000",
    "read_back_after=2",
    "compute_user=",
    "batch_max=1",
    "race_window=0",
    "read_back_after=2 read_back_repeats=0",
    "requests_max=1",
)
# The number of these has no divisor in common with that of the options, so all pairs occur.
GLOBAL_STEPS = (
    "",
    "hold resume-all",
    "api-403 api-up",
    "takeover",
    "",
    "api-down api-up",
    "hold takeover resume-all",
)
# More servers would keep Nova's process so busy that its delays decide the races.
SERVERS = 20


def possible_steps(faults: frozenset[str], has_queued_request: bool) -> list[str]:
    """The steps of one server that can follow. A step that is listed twice is twice as likely."""
    steps = ["stop", "emergency", "shutdown", "resume", "wait"]
    if "power-cut" not in faults:
        steps.append("button")
    # Any other request just fails at a dark BMC, now or when nova-compute handles it.
    if not faults & BMC_FAULTS.keys():
        steps += ["off", "on", "start", "off", "on", "on", "start", "stop", "reboot", "hard-reboot"]
        if not has_queued_request:
            steps += BMC_FAULTS
    if not faults & COMPUTE_FAULTS.keys():
        steps += COMPUTE_FAULTS
        if not faults & BMC_FAULTS.keys():
            steps.append("failing-stop")
    for fault in sorted(faults - API_FAULTS.keys()):
        steps += FAULTS[fault] * 4
    return steps


def random_sequence(generator: random.Random, global_steps: list[str], options: str) -> Sequence:
    places: list[str | None] = [*global_steps]
    for _ in range(generator.randint(3, 6)):
        places.insert(generator.randint(0, len(places)), None)
    steps: list[str] = []
    faults: frozenset[str] = frozenset()
    has_queued_request = False
    for place in places:
        step = place or generator.choice(possible_steps(faults, has_queued_request))
        faults = faults_after(step, faults)
        has_queued_request = bool(faults & COMPUTE_FAULTS.keys()) and (has_queued_request or step in TENANT)
        can_hurry = step in (*OPERATOR, "shutdown", "button", "resume")
        steps.append(step + HURRIED * (can_hurry and generator.random() < 0.25))
        if not faults & (COMPUTE_FAULTS.keys() - {"events-late"}):
            compare = "compare" + HURRIED * (generator.random() < 0.25)
            steps += generator.choice([[], [], ["refresh"], [compare], ["refresh", compare], ["refresh", compare]])
    if not faults & (BMC_FAULTS.keys() | COMPUTE_FAULTS.keys()) and generator.random() < 0.15:
        steps.append("delete")
    return Sequence(" ".join(steps), options)


def random_sites(seed: int) -> Iterator[list[Sequence]]:
    """Yields the sequences of one site after another, without end."""
    generator = random.Random(seed)
    for number in itertools.count(seed):
        options, global_steps = OPTIONS[number % len(OPTIONS)], GLOBAL_STEPS[number % len(GLOBAL_STEPS)]
        yield [random_sequence(generator, global_steps.split(), options) for _ in range(SERVERS)]
