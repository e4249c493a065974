"""The time from `baton deploy` with a new image until all machines are ready for a login, beside Ironic for the rack.

docs/develop/bench.md says which parts are measured and which are modelled.
"""

import argparse
import asyncio
import concurrent.futures
import contextlib
import functools
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import install_files as files
import install_machines as model
from endpoint import Endpoint
from farm import Farm
from figures import Figure
from ironic_site import CONNECTIONS, FIRST_PORT, Ironic, require_installation
from suite import Wrong, arguments, collect, compare

from cluster import Cluster, until

CONDUCTORS = 3
# The machines with which `baton deploy` begins. Versions before 0.7.0 never take more at once.
WAVE = 50
# Personalities of the simulator. The machines of one model have consecutive numbers, as in racks.
MODELS = ("generic", "idrac", "ilo", "supermicro")
# A cleaning without steps takes one boot of the ramdisk.
CLEANING_S_MAX = 900

# Ironic's defaults, with iPXE and without Neutron. Each conductor has its own web server, and so its own link.
IRONIC = """
[DEFAULT]
enabled_hardware_types = fake-hardware,ipmi
enabled_bios_interfaces = no-bios
enabled_boot_interfaces = fake,ipxe
enabled_deploy_interfaces = fake,direct
[dhcp]
dhcp_provider = none
[agent]
require_tls = false
deploy_logs_local_path = {directory}/logs
[service_catalog]
endpoint_override = http://127.0.0.1:{api_port}
[conductor]
automated_clean = {fast_track}
deploy_kernel = {origin}/kernel
deploy_ramdisk = {origin}/ramdisk
[deploy]
fast_track = {fast_track}
http_root = {directory}/http
http_url = {http_url}
[pxe]
tftp_root = {directory}/tftp
tftp_master_path = {directory}/{number}/boot
images_path = {directory}/{number}/images
instance_master_path = {directory}/{number}/masters
"""

Deploy = Callable[[], object]


def limit_minutes(count: int, runs_agent: bool) -> float:
    """All machines at once, all links in use, and only the data is written."""
    each_s = count / CONDUCTORS / model.LINK_BYTES_PER_S
    image_s = each_s * (files.DIRECTORY / files.IMAGE).stat().st_size
    image_s = max(image_s, files.DATA_BYTES / model.DISK_BYTES_PER_S)
    agent_s = model.SELF_TEST_S + each_s * sum(files.BOOT_FILES.values()) + model.AGENT_START_S
    system_s = model.BOOT_LOADER_S + model.SELF_TEST_S + model.SYSTEM_START_S
    return ((0 if runs_agent else agent_s) + image_s + system_s) / 60


def for_each(count: int, work: Callable[[int], object]) -> None:
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(work, range(count)))


def enroll(api: Endpoint, farm: Farm, number: int) -> None:
    path = f"/v1/nodes/m{number}"
    node: dict[str, Any] = {"name": f"m{number}", "driver": "ipmi", "boot_interface": "ipxe"}
    node["driver_info"] = farm.driver_info(farm.control.must("GET", f"/v1/machines/{number}"))
    port = {"node_uuid": api.must("POST", "/v1/nodes", node)["uuid"]}
    api.must("POST", "/v1/ports", port | {"address": f"02:5a:00:{number >> 8:02x}:{number & 255:02x}:01"})
    api.must("PUT", f"{path}/states/provision", {"target": "manage"})
    await_state(api, "manageable", number)
    api.must("PUT", f"{path}/states/provision", {"target": "provide"})


def await_state(api: Endpoint, state: str, number: int) -> None:
    def has_reached() -> bool:
        found = api.must("GET", f"/v1/nodes/m{number}?fields=provision_state,reservation")
        return (found["provision_state"], found["reservation"]) == (state, None)

    until(f"m{number} is {state}", has_reached, CLEANING_S_MAX, every=0.2)


def provide_all(api: Endpoint, farm: Farm) -> None:
    for_each(farm.count, functools.partial(enroll, api, farm))
    for_each(farm.count, functools.partial(await_state, api, "available"))


