"""An Ironic and a baton beside it, and `baton import` between them.

The scripts that use this are called with: <url of Ironic> <url of baton> <baton binary> <its configuration>.
"""

import json
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

ironic, baton, binary, config = sys.argv[1:5]


def ask(base: str, method: str, path: str, body: object = None) -> Any:
    request = urllib.request.Request(
        base + path,
        method=method,
        data=None if body is None else json.dumps(body).encode(),
        headers={"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"},
    )
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return json.loads(answer.read() or "null")
    except urllib.error.HTTPError as error:
        error.msg = f"{method} {path}: {error.read().decode()}"
        raise


def node(base: str, name: str) -> Any:
    try:
        return ask(base, "GET", "/v1/nodes/" + name)
    except urllib.error.HTTPError:
        return None


def command(*arguments: str) -> list[str]:
    return [binary, "import", ironic, "--config", config, *arguments]


def run(*arguments: str, fails: bool = False) -> str:
    # `--undo` leaves a file in its directory.
    done = subprocess.run(command(*arguments), cwd=Path(config).parent, capture_output=True, text=True, check=False)
    print(f"baton import {' '.join(arguments)}\n{done.stdout}{done.stderr}")
    assert (done.returncode != 0) == fails, done
    return done.stdout
