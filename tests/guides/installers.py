"""installers.py BATON bifrost|kolla|metal3: follows docs/how-to/installers.md at a site with a real Ironic."""

import hashlib
import json
import os
import re
import sqlite3
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import bcrypt
import openstack
from host import (
    HERE,
    IMAGE,
    LOGS,
    MACHINES,
    REPOSITORY,
    block,
    request,
    run,
    shell,
    start,
    start_machines,
    until,
    write,
)

DATABASE = "/run/pod/data/db/ironic.sqlite"
SCRIPT = "http://10.0.0.5:8090/boot.ipxe"
HTPASSWD = f"operator:{bcrypt.hashpw(b's3cret', bcrypt.gensalt(4)).decode()}\n"
LOGIN = {"username": "operator", "password": "s3cret"}
DNSMASQ = "port=0\ninterface=eth1\nno-ping\nleasefile-ro\ndhcp-range=10.0.0.100,10.0.0.199\ndhcp-match=set:ipxe,175\n"
# One process with SQLite, which writes only below /run. baton does not get these options.
SMALL = f"""[DEFAULT]
rpc_transport = none
transport_url = fake://
[database]
connection = sqlite:///{DATABASE}
[deploy]
http_root = /run/www
iso_master_path = /run/ironic/iso
[pxe]
tftp_root = /run/ironic
tftp_master_path = /run/ironic/tftp
instance_master_path = /run/ironic/images
[keystone_authtoken]
interface = public
"""


def follow(heading: str, typed: str = "") -> str:
    return shell(block("installers.md", heading), typed=typed)


def mac(number: int) -> str:
    return str(request(f"{MACHINES}/{number}/disk")["network"]["cabled_port"])


def expect_offer(number: int, client: str, ending: str) -> None:
    program = [sys.executable, str(REPOSITORY / "tests/it/scripts/dhcp_client.py"), mac(number), "0.0.0.0", client]
    command = ["ip", "netns", "exec", "machine", *program]
    until(f"an offer with {ending}", lambda: subprocess.check_output(command, text=True).strip().endswith(ending), 20)


class Site:
    """Ironic manages two deployed machines: number 0 in the rack that moves, and number 1 in another rack."""

    heading: str
    config: str
    web_port: int
    login: dict[str, Any]
    url, prefix, boot = "http://10.0.0.5:6385", "", "ipxe"

    def start(self) -> Any:
        for name in ("kernel", "initramfs"):
            write(f"/run/www/ipa.{name}", name)
            write(f"/run/www/images/ironic-python-agent.{name}", name)
        write("/run/www/os.raw", IMAGE)
        start("web", f"python -m http.server -d /run/www {self.web_port}")
        write("/run/ironic/small.conf", SMALL)
        write(DATABASE, "")
        files = f"--config-file {self.config} --config-file /run/ironic/small.conf"
        start("ironic", f"ironic-dbsync {files} create_schema && ironic {files}")
        until("Ironic", lambda: "Successfully started conductor" in (LOGS / "ironic").read_text())
        shell(f"curl -sfk -o /dev/null --retry 60 --retry-delay 1 --retry-all-errors {self.url}")
        ironic = openstack.connection.Connection(baremetal_endpoint_override=self.url, **self.login).baremetal
        for number, name in enumerate(("rack1-07", "rack2-01")):
            node = ironic.create_node(name=self.prefix + name, **self.node(number))
            ironic.create_port(node_id=node.id, address=mac(number))
            ironic.set_node_provision_state(node, "manage", wait=True)
        # Simulated machines cannot boot Ironic's scripts, so the records only say that they are deployed.
        with sqlite3.connect(DATABASE, timeout=60) as records:
            records.execute("UPDATE nodes SET provision_state = 'active'")
            self.complete(records)
        return ironic

    def node(self, number: int) -> dict[str, Any]:
        bmc = {"address": f"http://127.2.0.{number + 1}:8443", "username": "admin", "password": "password"}
        image = {"image_source": f"http://10.0.0.5:{self.web_port}/os.raw"}
        return {
            "driver": "redfish",
            "boot_interface": self.boot,
            "driver_info": {f"redfish_{key}": value for key, value in bmc.items()},
            "properties": {"cpu_arch": "x86_64"},
            "instance_id": str(uuid.uuid4()),
            "instance_info": {**image, "image_checksum": hashlib.sha256(IMAGE).hexdigest()},
        }

    def complete(self, records: sqlite3.Connection) -> None:
        """Adds what a deployment has left in Ironic's database."""

    def change_dhcp(self, is_moved: bool) -> None:
        """Follows the guide, and checks from where the two machines boot."""

    def rebuild(self) -> None:
        follow("5. Deploy a spare machine again")


