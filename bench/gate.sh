#!/bin/sh
# bench/gate.sh allocs          is bench/allocs.sh
# bench/gate.sh compare [BASE]  fails if a message costs more than LIMIT (1.5) times its CPU time at
#                               commit BASE, by default where this branch left main
set -eu
cd "$(dirname "$0")/.."
case ${1:-} in
allocs) exec bench/allocs.sh ;;
compare) BASE=${2:-$(git merge-base HEAD main)} exec bench/run.sh -brokers firemq,base -limit "${LIMIT:-1.5}" amqp amqp10 mqtt ;;
*)
	echo "usage: bench/gate.sh allocs | compare [BASE]" >&2
	exit 1
	;;
esac
