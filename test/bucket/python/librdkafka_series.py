"""A driver (see largetopic_linux_test.go) for librdkafka."""

import sys

import confluent_kafka


def body(partition, offset):
    return f"large-{partition:<14}{offset:12}".encode() * 2048


def pause():
    print("paused", flush=True)
    sys.stdin.read()


def write(servers, count, partition):
    def delivered(error, _):
        assert error is None, error

    producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    for n in range(count):
        if n == count // 2:
            producer.flush()
            pause()
        producer.produce("large", body(partition, n), partition=partition, on_delivery=delivered)
        if n % 32 == 0:  # with a long queue, the library spins while the broker blocks it
            producer.flush()
    producer.flush()


def read(servers, count):
    offsets = [0, 0, 0]

    def assigned(consumer, partitions):
        print("subscribed", flush=True)
        for p in partitions:
            p.offset = offsets[p.partition]
        consumer.assign(partitions)

    settings = {"bootstrap.servers": servers, "group.id": "c", "auto.offset.reset": "error"}
    consumer = confluent_kafka.Consumer(settings)
    consumer.subscribe(["large"], on_assign=assigned)
    for received in range(len(offsets) * count):
        m = consumer.poll()
        assert m.error() is None, m.error()
        want = offsets[m.partition()]
        assert m.offset() == want, (m.partition(), m.offset(), want)
        assert m.value() == body(m.partition(), want), (m.partition(), want, m.value()[:32])
        offsets[m.partition()] += 1
        if received == 0:
            pause()
    consumer.close()


{"write": write, "read": read}[sys.argv[1]](sys.argv[2], *map(int, sys.argv[3:]))
