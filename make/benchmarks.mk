# Benchmarks. Run them on an idle machine. "make benchmark" names each target without its "bench-".

SECONDS_EACH = 0.5
RUNS         = 12
LIMIT        = 1.5
# Of the mixed load and the backlogs. It must be odd and at least 3, so that each median is a measured value.
LONG_ROUNDS  = 3

.PHONY: bench bench-mixed bench-compare bench-growth bench-storm bench-federation scale bench-gate bench-allocs profile
.PHONY: bench-backlog bench-bucket bench-compression bench-tiered bench-trash bench-trash-start pressure cluster-scale
.PHONY: bench-all bench-serial bench-disk bench-actions bench-large-bucket bench-ratios bench-packages

bench-mixed bench-compare bench-backlog bench-federation bench-storm: export FIREMQ_RABBITMQ_DIR := $(CURDIR)/.cache/rabbitmq-4.3

# The runs behind BENCHMARKS.md. The first five rewrite their tables, and the others only print figures.
PARTS = compare mixed backlog growth ratios storm tiered bucket compression federation actions export trash limits work-queues serial

## Benchmark: All of BENCHMARKS.md in one run, or some PARTS; saves each output in .cache/bench (needs root)
bench-all:
	@mkdir -p .cache/bench; failed=; \
	for part in $(PARTS); do \
		echo "=== $$part (at $$(date +%T))"; \
		$(MAKE) bench-$$part PUBLISH=1 >.cache/bench/$$part.log 2>&1 || failed="$$failed $$part"; \
	done; \
	test -z "$$failed" || { echo "these parts failed:$$failed; see their logs in .cache/bench"; exit 1; }

bench: bench-packages
## Benchmark: All package benchmarks
bench-packages:
	go test -run='^$$' -bench=. -benchmem ./...

## Benchmark: Ten minutes of mixed load per broker, LONG_ROUNDS times; rewrites that part of BENCHMARKS.md (needs root)
bench-mixed: oracle-next-deps
	bench/run.sh mixed -publish -rounds $(LONG_ROUNDS)

## Benchmark: The run of bench/run.sh that rewrites the comparisons in BENCHMARKS.md
bench-compare: oracle-next-deps mosquitto perftest kafka nats
	bench/run.sh $(SECONDS_EACH) $(RUNS)

## Benchmark: Costs of replication and bulk load beside release PREVIOUS, or some CASES; PUBLISH=1 rewrites their table (needs root)
bench-ratios: nats .cache/bin/firemq-$(PREVIOUS)
	bench/run.sh ratios -build base=.cache/bin/firemq-$(PREVIOUS) $(if $(PUBLISH),-publish) $(CASES)

## Benchmark: Backlogs on a simulated cloud volume, LONG_ROUNDS times; rewrites that table of BENCHMARKS.md (needs root)
bench-backlog: oracle-next-deps
	bench/run.sh backlog -publish -rounds $(LONG_ROUNDS)

## Benchmark: CPU time and stalls at ten times the usual sizes; rewrites that table of BENCHMARKS.md
bench-growth:
	bench/run.sh growth -publish

## Benchmark: The share of the CPU time that only one goroutine can do at a time
bench-serial:
	bench/run.sh serial

## Benchmark: The share of a disk that messages can fill, and the start time of a regrouped queue (needs root)
bench-disk: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./crash -run='^$$' -bench=FillDisk -benchtime=1x
	go test ./broker -run='^$$' -bench=AfterRegroup -benchtime=8x

## Benchmark: Previews, purges and moves of a million messages
bench-actions: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./scale -run='^$$' -bench=Actions -benchtime=1x

## Benchmark: Purges, restores and a full queue with the trash, paired with release PREVIOUS, and trash-start
bench-trash: test-binary .cache/bin/firemq-$(PREVIOUS) bench-trash-start
	FIREMQ_BIN=$(TEST_BIN) FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$(PREVIOUS) \
		go test -C test ./scale -run='^$$' -bench='Trash(Purge|Ring)' -benchtime=5x -timeout=60m -size=256

DELETED_SCALE ?= 1

## Benchmark: Starts, failovers and memory after DELETED_SCALE times the usual deletions, paired with --trash-keep 0
bench-trash-start: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./scale -run='^$$' -bench='Trash(Start|Failover)' -benchtime=3x -timeout=0 \
		-deleted-scale=$(DELETED_SCALE)

## Benchmark: The accuracy of rate limits, a neighbour's latency beside a limited vhost, and idle limits
bench-limits: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./quota -run='^$$' -bench=. -benchtime=8x -timeout=30m

