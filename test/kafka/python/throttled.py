"""Writes and reads records of 1,000 bytes, and prints the rates of their second half."""

import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

ADDRESS, TOPIC, COUNT = sys.argv[1], sys.argv[2], int(sys.argv[3])
times, throttles, errors = [], [], []
BASE = {
    "bootstrap.servers": ADDRESS,
    "client.id": TOPIC,
    "throttle_cb": throttles.append,
    "error_cb": errors.append,
}


def delivered(error, _):
    assert not error, error
    times.append(time.monotonic())


def report(direction):
    assert not errors, errors
    rate = COUNT / 2 / (times[-1] - times[COUNT // 2 - 1])
    print(f"{direction}: throttled={'true' if throttles else 'false'}, {rate:.1f} records/s")
    times.clear()
    throttles.clear()


producer = Producer(BASE | {"enable.idempotence": True, "batch.size": 16384})
for i in range(COUNT):
    producer.produce(TOPIC, f"{i:01000d}", on_delivery=delivered)
producer.flush()
report("produce")

consumer = Consumer(
    BASE | {"group.id": TOPIC, "enable.auto.commit": False, "max.partition.fetch.bytes": 20_000}
)
consumer.assign([TopicPartition(TOPIC, 0, 0)])
for i in range(COUNT):
    message = consumer.poll()
    delivered(message.error(), message)
    assert int(message.value()) == i, (i, int(message.value()))
report("fetch")
consumer.close()
