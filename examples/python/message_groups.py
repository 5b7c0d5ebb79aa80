"""Message groups: four workers process each customer's orders in order."""

import os
import random
import threading
import time
from collections import defaultdict

import pika

SERVER = pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost"))
processed: defaultdict[str, list[str]] = defaultdict(list)


def work() -> None:
    with pika.BlockingConnection(SERVER) as connection:
        channel = connection.channel()
        for method, properties, body in channel.consume("customer-orders", inactivity_timeout=2):
            if method is None:
                return
            time.sleep(random.random() / 20)
            processed[properties.headers["customer"]].append(body.decode())
            channel.basic_ack(method.delivery_tag)


def publish() -> None:
    with pika.BlockingConnection(SERVER) as connection:
        channel = connection.channel()
        arguments = {"x-group-by": "header:customer"}
        channel.queue_declare("customer-orders", durable=True, arguments=arguments)
        channel.confirm_delivery()
        for customer in ("a", "b"):
            properties = pika.BasicProperties(delivery_mode=2, headers={"customer": customer})
            for step in ("create", "pay", "pack", "ship"):
                channel.basic_publish("", "customer-orders", step, properties)


publish()
workers = [threading.Thread(target=work) for _ in range(4)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
for name, steps in sorted(processed.items()):
    print(name, *steps)
