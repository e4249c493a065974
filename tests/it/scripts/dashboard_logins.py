"""The end of a login reaches every tab of a real browser.

Usage: dashboard_logins.py <admin URL with a login> <admin URL without one> <URL of an image> <simulator URL> <API URL>
"""

import json
import shutil
import sys
import urllib.request
from typing import Any

from playwright.sync_api import Page, expect, sync_playwright

base, open_base, _, _, api = sys.argv[1:6]
NODE = "sim-00002"
# As a tab that is asleep, which gets no events and runs no timers.
ASLEEP = """
const listen = window.addEventListener;
window.addEventListener = (type, ...rest) => type === 'storage' || listen(type, ...rest);
window.setInterval = () => 0;
"""
expect.set_options(timeout=60000)
users: set[str] = set()


def ask(path: str, method: str = "GET", body: object = None) -> Any:
    headers = {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(open_base + path, method=method, data=data, headers=headers)
    with urllib.request.urlopen(request, timeout=20) as response:
        return json.loads(response.read() or "null")


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()


def sign_in(page: Page, name: str, **more: object) -> None:
    expect(page.locator("#user")).to_be_visible()
    token = ask("/admin/v1/users", "POST", {"name": name, "role": "member", "replace": name in users, **more})["token"]
    users.add(name)
    page.fill("#user", name)
    page.fill("#password", token)
    press(page, "Sign in")
    expect(page.locator("#whoami")).to_contain_text(name)


def tab_of(page: Page) -> Page:
    """Opens the machine as a Ctrl-click in the map does, which copies the login."""
    with page.expect_popup() as opened:
        page.evaluate(f"window.open('#/node/{NODE}') && null")
    expect(opened.value.get_by_role("button", name="Power on")).to_be_visible()
    return opened.value


def shows_only_the_form(page: Page, was_refused: bool = False) -> None:
    expect(page.locator("#user")).to_be_visible()
    expect(page.get_by_text("Your login has expired, or was revoked.")).to_be_visible(visible=was_refused)
    expect(page.get_by_role("button")).to_have_text(["Sign in"])
    assert "sim-0" not in page.locator("body").inner_html()
    assert page.evaluate("sessionStorage.getItem('login')") is None


with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    wrong: list[str] = []
    # The admin endpoint shows most views without a login, and the port of the API none.
    for url in (base + "/", api + "/dashboard"):
        context = browser.new_context()
        context.on("weberror", lambda error: wrong.append(str(error.error)))
        first = context.new_page()

        # A view that reads only once is read again after the sign-in.
        first.goto(url + "#/events")
        if url.startswith(base):
            press(first, "Sign in")
        sign_in(first, "mia")
        expect(first.locator("#view")).to_contain_text("4 machines, at")

        # A sign-out reaches a tab with a running action, one that has left the page, and one that is asleep.
        asleep = tab_of(first)
        asleep.add_init_script(ASLEEP)
        asleep.reload()
        press(asleep, "Power on")
        expect(asleep.locator("#ask-yes")).to_be_visible()
        busy, away = tab_of(first), tab_of(first)
        busy.on("dialog", lambda dialog: wrong.append(f"the browser asks: {dialog.type}"))
        busy.route("**/bulk/retire", lambda route: None if route.request.method == "POST" else route.continue_())
        busy.locator("#view").get_by_text("More", exact=True).click()
        press(busy, "Retire")
        busy.locator("#ask").get_by_label("Reason").first.fill("too old")
        busy.click("#ask-yes")
        expect(busy.locator(".unfinished")).to_be_visible()
        press(busy, "Sign out")
        press(busy, "Cancel")
        away.goto("about:blank")
        with busy.expect_event("requestfailed", lambda request: request.method == "POST"):
            press(first, "Sign out")
        asleep.click("#ask-yes")
        away.go_back()
        for page in (first, busy, away, asleep):
            shows_only_the_form(page)
        first.reload()
        shows_only_the_form(first)

        # Neither a mistyped password nor a revocation ends the login of another user.
        sign_in(first, "max")
        busy.fill("#user", "mia")
        busy.fill("#password", "mistyped")
        press(busy, "Sign in")
        expect(busy.get_by_text("the password was refused")).to_be_visible()
        sign_in(busy, "mia")
        hidden = tab_of(busy)
        hidden.evaluate("Object.defineProperty(document, 'hidden', { value: true, configurable: true }) && null")
        press(busy, "Power on")
        ask("/admin/v1/users/mia", "DELETE")
        users.remove("mia")
        for page in (busy, hidden):
            shows_only_the_form(page, was_refused=True)
        first.reload()
        expect(first.locator("#whoami")).to_contain_text("max")

        sign_in(away, "eve", expires_in_s=10)
        shows_only_the_form(away, was_refused=True)
        context.close()

    node = ask(f"/v1/nodes/{NODE}")
    assert (node["power_state"], node["target_power_state"], node["retired"]) == ("power off", None, False), node
    assert not wrong, wrong
    browser.close()
