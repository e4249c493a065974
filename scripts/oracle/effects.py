"""Takes the same machines through their life with a real Ironic and then with baton, and compares what the peers get.

Usage: effects.py BATON; see the README beside it. The peers are a real Neutron and Cinder, simulated BMCs, and
`guests.py`.
"""

import asyncio
import contextlib
import dataclasses
import functools
import hashlib
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import install_files
import requests
from compare import Explanations, differences
from endpoint import Endpoint
from farm import Farm
from guests import Guests, Notes, empty_drive
from ironic_site import BIN
from servers import disk
from services import PASSWORD, Stack, free_port

from cluster import until


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    network_interface: str
    boot_interface: str
    network: str
    has_bond: bool = False
    # Whether it is only deployed and undeployed, to save time.
    is_short: bool = False
    # The network of its ramdisk.
    provisioning_network: str = "deploy"
    # Whether it has a data volume, whose export is slow.
    has_volume: bool = False


IPXE, MEDIA = "ipxe", "redfish-virtual-media"
CASES = (
    Case("plain", "neutron", IPXE, "home"),
    Case("bond", "neutron", MEDIA, "home", has_bond=True),
    Case("routed", "neutron", IPXE, "routed", is_short=True),
    Case("static", "neutron", MEDIA, "static", is_short=True),
    Case("flat", "flat", IPXE, "deploy"),
    Case("flat-media", "flat", MEDIA, "deploy"),
    Case("lenovo", "neutron", IPXE, "home", is_short=True),
    Case("no-dhcp", "neutron", MEDIA, "home", is_short=True, provisioning_network="static"),
    Case("slow-volume", "neutron", IPXE, "home", is_short=True, has_volume=True),
)
# Keys of `driver_info` that both read. Horizon's dialog removes a key that is no property of the driver.
DRIVER_KEYS = ("deploy_kernel", "deploy_ramdisk", "image_download_source", "kernel_append_params", "redfish_address")
# The VLAN of each network, and how its subnet differs from the usual one.
NETWORKS: dict[str, tuple[int | None, Notes]] = {
    "deploy": (None, {}),
    "home": (200, {}),
    "routed": (300, {}),
    "static": (400, {"is_dhcp_enabled": False}),
}
PORT_FIELDS = ("mac_address", "status", "device_owner", "binding:host_id", "binding:vnic_type", "binding:profile")

# baton gets the same file through `baton config from-ironic`.
IRONIC = """
[DEFAULT]
auth_strategy = noauth
rpc_transport = none
transport_url = fake://
enabled_hardware_types = redfish
enabled_bios_interfaces = no-bios
enabled_boot_interfaces = ipxe,redfish-virtual-media
enabled_deploy_interfaces = direct
enabled_firmware_interfaces = no-firmware
enabled_inspect_interfaces = no-inspect
enabled_management_interfaces = redfish
enabled_network_interfaces = flat,neutron
enabled_power_interfaces = redfish
enabled_raid_interfaces = no-raid
enabled_rescue_interfaces = agent
enabled_vendor_interfaces = no-vendor
my_ip = 127.0.0.1
[database]
connection = sqlite:///{directory}/ironic.sqlite
[api]
host_ip = 127.0.0.1
port = {port}
[agent]
require_tls = false
deploy_logs_collect = never
post_deploy_get_power_state_retry_interval = 1
[conductor]
sync_power_state_interval = 0
bootloader = {origin}/esp
deploy_kernel = {origin}/kernel
deploy_ramdisk = {origin}/ramdisk
rescue_kernel = {origin}/kernel
rescue_ramdisk = {origin}/ramdisk
[deploy]
http_root = {directory}/http
http_url = {http_url}
erase_devices_priority = 0
[pxe]
tftp_root = {directory}/tftp
tftp_master_path = {directory}/boot
images_path = {directory}/images
instance_master_path = {directory}/masters
[redfish]
use_swift = false
[service_catalog]
endpoint_override = http://127.0.0.1:{port}
[neutron]
# One process of Neutron binds the ports of all machines at once.
timeout = 180
{networks}
"""


def eventually(what: str, condition: Callable[[], object]) -> None:
    """More frequent requests would slow Ironic down. On busy cores, one of its steps takes minutes."""
    until(what, condition, limit=1200, every=4)


def node_id(number: int) -> str:
    return str(uuid.UUID(int=number + 1, version=4))


def mac(number: int, card: int) -> str:
    return f"02:5a:00:00:{number:02x}:{card:02x}"


