"""Paho and stomp.py against the broker that interop_test.go has started."""

import os
import queue
import uuid

import pytest
import stomp
from paho.mqtt import client as mqtt

TIMEOUT = 60
MAX_QOS = 1 if os.environ["BROKER"] == "RabbitMQ" else 2


@pytest.mark.parametrize("version", [mqtt.MQTTv311, mqtt.MQTTv5])
@pytest.mark.parametrize("qos", range(MAX_QOS + 1))
def test_paho(version, qos):
    topic, events = uuid.uuid4().hex, queue.Queue()
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, protocol=version)
    client.username_pw_set("guest", "guest")
    client.on_connect = lambda *_: client.subscribe(topic + "/+", qos)
    client.on_subscribe = lambda *_: events.put("subscribed")
    client.on_message = lambda _client, _data, m: events.put((m.topic, m.qos, int(m.payload)))
    client.connect("127.0.0.1", int(os.environ["MQTT_PORT"]))
    client.loop_start()
    assert events.get(timeout=TIMEOUT) == "subscribed"
    for i in range(150):
        client.publish(topic + "/ü", i, qos)
    for i in range(150):
        assert events.get(timeout=TIMEOUT) == (topic + "/ü", qos, i)
    client.disconnect()
    client.loop_stop()


@pytest.mark.parametrize("connection", [stomp.Connection10, stomp.Connection11, stomp.Connection12])
def test_stomp(connection):
    destination, frames = "/queue/" + uuid.uuid4().hex, queue.Queue()
    listener = stomp.ConnectionListener()
    listener.on_message = listener.on_error = frames.put
    options = {} if connection is stomp.Connection10 else {"vhost": "/"}
    client = connection([("127.0.0.1", int(os.environ["STOMP_PORT"]))], **options)
    client.set_listener("", listener)
    client.connect("guest", "guest", wait=True)
    client.subscribe(destination, id="s", ack="client", headers={"prefetch-count": 1})
    for end, bodies in (client.abort, ["no"]), (client.commit, ["ü", "two"]):
        transaction = client.begin()
        for body in bodies:
            client.send(destination, body, transaction=transaction, headers={"url": "a:b"})
        end(transaction)
    for body in "ü", "two":
        frame = frames.get(timeout=TIMEOUT)
        assert (frame.body, frame.headers["url"]) == (body, "a:b")
        subscription = ["s"] if connection is stomp.Connection11 else []
        client.ack(frame.headers.get("ack", frame.headers["message-id"]), *subscription)
    client.disconnect()
