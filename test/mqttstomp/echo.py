"""Paho as an echo client of reconnect_test.go: echo.py PORT."""

import signal
import sys

from paho.mqtt import client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def start(version, client_options, connect_options):
    name = f"python{int(version)}"
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=version, **client_options)
    client.on_message = lambda _client, _data, m: client.publish("echo/out/" + name, m.payload, 1)
    client.reconnect_delay_set(0.1, 0.1)
    client.connect("127.0.0.1", int(sys.argv[1]), **connect_options)
    client.subscribe("echo/in", 1)
    client.loop_start()


persistent = Properties(PacketTypes.CONNECT)
persistent.SessionExpiryInterval = 3600
start(mqtt.MQTTv311, {"clean_session": False}, {})
start(mqtt.MQTTv5, {}, {"clean_start": False, "properties": persistent})
signal.pause()
