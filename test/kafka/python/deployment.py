"""The consumers of a deployment (see deployment_test.go): deployment.py ADDRESS TOPIC."""

import os
import sys
import threading

from confluent_kafka import Consumer

ADDRESS, TOPIC = sys.argv[1:3]
BASE = {"bootstrap.servers": ADDRESS, "group.id": TOPIC, "auto.offset.reset": "earliest"}
CLASSIC = {"heartbeat.interval.ms": 200}
PROTOCOLS = {
    "consumer": {"group.protocol": "consumer"},
    "eager": CLASSIC | {"partition.assignment.strategy": "range"},
    "cooperative": CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
}


def consume(name, protocol, stopping):
    client = f"{name}-{protocol}"
    static = {"group.instance.id": name} if name == "static" else {}
    consumer = Consumer(BASE | PROTOCOLS[protocol] | static | {"client.id": client})
    consumer.subscribe([TOPIC])
    while not stopping.is_set():
        message = consumer.poll(0.1)
        if message is not None:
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
