"""A client that publishes with confirms while pods come and go."""

import itertools
import json
import threading

import pika

from .cluster import Cluster, until
from .pod import TIMEOUT

USER = "admin"
PASSWORD = "password-of-the-test"
QUEUE = "orders"


def connect(
    address: str, user: str = USER, password: str = PASSWORD, **options: object
) -> pika.BlockingConnection:
    credentials = pika.PlainCredentials(user, password)
    parameters = pika.ConnectionParameters(address, credentials=credentials, heartbeat=0, **options)
    return pika.BlockingConnection(parameters)


class Publisher:
    def __init__(self, cluster: Cluster, user: str = USER) -> None:
        self.cluster = cluster
        self.user = user
        self.confirmed: set[int] = set()
        self.numbers = itertools.count()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def __enter__(self) -> Publisher:
        with connect(self.cluster.pod(0).address, self.user) as connection:
            # Declared only once, so that the loss of the queue stops all confirms.
            arguments = {"x-queue-type": "quorum"}
            connection.channel().queue_declare(QUEUE, durable=True, arguments=arguments)
        self.thread.start()
        self.progress()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.thread.join(TIMEOUT)

    def run(self) -> None:
        for attempt in itertools.count():
            if self.stopping.wait(0.02):
                return
            if pods := list(self.cluster.ready.values()):
                try:
                    self.publish(pods[attempt % len(pods)].address)
                except (pika.exceptions.AMQPError, OSError):
                    continue  # a restart or a leader change closes the connection

    def publish(self, address: str) -> None:
        persistent = pika.BasicProperties(delivery_mode=2)
        with connect(address, self.user) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            while not self.stopping.wait(0.002):  # leaves CPU time to the brokers
                number = next(self.numbers)
                channel.basic_publish("", QUEUE, str(number), persistent, mandatory=True)
                self.confirmed.add(number)

    def progress(self) -> None:
        target = len(self.confirmed) + 50
        until(lambda: len(self.confirmed) >= target, "further messages are confirmed")

    def assert_none_lost(self) -> None:
        """Consumes the queue through the first pod. The publisher must have stopped."""
        received = set()
        with connect(self.cluster.pod(0).address, self.user) as connection:
            channel = connection.channel()
            count = channel.queue_declare(QUEUE, passive=True).method.message_count
            deliveries = channel.consume(QUEUE, inactivity_timeout=TIMEOUT)
            for _, _, body in itertools.islice(deliveries, count):
                received.add(int(body))
        assert self.confirmed <= received, f"lost: {sorted(self.confirmed - received)[:20]}"
        print(f"{len(self.confirmed)} messages confirmed, {count} received")


def await_voters(cluster: Cluster) -> None:
    """Waits until every pod sees all pods, and no other node, as reachable voters."""

    def agree() -> bool:
        for pod in list(cluster.pods.values()):
            status = pod.run("firemq", "cluster", "status", "--json")
            if status.returncode != 0:
                return False
            members = json.loads(status.stdout)["nodes"]
            voters = [m for m in members if m["role"] in ("leader", "follower") and m["reachable"]]
            if len(voters) != len(members) or sorted(m["name"] for m in voters) != cluster.names():
                return False
        return True

    until(agree, "all pods are voters of one cluster")
