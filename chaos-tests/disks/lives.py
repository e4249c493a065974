"""Searches the lives of machines for lost data, with a real `baton` and the disk code of the real deploy agent.

It uses fixed ports on loopback addresses, so run it in a network namespace of its own.
"""

import argparse
import asyncio
import contextlib
import sys
import tempfile
import time
import traceback
from collections import Counter, defaultdict
from pathlib import Path

from conductor import WEB_HOST, WEB_PORT, Conductor, serve_file
from life import Life, cleaning_of
from ramdisk import OLD_AGENT, Code
from wire import serve

# The seeds of one set of conductors. Their nodes stay, and the machines' addresses must last.
BATCH = 300
# A life takes under a minute on a busy host.
LIFE_SECONDS = 300


class Search:
    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.agents = options, [Code(None), Code(OLD_AGENT)]
        self.tally: Counter[str] = Counter()
        self.failures: defaultdict[str, list[int]] = defaultdict(list)
        self.slots = asyncio.Semaphore(options.at_once)

    async def live(self, seed: int, number: int, conductor: Conductor) -> None:
        async with self.slots:
            life = Life(seed, number, conductor, self.agents, self.tally)
            try:
                await asyncio.wait_for(life.run(), LIFE_SECONDS)
            except Exception as error:
                life.judge.violate(f"the life has not ended: {type(error).__name__}", traceback.format_exc(-3))
        violations = life.judge.violations
        is_new = any(rule not in self.failures for rule, _ in violations)
        for rule in dict(violations):
            self.failures[rule].append(seed)
        if self.options.trace or is_new:
            print(f"\nseed {seed}", *life.trace, sep="\n  ")
        for rule, details in violations:
            print(f"seed {seed}: {rule}: {details}", flush=True)

    async def run_batch(self, seeds: list[int]) -> None:
        with contextlib.ExitStack() as stack:
            # In memory, the conductors do not wait for a disk.
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
            conductors = {}
            for cleaning in {cleaning_of(seed) for seed in seeds}:
                conductors[cleaning] = Conductor(self.options.baton, folder / cleaning, cleaning)
                stack.callback(conductors[cleaning].stop)
            for conductor in conductors.values():
                await asyncio.wait_for(conductor.wait_until_ready(), LIFE_SECONDS)
            await asyncio.gather(*(self.live(seed, at, conductors[cleaning_of(seed)]) for at, seed in enumerate(seeds)))

    async def run(self) -> int:
        await serve(WEB_HOST, WEB_PORT, serve_file)
        seeds = [seed for one in self.options.seeds for seed in one]
        start, count = time.monotonic(), 0
        while count < len(seeds) and time.monotonic() < start + 60 * self.options.minutes:
            await self.run_batch(batch := seeds[count : count + BATCH])
            count += len(batch)
        print()
        for what, times in sorted(self.tally.items()):
            print(f"{times:7}  {what}")
        for rule, found in sorted(self.failures.items()):
            print(f"{len(found):7}  FAILED {rule}; seeds", *sorted(found)[:12])
        failed = {seed for found in self.failures.values() for seed in found}
        versions = " and ".join(one.version for one in self.agents)
        print(f"{count} seeds with agents {versions} in {time.monotonic() - start:.0f} s, {len(failed)} failed")
        return 1 if failed else 0


def seed_range(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baton", type=lambda text: Path(text).absolute(), help="the program")
    parser.add_argument("seeds", type=seed_range, nargs="+", help="such as 7 or 1-2000")
    parser.add_argument("--minutes", type=float, default=float("inf"), help="begin no further seeds after this time")
    parser.add_argument("--at-once", type=int, default=40, help="how many lives run at a time")
    parser.add_argument("--trace", action="store_true", help="print each life, not only the first that breaks a rule")
    return asyncio.run(Search(parser.parse_args()).run())


if __name__ == "__main__":
    sys.exit(main())
