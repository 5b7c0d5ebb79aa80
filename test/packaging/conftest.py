"""Fixtures for the packaging and documentation tests. Run them with "make test-packaging".

They need root: each scenario gets its own network, mount, PID and UTS namespaces, so it can
use the default ports and leaves no process behind.
"""

import os
import subprocess
import tarfile
from pathlib import Path

import pytest

pytest_plugins = ["kube.fixtures"]

REPO = Path(__file__).resolve().parents[2]
PRELUDE = """
ip link set lo up
eventually() { for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }
refute() { if "$@"; then return 1; fi; }
"""


@pytest.fixture(scope="session")
def binary(tmp_path_factory):
    directory = tmp_path_factory.mktemp("archive")
    with tarfile.open(REPO / "dist/firemq_linux_amd64.tar.gz") as archive:
        archive.extractall(directory, filter="data")
    return directory / "firemq"


@pytest.fixture
def shell(tmp_path, tmp_path_factory, binary):
    """Runs a bash script in an empty directory and returns its standard output."""

    def run(script):
        env = {
            "PATH": f"{binary.parent}:{os.environ['PATH']}",
            "HOME": str(tmp_path),
            # Background commands are killed, so they cannot remove their temporary files.
            "TMPDIR": str(tmp_path_factory.mktemp("tmp")),
            "REPO": str(REPO),
        }
        command = [
            "unshare",
            "--net",
            "--pid",
            "--uts",
            "--mount-proc",
            "--kill-child",
            "bash",
            "-euxc",
            PRELUDE + script + "\nexit",
        ]
        done = subprocess.run(
            command,
            cwd=tmp_path,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-3000:]
        return done.stdout

    return run
