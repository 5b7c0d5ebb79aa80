"""Runs the pods that the chart and the plain manifests describe, with the minimal image."""

import base64
import json
import re
import socket
import ssl
import struct
import subprocess
from pathlib import Path

import pika
import pytest
import yaml
from kube import helm
from kube.cluster import Cluster, until
from kube.helm import Object, find, render
from kube.publisher import PASSWORD, USER, Publisher, await_voters, connect
from kube.store import config_map, secret

IMAGE = "firemq"
SECRET = secret("firemq", {"username": USER, "password": PASSWORD, "cluster-secret": "s" * 64})
VALUES = {"auth": {"existingSecret": "firemq"}}
DEFINITIONS = {"shop.json": json.dumps({"queues": [{"vhost": "/", "name": "in", "durable": True}]})}
BUCKET = VALUES | {
    "bucket": {"url": "file:///bucket/mq"},
    "extraVolumes": [{"name": "bucket", "persistentVolumeClaim": {"claimName": "bucket"}}],
    "extraVolumeMounts": [{"name": "bucket", "mountPath": "/bucket"}],
}
TAKE_OVER = {"url": "file:///bucket/mq", "takeOver": True}


def backup_job(objects: list[Object]) -> Object:
    return find(objects, "CronJob")["spec"]["jobTemplate"]["spec"]


@pytest.fixture
def certificate(tmp_path: Path) -> Object:
    """A self-signed certificate for the Service, in tls.crt, tls.key and a Secret."""
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mq"
    command += " -addext subjectAltName=DNS:firemq.shop.svc -keyout tls.key -out tls.crt"
    subprocess.run(command.split(), cwd=tmp_path, check=True, capture_output=True)
    files = {name: (tmp_path / name).read_text() for name in ["tls.crt", "tls.key"]}
    return secret("certificate", files | {"ca.crt": files["tls.crt"]})


def test_three_pods_lose_nothing(cluster: Cluster) -> None:
    cluster.apply([SECRET, *render(VALUES)])
    await_voters(cluster)
    with Publisher(cluster) as publisher:
        cluster.rolling_restart(publisher.progress)
        cluster.lose_volume("firemq-0")
        cluster.reconcile()
        await_voters(cluster)
        publisher.progress()
        cluster.apply(render(VALUES | {"replicas": 5}))
        await_voters(cluster)
        publisher.progress()
        for name in ["firemq-4", "firemq-3"]:
            cluster.pod(0).exec("firemq", "cluster", "remove", name)
            assert cluster.pods[name].wait() == 1
            cluster.kill(name)
            publisher.progress()
        cluster.apply(render(VALUES))
        await_voters(cluster)
    publisher.assert_none_lost()


def test_pod_without_a_leader_is_alive_but_not_ready(cluster: Cluster) -> None:
    cluster.store.apply([SECRET, *render(VALUES)])
    pod = cluster.create(cluster.template("firemq-0"))
    pod.start(cluster.hosts)
    until(lambda: pod.probe("startup"), "the pod has started before the cluster forms")
    assert pod.probe("liveness")
    assert not pod.probe("readiness")

    cluster.reconcile()
    cluster.kill("firemq-1")
    cluster.kill("firemq-2")
    until(lambda: not pod.probe("readiness"), "the pod notices the loss of the majority")
    assert pod.probe("liveness")


def test_defaults_are_safe(cluster: Cluster) -> None:
    cluster.apply([SECRET, *render(VALUES | {"replicas": 1})])
    pod = cluster.pod(0)
    assert pod.get("http", "/metrics") == 401
    assert pod.get("metrics", "/metrics") == 401
    with pytest.raises(pika.exceptions.ProbableAuthenticationError):
        pika.BlockingConnection(pika.ConnectionParameters(pod.address))  # as guest
    assert "read-only file system" in pod.run("firemq", "init", "/tmp/firemq.toml").stderr
    assert Path(f"/proc/{pod.pid}/status").read_text().split("Uid:")[1].split()[0] == "65532"


