"""In a real browser, each dialog does what it has said, and each result says what has happened.

Usage: dashboard_dialogs.py <admin URL> <simulator URL> <directory with disk.raw>

The cluster has eight simulated machines: the first four with IPMI, and the others with Redfish.
"""

import json
import re
import shutil
import sys
import time
import urllib.request
from collections.abc import Callable
from typing import Any

from playwright.sync_api import Locator, Page, expect, sync_playwright

base, control, images = sys.argv[1:]
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"
TIMEOUT_S = 60
expect.set_options(timeout=TIMEOUT_S * 1000)


def ask(path: str, method: str = "GET", body: object = None, server: str = base) -> Any:
    """Returns the response, or the last one of its lines."""
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(server + path, method=method, data=data, headers=headers)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        text = response.read().strip() or b"null"
    return json.loads(text.splitlines()[-1] if "/bulk/" in path else text)


def bulk(action: str, select: str, **fields: object) -> None:
    summary = ask(f"/admin/v1/bulk/{action}", "POST", {"select": select, **fields})
    assert summary["done"] == summary["total"], summary


def set_field(name: str, path: str, value: str) -> None:
    ask(f"/v1/nodes/{name}", "PATCH", [{"op": "add", "path": path, "value": value}])


def set_fault(machine: int, kind: str) -> None:
    ask(f"/v1/machines/{machine}/faults", "PUT", {"kind": kind}, control)


