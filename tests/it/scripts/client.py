"""Runs commands of the real client one after another in one process, which saves a second of start-up for each.

Reads lines of JSON lists (arguments of `baremetal`), answers each with a line of JSON: status, out, err. The list
["commands"] asks for the names of all commands.
"""

import contextlib
import io
import json
import sys
from importlib.metadata import entry_points

from ironicclient.shell import main


def commands() -> str:
    """The client's commands as they are typed."""
    points = entry_points(group="openstack.baremetal.v1")
    names = (point.name.removeprefix("baremetal_") for point in points)
    return "\n".join(name.replace("_", " ") for name in names)


def run(words: list[str]) -> str | int:
    """What the process of this command would end with."""
    try:
        return main(words) or 0
    except SystemExit as ended:
        return ended.code or 0


answers = sys.stdout
for line in sys.stdin:
    words = json.loads(line)
    out, err = io.StringIO(), io.StringIO()
    if words == ["commands"]:
        status: str | int = 0
        out.write(commands())
    else:
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            status = run(words)
    print(json.dumps({"status": status, "out": out.getvalue(), "err": err.getvalue()}), file=answers, flush=True)
