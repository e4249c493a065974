"""In a real browser, nothing looks current without the page's conductor, or without a majority.

Usage: dashboard_stale.py <admin URL with a login> <admin URL without one> <URL of an image> <simulator URL> <API URL>
                          <process ids of the two other conductors>
"""

import json
import os
import re
import shutil
import signal
import sys
import urllib.request

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, expect, sync_playwright

_, open_base, _, _, api, *others = sys.argv[1:]
expect.set_options(timeout=60000)


def expect_prefix(page: Page, selector: str, content: str) -> None:
    """Waits until the style sheet puts this before an element."""
    page.wait_for_function(
        """([selector, content]) => {
          const element = document.querySelector(selector);
          return element && getComputedStyle(element, '::before').content === content;
        }""",
        arg=[selector, content],
    )


with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-first-run"],
    )
    page = browser.new_page(viewport={"width": 390, "height": 700})
    wrong: list[str] = []
    page.on("pageerror", lambda error: wrong.append(str(error)))
    verdict, note = page.locator("#verdict"), page.locator("#offline")
    page.goto(api + "/dashboard#/node/sim-00002")
    page.fill("#user", "me")
    page.fill("#password", "sesame")
    page.get_by_role("button", name="Sign in").click()
    expect(verdict).to_have_text("3 of 3 conductors up")
    sensors = page.get_by_role("heading", name=re.compile("^Sensors"))
    expect(sensors).to_contain_text("ago")

    # The conductor hangs. The note is in sight at the end of the page too, and ages keep growing.
    page.route("**/admin/v1/**", lambda _: None)
    sensors.scroll_into_view_if_needed()
    expect(verdict).to_have_text("No response from this conductor")
    expect(note).to_be_in_viewport(ratio=1)
    expect(sensors).not_to_have_text(sensors.text_content() or "")
    expect_prefix(page, ".facts .last-known", '"was "')
    with urllib.request.urlopen(open_base + "/admin/v1/endpoints", timeout=20) as response:
        urls = json.load(response)["conductors"]
    for host in ("conductor-1", "conductor-3"):
        link = note.get_by_role("link", name=host)
        expect(link).to_have_attribute("href", f"{urls[host][0]}/dashboard#/node/sim-00002")
    assert not Axe().run(page).response["violations"]
    page.unroute("**/admin/v1/**")
    expect(note).to_be_hidden()

    page.goto(api + "/dashboard#/")
    oldest = page.locator(".figure", has_text="Oldest power state")
    expect(oldest.locator(".big")).to_have_text(re.compile(r"^[\d.]+ m?s$"))
    # The two other conductors hang.
    for process in others:
        os.kill(int(process), signal.SIGSTOP)
    expect(verdict).to_have_text("No leader")
    expect(oldest).to_contain_text("unknownno response from conductor-1, conductor-3")
    page.goto(api + "/dashboard#/racks")
    expect(page.locator(".rack li")).to_have_count(4)
    expect(note).to_contain_text("the age of all states is unknown")
    expect(note.get_by_role("link")).to_have_count(2)
    expect(page.get_by_text("no problems").first).to_be_hidden()
    expect_prefix(page, ".rack .status", '"?"')
    expect_prefix(page, ".rack li .last-known", '"was "')
    page.goto(api + "/dashboard#/fleet")
    expect(page.locator(".nodes tbody tr")).to_have_count(4)
    expect_prefix(page, ".nodes .last-known", '"was "')
    for process in others:
        os.kill(int(process), signal.SIGCONT)
    expect(note).to_be_hidden()
    expect_prefix(page, ".nodes .last-known", "none")
    assert not wrong, wrong
    browser.close()
