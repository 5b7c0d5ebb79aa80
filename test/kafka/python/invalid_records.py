"""Checks that clients can tell a refused batch's records apart. The test enforces the timeout."""

import sys
import time

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from kafka import KafkaProducer

ADDRESS, TOPIC = sys.argv[1:]
BASE = {"bootstrap.servers": ADDRESS}
COUNT = 100
LINGER_MS = 60_000  # only a flush sends the batch
NOW = int(time.time() * 1000)
VALID = (b"key", NOW)
KEYLESS = (None, NOW)
IN_MICROSECONDS = (b"key", NOW * 1000)


def records(invalid, positions):
    return [invalid if i in positions else VALID for i in range(COUNT)]


def check_librdkafka(codec, invalid, positions):
    producer = Producer(BASE | {"linger.ms": LINGER_MS, "compression.type": codec})
    reports = []
    # The first delivery finds the leader, so that the later records form one batch.
    for batch in [VALID], records(invalid, positions):
        reports.clear()
        for key, timestamp in batch:
            producer.produce(
                TOPIC, b"value", key, 0, timestamp=timestamp,
                on_delivery=lambda error, _: reports.append(error and error.code()),
            )
        producer.flush()
    code, other = KafkaError.INVALID_RECORD, KafkaError._INVALID_DIFFERENT_RECORD
    assert reports == [code if i in positions else other for i in range(COUNT)], reports


def check_kafka_python(invalid, positions, error):
    producer = KafkaProducer(bootstrap_servers=ADDRESS, linger_ms=LINGER_MS, retries=0,
                             enable_idempotence=False)
    sent = [
        producer.send(TOPIC, b"value", key, partition=0, timestamp_ms=timestamp)
        for key, timestamp in records(invalid, positions)
    ]
    producer.flush()
    producer.close()
    got = [type(future.exception).__name__ for future in sent]
    assert got == [error if i in positions else "KafkaError" for i in range(COUNT)], got


def main():
    admin = AdminClient(BASE)
    admin.create_topics([NewTopic(TOPIC, 1, config={"cleanup.policy": "compact"})])[TOPIC].result()
    for codec in "none", "zstd":
        check_librdkafka(codec, KEYLESS, range(0, COUNT, 10))
        check_librdkafka(codec, KEYLESS, range(0, COUNT, 2))
        # With a single position, librdkafka gives every record the batch's code.
        check_librdkafka(codec, IN_MICROSECONDS, [42, 43])
    check_kafka_python(KEYLESS, range(0, COUNT, 2), "InvalidRecordError")
    check_kafka_python(IN_MICROSECONDS, [42], "InvalidTimestampError")
    print("passed")


main()
