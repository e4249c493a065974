"""The time until all machines of a rack are ready for a login, in each job, for baton, Ironic and the physical limit.

docs/reference/measurements.md says which parts are measured and which are modelled.
"""

import argparse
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
from dataclasses import dataclass
from typing import Any
from unittest import mock

import install_machines as model
import tomllib
from endpoint import Endpoint
from farm import Farm
from figures import Figure
from install_files import KEY, Files, prepared, serving
from ironic_site import CONNECTIONS, FIRST_PORT, Ironic, require_installation
from suite import Run, Wrong, arguments, labelled, tabulate

from cluster import Cluster, until

CONDUCTORS = 3
# Personalities of the simulator. The machines of one model have consecutive numbers, as in racks.
MODELS = ("generic", "idrac", "ilo", "supermicro")
PROTOCOLS = {"ipmi": "IPMI", "redfish": "Redfish"}
# The headings of the columns. `{}` is the version of baton.
SITES = {"command": "{} deploy", "api": "{} API", "ironic": "Ironic", "best": "best Ironic"}
IRONIC_SITES = {"ironic", "best"}
# How much faster the machines are between two jobs, when nothing is measured.
PREPARATION_SPEED = 10
# The pause before a job. The faster heartbeats of the preparation have ended then, and so have IPMI's pauses.
REST_S = 20
# How often the client of the API reads the nodes, and repeats a request for a locked node.
POLL_S = 1
LOCKED_S_MAX = 120
# For this long after a heartbeat, Ironic takes a running system for the agent, and a rebuild fails (`agent_is_alive`).
FAST_TRACK_TIMEOUT_S = 300

# Ironic's defaults, with `fast_track`, iPXE and without Neutron. A cleaning has the same steps as after `baton setup`.
# Each conductor has its own web server, and so its own link.
IRONIC = """
[DEFAULT]
enabled_hardware_types = fake-hardware,ipmi,redfish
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
automated_clean = true
deploy_kernel = {boot_files}/kernel
deploy_ramdisk = {boot_files}/ramdisk
[deploy]
fast_track = true
erase_devices_priority = 0
http_root = {directory}/http
http_url = {http_url}
[pxe]
tftp_root = {directory}/tftp
tftp_master_path = {directory}/{number}/boot
images_path = {directory}/{number}/images
instance_master_path = {directory}/{number}/masters
"""

# The options that shorten an installation, chosen from Ironic's source. They switch off no check.
IRONIC_BEST = """
[DEFAULT]
# With `image_download_source`: each conductor caches the qcow2 file, and serves it unconverted on its own link.
force_raw_images = false
[agent]
image_download_source = local
command_wait_interval = 1
post_deploy_get_power_state_retry_interval = 1
[api]
# Ironic drops a heartbeat for a locked node, and waits for the next one.
ramdisk_heartbeat_timeout = 30
[conductor]
max_concurrent_deploy = 1250
max_concurrent_clean = 1250
# Power sync locks nodes, and hashes a password for each Redfish BMC.
sync_power_state_interval = 300
[ipmi]
min_command_interval = 1
"""


@dataclass(frozen=True)
class Job:
    row: str
    # The option of `baton deploy`, if the machines run a system.
    option: str | None = None
    is_off: bool = False
    is_image_known: bool = False

    @property
    def boots_ramdisk(self) -> bool:
        return self.is_off or self.option is not None


JOBS = {
    "agent": Job("agent runs"),
    "known": Job("agent runs, known image", is_image_known=True),
    "overwrite": Job("--overwrite", option="--overwrite"),
    "rebuild": Job("--keep-data, rebuild", option="--keep-data"),
    "off": Job("machine is off", is_off=True),
}


@dataclass(frozen=True)
class Step:
    """A request for a node, and the value of a field that shows its end. Without a field, the response does."""

    method: str
    path: str
    body: object
    field: str = ""
    value: str = ""


def provision(target: str, state: str, **more: object) -> Step:
    return Step("PUT", "/states/provision", {"target": target, **more}, "provision_state", state)


RELEASE = provision("deleted", "available")
POWER_OFF = Step("PUT", "/states/power", {"target": "power off"}, "power_state", "power off")


def deployment(job: Job, url: str, sha256: str) -> list[Step]:
    """What `baton deploy` does, with Ironic's API."""
    is_rebuild = job.option == "--keep-data"
    patch = [{"op": "add", "path": "/instance_info", "value": {"image_source": url, "image_checksum": sha256}}]
    drive = {"meta_data": {"public_keys": {"0": KEY}}}
    return [
        *([RELEASE] if job.option == "--overwrite" else []),
        Step("PATCH", "", patch),
        provision("rebuild" if is_rebuild else "active", "active", configdrive=drive),
    ]


