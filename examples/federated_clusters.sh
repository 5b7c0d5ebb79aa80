#!/usr/bin/env bash
# Starts two three-node clusters on loopback, federates an exchange from east to west, and passes a
# message. It needs firemq in PATH or in FIREMQ_BIN, and leaves nothing behind.
set -euo pipefail
firemq=${FIREMQ_BIN:-firemq}
dir=$(mktemp -d)
clusters=()

cleanup() {
	kill "${clusters[@]}" || true
	wait
	rm -rf "$dir"
}
trap cleanup EXIT

# start CLUSTER LEADER runs the nodes a, b and c. Loop prevention needs distinct cluster names.
start() {
	"$firemq" cluster local --random-ports --data "$dir/$1" -- \
		--cluster-name "$1" --cluster-preferred-leader "$2" >"$dir/$1.out" &
	clusters+=($!)
}

# on CLUSTER COMMAND... runs a command through the admin socket of the cluster's node a.
on() {
	FIREMQ_DATA="$dir/$1/a" "$firemq" "${@:2}"
}

# await PATTERN COMMAND... repeats a command until it prints a matching line, and shows that line.
await() {
	local output deadline=$((SECONDS + 60))
	until output=$("${@:2}" 2>&1) && grep -E "$1" <<<"$output"; do
		if ((SECONDS > deadline)); then
			echo "timeout waiting for '$1' from '${*:2}': $output" >&2
			exit 1
		fi
		sleep 0.2
	done
}

# If both clusters shared three machines, machine a would lead east and machine b would lead west.
start east a
start west b
await 'is ready' cat "$dir/east.out"
await 'is ready' cat "$dir/west.out"
await 'Leader +a' on east cluster status
await 'Leader +b' on west cluster status

# The link gets the URIs of all nodes, so it survives the loss of one.
uris=$(grep -oE 'amqp://[0-9.:]+' "$dir/east.out" | sed 's/.*/"&"/' | paste -sd, -)
on west ctl declare-exchange events topic
on west ctl declare-queue orders
on west ctl bind events orders --key 'order.*'
on west rabbitmqctl set_parameter federation-upstream east "{\"uri\": [$uris]}"
on west rabbitmqctl set_policy --apply-to exchanges federate '^events$' '{"federation-upstream": "east"}'

# East routes to the link once it has a copy of west's binding.
await 'order\.\*' on east ctl list bindings
on east ctl publish events order.created 'hello from east'
await 'hello from east' on west ctl get orders --take
