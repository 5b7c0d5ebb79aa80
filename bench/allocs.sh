#!/bin/sh
# Fails if a benchmark of the message path allocates. The result is the same on every machine.
set -eu
cd "$(dirname "$0")/.."

# Packages and the benchmarks in them that a message passes through.
hot='
./frames/amqp     .
./frames/fmq1     .
./internal/frames/zstdstream .
./route           Route|Cache/last|Cache/hit16
./pool            .
./journal         Append|Settle
./broker/message  .
./broker/queue    PublishDispatchAck/consumers=1$|PublishDispatchAck/consumers=4$|OneByOne
./broker          PublishDeliverAck
./session/amqp    .
./session/fmq1    .
./session/amqp10 .
./session/kafka   .
./server/internal/link/... .
./loop            Stage
./bench           .
'

echo "$hot" | while read -r package names; do
	[ -n "$package" ] || continue
	# With this many operations, growing a buffer once does not count as an allocation per operation.
	out=$(go test -run '^$' -bench "$names" -benchmem -benchtime 20000x "$package" 2>&1) || {
		echo "$out" >&2
		exit 1
	}
	echo "$out" | awk -v package="$package" '
		/^Benchmark/ { n++; if ($0 !~ / 0 allocs\/op/) { print package ": " $0; bad = 1 } }
		END { if (!n) { print package ": no benchmark ran"; exit 1 } exit bad }' >&2
done
echo "no benchmark of a message's path allocates"
