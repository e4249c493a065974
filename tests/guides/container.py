"""Runs the image of scripts/Containerfile as its user, with a read-only root. It deploys a simulated machine."""

import json
import shlex
from pathlib import Path

from host import IMAGE, MACHINES, TOOLS, request, run, shell, start, start_machines, until, write

CONFIG = """[conductor]
deploy_kernel = "http://10.0.0.5:8000/agent"
deploy_ramdisk = "http://10.0.0.5:8000/agent"
[agent]
require_tls = false
[deploy]
listen = "10.0.0.5:8089"
"""


def test() -> None:
    image = json.loads((TOOLS / "container.json").read_text())["OCIv1"]["config"]
    assert (image["User"], list(image["Volumes"])) == ("999:999", ["/var/lib/baton"])
    write("etc/baton.toml", CONFIG)
    write("etc/machines.csv", "name,bmc,username,password\nn1,redfish-virtualmedia://127.2.0.1:8443,admin,password\n")
    write("www/agent", "a simulated agent")
    write("www/os.raw", IMAGE)
    # What a container runtime does for the command line in the Containerfile. A new volume is a copy from the image.
    shell("""
        ip address add 10.0.0.5/24 dev eth1
        ssh-keygen -q -t ed25519 -f etc/key -N ''
        (cd www && sha256sum os.raw >SHA256SUMS)
        mkdir root && mount --bind --read-only $TOOLS/container root
        cp -a root/var/lib/baton volume && mount --bind volume root/var/lib/baton
        mount --bind --read-only etc root/etc/baton
        mount -t proc proc root/proc && mount --bind /dev root/dev
    """)
    start("web", "python -m http.server -d www")
    start_machines("--redfish 1 --agents 10.0.0.5 --step-ms 100")
    variables = shlex.join(image.get("Env", []))
    baton = f"env -i {variables} /usr/sbin/chroot --userspec={image['User']} root {shlex.join(image['Entrypoint'])}"
    shell(f"{baton} cluster init --config /etc/baton/baton.toml")
    start("baton", f"{baton} {shlex.join(image['Cmd'])} & echo $! >pid; wait $!; echo $? >exit-code")
    shell(f"""
        curl -sf --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:6386/readyz
        {baton} enroll /etc/baton/machines.csv --yes
        {baton} deploy n1 --image http://10.0.0.5:8000/os.raw --ssh-key /etc/baton/key.pub
        kill -s {image["StopSignal"]} $(cat pid)
    """)
    disk = request(f"{MACHINES}/0/disk")
    assert disk["writes"] == 1 and Path("etc/key.pub").read_text().split()[1] in str(disk), disk
    assert until("the exit", Path("exit-code").read_text) == "0\n"


run(test, build="build-container")