@contextlib.contextmanager
def baton_site(program: str, options: argparse.Namespace, origin: str, farm: Farm) -> Iterator[Deploy]:
    settings = {
        "BATON__CONDUCTOR__DEPLOY_KERNEL": f"{origin}/kernel",
        "BATON__CONDUCTOR__DEPLOY_RAMDISK": f"{origin}/ramdisk",
        # As `baton setup` writes it.
        "BATON__CONDUCTOR__MAX_CONCURRENT_DEPLOY": "1250",
        "BATON__CONDUCTOR__MAX_CONCURRENT_CLEAN": "1250",
        "BATON__CONDUCTOR__AUTOMATED_CLEAN": str(options.fast_track).lower(),
        "BATON__DEPLOY__FAST_TRACK": str(options.fast_track).lower(),
    }
    if options.stream:
        settings["BATON__DEFAULT__FORCE_RAW_IMAGES"] = "true"
    with contextlib.ExitStack() as stack:
        with mock.patch.dict(os.environ, settings):
            cluster = stack.enter_context(Cluster(program, 0, 0, 60, options.port, CONDUCTORS))
        first = cluster.conductors[0]
        provide_all(first.api, farm)
        key = pathlib.Path(cluster.data, "key.pub")
        key.write_text(files.KEY)
        command = [program, "deploy", "m*", f"--admin=127.0.0.1:{first.admin.port}", "--wait", f"--ssh-key={key}"]
        command += [f"--image={origin}/{files.IMAGE}", f"--checksum={options.sha256}"]
        command += [f"--at-once={options.at_once}"] if options.at_once else []

        def deploy() -> None:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
            stack.callback(process.kill)
            printed = process.communicate()[0].splitlines()
            print(*(line for line in printed if not line.startswith("m")), sep="\n")
            if process.returncode > 0:
                raise Wrong(f"`baton deploy` has failed: {printed[-3:]}")

        yield deploy


@contextlib.contextmanager
def ironic_site(directory: pathlib.Path, options: argparse.Namespace, origin: str, farm: Farm) -> Iterator[Deploy]:
    ironic = Ironic(directory, farm, FIRST_PORT)
    with contextlib.ExitStack() as stack:
        urls = [stack.enter_context(files.serving(directory / "http")) for _ in range(CONDUCTORS)]
        stack.callback(ironic.stop)
        values = {
            "directory": directory,
            "origin": origin,
            "api_port": ironic.api.port,
            "fast_track": options.fast_track,
        }
        ironic.start({}, [IRONIC.format(number=number, http_url=url, **values) for number, url in enumerate(urls)])
        provide_all(ironic.api, farm)
        info = {"image_source": f"{origin}/{files.IMAGE}", "image_checksum": options.sha256}

        def begin(number: int) -> None:
            ironic.api.must("PATCH", f"/v1/nodes/m{number}", [{"op": "add", "path": "/instance_info", "value": info}])
            request = {"target": "active", "configdrive": {"meta_data": {"public_keys": {"0": files.KEY}}}}
            ironic.api.must("PUT", f"/v1/nodes/m{number}/states/provision", request)

        def has_ended() -> bool:
            nodes = ironic.api.must("GET", "/v1/nodes?fields=provision_state,last_error")["nodes"]
            if failed := [node["last_error"] for node in nodes if node["provision_state"] == "deploy failed"]:
                raise Wrong(f"Ironic has failed: {failed[0]}")
            return all(node["provision_state"] == "active" for node in nodes)

        def deploy() -> None:
            for_each(farm.count, begin)
            until("Ironic's deployments", lambda: not ironic.processes or has_ended(), options.minutes * 60, every=5)

        yield deploy


def last_login(logins: list[float], count: int) -> float:
    """If the run was stopped early, continues at the pace of its later waves."""
    if len(logins) == count:
        return logins[-1]
    whole = len(logins) // WAVE * WAVE
    if whole <= WAVE:
        raise Wrong(f"only {len(logins)} of {count} machines are installed")
    print(f"stopped after {len(logins)} of {count} machines; the time for all is calculated from their pace")
    return logins[WAVE - 1] + (logins[whole - 1] - logins[WAVE - 1]) * (count - WAVE) / (whole - WAVE)


