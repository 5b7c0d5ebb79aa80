"""Exercises librdkafka through confluent-kafka. The test that runs it enforces the timeout."""

import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

ADDRESS, TOPIC = sys.argv[1:]
BASE = {"bootstrap.servers": ADDRESS}
SETTINGS = [
    {},
    {"acks": 1},
    {"enable.idempotence": True},
    *({"compression.type": codec} for codec in ("gzip", "snappy", "lz4", "zstd")),
]
HEADERS = [("h", b"1"), ("h", None), ("empty", b"")]
VALUES = [None, b"", b"x" * 300]
COUNT = len(SETTINGS) * len(VALUES)
START = int(time.time() * 1000) - 60_000


def produce():
    reports = []
    for i, setting in enumerate(SETTINGS):
        producer = Producer(BASE | setting)
        for offset, value in enumerate(VALUES, i * len(VALUES)):
            producer.produce(
                TOPIC, value, b"key", 0, headers=HEADERS, timestamp=START + offset,
                on_delivery=lambda error, m: reports.append(error or m.offset()),
            )
        producer.flush()
    assert reports == list(range(COUNT)), reports


def consume(admin, strategy, protocol="classic"):
    group = f"{TOPIC}.{protocol}.{strategy}"
    setting = "partition.assignment.strategy" if protocol == "classic" else "group.remote.assignor"
    config = BASE | {
        "group.id": group,
        "auto.offset.reset": "earliest",
        "group.protocol": protocol,
        setting: strategy,
    }
    first = Consumer(config)
    first.subscribe([TOPIC])
    for offset in range(COUNT):
        m = first.poll()
        got = (m.error(), m.offset(), m.key(), m.value(), m.headers(), m.timestamp()[1])
        assert got == (None, offset, b"key", VALUES[offset % 3], HEADERS, START + offset), got
    first.commit(asynchronous=False)
    assert first.get_watermark_offsets(TopicPartition(TOPIC, 0)) == (0, COUNT)
    assert first.offsets_for_times([TopicPartition(TOPIC, 0, START + 10)])[0].offset == 10

    second = Consumer(config)
    second.subscribe([TOPIC if protocol == "classic" else f"^{TOPIC}$"])
    while len(first.assignment()) != 1 or len(second.assignment()) != 1:
        assert first.poll(0.05) is None
        assert second.poll(0.05) is None
    described = admin.describe_consumer_groups([group])[group].result()
    assert (described.partition_assignor, len(described.members)) == (strategy, 2)
    assert second.committed([TopicPartition(TOPIC, 0)])[0].offset == COUNT
    first.close()
    second.close()
    assert group in [g.group_id for g in admin.list_consumer_groups().result().valid]
    admin.delete_consumer_groups([group])[group].result()


def main():
    admin = AdminClient(BASE)
    topic = NewTopic(TOPIC, 1, config={"retention.ms": "3600000"})
    admin.create_topics([topic])[TOPIC].result()
    admin.create_partitions([NewPartitions(TOPIC, 2)])[TOPIC].result()
    produce()
    resource = ConfigResource("topic", TOPIC)
    assert admin.describe_configs([resource])[resource].result()["retention.ms"].value == "3600000"
    consume(admin, "range")
    consume(admin, "cooperative-sticky")
    consume(admin, "range", "consumer")
    admin.delete_topics([TOPIC])[TOPIC].result()
    print("passed")


main()