@dataclass
class Rack:
    """The machines, with the API and the origin of their site. `command` begins each `baton deploy`, if it is used."""

    options: argparse.Namespace
    machines: model.Machines
    farm: Farm
    origin: str
    api: Endpoint
    command: list[str] | None

    def wait(self, what: str, has_ended: Callable[[], bool]) -> None:
        end = time.monotonic() + self.options.minutes * 60
        while not has_ended():
            if self.machines.errors:
                raise Wrong(f"a machine has failed: {self.machines.errors[0]!r}")
            if time.monotonic() > end:
                raise Wrong(f"{what} took more than {self.options.minutes} minutes")
            time.sleep(POLL_S)

    def enroll(self, number: int, protocol: str) -> None:
        node: dict[str, Any] = {"name": f"m{number}", "driver": protocol, "boot_interface": "ipxe"}
        node["driver_info"] = self.farm.driver_info(self.farm.control.must("GET", f"/v1/machines/{number}"))
        port = {"node_uuid": self.api.must("POST", "/v1/nodes", node)["uuid"]}
        self.api.must("POST", "/v1/ports", port | {"address": f"02:5a:00:{number >> 8:02x}:{number & 255:02x}:01"})

    def send(self, name: str, step: Step) -> None:
        def is_accepted() -> bool:
            self.api.must(step.method, f"/v1/nodes/{name}{step.path}", step.body)
            return True

        until(f"the request for {name}", is_accepted, LOCKED_S_MAX, every=POLL_S)

    def nodes(self) -> Iterator[dict[str, Any]]:
        path: str | None = "/v1/nodes?fields=uuid,name,provision_state,power_state,reservation,last_error"
        while path:
            page = self.api.must("GET", path)
            yield from page["nodes"]
            path = page.get("next") and page["next"][page["next"].index("/v1/") :]

    def take(self, *steps: Step) -> None:
        """Takes each node through the steps. No node waits for another."""
        left = {f"m{number}": list(steps) for number in range(self.farm.count)}
        sent: dict[str, concurrent.futures.Future[None]] = {}

        def send_next(name: str) -> None:
            while not (step := left[name][0]).field:
                self.send(name, step)
                del left[name][0]
            self.send(name, step)

        def advance() -> bool:
            # The list must be newer than the response, or a rebuild would seem to have ended.
            accepted = {name for name, request in sent.items() if request.done()}
            for node in self.nodes():
                name = node["name"]
                if name not in accepted or not left[name]:
                    continue
                sent[name].result()
                if node["provision_state"].endswith(("failed", "error")):
                    raise Wrong(f"{name} is in `{node['provision_state']}`: {node['last_error']}")
                if node[left[name][0].field] == left[name][0].value and not node["reservation"]:
                    del left[name][0]
                    if left[name]:
                        sent[name] = threads.submit(send_next, name)
            return not any(left.values())

        threads = concurrent.futures.ThreadPoolExecutor(CONNECTIONS)
        try:
            sent |= {name: threads.submit(send_next, name) for name in left}
            self.wait(f"reaching `{steps[-1].value}`", advance)
        finally:
            threads.shutdown(cancel_futures=True)

    def run_command(self, command: list[str]) -> None:
        with (
            tempfile.TemporaryFile("w+") as output,
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process,
        ):
            try:
                self.wait("`baton deploy`", lambda: process.poll() is not None)
            finally:
                process.kill()
            if process.returncode:
                output.seek(0)
                raise Wrong(f"`baton deploy` has failed:\n{output.read()[-2000:]}")

    def install(self, job: Job, image: str, sha256: str) -> float:
        """Returns the minutes until the last system is ready for a login."""
        count = self.farm.count
        url = f"{self.origin}/{image}"
        self.machines.begin_job()
        began = time.monotonic()
        if self.command:
            self.run_command([*self.command, f"--image={url}", f"--checksum={sha256}", *filter(None, [job.option])])
        else:
            self.take(*deployment(job, url, sha256))
        self.wait("the start of the systems", lambda: len(self.machines.logins) == count)
        if self.machines.ramdisk_boots != count * job.boots_ramdisk:
            raise Wrong(f"{job.row}: {count} machines have booted a ramdisk {self.machines.ramdisk_boots} times")
        return (max(self.machines.logins.values()) - began) / 60