def test_monitor_logs_in(cluster: Cluster) -> None:
    objects = render(helm.sample("recover") | {"stopped": False, "maintenance": {}})
    cluster.apply([SECRET, secret("monitor", {"username": "m", "password": PASSWORD}), *objects])
    cluster.pod(0).exec("firemq", "ctl", "add-user", "m", PASSWORD, "--tags", "monitoring")
    [endpoint] = find(objects, "PodMonitor")["spec"]["podMetricsEndpoints"]
    keys = [endpoint["basicAuth"][part] for part in ["username", "password"]]
    login = ":".join(cluster.store.data("Secret", key["name"])[key["key"]] for key in keys)

    def statuses(**headers: str) -> set[int]:
        return {pod.get(endpoint["port"], "/metrics", **headers) for pod in cluster.pods.values()}

    assert statuses() == {401}
    header = f"Basic {base64.b64encode(login.encode()).decode()}"
    until(lambda: statuses(Authorization=header) == {200}, "every pod accepts the login")


@pytest.mark.parametrize("name", ["firemq", "cluster"])
@pytest.mark.parametrize("commit", helm.RELEASES)
def test_manifest_replaces_the_released_one(cluster: Cluster, name: str, commit: str) -> None:
    cluster.apply([SECRET, *helm.released(name, commit)])
    with Publisher(cluster) as publisher:
        cluster.apply(helm.plain(name))
        cluster.rolling_restart(publisher.progress)
    publisher.assert_none_lost()


def test_backup_and_restore(cluster: Cluster) -> None:
    objects = render(VALUES | {"backup": {"enabled": True, "keep": 2}})
    cluster.apply([SECRET, *objects])
    with Publisher(cluster) as publisher:
        pass
    for _ in range(3):
        assert cluster.run_job(backup_job(objects)) == 0

    def archives() -> dict[str, bytes]:
        volume = cluster.store.claims / "firemq-backup"
        return {file.name: file.read_bytes() for file in volume.glob("backup*")}

    good = archives()
    assert sorted(good) == ["backup.tar", "backup.tar.1"]
    for name in cluster.names():
        cluster.lose_volume(name)
    assert cluster.run_job(backup_job(objects)) != 0
    assert archives() == good

    stopped = render(helm.sample("restore"))
    cluster.apply(stopped)
    assert cluster.run_job(find(stopped, "Job")["spec"]) == 0
    assert cluster.run_job(find(stopped, "Job")["spec"]) != 0, "a restore overwrote data"
    cluster.apply(objects)
    await_voters(cluster)
    publisher.assert_none_lost()


def sync_bucket(cluster: Cluster) -> None:
    status = json.loads(cluster.pod(0).exec("firemq", "ctl", "bucket", "sync", "--json"))
    assert status["state"] == "writer"


def test_empty_volume_is_restored_from_the_bucket(cluster: Cluster) -> None:
    restore = TAKE_OVER | {"ifEmpty": True}
    values = BUCKET | {"mode": "standalone", "replicas": 1, "restore": restore}
    cluster.store.create_claim("bucket")
    cluster.apply([SECRET, *render(values)])
    with Publisher(cluster) as publisher:
        cluster.rolling_restart(publisher.progress)
    sync_bucket(cluster)
    cluster.lose_volume("firemq-0")
    cluster.reconcile()
    sync_bucket(cluster)

    cluster.lose_volume("firemq-0")
    drill = {
        "bucket": {},
        "restore": restore | {"takeOver": False},
        "config": {"network": {"no_links": True}},
        "extraVolumeMounts": [{"name": "bucket", "mountPath": "/bucket", "readOnly": True}],
    }
    cluster.apply(render(values | drill))
    publisher.assert_none_lost()


def test_cluster_is_restored_from_the_bucket(cluster: Cluster) -> None:
    cluster.store.create_claim("bucket")
    cluster.apply([SECRET, *render(BUCKET)])
    await_voters(cluster)
    with Publisher(cluster) as publisher:
        sync_bucket(cluster)
        cluster.lose_volume("firemq-0")
        cluster.reconcile()
        await_voters(cluster)
        publisher.progress()
    sync_bucket(cluster)
    for name in cluster.names():
        cluster.lose_volume(name)

    stopped = render(BUCKET | {"stopped": True, "restore": TAKE_OVER})
    cluster.apply(stopped)
    assert cluster.run_job(find(stopped, "Job")["spec"]) == 0
    cluster.apply(render(BUCKET))
    await_voters(cluster)
    sync_bucket(cluster)
    publisher.assert_none_lost()


