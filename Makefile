# "make help" lists the targets. It prints each comment of the form "## PURPOSE: TEXT" with the target below it.

# One setting for all targets lets them share the build cache. Only the race detector needs cgo.
export CGO_ENABLED = 0
export FIREMQ_RABBITMQ_DIR ?= $(CURDIR)/.cache/rabbitmq

RABBITMQ     = 4.2.5
PLATFORMS    = linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
TEST_BIN     = $(CURDIR)/.cache/bin/firemq
GORELEASER   = 2.11.2
HELM         = 4.2.0
KILLS        = 500
STATICCHECK  = v0.8.2
NATS_SERVER  = v2.15.3
FUZZTIME     = 20000x
SEEDS        = 10000
SOAK         = 2m
DURATION     = 60m
SEED        := $(shell date +%s)
PREVIOUS     = ac3322e
PREVIOUS_BIN = $(CURDIR)/.cache/bin/firemq-$(PREVIOUS)
SECONDS_EACH = 0.5
UNRACED      = ^Test(DeclarationsStayUnderTheLimit|MisbehavingPeers|NoAllocations|ConsumersThatLag|ManyIdleConnections|Unfinished|UnfinishedHandshakes|WhoNeverAcknowledgesIsStopped|MemoryStaysUnderItsLimit|SeveralWindowsAtOnce|SmallPublisherBesideAFlood|MillionUnacked|AcksBehindTinyMessagesEndTheAlarm|FullDiskInAnAlarm)$$
RUNS         = 12
LIMIT        = 1.5

GO_FILES     = $(shell git ls-files --cached --others --exclude-standard '*.go')
PYTHON       = .cache/venv/.installed
NODE         = $(addsuffix /node_modules/.installed,examples/javascript examples/typescript sdk/ts test/amqp10 test/compat/node test/mqttstomp test/stream/node test/ui)
TYPESCRIPT   = sdk/ts/dist/.built examples/typescript/dist/.built
JAVA         = .cache/java/.installed
NATS         = .cache/bin/nats-server-$(NATS_SERVER)
RUST         = .cache/cargo/.installed .cache/cargo/.sdk

.PHONY: help build deps examples-deps amqp-tools rabbitmq prometheus proxies slapd chromium nats vet test check fmt staticcheck rust-lint race race-all generated generate fuzz
.PHONY: compat bench scale bench-compare perftest bench-gate bench-allocs profile pressure soak clean
.PHONY: test-binary test-interop oracle lint lint-deps shellcheck vet-platforms simulate kills
.PHONY: cluster-simulate qualify qualify-mutations cluster-scale iproute2
.PHONY: release images manifests test-packaging packaging-deps
.DELETE_ON_ERROR:

