"""Runs one pod: its init containers, its single container, its probes and its hooks.

Resource limits, seccomp profiles, network policies and the periods of probes are not applied.
"""

import http.client
import os
import shlex
import signal
import socket
import subprocess
from pathlib import Path, PurePosixPath

from .helm import Object
from .image import Image
from .network import PRINT_PID, Sandbox
from .store import Store, expand

TIMEOUT = 120  # seconds; only a failing test waits this long


class Pod:
    def __init__(
        self, template: Object, image: Image, store: Store, sandbox: Sandbox, directory: Path
    ) -> None:
        self.metadata = template["metadata"]
        self.name = self.metadata["name"]
        self.spec = template["spec"]
        [self.container] = self.spec["containers"]
        self.image = image
        self.store = store
        self.sandbox = sandbox
        self.address = sandbox.address
        self.directory = directory
        self.log = directory / "log"
        self.security = self.spec.get("securityContext", {})
        self.volumes: dict[str, tuple[Path, bool]] = {}
        self.process: subprocess.Popen[str] | None = None
        self.pid = ""
        self.enter: list[str] = []

    def start(self, hosts: Path) -> None:
        group = self.security.get("fsGroup")
        for source in self.spec.get("volumes", []):
            directory = self.directory / "volumes" / source["name"]
            volume = self.store.volume(source, self.metadata, directory, group)
            self.volumes[source["name"]] = volume
        for container in self.spec.get("initContainers", []):
            self.launch(container, hosts)
            assert self.wait() == 0, f"the init container of {self.name} failed"
        self.launch(self.container, hosts)

    def launch(self, container: Object, hosts: Path) -> None:
        variables = self.store.environment(container, self.metadata)
        default = [] if "command" in container else self.image.command
        command = container.get("command", self.image.entrypoint) + container.get("args", default)
        layers = self.directory / container["name"]
        self.enter = self.entry(layers / "root", variables)
        command = self.enter + [expand(word, variables) for word in command]
        script = [
            *self.mounts(container, layers, hosts),
            PRINT_PID,
            f"exec {shlex.join(command)} >&2",
        ]
        join = ["nsenter", "--target", self.sandbox.pid, "--net", "--uts", "--pid"]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*join, "unshare", "--mount", "--pid", "--fork", "sh", "-ec", "\n".join(script)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self.pid = self.process.stdout.readline().strip()
        assert self.pid, f"cannot mount the volumes of {self.name}"

    def entry(self, root: Path, variables: dict[str, str]) -> list[str]:
        """Returns the prefix that runs a command with the container's root, user and variables."""
        user, group = self.image.user.split(":")
        if "runAsUser" in self.security:
            user = str(self.security["runAsUser"])
            # An engine takes the group from the image's /etc/passwd.
            passwd = self.image.root / "etc/passwd"
            lines = passwd.read_text().splitlines() if passwd.exists() else []
            group = {line.split(":")[2]: line.split(":")[3] for line in lines}.get(user, "0")
        assert user != "0" or not self.security.get("runAsNonRoot")
        variables = self.image.environment | {"HOSTNAME": self.name} | variables
        variables["KUBERNETES_SERVICE_HOST"] = "kubernetes.invalid"
        return [
            *["setpriv", "--no-new-privs", "env", "-i"],
            *[f"{name}={value}" for name, value in variables.items()],
            *["/usr/sbin/chroot", f"--userspec={user}:{group}"],
            *[f"--groups={self.security.get('fsGroup', group)}", str(root)],
        ]

    def mounts(self, container: Object, layers: Path, hosts: Path) -> list[str]:
        """Returns the shell commands that assemble the container's root file system."""
        root = layers / "root"
        for name in ["root", "upper", "work"]:
            (layers / name).mkdir(parents=True)
        options = f"lowerdir={self.image.root},upperdir={layers}/upper,workdir={layers}/work"
        binds = [("/dev", Path("/dev"), True), ("/etc/hosts", hosts, False)]
        for mount in container.get("volumeMounts", []):
            directory, writable = self.volumes[mount["name"]]
            source = directory / mount.get("subPath", "")
            binds.append((mount["mountPath"], source, writable and not mount.get("readOnly")))
        script = [
            f"mount -t overlay none -o {options} {root}",
            f"mount -t proc none {root}/proc",
        ]
        for path, source, writable in sorted(binds, key=lambda b: len(PurePosixPath(b[0]).parts)):
            target = f"{root}{path}"
            create = "mkdir -p" if source.is_dir() else "install -D /dev/null"
            script.append(f"[ -e {target} ] || {create} {target}")
            script.append(f"mount --bind -o {'rw' if writable else 'ro'} {source} {target}")
        if container.get("securityContext", {}).get("readOnlyRootFilesystem"):
            script.append(f"mount -o remount,bind,ro {root}")
        return script

    def run(self, *command: str, timeout: int | None = TIMEOUT) -> subprocess.CompletedProcess[str]:
        join = ["nsenter", "--target", self.pid, "--mount", "--net", "--uts", "--pid"]
        return subprocess.run(
            [*join, *self.enter, *command],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=timeout,
            check=False,
        )

    def exec(self, *command: str) -> str:
        done = self.run(*command)
        assert done.returncode == 0, f"{command} in {self.name}: {done.stdout}{done.stderr}"
        return done.stdout

    def port(self, name: str) -> int:
        return {port["name"]: port["containerPort"] for port in self.container["ports"]}[name]

    def get(self, port: str, path: str, **headers: str) -> int:
        """Returns the status of an HTTP request."""
        connection = http.client.HTTPConnection(self.address, self.port(port), timeout=TIMEOUT)
        try:
            connection.request("GET", path, headers=headers)
            return connection.getresponse().status
        finally:
            connection.close()

    def probe(self, kind: str) -> bool:
        assert self.running(), f"{self.name} exited with {self.process.returncode}"
        return self.passes(kind)

    def running(self) -> bool:
        return self.process.poll() is None

    def passes(self, kind: str) -> bool:
        try:
            match self.container[f"{kind}Probe"]:
                case {"exec": {"command": command}}:
                    return self.run(*command).returncode == 0
                case {"httpGet": {"port": port, "path": path}}:
                    return 200 <= self.get(port, path) < 400
                case {"tcpSocket": {"port": port}}:
                    socket.create_connection((self.address, self.port(port)), TIMEOUT).close()
                    return True
                case unknown:
                    raise NotImplementedError(unknown)
        except OSError:
            return False

    def terminate(self) -> None:
        """Stops the container as a deletion does. The hook and the broker must both succeed."""
        if hook := self.container.get("lifecycle", {}).get("preStop"):
            self.exec(*hook["exec"]["command"])
        os.kill(int(self.pid), signal.SIGTERM)
        assert self.wait(self.spec["terminationGracePeriodSeconds"]) == 0

    def wait(self, timeout: int = TIMEOUT) -> int:
        self.process.communicate(timeout=timeout)
        return self.process.returncode

    def destroy(self) -> None:
        """Kills whatever still runs in the pod."""
        self.sandbox.close()
        if self.process and self.process.returncode is None:
            self.wait()
