"""Exercises kafka-python. The test that runs it enforces the timeout."""

import sys
import time

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, TopicPartition

ADDRESS, TOPIC = sys.argv[1:]
SETTINGS = [
    {},
    {"acks": 1, "enable_idempotence": False},
    *({"compression_type": codec} for codec in ("gzip", "snappy", "lz4", "zstd")),
]
HEADERS = [("h", b"1"), ("h", b"")]
VALUES = [None, b"", b"x" * 300]
COUNT = len(SETTINGS) * len(VALUES)
START = int(time.time() * 1000) - 60_000
FIRST = TopicPartition(TOPIC, 0)


def produce():
    offsets = []
    for setting in SETTINGS:
        producer = KafkaProducer(bootstrap_servers=ADDRESS, **setting)
        sent = [
            producer.send(TOPIC, value, b"key", HEADERS, partition=0, timestamp_ms=START + offset)
            for offset, value in enumerate(VALUES, len(offsets))
        ]
        offsets += [future.get().offset for future in sent]
        producer.close()
    assert offsets == list(range(COUNT)), offsets


def join():
    return KafkaConsumer(
        TOPIC, bootstrap_servers=ADDRESS, group_id=TOPIC, auto_offset_reset="earliest"
    )


def consume():
    consumer = join()
    for offset in range(COUNT):
        m = next(consumer)
        got = (m.offset, m.key, m.value, m.headers, m.timestamp)
        assert got == (offset, b"key", VALUES[offset % 3], HEADERS, START + offset), got
    consumer.commit()
    assert consumer.end_offsets([FIRST]) == {FIRST: COUNT}
    assert consumer.offsets_for_times({FIRST: START + 10})[FIRST].offset == 10
    consumer.close()

    successor = join()
    # Without metadata it rejoins, and a rejoin that outlasts a poll loses its assignment.
    assert successor.partitions_for_topic(TOPIC) == {0, 1}
    while len(successor.assignment()) != 2:
        assert not successor.poll(50)
    assert successor.position(FIRST) == COUNT
    successor.close()


def main():
    admin = KafkaAdminClient(bootstrap_servers=ADDRESS)
    admin.create_topics({TOPIC: {"num_partitions": 2, "replication_factor": 1}})
    produce()
    assert TOPIC in admin.list_topics()
    consume()
    assert admin.list_group_offsets(TOPIC)[TOPIC][FIRST].offset == COUNT
    assert admin.describe_groups([TOPIC])[TOPIC]["group_state"] == "Empty"
    assert admin.delete_groups([TOPIC]) == {TOPIC: "OK"}
    admin.delete_topics([TOPIC])
    admin.close()
    print("passed")


main()