def eventually(read: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while (found := read()) != expected:
        assert time.monotonic() < deadline, (found, expected)
        time.sleep(0.1)


def running_machines() -> list[int]:
    return [number for number in range(8) if ask(f"/v1/machines/{number}", server=control)["power"] == "on"]


def switch_off_at_bmc(*numbers: int) -> None:
    for number in numbers:
        ask(f"/v1/machines/{number}/power", "PUT", {"state": "off"}, control)
        ask(f"/admin/v1/nodes/sim-{number:05}/sync", "POST")


def waiting_machines() -> list[int]:
    return [int(node["name"][4:]) for node in ask("/admin/v1/corrections")["nodes"]]


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def press_in_menu(page: Page, name: str) -> None:
    page.get_by_text("More", exact=True).click()
    press(page, name)


def open_fleet(page: Page, select: str, matching: int) -> None:
    page.goto(f"{base}/#/fleet?select={select}")
    expect(page.locator("#view")).to_contain_text(f"{matching} of 8 nodes match {select}")


def open_machine(page: Page, name: str) -> None:
    page.goto(f"{base}/#/node/{name}")
    expect(page.locator("h1:visible")).to_have_text(name)
    expect(page.locator("#view")).to_contain_text("BMC address")


def question(page: Page) -> Locator:
    return page.locator("#ask-text")


def a_decision_takes_only_the_listed_machines(page: Page) -> None:
    bulk("on", "sim-0000[0-4]")
    ask("/admin/v1/corrections/hold", "POST", {"reason": "electrician in r1"})
    switch_off_at_bmc(0, 1)
    page.goto(base)
    expect(page.locator("#view")).to_contain_text("2 machines: switched off")
    press(page, "Resume")
    expect(question(page)).to_contain_text("2 machines: sim-00000, sim-00001.")
    switch_off_at_bmc(2, 3)
    eventually(waiting_machines, [0, 1, 2, 3])
    page.click("#ask-yes")
    eventually(running_machines, [0, 1, 4])
    eventually(waiting_machines, [2, 3])

    press(page, "Accept all")
    expect(question(page)).to_contain_text("2 machines: sim-00002, sim-00003.")
    switch_off_at_bmc(4)
    eventually(waiting_machines, [2, 3, 4])
    page.click("#ask-yes")
    eventually(waiting_machines, [4])
    press(page, "Resume all")
    expect(question(page)).to_contain_text("The hold on all corrections ends.")
    page.click("#ask-yes")
    eventually(running_machines, [0, 1, 4])


def an_action_takes_only_the_listed_machines(page: Page) -> None:
    eventually(lambda: ask("/admin/v1/fleet?select=power=on+locked=no")["matching"], 3)
    open_fleet(page, "power=on", 3)
    press_in_menu(page, "Set rack")
    expect(question(page)).to_contain_text("3 machines: sim-00000, sim-00001, sim-00004.")
    bulk("on", "sim-00005")
    page.fill("#ask-input", "r9")
    with page.expect_response("**/racks/assign"):
        page.click("#ask-yes")
    assert sorted(ask("/admin/v1/fleet?select=rack=r9")["name"]) == ["sim-00000", "sim-00001", "sim-00004"]

    press_in_menu(page, "Cut power")
    expect(question(page)).to_contain_text("4 machines")
    bulk("on", "sim-00006")
    bulk("off", "sim-00005")
    page.click("#ask-yes")
    expect(page.locator(".panel")).to_contain_text(re.compile("3 of 3 done.*Left out since the preview: 1 machine"))
    assert running_machines() == [6]

    # An emergency also takes the machines that match only now.
    press(page, "Emergency power-off")
    expect(question(page)).to_contain_text("1 machine: sim-00006.")
    bulk("on", "sim-00001")
    page.click("#ask-yes")
    expect(page.locator(".panel")).to_contain_text("2 of 2 done")
    assert running_machines() == []
    bulk("lift", "sim-00001,sim-00006", protection="emergency-stop")


def a_cancelled_shutdown_reports_its_result(page: Page) -> None:
    bulk("on", "sim-00007")
    set_fault(7, "ignores-commands")
    open_fleet(page, "sim-00007", 1)
    press(page, "Shut down")
    page.click("#ask-yes")
    eventually(lambda: ask("/v1/nodes/sim-00007")["target_power_state"], "power off")
    page.get_by_role("link", name="Operations").click()
    press(page, "Cancel operation")
    with page.expect_response("**/cancel"):
        page.click("#ask-yes")
    ask("/v1/faults", "DELETE", None, control)
    switch_off_at_bmc(7)
    page.get_by_role("link", name="Fleet").click()
    expect(page.locator(".panel h2 span")).to_have_text("Shut down: 1 of 1 done")


def a_reinstallation_shows_its_mode_and_the_image_on_the_disk(page: Page) -> None:
    shutil.copy(f"{images}/disk.raw", f"{images}/v4.raw")
    bulk("deploy", "sim-0000[4-6]", deploy={"image": f"file://{images}/disk.raw", "ssh_keys": [KEY]})
    set_field("sim-00004", "/driver_info/redfish_system_id", "/redfish/v1/Systems/missing")
    open_fleet(page, "sim-0000[4-6]", 3)
    press(page, "Deploy")
    expect(page.get_by_role("radio")).to_have_count(2)
    page.get_by_label("Image", exact=True).fill(f"file://{images}/mistyped.raw")
    page.get_by_label("SSH keys").fill(KEY)
    page.get_by_label("keep the data disks").check()
    page.get_by_label("Wait up to").uncheck()
    page.get_by_label("Machines at once").fill("2")
    page.get_by_label("Failures to tolerate").fill("2")
    expect(question(page)).to_contain_text("No number of failures stops it.")
    expect(question(page)).not_to_contain_text("first failure")
    page.get_by_label("Failures to tolerate").fill("0")
    press(page, "Reinstall")
    expect(page.locator(".panel")).to_contain_text("3 failed")

    press(page, "Deploy")
    expect(page.get_by_label("keep the data disks")).to_be_checked()
    expect(page.get_by_label("Wait up to")).not_to_be_checked()
    expect(question(page)).to_contain_text(re.compile("other disks keep their data.*up to 2 can be down at once"))
    page.get_by_label("Image", exact=True).fill(f"file://{images}/v4.raw")
    press(page, "Reinstall")
    rollout = page.locator(".rollout")
    expect(rollout).to_contain_text(re.compile(r"stopped.*v4\.raw, and keep the data disks.*2 machines at once"))
    press(page, "Resume")
    expect(question(page)).to_contain_text(re.compile(r"Their data disks are kept\..*It stops after 1 failure\."))
    press(page, "Cancel")
    press(page, "Cancel rollout")
    page.click("#ask-yes")
    expect(rollout.locator("tr", has_text="sim-00006")).to_contain_text("not started")
    assert ask("/v1/nodes/sim-00004")["provision_state"] == "deploy failed"
    open_fleet(page, "sim-00004", 1)
    expect(page.locator(".nodes")).to_contain_text("disk.raw (requested: v4.raw)")
    open_machine(page, "sim-00004")
    expect(page.locator("#view")).to_contain_text("Imagedisk.raw (requested: v4.raw)")

    # Other machines inherit no mode, and one in use is no failure.
    open_fleet(page, "sim-0000[6-7]", 2)
    press(page, "Deploy")
    expect(page.get_by_label("Skip 1 machine in use")).to_be_checked()
    press(page, "Erase and deploy")
    expect(rollout.locator("h2")).to_have_text("Rollout 2 finished1 of 2 done, 1 skipped")


def a_deployment_takes_a_mirror_and_a_network_file_without_keys(page: Page) -> None:
    network = "network:\n  ethernets:\n    eth0: {addresses: [203.0.113.7/24]}\n"
    open_fleet(page, "sim-00003", 1)
    press(page, "Deploy")
    page.get_by_label("Network file").fill(network.replace("addresses", "address"))
    page.get_by_label("software mirror").check()
    expect(question(page)).to_contain_text(re.compile("`address`.*line 3"))
    page.get_by_label("Network file").fill(network)
    page.get_by_label("SSH keys").fill("")
    expect(question(page)).to_contain_text(re.compile(r"a new mirror.*203\.0\.113\.7/24"))
    page.get_by_label("User data").fill("#cloud-config\npassword: secret\n")
    page.get_by_label("Image", exact=True).fill(f"file://{images}/mistyped.raw")
    with page.expect_request(lambda request: request.method == "POST" and "/bulk/deploy?" in request.url) as sent:
        press(page, "Erase and deploy")
    deploy = (sent.value.post_data_json or {})["deploy"]
    assert (deploy["mirror"], deploy["network"], deploy["ssh_keys"]) == (True, network, []), deploy
    expect(page.locator(".panel")).to_contain_text("mistyped.raw")


def an_edit_has_current_values_and_a_preview(page: Page) -> None:
    ask("/admin/v1/racks/assign", "POST", {"select": "sim-00000", "rack": None})
    before = ask("/v1/nodes/sim-00000")
    open_machine(page, "sim-00000")
    press_in_menu(page, "Edit")
    expect(page.get_by_label("Resource class")).to_have_value("baremetal")
    expect(question(page)).to_contain_text(before["driver_info"]["ipmi_address"])
    press(page, "Preview")
    expect(question(page)).to_contain_text("No field is changed.")
    page.get_by_label("Name", exact=True).fill("web")
    page.get_by_label("New BMC address").fill("127.9.9.9")
    page.get_by_label("Password of that BMC").fill("password")
    press(page, "Preview")
    expect(question(page)).to_contain_text('name: "sim-00000" -> "web"')
    expect(question(page)).to_contain_text(re.compile(r'rack: "127\.\S+" -> "127\.9\.9\.0/24"'))
    press(page, "Cancel")
    assert ask("/v1/nodes/sim-00000")["driver_info"] == before["driver_info"]

    press_in_menu(page, "Edit")
    page.get_by_label("New BMC address").fill(before["driver_info"]["ipmi_address"])
    page.get_by_label("Password of that BMC").fill("mistyped")
    press(page, "Preview")
    press(page, "Save")
    expect(page.locator("#trouble")).to_contain_text(re.compile("saved, but.*refused"))
    page.locator("#trouble button").click()


def a_headline_is_one_line(page: Page) -> None:
    ask("/v1/machines/1/credentials", "PUT", {"username": "admin", "password": "rotated"}, control)
    ask("/v1/machines/1/sessions", "DELETE", None, control)
    ask("/admin/v1/nodes/sim-00001/sync", "POST")
    page.goto(base)
    problem = page.locator(".problems li", has_text="login refused")
    expect(problem.locator("h3")).to_have_text(re.compile(r"^\d machines?: login refused by the BMC · began .* ago$"))
    expect(problem.locator(".error")).to_contain_text("refused user admin")


def waiting_work_has_no_rescue_and_an_ageing_lock(page: Page) -> None:
    set_fault(3, "no-boot")
    set_field("sim-00003", "/inspect_interface", "agent")
    for target, state in (("manage", "manageable"), ("inspect", "inspect wait")):
        ask("/v1/nodes/sim-00003/states/provision", "PUT", {"target": target})
        eventually(lambda: ask("/v1/nodes/sim-00003")["provision_state"], state)
    open_machine(page, "sim-00003")
    expect(page.get_by_role("button", name="Abort")).to_be_visible()
    expect(page.locator("h1 ~ .actions")).not_to_contain_text(re.compile("rescue", re.IGNORECASE))

    def refuses_spaces(button: str) -> None:
        page.get_by_role("button", name=button, exact=True).first.click()
        page.fill("#ask-input", "  ")
        page.click("#ask-yes")
        assert page.locator("#ask-input").evaluate("input => input.validationMessage") == "Type more than spaces."
        press(page, "Cancel")

    refuses_spaces("Set maintenance")
    lock = {"node": "a", "purpose": "b", "action": "c", "holder": "d", "age_ms": 20000, "remaining_ms": 60000}
    page.route("**/admin/v1/locks", lambda route: route.fulfill(json={"total": 1, "locks": [lock]}))
    page.get_by_role("link", name="Cluster").click()
    expect(page.locator("tr", has_text="Break")).to_contain_text(re.compile(r"d2[1-9] sin 5\d s"), timeout=10000)
    refuses_spaces("Break")


def an_erasure_has_its_record_also_after_a_removal(page: Page) -> None:
    open_machine(page, "sim-00007")
    press_in_menu(page, "Erase and release")
    page.click("#ask-yes")
    record = page.locator(".panel li", has_text="Record of the erasure of sim-00007").locator("p")
    expect(record).to_contain_text("/dev/")
    text = record.inner_text()
    press_in_menu(page, "Remove")
    page.click("#ask-yes")
    expect(page.locator(".history:visible p")).to_contain_text(["deleted the node", text])


def an_enrollment_counts_its_changes_and_names_its_controls(page: Page) -> None:
    def preview(number: int) -> None:
        machine = ask(f"/v1/machines/{number}", server=control)
        bmc = machine["redfish"] or f"ipmi://{machine['ipmi']}"
        content = f"name,bmc\nsim-{number:05},{bmc}\n".encode()
        page.get_by_label("File").set_input_files({"name": "rack.csv", "mimeType": "text/csv", "buffer": content})

    page.goto(base + "/#/add")
    preview(7)
    expect(page.locator("#view")).to_contain_text("give defaults (“BMC user”)")
    page.get_by_label("BMC user").fill("admin")
    page.get_by_label("BMC password").fill("password")
    preview(2)
    expect(page.locator("#view")).to_contain_text("There is nothing to add or to update.")

    # A cancelled machine has not failed.
    bulk("remove", "sim-00002")
    press(page, "Preview")
    expect(page.locator("#view")).to_contain_text("1 new")
    ask("/v1/machines/2/faults", "PUT", {"kind": "slow", "min_ms": 200, "max_ms": 200}, control)
    press(page, "Add 1 machine")
    eventually(lambda: len(ask("/admin/v1/operations")["operations"]), 1)
    ask(f"/admin/v1/operations/{ask('/admin/v1/operations')['operations'][0]['id']}/cancel", "POST")
    expect(page.locator(".panel h2 span")).to_have_text("Add machines: 0 of 1 done, 1 cancelled")


def the_fleet_finds_the_end_of_a_mac_address_and_keeps_its_order(page: Page) -> None:
    rows = page.locator(".nodes tbody tr")
    mac = ask("/v1/nodes/sim-00005/ports")["ports"][0]["address"]
    # Without its colon, the end could be a part of a name, and would select another machine too.
    for text, expected in ((mac[-5:], ["sim-00005"]), (mac[:5], []), (mac[-5:].replace(":", ""), [])):
        page.fill("#select", text)
        page.press("#select", "Enter")
        expect(page.locator("#view")).to_contain_text(f"match find={text}")
        expect(rows.get_by_role("link")).to_have_text(expected)
        expect(page.get_by_text("needs its last 4 digits")).to_be_visible(visible=not expected)
    page.goto(base + "/#/fleet")
    page.get_by_role("button", name=re.compile("^Node")).click()
    rows.first.get_by_role("link", name="sim-00007").click()
    page.go_back()
    expect(rows.first).to_contain_text("sim-00007")


with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    tab = browser.new_page()
    tab.set_default_timeout(TIMEOUT_S * 1000)
    wrong: list[str] = []
    tab.on("pageerror", lambda error: wrong.append(str(error)))
    # Each leaves the machines as the next one needs them.
    for check in (
        a_decision_takes_only_the_listed_machines,
        an_action_takes_only_the_listed_machines,
        the_fleet_finds_the_end_of_a_mac_address_and_keeps_its_order,
        a_cancelled_shutdown_reports_its_result,
        a_reinstallation_shows_its_mode_and_the_image_on_the_disk,
        a_deployment_takes_a_mirror_and_a_network_file_without_keys,
        an_edit_has_current_values_and_a_preview,
        a_headline_is_one_line,
        waiting_work_has_no_rescue_and_an_ageing_lock,
        an_erasure_has_its_record_also_after_a_removal,
        an_enrollment_counts_its_changes_and_names_its_controls,
    ):
        check(tab)
        assert not wrong, wrong
    browser.close()