def make_files(directory: pathlib.Path) -> None:
    for name, content in (("kernel", b"kernel"), ("ramdisk", b"ramdisk"), ("image", disk())):
        (directory / name).write_bytes(content)
    script = "mkfs.vfat -C esp 1024 && mmd -i esp ::EFI ::EFI/BOOT && mcopy -i esp kernel ::EFI/BOOT/BOOTX64.EFI"
    subprocess.run(["sh", "-c", script], cwd=directory, check=True, capture_output=True)


def make_networks(neutron: Any) -> dict[str, str]:
    """Returns the name of each id."""
    names: dict[str, str] = {}
    for number, (name, (vlan, more)) in enumerate(NETWORKS.items()):
        kind = {"provider_network_type": "vlan", "provider_segmentation_id": vlan}
        kind = kind if vlan else {"provider_network_type": "flat"}
        network = neutron.create_network(name=name, provider_physical_network="racks", **kind).id
        subnet = {"network_id": network, "ip_version": 4, "dns_nameservers": ["192.0.2.53"], **more}
        if name == "routed":
            subnet["segment_id"] = next(neutron.segments(network_id=network)).id
            far = neutron.create_segment(network_id=network, network_type="vlan", physical_network="far").id
            neutron.create_subnet(cidr="198.19.0.0/24", **subnet | {"segment_id": far})
        names |= {network: name, neutron.create_subnet(cidr=f"198.18.{number}.0/24", **subnet).id: f"{name} subnet"}
    return names


def has_medium(bmc: str) -> bool:
    def read(link: Notes) -> Any:
        return requests.get(bmc + link["@odata.id"], auth=("admin", "password"), timeout=60).json()

    root = read({"@odata.id": "/redfish/v1/"})
    holders = [read(read(root[kind])["Members"][0]) for kind in ("Systems", "Managers")]
    drives = next(read(one["VirtualMedia"]) for one in holders if "VirtualMedia" in one)
    return any(read(drive)["Inserted"] for drive in drives["Members"])


