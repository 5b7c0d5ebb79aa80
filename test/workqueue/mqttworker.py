"""A paho worker of mqtt_linux_test.go. It prints each job, and acks it when a file says so."""

import os
import queue
import sys
import time

import paho.mqtt.client as mqtt
import pika

HOST, PORT = os.environ["MQTT_ADDRESS"].rsplit(":", 1)
JOBS, GATES, PUBLISHER = 4, os.environ["GATES"], sys.argv[1]
received, subscribed = queue.Queue(), queue.Queue()

client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, "w", clean_session=False, manual_ack=True)
client.on_message = lambda _client, _data, message: received.put(message)
client.on_subscribe = lambda *_: subscribed.put(True)
client.connect(HOST, int(PORT))
client.loop_start()
client.subscribe("$share/g/t/#", qos=2)
subscribed.get()

if PUBLISHER == "pika":
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for number in range(JOBS):
            channel.basic_publish("amq.topic", "t.a", str(number))
else:
    for number in range(JOBS):
        client.publish("t/a", str(number), qos=2).wait_for_publish()

while True:
    message = received.get()
    job = message.payload.decode()
    print(job, flush=True)
    while not os.path.exists(os.path.join(GATES, job)):
        time.sleep(0.02)
    client.ack(message.mid, message.qos)
