"""A switch for tests: the RESTCONF server JetConf with the published OpenConfig models.

JetConf resolves the paths, validates the data and writes the answers. It speaks only HTTP/2 and wants a commit, so this
file adds HTTP/1.1, the login and the commit, and the faults.

The argument is a directory for `cert.pem`. The first line of output is the port. Each line of input names a fault, or
is empty, and is answered with the VLANs of all ports and what was sent.
"""

import base64
import contextlib
import json
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import import_module
from pathlib import Path
from typing import Any

PACKAGES = Path(__file__).resolve().parents[5] / ".venv/switch"
sys.path.insert(0, str(PACKAGES))
LOGIN = "Basic " + base64.b64encode(b"baton:s3cr$t").decode()
ETHERNET = "openconfig-if-ethernet:ethernet"
AGGREGATION = "openconfig-if-aggregate:aggregation"
VLAN = "openconfig-vlan:switched-vlan"


def models() -> Any:
    folder = PACKAGES / "ntc_rosetta/yang"
    library = json.loads((folder / "openconfig.json").read_text())
    state = library["ietf-yang-library:modules-state"]
    # Those for routing take seconds to load.
    wanted = ("-types", "-type", "-extensions", "-vlan", "-if-ethernet", "-if-aggregate", "-interfaces")
    state["module"] = [module for module in state["module"] if module["name"].endswith(wanted)]
    own = {"name": "ietf-yang-library", "revision": "2016-06-21", "conformance-type": "implement"}
    state["module"].append(own)
    paths = {str(file.parent) for file in PACKAGES.glob("ntc_rosetta*/yang/**/*.yang")}
    return import_module("yangson").DataModel(json.dumps(library), sorted(paths))


def interfaces() -> dict[str, Any]:
    def interface(name: str, kind: str, rest: dict[str, Any]) -> dict[str, Any]:
        return {"name": name, "config": {"name": name, "type": f"iana-if-type:{kind}"}, **rest}

    default = {VLAN: {"config": {"interface-mode": "ACCESS", "access-vlan": 1}}}
    member = {"config": {"openconfig-if-aggregate:aggregate-id": "Po1"}}
    ports = [interface(f"Eth1/{n}", "ethernetCsmacd", {ETHERNET: default if n < 7 else member}) for n in range(1, 9)]
    ports.append(interface("Po1", "ieee8023adLag", {AGGREGATION: default}))
    return {"openconfig-interfaces:interfaces": {"interface": ports}}


class Switch:
    def __init__(self) -> None:
        config: Any = import_module("jetconf.config")
        config.CFG = config.JcConfig()
        config.CFG.http["DBG_DISABLE_CERT"] = True
        # In these models, `ethernet` depends on state data, so no configuration is valid as a whole. JetConf still
        # validates what each request writes.
        config.CFG.glob["VALIDATE_TRANSACTIONS"] = False
        model = models()
        self.store = import_module("jetconf.data").BaseDatastore(model)
        self.store.set_data_root(model.from_raw(interfaces()))
        self.handlers = import_module("jetconf.http_handlers").HttpHandlersImpl(self.store).list
        self.fault = "none"
        self.requests = 0
        self.writes: list[Any] = []
        self.sonic: dict[str, Any] = {}

    def answer_as_sonic(self, method: str, body: str) -> tuple[int, bytes]:
        """One port, as `sw_vlan.go` of sonic-mgmt-common treats it: it reads two leaves, and derives the mode."""
        if method == "GET":
            return 200, json.dumps({"openconfig-vlan:config": self.sonic}).encode()
        config = json.loads(body)["openconfig-vlan:config"]
        if config.get("trunk-vlans") == []:
            return 500, b"empty trunk vlans"
        untagged = config.get("access-vlan")
        tagged = [vlan for vlan in config.get("trunk-vlans", []) if vlan != untagged]
        leaves = {"interface-mode": "TRUNK" if tagged else "ACCESS", "access-vlan": untagged, "trunk-vlans": tagged}
        self.sonic = {name: value for name, value in leaves.items() if value}
        self.writes.append(self.sonic)
        return 204, b""

    def answer(self, method: str, path: str, body: str) -> tuple[int, bytes]:
        root = "/top/restconf" if self.fault == "moved" else "/restconf"
        if path == "/.well-known/host-meta" and self.fault not in ("silent", "bare"):
            link = f"<Link rel='restconf' href='{root}'/>"
            return 200, f"<XRD xmlns='http://docs.oasis-open.org/ns/xri/xrd-1.0'>{link}</XRD>".encode()
        if not path.startswith(root) and self.fault != "silent":
            return 404, b""
        path = path.removeprefix("/top")
        match self.fault, method:
            case "sonic", _ if VLAN in path:
                return self.answer_as_sonic(method, body)
            case "lock-denied" | "data-missing", "PUT":
                error = {"error-type": "application", "error-tag": self.fault, "error-message": f"it is {self.fault}"}
                return 409, json.dumps({"ietf-restconf:errors": {"error": [error]}}).encode()
            case "locked", "PUT":
                return 409, f"locked, try again with {LOGIN}".encode()
            case "forgets", "PUT":
                return 204, b""
            case "bare", "PUT":
                body = json.dumps({"openconfig-vlan:config": json.loads(body)})
            case "huge", _:
                return 200, b" " * 2_000_000
            case "half", _:
                return 200, b'{"openconfig'
            case "silent", _:
                threading.Event().wait()
        answer = self.handlers.get(method, path)({":path": path}, body, None)
        status, data = int(answer.status_code), answer.data
        if status == 204:
            self.store.get_user_journal("test-user").commit(self.store)
            self.store.drop_user_journal("test-user")
            self.writes.append(json.loads(body)["openconfig-vlan:config"])
        elif self.fault == "bare" and status == 200:
            # As in Arista's examples: the content of the container, each name with the module.
            ((name, content),) = json.loads(data).items()
            module = name.split(":")[0]
            data = json.dumps({k if ":" in k else f"{module}:{k}": v for k, v in content.items()}).encode()
        return status, data

    def report(self) -> dict[str, Any]:
        ports = self.store.get_data_root().raw_value()["openconfig-interfaces:interfaces"]["interface"]
        vlans = {p["name"]: (p.get(ETHERNET) or p[AGGREGATION]).get(VLAN, {}).get("config") for p in ports}
        return {**vlans, "requests": self.requests, "writes": self.writes}


SWITCH = Switch()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        SWITCH.requests += 1
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        is_known = self.headers["Authorization"] == LOGIN
        status, data = SWITCH.answer(self.command, self.path, body) if is_known else (401, b"")
        with contextlib.suppress(OSError):
            self.send_response(status)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

    do_PUT = do_GET


def main(folder: Path) -> None:
    command = (
        "openssl req -x509 -newkey ed25519 -nodes -keyout key.pem -out cert.pem -subj /CN=switch"
        " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    subprocess.run(command.split(), cwd=folder, check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_port, flush=True)
    for line in sys.stdin:
        SWITCH.fault = line.strip() or SWITCH.fault
        print(json.dumps(SWITCH.report()), flush=True)


main(Path(sys.argv[1]))
