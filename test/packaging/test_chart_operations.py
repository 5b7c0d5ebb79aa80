"""Follows the procedures of docs/kubernetes.md on a real control plane: "make test-kubernetes"."""

import base64
import json
import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from kube import image
from kube.cluster import until
from kube.controlplane import ControlPlane
from kube.helm import RELEASES, REPO, Object
from kube.kubelet import Kubelet
from kube.network import ip, private_network
from kube.publisher import PASSWORD, Publisher, await_voters, connect

UPGRADE = "helm upgrade firemq deploy/helm --reuse-values"


@pytest.fixture
def kubelet(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Kubelet]:
    images = {}
    for tag, variable in [("new", "FIREMQ_BIN"), ("old", "FIREMQ_PREVIOUS_BIN")]:
        binary = tmp_path / tag / "bin/firemq"
        binary.parent.mkdir(parents=True)
        shutil.copy(os.environ[variable], binary)
        images[tag] = image.build("firemq", binary, tmp_path / tag)
    with ExitStack() as stack:
        stack.enter_context(private_network())
        api = stack.enter_context(closing(ControlPlane(tmp_path / "control")))
        api.start()
        monkeypatch.setenv("KUBECONFIG", str(api.kubeconfig))
        monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "cache"))
        yield stack.enter_context(closing(Kubelet(api, images, tmp_path)))


def run(command: str, *, fails: bool = False) -> str:
    done = subprocess.run(
        shlex.split(command), cwd=REPO, capture_output=True, text=True, check=False
    )
    print("$", command, done.stderr, flush=True)
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stdout + done.stderr


def roll_out(kubelet: Kubelet, command: str) -> None:
    run(command)
    run("kubectl rollout status statefulset/firemq --timeout=5m")
    until(lambda: sorted(kubelet.pods) == sorted(kubelet.ready) == kubelet.names(), "all are ready")
    await_voters(kubelet)


def status(kubelet: Kubelet) -> Object:
    return json.loads(kubelet.pod(0).run("firemq", "cluster", "status", "--json").stdout)


