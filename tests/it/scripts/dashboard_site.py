"""A site is set up in a real browser, on a conductor that needs a login: from a file to deployed machines.

Usage: dashboard_site.py <admin URL with a login> <admin URL without one> <URL of an image> <control URL>

The cluster has four simulated machines, two with IPMI and two with Redfish. The script deletes their nodes first.
"""

import base64
import json
import re
import shutil
import sys
import urllib.request
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Route, expect, sync_playwright

base, open_base, image, control = sys.argv[1:5]
MARKUP = "<img src=x onerror=alert(1)>"
KEY = "ssh-ed25519 " + base64.b64encode(b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + bytes(range(32))).decode()
USER_DATA = "#cloud-config\npackages: [chrony]\n"
expect.set_options(timeout=60000)


def ask(path: str, method: str = "GET", body: object = None, server: str = open_base) -> Any:
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(server + path, method=method, data=data, headers=headers)
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.loads(response.read() or "null")


def states() -> dict[str, str]:
    return {node["name"]: node["provision_state"] for node in ask("/v1/nodes")["nodes"]}


lines = ["name;bmc;rack"]
for number in range(4):
    info = ask(f"/v1/nodes/sim-{number:05}")["driver_info"]
    bmc = info.get("redfish_address") or f"ipmi://{info['ipmi_address']}:{info['ipmi_port']}"
    lines.append(f"n{number};{bmc};r{number // 2}")
    ask(f"/v1/nodes/sim-{number:05}", "DELETE")
