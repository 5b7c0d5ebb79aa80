"""Runs the pods of a real control plane, in place of the scheduler, the kubelet and the volumes."""

import os
import shutil
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path

from .cluster import Cluster
from .controlplane import ControlPlane
from .helm import NAMESPACE, Object
from .image import Image
from .pod import Pod

POLL = 0.25  # seconds
RESTART_DELAY = 2
STATEFUL_SETS = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets"
# The stores of Helm's revisions are large, and no pod reads them.
SOURCES = {
    "ConfigMap": "configmaps",
    "Secret": "secrets?labelSelector=!owner",
    "Service": "services",
}


class Kubelet(Cluster):
    """Each pod has a thread. A request that fails because its pod is gone is no error."""

    def __init__(self, api: ControlPlane, images: dict[str, Image], directory: Path) -> None:
        """images are by tag."""
        super().__init__(next(iter(images.values())), directory)
        self.api = api
        self.images = images
        self.lock = threading.RLock()  # guards the state of Cluster
        self.wanted: dict[str, Object] = {}  # the pods of the API, by UID
        self.claims: dict[str, str] = {}  # UIDs by name
        self.logs: dict[str, Path] = {}  # of the last container that has exited, by pod or job
        self.stopping = threading.Event()
        self.threads = ThreadPoolExecutor(max_workers=64)
        self.workers: dict[str, Future[None]] = {}
        self.watcher = self.threads.submit(self.watch)

    @property
    def stateful_set(self) -> Object:
        [only] = self.api.get(STATEFUL_SETS)["items"]
        return only

    def watch(self) -> None:
        while not self.stopping.wait(POLL):
            self.wanted = {item["metadata"]["uid"]: item for item in self.api.get("pods")["items"]}
            for uid, item in self.wanted.items():
                # The container of a pod that was deleted by force may still run.
                if uid not in self.workers and item["metadata"]["name"] not in self.pods:
                    self.workers[uid] = self.threads.submit(self.run, item)

    def refresh(self) -> None:
        """Reads what a starting container needs. A claim that was created again is empty."""
        self.store.objects = {
            (kind, item["metadata"]["name"]): item | {"kind": kind}
            for kind, path in SOURCES.items()
            for item in self.api.get(path)["items"]
        }
        for claim in self.api.get("persistentvolumeclaims")["items"]:
            name, uid = claim["metadata"]["name"], claim["metadata"]["uid"]
            if self.claims.get(name) != uid:
                self.claims[name] = uid
                shutil.rmtree(self.store.claims / name, ignore_errors=True)
                self.store.create_claim(name)
                status = {"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]}
                self.api.request(
                    "PATCH", f"persistentvolumeclaims/{name}/status", {"status": status}
                )

    def has_claims(self, item: Object) -> bool:
        claims = [claim["metadata"] for claim in self.api.get("persistentvolumeclaims")["items"]]
        usable = {claim["name"] for claim in claims if "deletionTimestamp" not in claim}
        sources = [volume.get("persistentVolumeClaim") for volume in item["spec"]["volumes"]]
        return all(source["claimName"] in usable for source in sources if source)

    def run(self, item: Object) -> None:
        name, uid = item["metadata"]["name"], item["metadata"]["uid"]

        def deleted() -> bool:
            current = self.wanted.get(uid)
            return current is None or "deletionTimestamp" in current["metadata"]

        poll(lambda: deleted() or self.has_claims(item))
        binding = {"metadata": {"name": name, "uid": uid}, "target": {"name": "node"}}
        self.api.request("POST", f"pods/{name}/binding", binding)
        while not deleted():
            status = self.run_container(item, deleted)
            if item["spec"]["restartPolicy"] == "Never":
                self.report(item, "Failed" if status else "Succeeded", ready=False)
                poll(deleted)
            else:
                poll(deleted, RESTART_DELAY)
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
        self.api.request("DELETE", f"pods/{name}", options)

    def run_container(self, item: Object, deleted: Callable[[], bool]) -> int:
        with self.lock:
            self.refresh()
            tag = item["spec"]["containers"][0]["image"].rpartition(":")[2]
            pod = self.create(item, self.images[tag])
            pod.start(self.hosts)
        self.report(item, "Running", ready=False)
        while pod.running() and not deleted():
            self.set_ready(
                pod, item, ready="readinessProbe" in pod.container and pod.passes("readiness")
            )
            time.sleep(POLL)
        self.set_ready(pod, item, ready=False)
        self.stop_gracefully(pod)
        with self.lock:
            self.kill(pod.name)
        self.logs[pod.metadata["labels"].get("job-name", pod.name)] = pod.log
        return pod.process.returncode

    def stop_gracefully(self, pod: Pod) -> None:
        began = time.monotonic()

        def over() -> bool:
            metadata = self.wanted.get(pod.metadata["uid"], {}).get("metadata", {})
            grace = metadata.get("deletionGracePeriodSeconds", 0)
            return not pod.running() or time.monotonic() - began >= grace

        hook = pod.container.get("lifecycle", {}).get("preStop")
        if hook and not over():
            command = self.threads.submit(pod.run, *hook["exec"]["command"], timeout=None)
            poll(lambda: command.done() or over())
        if not over():
            with suppress(ProcessLookupError):
                os.kill(int(pod.pid), signal.SIGTERM)
            poll(over)

    def set_ready(self, pod: Pod, item: Object, *, ready: bool) -> None:
        with self.lock:
            if ready == (pod.name in self.ready):
                return
            if ready:
                self.ready[pod.name] = pod
            else:
                del self.ready[pod.name]
            self.publish_names()
        self.report(item, "Running", ready=ready)

    def report(self, item: Object, phase: str, *, ready: bool) -> None:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        name, uid = item["metadata"]["name"], item["metadata"]["uid"]
        patch = {"metadata": {"uid": uid}, "status": {"phase": phase, "conditions": [condition]}}
        self.api.request("PATCH", f"pods/{name}/status", patch)

    def evict(self, name: str) -> bool:
        """Reports whether the disruption budget has allowed what "kubectl drain" asks for."""
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        status, text = self.api.request("POST", f"pods/{name}/eviction", eviction)
        assert status in (HTTPStatus.CREATED, HTTPStatus.TOO_MANY_REQUESTS), text
        return status == HTTPStatus.CREATED

    def close(self) -> None:
        self.stopping.set()
        self.watcher.exception()  # waits
        self.wanted = {}
        self.threads.shutdown()
        super().close()
        for thread in [self.watcher, *self.workers.values()]:
            thread.result()


def poll(condition: Callable[[], bool], seconds: float = float("inf")) -> None:
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(POLL)