# $(call debian,PROGRAM,PACKAGE) installs a Debian package unless its program is present.
debian = command -v $(1) >/dev/null || { \
	[ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && apt-get update -qq && \
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(2) </dev/null >/dev/null; } || { \
	echo "cannot install $(1): install the package $(2), or run make as root on Debian"; exit 1; }

## Build: The static binary ./firemq
build:
	CGO_ENABLED=0 go build -trimpath -o firemq ./cmd/firemq

help:
	@for purpose in Build Check Campaign Benchmark; do \
		echo "$$purpose:"; \
		awk -v mark="## $$purpose: " 'index($$0, mark) == 1 { text = substr($$0, length(mark) + 1); next } \
			text && /^[a-z][a-z0-9-]*:/ { sub(/:.*/, ""); printf "  %-20s %s\n", $$0, text; text = "" }' $(MAKEFILE_LIST); \
	done

# Uses goreleaser from PATH, or builds it. GoReleaser ignores Git in a clone without a remote, so the
# commit is passed to it.
## Build: Archives, Debian packages, the Helm chart and checksums in dist/
release:
	RELEASE_COMMIT=$$(git rev-parse HEAD || echo unknown) \
	RELEASE_VERSION=$$(sed -n 's/^const Version = "\(.*\)"/\1/p' server/version.go) \
	$$(command -v goreleaser || echo go run github.com/goreleaser/goreleaser/v2@v$(GORELEASER)) release --snapshot --clean

## Build: Both images for amd64 and arm64, as OCI archives in dist/ (needs Docker Buildx)
images:
	mkdir -p dist
	set -e; for target in firemq rabbitmq; do \
		docker buildx build --target $$target --platform linux/amd64,linux/arm64 --output type=oci,dest=dist/image_$$target.tar .; \
	done

## Build: Regenerate deploy/kubernetes from the Helm chart
manifests: export PATH := $(CURDIR)/.cache/packaging/bin:$(PATH)
manifests: .cache/packaging/.installed
	set -e; for name in firemq cluster; do \
		deploy/kubernetes/generate.sh $$name >.cache/manifest.yaml; \
		mv .cache/manifest.yaml deploy/kubernetes/$$name.yaml; \
	done

## Check: Packages, images, the Helm chart and the manual's commands (needs root)
test-packaging: export PATH := $(CURDIR)/.cache/packaging/venv/bin:$(CURDIR)/.cache/packaging/bin:$(PATH)
test-packaging: packaging-deps
	RELEASE_LINUX_AMD64_ONLY=1 $(MAKE) release
	.cache/packaging/venv/bin/pytest -q -p no:cacheprovider --tb=short test/packaging

packaging-deps: .cache/packaging/.installed .cache/bin/kubetypes mosquitto
	@$(call debian,ruby,ruby)
	@$(call debian,ip,iproute2)
	@$(call debian,curl,curl)
	@$(call debian,openssl,openssl)

.cache/bin/kubetypes: $(wildcard test/packaging/testdata/kubetypes/*)
	go build -C test/packaging/testdata/kubetypes -o $(CURDIR)/$@ .

.cache/packaging/.installed: test/packaging/requirements.txt
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge goreleaser=$(GORELEASER) actionlint docker-compose kubernetes-helm=$(HELM)
	python3 -m venv $(@D)/venv
	$(@D)/venv/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

# The clients for the examples and test/compat, as their lock files pin them, and the TypeScript SDK.
## Build: Install the clients and servers that test-interop needs
deps: $(PYTHON) $(NODE) $(TYPESCRIPT) $(JAVA) $(RUST) amqp-tools rabbitmq mosquitto prometheus proxies slapd chromium nats iproute2

# What examples/run.sh takes of them: nothing that is installed on the machine.
examples-deps: $(PYTHON) examples/javascript/node_modules/.installed $(TYPESCRIPT) .cache/cargo/.sdk

$(PYTHON): test/compat/python/requirements.txt
	python3 -m venv --clear .cache/venv
	.cache/venv/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

# The .pth file makes this environment import the Python SDK from the checkout.
deps examples-deps: .cache/python-sdk/.installed
.cache/python-sdk/.installed: sdk/python/requirements-dev.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	cd $(@D)/lib/python*/site-packages && echo "$(CURDIR)/sdk/python/src" >firemq.pth
	touch $@

%/node_modules/.installed: %/package.json %/package-lock.json
	cd $* && npm ci --no-audit --no-fund --loglevel=error
	touch $@

sdk/ts/dist/.built: $(wildcard sdk/ts/*.json sdk/ts/*/*.ts)
examples/typescript/dist/.built: sdk/ts/dist/.built $(wildcard examples/typescript/*.ts)

%/dist/.built: %/node_modules/.installed
	cd $* && npm run --silent build
	touch $@

# Runs no test, for which Maven fetches all that running them takes.
$(JAVA): test/compat/java/pom.xml
	mvn -q -B --file $< test -Dtest=None
	touch $@

# Class paths of Java programs that the tests run from source.
deps: .cache/java-stream/.installed .cache/java-jms/.installed
.cache/java-stream/.installed: test/stream/java/pom.xml
.cache/java-jms/.installed: test/amqp10/java/pom.xml
.cache/perftest/.installed: bench/perftest/pom.xml
.cache/java-stream/.installed .cache/java-jms/.installed .cache/perftest/.installed:
	rm -rf $(@D)
	mvn -q -B --file $< org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

deps: .cache/python-stream/.installed
.cache/python-stream/.installed: test/stream/python/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

.cache/cargo/.installed: test/compat/lapin/Cargo.lock $(wildcard test/compat/lapin/examples/*.rs)
	cargo test --quiet --locked --no-run --manifest-path test/compat/lapin/Cargo.toml --target-dir .cache/cargo
	touch $@

# The Rust SDK, its driver, its tests and the examples: one workspace, in one folder with the above.
.cache/cargo/.sdk: $(shell git ls-files sdk/rust examples/rust 2>/dev/null || :)
	cargo build --quiet --locked --workspace --all-targets --manifest-path sdk/rust/Cargo.toml --target-dir .cache/cargo
	touch $@

# The programs of rabbitmq-c, from Debian.
amqp-tools:
	@$(call debian,amqp-publish,amqp-tools)

.PHONY: mosquitto
mosquitto:
	@$(call debian,/usr/sbin/mosquitto,mosquitto)
	@$(call debian,mosquitto_pub,mosquitto-clients)

# RabbitMQ, which test/oracle runs beside FireMQ.
rabbitmq:
	@if [ -d "$(FIREMQ_RABBITMQ_DIR)/lib/rabbitmq/plugins/rabbit-$(RABBITMQ)" ]; then exit; fi; \
	command -v micromamba >/dev/null || { \
		echo "cannot install RabbitMQ: install micromamba, or set FIREMQ_RABBITMQ_DIR to a conda environment with rabbitmq-server $(RABBITMQ)"; exit 1; }; \
	if [ -d "$(FIREMQ_RABBITMQ_DIR)/conda-meta" ]; then verb=install; else verb=create; fi; \
	micromamba $$verb --quiet --yes --prefix "$(FIREMQ_RABBITMQ_DIR)" --channel conda-forge rabbitmq-server=$(RABBITMQ)

# Prometheus and promtool, which test/prometheus runs: unpacked from Debian's package, so that no service starts.
prometheus:
	@if [ -x .cache/prometheus/usr/bin/promtool ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	rm -rf .cache/prometheus && mkdir -p .cache/prometheus && cd .cache/prometheus && \
	apt-get -o APT::Sandbox::User=root download -qq prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb || { \
		echo "cannot download Prometheus: put prometheus and promtool into .cache/prometheus/usr/bin"; exit 1; }

# HAProxy and nginx for test/security, unpacked with HAProxy's libraries so that no service starts.
proxies:
	@if [ -x .cache/proxies/usr/sbin/nginx ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	libs=$$(apt-cache depends haproxy libopentracing-c-wrapper0 | awk '/Depends: lib(lua|opentracing|jemalloc)/ {print $$2}'); \
	rm -rf .cache/proxies && mkdir -p .cache/proxies && cd .cache/proxies && \
	apt-get -o APT::Sandbox::User=root download -qq haproxy nginx $$libs && for p in *.deb; do dpkg-deb -x $$p .; done || { \
		echo "cannot download the proxies: put haproxy and nginx into .cache/proxies/usr/sbin"; exit 1; }

# OpenLDAP for test/backends, unpacked with its libraries so that no service starts.
slapd:
	@if [ -x .cache/slapd/usr/sbin/slapd ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	libs=$$(apt-cache depends slapd | awk '/Depends: lib(ldap|ltdl|odbc|sasl|wrap|argon)/ {print $$2}'); \
	rm -rf .cache/slapd && mkdir -p .cache/slapd && cd .cache/slapd && \
	apt-get -o APT::Sandbox::User=root download -qq slapd $$libs && for p in *.deb; do dpkg-deb -x $$p .; done || { \
		echo "cannot download slapd: unpack Debian's package into .cache/slapd"; exit 1; }

iproute2:
	@$(call debian,ip,iproute2)

# The browser for the tests of the UI, and of the TypeScript SDK in a page.
chromium:
	@$(call debian,/usr/bin/chromium,chromium)

shellcheck:
	@$(call debian,shellcheck,shellcheck)

# nats-server, which bench measures for reference; without it the test of that is skipped.
nats:
	@[ -x $(NATS) ] || { GOBIN=$(CURDIR)/.cache/bin go install github.com/nats-io/nats-server/v2@$(NATS_SERVER) && mv .cache/bin/nats-server $(NATS) && ln -sf $(notdir $(NATS)) .cache/bin/nats-server; } || \
	echo "nats-server is not installed: the test of bench over NATS will be skipped"

vet:
	go vet ./...

# The same checks for the other platforms. scannererr is newer than the go vet of this Go release.
vet-platforms: vet
	go build -o .cache/bin/vet ./test/internal/vet
	@set -e; for platform in $(filter-out $(shell go env GOOS)/$(shell go env GOARCH),$(PLATFORMS)); do \
		echo "go vet: $$platform"; \
		GOOS=$${platform%/*} GOARCH=$${platform#*/} .cache/bin/vet -scannererr=false ./...; \
	done

# Built without -trimpath, so that the binary and the tests share compiled packages.
test-binary:
	go build -o $(TEST_BIN) ./cmd/firemq

## Check: All tests that need only Go
test: test-binary
	FIREMQ_BIN=$(TEST_BIN) go run ./test/internal/suite

## Check: Clients in other languages, the RabbitMQ oracle, the UI and the race detector
test-interop: deps test-binary
	FIREMQ_BIN=$(TEST_BIN) FIREMQ_PREVIOUS_BIN=$$(ls $(PREVIOUS_BIN) 2>/dev/null) \
	FIREMQ_REQUIRE_CLIENTS=1 FIREMQ_REQUIRE_ORACLE=1 go run ./test/internal/suite -interop

## Check: Only the comparison with RabbitMQ
oracle: rabbitmq test-binary
	FIREMQ_BIN=$(TEST_BIN) FIREMQ_REQUIRE_ORACLE=1 go test ./test/oracle -count=1 -timeout=20m

## Check: Linters, and go vet for every release platform
lint: lint-deps vet-platforms
	.ci/lint/run .cache/bin/staticcheck-$(STATICCHECK)

lint-deps: .cache/bin/staticcheck-$(STATICCHECK) .cache/lint/.installed .ci/lint/node_modules/.installed shellcheck

.cache/lint/.installed: .ci/lint/requirements.txt
	python3 -m venv --clear .cache/lint
	.cache/lint/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

## Check: Linters without exemptions, race tests, fuzzing, allocations and generated files
check: fmt vet staticcheck rust-lint race generated fuzz bench-allocs

fmt:
	@files=$$(gofmt -l $(GO_FILES)); test -z "$$files" || { echo "run gofmt -w on:"; echo "$$files"; exit 1; }

staticcheck: .cache/bin/staticcheck-$(STATICCHECK)
	$< ./...

rust-lint:
	cd sdk/rust && cargo fmt --all --check && cargo clippy --quiet --locked --workspace --all-targets --target-dir ../../.cache/cargo -- -D warnings

.cache/bin/staticcheck-$(STATICCHECK):
	GOBIN=$(CURDIR)/.cache/bin go install honnef.co/go/tools/cmd/staticcheck@$(STATICCHECK)
	mv .cache/bin/staticcheck $@

# The command lines of firemq rabbitmqctl beside RabbitMQ's own, of which each call starts an Erlang machine; then the
# tests that RabbitMQ's management tools in Rust come with, which build rabbitmqadmin v2, and a round with that.
## Check: RabbitMQ's own command-line tools and the suites of its Rust tools (needs Rust 1.94)
compat: rabbitmq build
	FIREMQ_REQUIRE_ORACLE=1 go test ./test/oracle -count=1 -timeout=30m -run='^TestRabbitmqctl$$' -ctl
	FIREMQ_BIN=$(CURDIR)/firemq go test ./test/compat -count=1 -timeout=2h -run='^TestCrates$$' -crates
	FIREMQ_BIN=$(CURDIR)/firemq FIREMQ_REQUIRE_RABBITMQADMIN=1 go test ./test/compat/rabbitmqadmin -count=1

# The packages with the race detector; internal/tidy is one of them.
race:
	CGO_ENABLED=1 go test -race $$(go list ./... | grep -v /test/)

# As race, then the tests in test/ with the race detector in them and in the broker that they start: the first race
# ends it, and so fails its test. What measures memory or rates is left out: such a build takes many times as much.
## Campaign: All tests with the race detector, also in the broker process
race-all: deps race
	CGO_ENABLED=1 go build -race -o .cache/firemq-race ./cmd/firemq
	FIREMQ_BIN=$(CURDIR)/.cache/firemq-race GORACE=halt_on_error=1 CGO_ENABLED=1 go test -race -count=1 -p 1 -timeout=30m -skip='$(UNRACED)' $$(go list ./... | grep /test/)

# "make test" has only a small case of each scenario in test/pressure. -soak adds the other variants and the full sizes.
## Campaign: All load variants and full disks for SOAK, random oracle scripts, 600 kills, then the simulation until it fails
soak: rabbitmq build
	FIREMQ_BIN=$(CURDIR)/firemq go test ./test/pressure -count=1 -timeout=0 -v -soak=$(SOAK)
	go test ./test/oracle -count=1 -timeout=0 -v -run='^TestRandom$$' -seeds=$(SEEDS) -first=$$(date +%s)
	FIREMQ_BIN=$(CURDIR)/firemq go test ./test/crash -count=1 -timeout=0 -v -run='^TestFullDisk' -soak=$(SOAK)
	go test ./test/crash -count=1 -timeout=0 -v -run='^TestKill(InAnAlarm)?$$' -kills=500
	FIREMQ_SEEDS=0 go test ./broker -run='^TestSimulation$$' -timeout=0

## Campaign: SEEDS runs of the crash and I/O fault simulation
simulate:
	FIREMQ_SEEDS=$(SEEDS) go test ./broker -count=1 -timeout=0 -run='^TestSimulation'
	go test ./session/kafka/internal/kafkagroup -count=1 -timeout=0 -run='CrashAtEveryWrite' -seeds=$(SEEDS)

## Campaign: SEEDS runs of the cluster simulations, which must also fail without each safeguard, and 1,000 demotions
cluster-simulate:
	go test ./internal/cluster -count=1 -timeout=0 -v -run='^TestSimulation' -seeds=$(SEEDS) -mutations
	go test ./server -count=1 -timeout=0 -run='^TestDemotionsLeakNothing$$' -demotions=1000

## Campaign: Every protocol under every fault for DURATION (60m) from SEED, after an upgrade from PREVIOUS (needs root)
qualify: test-binary iproute2 $(PREVIOUS_BIN)
	export FIREMQ_BIN=$(TEST_BIN) FIREMQ_PREVIOUS_BIN=$(PREVIOUS_BIN); \
	go test ./test/kafka -count=1 -run='^TestRollingUpgrade$$' && \
	go test ./test/qualify -count=1 -timeout=0 -v -run='^TestQualifyAsRoot$$' -seed=$(SEED) -duration=$(DURATION)

## Campaign: Check that "make qualify" finds a loss without an fsync, the majority or a link's confirm (needs root)
qualify-mutations: iproute2
	go test ./test/qualify -count=1 -timeout=0 -v -run='^TestCampaignDetectsMutations$$' -mutations -seed=$(SEED)

# A shallow clone lacks the commit, and then tests no upgrade.
deps: $(if $(shell git rev-parse --quiet --verify '$(PREVIOUS)^{commit}'),$(PREVIOUS_BIN))

$(PREVIOUS_BIN):
	rm -rf .cache/previous && mkdir -p .cache/previous
	git archive --output=.cache/previous/source.tar $(PREVIOUS)
	cd .cache/previous && tar -xf source.tar && go build -buildvcs=false -o $@ ./cmd/firemq
	rm -rf .cache/previous

## Benchmark: Failover with 10 million messages or 1,000 streams, and a 5 GB catch-up (needs 25 GB of disk)
cluster-scale: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test ./test/cluster -timeout=0 -run='^$$' -bench=. -benchtime=1x

.PHONY: migrate-million
## Campaign: A migration of 1,000,000 messages from RabbitMQ, with kills of both brokers and the command
migrate-million: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test ./test/shovel -count=1 -timeout=0 -v -run='^TestInteropMigrate$$' -messages=1000000

.PHONY: federate-million
## Campaign: 1,000,000 messages over each of four federation links, with kills, failovers and a cut connection
federate-million: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test ./test/shovel -count=1 -timeout=0 -v -run='FederationSurvives' -federated=1000000

.PHONY: link-outages
## Campaign: Links from quorum queues whose destination refuses messages or is down for 100 seconds
link-outages: test-binary rabbitmq
	FIREMQ_BIN=$(TEST_BIN) go test ./test/shovel -count=1 -timeout=0 -parallel=4 -v -run='LinksSurviveOutages' -outage=100s

## Campaign: KILLS times kill -9 of a broker under load
kills: test-binary
	FIREMQ_BIN=$(TEST_BIN) go test ./test/crash -count=1 -timeout=0 -v -run='^TestKill$$' -kills=$(KILLS)

# Speed and memory targets, for an idle machine.
# The rate of a pair of clients beside 500 that misbehave is given in percent of what another pair has at a broker
# without them, in turns and in one run.
## Benchmark: Misbehaving, flooding and idle clients, idle memory, shutdown time and the CPU of the API
pressure: build
	FIREMQ_BIN=$(CURDIR)/firemq go test ./test/pressure -count=1 -v -run='^TestConnectionsLeaveNothing$$' -bench=. -benchtime=1x
	FIREMQ_BIN=$(CURDIR)/firemq go test -p 1 ./mgmt ./bench -run='^$$' -bench='^Benchmark(ManyAreCheap|AlarmPrecision)$$' -benchtime=1x

# Generates again and compares.
generated:
	@sums() { git ls-files -z --cached --others --exclude-standard '*_gen.go' '*_gen_test.go' | xargs -0 -r sha256sum; }; \
	before=$$(sums); go generate ./... && test "$$before" = "$$(sums)" || { echo "generated files were out of date: commit what changed"; exit 1; }

## Build: Regenerate the generated Go files
generate:
	go generate ./...

# Runs every fuzz target for FUZZTIME. That is a number of inputs: before Go 1.27 a target that a time ends may fail with
# "context deadline exceeded" (go.dev/issue/75804). By default one would spend up to a minute on making one input smaller.
## Campaign: Every fuzz target, for FUZZTIME
fuzz:
	@set -e; git grep --untracked -hE -o '^func Fuzz[A-Za-z0-9_]+' -- '*_test.go' >/dev/null || { echo "no fuzz targets"; exit 1; }; \
	git grep --untracked -E -o '^func Fuzz[A-Za-z0-9_]+' -- '*_test.go' | sed 's/:func / /' | while read -r file name; do \
		echo "$$(dirname $$file) $$name"; \
		go test -run='^$$' -fuzz="^$$name\$$" -fuzztime=$(FUZZTIME) -fuzzminimizetime=1s ./$$(dirname $$file); \
	done

## Benchmark: All package benchmarks
bench:
	go test -run='^$$' -bench=. -benchmem $$(go list ./... | grep -v /test/)

## Benchmark: The run of bench/run.sh that rewrites the comparisons in BENCHMARKS.md
bench-compare: rabbitmq mosquitto perftest kafka
	bench/run.sh $(SECONDS_EACH) $(RUNS)

.PHONY: bench-growth
## Benchmark: CPU time and stalls at ten times the usual sizes; rewrites that table of BENCHMARKS.md
bench-growth:
	bench/run.sh growth -publish

.PHONY: bench-storm
## Benchmark: Thousands of clients that connect at once, and the pause at a change of the leader
bench-storm: rabbitmq test-binary
	FIREMQ_BIN=$(TEST_BIN) go test ./test/cluster -run='^$$' -bench=StormTLS -benchtime=1x -timeout=30m
	FIREMQ_BIN=$(TEST_BIN) go test ./test/cluster -run='^$$' -bench=StormCluster -benchtime=1x -exec='taskset -c 0'
	FIREMQ_BIN=$(TEST_BIN) go test ./test/cluster -run='^$$' -bench=Handover -benchtime=1x

FEDERATION_ROUNDS = 5
.PHONY: bench-federation
## Benchmark: The rate of links relative to RabbitMQ's, and the memory of 1,000 links
bench-federation: rabbitmq test-binary
	FIREMQ_BIN=$(TEST_BIN) go test ./test/federationbench -run='^$$' -bench=Rate -benchtime=$(FEDERATION_ROUNDS)x
	FIREMQ_BIN=$(TEST_BIN) go test ./test/federationbench -run='^$$' -bench=Memory -benchtime=1x

perftest: .cache/perftest/.installed

## Benchmark: Very many bindings, queues, channels, messages, MQTT clients and streams (needs 11 GB of disk)
scale: build mosquitto
	FIREMQ_BIN=$(CURDIR)/firemq go test -p 1 ./test/scale ./test/mqttstomp ./test/stream -run='^$$' -bench=. -benchtime=1x -timeout=30m

## Benchmark: CPU per message relative to the commit BASE; it fails above LIMIT times
bench-gate: bench-allocs perftest
	BASE=$(or $(BASE),$$(git merge-base HEAD main)) bench/run.sh -brokers firemq,base -limit $(LIMIT) amqp amqp10 mqtt

## Check: The message path does not allocate
bench-allocs:
	bench/allocs.sh

# Where the broker's time goes under all loads, what it waits for, and what it allocates. With the first file
# "go build -pgo" optimises by what really runs. Releases do not use it: the gain over the network was
# within the noise, and it recompiles every dependency.
## Benchmark: CPU, lock contention and allocations under load
profile: build
	go run ./bench/profile -firemq ./firemq -cpu .cache/cpu.pprof -mutex .cache/mutex.pprof -count 1000000

include test/kafka/kafka.mk

## Build: Remove all build results and installed dependencies
clean:
	rm -rf firemq dist .cache $(addsuffix /node_modules,.ci/lint examples/javascript examples/typescript sdk/ts test/amqp10 test/compat/node test/ui) $(addsuffix /dist,examples/typescript sdk/ts)

include $(wildcard sdk/*/sdk.mk)