lines.append(f"bad;{MARKUP};r1")

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    page = browser.new_page()
    wrong: list[str] = []
    page.on("pageerror", lambda error: wrong.append(str(error)))
    observer = browser.new_page()
    observer.on("pageerror", lambda error: wrong.append(str(error)))
    view, panel, question = page.locator("#view"), page.locator(".panel"), page.locator("#ask-text")

    def check_accessibility() -> None:
        found = Axe().run(page).response["violations"]
        assert not found, [(one["id"], one["nodes"][0]["html"]) for one in found]

    def erase_and_deploy() -> Any:
        with page.expect_request("**/bulk/deploy?widen=*") as request:
            page.get_by_role("button", name="Erase and deploy").click()
        return json.loads(request.value.post_data or "")["deploy"]

    # An empty site leads to the form, which needs a login.
    page.goto(base)
    page.get_by_role("button", name="Sign in").click()
    for password in ("mistyped", "sesame"):
        page.fill("#user", "me")
        expect(page.get_by_text("the password was refused")).to_be_visible(visible=password == "sesame")
        page.fill("#password", password)
        page.get_by_role("button", name="Sign in").click()
    view.get_by_role("link", name="Add machines").click()
    page.get_by_label("BMC user").fill("admin")
    page.get_by_label("BMC password").fill("password")
    content = "\r\n".join(lines).encode("utf-16")
    page.get_by_label("File").set_input_files({"name": "rack.csv", "mimeType": "text/csv", "buffer": content})

    # The preview names the bad row and the certificates, and changes nothing.
    page.get_by_role("button", name="Preview").click()
    expect(view).to_contain_text("4 new · 1 with errors")
    expect(view.locator("tbody tr").first).to_contain_text("line 6")
    assert view.locator("img").count() == 0
    check_accessibility()
    assert states() == {}

    # Machines are not added unless their certificates are trusted.
    page.get_by_role("button", name="Add 4 machines").click()
    expect(panel).to_contain_text("2 of 5 done, 3 failed")
    expect(panel.locator(".problems")).to_contain_text("accept it with “Trust the certificates”")
    assert states() == {"n0": "manageable", "n1": "manageable"}
    with page.expect_response("**/enroll/preview") as previewed:
        page.get_by_role("button", name="Preview").click()
    page.get_by_label("Trust the certificates of 2 machines").check()
    with page.expect_request("**/admin/v1/enroll") as enrolled:
        page.get_by_role("button", name="Add 2 machines").click()
    # With this, an emergency stop after the preview wins.
    assert (enrolled.value.post_data_json or {})["as_of"] == previewed.value.json()["as_of"]
    expect(panel).to_contain_text("4 of 5 done, 1 failed")

    # Three machines are selected as a range, and deployed. One of them is in maintenance.
    ask("/v1/nodes/n1/maintenance", "PUT", {"reason": MARKUP})
    static = {"op": "add", "path": "/extra/static_address", "value": {"address": "192.0.2.7/24"}}
    ask("/v1/nodes/n0", "PATCH", [static])
    ask("/v1/nodes/n1", "PATCH", [{"op": "add", "path": "/properties/root_device", "value": {"model": MARKUP}}])
    page.get_by_role("link", name="Select machines in the fleet").click()
    deploy = page.get_by_role("button", name="Deploy", exact=True)
    expect(deploy).to_be_disabled()
    page.get_by_label("Select n0").click()
    page.get_by_label("Select n2").click(modifiers=["Shift"])
    deploy.click()
    expect(question).to_contain_text(
        re.compile("3 machines: n0, n1, n2.*image overwrites the root disk.*destroys data")
    )
    plans = question.locator("tbody tr")
    expect(plans).to_have_text([re.compile(one) for one in (r"^n0the smallest.*192\.0\.2\.7/24$", "^n1", "^n2.*DHCP$")])
    expect(plans.nth(1).locator("td")).to_have_text(["n1", f"model={MARKUP}: unknown", "the ramdisk finds it", "DHCP"])
    expect(question).to_contain_text(re.compile("has no gateway.*1 machine: n0"))
    page.get_by_label("User data").fill(USER_DATA)
    page.get_by_label("Image", exact=True).fill(image)
    page.get_by_label("SSH keys").fill(KEY)
    check_accessibility()

    # Whoever is refused a rollout is asked again, and deploys from the tab.
    page.route("**/bulk/deploy?widen=*", lambda route: route.fulfill(status=403, json={"error": "refused"}), times=1)
    sent = erase_and_deploy()
    assert (sent["user_data"], sent["wait_minutes"]) == (USER_DATA, 20)
    expect(question).to_contain_text("only for administrators. This deployment needs the tab to stay open")
    assert set(states().values()) == {"manageable"}
    observer.goto(open_base + "/#/operations")
    # The first machine must not finish before both dashboards have shown its deployment.
    ask("/v1/machines/0/faults", "PUT", {"kind": "busy"}, control)
    page.get_by_role("button", name="Erase and deploy").click()
    expect(panel.locator("tr", has_text="n0")).to_contain_text("deploying")
    expect(observer.locator("tr", has_text="Client of conductor-2")).to_contain_text(re.compile("of 3.*Deploy.*by me"))
    ask("/v1/faults", "DELETE", None, control)
    # The deployment goes on in another view.
    page.get_by_role("link", name="Racks").click()
    expect(page.locator(".rack", has_text="r1")).to_contain_text(re.compile("n2.*active.*n3.*manageable"))
    page.get_by_role("link", name="Fleet").click()
    expect(panel).to_contain_text("2 of 3 deployed, 1 skipped")
    expect(panel.locator(".problems")).to_contain_text(f"in maintenance: {MARKUP}")
    check_accessibility()
    assert states() == {"n0": "active", "n1": "manageable", "n2": "active", "n3": "manageable"}
    row = page.locator("tr", has=page.get_by_label("Select n0"))
    expect(row).to_contain_text(re.compile(r"active.*192\.0\.2\.7.*16 GiB.*107 GB.*disk\.raw"))
    expect(page.locator("tr", has=page.get_by_label("Select n2"))).to_contain_text("198.18.0.3")

    # A machine in use is overwritten only on request.
    deployed_at = ask("/v1/nodes/n2")["provision_updated_at"]
    row.get_by_role("link").click()
    expect(view).to_contain_text(re.compile(r"Memory16 GiB.*Imagedisk\.raw"))
    expect(view).to_contain_text(re.compile(r"Systemcame up at 192\.0\.2\.7 .* ago, port 02:5a:"))
    # Redfish is faster than IPMI.
    page.goto(base + "/#/node/n2")
    expect(view).to_contain_text("Memory64 GiB")
    offered = view.locator("h1 ~ .actions").get_by_role("button")
    expect(offered).to_have_text(["Shut down", "Soft reboot", "Set maintenance"])

    # Its destructive actions are in a menu, which needs no mouse.
    more = view.get_by_text("More", exact=True)
    more.press("Enter")
    expect(offered).to_contain_text(["Deploy", "Cut power", "Hard reboot", "Release"])
    expect(page.get_by_role("button", name="Power on")).to_be_hidden()
    check_accessibility()
    page.keyboard.press("Tab")
    expect(deploy).to_be_focused()
    page.keyboard.press("Escape")
    expect(deploy).to_be_hidden()
    expect(more).to_be_focused()

    # The tab also runs the deployment for too many machines.
    def preview(changes: dict[str, object]) -> None:
        def change(route: Route) -> None:
            route.fulfill(json=route.fetch().json() | changes)

        page.route("**/bulk/deploy?*", change, times=1)
        more.click()
        deploy.click()

    preview({"matching": 20001, "active": 20001})
    expect(question).to_contain_text("up to 20,000 machines. This deployment needs the tab")
    page.get_by_role("button", name="Erase and deploy").click()
    expect(question).to_be_visible()
    page.get_by_label("Overwrite 20,001 machines").check()
    page.get_by_label("Wait up to").uncheck()
    assert "wait_minutes" not in erase_and_deploy()
    expect(panel).to_contain_text("1 of 1 deployed")
    assert ask("/v1/nodes/n2")["provision_updated_at"] != deployed_at
    assert ask("/admin/v1/rollouts")["rollouts"] == []

    # The image and the key outlast the page. Nothing else is stored, except the random value of the sign-in.
    def stored() -> Any:
        found = page.evaluate("() => ({ ...localStorage })")
        assert re.fullmatch(r"\d+(-\d+){3}", found.pop("session"))
        return {name: json.loads(text) for name, text in found.items()}

    def mock_deployment(source: str, checksum: str) -> None:
        summary = {"total": 1, "done": 1, "failed": 0}
        page.route("**/bulk/deploy?widen=*", lambda route: route.fulfill(body=json.dumps(summary) + "\n"), times=1)
        panel.get_by_role("button", name="Close").click()
        more.click()
        deploy.click()
        page.get_by_label("Image", exact=True).fill(source)
        page.get_by_label("Checksum").fill(checksum)
        page.get_by_label("Overwrite 1 machine").check()
        erase_and_deploy()
        expect(panel.get_by_role("button", name="Close")).to_be_visible()

    other = "https://images.example.org/a.raw"
    mock_deployment(other, "sha256:00")
    mock_deployment(other + "?signature=secret", "")
    mock_deployment(other, "https://me:secret@images.example.org/SHA256SUMS")
    assert stored() == {"recent-images": [[other, "sha256:00"], [image, ""]], "recent-keys": [[KEY]]}
    page.reload()
    more.click()
    deploy.click()
    page.get_by_label("Recent images").select_option(index=1)
    expect(page.get_by_label("Checksum")).to_have_value("sha256:00")
    # The deployments below use these values.
    page.get_by_label("Recent images").select_option(index=2)
    page.get_by_label("Recent keys").select_option(index=1)
    expect(page.get_by_label("Image", exact=True)).to_have_value(image)
    expect(page.get_by_label("SSH keys")).to_have_value(KEY)
    check_accessibility()
    page.get_by_role("button", name="Forget all").click()
    assert stored() == {}
    page.get_by_role("button", name="Cancel").click()

    # A system that has not reported is marked. The simulated ones report at once.
    def silence(route: Route) -> None:
        route.fulfill(json=route.fetch().json() | {"address": [None], "silent": [0]})

    page.route("**/fleet?select=n0&*", silence)
    page.goto(base + "/#/fleet?select=n0")
    expect(row).to_contain_text("not reported")

    # Otherwise it is a rollout. Of two machines of one model, the second waits for the first.
    def start_rollout(select: str) -> None:
        page.goto(f"{base}/#/fleet?select={select}")
        expect(view).to_contain_text("2 of 4 nodes")
        deploy.click()
        expect(page.get_by_label("one machine of each model")).to_be_checked()
        page.get_by_label("keep the data disks").check()
        expect(question).to_contain_text(re.compile("other disks keep their data.*that of the system"))
        expect(page.locator("#ask-yes")).to_have_text("Reinstall")
        page.get_by_label("Overwrite 1 machine").check()
        expect(page.get_by_label("Machines at once")).to_have_value("1")
        expect(question).to_contain_text("up to 1 can be down at once. It stops after 1 failure.")
        page.get_by_role("button", name="Erase and deploy").click()

    ask("/v1/nodes/n1/maintenance", "DELETE")
    # The first must not finish before the click on "Pause".
    ask("/v1/machines/0/faults", "PUT", {"kind": "busy"}, control)
    start_rollout("n0,n1")
    expect(page.locator(".rollout h2")).to_contain_text("1 not started")
    page.get_by_role("button", name="Pause").click()
    expect(page.locator(".rollout h2")).to_contain_text(re.compile("paused.*1 not started"))
    ask("/v1/faults", "DELETE", None, control)
    page.get_by_role("button", name="Cancel rollout").click()
    page.locator("#ask-yes").click()
    expect(page.locator(".rollout h2")).to_contain_text("Rollout 1 cancelled")
    # A failure of the first stops it.
    missing = {"op": "add", "path": "/driver_info/redfish_system_id", "value": "/redfish/v1/Systems/missing"}
    ask("/v1/nodes/n2", "PATCH", [missing])
    start_rollout("n2,n3")
    expect(page.locator(".rollout")).to_contain_text(re.compile(r"disk\.raw.*Stopped after.*n2failed.*n3waiting"))
    check_accessibility()

    # Its last machine is started and deployed after the tab is closed.
    page.close()
    observer.get_by_role("link", name="Attention").click()
    expect(observer.locator("#view")).to_contain_text("rollout stopped by failures")
    observer.get_by_role("link", name="Operations").click()
    assert states()["n3"] == "manageable"
    observer.get_by_role("link", name="Rollout 2").click()
    observer.get_by_role("button", name="Resume").click()
    expect(observer.locator("#ask-text")).to_contain_text("destroys data on their disks")
    observer.locator("#ask-yes").click()
    expect(observer.locator(".rollout h2")).to_contain_text("finished1 of 2 done, 1 failed")
    expect(observer.locator("tr", has_text="Rollout 1")).to_contain_text("cancelled1 of 2 done, 1 not started")
    assert states().items() >= {("n0", "active"), ("n1", "manageable"), ("n3", "active")}
    assert not wrong, wrong
    browser.close()