class Site:
    """The peers, and one conductor at a time."""

    def __init__(self, stack: Stack, origin: str, api: Endpoint) -> None:
        self.stack, self.origin, self.api = stack, origin, api
        self.neutron = stack.connect().network
        # What differs by nature, and the words that stand for it in the comparison.
        self.names = make_networks(self.neutron)
        self.vifs: dict[int, str] = {}
        self.cinder = stack.connect().block_storage
        self.volumes: dict[int, str] = {}

    def configure(self, http_url: str) -> pathlib.Path:
        flows = ("provisioning", "cleaning", "rescuing", "servicing")
        networks = "\n".join(f"{flow}_network = deploy" for flow in flows)
        values = {"directory": self.stack.dir, "origin": self.origin, "port": self.api.port, "networks": networks}
        file = self.stack.etc / "ironic.conf"
        file.write_text(IRONIC.format(http_url=http_url, **values))
        self.names[http_url] = "FILES"
        return file

    @contextlib.contextmanager
    def ironic(self) -> Iterator[None]:
        (self.stack.dir / "http").mkdir()
        with install_files.serving(self.stack.dir / "http") as http_url:
            file = self.configure(http_url)
            login = re.sub(r'"| *#.*', "", self.stack.baton_login().removeprefix("[nova]"))
            file.write_text(f"{file.read_text()}{login}[cinder]{login}")
            self.stack.run(BIN / "ironic-dbsync", "--config-file", file, "create_schema")
            self.stack.start("ironic", BIN / "ironic", "--config-file", file, port=self.api.port)
            yield
            self.stack.end("ironic")

    @contextlib.contextmanager
    def baton(self, program: str) -> Iterator[None]:
        listen, file = f"127.0.0.1:{free_port()}", self.stack.etc / "baton.toml"
        text = subprocess.check_output(
            [program, "config", "from-ironic", self.configure(f"http://{listen}")], text=True
        )
        file.write_text(f"{text}\n{self.stack.baton_login()}")
        own = {f"BATON__{section}__LISTEN": f"127.0.0.1:{free_port()}" for section in ("CLUSTER", "ADMIN")}
        self.stack.environment |= own | {"BATON__DEPLOY__LISTEN": listen, "BATON__CLUSTER__DATA_DIR": f"{file}.data"}
        self.stack.run(program, "cluster", "init", "--config", file)
        self.stack.start("baton", program, "run", "--config", file, port=self.api.port)
        yield
        self.stack.end("baton")

    def ports_of(self, number: int) -> Notes:
        """The VIF of a machine, and the other ports that have the address of one of its NICs."""
        found = {}
        query = {"mac_address": [mac(number, 1), mac(number, 2)]}, {"id": self.vifs.get(number, node_id(number))}
        for port in (port for one in query for port in self.neutron.get("/ports", params=one).json()["ports"]):
            name = "VIF" if port["id"] == self.vifs.get(number) else f"ramdisk {port['mac_address']}"
            found[name] = {key: port[key] for key in (*PORT_FIELDS, "network_id")} | {
                "addresses": [ip["ip_address"] for ip in port["fixed_ips"]],
                "dhcp": {one["opt_name"]: one["opt_value"] for one in port["extra_dhcp_opts"]},
            }
        return found

    def enroll(self, number: int, case: Case, driver_info: object) -> None:
        node = {"uuid": node_id(number), "name": case.name, "driver": "redfish", "driver_info": driver_info}
        node |= {"network_interface": case.network_interface, "boot_interface": case.boot_interface}
        node["storage_interface"] = "cinder" if case.has_volume else "noop"
        self.api.must("POST", "/v1/nodes", node | {"properties": {"cpu_arch": "x86_64"}})
        own = {"node_uuid": node_id(number), "physical_network": "racks"}
        if case.has_bond:
            group = {"uuid": node_id(100), "name": "bond", "mode": "802.3ad", "properties": {"miimon": 100}}
            self.api.must("POST", "/v1/portgroups", {"node_uuid": node_id(number), **group})
            own["portgroup_uuid"] = node_id(100)
        for card in (1, 2):
            link = {"switch_id": "02:00:00:00:00:aa", "switch_info": "leaf", "port_id": f"eth{number}{card}"}
            port = {"address": mac(number, card), "local_link_connection": link, "pxe_enabled": card == 1}
            self.api.must("POST", "/v1/ports", own | port)

    def add_volume(self, number: int) -> None:
        volume = self.cinder.wait_for_status(self.cinder.create_volume(size=1, name="slow"), "available", wait=300)
        self.volumes[number], own = volume.id, {"node_uuid": node_id(number)}
        self.api.must(
            "POST", "/v1/volume/connectors", own | {"type": "iqn", "connector_id": "iqn.2026-12.org.example:a"}
        )
        target = {"volume_type": "iscsi", "boot_index": 1, "volume_id": volume.id}
        self.api.must("POST", "/v1/volume/targets", own | target)

    def volume_of(self, number: int) -> Notes:
        if number not in self.volumes:
            return {}
        volume = self.cinder.get_volume(self.volumes[number])
        return {"status": volume.status, "attached_to": [one["server_id"] for one in volume.attachments]}

    def life(self, number: int, case: Case, errors: list[BaseException]) -> Iterator[str]:
        """Yields the name of each step that has ended."""
        node = f"/v1/nodes/{case.name}"

        def is_at_rest() -> bool:
            found = self.api.must("GET", f"{node}?fields=reservation,provision_state,target_provision_state")
            assert not errors, f"{case.name} is in {found['provision_state']}"
            return not found["reservation"] and (
                not found["target_provision_state"] or "fail" in found["provision_state"]
            )

        def send(method: str, path: str, body: object = None) -> None:
            self.api.must(method, node + path, body)
            eventually(f"{case.name} to rest after {method} {path}", is_at_rest)

        def provision(target: str, **more: object) -> str:
            send("PUT", "/states/provision", {"target": target, **more})
            return target

        provision("manage")
        send("PATCH", "", [{"op": "add", "path": "/automated_clean", "value": not case.is_short}])
        yield provision("provide")
        send("PATCH", "", [{"op": "add", "path": "/automated_clean", "value": False}])
        network = next(id_ for id_, name in self.names.items() if name == case.network)
        own_address = f"02:5b:00:00:{number:02x}:01"
        self.vifs[number] = vif = self.neutron.create_port(network_id=network, mac_address=own_address).id
        self.names[vif] = "VIF"
        send("POST", "/vifs", {"id": vif})
        yield "attach"
        if case.has_volume:
            self.add_volume(number)
        image = {"image_source": f"{self.origin}/image", "image_checksum": hashlib.sha256(disk()).hexdigest()}
        send("PATCH", "", [{"op": "add", "path": "/instance_info", "value": image}])
        yield provision("active", configdrive=empty_drive())
        if not case.is_short:
            yield provision("rebuild", configdrive={"meta_data": {"uuid": "server"}, "user_data": "#cloud-config\n"})
            yield provision("rescue", rescue_password=PASSWORD)
            yield provision("unrescue")
            yield provision("service", service_steps=[{"interface": "deploy", "step": "burnin_cpu"}])
        yield provision("deleted")
        send("POST", "/vifs", {"id": vif})
        send("DELETE", f"/vifs/{vif}")
        yield "detach"
        self.neutron.delete_port(self.vifs.pop(number))
        self.volumes.pop(number, None)

    def follow(self, number: int, case: Case, farm: Farm, guests: Guests) -> Notes:
        steps = {}
        for step in self.life(number, case, guests.errors):
            node = self.api.must("GET", f"/v1/nodes/{case.name}")
            if node["provision_state"] in ("active", "rescue"):
                runs = functools.partial(guests.runs, number, from_disk=node["provision_state"] == "active")
                eventually(f"{case.name} to boot after {step}", runs)
            machine = farm.control.must("GET", f"/v1/machines/{number}")
            assert not node["last_error"], (case.name, step, node["last_error"])
            steps[step] = guests.notes.pop(number, {}) | {
                "state": node["provision_state"],
                "ports": self.ports_of(number),
                "volume": self.volume_of(number),
                "bmc": {"power": machine["power"], "has_medium": has_medium(machine["redfish"]), **machine["boot"]},
            }
        return steps

    async def run(self, simulator: str) -> Notes:
        # Each machine needs a thread for its life, and one for its boot.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2 * len(CASES)))
        guests, program = Guests(self.ports_of), self.stack.dir / "machine"
        with contextlib.closing(await guests.listen(program)):
            makers = [f"--personality={'xcc' if case.name == 'lenovo' else 'generic'}" for case in CASES]
            farm = Farm(
                simulator, 40, 0, len(CASES), str(self.stack.dir), 0, [f"--program={program}", "--no-tls", *makers]
            )
            try:
                await asyncio.to_thread(self.prepare, farm)
                lives = [asyncio.to_thread(self.follow, *numbered, farm, guests) for numbered in enumerate(CASES)]
                ends = await asyncio.gather(*lives, return_exceptions=True)
            finally:
                farm.stop()
        if failures := [end for end in ends if isinstance(end, Exception)]:
            raise RuntimeError(f"a machine has failed: {[*guests.errors, *failures]}") from failures[0]
        listed = self.api.must("GET", "/v1/drivers/redfish/properties")
        driver = {"driver": {"properties": {key: key in listed for key in DRIVER_KEYS}}}
        return self.normalize(dict(zip((case.name for case in CASES), ends, strict=True))) | driver

    def prepare(self, farm: Farm) -> None:
        eventually("a conductor", lambda: (self.api.request("GET", "/v1/drivers")[1] or {}).get("drivers"))
        for number, case in enumerate(CASES):
            bmc = farm.control.must("GET", f"/v1/machines/{number}")["redfish"]
            info = {"redfish_address": bmc, "redfish_username": "admin", "redfish_password": "password"}
            if case.provisioning_network != "deploy":
                info["provisioning_network"] = case.provisioning_network
            self.enroll(number, case, info)
        if "network-agent" not in self.stack.running:
            self.stack.start_network_agent()
        eventually("Neutron to know the nodes", lambda: len(self.stack.connected_nodes()) == len(CASES))

    def normalize(self, steps: Notes) -> Notes:
        text = json.dumps(steps)
        for value, name in self.names.items():
            text = text.replace(value, name)
        for pattern, name in (
            (r"(198\.1[89]\.\d+)\.(?![01]\")\d+", r"\1.X"),
            (r"fa:16:3e[0-9a-f:]{9}", "RANDOM"),
            (r'("(?:ipa-agent-token|rescue_password)": )"[^"]+"', r'\1"SET"'),
        ):
            text = re.sub(pattern, name, text)
        return dict(json.loads(text))


