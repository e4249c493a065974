"""The dashboard in a real browser.

Usage: dashboard.py <admin URL> <simulator URL>

It prints `kill` when the conductor of the dashboard is to die, and reads a line once it has.
"""

import json
import pathlib
import re
import shutil
import sys
import urllib.request
from typing import Any, Literal

import jsonschema
import openapi_spec_validator
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, Route, expect, sync_playwright

base, control = sys.argv[1:]
MARKUP = "<img src=x onerror=document.title='attacked'>"
SCREENS: list[tuple[Literal["light", "dark"], int]] = [("light", 1280), ("dark", 1280), ("light", 390)]
VIEWS = {
    "#/": "Needs attention",
    "#/fleet": "10 nodes",
    "#/fleet?select=maintenance%3Dyes": "1 of 10 nodes",
    "#/events": "5none: events need Redfish, and the driver is ipmi",
    "#/racks": "1 with 10 machines",
    "#/add": "Add machines from a file",
    "#/baselines": "setting BootRetryEnabled" + MARKUP,
    "#/operations/1": "skipped: its state has changed",
    "#/operations": "Rollout 1finished0 of 1 done, 1 failedBaseline CUSTOM_WEB",
    "#/cluster": "conductor-2",
    "#/node/sim-00005": "Fan 20 RPMCritical",
    "#/node/sim-00003": MARKUP,
}


def ask(path: str, method: str = "GET", body: object = None) -> Any:
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(base + path, method=method, data=data, headers=headers)
    with urllib.request.urlopen(request, timeout=20) as answer:
        return answer.read()


def tables_fit(page: Page) -> None:
    """A table scrolls in its own box, so the width of the page does not show that it is cut off."""
    hidden = page.locator(".scroll").evaluate_all("all => all.map(one => one.scrollWidth - one.clientWidth)")
    assert not any(hidden), (page.url, page.viewport_size, hidden)


# What Grafana and the alerts ask for is told.
metrics = ask("/metrics").decode()
docs = pathlib.Path(__file__).parents[3] / "docs"
askers = "\n".join((docs / file).read_text() for file in ("alerts.yml", "grafana.json"))
wanted = set(re.findall(r"baton_[a-z_]+", askers))
missing = [name for name in wanted if f"# TYPE {name.removesuffix('_total')} " not in metrics]
assert len(wanted) > 8 and not missing, missing

settings = [{"name": "BootRetry", "value": MARKUP}]
step = {"interface": "bios", "step": "apply_configuration", "order": 1, "args": {"settings": settings}}
ask("/v1/runbooks", "POST", {"name": "CUSTOM_WEB", "steps": [step], "extra": {"baseline": True}})
ask("/v1/nodes/sim-00007/traits/CUSTOM_WEB", "PUT")
# The node is not active, so the rollout fails without changing it.
ask("/admin/v1/rollouts", "POST", {"runbook": "CUSTOM_WEB", "nodes": {"sim-00007": {"provision_state": "active"}}})

# The answers are those that the admin API describes.
ask("/admin/v1/nodes/sim-00009/pin", "PUT", {"conductor": "conductor-2"})
described = json.loads(ask("/admin/v1/openapi.json"))
openapi_spec_validator.validate(described)
components = described["components"]
for schema in components["schemas"].values():
    schema["unevaluatedProperties"] = False
for path, methods in described["paths"].items():
    answer = methods.get("get", {}).get("responses", {}).get("200", {}).get("content", {}).get("application/json")
    if answer:
        asked = path.replace("{node}", "sim-00009").replace("{action}", "on?select=*").replace("{rollout}", "1")
        asked = asked.replace("/details", "/details?nodes=sim-00009")
        jsonschema.validate(json.loads(ask(asked)), answer["schema"] | {"components": components})

