# Rules for test/previous.

# A commit to test instead of the working tree.
CANDIDATE =
# Selects a part: Programs, Scripts, OwnTests, or some packages as in OwnTests/(crash|compat-go).
COMPARE =

.PHONY: test-previous previous-deps

## Check: The tests of release PREVIOUS on the new binary, and random programs on both binaries
test-previous: previous-deps $(GO_WORK) $(if $(CANDIDATE),.cache/bin/firemq-$(CANDIDATE),test-binary)
	$(if $(filter-out Programs Scripts OwnTests OwnTests/%,$(COMPARE)),$(error COMPARE must be Programs or Scripts or OwnTests[/PACKAGES]))
	$(WORKSPACE) FIREMQ_BIN=$(TEST_BIN)$(CANDIDATE:%=-%) \
		FIREMQ_PREVIOUS=$(PREVIOUS) FIREMQ_PREVIOUS_BIN=$(TEST_BIN)-$(PREVIOUS) \
		go test -C test -v -count=1 -vet=off -p=1 -parallel=3 -timeout=90m -run='^TestPrevious$(COMPARE)' ./previous ./oracle ./cluster
previous-deps: .cache/bin/firemq-$(PREVIOUS) .cache/previous/$(PREVIOUS)/tests.txt

# The source of a release, and the list of its tests. Without the main package, a test that ignores
# FIREMQ_BIN fails instead of building the old broker.
.cache/previous/%/tests.txt:
	rm -rf $(@D) && mkdir -p $(@D)
	git archive --output=$(@D)/source.tar $*
	cd $(@D) && tar -xf source.tar && rm source.tar
	cd $(@D) && export GOWORK=$$PWD/go.work && go work init . test && go run ./test/internal/suite -list > tests.txt
	rm $(@D)/cmd/firemq/*.go
