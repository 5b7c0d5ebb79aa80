"""The controllers and the DNS of a namespace with one StatefulSet."""

import copy
import itertools
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from .helm import NAMESPACE, Object
from .image import Image
from .network import Sandbox
from .pod import TIMEOUT, Pod
from .store import Store

HOSTS_SIZE = 8192


def until(condition: Callable[[], object], what: str) -> None:
    """Polls for a state of another process."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)


class Cluster:
    def __init__(self, image: Image, directory: Path) -> None:
        self.image = image
        self.directory = directory
        self.store = Store(directory / "claims")
        self.hosts = directory / "hosts"
        self.hosts.touch()
        self.pods: dict[str, Pod] = {}
        self.ready: dict[str, Pod] = {}
        self.numbers: dict[str, int] = {}  # the last byte of each pod's address
        self.serial = itertools.count(2)

    @property
    def stateful_set(self) -> Object:
        [only] = self.store.all("StatefulSet")
        return only

    def names(self) -> list[str]:
        name = self.stateful_set["metadata"]["name"]
        return [f"{name}-{ordinal}" for ordinal in range(self.stateful_set["spec"]["replicas"])]

    def pod(self, ordinal: int) -> Pod:
        return self.pods[self.names()[ordinal]]

    def apply(self, objects: list[Object]) -> None:
        """Applies objects, and creates the missing pods. Running pods keep their old template."""
        self.store.apply(objects)
        self.reconcile()

    def reconcile(self) -> None:
        missing = [name for name in self.names() if name not in self.pods]
        policy = self.stateful_set["spec"].get("podManagementPolicy")
        assert len(missing) <= 1 or policy == "Parallel"
        for pod in [self.create(self.template(name)) for name in missing]:
            pod.start(self.hosts)
        for name in self.names():
            if name not in self.ready:
                self.await_ready(self.pods[name])

    def await_ready(self, pod: Pod) -> None:
        until(lambda: pod.probe("startup"), f"{pod.name} has started")
        until(lambda: pod.probe("readiness"), f"{pod.name} is ready")
        self.ready[pod.name] = pod
        self.publish_names()

    def template(self, name: str) -> Object:
        spec = self.stateful_set["spec"]
        template = copy.deepcopy(spec["template"])
        template["metadata"]["name"] = name
        template["spec"]["subdomain"] = spec["serviceName"]
        for claim in spec["volumeClaimTemplates"]:
            volume = claim["metadata"]["name"]
            self.store.create_claim(f"{volume}-{name}")
            source = {"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}}
            template["spec"].setdefault("volumes", []).append(source)
        return template

    def create(self, template: Object, image: Image | None = None) -> Pod:
        name = template["metadata"]["name"]
        serial = next(self.serial)
        # A restarted pod keeps its address, because Go caches /etc/hosts for five seconds.
        sandbox = Sandbox(name, self.numbers.setdefault(name, serial))
        directory = self.directory / f"{serial:02}-{name}"
        directory.mkdir()
        self.pods[name] = Pod(template, image or self.image, self.store, sandbox, directory)
        self.publish_names()
        return self.pods[name]

    def publish_names(self) -> None:
        """Writes the names of Services and pods. A Service's address is that of a ready pod."""
        lines = ["127.0.0.1 localhost"]
        suffixes = ["", f".{NAMESPACE}", f".{NAMESPACE}.svc", f".{NAMESPACE}.svc.cluster.local"]
        for service in self.store.all("Service"):
            spec, name = service["spec"], service["metadata"]["name"]
            for pod in (self.pods if spec.get("publishNotReadyAddresses") else self.ready).values():
                if not spec["selector"].items() <= pod.metadata["labels"].items():
                    continue
                hosts = [name]
                if spec.get("clusterIP") == "None" and name == pod.spec.get("subdomain"):
                    hosts.append(f"{pod.name}.{name}")
                lines.append(" ".join([pod.address, *(h + s for h in hosts for s in suffixes)]))
        # Pods have this file mounted, so it is overwritten in place and is never empty.
        with self.hosts.open("r+") as file:
            file.write("\n".join(lines).ljust(HOSTS_SIZE, "\n"))

    def kill(self, name: str) -> None:
        self.ready.pop(name, None)
        self.pods.pop(name).destroy()
        self.publish_names()

    def rolling_restart(self, after_each: Callable[[], None]) -> None:
        for name in reversed(self.names()):
            self.ready.pop(name).terminate()
            self.kill(name)
            self.reconcile()
            after_each()

    def lose_volume(self, name: str) -> None:
        """Removes a pod as the loss of its machine does. Its successor gets another address."""
        self.kill(name)
        del self.numbers[name]
        for claim in self.stateful_set["spec"]["volumeClaimTemplates"]:
            shutil.rmtree(self.store.claims / f"{claim['metadata']['name']}-{name}")

    def run_job(self, spec: Object) -> int:
        """Runs a Job's pod once, and returns its exit status."""
        template = copy.deepcopy(spec["template"])
        template["metadata"]["name"] = "job"
        pod = self.create(template)
        pod.start(self.hosts)
        status = pod.wait()
        self.kill("job")
        return status

    def close(self) -> None:
        """Removes all pods and prints their logs, which pytest shows after a failure."""
        for name in list(self.pods):
            self.kill(name)
        for log in sorted(self.directory.glob("*/log")):
            print(f"--- {log.parent.name}", *log.read_text().splitlines()[-20:], sep="\n")
