"""dhcp_client.py MAC RELAY [ipxe|address]: asks as PXE firmware or iPXE does on the interface `cable`.

With a RELAY other than 0.0.0.0, it acts as that relay for the server 10.77.0.1.
It prints the offer, and without `address` only the /24 of a lease.
"""

import socket
import struct
import sys

mac, relay = bytes.fromhex(sys.argv[1].replace(":", "")), sys.argv[2]
is_relayed = relay != "0.0.0.0"
# RFC 2131, with the broadcast flag. The options say: DISCOVER, BIOS, and send router and file.
request = struct.pack("!4BI2H12x4s16s192x", 1, 1, 6, 0, 7, 0, 0x8000, socket.inet_aton(relay), mac)
request += bytes([99, 130, 83, 99, 53, 1, 1, 93, 2, 0, 0, 60, 9]) + b"PXEClient"
request += bytes([55, 2, 3, 67, 175, 3, 19, 1, 1, 255] if sys.argv[3:] == ["ipxe"] else [55, 1, 3, 255])

client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
client.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
client.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"cable")
client.bind(("", 67 if is_relayed else 68))
client.settimeout(1)
client.sendto(request.ljust(300, b"\0"), ("10.77.0.1" if is_relayed else "255.255.255.255", 67))
try:
    offer = client.recv(1500)
except TimeoutError:
    print("nothing")
    sys.exit()

address = offer[16:20] if sys.argv[3:] == ["address"] else offer[16:19]
words = ["lease", ".".join(map(str, address))] if any(offer[16:20]) else ["proxy"]
file, options = offer[108:236], offer[240:]
while options[0] != 255:
    if options[0] == 3:
        words += ["router", socket.inet_ntoa(options[2:6])]
    if options[0] == 67:
        file = options[2 : 2 + options[1]]
    options = options[2 + options[1] :]
if file := file.rstrip(b"\0"):
    words += ["file", file.decode()]
print(*words)
