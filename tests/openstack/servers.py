"""Servers of a real Nova on the machines of `baton dev`: created, used and deleted.

usage: [SCENARIOS=NAME,...] servers.py DIRECTORY CONDUCTOR_URL SIMULATOR_URL

Prints the address of Keystone, and goes on when a line comes in: the conductors then ask this Keystone about tokens.
"""

import json
import os
import pathlib
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from services import COMPARES_EVERY, Stack

LIMIT = 300
# Nova's power state of a machine that is on.
RUNNING = 1
VLANS = {"deploy": 100, "home": 200, "tagged": 300}
SECOND_VLANS = {"second-deploy": 400, "second-home": 500}


def eventually(what: str, probe: Callable[[], Any], every: float = 1) -> Any:
    end = time.monotonic() + LIMIT
    while not (found := probe()):
        assert time.monotonic() < end, f"never saw {what}"
        time.sleep(every)
    return found


def disk() -> bytes:
    """A Linux partition of 1 MiB that begins after 1 MiB."""
    image = bytearray(2 << 20)
    image[446:462] = bytes((0x80, 0, 0, 0, 0x83, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0))
    image[510:512] = b"\x55\xaa"
    return bytes(image)


def upload(api: Any, name: str, **more: str) -> Any:
    options = {"disk_format": "raw", "container_format": "bare", "validate_checksum": False}
    return api.image.create_image(name=name, data=disk(), **options, **more)


def boot_volume(api: Any) -> Any:
    cinder = api.block_storage
    volume = cinder.wait_for_status(cinder.create_volume(size=1), "available", wait=LIMIT)
    cinder.set_volume_bootable_status(volume, True)
    return volume


class Cloud:
    """An image, a flavor, networks, and the only machine, which all servers use in turn."""

    def __init__(self, stack: Stack) -> None:
        self.stack, self.api = stack, stack.connect()
        self.nova, self.neutron = self.api.compute, self.api.network
        self.machines = stack.connect("baton", "service").baremetal
        self.node = next(self.machines.nodes()).id
        self.card = next(self.machines.ports(node=self.node))

    def furnish(self) -> None:
        upload(self.api, "disk")
        flavor = self.nova.create_flavor(name="machine", ram=512, vcpus=1, disk=1)
        resources = {"CUSTOM_BAREMETAL": "1", "VCPU": "0", "MEMORY_MB": "0", "DISK_GB": "0"}
        self.nova.create_flavor_extra_specs(flavor, {f"resources:{name}": count for name, count in resources.items()})
        for name, vlan in (*VLANS.items(), ("racks", None)):
            self.network(name, vlan)
        link = {"switch_id": "02:00:00:00:00:aa", "switch_info": "leaf", "port_id": "eth7"}
        self.machines.set_node_maintenance(self.node)
        self.machines.update_port(self.card, local_link_connection=link, physical_network="racks")
        self.machines.unset_node_maintenance(self.node)
        self.machines.update_node(self.node, boot_interface="ipxe", storage_interface="cinder")
        self.machines.create_volume_connector(node_id=self.node, type="iqn", connector_id="iqn.2026-12.org.example:one")
        eventually("a free machine", self.candidates)
        self.stack.map_host()

    def network(self, name: str, vlan: int | None, **project: str) -> Any:
        kind = {"provider_network_type": "vlan", "provider_segmentation_id": vlan}
        kind = kind if vlan else {"provider_network_type": "flat"}
        network = self.neutron.create_network(name=name, provider_physical_network="racks", **kind, **project)
        self.neutron.create_subnet(network_id=network.id, ip_version=4, cidr="192.0.2.0/24", **project)
        return network

    def candidates(self) -> Any:
        free = "/allocation_candidates?resources=CUSTOM_BAREMETAL:1&limit=1"
        answer = self.api.placement.get(free, microversion="1.20")
        return answer.ok and answer.json()["allocation_requests"]

    def machine(self) -> Any:
        return self.machines.get_node(self.node)

    def at_rest(self) -> Any:
        """The node, once no work and no clean-up is running on it."""

        def probe() -> Any:
            node = self.machine()
            is_stable = node.provision_state in ("available", "active", "deploy failed", "clean failed", "error")
            is_busy = node.reservation or "network_cleanup_pending" in node.driver_internal_info
            return node if is_stable and not is_busy else None

        return eventually("the node at rest", probe)

    def reaches(self, server: Any, state: str, every: float = 1) -> Any:
        def probe() -> Any:
            now = self.nova.get_server(server.id)
            assert now.status != "ERROR", now.fault
            return now if now.status == state and now.task_state is None else None

        return eventually(f"{server.name} to be {state}", probe, every)

    def create(self, name: str, interface: str, *options: str) -> Any:
        self.machines.update_node(self.node, network_interface=interface)
        eventually("a free machine", self.candidates)
        self.stack.openstack("server", "create", "--flavor=machine", *options, name)
        return self.nova.find_server(name)

    def port(self, server: Any) -> Any:
        """Neutron knows where the server is, and has no port of the ramdisk any more."""
        [port] = self.neutron.ports(mac_address=self.card.address)
        assert (port.device_id, port.binding_host_id) == (server.id, self.node), port
        # As with Ironic, no driver gets the switch port of a node with `flat`.
        assert port.status == "ACTIVE" if self.machine().network_interface == "neutron" else not port.binding_profile, (
            port
        )
        return port

    def delete(self, server: Any) -> None:
        self.nova.delete_server(server)
        self.nova.wait_for_delete(server, wait=LIMIT)
        eventually("a free machine", lambda: self.machine().provision_state == "available")
        eventually("its instance to be gone", lambda: not self.machine().instance_id)
        assert not list(self.neutron.ports(mac_address=self.card.address))


