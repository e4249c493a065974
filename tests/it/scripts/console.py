"""The console of a simulated machine, in a real browser and in `baton console` on a terminal at the same time.

Usage: console.py <baton> <admin URL>
"""

import os
import pty
import re
import select
import shutil
import subprocess
import sys
import termios

from playwright.sync_api import expect, sync_playwright

baton, base = sys.argv[1:]
command = [baton, "console", "sim-00000", "--admin", base]
keyboard, terminal = pty.openpty()
MARKUP = "<b>grün</b> /"


def wait_for(text: str) -> None:
    seen = b""
    while text.encode() not in seen:
        assert select.select([keyboard], [], [], 60)[0], seen
        seen += os.read(keyboard, 4096)


assert b"is not enabled" in subprocess.run(command, capture_output=True, check=False).stderr
expect.set_options(timeout=60_000)
with sync_playwright() as playwright:
    page = playwright.chromium.launch(executable_path=shutil.which("chromium-headless-shell")).new_page()
    page.goto(f"{base}/#/node/sim-00000")
    page.get_by_role("button", name="Enable the console").click()
    page.locator("#ask-yes").click()
    expect(page.get_by_text("Connected.")).to_be_visible()
    before = termios.tcgetattr(terminal)
    running = subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal)
    try:
        wait_for("Ctrl-] to detach")
        screen = page.get_by_role("application")
        screen.press_sequentially("\nls /boot")
        wait_for("login: ls /boot")
        # The machine echoes it. Ctrl-C is for the machine too.
        os.write(keyboard, f"\x03\x1b[5;1H\x1b[31m{MARKUP}".encode())
        expect(screen.locator("div").nth(4).locator(".i1")).to_have_text(MARKUP)
        os.write(keyboard, b"\x1d")
        assert running.wait(60) == 0
    finally:
        running.kill()
    assert termios.tcgetattr(terminal) == before
    page.get_by_label("Lines with").press_sequentially("/BOOT\n")
    expect(page.get_by_role("cell", name=MARKUP)).to_be_visible()
    page.goto(f"{base}/#/node/sim-00001")
    page.get_by_role("button", name="Enable the console").click()
    expect(page.get_by_role("link", name="Open the console")).to_have_attribute("href", re.compile("/irc.html$"))
assert "simulated login: ls /boot" in subprocess.check_output([*command, "--search", "ls /"], text=True)