## Benchmark: The broker's CPU time for an export, beside that for consuming
bench-export: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./export -run='^$$' -bench=. -benchtime=3x

## Benchmark: Message groups and delivery rates
bench-work-queues: rabbitmq test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./workqueue -run='^$$' -bench='BlockedKey|ManyKeys|ColdBacklog' -benchtime=2x -timeout=30m
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./workqueue -run='^$$' -bench='DeliveryRate|SlowKeys' -benchtime=1x
	go test ./broker/queue -run='^$$' -bench=MillionGroups -benchtime=1x

## Benchmark: Thousands of clients that connect at once, and the pause at a change of the leader
bench-storm: oracle-next-deps test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./cluster -run='^$$' -bench=StormTLS -benchtime=1x -count=3 -timeout=30m
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./cluster -run='^$$' -bench=StormCluster -benchtime=1x -count=3 -timeout=30m -exec='taskset -c 0'
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./cluster -run='^$$' -bench=Handover -benchtime=1x

BACKLOG_MIB = 256
## Benchmark: Continuous backup and restore on a simulated store, beside a backlog of BACKLOG_MIB
bench-bucket: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./bucket -run='^$$' -bench=Busy -benchtime=1x -count=3 -timeout=60m -backlog=$(BACKLOG_MIB)
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./bucket -run='^$$' -bench=Idle -benchtime=1x -backlog=$(BACKLOG_MIB)

## Benchmark: The same with ten times the backlog (needs 6 GiB of memory)
bench-large-bucket:
	$(MAKE) bench-bucket BACKLOG_MIB=2560

## Benchmark: Replays of an offloaded stream on a simulated store, and a start with 250,000 offloaded segments
bench-tiered: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./bucket -run='^$$' -bench=Tiered -benchtime=1x -timeout=30m

FEDERATION_ROUNDS = 5
## Benchmark: The rate of links relative to RabbitMQ's, and the memory of 1,000 links
bench-federation: oracle-next-deps test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./federationbench -run='^$$' -bench=Rate -benchtime=$(FEDERATION_ROUNDS)x
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./federationbench -run='^$$' -bench=Memory -benchtime=1x

## Benchmark: Very many bindings, queues, channels, messages, MQTT clients and streams (needs 11 GB of disk)
scale: build mosquitto
	FIREMQ_BIN=$(CURDIR)/firemq go test -C test -p 1 ./scale ./mqttstomp ./stream -run='^$$' -bench=. -benchtime=1x -timeout=30m

## Benchmark: CPU per message relative to the commit BASE; it fails above LIMIT times
bench-gate: bench-allocs perftest
	BASE=$(or $(BASE),$$(git merge-base HEAD main)) bench/run.sh -brokers firemq,base -limit $(LIMIT) amqp amqp10 mqtt

## Benchmark: The allocations of the message path, which must be 0
bench-allocs:
	bench/allocs.sh

# Where the broker's time goes under all loads, what it waits for, and what it allocates. With the first file
# "go build -pgo" optimises by what really runs. Releases do not use it: the gain over the network was
# within the noise, and it recompiles every dependency.
## Benchmark: CPU, lock contention and allocations under load
profile: build
	go run ./bench/profile -firemq ./firemq -cpu .cache/cpu.pprof -mutex .cache/mutex.pprof -count 1000000

# Speed and memory targets, for an idle machine.
# The rate of a pair of clients beside 500 that misbehave is given in percent of what another pair has at a broker
# without them, in turns and in one run.
## Benchmark: Misbehaving, flooding and idle clients, idle memory, shutdown time and the CPU of the API
pressure: build
	FIREMQ_BIN=$(CURDIR)/firemq go test -C test ./pressure -count=1 -v -run='^TestConnectionsLeaveNothing$$' -bench=. -benchtime=1x
	FIREMQ_BIN=$(CURDIR)/firemq go test -p 1 ./mgmt ./bench -run='^$$' -bench='^Benchmark(ManyAreCheap|AlarmPrecision)$$' -benchtime=1x

## Benchmark: Failover with 10 million messages or 1,000 streams, and a 5 GB catch-up (needs 25 GB of disk)
cluster-scale: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./cluster -timeout=0 -run='^$$' -bench=. -benchtime=1x

## Benchmark: Bytes, rate and CPU time of the FireMQ protocol with and without zstd
bench-compression: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./conformance -run='^$$' -bench=Compression -benchtime=1x -v
