# Long runs that search for faults. Their variables set the length.

KILLS    = 500
FUZZTIME = 20000x
SEEDS    = 10000
SOAK     = 2m
DURATION = 60m
SEED     := $(shell date +%s)
UNRACED  = ^Test(DeclarationsStayUnderTheLimit|MisbehavingPeers|NoAllocations|ConsumersThatLag|ManyIdleConnections|Unfinished|UnfinishedHandshakes|WhoNeverAcknowledgesIsStopped|MemoryStaysUnderItsLimit|SeveralWindowsAtOnce|SmallPublisherBesideAFlood|MillionUnacked|AcksBehindTinyMessagesEndTheAlarm|FullDiskInAnAlarm)$$

soak simulate cluster-simulate qualify qualify-mutations kills kafka-kills: export FIREMQ_SEED = $(SEED)

.PHONY: compat race-all soak simulate cluster-simulate qualify qualify-mutations migrate-million
.PHONY: federate-million link-outages kills fuzz

# The command lines of firemq rabbitmqctl beside RabbitMQ's own, of which each call starts an Erlang machine; then the
# tests that RabbitMQ's management tools in Rust come with, which build rabbitmqadmin v2, and a round with that.
## Check: RabbitMQ's own command-line tools and the suites of its Rust tools
compat: rabbitmq build
	FIREMQ_REQUIRE_ORACLE=1 go test -C test ./oracle -count=1 -timeout=30m -run='^TestRabbitmqctl$$' -ctl
	FIREMQ_BIN=$(CURDIR)/firemq go test -C test ./compat -count=1 -timeout=2h -run='^TestCrates$$' -crates
	FIREMQ_BIN=$(CURDIR)/firemq FIREMQ_REQUIRE_RABBITMQADMIN=1 go test -C test ./compat/rabbitmqadmin -count=1

# The package tests, then the tests in test/ with the race detector in them and in the broker that they start: the first race
# ends it, and so fails its test. What measures memory or rates is left out: such a build takes many times as much.
## Campaign: All tests with the race detector, also in the broker process
race-all: deps test-more-race
	CGO_ENABLED=1 go build -race -o .cache/firemq-race ./cmd/firemq
	FIREMQ_BIN=$(CURDIR)/.cache/firemq-race GORACE=halt_on_error=1 CGO_ENABLED=1 go test -C test -race -count=1 -p 1 -timeout=30m -skip='$(UNRACED)' ./...

# "make test-load" has only a small case of each scenario in test/pressure. -soak adds the other variants and the full sizes.
## Campaign: All load variants and full disks for SOAK, random oracle scripts, 600 kills, then the simulation until it fails
soak: rabbitmq build
	FIREMQ_BIN=$(CURDIR)/firemq go test -C test ./pressure -count=1 -timeout=0 -v -soak=$(SOAK)
	FIREMQ_SEEDS=$(SEEDS) go test -C test ./oracle -count=1 -timeout=0 -v -run='^TestRandom'
	FIREMQ_BIN=$(CURDIR)/firemq go test -C test ./crash -count=1 -timeout=0 -v -run='^TestFullDisk' -soak=$(SOAK)
	go test -C test ./crash -count=1 -timeout=0 -v -run='^TestKill(InAnAlarm)?$$' -kills=500
	FIREMQ_SEEDS=0 go test ./broker -run='^TestSimulation$$' -timeout=0

## Campaign: SEEDS runs of the crash and I/O fault simulation
simulate:
	FIREMQ_SEEDS=$(SEEDS) go test ./broker -count=1 -timeout=0 -run='^TestSimulation'
	FIREMQ_SEEDS=$(SEEDS) go test ./session/kafka/internal/kafkagroup -count=1 -timeout=0 -run='CrashAtEveryWrite'

## Campaign: SEEDS runs of the cluster simulations, which must also fail without each safeguard, and 1,000 demotions
cluster-simulate:
	FIREMQ_SEEDS=$(SEEDS) go test ./internal/cluster -count=1 -timeout=0 -v -run='^TestSimulation' -mutations
	go test ./server -count=1 -timeout=0 -run='^TestDemotionsLeakNothing$$' -demotions=1000

## Campaign: Every protocol under every fault for DURATION (60m) from SEED, after an upgrade from PREVIOUS; or MODE=crowded (needs root)
ifeq ($(MODE),)
qualify: test-binary iproute2 strace .cache/bin/firemq-$(PREVIOUS)
	export FIREMQ_BIN=$(TEST_BIN) FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$(PREVIOUS); \
	go test -C test ./kafka -count=1 -run='^TestRollingUpgrade$$' && \
	go test -C test ./qualify -count=1 -timeout=0 -v -run='^TestQualifyAsRoot$$' -duration=$(DURATION)
else ifeq ($(MODE),crowded)
qualify: test-binary iproute2
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./qualify -count=1 -timeout=0 -v -run='^TestCrowdedAsRoot$$' -crowded -duration=$(DURATION)
else
qualify:
	$(error unknown MODE "$(MODE)": use MODE=crowded, or no MODE)
endif

## Campaign: Check that the campaign qualify finds a loss without an fsync, the majority or a link's confirm (needs root)
qualify-mutations: iproute2 strace
	go test -C test ./qualify -count=1 -timeout=0 -v -run='^TestCampaignDetectsMutations$$' -mutations

## Campaign: A migration of 1,000,000 messages from RabbitMQ, with kills of both brokers and the command
migrate-million: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./shovel -count=1 -timeout=0 -v -run='^TestInteropMigrate$$' -messages=1000000

## Campaign: 1,000,000 messages over each of four federation links, with kills, failovers and a cut connection
federate-million: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./shovel -count=1 -timeout=0 -v -run='FederationSurvives' -federated=1000000

## Campaign: Links from quorum queues whose destination refuses messages or is down for 100 seconds
link-outages: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./shovel -count=1 -timeout=0 -parallel=4 -v -run='LinksSurviveOutages' -outage=100s

## Campaign: KILLS times kill -9 of a broker under load
kills: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./crash -count=1 -timeout=0 -v -run='^TestKill$$' -kills=$(KILLS)

# Runs every fuzz target for FUZZTIME. That is a number of inputs or a duration.
# By default, a target would spend up to a minute on minimising one input.
## Campaign: Every fuzz target, for FUZZTIME
fuzz:
	@set -e; git grep --untracked -hE -o '^func Fuzz[A-Za-z0-9_]+' -- '*_test.go' >/dev/null || { echo "no fuzz targets"; exit 1; }; \
	git grep --untracked -E -o '^func Fuzz[A-Za-z0-9_]+' -- '*_test.go' | sed 's/:func / /' | while read -r file name; do \
		echo "$$(dirname $$file) $$name"; \
		go test -C $$(dirname $$file) -run='^$$' -fuzz="^$$name\$$" -fuzztime=$(FUZZTIME) -fuzzminimizetime=1s .; \
	done
