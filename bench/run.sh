#!/bin/sh
# Compares FireMQ with every broker that is found, and makes the tables and figures of BENCHMARKS.md.
#
#   bench/run.sh [SECONDS [RUNS]]           the standard comparison; the defaults are 10 and 3
#   bench/run.sh cluster [SECONDS [RUNS]]   three FireMQ nodes beside a three-node RabbitMQ quorum queue
#   bench/run.sh growth [SECONDS [RUNS]]    what a message costs FireMQ while queues, connections, a backlog, cores grow
#   bench/run.sh profile [SECONDS]          where FireMQ's CPU time goes under each load, and which locks are waited for
#   bench/run.sh tables [FOLDER]            the document again, from results that exist
#
# A finished run replaces the previous one in bench/results. BENCHMARKS.md lists the prerequisites
# and the environment variables under "Reproduce the results".
set -eu
export CGO_ENABLED=0
cd "$(dirname "$0")/.."

what=run
case ${1:-} in
cluster | growth | profile | tables)
	what=$1
	shift
	;;
esac
if [ "$what" = tables ]; then
	exec go run ./bench/compare tables "$@"
fi
if [ "${ENGINE:-}" != docker ] && [ "${BROKER_CORES-0}${LOAD_CORES-1}" != "" ]; then
	command -v taskset >/dev/null || { echo "run.sh: taskset is missing: install util-linux" >&2; exit 1; }
	[ "$(nproc)" -ge 2 ] || { echo "run.sh: two cores are needed: one for the broker, one for the load" >&2; exit 1; }
fi
[ -n "${NATS:-}" ] || [ ! -x .cache/bin/nats-server ] || export NATS=.cache/bin/nats-server
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
go build -o "$dir" ./cmd/firemq ./bench/compare
[ "$(uname)" != Linux ] || go build -o "$dir" ./bench/floor
if [ "$what" = run ] && [ -z "${PERFTEST+set}" ]; then
	if mvn -q -B -f bench/perftest/pom.xml dependency:build-classpath -Dmdep.outputFile="$dir/classpath"; then
		PERFTEST=$(cat "$dir/classpath")
		export PERFTEST
	else
		echo "run.sh: skipping PerfTest: install Java and Maven, or set PERFTEST to its class path" >&2
	fi
fi
if [ "$what" = profile ]; then
	out=$("$dir/compare" folder)
	go build -o "$dir/profile" ./bench/profile
	"$dir/profile" -firemq "$dir/firemq" -seconds "${1:-5}" -csv "$out/profile.csv" \
		-presets "transient transient-4x4 persistent persistent-4x4 persistent-1k fanout queues latency latency-persistent drain"
else
	"$dir/compare" "$what" -firemq "$dir/firemq" -floor "$dir/floor" -seconds "${1:-10}" -runs "${2:-3}" ${MESSAGES:+-messages "$MESSAGES"}
fi
"$dir/compare" tables
