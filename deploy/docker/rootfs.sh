#!/bin/sh
# Lays out the files of both images: rootfs.sh BINARY OUTPUT_DIRECTORY
set -eu
here=$(dirname "$0")
out=$2
install -D -m 755 "$1" "$out/common/usr/local/bin/firemq"
install -D -m 644 /etc/ssl/certs/ca-certificates.crt "$out/common/etc/ssl/certs/ca-certificates.crt"
install -d -m 1777 "$out/common/tmp"
install -d "$out/empty" "$out/rabbitmq/etc/rabbitmq/conf.d"

install -D -m 755 "$here/docker-entrypoint.sh" "$out/rabbitmq/usr/local/bin/docker-entrypoint.sh"
install -m 755 "$here/gosu.sh" "$out/rabbitmq/usr/local/bin/gosu"
for name in rabbitmq-server rabbitmqadmin rabbitmqctl rabbitmq-diagnostics rabbitmq-plugins rabbitmq-queues rabbitmq-streams rabbitmq-upgrade; do
	ln -s firemq "$out/rabbitmq/usr/local/bin/$name"
done
# As in RabbitMQ's image, guest may connect through the container network, and metrics have a port.
echo "loopback_users.guest = false" >"$out/rabbitmq/etc/rabbitmq/conf.d/10-defaults.conf"
echo "[rabbitmq_management,rabbitmq_prometheus]." >"$out/rabbitmq/etc/rabbitmq/enabled_plugins"
