"""Publish/subscribe: a fanout exchange copies each message to every bound queue."""
import os
from queue import SimpleQueue

import pika

connection = pika.Connection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost")))
channel = connection.channel()
channel.exchange_declare(exchange="logs", exchange_type="fanout")

# Each subscriber gets its own temporary queue.
queues = [channel.queue_declare(queue="", exclusive=True).method.queue for _ in range(2)]
for q in queues:
    channel.queue_bind(exchange="logs", queue=q)

channel.basic_publish(exchange="logs", routing_key="", body=b"info: hello subscribers")
inbox = SimpleQueue()  # pika runs the callback in another thread
for q in queues:
    channel.basic_consume(q, lambda _, *delivery: inbox.put(delivery), auto_ack=True)
    method, properties, body = inbox.get(timeout=5)
    print(f" [{q[-6:]}] {body.decode()}")
connection.close()