def life(cloud: Cloud, server: Any, is_in_place: Callable[[], None]) -> None:
    """Stop, start, rebuild and rescue."""
    nova = cloud.nova
    assert cloud.reaches(server, "ACTIVE").hypervisor_hostname == cloud.node
    is_in_place()
    nova.stop_server(server)
    cloud.reaches(server, "SHUTOFF")
    assert cloud.machine().power_state == "power off"
    nova.start_server(server)
    cloud.reaches(server, "ACTIVE")
    rebuild = {"rebuild": {"imageRef": cloud.api.image.find_image("disk").id}}
    # From 2.93 on, Nova takes each rebuild for one of a boot volume.
    answer = nova.post(f"/servers/{server.id}/action", json=rebuild, microversion="2.92")
    assert answer.ok, answer.text
    cloud.reaches(server, "ACTIVE")
    is_in_place()
    nova.rescue_server(server, admin_pass="s3cret")
    cloud.reaches(server, "RESCUE")
    is_in_place()
    nova.unrescue_server(server)
    cloud.reaches(server, "ACTIVE")
    is_in_place()


def in_the_network_of_its_tenant(cloud: Cloud) -> None:
    server = cloud.create("tenant", "neutron", "--image=disk", "--network=home", "--use-config-drive")

    def is_in_place() -> None:
        cloud.port(server)
        last = cloud.stack.switch_commands()[-3:]
        assert last == ["plug port eth7 to network 100", "delete port eth7", "plug port eth7 to network 200"], last

    life(cloud, server, is_in_place)
    told = "Neutron reports its port"
    history = cloud.machines.get(f"/nodes/{cloud.node}/history?detail=true", microversion="1.78").text
    assert told in history, history
    cloud.delete(server)
    assert cloud.stack.switch_commands()[-1] == "delete port eth7"


def in_a_flat_network_and_switched_beside_nova(cloud: Cloud) -> None:
    server = cloud.create("flat", "flat", "--image=disk", "--network=racks", "--use-config-drive")

    def is_in_place() -> None:
        assert cloud.port(server).extra_dhcp_opts == []

    life(cloud, server, is_in_place)
    # Nova's cache may be from the unrescue, when the machine was off. Nova ignores events until it has compared again.
    time.sleep(2.5 * COMPARES_EVERY)
    eventually("Nova to know that the machine runs", lambda: cloud.nova.get_server(server.id).power_state == RUNNING)
    # Somebody switches the machine off beside Nova, which hears of it.
    cloud.machines.set_node_power_state(cloud.node, "power off")
    eventually("the machine to be off", lambda: cloud.machine().power_state == "power off", 0.05)
    since = time.monotonic()
    cloud.reaches(server, "SHUTOFF", 0.1)
    took = time.monotonic() - since
    print(f"Nova followed the power state after {took:.2f} s", file=sys.stderr)
    assert took < 2
    # Nova compares with what it read up to a period ago, and is in order again after the next comparison.
    time.sleep(2.5 * COMPARES_EVERY)
    cloud.reaches(server, "SHUTOFF")
    # And on again while Nova's API is down. If Nova found that out by itself, it would switch the machine off.
    cloud.stack.end("nova")
    cloud.machines.set_node_power_state(cloud.node, "power on", wait=True)
    time.sleep(2.5 * COMPARES_EVERY)
    cloud.stack.start_nova_api()
    cloud.reaches(server, "ACTIVE")
    time.sleep(1.5 * COMPARES_EVERY)
    cloud.reaches(server, "ACTIVE")
    assert simulator("")["power"] == "on"
    cloud.delete(server)


