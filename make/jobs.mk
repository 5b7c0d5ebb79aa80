# The CI jobs that need more than Go. "make test-JOB" runs one, after "make JOB-deps" has installed
# what it needs. test/internal/suite/plan.go assigns the Go tests to the jobs.

# The last release.
PREVIOUS = 8bd73288
# The earlier releases have older cluster versions, so an upgrade from them also tests a change of that version.
UPGRADE_FROM = $(PREVIOUS) c33d6978 613e8ed6 942d8bf1 ac3322e
# The release whose chart the Kubernetes job upgrades: the first in test/packaging/kube/helm.py.
CHART_FROM = 942d8bf1
# The last release that cannot read offloaded segments.
TIERED_FROM = 613e8ed6

SUITE_JOBS = oracle oracle-next clients sdks bucket race more-clients more-sdks more-race peers integrations clock root tiered
JOBS       = $(SUITE_JOBS) upgrade allocs platforms packaging kubernetes

.PHONY: deps test-interop oracle race $(JOBS:%=test-%) $(JOBS:%=%-deps) test-deps system-deps load-deps stress-deps

# In a job, a missing client is a failure. Under plain "go test", its test is skipped.
$(SUITE_JOBS:%=test-%): test-%: %-deps test-binary
	FIREMQ_REQUIRE_CLIENTS=1 FIREMQ_REQUIRE_ORACLE=1 $(SUITE) $*

## Check: The comparison with RabbitMQ
test-oracle:
oracle-deps: rabbitmq

## Check: The comparison with RabbitMQ 4.3, with --rabbitmq-compatibility 4.3
test-oracle-next: export FIREMQ_RABBITMQ_DIR := $(CURDIR)/.cache/rabbitmq-4.3
oracle-next-deps:
	make/rabbitmq-next.sh $(CURDIR)/.cache/rabbitmq-4.3 4.3

## Check: A client in another language for each protocol
test-clients:
clients-deps: $(PYTHON) $(call npm,test/amqp10 test/mqttstomp) .cache/java-stream/.installed mosquitto chromium

## Check: The Go, Python and TypeScript SDKs
test-sdks:
sdks-deps: $(PYTHON) .cache/python-sdk/.installed $(call npm,sdk/ts examples/typescript) $(TYPESCRIPT) chromium

## Check: Continuous backup and cold reads with MinIO, rclone and a store that hangs
test-bucket:
bucket-deps: .cache/s3/.installed

## Check: The core packages with the race detector
test-race:

## Check: All other clients and tools
test-more-clients:
more-clients-deps: clients-deps $(JAVA) $(call npm,test/compat/node test/stream/node) amqp-tools rabbitmq nats
more-clients-deps: .cache/cargo/.installed .cache/java-jms/.installed .cache/python-stream/.installed

## Check: The Rust, C, Ruby and Dart SDKs, the SDKs' packages and the examples
test-more-sdks:
more-sdks-deps: sdks-deps examples-deps

## Check: All package tests at full size and the oracle, with the race detector
test-more-race:
more-race-deps: rabbitmq nats

## Check: The protocols' scenarios on RabbitMQ, Kafka and mosquitto, and links to them
test-peers:
peers-deps: clients-deps rabbitmq

## Check: The UI in a browser, Prometheus, LDAP, OAuth 2 and proxies
test-integrations:
integrations-deps: strace $(call npm,test/ui) chromium prometheus proxies slapd rabbitmq

## Check: Steps of the wall clock, and the format fixtures ten years ahead
test-clock:

## Check: Full and hung disks, and network faults (needs root)
test-root:
root-deps: iproute2

## Check: Tiered storage with small disks, 1,000 partitions, SeaweedFS and a rolling upgrade (needs root)
test-tiered: export FIREMQ_PREVIOUS_BIN = $(TEST_BIN)-$(TIERED_FROM)
tiered-deps: iproute2 kafka .cache/python-kafka/.installed .cache/java-stream/.installed .cache/bin/firemq-$(TIERED_FROM)
tiered-deps: .cache/seaweedfs/.installed

## Check: Rolling upgrades from earlier releases, each with one cycle of the campaign qualify (needs root)
test-upgrade: upgrade-deps test-binary
	set -e; for release in $(UPGRADE_FROM); do FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$$release $(SUITE) upgrade; done
upgrade-deps: iproute2 strace $(UPGRADE_FROM:%=.cache/bin/firemq-%)

## Check: The message path does not allocate
test-allocs: bench-allocs

## Check: go vet for the other release platforms
test-platforms: vet-platforms

## Check: Packages, images, the Helm chart and the manual's commands (needs root)
test-packaging: export PATH := $(CURDIR)/.cache/packaging/venv/bin:$(CURDIR)/.cache/packaging/bin:$(PATH)
test-packaging: packaging-deps
	RELEASE_LINUX_AMD64_ONLY=1 $(MAKE) release
	.cache/packaging/venv/bin/pytest -q -p no:cacheprovider --tb=short test/packaging --ignore test/packaging/test_chart_operations.py

## Check: Upgrades, rollbacks and recovery of the Helm chart on a Kubernetes control plane (needs root)
test-kubernetes: export PATH := $(CURDIR)/.cache/kubernetes/bin:$(CURDIR)/.cache/packaging/bin:$(PATH)
test-kubernetes: kubernetes-deps test-binary
	FIREMQ_BIN=$(TEST_BIN) FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$(CHART_FROM) \
		.cache/packaging/venv/bin/pytest -q -p no:cacheprovider --tb=short test/packaging/test_chart_operations.py
kubernetes-deps: .cache/kubernetes/.installed .cache/packaging/.installed .cache/bin/firemq-$(CHART_FROM) iproute2
	@$(call debian,openssl,openssl)

## Build: Install the clients and servers of the Go tests
deps: $(SUITE_JOBS:%=%-deps)

# Shortcuts.
test-interop: $(SUITE_JOBS:%=test-%) test-upgrade
oracle: test-oracle
race: test-more-race
