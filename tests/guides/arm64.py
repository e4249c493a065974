"""Follows docs/how-to/arm64.md, and boots an ARM64 machine in QEMU: from the network, and from virtual media."""

from pathlib import Path

from host import MACHINES, REPOSITORY, block, console, copy_tools, request, run, shell, start_machines, until, write

# Like the BMC of a GB200, this one does not show the architecture.
HIDES_PROCESSORS = """listen bmc
    mode http
    bind 192.0.2.21:443 ssl crt /run/bmc.pem
    http-request return status 404 if { path_sub /Processors }
    server simulator 127.2.0.1:8443
"""


def boots(action: str) -> None:
    Path("console").unlink(missing_ok=True)
    shell(f"baremetal node {action} gpu1")
    until("the ramdisk", lambda: "the ramdisk is up on aarch64" in console(), 400)
    assert "ipa-api-url=http://10.0.0.5:8089" in console()
    shell("baremetal node abort gpu1")
    until("the abort", lambda: "failed" in shell("baton nodes") and request(f"{MACHINES}/0")["power"] == "off")
    shell("baremetal node maintenance unset gpu1 && baremetal node manage gpu1 --wait")


def test() -> None:
    copy_tools("arm64.kernel", "arm64.initramfs", "ipxe-arm64.efi", "gcdaa64.efi")
    # It has the magic number of a kernel for x86-64.
    write("x86", "HdrS".rjust(0x206).ljust(4096))
    shell("""
        ip address add 10.0.0.5/24 dev eth1
        baton setup --name c1 --dhcp 10.0.0.100-10.0.0.129 --kernel x86 --ramdisk x86
        systemctl restart baton baton-dnsmasq
        export OS_CLIENT_CONFIG_FILE=/etc/baton/clouds.yaml OS_CLOUD=baton
        ip address add 192.0.2.21/32 dev lo
    """)
    write("/run/haproxy.cfg", HIDES_PROCESSORS)
    shell("cat /etc/baton/conductor.{pem,key} >/run/bmc.pem && haproxy -q -D -n 100 -f /run/haproxy.cfg")
    bmc = "--redfish 1 --no-tls --password first-secret"
    start_machines(f"{bmc} --program {REPOSITORY}/tests/machine/boot-arm64")
    write("machines.csv", block("arm64.md", "2. Enroll the machines"))
    shell("baton enroll machines.csv --yes")
    assert "the kernel is for x86_64, and the machine is aarch64" in shell("baton release gpu1 --yes", fails=True)
    assert not request(f"{MACHINES}/0/journal")["entries"]
    shell("baremetal node maintenance unset gpu1 && baremetal node manage gpu1 --wait")

    shell(block("arm64.md", "1. Add the files on each conductor"))
    boots("provide")
    shell("baremetal node set gpu1 --boot-interface redfish-virtual-media")
    boots("provide")
    # Without a port, only iPXE tells the architecture.
    shell("baremetal node set gpu1 --boot-interface ipxe --inspect-interface agent")
    shell("baremetal port delete $(baremetal port list -f value -c uuid)")
    boots("inspect")


run(test, build="build-arm64")
