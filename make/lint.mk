# Linters and generated files.

STATICCHECK = v0.8.2
PLATFORMS   = linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64

.PHONY: lint lint-deps check fmt staticcheck rust-lint ui-format vet vet-platforms tidy tidy-check generated generate

## Start: Run the linters and type checkers of every language
lint: lint-deps vet tidy-check
	$(WORKSPACE) .ci/lint/run .cache/bin/staticcheck-$(STATICCHECK)

lint-deps: .cache/bin/staticcheck-$(STATICCHECK) .cache/lint/.installed .ci/lint/node_modules/.installed shellcheck

.cache/lint/.installed: .ci/lint/requirements.txt
	python3 -m venv --clear .cache/lint
	.cache/lint/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

## Check: Linters without exemptions, race tests, fuzzing, allocations and generated files
check: fmt vet staticcheck rust-lint test-more-race generated fuzz bench-allocs

fmt:
	@files=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go')); test -z "$$files" || { echo "run gofmt -w on:"; echo "$$files"; exit 1; }

## Build: Format the UI's files that "make lint" checks
ui-format: .ci/lint/node_modules/.installed
	ls mgmt/ui/*.js | grep -vxFf .ci/lint/exempt.txt | xargs grep -L '^// Code generated' | \
		xargs .ci/lint/node_modules/.bin/prettier --write --log-level warn --config .ci/lint/prettier.json

staticcheck: .cache/bin/staticcheck-$(STATICCHECK) $(GO_WORK)
	$(WORKSPACE) $< work

rust-lint:
	cd sdk/rust && cargo fmt --all --check && cargo clippy --quiet --locked --workspace --all-targets --target-dir ../../.cache/cargo -- -D warnings

.cache/bin/staticcheck-$(STATICCHECK):
	GOBIN=$(CURDIR)/.cache/bin go install honnef.co/go/tools/cmd/staticcheck@$(STATICCHECK)
	mv .cache/bin/staticcheck $@

vet: $(GO_WORK)
	$(WORKSPACE) go vet work

# The same checks for the other platforms. scannererr is newer than the go vet of this Go release.
vet-platforms: $(GO_WORK)
	go build -C test -o $(CURDIR)/.cache/bin/vet ./internal/vet
	@set -e; for platform in $(filter-out $(shell go env GOOS)/$(shell go env GOARCH),$(PLATFORMS)); do \
		echo "go vet: $$platform"; \
		$(WORKSPACE) GOOS=$${platform%/*} GOARCH=$${platform#*/} .cache/bin/vet -scannererr=false work; \
	done

## Start: Update go.mod and go.sum in every module
tidy:
	set -e; for module in $(MODULES); do go mod tidy -C $$module; done

tidy-check:
	set -e; for module in $(MODULES); do go mod tidy -C $$module -diff; done

# Generates again and compares.
generated:
	@sums() { git ls-files -z --cached --others --exclude-standard '*_gen.go' '*_gen_test.go' | xargs -0 -r sha256sum; }; \
	before=$$(sums); go generate ./... && test "$$before" = "$$(sums)" || { echo "generated files were out of date: commit what changed"; exit 1; }

## Start: Regenerate the codecs, the API's description and the UI's queue keys
generate:
	go generate ./...
