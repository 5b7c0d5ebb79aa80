"""Each installation method yields a binary that works outside the checkout."""

import json
import os
import re
import subprocess

import pytest
from conftest import REPO

MODULE = "github.com/firemq/firemq"
BENCH = "bench --embedded --duration 1s"
EXAMPLE, EXAMPLE_OUTPUT = re.search(
    "```sh\n(.*?)```\n\n```text\n(.*?)```", (REPO / "README.md").read_text(), re.DOTALL
).groups()
RUN_EXAMPLE = f"(set +x; {EXAMPLE}) 2>&1"
START = "firemq >log 2>&1 & firemq rabbitmqctl await_startup"
MIRROR = """
mkdir mirror && cp "$REPO"/dist/{checksums.txt,firemq_linux_amd64.tar.gz} mirror
python3 -m http.server --bind 127.0.0.1 --directory mirror 8000 >/dev/null 2>&1 &
export FIREMQ_DOWNLOAD_URL=http://127.0.0.1:8000
eventually curl -f $FIREMQ_DOWNLOAD_URL
"""


def test_archive(shell):
    assert "0 lost, 0 duplicated" in shell(
        f'(cd "$REPO/dist" && sha256sum --check checksums.txt) && firemq {BENCH}'
    )
    assert EXAMPLE_OUTPUT in shell(f"{START}; {RUN_EXAMPLE}")


def test_release_names_its_commit(shell):
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=REPO, text=True).strip()
    assert f"commit {commit}" in shell("firemq version")
    assert f"g{commit[:7]}" in shell('dpkg-deb --field "$REPO/dist/firemq_linux_amd64.deb" Version')


def test_linker_removes_dead_code(tmp_path):
    """One reachable reflective method call, as in text/template, keeps every exported method."""
    binary = tmp_path / "deps"
    build = ["go", "build", "-trimpath", "-ldflags=-dumpdep", "-o", binary, "./cmd/firemq"]
    env = os.environ | {"CGO_ENABLED": "0"}
    edges = subprocess.check_output(build, cwd=REPO, env=env, stderr=subprocess.STDOUT, text=True)
    assert "main.main" in edges
    assert [line for line in edges.splitlines() if "<ReflectMethod>" in line][:3] == []


def test_deb(shell):
    # Overlays keep dpkg and the maintainer scripts from changing this machine.
    output = shell(f"""
        mkdir layers && mount -t tmpfs none layers && mount -t tmpfs none /run
        for d in etc usr var; do
            mkdir layers/$d layers/$d.work
            mount -t overlay none -o lowerdir=/$d,upperdir=layers/$d,workdir=layers/$d.work /$d
        done
        dpkg --install "$REPO/dist/firemq_linux_amd64.deb"
        cd / && export PATH=/usr/sbin:/usr/bin
        firemq {BENCH}
        install -d -o firemq /var/lib/firemq
        runuser -u firemq -- $(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/firemq.service) &
        eventually firemq ctl declare-queue q
        {RUN_EXAMPLE}
        dpkg --purge firemq
        ls /var/lib/firemq
    """)
    assert "definitions.json" in output
    assert EXAMPLE_OUTPUT in output


def test_install_script(shell, tmp_path):
    shell(f'{MIRROR} FIREMQ_INSTALL_DIR="my bin" sh <"$REPO/install.sh" && "my bin/firemq" {BENCH}')
    assert os.listdir(tmp_path / "my bin") == ["firemq"]


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        ("echo >>mirror/firemq_linux_amd64.tar.gz", "does not match"),
        (": >mirror/checksums.txt", "does not match"),
        ("rm mirror/checksums.txt", "download of"),
    ],
)
def test_install_script_rejects_a_bad_download(shell, tmp_path, damage, error):
    assert error in shell(
        f'{MIRROR} {damage}; FIREMQ_INSTALL_DIR=bin refute sh "$REPO/install.sh" 2>&1'
    )
    assert os.listdir(tmp_path / "bin") == []


