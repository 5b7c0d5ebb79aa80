"""Echo clients (see reconnect_test.go): echo.py LIBRARY ADDRESS TOPIC SESSION_TIMEOUT_MS."""

import sys
import threading

import confluent_kafka
import kafka

LIBRARY, ADDRESS, TOPIC, SESSION = sys.argv[1:]


def send_lines(send):
    def run():
        for line in sys.stdin:
            send(TOPIC, line.strip().encode())

    threading.Thread(target=run, daemon=True).start()


def with_confluent_kafka():
    base = {"bootstrap.servers": ADDRESS}
    send_lines(confluent_kafka.Producer(base).produce)
    group = {"group.id": TOPIC, "auto.offset.reset": "earliest", "session.timeout.ms": SESSION}
    consumer = confluent_kafka.Consumer(base | group)
    consumer.subscribe([TOPIC])
    while True:
        message = consumer.poll()
        if not message.error():
            print(message.value().decode(), flush=True)


def with_kafka_python():
    send_lines(kafka.KafkaProducer(bootstrap_servers=ADDRESS).send)
    group = {"group_id": TOPIC, "auto_offset_reset": "earliest", "session_timeout_ms": int(SESSION)}
    for message in kafka.KafkaConsumer(TOPIC, bootstrap_servers=ADDRESS, **group):
        print(message.value.decode(), flush=True)


{"confluent-kafka": with_confluent_kafka, "kafka-python": with_kafka_python}[LIBRARY]()
