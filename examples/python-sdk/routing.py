"""Routing: a direct exchange delivers by exact routing key."""

import os

import firemq

with firemq.connect(os.environ.get("FIREMQ_URL", "fire://localhost")) as client:
    client.declare_exchange("direct_logs.py", "direct")
    errors = client.declare_queue(exclusive=True)
    client.bind_queue(errors.name, "direct_logs.py", "error")

    for severity in ("info", "warning", "error"):
        client.publish("direct_logs.py", severity, f"{severity} event")

    while message := client.get(errors.name):
        print(f" [x] {message.key}: {message.text()}")
        message.ack()
