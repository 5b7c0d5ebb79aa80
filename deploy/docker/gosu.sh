#!/bin/sh
# Runs a command as another user, for entry points that were written for RabbitMQ's image.
# It has gosu's command line and uses setpriv, which the base image already contains.
set -eu
if [ $# -lt 2 ]; then
	echo "usage: gosu USER[:GROUP] COMMAND [ARGUMENT...]" >&2
	exit 1
fi
user=${1%%:*}
group=
case $1 in *:*) group=${1#*:} ;; esac
shift
user=${user:-$(id -u)}

# A numeric user without an entry gets the root group and the root directory.
primary=0
groups=--clear-groups
export HOME=/
while IFS=: read -r name _ uid gid _ home _; do
	if [ "$user" = "$name" ] || [ "$user" = "$uid" ]; then
		primary=$gid
		groups=--init-groups
		HOME=$home
		break
	fi
done </etc/passwd
if [ -n "$group" ]; then
	groups=--clear-groups
fi
exec setpriv --reuid "$user" --regid "${group:-$primary}" "$groups" -- "$@"