def setup_settings(program: str, directory: pathlib.Path) -> dict[str, str]:
    """The switches and limits that `baton setup` writes, as environment variables for the conductors of `baton dev`.

    The rest of its file are paths, addresses and logins, which `baton dev` sets in its own way.
    """
    command = [program, "setup", f"--dir={directory}", "--address=127.0.0.1", "--no-agent"]
    subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=True)
    written = tomllib.loads((directory / "baton.toml").read_text())
    # `baton dev` switches this default off.
    written["conductor"].setdefault("automated_clean", True)
    # `baton dev` has a simulated Nova, so each release would overwrite the disks. A new site has no projects.
    written["conductor"]["erase_between_projects"] = False
    return {
        f"BATON__{section}__{name}".upper(): str(value).lower()
        for section, values in written.items()
        for name, value in values.items()
        if isinstance(value, int) and name not in ("port", "require_login")
    }


@contextlib.contextmanager
def baton_site(
    program: str, directory: pathlib.Path, boot_files: str, options: argparse.Namespace
) -> Iterator[tuple[Endpoint, list[str]]]:
    """The API, and the arguments that all runs of `baton deploy` have."""
    settings = setup_settings(program, directory / "setup")
    settings["BATON__CONDUCTOR__DEPLOY_KERNEL"] = f"{boot_files}/kernel"
    settings["BATON__CONDUCTOR__DEPLOY_RAMDISK"] = f"{boot_files}/ramdisk"
    if options.stream:
        settings["BATON__DEFAULT__FORCE_RAW_IMAGES"] = "true"
    with contextlib.ExitStack() as stack:
        with mock.patch.dict(os.environ, settings):
            first = stack.enter_context(Cluster(program, 0, 0, 60, options.port, CONDUCTORS)).conductors[0]
        key = directory / "key.pub"
        key.write_text(KEY)
        command = [program, "deploy", "m*", f"--admin=127.0.0.1:{first.admin.port}", "--wait", f"--ssh-key={key}"]
        command += [f"--at-once={options.at_once}"] if options.at_once else []
        yield first.api, command


@contextlib.contextmanager
def ironic_site(directory: pathlib.Path, boot_files: str, farm: Farm, tuning: str) -> Iterator[Endpoint]:
    ironic = Ironic(directory, farm, FIRST_PORT)
    with contextlib.ExitStack() as stack:
        urls = [stack.enter_context(serving(directory / "http")) for _ in range(CONDUCTORS)]
        stack.callback(ironic.stop)
        values = {"directory": directory, "boot_files": boot_files, "api_port": ironic.api.port}
        configs = [IRONIC.format(number=number, http_url=url, **values) + tuning for number, url in enumerate(urls)]
        ironic.start({}, configs)
        yield ironic.api


