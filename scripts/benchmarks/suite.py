"""Runs a suite with one program after another, and prints the figures of all."""

import argparse
import functools
import re
import traceback
from collections.abc import Callable, Iterable
from typing import NamedTuple

from figures import Figure, table

from cluster import Cluster

Measure = Callable[[str, argparse.Namespace], Iterable[Figure]]


class Wrong(Exception):
    """baton did something wrong, such as losing a write. That fails a suite, whichever program did it."""


class Run(NamedTuple):
    """Gives figures for the column `label`. Several runs can fill one column."""

    label: str
    measure: Callable[[], Iterable[Figure]]
    is_required: bool = True


def arguments(description: str | None, can_repeat: bool = True) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("programs", nargs="+", metavar="BATON", help="later programs are compared with the first")
    if can_repeat:
        repeat = "runs of each program, by turns; the table has their medians"
        parser.add_argument("--repeat", type=int, choices=range(1, 100), default=1, metavar="N", help=repeat)
    return parser


def labelled(programs: list[str]) -> dict[str, str]:
    """The programs by the headings of their columns. The first simulates the machines for all."""
    Cluster.harness = programs[0]
    found: dict[str, str] = {}
    for program in programs:
        released = re.search(r"/released/([^/]+)/", program)
        label = released[1] if released else program
        while label in found:
            label += " again"
        found[label] = program
    return found


def collect(label: str, measure: Callable[[], Iterable[Figure]], is_required: bool) -> tuple[list[Figure], bool]:
    """Prints each figure at once. Returns them, and whether the run passed.

    An older program may lack what the suite uses, so its run ends there and passes.
    """
    print(f"-- {label}", flush=True)
    figures = []
    try:
        for figure in measure():
            print(f"{figure.name}: {figure}", flush=True)
            figures.append(figure)
    except Wrong as error:
        print(f"FAILED: {error}", flush=True)
        return figures, False
    except Exception as error:
        if is_required:
            traceback.print_exc()
            return figures, False
        print(f"{label} gives no further figures: {error!r}", flush=True)
    return figures, True


def tabulate(runs: list[Run], repeat: int, others: dict[str, list[Figure]] | None = None) -> int:
    """Returns the exit status. `others` are further columns, which the runs may fill."""
    columns: dict[str, list[Figure]] = {}
    status = 0
    # By turns, so that a slow minute of this machine does not affect only one program.
    for run in runs * repeat:
        figures, passed = collect(*run)
        columns.setdefault(run.label, []).extend(figures)
        status |= not passed
    print()
    table(columns | (others or {}))
    return status


def compare(options: argparse.Namespace, measure: Measure, others: dict[str, list[Figure]] | None = None) -> int:
    """Like `tabulate`, with one run for each program."""
    runs = [
        Run(label, functools.partial(measure, program, options), is_required=number == 0)
        for number, (label, program) in enumerate(labelled(options.programs).items())
    ]
    return tabulate(runs, options.repeat, others)
