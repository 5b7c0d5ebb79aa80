#!/bin/sh
# Runs the broker as the user rabbitmq. A mounted volume may belong to root, so the data directory
# is created first. RabbitMQ's own data beside it is not touched.
set -eu
if [ "${1:-}" = rabbitmq-server ] && [ "$(id -u)" = 0 ]; then
	data=$(firemq config data-directory)
	mkdir -p "$data"
	chown -R rabbitmq:rabbitmq "$data"
	# These hold the PID file, the cookie and the log of a detached broker. Each may be absent or
	# read-only, and the broker reports one that it needs and cannot use.
	chown -fh rabbitmq /var/lib/rabbitmq /var/lib/rabbitmq/mnesia /var/lib/rabbitmq/.erlang.cookie || true
	chown -fR rabbitmq /var/log/rabbitmq || true
	exec setpriv --reuid rabbitmq --regid rabbitmq --init-groups "$@"
fi
exec "$@"