class Bifrost(Site):
    heading, config, web_port = "Bifrost", "/etc/ironic/ironic.conf", 8080
    hosts, options = "/etc/dnsmasq.d/bifrost.dhcp-hosts.d", "/etc/dnsmasq.d/bifrost.dhcp-opts.d"
    script = "http://10.0.0.5:8080/boot.ipxe"

    def __init__(self) -> None:
        write(self.config, (HERE / "bifrost.conf").read_text())
        write("/etc/ironic/htpasswd", HTPASSWD)
        self.login = {"auth_type": "http_basic", "auth": {**LOGIN, "endpoint": self.url}}
        write(".config/openstack/clouds.yaml", json.dumps({"clouds": {"bifrost": self.login}}))
        folders = f"conf-dir=/etc/dnsmasq.d\ndhcp-hostsdir={self.hosts}\ndhcp-optsdir={self.options}\n"
        write("/etc/dnsmasq.conf", folders + DNSMASQ)
        # The files are those of ironic/dhcp/dnsmasq.py, after a deployment and during one.
        write(f"{self.hosts}/ironic-{mac(0)}.conf", f"{mac(0)},ignore\n")
        self.begin_boot(1)
        shell("systemctl restart dnsmasq")

    def begin_boot(self, number: int) -> None:
        write(f"{self.options}/ironic-{number}.conf", f"tag:node{number},tag:ipxe,67,{self.script}\n")
        write(f"{self.hosts}/ironic-{mac(number)}.conf", f"{mac(number)},set:node{number},set:ironic\n")

    def change_dhcp(self, is_moved: bool) -> None:
        if is_moved:
            assert "offers no boot file" in shell("baton doctor", fails=True)
        follow("DHCP with Bifrost")
        if is_moved:
            expect_offer(0, "bios", "undionly.kpxe")
        else:
            self.begin_boot(0)
        expect_offer(0, "ipxe", SCRIPT if is_moved else self.script)
        expect_offer(1, "ipxe", self.script)


class Kolla(Site):
    heading, config, web_port = "Kolla Ansible", "/etc/kolla/ironic-conductor/ironic.conf", 8089
    control = "http://127.0.0.1:8774/control"

    def __init__(self) -> None:
        start("cloud", "baton compute-sim")
        program = REPOSITORY / "crates/clients/openstack/tests/peers/run_keystone.py"
        # The program ends when its parent is process 1, so the shell has to stay.
        start("keystone", f"python {program} /run/keystone http://127.0.0.1:8774; true")
        self.cloud = until("Neutron", lambda: re.search('auth_url = "(.*)"', (LOGS / "cloud").read_text()))[1]
        keystone = until("Keystone", lambda: re.search(r"READY (\S+)", (LOGS / "keystone").read_text()))[1]
        text = (HERE / "kolla.conf").read_text()
        write(self.config, text.replace("KEYSTONE", keystone).replace("CLOUD", self.cloud))
        user = {"username": "admin", "password": "s3cret", "user_domain_name": "Default"}
        self.login = {"auth": {"auth_url": keystone, "system_scope": "all", **user}}
        variables = {**self.login["auth"], "interface": "internal", "auth_plugin": "password"}
        lines = [f"export OS_{key.upper()}='{value}'\n" for key, value in variables.items()]
        write("/etc/kolla/admin-openrc-system.sh", "".join(lines))

    def node(self, number: int) -> dict[str, Any]:
        node, agent = super().node(number), "http://10.0.0.5:8089/ipa"
        node["driver_info"].update(deploy_kernel=f"{agent}.kernel", deploy_ramdisk=f"{agent}.initramfs")
        return node

    def complete(self, records: sqlite3.Connection) -> None:
        network = request(f"{self.control}/networks", "POST", {"name": "flat"})["id"]
        self.vif = request(f"{self.control}/ports", "POST", {"network_id": network})["id"]
        attached = json.dumps({"tenant_vif_port_id": self.vif})
        records.execute("UPDATE ports SET internal_info = ? WHERE address = ?", (attached, mac(0)))

    def rebuild(self) -> None:
        user = {"username": "baton", "password": "password", "project_name": "service"}
        domains = {"user_domain_id": "default", "project_domain_id": "default"}
        session = openstack.connection.Connection(
            auth={"auth_url": self.cloud, **user, **domains}, auth_type="v3password"
        ).session
        port = f"{session.get_endpoint(service_type='network', interface='internal')}/v2.0/ports/{self.vif}"
        with ThreadPoolExecutor() as threads:
            rebuilt = threads.submit(super().rebuild)
            options = until(
                "boot options", lambda: rebuilt.done() or session.get(port).json()["port"].get("extra_dhcp_opts")
            )
            rebuilt.result()
        assert SCRIPT in str(options) and "snponly-x86.efi" in str(options), options


