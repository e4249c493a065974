"""Applies scripts/kubernetes to a real control plane, and runs the pods that it creates: kubernetes.py BATON DIRECTORY

It takes the place of the scheduler, the kubelet and the cluster's DNS. It must run in namespaces of its own for
network, mounts and processes.
"""

import base64
import json
import os
import pathlib
import re
import secrets
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import bcrypt
import yaml

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
MANIFESTS = REPOSITORY / "scripts/kubernetes"
PROGRAMS = REPOSITORY / "target/kubernetes/bin"
IMAGE = (REPOSITORY / "scripts/Containerfile").read_text()
BATON, WORK = pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2])
NAMES = ["baton-1", "baton-2", "baton-3"]
# The API server alone needs a minute to start on a busy machine.
WAIT_MAX = 240


def run(*command: object, text: str | None = None) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def start(name: str, *command: object) -> subprocess.Popen[bytes]:
    with (WORK / f"{name}.log").open("a") as log:
        return subprocess.Popen([str(word) for word in command], stdout=log, stderr=log)


def eventually(what: str, probe: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_MAX
    while not probe():
        assert time.monotonic() < deadline, f"never saw {what}"
        time.sleep(0.3)


def status(url: str, *options: object) -> int:
    """The status of a response, or 0 without one."""
    curl = ["curl", "--silent", "--max-time", "5", "--output", "/dev/null", "--write-out", "%{http_code}"]
    return int(subprocess.run([*curl, *map(str, options), url], capture_output=True, check=False).stdout)


def kubectl(*words: object, text: str | None = None) -> str:
    return run("kubectl", "--namespace=baton", "--warnings-as-errors", *words, text=text)


def get(*words: str) -> Any:
    return json.loads(kubectl("get", "--output=json", *words))


def start_control_plane() -> None:
    token, key, server = secrets.token_hex(), WORK / "accounts.key", "https://127.0.0.1:6443"
    (WORK / "tokens").write_text(f"{token},admin,1,system:masters\n")
    run("openssl", "genrsa", "-out", key)
    start("etcd", "etcd", "--data-dir=etcd", "--unsafe-no-fsync")
    options = f"""--etcd-servers=http://127.0.0.1:2379 --cert-dir=server --token-auth-file=tokens
        --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
        --service-account-key-file={key} --service-account-signing-key-file={key} --service-account-issuer={server}
        --service-cluster-ip-range=10.96.0.0/24"""
    start("kube-apiserver", "kube-apiserver", *options.split())
    authority = WORK / "server/apiserver.crt"
    login = ("--cacert", authority, "--oauth2-bearer", token)
    eventually("the API server", lambda: status(f"{server}/readyz", *login) == 200)
    kubectl("config", "set-cluster", "test", f"--server={server}", f"--certificate-authority={authority}")
    kubectl("config", "set-credentials", "test", f"--token={token}")
    kubectl("config", "set-context", "test", "--cluster=test", "--user=test")
    kubectl("config", "use-context", "test")
    controllers = "--controllers=statefulset,serviceaccount,endpointslice,disruption"
    options = f"--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 {controllers}"
    start("kube-controller-manager", "kube-controller-manager", *options.split())


def follow_the_manual() -> list[str]:
    """Runs its commands, except the last one, which needs a kubelet. Returns the arguments of baton in that one."""
    page = (REPOSITORY / "docs/how-to/kubernetes.md").read_text().replace("\\\n", "")
    commands: list[str] = re.findall(r"(?m)^ +\$ (.*)", page)
    (WORK / "htpasswd").write_bytes(b"admin:" + bcrypt.hashpw(b"s3cret", bcrypt.gensalt(4)))
    shutil.copytree(MANIFESTS, WORK / "scripts/kubernetes")
    *setup, inside = commands
    for command in setup:
        run("sh", "-c", command.replace("kubectl", "kubectl --warnings-as-errors"))
    # cert-manager is asked for the names that this test proves to be sufficient.
    *_, certificate = yaml.safe_load_all((MANIFESTS / "certificates.yaml").read_text())
    names = run("openssl", "x509", "-in", "certs/baton.baton.svc.pem", "-noout", "-ext", "subjectAltName")
    assert re.findall(r"DNS:([^,\s]+)", names) == certificate["spec"]["dnsNames"], names
    return inside.split(" -- baton ")[1].split()


def endpoints(service: str) -> dict[str, Any]:
    """The endpoints to which a Service leads, by the name of their pod."""
    slices = get("endpointslices", f"--selector=kubernetes.io/service-name={service}")["items"]
    found = [{**one, "ports": part["ports"]} for part in slices for one in part["endpoints"] or []]
    return {one["targetRef"]["name"]: one for one in found if one["conditions"]["ready"]}


def address(endpoint: Any) -> str:
    return f"{endpoint['addresses'][0]}:{endpoint['ports'][0]['port']}"


def secret(name: str) -> dict[str, str]:
    return {key: base64.b64decode(value).decode() for key, value in get("secret", name)["data"].items()}


class Pod:
    """A pod of the StatefulSet, with a network namespace and a read-only root directory of its own."""

    def __init__(self, name: str, ip: str) -> None:
        self.name, self.ip, self.root = name, ip, WORK / name
        self.object = get("pod", name)
        self.spec = self.object["spec"]
        (self.container,) = self.spec["containers"]
        self.variables: dict[str, str] = {}
        for variable in self.container["env"]:
            self.variables[variable["name"]] = self.value(variable)
        self.schedule()
        self.connect()
        self.mount()

    def value(self, variable: Any) -> str:
        if "value" in variable:
            return re.sub(r"\$\((\w+)\)", lambda name: self.variables[name[1]], variable["value"])
        if source := variable["valueFrom"].get("secretKeyRef"):
            return secret(source["name"])[source["key"]]
        metadata = self.object["metadata"]
        fields = {f"metadata.labels['{key}']": value for key, value in metadata["labels"].items()}
        return str({"metadata.name": metadata["name"], **fields}[variable["valueFrom"]["fieldRef"]["fieldPath"]])

    def schedule(self) -> None:
        named = {"apiVersion": "v1", "metadata": {"name": self.name}}
        for body in ({"kind": "Node"}, {"kind": "Binding", "target": {"kind": "Node", "name": self.name}}):
            kubectl("create", "--filename=-", text=json.dumps({**named, **body}))
        self.report(is_ready=False)

    def report(self, is_ready: bool) -> None:
        ready = {"type": "Ready", "status": str(is_ready)}
        state = {"phase": "Running", "podIP": self.ip, "podIPs": [{"ip": self.ip}], "conditions": [ready]}
        kubectl("patch", "pod", self.name, "--subresource=status", "--patch", json.dumps({"status": state}))

    def connect(self) -> None:
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "type", "veth", "peer", "name", "eth0", "netns", self.name)
        run("ip", "link", "set", self.name, "master", "pods", "up")
        for command in (f"address add {self.ip}/24 dev eth0", "link set eth0 up", "link set lo up"):
            run("ip", "-n", self.name, *command.split())

    def mount(self) -> None:
        """The root directory belongs to root, so the pod's user can write only to its claimed and empty volumes."""
        for name in ("usr", "lib", "lib64", "proc", "dev"):
            if pathlib.Path("/", name).exists():
                (self.root / name).mkdir(parents=True)
                run("mount", "--bind", "--read-only", f"/{name}", self.root / name)
        (self.root / "baton").touch()
        run("mount", "--bind", "--read-only", BATON, self.root / "baton")
        group = self.spec["securityContext"]["fsGroup"]
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            volume, directory = volumes[mount["name"]], self.root / mount["mountPath"].lstrip("/")
            directory.mkdir(parents=True)
            os.chown(directory, 0, group)
            if "emptyDir" in volume:
                directory.chmod(0o2777)
                continue
            if "persistentVolumeClaim" in volume:
                directory.chmod(0o2775)
                self.claim = directory
                continue
            for source in volume["projected"]["sources"]:
                ((kind, wanted),) = source.items()
                files = secret(wanted["name"]) if kind == "secret" else get(kind, wanted["name"])["data"]
                for item in wanted.get("items") or [{"key": key, "path": key} for key in files]:
                    file = directory / item["path"]
                    file.write_text(files[item["key"]])
                    file.chmod(volume["projected"]["defaultMode"])
                    os.chown(file, 0, group)

    def inside(self, arguments: list[str]) -> list[str]:
        """The command line that runs baton in the pod."""
        user = "{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        assert f"\nUSER {user}\n" in IMAGE
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        enter = ["ip", "netns", "exec", self.name, "chroot", f"--userspec={user}", str(self.root)]
        return [*enter, "/usr/bin/env", "--ignore-environment", *variables, "/baton", *arguments]

    def start(self) -> None:
        self.process = start(self.name, *self.inside(self.container["args"]))

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(self.spec["terminationGracePeriodSeconds"]) == 0

    def probe(self, kind: str) -> int:
        """As the kubelet does, it sends no credentials and does not verify the certificate."""
        assert self.process.poll() is None, f"{self.name} has ended"
        probe = self.container[f"{kind}Probe"]
        request = probe["httpGet"]
        (port,) = (port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"])
        url = f"{request['scheme'].lower()}://{self.ip}:{port}{request['path']}"
        return status(url, "--insecure", "--max-time", probe["timeoutSeconds"])

    def wait_until(self, is_ready: bool) -> None:
        wanted = (200, 200 if is_ready else 503)
        eventually(f"{wanted} from {self.name}", lambda: (self.probe("liveness"), self.probe("readiness")) == wanted)
        self.report(is_ready)


def api(pod: Pod, path: str, *options: str) -> int:
    """Sends a request through the Service for clients."""
    eventually(f"{pod.name} in the Service", lambda: pod.name in endpoints("baton"))
    route = ("--connect-to", f"::{address(endpoints('baton')[pod.name])}", "--cacert", "certs/ca.pem")
    login = ("--user", "admin:s3cret", "--header", "X-OpenStack-Ironic-API-Version: 1.110")
    return status(f"https://baton.baton.svc:6385{path}", *route, *login, *options)


def main() -> None:
    assert os.getpid() == 1, "it changes network and mounts, so it needs namespaces of its own"
    assert (PROGRAMS / "kube-apiserver").exists(), "run scripts/setup nightly"
    os.chdir(WORK)
    os.umask(0o022)
    path = f"{PROGRAMS}:{BATON.parent}:{os.environ['PATH']}:/usr/sbin"
    os.environ.clear()
    os.environ.update(PATH=path, HOME=str(WORK), KUBECONFIG=str(WORK / "kubeconfig"))
    run("mount", "--types", "tmpfs", "run", "/run")
    for command in ("link set lo up", "link add pods up type bridge", "address add 10.244.0.254/24 dev pods"):
        run("ip", *command.split())
    start_control_plane()
    show_status = follow_the_manual()

    # The namespace admits only restricted pods, and none of them waits for another one to be ready.
    eventually("three pods", lambda: [pod["metadata"]["name"] for pod in get("pods")["items"]] == NAMES)
    pods = [Pod(name, f"10.244.0.{number}") for number, name in enumerate(NAMES, 1)]
    peers = get("statefulset", "baton")["spec"]["serviceName"]
    eventually("names for pods that are not ready", lambda: len(endpoints(peers)) == 3)
    hosts = "".join(f"{one['addresses'][0]} {one['hostname']}.{peers}\n" for one in endpoints(peers).values())
    for pod in pods:
        (pod.root / "etc/hosts").write_text(hosts)

    first, second, third = pods
    first.start()
    first.wait_until(is_ready=False)
    assert not endpoints("baton")
    second.start()
    third.start()
    for pod in pods:
        pod.wait_until(is_ready=True)
    node = json.dumps({"name": "one", "driver": "redfish"})
    eventually("a node", lambda: api(first, "/v1/nodes", "--json", node) in (201, 409))
    eventually("one allowed disruption", lambda: get("pdb", "baton")["status"]["disruptionsAllowed"] == 1)
    eventually("three sessions", lambda: len(re.findall(r"(?m)baton-\d .* up ", run(*first.inside(show_status)))) == 3)

    # The URL that a conductor gives to machines leads to that conductor.
    balancers = [one for one in get("services")["items"] if one["spec"]["type"] == "LoadBalancer"]
    services = {"http://{loadBalancerIP}:{ports[0][port]}".format(**one["spec"]): one for one in balancers}
    for pod in pods:
        behind = endpoints(services[pod.variables["BATON__DEPLOY__HTTP_URL"]]["metadata"]["name"])
        assert list(behind) == [pod.name], behind
        assert status(f"http://{address(behind[pod.name])}/boot.ipxe") == 200
    eventually("all conductors at the address for DHCP", lambda: len(endpoints("baton-boot")) == 3)

    # Without a majority, the last conductor stays alive, and leaves the Service.
    second.stop()
    third.stop()
    first.wait_until(is_ready=False)
    eventually("a Service without it", lambda: first.name not in endpoints("baton"))

    # One pod returns with its volume, and one with an empty one.
    shutil.rmtree(third.claim / "data")
    second.start()
    third.start()
    for pod in pods:
        pod.wait_until(is_ready=True)
    eventually("the node on the new member", lambda: api(third, "/v1/nodes/one") == 200)


if __name__ == "__main__":
    try:
        main()
    except BaseException:
        for file in sorted(WORK.glob("*.log")):
            print(f"--- {file.name}", *file.read_text().splitlines()[-15:], sep="\n")
        raise
