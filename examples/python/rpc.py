"""RPC: a request carries reply_to and correlation_id; the server answers there."""
import os
import uuid
from queue import SimpleQueue

import pika

URL = pika.URLParameters(os.environ.get("AMQP_URL", "amqp://localhost"))


def respond(channel, method, props, body):
    n = int(body)
    channel.basic_publish(
        exchange="",
        routing_key=props.reply_to,
        properties=pika.BasicProperties(correlation_id=props.correlation_id),
        body=str(n * n).encode(),
    )
    channel.basic_ack(method.delivery_tag)


connection = pika.Connection(URL)
channel = connection.channel()
channel.queue_declare(queue="rpc_queue")

server = pika.Connection(URL)
server.channel().basic_consume("rpc_queue", respond)

callback_queue = channel.queue_declare(queue="", exclusive=True).method.queue
corr_id = str(uuid.uuid4())
channel.basic_publish(
    exchange="",
    routing_key="rpc_queue",
    properties=pika.BasicProperties(reply_to=callback_queue, correlation_id=corr_id),
    body=b"7",
)
inbox = SimpleQueue()  # pika runs the callback in another thread
channel.basic_consume(callback_queue, lambda _, *delivery: inbox.put(delivery), auto_ack=True)
while True:
    method, props, body = inbox.get(timeout=5)
    if props.correlation_id == corr_id:
        print(f" [.] square(7) = {body.decode()}")
        break
server.close()
connection.close()
