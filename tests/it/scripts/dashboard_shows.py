"""Waits until the dashboard shows texts in a real browser.

Reads lines of a URL, a space and a regular expression, and prints `seen` for each.
"""

import re
import shutil
import sys

from playwright.sync_api import expect, sync_playwright

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=["--disable-gpu", "--disable-background-networking"],
    )
    page = browser.new_page()
    for line in sys.stdin:
        url, pattern = line.strip().split(" ", 1)
        page.goto(url)
        expect(page.locator("#view")).to_contain_text(re.compile(pattern), timeout=90000)
        print("seen", flush=True)
