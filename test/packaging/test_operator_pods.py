"""Runs the pods of RabbitMQ's cluster operator with the replacement image."""

from kube import operator
from kube.cluster import Cluster
from kube.publisher import Publisher, await_voters

IMAGE = "rabbitmq"


def reconcile_commands(cluster: Cluster) -> None:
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
