"""Topics: route by pattern. * matches one word, and # matches zero or more."""

import os

import firemq

with firemq.connect(os.environ.get("FIREMQ_URL", "fire://localhost")) as client:
    client.declare_exchange("topic_logs.py", "topic")
    critical = client.declare_queue(exclusive=True)
    client.bind_queue(critical.name, "topic_logs.py", "*.critical")

    for key in ("kern.critical", "kern.info", "app.critical"):
        client.publish("topic_logs.py", key, key)

    while message := client.get(critical.name):
        print(f" [x] {message.text()}")
        message.ack()
