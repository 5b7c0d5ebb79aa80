"""Runs the ```sh blocks of each page in order, beside a broker with the default settings.

A page whose blocks start their own broker ("firemq &" or "firemq cluster local &", with any flags)
gets none. Commands that need another system, such as Docker or systemd, belong in ```console
blocks.
"""

import re

import pytest
from conftest import REPO

REQUIRED = ["install", "tutorials", "security", "backup", "migrating", "troubleshooting"]


def commands(page):
    return "".join(re.findall(r"^```sh\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL))


def starts_broker(script):
    return bool(re.search(r"^(\w+=\S+ )*firemq( cluster local)?( --.*)? &$", script, re.MULTILINE))


PAGES = {p for p in [REPO / "README.md", *REPO.glob("docs/*.md")] if commands(p)}


@pytest.mark.parametrize(
    "page", sorted(PAGES | {REPO / f"docs/{n}.md" for n in REQUIRED}), ids=lambda p: p.name
)
def test_commands(shell, page):
    script = commands(page)
    assert script
    if not starts_broker(script):
        script = "firemq >firemq.log 2>&1 &\neventually firemq health\n" + script
    shell('ln -s "$REPO/examples" examples\n' + script)


@pytest.mark.parametrize(
    ("line", "starts"),
    [
        ("firemq &", True),
        ("FIREMQ_DATA=restored firemq --https 15671 &", True),
        ("firemq cluster local &", True),
        ("firemq cluster local --random-ports &", True),
        ("firemq cluster status &", False),
        ("firemq sub orders &", False),
    ],
)
def test_starts_broker(line, starts):
    assert starts_broker(f"umask 077\n{line}\nfiremq health\n") == starts