def off_and_on_while_nova_compute_is_down(cloud: Cloud) -> None:
    """Nova ignores the second event, and its comparison requests a stop."""
    server = cloud.reaches(cloud.create("missed", "flat", "--image=disk", "--network=racks"), "ACTIVE")
    time.sleep(2.5 * COMPARES_EVERY)

    def stops_without_user() -> int:
        return sum(one.action == "stop" and one.user_id is None for one in cloud.nova.server_actions(server))

    earlier = stops_without_user()
    cloud.stack.end("nova-compute")
    for state in ("power off", "power on"):
        cloud.machines.set_node_power_state(cloud.node, state, wait=True)
        time.sleep(3)
    cloud.stack.start_nova_service("nova-compute")
    eventually("Nova's comparison to stop the server", lambda: stops_without_user() > earlier)
    cloud.reaches(server, "ACTIVE")
    time.sleep(2.5 * COMPARES_EVERY)
    cloud.reaches(server, "ACTIVE")
    assert simulator("")["power"] == "on"
    cloud.delete(server)


def simulator(path: str, body: object = None) -> Any:
    data, method = (json.dumps(body).encode(), "PUT") if body else (None, "GET")
    request = urllib.request.Request(f"{sys.argv[3]}/v1/machines/0{path}", data, method=method)
    with urllib.request.urlopen(request) as response:
        return json.loads(response.read() or "null")


def held_by_the_brake(cloud: Cloud) -> None:
    """The machine is switched behind baton's back. Nova leaves it so, until its tenant decides."""
    nova, status = cloud.nova, {"on": "ACTIVE", "off": "SHUTOFF"}
    server = cloud.reaches(cloud.create("held", "flat", "--image=disk", "--network=racks"), "ACTIVE")

    def is_held_until(found: str, request: Callable[[Any], object], wanted: str) -> None:
        simulator("/power", {"state": found})
        cloud.reaches(server, status[found])
        time.sleep(2.5 * COMPARES_EVERY)
        cloud.reaches(server, status[found])
        assert simulator("")["power"] == found
        request(server)
        cloud.reaches(server, status[wanted])
        assert simulator("")["power"] == wanted

    is_held_until("off", nova.start_server, "on")
    is_held_until("off", lambda server: nova.reboot_server(server, "HARD"), "on")
    nova.stop_server(server)
    cloud.reaches(server, "SHUTOFF")
    # Nova's cache still has the machine as running. Until the next refresh, its comparison stops the machine again.
    time.sleep(2.5 * COMPARES_EVERY)
    is_held_until("on", nova.stop_server, "off")
    cloud.delete(server)


def on_a_trunk(cloud: Cloud) -> None:
    neutron = cloud.neutron
    parent, child = (neutron.create_port(network_id=neutron.find_network(name).id) for name in ("home", "tagged"))
    tagged = {"port_id": child.id, "segmentation_type": "vlan", "segmentation_id": VLANS["tagged"]}
    neutron.create_trunk(port_id=parent.id, sub_ports=[tagged])
    server = cloud.reaches(cloud.create("trunk", "neutron", "--image=disk", f"--port={parent.id}"), "ACTIVE")
    cloud.port(server)
    assert cloud.stack.switch_commands()[-1] == "add network 300 to trunk eth7"
    cloud.delete(server)
    assert cloud.stack.switch_commands()[-1] == "delete port eth7"


def logs_in(script: str) -> bool:
    """Whether a real initiator reaches the volume by what iPXE is told."""
    told = {
        key: bytes.fromhex(value.replace(":", "")).decode() for key, value in re.findall(r"set (\S+):hex (\S+)", script)
    }
    [(host, port, lun, name)] = re.findall(r"iscsi:([^:]+)::(\d+):(\w+):(\S+)", script)
    url = f"iscsi://{told['username']}%{told['password']}@{host}:{port}/{name}/{int(lun, 16)}"
    done = subprocess.run(["iscsi-inq", "-i", told["initiator-iqn"], url], check=False, capture_output=True)
    return done.returncode == 0


