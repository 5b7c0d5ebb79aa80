#!/usr/bin/env bash
# Publishes over MQTT and reads the message with kcat. It needs mosquitto_pub, firemq in PATH or in
# FIREMQ_BIN, and a broker that was started with --mqtt 1883 --kafka 9092.
set -euo pipefail
firemq=${FIREMQ_BIN:-firemq}

# MQTT publishes to amq.topic, with dots for slashes. The stream is also the Kafka topic "readings".
"$firemq" ctl declare-queue readings --arg x-queue-type=stream --arg x-max-age=7D
"$firemq" ctl bind amq.topic readings --key 'home.#'

mosquitto_pub -h 127.0.0.1 -p "${MQTT_PORT:-1883}" -q 1 -t home/kitchen/temperature -m 21.5

# The routing key becomes the record's key.
kcat -b "127.0.0.1:${KAFKA_PORT:-9092}" -C -t readings -o beginning -e -q -f '%k %s\n'
