"""Work queues: share tasks between workers, one unacknowledged task each."""
import os
from queue import SimpleQueue

import pika

connection = pika.Connection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost")))
channel = connection.channel()
channel.queue_declare(queue="task_queue", durable=True)

for n in range(1, 4):
    channel.basic_publish(
        exchange="",
        routing_key="task_queue",
        body=f"task {n}".encode(),
        properties=pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent),
    )

channel.basic_qos(prefetch_count=1)  # at most one unacknowledged task per worker
inbox = SimpleQueue()  # pika runs the callback in another thread
channel.basic_consume("task_queue", lambda _, *delivery: inbox.put(delivery))
for _ in range(3):
    method, properties, body = inbox.get(timeout=5)
    print(f" [x] Done {body.decode()}")
    channel.basic_ack(method.delivery_tag)
connection.close()