def main() -> None:
    baton = str(pathlib.Path(sys.argv[1]).resolve())
    with tempfile.TemporaryDirectory() as directory, install_files.serving(pathlib.Path(directory)) as origin:
        stack, api = Stack(pathlib.Path(directory, "stack")), Endpoint(free_port(), timeout=240)
        make_files(pathlib.Path(directory))
        try:
            stack.prepare_neutron(f"http://127.0.0.1:{api.port}", is_routed=True)
            # No Nova runs here. If the catalog has one, baton lets Cinder ask it before a volume is detached.
            catalog = stack.connect().identity
            catalog.delete_service(next(catalog.services(type="compute")))
            stack.start_cinder()
            site = Site(stack, origin, api)
            with site.ironic():
                theirs = asyncio.run(site.run(baton))
            with site.baton(baton):
                ours = asyncio.run(site.run(baton))
        except BaseException:
            print(stack.errors())
            raise
        finally:
            stack.stop()
    explanations, count = Explanations(effects=True), 0
    for place, their, our in differences(theirs, ours):
        if not explanations.has(f"effect {place} {json.dumps(their)} {json.dumps(our)}"):
            print(f"{place}\n    Ironic {json.dumps(their)}\n    baton  {json.dumps(our)}")
            count += 1
    print(f"{sum(map(len, ours.values()))} steps compared, {count} unexplained differences")
    sys.exit(explanations.report_unused() or count > 0)


if __name__ == "__main__":
    main()
