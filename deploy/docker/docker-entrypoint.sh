#!/bin/sh
# Runs the broker as the user rabbitmq. A mounted volume may belong to root, so the data directory
# is created first. RabbitMQ's own files beside it are not touched.
set -eu
if [ "${1:-}" = rabbitmq-server ] && [ "$(id -u)" = 0 ]; then
	data=$(firemq config data-directory)
	mkdir -p "$data"
	chown -R rabbitmq:rabbitmq "$data"
	exec setpriv --reuid rabbitmq --regid rabbitmq --init-groups "$@"
fi
exec "$@"
