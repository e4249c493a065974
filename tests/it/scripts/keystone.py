"""Callers with tokens of a real Keystone, through openstacksdk and the page.

Prints the address of Keystone, and reads those of a conductor that asks it about tokens, with a cache time of 3 s.
"""

import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import openstack
import requests
from openstack import exceptions
from playwright.sync_api import sync_playwright

work, run_keystone = sys.argv[1:3]
command = [sys.executable, run_keystone, work, "http://127.0.0.1:1"]
process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
assert process.stdout
keystone = next(line for line in process.stdout if line.startswith("READY")).split()[1]
print(keystone, flush=True)
api, dashboard = sys.stdin.readline().split()


def connect(user: str, **scope: str) -> Any:
    account = {"auth_url": keystone + "/v3", "username": user, "password": "s3cret", "user_domain_id": "default"}
    return openstack.connect(
        load_yaml_config=False,
        load_envvars=False,
        auth={**account, **scope},
        baremetal_endpoint_override=api,
        baremetal_default_microversion="1.82",
    )


def refuses(kind: type[Exception], call: Callable[..., object], *arguments: str, **options: object) -> None:
    try:
        call(*arguments, **options)
    except kind:
        return
    raise AssertionError(f"{call.__name__} {arguments} {options} was not refused with {kind.__name__}")


admin = connect("admin", project_name="admin", project_domain_id="default")
people = admin.identity
ours, theirs = (people.create_project(name=name, domain_id="default") for name in ("ours", "theirs"))
for name in ("member", "reader", "admin"):
    user = people.create_user(name=f"our-{name}", password="s3cret", domain_id="default")
    people.assign_project_role_to_user(ours, user, people.find_role(name))

operator = connect("admin", system_scope="all").baremetal
for name, fields in {"a": {"owner": ours.id}, "b": {"owner": theirs.id}, "c": {"lessee": ours.id}}.items():
    operator.create_node(name=name, driver="fake-hardware", driver_info={"place": "x"}, **fields)
assert [node.name for node in operator.nodes()] == ["a", "b", "c"]

with sync_playwright() as playwright:
    quiet = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"]
    page = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell"), args=quiet).new_page()
    page.goto(f"{dashboard}/#/node/a")
    for typed, shown in (("mistyped", "The token was refused"), (operator.get_token(), ours.id)):
        page.fill("#token", typed)
        assert page.get_by_text("Owner", exact=True).count() == 0
        page.get_by_role("button", name="Sign in").click()
        page.get_by_text(shown).wait_for()
    page.get_by_role("button", name="Sign out").click()
    page.wait_for_selector("#token")

# An administrator of a project is none of the system: he makes nodes of his project, and only those.
refuses(exceptions.ForbiddenException, admin.baremetal.create_node, driver="fake-hardware", owner=ours.id)
own = admin.baremetal.create_node(driver="fake-hardware", name="own")
assert own.owner == admin.current_project_id, own
admin.baremetal.delete_node(own)

member = connect("our-member", project_id=ours.id).baremetal
assert [node.name for node in member.nodes()] == ["a", "c"]
assert [node.name for node in member.nodes(details=True)] == ["a", "c"]
refuses(exceptions.NotFoundException, member.get_node, "b")
refuses(exceptions.NotFoundException, member.set_node_power_state, "b", "power on")
member.set_node_power_state("a", "power on", wait=True)
member.set_node_power_state("c", "power on", wait=True)
member.set_node_provision_state("a", "manage")
refuses(exceptions.ForbiddenException, member.set_node_provision_state, "c", "manage")
assert member.get_node("a").driver_info == {"place": "x"}
assert "Redacted" in str(member.get_node("c").driver_info)
shown = [node.driver_info for node in member.nodes(details=True) if node.name == "c"]
assert "Redacted" in str(shown), shown
refuses(exceptions.ForbiddenException, member.update_node, "a", owner=theirs.id)
refuses(exceptions.ForbiddenException, member.update_node, "a", owner=theirs.id, extra={"a": 1})
member.update_node("a", extra={"mine": 1})
refuses(exceptions.ForbiddenException, member.create_port, node_id=member.get_node("a").id, address="52:54:00:00:00:01")

