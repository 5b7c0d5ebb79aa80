"""An image's root file system and the settings that an engine reads from it."""

import json
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

from conftest import REPO
from test_images import DEBIAN_BASE, image

# The operator's init container and hooks use more of the Debian base than the image's own scripts.
OPERATOR_PROGRAMS = """
for program in /usr/bin/{bash,cat,cp}; do
    for file in $program $(ldd $program | grep -o '/[^ ]*'); do install -D $file root$file; done
done
"""


@dataclass
class Image:
    root: Path
    user: str
    environment: dict[str, str]
    entrypoint: list[str]
    command: list[str]


def build(target: str, binary: Path, directory: Path) -> Image:
    base = DEBIAN_BASE + OPERATOR_PROGRAMS if target == "rabbitmq" else ""
    subprocess.run(
        ["unshare", "--net", "--pid", "--fork", "--mount", "bash", "-euc", base + image(target)],
        cwd=directory,
        env={"PATH": f"{binary.parent}:/usr/sbin:/usr/bin", "REPO": str(REPO)},
        check=True,
    )
    dockerfile = (REPO / "Dockerfile").read_text().replace("\\\n", " ")
    stage = dockerfile.split(f" AS {target}\n")[1].split("\nFROM ")[0]
    built = Image(directory / "root", "0:0", {"PATH": "/usr/local/bin:/usr/bin"}, [], [])
    for line in stage.splitlines():
        instruction, _, rest = line.partition(" ")
        if instruction == "ENV":
            built.environment.update(item.split("=", 1) for item in shlex.split(rest))
        elif instruction == "USER":
            built.user = rest
        elif instruction == "ENTRYPOINT":
            built.entrypoint = json.loads(rest)
        elif instruction == "CMD":
            built.command = json.loads(rest)
    return built
