# The targets in this file need only Go. "make help" also lists those in make/, which install more.

# With these settings, all targets and all clones share the build cache.
export CGO_ENABLED = 0
export GOFLAGS    := $(shell go env GOFLAGS) -trimpath

TEST_BIN = $(CURDIR)/.cache/bin/firemq
SUITE    = $(WORKSPACE) FIREMQ_BIN=$(TEST_BIN) .cache/bin/suite

# In this workspace, the pattern "work" covers all modules, and they share the broker's compiled
# packages. The repository has no go.work, because that would name directories that a module archive
# omits.
MODULES   = . test bench/paired $(patsubst %/go.mod,%,$(wildcard examples/go/*/go.mod))
GO_WORK   = .cache/workspace/go.work
WORKSPACE = GOWORK=$(CURDIR)/$(GO_WORK)

.PHONY: build test test-system test-load test-list test-binary clean help
.DELETE_ON_ERROR:

## Build: The static binary ./firemq
build:
	go build -o firemq ./cmd/firemq

## Check: Deterministic package tests, and a few tests of a broker process
test: test-binary
	$(SUITE) test

## Check: The other tests of broker processes, and tests that wait on real timers
test-system: test-binary
	$(SUITE) system

## Check: Tests of load, time and memory, and simulations with a new seed (needs an idle machine)
test-load: test-binary
	$(SUITE) load

## Check: Print every Go test with its CI job
test-list: test-binary
	@$(SUITE) -list

# The file is renamed into place, because the linters and a test job can create it at the same time.
$(GO_WORK): Makefile $(wildcard examples/go $(MODULES:%=%/go.mod))
	mkdir -p $(@D)
	cd $(@D) && GOWORK=$$PWD/$$$$.work go work init $(MODULES:%=../../%) && mv $$$$.work go.work

test-binary: $(GO_WORK)
	go build -o $(TEST_BIN) ./cmd/firemq
	go build -C test -o ../.cache/bin/suite ./internal/suite

## Build: Remove all build results and installed dependencies
clean:
	rm -rf firemq dist .cache examples/typescript/dist sdk/ts/dist
	find . -name node_modules -prune -exec rm -rf {} +

help:
	@awk -f make/help.awk $(MAKEFILE_LIST)

include make/deps.mk make/jobs.mk make/lint.mk make/campaigns.mk make/benchmarks.mk make/release.mk
include $(wildcard test/*/*.mk sdk/*/sdk.mk)
