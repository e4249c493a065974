"""A throwaway host on which the commands of the manual run as they are written.

It has a network, processes, and copies of /etc, /usr and /var of its own, so nothing outlasts a test.
Each script in this folder takes the baton program as its first argument.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")
HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
BATON = Path(sys.argv[1]).resolve()
TOOLS = REPOSITORY / "target/machine"
LOGS = Path("/run/logs")
# The control endpoint of the simulated machines.
MACHINES = "http://127.0.0.1:6390/v1/machines"
# A disk with boot code, one EFI system partition, and the signature of a master boot record.
PARTITION = bytes.fromhex("80000000 ef000000 01000000 ff070000")
IMAGE = (b"boot code".ljust(446, b"\0") + PARTITION.ljust(64, b"\0") + b"\x55\xaa").ljust(1 << 20, b"\0")


def run(test: Callable[[], None], build: str | None = None) -> None:
    """Runs `test` on a new host. `build` is a script of tests/machine, which runs before, with the real network."""
    if "HOST_FILES" not in os.environ:
        if build:
            TOOLS.mkdir(parents=True, exist_ok=True)
            subprocess.run(["flock", TOOLS / "lock", HERE.parent / "machine" / build, TOOLS, BATON], check=True)
        isolated = ["unshare", "--net", "--mount-proc", "--pid", "--kill-child", sys.executable, "-B", "-u", *sys.argv]
        with tempfile.TemporaryDirectory() as files:
            sys.exit(subprocess.run(isolated, env={"HOST_FILES": files, "PATH": os.defpath}, check=False).returncode)
    os.environ.update(HOME="/run/home", PATH=f"/run/bin:{REPOSITORY}/.venv/bin:/usr/sbin:/usr/bin", TOOLS=str(TOOLS))
    os.environ.update(MACHINE="/run/home", TAP="tap")
    shell(f"""
        mount -t tmpfs tmpfs $HOST_FILES
        for name in etc usr var srv; do
            mkdir $HOST_FILES/$name{{,.work}}
            mount -t overlay overlay -o lowerdir=/$name,upperdir=$HOST_FILES/$name,workdir=$HOST_FILES/$name.work /$name
        done
        mount -t tmpfs -o mode=755 tmpfs /run
        mkdir -p /run/bin /run/home {LOGS} /etc/dnsmasq.d
        for name in systemctl sudo mysql docker kubectl; do cp {HERE}/stand-in /run/bin/$name; done
        touch /usr/bin/baton && mount --bind {BATON} /usr/bin/baton
        getent passwd baton || useradd --system --user-group baton
        rm -rf /etc/baton /var/lib/baton /var/lib/baton-boot
        install -d -m 750 -g baton /etc/baton
        install -d -m 700 -o baton -g baton /var/lib/baton
        ip link set lo up
        ip link add eth1 up address 02:5a:ff:00:00:01 type bridge
        ip netns add machine
        ip link add port up master eth1 type veth peer name cable netns machine
        ip -n machine link set cable up
        ip tuntap add tap mode tap && ip link set tap master eth1 up
        cd
    """)
    try:
        test()
    except BaseException:
        for log in [*sorted(LOGS.iterdir()), *Path.home().glob("console")]:
            lines = log.read_text(errors="replace").splitlines()[-25:]
            print(f"--- {log.name}", *(line[:400] for line in lines), sep="\n")
        raise


def shell(commands: str, *, fails: bool = False, typed: str = "") -> str:
    """Runs commands, and returns their output. Exported variables and the directory stay for the next call."""
    script = f"set -euo pipefail\n{commands}\nenv -0 >/run/variables"
    done = subprocess.run(
        ["bash", "-c", script], input=typed, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    print(done.stdout, end="")
    assert (done.returncode != 0) == fails, commands
    if not fails:
        os.environ.update(dict(one.split("=", 1) for one in Path("/run/variables").read_text().split("\0")[:-1]))
        os.chdir(os.environ["PWD"])
    return done.stdout


def start(name: str, command: str) -> None:
    with (LOGS / name).open("a") as log:
        subprocess.Popen(["bash", "-c", command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def start_machines(options: str) -> None:
    start("machines", f"baton bmc-sim --ipmi 0 {options}")
    until("the machines", lambda: request(MACHINES))


def block(page: str, heading: str) -> str:
    """Returns the first code block under a heading of a guide."""
    text = (REPOSITORY / "docs/how-to" / page).read_text()
    section = re.split(r"\n#+ ", text.split(f"# {heading}\n")[1])[0]
    return section.split("```")[1].split("\n", 1)[1]


def write(path: str, content: str | bytes) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_bytes(content.encode() if isinstance(content, str) else content)


def request(url: str, method: str = "GET", body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, method=method), timeout=30) as response:
        return json.loads(response.read() or "null")


def until(what: str, probe: Callable[[], T | None], seconds: int = 180) -> T:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if found := probe():
                return found
        except OSError:
            pass
        time.sleep(0.2)
    raise AssertionError(f"never saw {what}")


def copy_tools(*names: str) -> None:
    for name in names:
        shutil.copy(TOOLS / name, ".")


def console() -> str:
    """Returns what the virtual machine has printed since it was switched on."""
    return (Path.home() / "console").read_text(errors="replace")