def from_a_volume(cloud: Cloud) -> None:
    cinder, machines = cloud.api.block_storage, cloud.machines
    volume = boot_volume(cloud.api)
    server = cloud.reaches(cloud.create("volume", "neutron", f"--volume={volume.id}", "--network=home"), "ACTIVE")
    [first] = (one["opt_value"] for one in cloud.port(server).extra_dhcp_opts if one["opt_name"] == "tag:ipxe,67")

    def is_usable_until(end: Callable[[], object]) -> None:
        with urllib.request.urlopen(first.replace("boot.ipxe", f"machine.ipxe?mac={cloud.card.address}")) as answer:
            script = answer.read().decode()
        assert logs_in(script) and len(cinder.get_volume(volume).attachments) == 1
        end()
        cinder.wait_for_status(cinder.get_volume(volume), "available", wait=LIMIT)
        assert not logs_in(script) and not list(machines.volume_targets(node=cloud.node))

    is_usable_until(lambda: cloud.delete(server))
    # Without Nova, baton attaches the volume itself.
    machines.create_volume_target(node_id=cloud.node, volume_type="iscsi", boot_index=0, volume_id=volume.id)
    port = cloud.neutron.create_port(network_id=cloud.neutron.find_network("home").id)
    machines.attach_vif_to_node(cloud.node, port.id)
    for verb in ("active", "rebuild"):
        machines.set_node_provision_state(cloud.node, verb, wait=True, timeout=LIMIT)
    is_usable_until(lambda: machines.set_node_provision_state(cloud.node, "deleted", wait=True, timeout=LIMIT))


def deleted_while_it_is_deployed(cloud: Cloud) -> None:
    server = cloud.create("hasty", "neutron", "--image=disk", "--network=home")
    eventually("its deployment", lambda: cloud.machine().provision_state != "available")
    cloud.delete(server)


def erased_for_the_next_tenant(cloud: Cloud) -> None:
    """Needs automated cleaning, so it runs only by its name."""

    def steps() -> list[str]:
        return re.findall(r'"step-finished"[^}]*"step": "(\w+)"', json.dumps(simulator("/activity?after=0")))

    project = cloud.stack.add_project("next", "tenant")
    network, image = cloud.network("next", 600, project_id=project), upload(cloud.api, "public", visibility="public")
    server = cloud.create("former", "neutron", "--image=disk", "--network=home")
    cloud.reaches(server, "ACTIVE")
    begun = len(steps())
    cloud.delete(server)
    erased = steps()[begun:]
    assert "erase_devices" in erased, erased

    eventually("a free machine", cloud.candidates)
    nova = cloud.stack.connect("tenant", "next").compute
    flavor = nova.find_flavor("machine")
    server = nova.create_server(name="next", image_id=image.id, flavor_id=flavor.id, networks=[{"uuid": network.id}])
    cloud.reaches(server, "ACTIVE")
    assert steps()[begun:] == [*erased, "write_image"], steps()
    cloud.delete(server)


class Member:
    """A member of a second project, who owns the node and has one of everything."""

    def __init__(self, cloud: Cloud) -> None:
        self.cloud, self.node = cloud, f"/nodes/{cloud.node}"
        self.project = cloud.stack.add_project("second", "member")
        self.api = cloud.stack.connect("member", "second")
        self.deploy_network, home = (cloud.network(*one, project_id=self.project) for one in SECOND_VLANS.items())
        self.port = self.api.network.create_port(network_id=home.id)
        self.image = upload(self.api, "second", visibility="private")
        self.volume = boot_volume(self.api)
        cloud.at_rest()
        cloud.machines.update_node(cloud.node, owner=self.project, network_interface="neutron")
        # A member may change a volume target, but not create one.
        target = {"volume_type": "iscsi", "boot_index": 0, "volume_id": self.volume.id}
        self.target = f"/volume/targets/{cloud.machines.create_volume_target(node_id=cloud.node, **target).id}"

    def send(self, method: str, path: str, body: object) -> Any:
        return self.api.baremetal.request(path, method, json=body, microversion="1.78", raise_exc=False)

    def must(self, method: str, path: str, body: object) -> None:
        response = self.send(method, path, body)
        assert response.ok, f"{method} {path} {body}: HTTP {response.status_code} {response.text}"

    def patch(self, path: str, field: str, value: object) -> None:
        self.must("PATCH", path, [{"op": "add", "path": f"/{field}", "value": value}])

    def deploy(self, image: Any, network: Any, volume: Any) -> Any:
        """Deploys the image, or else the volume, with the ramdisk in the network. The node after that."""
        self.patch(self.node, "instance_info", {"image_source": image.id} if image else {})
        self.patch(self.node, "driver_info/provisioning_network", network.id)
        # Volume targets change only while the machine is off.
        if self.cloud.machine().power_state != "power off":
            self.cloud.machines.set_node_power_state(self.cloud.node, "power off", wait=True, timeout=LIMIT)
            self.cloud.at_rest()
        self.patch(self.target, "volume_id", volume.id)
        self.must("PUT", f"{self.node}/states/provision", {"target": "active"})
        return self.cloud.at_rest()

    def is_refused(self, words: str, image: Any, network: Any, volume: Any) -> None:
        node = self.deploy(image, network, volume)
        outcome = f"expected `{words}` with lessee {node.lessee}, got {node.provision_state}: {node.last_error}"
        assert node.provision_state == "deploy failed" and words in (node.last_error or ""), outcome


