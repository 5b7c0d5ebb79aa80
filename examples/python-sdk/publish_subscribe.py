"""Publish/subscribe: a fanout exchange copies each message to every bound queue."""

import os

import firemq

with firemq.connect(os.environ.get("FIREMQ_URL", "fire://localhost")) as client:
    client.declare_exchange("logs.py", "fanout")

    # Each subscriber has its own temporary queue.
    subscriptions = []
    for _ in range(2):
        queue = client.declare_queue(exclusive=True)
        client.bind_queue(queue.name, "logs.py")
        subscriptions.append(client.subscribe(queue.name, no_ack=True))

    client.publish("logs.py", "", "info: hello subscribers")
    for subscription in subscriptions:
        print(f" [{subscription.queue[-6:]}] {next(subscription).text()}")
