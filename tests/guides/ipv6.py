"""Follows docs/how-to/ipv6.md. The real agent deploys a virtual machine in a network without IPv4."""

from pathlib import Path

from host import REPOSITORY, TOOLS, block, run, shell, start_machines, write

REST = """erase_devices_priority = 0
[conductor]
automated_clean = false
deploy_kernel = "file:///srv/kernel"
deploy_ramdisk = "file:///srv/ramdisk"
file_url_allowed_paths = ["/srv"]
[pxe]
kernel_append_params = "console=ttyS0 quiet mitigations=off"
"""


def test() -> None:
    write("/etc/baton/baton.toml", block("ipv6.md", "1. Configure the conductor") + REST)
    write("/etc/dnsmasq.d/baton.conf", block("ipv6.md", "2. Configure dnsmasq"))
    write("/etc/dnsmasq.conf", "port=0\nleasefile-ro\nconf-dir=/etc/dnsmasq.d\n")
    write("machines.csv", "name,bmc,username,password,boot interface\nvm,https://[::1],admin,password,ipxe\n")
    shell("""
        ip address add fd00::5/64 dev eth1 nodad
        cp -r $TOOLS/{kernel,ramdisk,disk.raw,tftp} /srv
        sudo -u baton baton cluster init --config /etc/baton/baton.toml
        systemctl restart baton dnsmasq
        export IPV6_ONLY=1
    """)
    start_machines(f"--redfish 1 --address ::1 --redfish-port 443 --program {REPOSITORY}/tests/machine/boot")
    shell("""
        ssh-keygen -q -t ed25519 -f key -N ''
        baton enroll machines.csv --yes
        timeout 600 baton deploy vm --image file:///srv/disk.raw --ssh-key key.pub
    """)
    image, partition = (TOOLS / "disk.raw").read_bytes(), slice(1 << 20, 32 << 20)
    with Path("disk").open("rb") as disk:
        assert disk.read(len(image))[partition] == image[partition]


run(test, build="build")