def test_setup_action(shell):
    assert "hello" in shell(f"""{MIRROR}
        export RUNNER_TEMP=$PWD GITHUB_PATH=$PWD/path
        export GITHUB_ACTION_PATH=$REPO/deploy/setup-firemq INPUT_VERSION=latest
        INPUT_ARGS=--no-such-flag refute bash "$GITHUB_ACTION_PATH/start.sh"
        INPUT_ARGS="--heartbeat 30s" bash "$GITHUB_ACTION_PATH/start.sh"
        PATH=$(tail -1 path)
        firemq ctl declare-queue q && firemq pub --queue q hello && firemq sub q --count 1
    """)


@pytest.fixture
def go(tmp_path):
    """Runs the go command outside the checkout. It downloads FireMQ as a module archive."""
    env = os.environ | {
        "GOBIN": str(tmp_path),
        "GOPRIVATE": "github.com/firemq",
        "GIT_CONFIG_COUNT": "1",
        "GIT_CONFIG_KEY_0": f"url.{REPO.as_uri()}.insteadOf",
        "GIT_CONFIG_VALUE_0": "https://github.com/firemq/firemq",
    }

    def run(*args, cwd=tmp_path):
        done = subprocess.run(["go", *args], cwd=cwd, env=env, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


@pytest.fixture
def commit():
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=REPO, text=True).strip()


def test_go_install(shell, go, commit):
    go("install", f"{MODULE}/cmd/firemq@{commit}")
    assert "0 lost, 0 duplicated" in shell(f"./firemq {BENCH}")
    assert EXAMPLE_OUTPUT in shell(f"PATH=$PWD; {START}; {RUN_EXAMPLE}")


def test_module_archive_passes_its_tests(go, commit):
    archive = json.loads(go("mod", "download", "-json", f"{MODULE}@{commit}"))["Dir"]
    go("install", "./cmd/firemq", cwd=archive)
    go("test", "-short", "-vet=off", "./...", cwd=archive)


def test_importer_inherits_no_test_client(go, commit, tmp_path):
    source = f'package main; import (_ "{MODULE}"; _ "{MODULE}/sdk/go"); func main() {{}}'
    (tmp_path / "main.go").write_text(source)
    go("mod", "init", "importer")
    go("get", f"{MODULE}@{commit}", f"{MODULE}/sdk/go@{commit}")
    go("run", ".")
    graph = go("mod", "graph")
    for client in ["sarama", "paho", "go-amqp", "go-stomp", "-go-client", "franz-go@"]:
        assert client not in graph


@pytest.mark.parametrize(
    "command",
    [
        "actionlint .github/workflows/ci.yml .github/workflows/release.yml",
        "check-jsonschema --builtin-schema vendor.github-actions deploy/setup-firemq/action.yml",
        "docker-compose --file deploy/docker-compose.yml config --quiet",
        "kubernetes-validate --strict deploy/kubernetes/firemq.yaml",
        "docker-compose --file deploy/docker-compose.cluster.yml config --quiet",
        "kubernetes-validate --strict deploy/kubernetes/cluster.yaml",
        "ruby -wc deploy/homebrew/firemq.rb",
    ],
)
def test_files_that_cannot_run_here_are_valid(command):
    assert subprocess.call(command.split(), cwd=REPO) == 0


def test_sdk_packages(shell):
    version = re.search(r'Version = "(.+)"', (REPO / "server/version.go").read_text())[1]
    checked = shell('cd "$REPO/dist/sdk" && sha256sum --check sdk-checksums.txt')
    assert set(re.findall("(.+): OK", checked)) == {
        f"firemq-{version}-py3-none-any.whl",
        f"firemq-{version}.tar.gz",
        f"firemq-{version}.gem",
        f"firemq-client-{version}.tgz",
        f"firemq-client-{version}.crate",
        f"firemq-sdks-{version}.tar.gz",
    }
