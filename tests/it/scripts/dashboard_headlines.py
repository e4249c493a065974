"""The dashboard shows the headline of each problem on one line, and its error below.

Usage: dashboard_headlines.py <admin URL> <the headlines of `baton status --json`, as a JSON list>
"""

import json
import re
import shutil
import sys
import urllib.request

from playwright.sync_api import Page, expect, sync_playwright

base, of_status = sys.argv[1:]


def shows(page: Page, headline: str) -> None:
    """Backticks mark code."""
    page.wait_for_function(
        """headline => [...document.querySelectorAll('.problems li')].some((problem) => {
          const title = problem.querySelector('h3').textContent.replace(/ · began .* ago$/, '');
          return [title, problem.querySelector('.error')?.textContent].filter(Boolean).join(': ') === headline;
        })""",
        arg=headline.replace("`", ""),
    )


with urllib.request.urlopen(base + "/metrics", timeout=20) as response:
    causes = re.findall(r'^baton_attention\{cause="(\w+)"\}', response.read().decode(), re.MULTILINE)
assert {"dnsmasq", "certificate", "no_leader"} <= set(causes), causes

with sync_playwright() as playwright:
    browser = playwright.chromium.launch(
        executable_path=shutil.which("chromium-headless-shell"),
        args=[
            "--disable-gpu",
            "--disable-background-networking",
            "--disable-component-update",
            "--no-first-run",
        ],
    )
    page = browser.new_page()
    page.goto(base)
    for headline in json.loads(of_status):
        shows(page, headline)

    # A headline can contain the name of its cause, a colon and code. Problems of nodes have a selector.
    common = {
        "count": 3,
        "names": ["one"],
        "help": "Look at it.",
        "actions": [],
        "decisions": [],
    }
    headlines = {cause: f"3 conductors: {cause} is stopped: see `its log`" for cause in causes}
    problems = [
        common
        | {
            "cause": cause,
            "headline": headline,
            "what": headline.split(": ", 1)[1],
            "select": select,
        }
        for select in (None, "one")
        for cause, headline in headlines.items()
    ]
    page.route("**/admin/v1/attention", lambda route: route.fulfill(json=problems))
    page.reload()
    expected = [headline.replace("`", "") for headline in headlines.values()] * 2
    expect(page.locator(".problems h3")).to_have_text(expected, timeout=20000)

    problems[:] = [problems[0] | {"headline": "1 conductor is read-only:" + " a long error" * 30}]
    expect(page.locator(".problems .error")).to_have_text(str(problems[0]["headline"]), timeout=20000)
    assert page.locator(".problems h3").evaluate("headline => headline.offsetHeight") < 30
