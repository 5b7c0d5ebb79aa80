"""The consumers of a deployment (see deployment_test.go)."""

import argparse
import os
import sys
import threading

from confluent_kafka import Consumer, KafkaError

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--allow-refused-joins", action="store_true")
parser.add_argument("address")
parser.add_argument("topic")
parser.add_argument("session_millis", help="unused; runEcho passes it to every client")
OPTIONS = parser.parse_args()
ADDRESS, TOPIC = OPTIONS.address, OPTIONS.topic
BASE = {"bootstrap.servers": ADDRESS, "group.id": TOPIC, "auto.offset.reset": "earliest"}
CLASSIC = {"heartbeat.interval.ms": 200}
PROTOCOLS = {
    "consumer": {"group.protocol": "consumer"},
    "eager": CLASSIC | {"partition.assignment.strategy": "range"},
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
}


def is_allowed(error):
    """Report whether --allow-refused-joins covers the error."""
    return (
        OPTIONS.allow_refused_joins
        and error is not None
        and error.code() == KafkaError.REBALANCE_IN_PROGRESS
        and error.str().startswith("JoinGroup failed")
    )


def consume(name, protocol, stopping):
    client = f"{name}-{protocol}"
    static = {"group.instance.id": name} if name == "static" else {}
    consumer = Consumer(BASE | PROTOCOLS[protocol] | static | {"client.id": client})
    consumer.subscribe([TOPIC])
    while not stopping.is_set():
        message = consumer.poll(0.1)
        if message is not None and not is_allowed(message.error()):
            line = f"{client} {message.error() or message.value().decode()}\n"
            os.write(sys.stdout.fileno(), line.encode())  # one write, because threads share it
    consumer.close()


running = {}
for name, protocol in map(str.split, sys.stdin):
    if name in running:
        thread, stopping = running[name]
        stopping.set()
        thread.join()
    stopping = threading.Event()
    thread = threading.Thread(target=consume, args=(name, protocol, stopping), daemon=True)
    thread.start()
    running[name] = thread, stopping
