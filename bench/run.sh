#!/bin/sh
# Builds FireMQ and runs the paired benchmark. It needs Linux, taskset and two idle cores.
#
#   bench/run.sh [SECONDS [ROUNDS]]   the published comparison; rewrites BENCHMARKS.md and the README
#   bench/run.sh -publish TABLE...    the same for some tables, such as amqp, latency or cluster
#   bench/run.sh FLAG... [LOAD...]    any brokers and loads; bench/run.sh -help lists them
#   bench/run.sh cluster | spread     shortcuts for two such runs
#   bench/run.sh cores [LOAD...]      the rate with 1, 2, 4 and more cores, up to those of the machine
#   bench/run.sh serial [SECONDS]     the CPU share of each serial stage, with GOMAXPROCS=16 unless it is set
#   bench/run.sh growth [CASE...]     each kind of object at its usual size and at ten times that
#   bench/run.sh growth -publish      all or the named growth cases; rewrites their rows in BENCHMARKS.md
#   bench/run.sh backlog [CASE...]    backlogs on a simulated cloud volume; needs root, or -dir DIR
#   bench/run.sh backlog -publish     three rounds of the default or the named cases; rewrites their rows in BENCHMARKS.md
#   bench/run.sh mixed [FLAG...]      ten minutes of mixed load per broker, on that volume
#   bench/run.sh mixed -publish       three rounds of it; rewrites the columns and the plots of all or the -brokers
#   bench/run.sh ratios [CASE...]     the costs of replication and of bulk load, beside BASE; needs root
#   bench/run.sh ratios -publish      all or the named ratio cases; rewrites their rows in BENCHMARKS.md
#   bench/run.sh tables               rewrites the documents from bench/results
#   bench/run.sh profile [SECONDS]    CPU and lock shares by component, into .cache/profile.csv
#
# BASE=COMMIT adds that commit's build as the broker "base".
# FIREMQ_LAVINMQ=EXECUTABLE locates LavinMQ. Without it in PATH, the published tables omit its column.
set -eu
export CGO_ENABLED=0
cd "$(dirname "$0")/.."
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
go build -o "$dir" ./cmd/firemq
go build -C bench/paired -o "$dir" .

case ${1:-0.5} in
[0-9]*) set -- -publish -turn "${1:-0.5}s" -rounds "${2:-12}" ;;
-publish) set -- -turn 0.5s "$@" ;;
cluster) set -- -brokers firemq-cluster,rabbitmq-cluster -turn "${2:-0.5}s" -rounds "${3:-12}" window-1 window-1000 paced-200 ;;
spread) set -- -brokers firemq,firemq-unpinned -turn "${2:-3}s" -rounds "${3:-4}" spread ;;
cores)
	shift
	set -- -cores -brokers "firemq${BASE:+,base}" -warmup 5s -turn 2s -rounds 3 "$@"
	;;
growth)
	shift
	set -- -growth -brokers "firemq${BASE:+,base}" "$@"
	;;
backlog)
	shift
	set -- -backlog -brokers "firemq,firemq-cluster,rabbitmq,rabbitmq-quorum${BASE:+,base}" "$@"
	;;
mixed)
	shift
	set -- -mixed -brokers "firemq-quorum,rabbitmq-quorum,firemq-cluster,rabbitmq-cluster${BASE:+,base-quorum}" "$@"
	;;
ratios)
	shift
	set -- -ratios "$@"
	;;
tables) set -- -tables ;;
serial)
	go build -o "$dir" ./bench/profile
	GOMAXPROCS=${GOMAXPROCS:-16} "$dir/profile" -firemq "$dir/firemq" -seconds "${2:-30}" -serial
	exit
	;;
profile)
	mkdir -p .cache
	go run ./bench/profile -firemq "$dir/firemq" -seconds "${2:-5}" -csv .cache/profile.csv \
		-presets "transient transient-4x4 persistent persistent-4x4 persistent-1k fanout queues latency latency-persistent drain"
	exit
	;;
esac

if [ -n "${BASE:-}" ]; then
	base=$dir/firemq-$(git rev-parse --short=8 "$BASE^{commit}")
	mkdir "$dir/source"
	git archive --output "$dir/source.tar" "$BASE"
	(cd "$dir/source" && tar -xf ../source.tar && go build -buildvcs=false -o "$base" ./cmd/firemq)
	set -- -build "base=$base" "$@"
fi
"$dir/paired" -build "firemq=$dir/firemq" -rabbitmq "${FIREMQ_RABBITMQ_DIR:-.cache/rabbitmq-4.3}" \
	-kafka "${FIREMQ_KAFKA_DIR:-.cache/java-kafka}" -lavinmq "${FIREMQ_LAVINMQ:-}" "$@"
