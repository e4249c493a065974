"""Opens a graphical console with the driver and the VNC proxy of Nova, and prints the name of the screen.

Usage: console_vnc.py <API URL> <node>
"""

import socket
import struct
import sys
from types import SimpleNamespace

import openstack
from nova import objects

objects.register_all()

from nova.console.securityproxy.rfb import RFBSecurityProxy  # noqa: E402
from nova.virt.ironic.driver import IronicDriver  # noqa: E402

url, name = sys.argv[1:]
api = openstack.connect(auth_type="none", auth={"endpoint": url}).baremetal
driver = IronicDriver.__new__(IronicDriver)
vars(driver).update(_ironic_connection=api, _validate_instance_and_node=lambda _: api.get_node(name))
console = driver.get_vnc_console(None, SimpleNamespace(node=name, uuid=name))
browser, tenant = socket.socketpair()
browser.sendall(b"RFB 003.008\n\x01")
screen = RFBSecurityProxy().connect(tenant, socket.create_connection((console.host, console.port), 60))
read = screen.makefile("rb").read
if read(4) == bytes(4):
    screen.sendall(b"\x01")
    read(20)
# The name, or why there is no screen.
print(read(*struct.unpack("!I", read(4))).decode(), flush=True)
assert read() == b""
