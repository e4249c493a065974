"""Runs a site's month in an hour: the work of tenants, routine maintenance, an upgrade, and short faults.

Prints each finding at once, with times in UTC. Exits with 1 if a goal is missed after the upgrade.
"""

import argparse
import concurrent.futures
import os
import pathlib
import shutil
import signal
import sys
import threading
import time
import traceback

from farm import redfish_max
from month_calendar import Calendar
from month_machine import Machine, machines
from month_monitor import Monitor
from month_report import Report, say
from month_site import REPOSITORY, Site
from month_tenants import Tenants

OPERATIONS_PER_HOUR = 10_000
# Tenants ask for a fifth more than the goal, because their requests come at random times.
RATE = 1.2 * OPERATIONS_PER_HOUR / 3600


def check_machine(machine: Machine) -> None:
    if machine.state != "failed":
        machine.check_rest()
        machine.check_nova(time.time())


def run(site: Site, options: argparse.Namespace) -> list[str]:
    """Returns the goals that were missed."""
    report, ended = Report(), threading.Event()
    fleet = machines(site, report)
    tenants, monitor = Tenants(site, fleet, options.seed), Monitor(site, report, fleet)
    calendar = Calendar(site, report, tenants, options.seed, options.minutes)
    say(f"the month begins with {options.nodes:,} machines and the seed {options.seed}")
    # Enough for the tracks, and for the last checks, which mostly wait.
    threads = concurrent.futures.ThreadPoolExecutor(16)
    steady = [threads.submit(tenants.run, RATE, ended), threads.submit(monitor.run, ended)]
    tracks = [threads.submit(calendar.follow, track, ended) for track in calendar.tracks(options.faults)]
    try:
        for done in concurrent.futures.as_completed(steady + tracks):
            done.result()
            if all(track.done() for track in tracks):
                break
    finally:
        ended.set()
    say("the month has ended; waiting for the last operations")
    for one in steady + tracks:
        one.result()
    list(threads.map(check_machine, fleet))
    monitor.check_nodes()
    monitor.check_alerts_and_logs()
    monitor.check_growth()
    monitor.table()
    report.table()
    goal = round(OPERATIONS_PER_HOUR * options.minutes / 60)
    print(f"\n{tenants.operations:,} operations of tenants; goal: at least {goal:,}")
    return report.missed() + (["the number of operations"] if tenants.operations < goal else [])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("new", metavar="BATON", help="the program to upgrade to; baton-load must be beside it")
    parser.add_argument("old", metavar="OLD", nargs="?", help="the program to begin with; default: BATON")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=60, help="the length of the month")
    parser.add_argument("--nodes", type=int, default=3000)
    parser.add_argument("--faults", type=int, default=8, help="pauses and disk stalls")
    rows = "rows of history of each node at the start, 2 to 64; with fewer than 64, the records grow"
    parser.add_argument("--history", type=int, choices=range(2, 65), default=64, metavar="N", help=rows)
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIR", help="keep the logs and data in this new directory")
    options = parser.parse_args()
    # The machines of a second simulator would have the same MAC addresses.
    if not 10 <= options.nodes <= (most := redfish_max() // 2 * 5 // 4):
        parser.error(f"--nodes must be from 10 to {most}, which depends on the limit of open files")
    if options.minutes < 1:
        parser.error("--minutes must be at least 1")
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists")
    os.environ["PATH"] += f":{REPOSITORY}/.venv/bin:/usr/sbin"
    if missing := [tool for tool in ("cc", "haproxy", "ipmitool", "prometheus") if not shutil.which(tool)]:
        parser.error(f"not installed: {', '.join(missing)}; run scripts/setup")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    site = Site(options.old or options.new, options.new, options.nodes, options.keep and str(options.keep.resolve()))
    site.history = options.history
    try:
        with site:
            missed = run(site, options)
    except (Exception, KeyboardInterrupt):
        traceback.print_exc()
        # The site has stopped. A normal exit would wait for minutes, until each client has given up.
        os._exit(1)
    print(f"FAILED: {'; '.join(missed)}" if missed else "all goals are met")
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
