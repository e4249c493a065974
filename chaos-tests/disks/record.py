"""Packs the data directory of a release after many lives of machines, so that later versions can replay its log.

The log has projects, mirrors, kept LUNs, missing disks, an early boot and a kept allocation. Run this in a network
namespace of its own.
"""

import argparse
import asyncio
import tarfile
import tempfile
from pathlib import Path

from conductor import CHECKSUM, IMAGE, WEB_HOST, WEB_PORT, Conductor, serve_file
from life import SSH_KEY, Node, cleaning_of
from lives import Search
from server import Server
from storage import GIB, Disk, Storage
from wire import serve

CLEANING = "tables"
# So many lives meet each rule of `apply` on disks, and their log takes about a megabyte.
LIVES = 60


async def deploy_a_pair(search: Search, conductor: Conductor) -> None:
    """The second machine boots early. Then the first one is reinstalled under its allocation."""
    nodes = []
    for number in range(2):
        storage = Storage([Disk("disk", 100 * GIB, serial=f"PAIR{number}")])
        server = Server(2 * LIVES + number, conductor.boot_url, storage, search.agents[0], lambda _: None)
        nodes.append(node := Node(conductor, f"pair{number}", server))
        await node.enroll()
        await node.edit("resource_class", node.name)
        assert not await node.move("provide", "available")
        await node.power("off")
    options = {"image": IMAGE, "checksum": CHECKSUM, "ssh_keys": [SSH_KEY]}
    await nodes[0].send("POST", "allocations", {"name": "kept", "resource_class": "pair0"})
    for more in [{}, {"overwrite": True, "user_data": "#cloud-config\n"}]:
        request = {"select": "pair0 pair1", "at_once": 1, "deploy": options | more}
        *_, summary = await conductor.bulk("deploy?widen=true", request)
        assert summary.get("done") == len(nodes), summary


async def record(baton: Path, archive: Path) -> None:
    await serve(WEB_HOST, WEB_PORT, serve_file)
    search = Search(argparse.Namespace(at_once=20, trace=False))
    seeds = [seed for seed in range(4 * LIVES) if cleaning_of(seed) == CLEANING]
    with tempfile.TemporaryDirectory() as folder:
        conductor = Conductor(baton, Path(folder) / CLEANING, CLEANING)
        try:
            await conductor.wait_until_ready()
            await deploy_a_pair(search, conductor)
            await asyncio.gather(*(search.live(seed, number, conductor) for number, seed in enumerate(seeds)))
            conductor.process.terminate()
            conductor.process.wait()
        finally:
            conductor.stop()
        with tarfile.open(archive, "w:xz") as packed:
            packed.add(Path(folder) / CLEANING / "data", f"site/{CLEANING}/data")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("baton", type=lambda text: Path(text).absolute(), help="the program of the release")
    parser.add_argument("archive", type=Path, help="such as tests/released/f422efe/disks.tar.xz")
    arguments = parser.parse_args()
    asyncio.run(record(arguments.baton, arguments.archive))
