"""Sends and receives a message over STOMP. Start the broker with --stomp 61613."""

import os
import queue

import stomp
from stomp.utils import Frame

frames: queue.Queue[Frame] = queue.Queue()
listener = stomp.ConnectionListener()
listener.on_message = frames.put

port = int(os.environ.get("STOMP_PORT", "61613"))
connection = stomp.Connection12([("127.0.0.1", port)], vhost="/")
connection.set_listener("inbox", listener)
connection.connect("guest", "guest", wait=True)
connection.send("/queue/greetings", "Hello over STOMP", headers={"persistent": "true"})
connection.subscribe("/queue/greetings", id="1", ack="client-individual")

frame = frames.get(timeout=30)
print(frame.body)
connection.ack(frame.headers["ack"])
connection.disconnect(receipt="done")
