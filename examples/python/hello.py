"""Hello world: send one message to a queue and receive it."""
import os
from queue import SimpleQueue

import pika

connection = pika.Connection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost")))
channel = connection.channel()
channel.queue_declare(queue="hello")

channel.basic_publish(exchange="", routing_key="hello", body=b"Hello World!")
print(" [x] Sent 'Hello World!'")

inbox = SimpleQueue()  # pika runs the callback in another thread
channel.basic_consume("hello", lambda _, *delivery: inbox.put(delivery), auto_ack=True)
method, properties, body = inbox.get(timeout=5)
print(f" [x] Received {body.decode()!r}")
connection.close()
