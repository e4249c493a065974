"""Logs in with generated clouds.yaml files and OS_* variables, with openstacksdk and with baton.

A mock of Keystone and Ironic must get the same credentials from both, unless baton names what it does not support.
The arguments are the baton program and, optionally, a seed and the number of random cases. Prints the differences.
"""

import contextlib
import json
import logging
import os
import random
import ssl
import subprocess
import sys
import tempfile
import threading
import warnings
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml
from keystoneauth1 import exceptions, loading
from openstack.config import OpenStackConfig

Settings = dict[str, Any]

SUPPORTED = ["password", "v3password", "token", "v3token", "v3applicationcredential", "http_basic"]
TRUSTING: Settings = {"cacert": "cert.pem"}
TLS: list[Settings] = [
    {},
    {"cacert": "~/cert.pem", "verify": True},
    {"verify": False},
    {"verify": "cert.pem"},
    TRUSTING | {"verify": "false"},
    {"insecure": True, "cacert": "missing.pem"},
    {"insecure": "TRUE"},
    {"insecure": "yes"},
    {"insecure": False},
    TRUSTING | {"cert": "cert.pem", "key": "~/key.pem"},
    TRUSTING | {"cert": "both.pem"},
    TRUSTING | {"key": "key.pem"},
]
received: set[str] = set()


class Mock(BaseHTTPRequestHandler):
    """Keystone, and an Ironic whose path begins with its scheme of authentication."""

    disable_nagle_algorithm = True

    def log_message(self, *_: Any) -> None:
        pass

    def record(self, credentials: Any) -> None:
        received.add(json.dumps([credentials, {"cert": bool(self.connection.getpeercert())}], sort_keys=True))

    def respond(self, status: int, body: Settings) -> None:
        content = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("WWW-Authenticate", self.path.split("/")[1])
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_GET(self) -> None:
        if self.path.endswith("/v3"):
            links = [{"rel": "self", "href": f"https://{self.headers['Host']}{self.path}"}]
            self.respond(200, {"version": {"id": "v3.14", "status": "stable", "links": links}})
            return
        if self.path.startswith("/basic") and "Authorization" in self.headers:
            self.record(self.headers["Authorization"])
        self.respond(401, {})

    def do_POST(self) -> None:
        auth = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["auth"]
        identity = auth["identity"]
        owners = [identity[identity["methods"][0]].get("user", {}), auth.get("scope", {}).get("project", {})]
        # Keystone refuses a name without a domain. The command-line clients add this one.
        for owner in owners:
            if "name" in owner:
                owner.setdefault("domain", {"id": "default"})
        # An application credential has its own scope.
        if "application_credential" in identity:
            auth.pop("scope", None)
        self.record([self.path, auth])
        self.respond(401, {})


def serve() -> str:
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mock -keyout key.pem"
        " -out cert.pem -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    )
    subprocess.run(command.split(), check=True, capture_output=True)
    Path("both.pem").write_text(Path("cert.pem").read_text() + Path("key.pem").read_text())
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="cert.pem")
    context.load_cert_chain("both.pem")
    context.verify_mode = ssl.CERT_OPTIONAL
    server = ThreadingHTTPServer(("127.0.0.1", 0), Mock)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}"


def install(files: Settings, variables: Settings) -> None:
    for stem in ["clouds", "secure", "clouds-public"]:
        entries = {"site": files[stem]} if files.get(stem) else {}
        Path(f"{stem}.yaml").write_text(yaml.safe_dump({"public-clouds" if "-" in stem else "clouds": entries}))
    os.environ.clear()
    os.environ.update(HOME=str(Path.cwd()), BATON_LOGIN_FILE="login.json")
    os.environ.update({f"OS_{key.upper()}": str(value) for key, value in (variables or {"cloud": "site"}).items()})