def between_two_projects(cloud: Cloud) -> None:
    neutron, cinder = cloud.neutron, cloud.api.block_storage
    network = neutron.find_network("home")
    port = neutron.create_port(network_id=network.id)
    image, volume = upload(cloud.api, "first", visibility="private"), boot_volume(cloud.api)
    member = Member(cloud)
    begun = len(cloud.stack.switch_commands())

    def plugged() -> list[str]:
        return [line for line in cloud.stack.switch_commands()[begun:] if line.startswith("plug port")]

    for lessee in (None, network.project_id):
        if lessee:
            member.patch(member.node, "lessee", lessee)
        response = member.send("POST", f"{member.node}/vifs", {"id": port.id})
        assert response.status_code == 400 and f"no port {port.id}" in response.text, (lessee, response.text)
        member.must("POST", f"{member.node}/vifs", {"id": member.port.id})
        member.is_refused(f"image {image.id} of Glance cannot be used", image, member.deploy_network, member.volume)
        member.is_refused(f"Neutron has no network {network.id}", member.image, network, member.volume)
        member.is_refused(f"Cinder has no volume {volume.id}", None, member.deploy_network, volume)
        member.must("DELETE", f"{member.node}/vifs/{member.port.id}", None)
        assert f"plug port eth7 to network {VLANS['home']}" not in plugged(), plugged()
        assert not neutron.get_port(port.id).binding_host_id, neutron.get_port(port.id)
        assert cinder.get_volume(volume).status == "available", cinder.get_volume(volume)

    member.must("POST", f"{member.node}/vifs", {"id": member.port.id})
    node = member.deploy(member.image, member.deploy_network, member.volume)
    assert node.provision_state == "active", node.last_error
    assert plugged()[-2:] == [f"plug port eth7 to network {vlan}" for vlan in SECOND_VLANS.values()], plugged()
    own = neutron.get_port(member.port.id)
    assert (own.binding_host_id, own.status, own.mac_address) == (cloud.node, "ACTIVE", cloud.card.address), own
    assert cinder.get_volume(member.volume.id).status == "in-use", cinder.get_volume(member.volume.id)

    member.must("PUT", f"{member.node}/states/provision", {"target": "deleted"})
    node = cloud.at_rest()
    assert node.provision_state == "available", node.last_error
    cinder.wait_for_status(cinder.get_volume(member.volume.id), "available", wait=LIMIT)
    left = list(neutron.ports(mac_address=cloud.card.address))
    assert not left, left


# The last one leaves the node to the second project.
SCENARIOS = (
    in_the_network_of_its_tenant,
    in_a_flat_network_and_switched_beside_nova,
    off_and_on_while_nova_compute_is_down,
    held_by_the_brake,
    on_a_trunk,
    from_a_volume,
    deleted_while_it_is_deployed,
    between_two_projects,
)


def run(cloud: Cloud, scenario: Callable[[Cloud], None]) -> None:
    print(f"scenario {scenario.__name__}", file=sys.stderr, flush=True)
    try:
        scenario(cloud)
    except Exception:
        print(cloud.stack.errors(), file=sys.stderr)
        node = cloud.machine()
        print(f"The node is {node.provision_state}, locked by {node.reservation}: {node.last_error}", file=sys.stderr)
        raise


def main() -> None:
    known = {scenario.__name__: scenario for scenario in (*SCENARIOS, erased_for_the_next_tenant)}
    names = os.environ.get("SCENARIOS")
    chosen = [known[name] for name in names.split(",")] if names else list(SCENARIOS)
    stack = Stack(pathlib.Path(sys.argv[1]))
    try:
        stack.prepare(sys.argv[2])
        print(stack.keystone, flush=True)
        sys.stdin.readline()
        stack.start_nova()
        cloud = Cloud(stack)
        cloud.furnish()
        for scenario in chosen:
            run(cloud, scenario)
    finally:
        stack.stop()


if __name__ == "__main__":
    main()
