# The targets in this file need only Go. Those in make/ install more, and "make help-all" lists them.

# Tests use Go's default flags, so they share the build cache with "go install" and "go test".
# These targets build the broker as a release does, and so does .ci/run.
STATIC = build bench bench-% scale pressure profile
$(STATIC): export CGO_ENABLED = 0
$(STATIC): export GOFLAGS := $(shell go env GOFLAGS) -trimpath

# Each target selects its tests itself, so tier.Load must not skip them.
export FIREMQ_LOAD_TESTS = 1

TEST_BIN = $(CURDIR)/.cache/bin/firemq
SUITE    = $(WORKSPACE) FIREMQ_BIN=$(TEST_BIN) .cache/bin/suite

# In this workspace, the pattern "work" covers all modules, and they share the broker's compiled
# packages. The repository has no go.work, because that would name directories that a module archive
# omits.
MODULES   = . test bench/paired $(patsubst %/go.mod,%,$(wildcard examples/go/*/go.mod))
GO_WORK   = .cache/workspace/go.work
WORKSPACE = GOWORK=$(CURDIR)/$(GO_WORK)

.PHONY: build test test-system test-load stress test-stress test-list test-binary clean
.PHONY: help help-all benchmark campaign
.DELETE_ON_ERROR:

## Start: Build the static binary ./firemq
build:
	go build -o firemq ./cmd/firemq

## Start: Run the package tests, and a few tests of a broker process
test: test-binary
	$(SUITE) test

## Start: Run the other tests of broker processes, and tests that wait on real timers
test-system: test-binary
	$(SUITE) system

## Check: Tests of load, time and memory, and simulations with a new seed (needs an idle machine)
test-load: test-binary
	$(SUITE) load

## Check: The tests of "make test" in random order, and then the fast ones COUNT (12) times
stress: test-stress
test-stress: test-binary
	FIREMQ_STRESS_COUNT=$(COUNT) $(SUITE) stress

## Check: Print every Go test with its CI job
test-list: test-binary
	@$(SUITE) -list

# The file is renamed into place, because the linters and a test job can create it at the same time.
$(GO_WORK): Makefile $(wildcard examples/go $(MODULES:%=%/go.mod))
	mkdir -p $(@D)
	cd $(@D) && GOWORK=$$PWD/$$$$.work go work init $(MODULES:%=../../%) && mv $$$$.work go.work

test-binary: $(GO_WORK)
	GOGC=400 go build -o $(TEST_BIN) ./cmd/firemq
	go build -C test -o ../.cache/bin/suite ./internal/suite

## Start: Remove all build results and installed dependencies
clean:
	rm -rf firemq dist .cache examples/typescript/dist sdk/ts/dist
	find . -name node_modules -prune -exec rm -rf {} +

# $(call describe,ASSIGNMENTS) reads the "##" comments of all makefiles.
describe = awk -f make/help.awk $(1) $(MAKEFILE_LIST)

# $(call enter,PURPOSE) runs the target of that purpose that NAME selects, or lists the names.
# Some systems have an unrelated NAME in the environment.
run-named = target=$$($(call describe,entrance=$(1) resolve=1)) && $(MAKE) --no-print-directory $$target
enter     = $(if $(and $(NAME),$(filter command,$(origin NAME))),$(call run-named,$(1)),$(call describe,entrance=$(1)))

# The "+" marks a recursive make, which then gets -j and -n.
## More: Run the benchmark NAME=name, or list the names
benchmark:
	+@$(call enter,Benchmark)

## More: Run the campaign NAME=name, a long search for faults, or list the names
campaign:
	+@$(call enter,Campaign)

help:
	@$(call describe,purposes='Start More')

## More: Also list the CI jobs, the further checks and the release targets
help-all:
	@$(call describe,purposes='Start More Build Check')

include make/deps.mk make/jobs.mk make/lint.mk make/campaigns.mk make/benchmarks.mk make/release.mk
include $(wildcard test/*/*.mk sdk/*/sdk.mk)
