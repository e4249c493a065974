"""The CPU time of each command and view that only reads, for client and conductor together, as the fleet grows.

One conductor has full records, and half of its machines are free. Each figure is the larger one of two runs, because
the first fills the caches.
"""

import argparse
import functools
import hashlib
import pathlib
import resource
import shlex
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator

import install_files
import loader
from endpoint import Endpoint
from figures import Figure
from realistic import LONG_INTERVAL_S, Realistic
from suite import Wrong, arguments, compare

from cluster import until

# As a storage server has them.
DISKS = 12
ONE, FREE = loader.name(7), loader.name(8)
COMMANDS = [
    *("status", "status --json", "rack list", "cluster status", "lock list", "corrections list", "doctor"),
    *(f"{command} {ONE}" for command in ("nodes", "node", "history", "doctor")),
    *(f"nodes {selector}" for selector in ("", "image!=os*", "owner=project-3", "find=SIM0000777", "extra/turn=1")),
    *(f"nodes {selector}" for selector in ("inventory/cpu/count>32", "inventory/gpus=none", "firmware/bmc=1.0")),
    *(f"nodes --columns name,{column}" for column in ("address", "serial", "disks", "inventory/memory/physical_mb")),
    *(f"nodes --format {form}" for form in ("json", "csv", "ansible", "inventory")),
    *(f"deploy {selector} --dry-run" for selector in (FREE, "state=available", "state=active --overwrite")),
    *(f"{command} --dry-run" for command in ("release state=active", "release state=active --erase", "power off *")),
    *(f"{command} --dry-run" for command in ("password rotate *", "remove state=available", "edit * --set extra/a=b")),
]
VIEWS = ["/metrics", "/admin/v1/summary", "/admin/v1/attention", "/admin/v1/fleet"]
LISTS = ["/v1/nodes", "/v1/nodes/detail", "/v1/ports/detail"]


def conductor_cpu(pid: int) -> float:
    """Unlike /proc, the process's CPU clock has no ticks of 10 ms."""
    return time.clock_gettime((~pid << 3) | 2)


def children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cost(pid: int, work: Callable[[], object]) -> float:
    def once() -> float:
        before = conductor_cpu(pid) + children_cpu()
        work()
        return conductor_cpu(pid) + children_cpu() - before

    return max(once(), once())


def run(command: list[str]) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    # `doctor` finds that the ramdisk is missing.
    if done.returncode and command[1] != "doctor":
        raise Wrong(f"`{shlex.join(command[1:])}` has failed: {done.stdout[-200:]}{done.stderr[-200:]}")


def fetch(port: int, path: str) -> None:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}") as response:
        response.read()


def read_pages(api: Endpoint, path: str | None) -> None:
    while path:
        following = api.must("GET", path).get("next")
        path = following and following[following.index("/v1/") :]


def free_half(cluster: Realistic) -> None:
    def release(name: str) -> loader.Requests:
        yield "PUT", f"/v1/nodes/{name}/states/provision", {"target": "deleted"}

    def states() -> list[str]:
        return [node["provision_state"] for node in cluster.listed("provision_state")]

    loader.send(cluster.conductors[0].api.port, (release(loader.name(at)) for at in range(0, cluster.nodes, 2)))
    until("the release of every second machine", lambda: set(states()) == {"active", "available"})


def deploy_options(directory: pathlib.Path, origin: str) -> list[str]:
    """Writes a key, and a bootable disk of 3 MiB."""
    size = 3 << 20
    disk = install_files.boot_sector(size).ljust(size, b"\0")
    (directory / "os.raw").write_bytes(disk)
    (directory / "key.pub").write_text(install_files.KEY)
    checksum = hashlib.sha256(disk).hexdigest()
    return [f"--image={origin}/os.raw", f"--checksum={checksum}", f"--ssh-key={directory / 'key.pub'}"]


def measure_size(program: str, nodes: int) -> Iterator[Figure]:
    cluster = Realistic(program, nodes, 0, 6 * LONG_INTERVAL_S, conductors=1)
    cluster.history, cluster.disks = 2, DISKS
    with cluster, install_files.serving(pathlib.Path(cluster.data)) as origin:
        conductor, of_deploy = cluster.conductors[0], deploy_options(pathlib.Path(cluster.data), origin)
        free_half(cluster)
        works: dict[str, Callable[[], object]] = {}
        for line in COMMANDS:
            command = [program, *line.split(), f"--admin=127.0.0.1:{conductor.admin.port}"]
            works[line.strip()] = functools.partial(run, command + of_deploy * line.startswith("deploy"))
        works |= {f"GET {path}": functools.partial(fetch, conductor.admin.port, path) for path in VIEWS}
        works |= {f"GET {path}": functools.partial(read_pages, conductor.api, path) for path in LISTS}
        for name, work in works.items():
            yield Figure(f"{nodes:,} machines: {name}", cost(conductor.pid, work), "CPU-s")


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    for nodes in options.nodes:
        yield from measure_size(program, nodes)


if __name__ == "__main__":
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1000, 10_000], help="the sizes of the fleet")
    sys.exit(compare(parser.parse_args(), measure))
