"""Runs the ```sh blocks of each page in order, beside a broker with the default settings.

A page whose blocks start their own broker ("firemq &" or "firemq cluster local &", with any flags)
gets none. Commands that need another system, such as Docker or systemd, belong in ```console
blocks.
"""

import json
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


def test_continuous_backup_procedures(shell, tmp_path):
    """Adds state that the page's procedures must keep, and checks their results."""
    script = commands(REPO / "docs/continuous-backup.md")
    for line, addition in {
        'firemq pub --queue orders "order 2"': """ -H trace=abc --content-type text/plain
            firemq sub orders --peek --count 2 --json >original
            firemq ctl declare-queue orders2
            firemq pub --queue orders2 consumed
            firemq ctl add-user former secret
            firemq ctl set-policy limit orders '{"max-length": 10}'""",
        'firemq pub --queue orders "order 3"': """
            firemq sub orders2 --count 1
            firemq ctl delete-user former
            firemq ctl set-policy limit orders '{"max-length": 20}'
            firemq ctl bucket sync
            firemq ctl export definitions""",
        "firemq sub orders --peek --count 3": " --json >moved",
        "firemq ctl --data drill list queues": " --json >drilled",
        "firemq sub orders --count 3": """ --json >rebuilt
            firemq ctl export rebuilt-definitions
            firemq ctl bucket status --json >status""",
    }.items():
        assert script.count(line + "\n") == 1
        script = script.replace(line + "\n", line + addition + "\n")
    shell(script)

    def result(name):
        return json.loads((tmp_path / name).read_text())

    def messages(name):
        lines = (tmp_path / name).read_text().splitlines()
        return [json.loads(line) | {"redelivered": None} for line in lines]

    assert [m["body"] for m in messages("moved")] == ["order 3", "order 1", "order 2"]
    assert messages("moved")[1:] == messages("original")
    assert {q["name"]: q["messages"] for q in result("drilled")} == {"orders": 3, "orders2": 0}
    assert messages("rebuilt") == messages("moved")
    assert result("rebuilt-definitions") == result("definitions")
    assert result("status")["state"] == "writer"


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
