"""Routing: a direct exchange delivers by exact routing key."""
import os
from queue import SimpleQueue

import pika

connection = pika.Connection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost")))
channel = connection.channel()
channel.exchange_declare(exchange="direct_logs", exchange_type="direct")
errors = channel.queue_declare(queue="", exclusive=True).method.queue
channel.queue_bind(exchange="direct_logs", queue=errors, routing_key="error")

for severity in ("info", "warning", "error"):
    channel.basic_publish(exchange="direct_logs", routing_key=severity, body=f"{severity} event".encode())

inbox = SimpleQueue()  # pika runs the callback in another thread
channel.basic_consume(errors, lambda _, *delivery: inbox.put(delivery), auto_ack=True)
method, properties, body = inbox.get(timeout=5)
print(f" [x] {method.routing_key}: {body.decode()}")  # only the error event arrives
connection.close()
