"""Searches for sequences of events after which baton and the real Nova leave a machine in a wrong state.

Run it with the Python of `.venv`, in a network namespace of its own: it uses fixed ports.
The exit code is 0 only if there is no violation. `sequences.py` lists the steps.
"""

import argparse
import itertools
import multiprocessing
import os
import shlex
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterable, Iterator
from multiprocessing.connection import Connection, wait
from pathlib import Path

from judge import EXCUSES, Verdict
from sequences import HURRIED, QUICK, STEPS, Sequence, by_site, random_sites
from steps import Outcome, run_site

FIRST_PORT = 20000


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baton", type=Path, help="the executable")
    parser.set_defaults(trace=False, logs=False)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("quick", help="run the sequences that once went wrong, and similar ones")
    search = commands.add_parser("all", help="run the quick sequences, and then random ones")
    search.add_argument("--seed", type=int, default=int(time.time()), help="default: a new one")
    search.add_argument("--minutes", type=float, default=20, help="no site starts after this time")
    search.add_argument("--trace", action="store_true", help="print the trace of each violation")
    replay = commands.add_parser("replay", help="run sequences, and print their traces")
    replay.add_argument("sequences", nargs="+", help="each with spaces between its steps")
    replay.add_argument("--options", default="", help="such as 'race_window=5 batch_max=1'")
    replay.add_argument("--logs", action="store_true", help="also print the logs of baton and Nova")
    arguments = parser.parse_args()
    for step in " ".join(getattr(arguments, "sequences", [])).split():
        if step.removesuffix(HURRIED) not in STEPS:
            parser.error(f"`{step}` is none of the steps: {', '.join(sorted(STEPS))}")
    return arguments


def run_child(pipe: Connection, arguments: argparse.Namespace, first_port: int, sequences: list[Sequence]) -> None:
    try:
        pipe.send(run_site(arguments.baton.resolve(), first_port, sequences, arguments.logs))
    except BaseException:
        traceback.print_exc()
    finally:
        # Nova's threads never end.
        os._exit(0)


def run_sites(arguments: argparse.Namespace, sites: Iterable[list[Sequence]], at_once: int) -> Iterator[Outcome]:
    """Runs each site in a forked process, so that Nova is imported only once."""
    processes, waiting = multiprocessing.get_context("fork"), iter(sites)
    running: dict[Connection, tuple[int, list[Sequence]]] = {}
    free_ports = [FIRST_PORT + 100 * place for place in range(at_once)]
    while True:
        while free_ports and (sequences := next(waiting, None)):
            reader, writer = processes.Pipe(duplex=False)
            running[reader] = (free_ports.pop(), sequences)
            processes.Process(target=run_child, args=(writer, arguments, *running[reader])).start()
            writer.close()
        if not running:
            return
        wait(running)
        for pipe in [pipe for pipe in running if pipe.poll()]:
            port, sequences = running.pop(pipe)
            try:
                outcomes = pipe.recv()
                # The ports are free when the process has ended, which closes the pipe.
                pipe.poll(None)
            except EOFError:
                outcomes = [Outcome(sequence, Verdict(["the site could not be run"]), []) for sequence in sequences]
            free_ports.append(port)
            yield from outcomes


def search(arguments: argparse.Namespace) -> Iterator[Outcome]:
    if arguments.command == "replay":
        sites = by_site(Sequence(steps, arguments.options) for steps in arguments.sequences)
    else:
        sites = by_site(QUICK)
    end = time.monotonic() + 60 * getattr(arguments, "minutes", 0)
    yield from run_sites(arguments, sites, at_once=len(sites))
    if arguments.command == "all":
        print(f"seed {arguments.seed}", flush=True)
        in_time = itertools.takewhile(lambda _: time.monotonic() < end, random_sites(arguments.seed))
        yield from run_sites(arguments, in_time, at_once=3)


def show(arguments: argparse.Namespace, outcome: Outcome) -> None:
    sequence, violations = outcome.sequence, outcome.verdict.violations
    is_replay = arguments.command == "replay"
    if not violations and not is_replay:
        return
    replay = [sys.executable, sys.argv[0], str(arguments.baton), "replay", sequence.steps]
    lines = [
        f"{'VIOLATION' if violations else 'right'}: {sequence.steps}",
        f"options: {sequence.options or 'as in the manual'}",
        *violations,
        *(f"excused: {excuse}" for excuse in sorted(outcome.verdict.excuses)),
        f"replay: {shlex.join([*replay, '--options', sequence.options])}",
        *(outcome.trace if is_replay or arguments.trace else []),
    ]
    print("\n    ".join(lines), flush=True)


def main() -> int:
    arguments = parse_arguments()
    tally: Counter[str] = Counter()
    excuses: Counter[str] = Counter()
    for outcome in search(arguments):
        show(arguments, outcome)
        verdict = outcome.verdict
        tally["wrong" if verdict.violations else "excused" if verdict.excuses else "right"] += 1
        excuses.update(verdict.excuses)
    print(f"{tally.total()} sequences: {tally['right']} right, {tally['excused']} excused, {tally['wrong']} wrong")
    for name, reason in EXCUSES.items():
        print(f"{excuses[name]:5} {name}: {reason}")
    return 1 if tally["wrong"] else 0


if __name__ == "__main__":
    sys.exit(main())
