"""Message groups: four workers process each customer's orders in order."""

import os
import random
import threading
import time
from collections import defaultdict
from queue import Empty, SimpleQueue
from typing import Any

import pika

SERVER = pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost"))
processed: defaultdict[str, list[str]] = defaultdict(list)


def work() -> None:
    with pika.Connection(SERVER) as connection:
        channel = connection.channel()
        inbox: SimpleQueue[Any] = SimpleQueue()  # pika runs the callback in another thread
        channel.basic_consume("customer-orders", lambda _, *delivery: inbox.put(delivery))
        while True:
            try:
                method, properties, body = inbox.get(timeout=2)
            except Empty:
                return
            time.sleep(random.random() / 20)
            processed[properties.headers["customer"]].append(body.decode())
            channel.basic_ack(method.delivery_tag)


def publish() -> None:
    with pika.Connection(SERVER) as connection:
        channel = connection.channel()
        arguments = {"x-group-by": "header:customer"}
        channel.queue_declare("customer-orders", durable=True, arguments=arguments)
        confirms: SimpleQueue[Any] = SimpleQueue()
        channel.confirm_delivery(confirms.put)
        for customer in ("a", "b"):
            properties = pika.BasicProperties(delivery_mode=2, headers={"customer": customer})
            for step in ("create", "pay", "pack", "ship"):
                channel.basic_publish("", "customer-orders", step.encode(), properties)
                if not isinstance(confirms.get(timeout=5).method, pika.spec.Basic.Ack):
                    raise SystemExit("the broker rejected a message")


publish()
workers = [threading.Thread(target=work) for _ in range(4)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
for name, steps in sorted(processed.items()):
    print(name, *steps)
