"""Checks that the chart generates its Secret once. A stub of the API server answers its lookups."""

import base64
import json
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from kube import helm
from kube.helm import CHART, Object

ACCOUNT = "/api/v1/namespaces/shop/serviceaccounts/default"
SECRET = "/api/v1/namespaces/shop/secrets/firemq"
SYSTEM = "/api/v1/namespaces/kube-system"
APPS = {"groupVersion": "apps/v1", "version": "v1"}
VALUES = {"mode": "standalone", "replicas": 1, "networkPolicy": {"enabled": False}}


def resources(version: str, kinds: str) -> Object:
    items = [
        {"name": f"{kind.lower()}s", "kind": kind, "namespaced": kind != "Namespace"}
        for kind in kinds.split()
    ]
    return {"kind": "APIResourceList", "groupVersion": version, "resources": items}


def stub(kind: str) -> Object:
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": "stub"}}


@pytest.fixture
def api(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, Object]]:
    """Returns the server's objects by path."""
    paths = {
        "/version": {"major": "1", "minor": "36", "gitVersion": "v1.36.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/api/v1": resources("v1", "ConfigMap Namespace Secret Service ServiceAccount"),
        "/apis": {"kind": "APIGroupList", "groups": [{"name": "apps", "versions": [APPS]}]},
        "/apis/apps/v1": resources("apps/v1", "StatefulSet"),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            found = paths.get(self.path.partition("?")[0])
            self.send_response(200 if found else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(found).encode() if found else b"")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        address = f"http://127.0.0.1:{server.server_port}"
        config = {
            "clusters": [{"name": "stub", "cluster": {"server": address}}],
            "contexts": [{"name": "stub", "context": {"cluster": "stub"}}],
            "current-context": "stub",
        }
        (tmp_path / "kubeconfig").write_text(json.dumps(config))
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
        monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "cache"))
        threading.Thread(target=server.serve_forever).start()
        yield paths
        server.shutdown()


def connected(*flags: str) -> subprocess.CompletedProcess[str]:
    server = ["--dry-run=server", "--disable-openapi-validation", "--take-ownership"]
    return helm.run("template", "firemq", CHART, *server, *flags, values=VALUES)


def rendered_secret(*flags: str) -> Object:
    done = connected(*flags)
    assert done.returncode == 0, done.stderr
    return helm.find(helm.parse(done.stdout), "Secret")


def test_render_without_a_connection_is_refused() -> None:
    assert "set auth.existingSecret" in helm.run("template", "firemq", CHART).stderr


@pytest.mark.parametrize(("path", "kind"), [(ACCOUNT, "ServiceAccount"), (SYSTEM, "Namespace")])
def test_secret_is_generated_once(api: dict[str, Object], path: str, kind: str) -> None:
    api[path] = stub(kind)
    first = rendered_secret()
    assert len(base64.b64decode(first["data"]["cluster-secret"])) >= 32
    assert rendered_secret()["data"]["password"] != first["data"]["password"]
    assert "is missing" in connected("--is-upgrade").stderr
    api[SECRET] = first
    for flags in [[], ["--is-upgrade"]]:
        kinds = [item["kind"] for item in helm.parse(connected(*flags).stdout)]
        assert "StatefulSet" in kinds
        assert "Secret" not in kinds


def test_restore_beside_a_remaining_volume_is_refused(api: dict[str, Object]) -> None:
    api["/api/v1"]["resources"] += resources("v1", "PersistentVolumeClaim")["resources"]
    claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data-firemq-2"
    api[claim] = stub("PersistentVolumeClaim")
    values = helm.REPO / "test/packaging/values/bucket-role.yaml"
    done = connected(f"--values={values}", "--set=mode=cluster,replicas=3")
    assert "the claim data-firemq-2 of the old one exists" in done.stderr