async def install(program: str | None, count: int, options: argparse.Namespace) -> list[Figure]:
    """Installs `count` machines with a version of baton, or else with Ironic."""
    async with contextlib.AsyncExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="baton-install-")))
        (directory / "http").mkdir()
        origin = stack.enter_context(files.serving(files.DIRECTORY))
        # All machines get their scripts from one server, as if its DHCP always responded first.
        script = f"http://127.0.0.1:{options.port + 3}/machine.ipxe?mac={{}}"
        if not program:
            script = stack.enter_context(files.serving(directory / "http")) + "/pxelinux.cfg/{}"
        machines = model.Machines(script)
        await stack.enter_async_context(machines.running(directory / "machine"))
        guests = ["--power=off", f"--program={directory / 'machine'}"]
        guests += ["--personality=" + ",".join(MODELS[number * options.models // count] for number in range(count))]
        farm = Farm(options.programs[0], options.port // 100, 0, count, str(directory), count, guests)
        stack.callback(farm.stop)
        site = baton_site(program, options, origin, farm) if program else ironic_site(directory, options, origin, farm)
        deploy = await asyncio.to_thread(stack.enter_context, site)
        began, command = time.monotonic(), asyncio.create_task(asyncio.to_thread(deploy))
        while (len(machines.logins) < count or not command.done()) and time.monotonic() - began < options.minutes * 60:
            if machines.errors:
                raise Wrong(f"a machine has failed: {machines.errors[0]!r}")
            if command.done():
                command.result()
            await asyncio.sleep(0.5)
        if machines.ramdisk_boots > count:
            raise Wrong(f"{machines.ramdisk_boots - count} machines have booted their ramdisk again")
        logins = sorted(at - began for at in machines.logins.values())
        minutes = last_login(logins, count) / 60
        assert machines.agent_cost
        return [
            Figure(f"{count:,} machines", minutes, "min"),
            Figure(
                f"{count:,} machines, compared with the limit", minutes / limit_minutes(count, options.fast_track), ""
            ),
            Figure(f"{count:,} machines, CPU of the real agent", machines.agent_cost.result(), "s"),
        ]


def measure(program: str, options: argparse.Namespace) -> Iterator[Figure]:
    for count in options.machines:
        yield from asyncio.run(install(program, count, options))


def main() -> int:
    parser = arguments(__doc__)
    parser.add_argument("--machines", type=int, nargs="*", default=[40, 1000], help="the sizes for baton")
    parser.add_argument("--ironic", type=int, default=40, metavar="MACHINES", help="the size for Ironic; 0 omits it")
    parser.add_argument("--models", type=int, default=4, choices=range(1, 5), help="how many models the machines have")
    parser.add_argument("--at-once", type=int, metavar="MACHINES", help="that option of `baton deploy`")
    parser.add_argument("--fast-track", action="store_true", help="free machines run the agent, as on a new site")
    parser.add_argument("--stream", action="store_true", help="set force_raw_images = true")
    parser.add_argument("--minutes", type=int, default=25, help="stop a run then, and calculate the rest")
    parser.add_argument("--port", type=int, default=7385, help="the first port of the conductors")
    options = parser.parse_args()
    if options.ironic:
        require_installation()
    # Ironic's processes get no signal from the terminal, so this process must end them.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    options.sha256 = files.prepare()
    for count in options.machines:
        print(f"the limit for {count:,} machines: {limit_minutes(count, options.fast_track):.1f} min")
    others, passed = {}, True
    if options.ironic:
        others["Ironic 39"], passed = collect(
            "Ironic 39", lambda: asyncio.run(install(None, options.ironic, options)), is_required=True
        )
    return compare(options, measure, others) or not passed


if __name__ == "__main__":
    sys.exit(main())