class Metal3(Site):
    heading, config, web_port = "Metal3", "/run/pod/conf/ironic/ironic.conf", 6180
    url, prefix, boot = "https://10.0.0.5:6385", "metal3~", "redfish-virtual-media"
    script = "http://10.0.0.5:6180/boot.ipxe"

    def __init__(self) -> None:
        write(self.config, (HERE / "metal3.conf").read_text())
        write("/run/pod/conf/ironic/htpasswd", HTPASSWD)
        shell("""
            baton cluster certs ironic --also 10.0.0.5 --out /run/ca
            install -D /run/ca/ironic.pem /run/pod/certs/ironic/tls.crt
            install -D /run/ca/ironic.key /run/pod/certs/ironic/tls.key
            cat /run/ca/ironic.{pem,key} >/run/ca/both
            export POD=ironic-0 OS_USERNAME=operator OS_PASSWORD=s3cret OS_CACERT=/run/ca/ca.pem
        """)
        # In place of Apache.
        proxy = """
            userlist users
                user operator insecure-password s3cret
            listen api
                mode http
                bind 10.0.0.5:6385 ssl crt /run/ca/both
                http-request auth if { path_beg /v1/ } !{ path /v1/ } !{ http_auth(users) }
                server ironic /run/ironic.sock
        """
        write("/run/haproxy.cfg", proxy + "\n")
        start("proxy", "haproxy -f /run/haproxy.cfg -n 100")
        self.login = {"auth_type": "http_basic", "auth": {**LOGIN, "endpoint": self.url}, "cacert": "/run/ca/ca.pem"}

    def change_dhcp(self, is_moved: bool) -> None:
        variables = dict(line.split("=", 1) for line in follow("DHCP with Metal3").splitlines())
        text = f"{DNSMASQ}dhcp-boot=/undionly.kpxe\ndhcp-boot=tag:ipxe,{self.script}\n"
        for option, name in (("dhcp-option", "DHCP_OPTIONS"), ("dhcp-host", "DHCP_HOSTS")):
            text += "".join(f"{option}={entry}\n" for entry in variables[name].split(";") if entry)
        write("/etc/dnsmasq.conf", text)
        shell("systemctl restart dnsmasq")
        expect_offer(0, "bios", "undionly.kpxe")
        expect_offer(0, "ipxe", SCRIPT if is_moved else self.script)
        expect_offer(1, "ipxe", self.script)


def test() -> None:
    shell("ip address add 10.0.0.5/24 dev eth1")
    start_machines(f"--redfish 2 --no-tls --power on --agents 10.0.0.5 --boot-script {SCRIPT}")
    site = {"bifrost": Bifrost, "kolla": Kolla, "metal3": Metal3}[sys.argv[2]]()
    ironic = site.start()
    name = os.environ["NODE"] = f"{site.prefix}rack1-07"

    follow("1. Collect Ironic's settings")
    follow(site.heading, typed="s3cret\n")
    # Simulated agents have no TLS.
    shell(r"printf '[agent]\nrequire_tls = false\n' >> changes.conf")
    assert "2 of 2" in follow("2. Observe the fleet")
    follow("3. Start baton")
    assert "1 of 1 nodes were moved" in follow("4. Move the rack")
    assert Path("macs").read_text().split() == [mac(0)]
    assert [node.name for node in ironic.nodes(is_maintenance=True)] == [name]
    assert not request(f"{MACHINES}/0/journal")["entries"]
    site.change_dhcp(is_moved=True)

    site.rebuild()
    assert request(f"{MACHINES}/0/disk")["writes"] == 1

    follow("6. Hand the rack back")
    site.change_dhcp(is_moved=False)
    node = ironic.get_node(name)
    assert (node.provision_state, node.power_state, node.is_maintenance) == ("active", "power on", False)
    assert name not in shell("baton nodes")
    ironic.set_node_power_state(name, "power off", wait=True)
    assert request(f"{MACHINES}/0")["power"] == "off"
    assert not request(f"{MACHINES}/1/journal")["entries"]


run(test)