ask("/v1/nodes/sim-00003/maintenance", "PUT", {"reason": MARKUP})
with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    wrong: list[str] = []
    for scheme, width in SCREENS:
        for former in browser.contexts:
            former.close()
        context = browser.new_context(color_scheme=scheme, viewport={"width": width, "height": 900})
        page = context.new_page()
        page.on("console", lambda message: wrong.append(message.text))
        page.on("pageerror", lambda error: wrong.append(str(error)))
        for place, seen in VIEWS.items():
            page.goto(base + "/" + place)
            expect(page.locator("#view")).to_contain_text(seen, timeout=20000)
            # The views are one document, which needs the large script only once.
            axe = Axe("null") if page.evaluate("'axe' in window") else Axe()
            found = axe.run(page).response["violations"]
            assert not found, (place, scheme, width, [(one["id"], one["nodes"][0]["html"]) for one in found])
            too_wide = page.evaluate("document.documentElement.scrollWidth - innerWidth")
            assert too_wide <= 0, (place, width, too_wide)
            tables_fit(page)
    site = json.loads(ask("/admin/v1/summary"))["site"]
    assert page.title() == f"sim-00003 · {site} · baton", "what users write is run"
    expect(page.locator("header #site:visible")).to_have_text(site)

    # The fleet fits with all its columns, and with values as long as those of a real site.
    full = json.loads(ask("/admin/v1/fleet"))
    full |= {"address": ["198.51.100.123"] * 10, "groups": ["room-2"], "group": [0] * 10}
    full["conductors"] = [f"{host}.dc1.example.org" for host in full["conductors"]]
    details = json.loads(ask("/admin/v1/fleet/details?nodes=" + ",".join(full["name"])))
    for one in details["nodes"]:
        one.update(model="ProLiant DL380 Gen10 Plus", image="Rocky-9-GenericCloud-Base.latest.x86_64.qcow2")
        one.update(cpus=128, memory_mb=1 << 20, disk_bytes=[480e9] + [1.92e12] * 4)
    sized = browser.new_page(viewport={"width": 1280, "height": 900})
    sized.route("**/admin/v1/fleet?*", lambda route: route.fulfill(json=full))
    sized.route("**/admin/v1/fleet/details?*", lambda route: route.fulfill(json=details))
    sized.goto(base + "/#/fleet")
    expect(sized.locator("tbody")).to_contain_text("GenericCloud", timeout=20000)
    expect(sized.locator("th:visible")).to_have_count(14)
    tables_fit(sized)
    sized.set_viewport_size({"width": 390, "height": 900})
    tables_fit(sized)
    # A phone shows every value of a conductor, with its title.
    sized.goto(base + "/#/cluster")
    expect(sized.get_by_role("cell", name=re.compile(r"^Address ?127\.")).first).to_be_visible(timeout=20000)
    expect(sized.locator("tbody tr").first.locator("td:visible")).to_have_count(11)
    sized.close()

    # What a BMC has logged is shown, and only as text.
    page.goto(base + "/#/node/sim-00005")
    log = page.locator("section", has=page.get_by_role("heading", name="Event log"))
    expect(log).to_contain_text("CriticalFan 2 has stopped.", timeout=20000)
    told = json.loads(ask("/admin/v1/nodes/sim-00005/sensors"))
    told["log"] |= {"total": 4096, "entries": [{"at": None, "severity": "OK", "message": MARKUP}]}
    page.route("**/sim-00005/sensors", lambda route: route.fulfill(json=told))
    page.reload()
    expect(log).to_contain_text(re.compile(f"the newest 1 of 4,096.*{re.escape(MARKUP)}"), timeout=20000)

    # What holds a machine up is at the top of its view.
    known = json.loads(ask("/admin/v1/nodes/sim-00005"))
    known["live"] |= {"boot_problem": MARKUP, "bmc_error": "user `root` is locked", "waiting_for": "the agent"}
    page.route("**/admin/v1/nodes/sim-00005", lambda route: route.fulfill(json=known))
    notices = [f"Boot: {MARKUP}", "Last error of the BMC: user root is locked", "Waiting for: the agent"]
    expect(page.locator(".notice:not(.alarm)")).to_have_text(notices, timeout=20000)
    expect(page.locator(".notice").first).to_contain_text(re.compile("Hardware health Critical.*baton node sim-00005"))

    # The number of machines without events leads to their names and to the reasons.
    other = browser.new_page()
    other.on("pageerror", lambda error: wrong.append(str(error)))
    template = json.loads(ask("/admin/v1/nodes/sim-00005"))
    quiet = template["live"] | {"events": None, "no_events_because": None}
    sources: list[tuple[dict[str, Any], str]] = [
        ({"live": quiet | {"events": "subscription"}}, "by subscription"),
        ({"live": quiet | {"no_events_because": MARKUP}}, f"none: {MARKUP}"),
        ({"live": quiet, "maintenance": True}, "none: the node is in maintenance"),
        ({"live": quiet | {"confirmed_age_ms": None}}, "none: its conductor has not read the power state yet"),
        ({"live": None, "live_unknown_because": "no response"}, "unknown: no response"),
    ]
    other.route(
        re.compile("/admin/v1/nodes/sim-0000[5-9]$"),
        lambda route: route.fulfill(json=template | sources[int(route.request.url[-1]) - 5][0]),
    )
    other.goto(base)
    # Its tile is there only if some machine has events.
    expect(other.locator(".figures")).to_contain_text("Oldest power state", timeout=20000)
    expect(other.get_by_text("With BMC events")).to_have_count(0)
    staleness = json.loads(ask("/admin/v1/staleness")) | {"events": {"stream": 0, "subscription": 1}}
    other.route("**/staleness?*", lambda route: route.fulfill(json=staleness))
    other.get_by_role("link", name=re.compile(r"^\d+ without$")).click()
    for at, source in enumerate(sources, 5):
        expect(other.locator("tr", has_text=f"sim-0000{at}")).to_contain_text(source[1], timeout=20000)
    # It says how many machines of a large fleet it has left out.
    other.route("**/fleet?*", lambda route: route.fulfill(json={"matching": 5001, "name": ["sim-00007"]}), times=2)
    other.get_by_role("button", name="Check again").click()
    expect(other.locator("tbody")).to_contain_text("5,000not checked", timeout=20000)
    other.get_by_role("link", name="sim-00007").click()
    expect(other.locator("#view")).to_contain_text("BMC eventsnone: the node is in maintenance", timeout=20000)
    # The fleet passes its selector on, and a fleet without IPMI is no error.
    other.route("**/fleet?select=*ipmi*", lambda route: route.fulfill(status=404, json={"error": "no such driver"}))
    other.goto(base + "/#/fleet?select=sim-00005")
    other.get_by_role("link", name="BMC events").click()
    expect(other.locator("tbody tr")).to_have_text(["1by subscriptionsim-00005"], timeout=20000)

    # The map of 100 racks has them in numeric order, with cells that are large enough for a symbol.
    large = json.loads(ask("/admin/v1/fleet"))
    large |= {column: [0] * 4000 for column in ("state", "conductor", "group", "power", "care")}
    large |= {"total": 4000, "matching": 4000, "name": [f"n{at}" for at in range(4000)]}
    large |= {"racks": [f"r{at}" for at in range(100)], "rack": [at // 40 for at in range(4000)]}
    watches: list[Route] = []

    def hold(route: Route) -> None:
        watches.append(route)

    other.route("**/admin/v1/watch", hold)
    # Later requests get no response, so that no refresh draws the map again.
    other.route("**/admin/v1/fleet?*", lambda _: None)
    other.route("**/admin/v1/fleet?*", lambda route: route.fulfill(json=large), times=1)
    other.evaluate("""() => {
      window.drawn = { fillRect: [], fillText: [] };
      for (const method of Object.keys(drawn)) {
        const real = CanvasRenderingContext2D.prototype[method];
        CanvasRenderingContext2D.prototype[method] = function (...all) {
          drawn[method].push(all);
          real.apply(this, all);
        };
      }
    }""")
    other.get_by_role("link", name="Fleet", exact=True).click()
    expect(other.locator("#view")).to_contain_text("and 3,800 more", timeout=20000)
    # A scroll bar can change the width, and the map follows in the next frame.
    other.evaluate("() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    headings = other.evaluate("() => drawn.fillText.splice(0).map(([text]) => text)")
    assert headings[:3] == ["rack=r0 · 40", "rack=r1 · 40", "rack=r2 · 40"], headings[:3]
    cell = other.evaluate("() => drawn.fillRect.splice(0).at(-1)")
    assert cell[2] >= 8, cell
    # A change draws only the cell of its machine.
    change = {"name": "n3999", "provision_state": "error", "care": 3}
    watches[0].fulfill(content_type="text/event-stream", body=f"event: node\ndata: {json.dumps(change)}\n\n")
    other.wait_for_function("() => drawn.fillText.some(([text]) => text === '!')")
    assert other.evaluate("() => drawn.fillRect") == [cell]

    # An old rollout is listed until it has ended, and a link to a removed one shows no other.
    rollout = json.loads(ask("/admin/v1/rollouts"))["rollouts"][0]
    rollouts = [rollout | {"id": number} for number in range(20, 0, -1)]
    rollouts[-1] |= {"status": "stopped", "image": MARKUP}
    other.route("**/admin/v1/rollouts", lambda route: route.fulfill(json={"rollouts": rollouts}))
    other.goto(base + "/#/operations/99")
    expect(other.get_by_text("There is no rollout 99.")).to_be_visible(timeout=20000)
    expect(other.locator("tbody tr")).to_have_count(11)
    expect(other.locator("tbody tr").last).to_contain_text(f"Deploy {MARKUP}")
    other.close()

    # The table is in the order of a column. A typing error is no failure of the conductor.
    page.goto(base + "/#/fleet")
    rows = page.locator("tbody tr")
    expect(rows.first).to_contain_text("sim-00000")
    # A phone has rows on its first screen.
    expect(rows.nth(4)).to_be_in_viewport(ratio=1)
    for _ in range(2):
        page.get_by_role("button", name=re.compile("^Node")).click()
    expect(rows.first).to_contain_text("sim-00000")
    page.get_by_role("button", name=re.compile("^Node")).click()
    expect(rows.first).to_contain_text("sim-00009")
    page.goto(base + "/#/fleet?select=state%3Dbroken")
    expect(page.locator("#view")).to_contain_text("invalid state 'broken'")
    expect(page.locator("#offline")).to_be_hidden()
    # Whose MAC address is this?
    mac = json.loads(ask("/v1/nodes/sim-00004/ports"))["ports"][0]["address"]
    page.goto(base + "/#/fleet?select=" + mac)
    expect(page.locator("#view")).to_contain_text("1 of 10 nodes")
    expect(rows.first).to_contain_text("sim-00004")
    # A refusal is expected there, and the browser reports it.
    wrong = [text for text in wrong if "400" not in text]
    assert not wrong, wrong
    # A word that names no node is searched for, and an action takes what is shown.
    page.fill("#select", "M-00006 power=off")
    page.press("#select", "Enter")
    expect(page.locator("#select")).to_have_value("find=M-00006 power=off", timeout=20000)
    expect(page).to_have_url(base + "/#/fleet?select=find%3DM-00006+power%3Doff")
    expect(rows).to_have_text([re.compile("^sim-00006")], timeout=20000)
    page.get_by_role("button", name="Power on").click()
    expect(page.locator("#ask-text")).to_contain_text("1 machine: sim-00006.", timeout=20000)
    page.locator("#ask-no").click()
    wrong = [text for text in wrong if "404" not in text]

    # Machines are selected as in a shell, and switched on after a look at which they are.
    page.goto(base + "/")
    page.keyboard.press("/")
    page.keyboard.type("sim-0000[1-3]")
    page.keyboard.press("Enter")
    page.get_by_role("button", name="Power on").click()
    expect(page.locator("#ask-text")).to_contain_text("2 machines: sim-00001, sim-00002")
    expect(page.locator("#ask").get_by_text(f"Site: {site}")).to_be_visible()
    expect(page.locator("#ask-text")).to_contain_text("Skipped because they are in maintenance or leak: 1")
    page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text("2 of 2 done", timeout=20000)
    # The picture follows without a reload.
    page.goto(base + "/#/node/sim-00001")
    expect(page.locator("#view")).to_contain_text("power on", timeout=20000)
    assert json.loads(ask("/v1/nodes/sim-00003"))["power_state"] == "power off"

    # A power-off after the preview wins.
    page.goto(base + "/#/fleet?select=sim-00002")
    expect(page.locator("#view")).to_contain_text("1 machine matching sim-00002")
    page.get_by_text("More", exact=True).click()
    page.get_by_role("button", name="Hard reboot").click()
    expect(page.locator("#ask-text")).to_contain_text(re.compile("1 machine: sim-00002.*is not shut down"))
    ask("/admin/v1/bulk/emergency-off", "POST", {"select": "sim-00002"})
    page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text("0 of 1 done, 1 failed", timeout=20000)
    assert json.loads(ask("/v1/nodes/sim-00002"))["power_state"] == "power off"

    # Check boxes choose among the rows. A machine in maintenance is not switched, even if it is the only one.
    page.goto(base + "/#/fleet")
    page.get_by_label("Select all rows").check()
    page.get_by_label("Select sim-00002").click()
    page.get_by_label("Select sim-00008").click(modifiers=["Shift"])
    # The choice outlasts another grouping.
    page.get_by_text("Map", exact=True).click()
    page.locator("label", has_text="by ").locator("select").select_option("state")
    expect(page.locator("#view")).to_contain_text("3 machines selected")
    page.get_by_text("More", exact=True).click()
    page.get_by_role("button", name="Set rack").click()
    page.locator("#ask-input").fill("r9")
    page.locator("#ask-yes").click()
    expect(page.locator("tr", has_text="r9")).to_contain_text(["sim-00000", "sim-00001", "sim-00009"], timeout=20000)
    expect(page.locator("tr", has_text="r9")).to_have_count(3)
    page.get_by_role("button", name="Clear").click()
    page.get_by_label("Select sim-00003").check()
    page.get_by_role("button", name="Power on").click()
    expect(page.locator("#trouble")).to_contain_text("All selected machines are in maintenance")
    page.locator("#trouble button").click()
    # The table says what is wrong, and not only by a colour.
    expect(page.locator("tr", has_text="sim-00005")).to_contain_text("hardware health Critical", timeout=20000)

    # A machine that is switched off during a hold waits, until the button starts it.
    page.goto(base + "/")
    page.get_by_role("button", name="Hold corrections").click()
    page.locator("#ask-input").fill(MARKUP)
    page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text(
        re.compile("hold on all power corrections.*" + re.escape(MARKUP)), timeout=20000
    )
    urllib.request.urlopen(
        urllib.request.Request(control + "/v1/machines/1/power", b'{"state": "off"}', method="PUT")
    ).close()
    ask("/admin/v1/nodes/sim-00001/sync", "POST")
    expect(page.locator("#view")).to_contain_text("switched off while corrections were held", timeout=20000)
    assert not Axe().run(page).response["violations"]
    page.get_by_role("button", name="Resume all").click()
    expect(page.locator("#ask-text")).to_contain_text("1 machine: sim-00001")
    page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text("not held", timeout=20000)
    page.goto(base + "/#/node/sim-00001")
    state = re.compile("^power on(?!; not corrected|, until its turn)")
    expect(page.locator("dd", has_text=state)).to_be_visible(timeout=20000)

    # An emergency reaches the machine in maintenance too.
    page.goto(base + "/#/fleet?select=sim-0000[1-3]")
    page.get_by_role("button", name="Emergency power-off").click()
    page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text("3 of 3 done", timeout=20000)

    # The buttons outside the menu ask the operating system.
    ask("/admin/v1/bulk/on", "POST", {"select": "sim-00004"})
    page.goto(base + "/#/fleet?select=sim-00004")
    expect(page.locator("#view")).to_contain_text("1 machine matching sim-00004")
    page.get_by_role("button", name="Shut down").click()
    with page.expect_request("**/bulk/soft-off"):
        page.locator("#ask-yes").click()
    expect(page.locator("#view")).to_contain_text("Shut down: 1 of 1 done", timeout=20000)
    assert json.loads(ask("/v1/nodes/sim-00004"))["power_state"] == "power off"
    assert not wrong, wrong

    # The conductor of the dashboard dies: the page says so, and where the others are.
    print("kill", flush=True)
    sys.stdin.readline()
    expect(page.locator("#offline")).to_contain_text("conductor-2", timeout=20000)
    expect(page.locator("#verdict")).to_have_text("No response from this conductor")
    browser.close()
