"""Stores a retained message over MQTT and reads it back. Start the broker with --mqtt 1883."""

import os

from paho.mqtt import publish, subscribe

PORT = int(os.environ.get("MQTT_PORT", "1883"))
TOPIC = "home/kitchen/temperature"

publish.single(TOPIC, "21.5", qos=1, retain=True, hostname="127.0.0.1", port=PORT)
message = subscribe.simple(TOPIC, qos=1, hostname="127.0.0.1", port=PORT)
print(message.topic, message.payload.decode())
