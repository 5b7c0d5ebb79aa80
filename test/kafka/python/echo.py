"""Echo clients (see reconnect_test.go): echo.py CLIENT BOOTSTRAP TOPIC SESSION_TIMEOUT_MS."""

import sys
import threading

import confluent_kafka
import kafka

CLIENT, BOOTSTRAP, TOPIC, SESSION = sys.argv[1:]


def send_lines(send):
    def run():
        for line in sys.stdin:
            send(TOPIC, line.strip().encode())

    threading.Thread(target=run, daemon=True).start()


def with_confluent_kafka(settings):
    base = {"bootstrap.servers": BOOTSTRAP} | settings
    send_lines(confluent_kafka.Producer(base).produce)
    group = {"group.id": TOPIC, "auto.offset.reset": "earliest", "session.timeout.ms": SESSION}
    consumer = confluent_kafka.Consumer(base | group)
    consumer.subscribe([TOPIC])
    while True:
        message = consumer.poll()
        if not message.error():
            print(message.value().decode(), flush=True)


def with_kafka_python():
    send_lines(kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP).send)
    group = {"group_id": TOPIC, "auto_offset_reset": "earliest", "session_timeout_ms": int(SESSION)}
    for message in kafka.KafkaConsumer(TOPIC, bootstrap_servers=BOOTSTRAP, **group):
        print(message.value.decode(), flush=True)


CLIENTS = {
    "confluent-kafka": lambda: with_confluent_kafka({}),
    # librdkafka forgets all but its bootstrap servers if it loses a connection to every broker.
    # With sparse connections, it depends on timing whether it has one to each.
    "confluent-kafka-connected": lambda: with_confluent_kafka({"enable.sparse.connections": False}),
    "confluent-kafka-all-nodes": lambda: with_confluent_kafka({"enable.sparse.connections": False}),
    "confluent-kafka-idempotent": lambda: with_confluent_kafka({"enable.idempotence": True}),
    "kafka-python": with_kafka_python,
}
CLIENTS[CLIENT]()
