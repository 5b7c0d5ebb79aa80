"""Topics: route with word patterns; * matches one word, # matches zero or more."""
import os
from queue import SimpleQueue

import pika

connection = pika.Connection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost")))
channel = connection.channel()
channel.exchange_declare(exchange="topic_logs", exchange_type="topic")
critical = channel.queue_declare(queue="", exclusive=True).method.queue
channel.queue_bind(exchange="topic_logs", queue=critical, routing_key="*.critical")

for key in ("kern.critical", "kern.info", "app.critical"):
    channel.basic_publish(exchange="topic_logs", routing_key=key, body=key.encode())

inbox = SimpleQueue()  # pika runs the callback in another thread
channel.basic_consume(critical, lambda _, *delivery: inbox.put(delivery), auto_ack=True)
for _ in range(2):
    method, properties, body = inbox.get(timeout=5)
    print(f" [x] {body.decode()}")
connection.close()
