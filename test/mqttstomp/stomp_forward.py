"""A forwarder for test/cluster/forwarders_test.go. With stomp.py, the caller reconnects."""

import contextlib
import os
import queue
import sys

import stomp

while True:
    frames = queue.Queue()
    listener = stomp.ConnectionListener()
    listener.on_message = frames.put
    listener.on_disconnected = lambda frames=frames: frames.put(None)
    client = stomp.Connection12([("127.0.0.1", int(os.environ["STOMP_PORT"]))], vhost="/")
    client.set_listener("", listener)
    with contextlib.suppress(stomp.exception.StompException, OSError):
        client.connect("app", "app", wait=True)
        client.subscribe("/amq/queue/" + sys.argv[1], id="s", ack="client-individual")
        for frame in iter(frames.get, None):
            if "hold" not in frame.headers or frame.headers["redelivered"] == "true":
                client.send("/amq/queue/forwarded", frame.body, persistent="true")
                client.ack(frame.headers["ack"])