def credentials(kubelet: Kubelet) -> dict[str, str]:
    data = kubelet.api.get("secrets/firemq")["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def await_successor(kubelet: Kubelet, name: str, previous: object) -> None:
    until(lambda: kubelet.ready.get(name, previous) is not previous, f"{name} is ready again")


def fail_an_upgrade(kubelet: Kubelet, publisher: Publisher) -> None:
    """A pod that the rollout has not reached restarts with its own configuration."""
    kubelet.logs.clear()
    run(f"{UPGRADE} --set image.tag=new,config.limits.disk_fre=1GB")
    until(
        lambda: any("disk_fre" in log.read_text() for log in list(kubelet.logs.values())),
        "a pod refuses the setting",
    )
    first = kubelet.pod(0)
    os.kill(int(first.pid), signal.SIGKILL)
    await_successor(kubelet, first.name, first)
    publisher.progress()


def upgrade_in_stages(kubelet: Kubelet) -> None:
    version = status(kubelet)["cluster_version"]
    first = kubelet.pod(0)
    roll_out(kubelet, f"{UPGRADE} --set image.tag=new,partition=1,preStopTimeoutSeconds=604800")
    assert kubelet.pod(0) is first
    assert status(kubelet)["cluster_version"] == version
    assert "kind: Secret" in run("helm get manifest firemq"), "Helm 3 could not roll back"
    roll_out(kubelet, f"{UPGRADE} --set partition=0")
    until(lambda: status(kubelet)["cluster_version"] > version, "the cluster version has risen")


def change_secrets(kubelet: Kubelet) -> None:
    kubelet.pod(0).exec("firemq", "ctl", "change-password", "admin", PASSWORD)
    rotating = credentials(kubelet)["cluster-secret"] + "\n" + "n" * 64
    patch = json.dumps({"stringData": {"password": PASSWORD, "cluster-secret": rotating}})
    run(f"kubectl patch secret firemq --patch '{patch}'")


def drain(kubelet: Kubelet, publisher: Publisher) -> None:
    """The guards keep a second pod running while one is cut off, and then allow each eviction."""
    cut, needed = kubelet.pod(2), kubelet.pod(1)
    ip(f"link set {cut.sandbox.link} nomaster\n")
    budget = "--for=jsonpath={.status.disruptionsAllowed}=0"
    run(f"kubectl wait poddisruptionbudget/firemq {budget} --timeout=5m")
    publisher.progress()
    until(lambda: needed.name in kubelet.ready, "the majority serves")
    assert not kubelet.evict(needed.name)
    run(f"kubectl delete pod {needed.name} --wait=false")
    until(lambda: status(kubelet)["nodes"][1].get("awaits_stop"), "the hook runs")
    for _ in range(20):
        publisher.progress()
    assert needed.running()
    ip(f"link set {cut.sandbox.link} master pods\n")
    await_successor(kubelet, needed.name, needed)
    for name in kubelet.names():  # as on machines with local disks
        pod = kubelet.pods[name]
        run(f"kubectl delete pvc data-{name} --wait=false")
        until(lambda name=name: kubelet.evict(name), f"{name} is evicted")
        await_successor(kubelet, name, pod)


def recover_the_majority(kubelet: Kubelet) -> None:
    # Only the leader is certain to have every confirmed message.
    kubelet.pod(2).exec("firemq", "cluster", "transfer", "firemq-2")
    run("kubectl delete pvc data-firemq-0 data-firemq-1 --wait=false")
    run("kubectl delete pod firemq-0 firemq-1 --force")
    until(lambda: not kubelet.ready, "the cluster is down")
    maintain = f"{UPGRADE} --set maintenance.pod=firemq-2 --set maintenance.command="
    assert "needs stopped brokers" in run(f"{maintain}doctor --set stopped=true", fails=True)
    run(f"{UPGRADE} --set stopped=true")
    run("kubectl wait pod --selector app.kubernetes.io/name=firemq --for=delete --timeout=2m")
    for command in ["doctor", "cluster recover", "repair", "cluster init"]:
        run(f"{maintain}'{command}'")
    run("kubectl delete pvc data-firemq-0 data-firemq-1 --ignore-not-found")
    roll_out(kubelet, f"{UPGRADE} --set maintenance.command= --set stopped=false")


def test_life_of_a_release(kubelet: Kubelet, tmp_path: Path) -> None:
    run(f"git archive --output {tmp_path}/old.tar {RELEASES[0]} deploy")
    run(f"tar --extract --file {tmp_path}/old.tar --directory {tmp_path}")
    roll_out(kubelet, f"helm install firemq {tmp_path}/deploy/helm --set image.tag=old")
    generated = credentials(kubelet)
    kubelet.pod(0).exec("firemq", "ctl", "add-user", "app", PASSWORD)
    kubelet.pod(0).exec("firemq", "rabbitmqctl", "set_permissions", "app", ".*", ".*", ".*")
    with Publisher(kubelet, "app") as publisher:
        fail_an_upgrade(kubelet, publisher)
        roll_out(kubelet, "helm rollback firemq")
        upgrade_in_stages(kubelet)
        assert credentials(kubelet) == generated
        connect(kubelet.pod(0).address, password=generated["password"]).close()

        change_secrets(kubelet)
        changed = credentials(kubelet)
        fail_an_upgrade(kubelet, publisher)
        roll_out(kubelet, "helm rollback firemq")
        drain(kubelet, publisher)
        publisher.progress()
        recover_the_majority(kubelet)
        publisher.progress()
    assert credentials(kubelet) == changed
    connect(kubelet.pod(0).address, password=changed["password"]).close()
    publisher.assert_none_lost()


def test_scaling_and_growing(kubelet: Kubelet) -> None:
    roll_out(kubelet, "helm install firemq deploy/helm --set image.tag=new,replicas=1")
    first = kubelet.pod(0)
    change_secrets(kubelet)
    changed = credentials(kubelet)
    with Publisher(kubelet) as publisher:
        roll_out(kubelet, f"{UPGRADE} --set replicas=3")
        for unsafe in [f"{UPGRADE} --set replicas=1", "helm rollback firemq 1"]:
            run(unsafe, fails=True)
            assert "firemq-1, firemq-2" in kubelet.logs.pop("firemq-check-scale-down").read_text()
            assert len(kubelet.names()) == 3
        run("helm rollback firemq 2")

        run(f"{UPGRADE} --set persistence.size=20Gi", fails=True)
        patch = json.dumps({"spec": {"resources": {"requests": {"storage": "20Gi"}}}})
        run(f"kubectl patch pvc data-firemq-0 data-firemq-1 data-firemq-2 --patch '{patch}'")
        run("kubectl delete statefulset firemq --cascade=orphan")
        roll_out(kubelet, f"{UPGRADE} --set persistence.size=20Gi")

        for name in ["firemq-2", "firemq-1"]:
            first.exec("firemq", "cluster", "remove", name)
        roll_out(kubelet, f"{UPGRADE} --set replicas=1")
        publisher.progress()
    assert kubelet.pod(0) is first
    publisher.assert_none_lost()

    # No hook waits when the whole release stops.
    run("kubectl delete pvc data-firemq-1 data-firemq-2")
    roll_out(kubelet, f"{UPGRADE} --set replicas=3")
    run("helm uninstall firemq")
    until(lambda: not kubelet.pods, "all pods have stopped")
    roll_out(kubelet, "helm install firemq deploy/helm --set image.tag=new")
    assert credentials(kubelet) == changed
    publisher.assert_none_lost()