@contextlib.contextmanager
def new_rack(site: str, program: str, protocol: str, files: Files, options: argparse.Namespace) -> Iterator[Rack]:
    """A site with machines that have no nodes yet."""
    count = options.machines
    is_baton = site not in IRONIC_SITES
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="baton-install-")))
        (directory / "http").mkdir()
        # All machines get their scripts from one server, as if its DHCP always responded first.
        script = f"http://127.0.0.1:{options.port + 3}/machine.ipxe?mac={{}}"
        if not is_baton:
            script = stack.enter_context(serving(directory / "http")) + "/pxelinux.cfg/{}"
        writing = model.Writing.of(files, options.flush_ms / 1000)
        machines = model.Machines(script, block_devices=[model.DISK], writing=writing)
        stack.enter_context(machines.running(directory / "machine"))
        origin = stack.enter_context(machines.serving_origin(files.directory, options.origin_gbit))
        # A site has its deploy agent already, so a slow origin does not apply to these files.
        boot_files = stack.enter_context(serving(files.directory))
        guests = ["--power=off", f"--program={directory / 'machine'}"]
        guests += ["--personality=" + ",".join(MODELS[number * options.models // count] for number in range(count))]
        ipmi = count if protocol == "ipmi" else 0
        farm = Farm(options.programs[0], options.port // 100, 0, count, str(directory), ipmi, guests)
        stack.callback(farm.stop)
        machines.simulator = f"http://127.0.0.1:{farm.control.port}"
        command = None
        if is_baton:
            api, command = stack.enter_context(baton_site(program, directory, boot_files, options))
        else:
            api = stack.enter_context(ironic_site(directory, boot_files, farm, IRONIC_BEST if site == "best" else ""))
        yield Rack(options, machines, farm, origin, api, command if site == "command" else None)


def row(protocol: str, job: Job) -> str:
    return f"{PROTOCOLS[protocol]}, {job.row}"


def measure(site: str, program: str, protocol: str, files: Files, options: argparse.Namespace) -> Iterator[Figure]:
    """Runs the jobs in turn on one site."""
    new_images = iter(files.images.items())
    # What the machines run, or have run before their release.
    image = None
    with new_rack(site, program, protocol, files, options) as rack:
        machines = rack.machines
        machines.speed = max(options.shrink, PREPARATION_SPEED)
        for number in range(options.machines):
            rack.enroll(number, protocol)
        rack.take(provision("manage", "manageable"), provision("provide", "available"))
        for job in (JOBS[name] for name in options.jobs):
            if not image and (job.option or job.is_image_known):
                image = next(new_images)
                rack.install(JOBS["agent"], *image)
            if image and not job.option:
                rack.take(RELEASE)
            if job.option == "--keep-data" and site in IRONIC_SITES:
                time.sleep(max(0, machines.last_heartbeat + FAST_TRACK_TIMEOUT_S + REST_S - time.monotonic()))
            if job.is_off:
                rack.take(POWER_OFF)
            if not image or not job.is_image_known:
                image = next(new_images)
            machines.speed = options.shrink
            time.sleep(REST_S / options.shrink)
            minutes = rack.install(job, *image)
            machines.speed = max(options.shrink, PREPARATION_SPEED)
            assert machines.agent_cost
            form = "a raw stream" if machines.is_streamed else "the qcow2 file"
            print(f"the real agent has fetched {form} with {machines.agent_cost.result():.1f} s of CPU")
            yield Figure(row(protocol, job), minutes, "min")


def limit_s(job: Job, files: Files, options: argparse.Namespace) -> float:
    """All machines at once, all links in use, no shutdown, and only the data is written."""
    each_s = options.machines / CONDUCTORS / (model.LINK_GBIT * model.GBIT_BYTES_PER_S)
    written_s = max(each_s * files.image_bytes, files.data_bytes / model.DISK_BYTES_PER_S)
    if job.boots_ramdisk:
        written_s += model.SELF_TEST_S + each_s * files.boot_bytes + model.AGENT_START_S
    if job.option == "--overwrite":
        written_s += model.ERASURE_S
    if not job.is_image_known:
        # The origin sends the image once, during all of the above.
        written_s = max(written_s, files.image_bytes / (options.origin_gbit * model.GBIT_BYTES_PER_S))
    return float(written_s + model.BOOT_LOADER_S + model.SELF_TEST_S + model.SYSTEM_START_S)


def limits(files: Files, options: argparse.Namespace) -> Iterator[Figure]:
    for protocol in options.protocols:
        for job in (JOBS[name] for name in options.jobs):
            yield Figure(row(protocol, job), limit_s(job, files, options) / options.shrink / 60, "min")


def runs(files: Files, options: argparse.Namespace) -> Iterator[Run]:
    """The limit comes first, so that the table compares each column with it."""
    yield Run("limit", functools.partial(limits, files, options))
    for protocol in options.protocols:
        for site in options.sites:
            for number, (version, program) in enumerate(labelled(options.programs).items()):
                # Ironic runs once.
                if number == 0 or site not in IRONIC_SITES:
                    label = SITES[site].format(version if number else "baton")
                    yield Run(label, functools.partial(measure, site, program, protocol, files, options), number == 0)


def positive(text: str) -> float:
    if not float(text) > 0:
        raise argparse.ArgumentTypeError("must be more than 0")
    return float(text)


def main() -> int:
    parser = arguments(__doc__)
    add = parser.add_argument
    add("--jobs", nargs="+", choices=JOBS, default=list(JOBS), help="the rows; default: all")
    add("--protocols", nargs="+", choices=PROTOCOLS, default=list(PROTOCOLS), help="of the BMCs; default: both")
    add("--sites", nargs="+", choices=SITES, default=list(SITES), help="the columns; default: all")
    add("--machines", type=int, default=40, help="how many machines a site has")
    add("--models", type=int, default=4, choices=range(1, 5), help="how many models the machines have")
    add("--origin-gbit", type=positive, default=model.LINK_GBIT, metavar="GBIT", help="the link of the images' server")
    add("--flush-ms", type=float, default=model.FLUSH_MS, metavar="MS", help="the time of each flush of a disk")
    add("--at-once", type=int, metavar="MACHINES", help="that option of `baton deploy`")
    add("--stream", action="store_true", help="set baton's force_raw_images = true")
    shrink = "divide the modelled times and the files by N, to try the suite; the figures then mean nothing"
    add("--shrink", type=int, default=1, choices=range(1, 101), metavar="N", help=shrink)
    add("--minutes", type=int, default=40, help="fail a job that takes longer")
    add("--port", type=int, default=7385, help="the first port of the conductors")
    options = parser.parse_args()
    if IRONIC_SITES.intersection(options.sites):
        require_installation()
    # Ironic's processes get no signal from the terminal, so this process must end them.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    # One more image than jobs, because a reinstallation needs a system before it.
    with prepared(len(options.jobs) + 1, options.shrink) as files:
        print(f"qemu-img unpacks the image with {files.unpacking_s:.1f} s of CPU")
        return tabulate(list(runs(files, options)), options.repeat)


if __name__ == "__main__":
    sys.exit(main())
