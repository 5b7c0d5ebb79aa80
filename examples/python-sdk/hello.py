"""Hello world: send one message to a queue and receive it."""

import os

import firemq

with firemq.connect(os.environ.get("FIREMQ_URL", "fire://localhost")) as client:
    client.declare_queue("hello.py")

    client.publish("", "hello.py", "Hello World!")  # returns when the message is on disk
    print(" [x] Sent 'Hello World!'")

    message = next(client.subscribe("hello.py"))
    print(f" [x] Received {message.text()!r}")
    message.ack()
