"""Runs the pods of RabbitMQ's cluster operator with the replacement image."""

import socket

from kube import operator
from kube.cluster import Cluster
from kube.publisher import Publisher, await_voters

IMAGE = "rabbitmq"


def set_plugins(cluster: Cluster, plugins: list[str]) -> None:
    for pod in cluster.pods.values():
        pod.exec("sh", "-c", f"rabbitmq-plugins set {' '.join(plugins)}")


def reconcile_commands(cluster: Cluster) -> None:
    set_plugins(cluster, operator.PLUGINS)
    cluster.pod(0).exec("bash", "-c", "rabbitmqctl enable_feature_flag all")
    cluster.pod(0).exec("sh", "-c", "rabbitmq-queues rebalance all")


def test_three_pods_lose_nothing(cluster: Cluster) -> None:
    cluster.apply(operator.objects(3))
    await_voters(cluster)
    reconcile_commands(cluster)
    assert cluster.pod(0).get("prometheus", "/metrics") == 200
    with Publisher(cluster) as publisher:
        cluster.rolling_restart(publisher.progress)
        reconcile_commands(cluster)
        cluster.lose_volume("mq-server-0")
        cluster.reconcile()
        await_voters(cluster)
        publisher.progress()
        cluster.apply(operator.objects(5))
        await_voters(cluster)
        publisher.progress()
    publisher.assert_none_lost()


def test_one_pod_grows_without_a_restart(cluster: Cluster) -> None:
    cluster.apply(operator.objects(1))
    reconcile_commands(cluster)
    with Publisher(cluster) as publisher:
        cluster.rolling_restart(publisher.progress)
        for replicas in [3, 5]:
            cluster.apply(operator.objects(replicas))
            await_voters(cluster)
            publisher.progress()
        # The messages from the time of the single pod must now exist without its volume.
        cluster.lose_volume("mq-server-0")
        cluster.reconcile()
        await_voters(cluster)
        publisher.progress()
    publisher.assert_none_lost()


def test_legacy_probe_and_a_further_plugin(cluster: Cluster) -> None:
    cluster.apply(operator.objects(3, operator.LEGACY_PROBE))
    await_voters(cluster)
    plugins = [*operator.PLUGINS, "rabbitmq_mqtt"]
    cluster.apply([operator.plugin_list(plugins)])
    set_plugins(cluster, plugins)
    cluster.rolling_restart(lambda: None)
    for pod in cluster.pods.values():
        socket.create_connection((pod.address, 1883)).close()
