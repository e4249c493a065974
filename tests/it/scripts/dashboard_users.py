"""Users of each role work on machines in a real browser.

Usage: dashboard_users.py <admin URL with a login> <admin URL without one> <URL of an image> <simulator URL> <API URL>

The cluster has four simulated machines, two with IPMI and two with Redfish.
"""

import json
import re
import shutil
import sys
import urllib.request
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

base, open_base, image, control, api = sys.argv[1:6]
MARKUP = "<img src=x onerror=alert(1)>"
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
IN_MENU = {"Edit", "Rescue", "Release", "Retire", "Remove"}
expect.set_options(timeout=60000)


def ask(path: str, method: str = "GET", body: object = None, server: str = open_base) -> Any:
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(server + path, method=method, data=data, headers=headers)
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.loads(response.read() or "null")


with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    page = browser.new_page(viewport={"width": 390, "height": 800})
    wrong: list[str] = []
    page.on("pageerror", lambda error: wrong.append(str(error)))
    view, panel, dialog = page.locator("#view"), page.locator(".panel"), page.locator("#ask")
    offered = view.locator("h1 ~ .actions").get_by_role("button")
    more = view.get_by_text("More", exact=True)

    def press(name: str) -> None:
        page.get_by_role("button", name=name, exact=True).click()

    def check_accessibility() -> None:
        found = Axe().run(page).response["violations"]
        assert not found, [(one["id"], one["nodes"][0]["html"]) for one in found]

    def sign_in(name: str, role: str) -> None:
        token = ask("/admin/v1/users", "POST", {"name": name, "role": role})["token"]
        page.fill("#user", name)
        page.fill("#password", token)
        press("Sign in")
        expect(page.locator("#whoami")).to_contain_text(name)

    def act(name: str, fields: dict[str, str], question: str = "") -> None:
        if name in IN_MENU:
            more.click()
        press(name)
        expect(page.locator("#ask-text")).to_contain_text(re.compile(f"1 machine.*{question}"))
        for label, text in fields.items():
            dialog.get_by_label(label).first.fill(text)
        check_accessibility()
        page.click("#ask-yes")
        if name == "Edit":
            press("Save")
        expect(panel).to_contain_text(re.compile(f"^{name}: 1 of 1"))
        panel.get_by_role("button", name="Close").click()
        assert dialog.locator("[type=password]").count() == 0

    # All views know a silent BMC before its node has a fault. A phone shows problems without scrolling.
    ask("/v1/machines/0/faults", "PUT", {"kind": "silent"}, control)
    ask("/admin/v1/nodes/sim-00000/sync", "POST")
    page.goto(base)
    problem = page.locator(".problems li", has_text="unresponsive BMC")
    expect(problem).to_contain_text(re.compile(r"BMC 127\.\S+ did not respond.* within \d+ ms"))
    expect(page.locator(".problems li").first).to_be_in_viewport(ratio=1)
    page.goto(base + "/#/racks")
    expect(view).to_contain_text("1 with problems")
    page.goto(base + "/#/fleet")
    for text in ("unresponsive BMC", "available", "off"):
        expect(page.locator("tr", has_text="sim-00000").get_by_text(text)).to_be_in_viewport(ratio=1)
    page.get_by_role("link", name="sim-00000").click()
    expect(page.locator(".notice.alarm").first).to_contain_text(re.compile("Unresponsive BMC.*baton doctor sim-00000"))

    # A reader is offered nothing.
    sign_in("rita", "reader")
    for place, text in (("", "Power corrections"), ("add", "as an administrator"), ("node/sim-00002", "BMC address")):
        page.goto(f"{base}/#/{place}")
        expect(view.get_by_text(text)).to_be_visible()
        expect(view.get_by_role("button").filter(has_not_text="Compare")).to_have_count(0)

    press("Sign out")
    sign_in("paul", "power")
    expect(offered).to_have_text(["Power on", "Set maintenance"])
    expect(more).to_be_hidden()
    press("Power on")
    page.click("#ask-yes")
    expect(page.locator(".history p", has_text="paul")).to_have_text('paul requested "power on".')
    expect(offered).to_have_text(["Shut down", "Soft reboot", "Set maintenance"])
    more.click()
    expect(offered).to_have_text(["Shut down", "Soft reboot", "Set maintenance", "Cut power", "Hard reboot"])
    more.click()
    # Its own page also switches a machine in maintenance.
    ask("/v1/nodes/sim-00002/maintenance", "PUT", {})
    expect(offered).to_have_text(["End maintenance", "Shut down", "Soft reboot"])
    press("Shut down")
    expect(dialog).to_contain_text("asked to shut down")
    page.click("#ask-yes")
    expect(page.locator(".history p", has_text="soft")).to_have_text('paul requested "soft power off".')
    ask("/v1/nodes/sim-00002/maintenance", "DELETE")

    # A member renames a machine, and its view follows.
    press("Sign out")
    sign_in("mia", "member")
    expect(offered).to_have_text(["Deploy", "Power on", "Set maintenance"])
    more.click()
    expect(offered).to_contain_text(["Edit", "Retire"])
    expect(offered.filter(has_text="Remove")).to_have_count(0)
    more.click()
    more.click()
    press("Edit")
    dialog.get_by_label("Name").fill("sim-00003")
    press("Preview")
    expect(dialog).to_contain_text("already exists")
    press("Cancel")
    act("Edit", {"Name": "web", "Description": MARKUP, "Another field": "extra/asset", "Its text": "007"})
    expect(page).to_have_url(base + "/#/node/web")
    expect(view).to_contain_text("Description" + MARKUP)
    assert ask("/v1/nodes/web")["extra"]["asset"] == "007"
    act("Edit", {"Another field": "extra/asset"})
    assert "asset" not in ask("/v1/nodes/web")["extra"]

    act("Deploy", {"Image": image, "SSH keys": KEY}, "only for administrators")
    deployment = page.locator(".history > li", has_text='to "active"')
    deployment.locator("summary").click()
    expect(deployment.get_by_text(re.compile(r"^\d+ s: [^;]*write_image$")).first).to_be_visible()
    act("Rescue", {"Password": "rescue-Secret"})
    assert ask("/v1/nodes/web")["provision_state"] == "rescue"
    act("End rescue", {})
    assert ask("/v1/nodes/web")["provision_state"] == "active"
    act("Release", {}, "Nothing is erased, because automated cleaning is off")
    assert ask("/v1/nodes/web")["provision_state"] == "available"
    act("Retire", {"Reason": "too old"})
    expect(view).to_contain_text("Retiredtoo old")
    act("End retirement", {})
    assert not ask("/v1/nodes/web")["retired"]

    # On the port of the API, nothing is shown without a login, and that is no outage.
    page.goto(api + "/dashboard#/node/web")
    expect(page.locator("#verdict")).to_have_text("Not signed in")
    expect(page.locator("#offline")).to_be_hidden()
    sign_in("ada", "admin")
    moved = ask("/v1/nodes/sim-00003")["driver_info"]["redfish_address"]
    ask("/v1/nodes/sim-00003/maintenance", "PUT", {})
    ask("/v1/nodes/sim-00003", "DELETE")
    act("Edit", {"New BMC address": moved, "Password of that BMC": "password"})
    assert ask("/v1/nodes/web")["driver_info"]["redfish_address"] == moved
    act("Remove", {})
    expect(view.get_by_text("There is no such node.")).to_be_visible()
    expect(page.locator("#offline")).to_be_hidden()
    assert "web" not in ask("/admin/v1/fleet")["name"]

    # Another client's release is cancelled, and its machine is freed with the buttons of the remedy.
    ask("/v1/faults", "PUT", {"machines": "all", "faults": [{"kind": "no-boot"}]}, control)
    body = json.dumps({"select": "sim-00001,"}).encode()
    erase = urllib.request.Request(open_base + "/admin/v1/bulk/erase", body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(erase, timeout=60) as lines:
        page.goto(api + "/dashboard#/node/sim-00001")
        expect(offered.filter(has_text="Abort")).to_be_visible()
        page.goto(api + "/dashboard#/operations")
        press("Cancel operation")
        page.click("#ask-yes")
        page.goto(api + "/dashboard#/node/sim-00001")
        act("Abort", {})
        assert json.loads(lines.read().splitlines()[-1])["cancelled"] == "cancelled by ada"
    ask("/v1/faults", "DELETE", None, control)
    page.goto(api + "/dashboard#/")
    expect(view.get_by_role("button", name="Erase and release")).to_have_class(re.compile("danger"))
    act("End maintenance", {})
    act("Erase and release", {})
    assert ask("/v1/nodes/sim-00001")["provision_state"] == "available"

    # Only the conductor without a login sends events to Nova.
    for server, tiles in ((base, 0), (open_base, 1)):
        page.goto(server)
        expect(view).to_contain_text("Oldest power state")
        expect(view.get_by_text("Events for Nova")).to_have_count(tiles)
    assert not wrong, wrong
    browser.close()