owner = connect("our-admin", project_id=ours.id).baremetal
owner.create_port(node_id=owner.get_node("a").id, address="52:54:00:00:00:01")
foreign = operator.get_node("b").id
operator.create_port(node_id=foreign, address="52:54:00:00:00:02")
refuses(exceptions.SDKException, owner.create_port, node_id=foreign, address="52:54:00:00:00:03")
refuses(exceptions.SDKException, owner.create_volume_connector, node_id=foreign, type="iqn", connector_id="x")
assert [port.address for port in owner.ports()] == ["52:54:00:00:00:01"]

# Allocations get nodes of the project that asks, and belong to it, as runbooks do.
operator.update_node("a", resource_class="x")
member.set_node_provision_state("a", "provide", wait=True)
got = member.create_allocation(name="got", resource_class="x")
assert operator.get_allocation("got").owner == ours.id
assert member.wait_for_allocation(got).node_id == member.get_node("a").id
assert [one.name for one in member.allocations()] == ["got"]
outsider = people.create_user(name="their-member", password="s3cret", domain_id="default")
people.assign_project_role_to_user(theirs, outsider, people.find_role("member"))
stranger = connect("their-member", project_id=theirs.id).baremetal
assert list(stranger.allocations()) == []
refuses(exceptions.NotFoundException, stranger.get_allocation, "got")
refuses(exceptions.NotFoundException, stranger.delete_allocation, "got", ignore_missing=False)
member.delete_allocation("got")


def runbook(who: Any, name: str, **fields: object) -> Any:
    steps = [{"interface": "bios", "step": "factory_reset", "args": {}, "order": 1}]
    return who.post("/runbooks", json={"name": name, "steps": steps, **fields}, microversion="1.92").status_code


def runbooks(who: Any) -> list[str]:
    books = who.get("/runbooks", microversion="1.92").json()["runbooks"]
    return [book["name"] for book in books]


assert runbook(operator, "CUSTOM_PUBLIC", public=True) == 201
assert runbook(owner, "CUSTOM_OURS") == 201
assert runbook(owner, "CUSTOM_ALL", public=True) == 403
assert runbook(member, "CUSTOM_MEMBER") == 403
assert runbooks(member) == ["CUSTOM_PUBLIC", "CUSTOM_OURS"], runbooks(member)
assert runbooks(stranger) == ["CUSTOM_PUBLIC"], runbooks(stranger)

reader = connect("our-reader", project_id=ours.id)
assert len(list(reader.baremetal.nodes())) == 2
refuses(exceptions.ForbiddenException, reader.baremetal.set_node_power_state, "a", "power off")


def status(token: str, **headers: str) -> int:
    return requests.get(api + "/v1/nodes/b", headers={"X-Auth-Token": token, **headers}, timeout=30).status_code


nobody = requests.get(api + "/v1/nodes", timeout=30)
assert nobody.status_code == 401, nobody
assert nobody.headers["WWW-Authenticate"].startswith(f'Keystone uri="{keystone}'), nobody.headers
assert requests.get(api + "/v1", timeout=30).status_code == 200
token = reader.auth_token
assert status("forged") == 401 and status("x" * 100_000) in (401, 431)
assert status(token) == 404
# What a middleware would say of a caller is not taken from outside.
assert status(token, **{"X-Roles": "admin", "OpenStack-System-Scope": "all", "X-User-Name": "admin"}) == 404

people.delete("/auth/tokens", headers={"X-Subject-Token": token})
time.sleep(3.5)
assert status(token) == 401

known, new = (connect("our-member", project_id=ours.id).auth_token for _ in range(2))
assert status(known) == 404
process.kill()
process.wait()
assert status(known) == 404
assert status(new) == 503
