#!/bin/sh
# bench/scrape.sh [ROUNDS [SECONDS]] measures the cost of one metrics scrape and one UI refresh per
# second. It fails if they add more than LIMIT (2) percent to the CPU time per message.
set -eu
exec "$(dirname "$0")/run.sh" -brokers firemq-scraped,firemq -rounds "${1:-40}" -turn "${2:-2}s" \
	-limit "$(awk -v percent="${LIMIT:-2}" 'BEGIN { print 1 + percent / 100 }')" queues-100
