"""OpenSSL in front of an HTTP server: `tls_proxy.py PORT VERSION CIPHERS`. Prints its own port.

The files `cert` and `key` are in the working directory. It ends when its standard input is closed.
"""

import contextlib
import select
import socket
import socketserver
import ssl
import sys
import threading

port, version, ciphers = sys.argv[1:]
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.minimum_version = ssl.TLSVersion.TLSv1
context.maximum_version = ssl.TLSVersion[version]
context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
context.load_cert_chain("cert", "key")


class Proxy(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with (
            contextlib.suppress(OSError),
            context.wrap_socket(self.request, server_side=True) as client,
            socket.create_connection(("127.0.0.1", int(port))) as backend,
        ):
            while True:
                source = select.select([client, backend], [], [])[0][0]
                if not (data := source.recv(65536)):
                    return
                (backend if source is client else client).sendall(data)


server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Proxy)
server.daemon_threads = True
threading.Thread(target=server.serve_forever, daemon=True).start()
print(server.server_address[1], flush=True)
sys.stdin.read()