def test_standalone_broker_becomes_a_cluster(cluster: Cluster) -> None:
    cluster.apply([SECRET, *render(VALUES | {"mode": "standalone", "replicas": 1})])
    with Publisher(cluster) as publisher:
        cluster.store.apply(render(VALUES))
        cluster.ready.pop("firemq-0").terminate()
        cluster.kill("firemq-0")
        cluster.reconcile()
        await_voters(cluster)
        publisher.progress()
    publisher.assert_none_lost()


def kafka_metadata(connection: socket.socket) -> bytes:
    """Logs in with SASL PLAIN, and returns the response to a Metadata request."""
    stream = connection.makefile("rwb")

    def call(key: int, version: int, body: bytes) -> bytes:
        request = struct.pack(">hhih", key, version, 1, -1) + body
        stream.write(struct.pack(">i", len(request)) + request)
        stream.flush()
        return stream.read(struct.unpack(">i", stream.read(4))[0])

    token = f"\0{USER}\0{PASSWORD}".encode()
    call(17, 1, b"\0\5PLAIN")
    call(36, 0, struct.pack(">i", len(token)) + token)
    return call(3, 1, struct.pack(">i", 0))


def test_every_feature(cluster: Cluster, certificate: Object, tmp_path: Path) -> None:
    objects = render(helm.sample("everything"))
    cluster.apply([SECRET, certificate, config_map("topology", DEFINITIONS), *objects])
    pod = cluster.pod(1)
    context = ssl.create_default_context(cafile=tmp_path / "tls.crt")

    def dial(name: str) -> socket.socket:
        connection = socket.create_connection((pod.address, pod.port(name)))
        if name.endswith("s"):
            return context.wrap_socket(connection, server_hostname="firemq.shop.svc")
        return connection

    ports = find(objects, "Service", "firemq")["spec"]["ports"]
    assert len(ports) == 18
    for port in ports:
        assert port["port"] == pod.port(port["name"])
        dial(port["name"]).close()

    for listener, host in [("kafka", "firemq-peers.shop.svc"), ("kafkas", "mq.example.com")]:
        port = struct.pack(">i", pod.port(listener))
        brokers = [f"{name}.{host}".encode() + port for name in cluster.names()]

        def advertised(listener: str = listener, brokers: list[bytes] = brokers) -> bool:
            with dial(listener) as connection:
                metadata = kafka_metadata(connection)
            return all(broker in metadata for broker in brokers)

        until(advertised, f"{listener} lists every pod")

    shown = pod.exec("firemq", "config", "show")
    for setting in ["firemq-1.firemq-peers.shop.svc", "firemq-1.mq.example.com"]:
        assert f'"{setting}"' in shown
    for setting in ["connections = 2000000", "heartbeat = 17", "channel_max = 77"]:
        assert setting in shown
    with connect(pod.address) as connection:
        connection.channel().queue_declare("in", passive=True)
    assert pod.get("metrics", "/metrics") == 200
    assert pod.get("http", "/metrics") == 401


def test_only_tls(cluster: Cluster, certificate: Object, tmp_path: Path) -> None:
    objects = render(helm.sample("tls-only"))
    cluster.apply([SECRET, certificate, secret("topology", DEFINITIONS), *objects])
    address = cluster.pod(0).address
    for port in [5672, 5673, 5674, 15672]:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((address, port))

    context = ssl.create_default_context(cafile=tmp_path / "tls.crt")
    options = {"port": 5671, "ssl_options": pika.SSLOptions(context, "firemq.shop.svc")}
    with pytest.raises((pika.exceptions.AMQPConnectionError, ssl.SSLError)):
        connect(address, **options)
    context.load_cert_chain(tmp_path / "tls.crt", tmp_path / "tls.key")
    with connect(address, **options) as connection:
        connection.channel().queue_declare("in", passive=True)
    assert cluster.run_job(backup_job(objects)) == 0


def test_secured_cluster_of_the_manual(cluster: Cluster, certificate: Object) -> None:
    section = (helm.REPO / "docs/kubernetes.md").read_text().split("## Secure the cluster")[1]
    values = yaml.safe_load(re.search(r"```yaml\n(.*?)```", section, re.DOTALL)[1])
    objects = render(VALUES | values)
    cluster.apply([SECRET, secret("firemq-tls", certificate["stringData"]), *objects])
    ports = find(objects, "Service", "firemq")["spec"]["ports"]
    assert [port["name"] for port in ports] == ["amqps", "fmq1s", "https"]
    assert cluster.pod(0).get("metrics", "/metrics") == 401
    assert cluster.run_job(backup_job(objects)) == 0
