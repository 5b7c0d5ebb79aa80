"""Renders the packaged chart."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

REPO = Path(__file__).resolve().parents[3]
CHART = REPO / "dist/firemq_chart.tgz"
NAMESPACE = "shop"

Object = dict[str, Any]


def run(*arguments: str | Path, values: Object | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["helm", *arguments, "--namespace", NAMESPACE, "--values", "-"],
        input=json.dumps(values or {}),
        capture_output=True,
        text=True,
        check=False,
    )


def template(values: Object, release: str = "firemq", chart: Path = CHART) -> str:
    done = run("template", release, chart, values=values)
    assert done.returncode == 0, done.stderr
    return done.stdout


def parse(manifests: str) -> list[Object]:
    return [document for document in yaml.safe_load_all(manifests) if document]


def render(values: Object, release: str = "firemq") -> list[Object]:
    return parse(template(values, release))


def sample(name: str) -> Object:
    return yaml.safe_load((REPO / f"test/packaging/values/{name}.yaml").read_text())


# The previous release, and the last one whose manifests the chart did not generate.
RELEASES = ["942d8bf1", "ac3322e"]


def released(name: str, commit: str) -> list[Object]:
    """Returns a plain manifest of an earlier release."""
    command = ["git", "show", f"{commit}:deploy/kubernetes/{name}.yaml"]
    shown = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False)
    if shown.returncode != 0:
        pytest.skip(f"needs a clone with the full history: {shown.stderr}")
    return parse(shown.stdout)


def plain(name: str) -> list[Object]:
    return parse((REPO / f"deploy/kubernetes/{name}.yaml").read_text())


def find(objects: list[Object], kind: str, name: str = "") -> Object:
    [found] = [o for o in objects if o["kind"] == kind and name in ("", o["metadata"]["name"])]
    return found