def generate(rng: random.Random, kind: str, url: str) -> tuple[Settings, Settings]:
    """Returns files or variables. A setting can be in several places, with different names and values."""
    top = dict(rng.choice(TLS) if rng.random() < 0.5 else TRUSTING)
    if kind != "password" or rng.random() < 0.5:
        top["auth_type"] = kind
    in_files = rng.random() < 0.7
    files: Settings = {"clouds": top, "secure": {}, "clouds-public": {"auth": {}}}
    places = [top]
    if in_files:
        region: Settings = {}
        top.update(profile="site", regions=[{"name": "one", "values": region}, "two"])
        places = [*files.values(), region]
        places += [place.setdefault("auth", {}) for place in places]
        rng.choice(places[4:])["auth_url"] = url + rng.choice(["/{region_name}/v3", "/v3"])
    else:
        top["auth_url"] = f"{url}/v3"
    if kind == "http_basic":
        for place in places:
            place.pop("auth_url", None)
        top[rng.choice(["endpoint", "baremetal_endpoint", "baremetal_endpoint_override"])] = f"{url}/basic"
    for option in loading.get_plugin_loader(kind).get_options():
        is_usual = option.secret or option.dest in ("username", "application_credential_name")
        chance = 1 if is_usual else 0.6 if option.dest == "project_name" else 0.2
        if option.dest in ("auth_url", "endpoint") or rng.random() > chance:
            continue
        names = [one.name.replace("-", "_") for one in [option, *option.deprecated]]
        if option.dest == "token":
            # For baton, OS_TOKEN is a token for Ironic.
            names = ["token", "auth_token"] if in_files else ["auth_token"]
        separator = rng.choice("__-") if in_files else "_"
        for number in range(rng.randint(1, 2)):
            value = f"{'s3cret' if option.secret else option.dest}{number}"
            name = rng.choice(names).replace("_", separator)
            rng.choice(places)[name] = "all" if option.dest == "system_scope" else value
    return (files, {}) if in_files else ({}, top)


def run_sdk(ironic: str) -> bool:
    """Returns whether openstacksdk accepts the settings."""
    received.clear()
    config = OpenStackConfig(["clouds.yaml"], ["clouds-public.yaml"], secure_files=["secure.yaml"])
    try:
        with contextlib.suppress(exceptions.Unauthorized, exceptions.SSLError, exceptions.DiscoveryFailure):
            config.get_one().get_session().get(f"{ironic}/v1/nodes")
    # The last two are for a surplus option and a missing CA file.
    except (exceptions.OptionError, exceptions.AuthorizationFailure, TypeError, OSError):
        return False
    return True


def compare(baton: str, seed: int = 0, cases: int = 100) -> list[str]:
    url, rng = serve(), random.Random(seed)
    differences = []

    def run_baton(*arguments: str) -> str:
        received.clear()
        more = ["--username", "reader"] if arguments[0] == "observe" else []
        ended = subprocess.run([baton, *arguments, *more], capture_output=True, text=True, timeout=60, check=False)
        assert "s3cret" not in ended.stdout + ended.stderr, ended
        return ended.stderr

    logins = 0
    for _ in range(cases):
        kind = rng.choice([*SUPPORTED, "password"])
        ironic = f"{url}/{'basic' if kind == 'http_basic' else 'keystone'}"
        case = generate(rng, kind, url)
        install(*case)
        if run_sdk(ironic):
            expected = set(received)
            logins += bool(expected)
            output = run_baton("observe", ironic)
            if received != expected:
                differences.append(f"{case}\n  openstacksdk: {expected}\n  baton: {received}\n  {output}")
    assert logins > cases / 3, f"only {logins} cases have led to a login"

    user = TRUSTING | {"username": "ann", "password": "s3cret"}
    for kind in sorted(loading.get_available_plugin_names() - {*SUPPORTED, "none", "noauth"}):
        address = "endpoint" if kind == "admin_token" else "auth_url"
        install({"clouds": user | {"auth_type": kind, address: f"{url}/keystone"}}, {})
        if kind not in run_baton("observe", f"{url}/keystone") or received:
            differences.append(f"the auth_type {kind} is not named, or is replaced")
    basic = user | {"auth_type": "http_basic", "endpoint": f"{url}/basic"}
    tls = [option.dest for option in loading.get_session_conf_options() if option.dest.startswith("tls_")]
    for key in [*tls, "profile", "cert", "insecure"]:
        install({"clouds": basic | {key: "true"}}, {})
        for command in [["login"], ["observe", f"{url}/basic"]]:
            if f"`{key}`" not in run_baton(*command) or not received:
                differences.append(f"`baton {command[0]}` does not name `{key}`, or does not log in")
    install({}, TRUSTING | {"auth_type": "v3token", "auth_url": url, "token": "s3cret"})
    if "OS_TOKEN as it is" not in run_baton("observe", f"{url}/keystone"):
        differences.append("no warning says that OS_TOKEN keeps its scope")
    install({}, basic | {"cacert": "", "verify": "false"})
    if "`verify`" not in run_baton("observe", f"{url}/basic") or received:
        differences.append("OS_VERIFY=false is not named, or turns the verification off")
    install({"secure": basic}, {})
    Path("clouds.yaml").unlink()
    Path("clouds.json").write_text('{"clouds": {}}')
    output = run_baton("login")
    if not received:
        differences.append(f"clouds.json, or a cloud that only secure.yaml has, is not found: {output}")
    return differences


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    logging.disable()
    program = str(Path(sys.argv[1]).resolve())
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        sys.exit("\n".join(compare(program, *map(int, sys.argv[2:]))) or None)
